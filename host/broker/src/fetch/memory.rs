//! Limits the memory for records in pending Fetch responses of all connections.
//!
//! A response can reserve at most a quarter of the remaining memory, so that a few slow clients cannot use
//! all of it. If the reservation is smaller than one batch, that batch is still returned, but only a few
//! responses at a time may do this; others wait.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use verbatim_net::server::{Reply, ReplyFuture};

/// The number of bytes per permit.
const PERMIT_BYTES: usize = 1_024;
/// The number of permits that can be reserved even if this is more than a quarter of the remaining ones.
const LEAST: usize = 64;

/// The maximum number of concurrent responses with a batch above their reservation.
const BEYOND: usize = 8;

/// The total memory for records.
pub(crate) struct FetchMemory {
    bytes: Arc<Semaphore>,
    beyond: Arc<Semaphore>,
}

/// A part of the memory, released when dropped.
pub(crate) struct Reservation {
    bytes: Option<OwnedSemaphorePermit>,
    beyond: Option<OwnedSemaphorePermit>,
}

impl FetchMemory {
    pub(crate) fn new(bytes: usize) -> Self {
        let permits = (bytes / PERMIT_BYTES).min(Semaphore::MAX_PERMITS);
        Self { bytes: Arc::new(Semaphore::new(permits)), beyond: Arc::new(Semaphore::new(BEYOND)) }
    }

    /// Reserves memory for `bytes`. The reservation may be smaller or empty.
    pub(crate) fn take(&self, bytes: usize) -> Reservation {
        let share = (self.bytes.available_permits() / 4).max(LEAST);
        let permits = u32::try_from(bytes.div_ceil(PERMIT_BYTES).min(share)).unwrap_or(u32::MAX);
        Reservation { bytes: Arc::clone(&self.bytes).try_acquire_many_owned(permits).ok(), beyond: None }
    }

    /// Waits for permission to read one batch that exceeds the reservation.
    pub(crate) async fn beyond(&self, reservation: &mut Reservation) {
        // This semaphore is never closed.
        reservation.beyond = Arc::clone(&self.beyond).acquire_owned().await.ok();
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.as_ref().map_or(0, OwnedSemaphorePermit::num_permits).saturating_mul(PERMIT_BYTES)
    }

    /// Releases the part of the reservation that `bytes` do not need.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        if bytes <= self.bytes() {
            self.beyond = None;
        }
        if let Some(permit) = &mut self.bytes {
            let spare = permit.num_permits().saturating_sub(bytes.div_ceil(PERMIT_BYTES));
            drop(permit.split(spare));
        }
    }
}

/// Wraps a reply so that its memory stays reserved until the server drops the future, which happens after the
/// response has been written.
pub(crate) fn held(reply: impl Future<Output = (Reply, Reservation)> + Send + 'static) -> ReplyFuture {
    let reservation = Arc::new(Mutex::new(None));
    let kept = Arc::clone(&reservation);
    let reply = Box::pin(async move {
        let (reply, reservation) = reply.await;
        *kept.lock() = Some(reservation);
        reply
    });
    Box::pin(ReservedBytes { reply, _reservation: reservation })
}

struct ReservedBytes {
    reply: ReplyFuture,
    _reservation: Arc<Mutex<Option<Reservation>>>,
}

impl Future for ReservedBytes {
    type Output = Reply;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Reply> {
        self.reply.as_mut().poll(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_reservation_cannot_use_up_the_memory() {
        let fetch_memory = FetchMemory::new(1 << 20);
        let taken: Vec<Reservation> = (0..100).map(|_| fetch_memory.take(usize::MAX)).collect();
        assert_eq!(taken.first().map(Reservation::bytes), Some(1 << 18));
        assert_eq!(taken.last().map(Reservation::bytes), Some(0));
        assert!(taken.iter().map(Reservation::bytes).sum::<usize>() <= 1 << 20);
        drop(taken);
        let mut reservation = fetch_memory.take(5_000);
        assert_eq!(reservation.bytes(), 5 * 1_024);
        reservation.shrink(1);
        assert_eq!(reservation.bytes(), 1_024);
        assert_eq!(fetch_memory.take(0).bytes(), 0);
    }

    #[tokio::test]
    async fn the_number_of_oversized_batches_is_limited() {
        let fetch_memory = FetchMemory::new(0);
        let mut taken: Vec<Reservation> = (0..BEYOND).map(|_| fetch_memory.take(1)).collect();
        for reservation in &mut taken {
            fetch_memory.beyond(reservation).await;
            reservation.shrink(1);
        }
        let mut next = fetch_memory.take(1);
        let waited =
            tokio::time::timeout(std::time::Duration::from_millis(10), fetch_memory.beyond(&mut next));
        assert!(waited.await.is_err(), "one more than there are turns");
        if let Some(reservation) = taken.first_mut() {
            reservation.shrink(0);
        }
        fetch_memory.beyond(&mut next).await;
        assert_eq!(fetch_memory.beyond.available_permits(), 0);
    }

    #[tokio::test]
    async fn memory_stays_reserved_until_the_reply_is_dropped() {
        let fetch_memory = FetchMemory::new(1 << 20);
        let reservation = fetch_memory.take(1_024);
        let mut reply = held(async move { (Reply::Silent, reservation) });
        assert_eq!(reply.as_mut().await, Reply::Silent);
        assert_eq!(fetch_memory.bytes.available_permits(), 1_023);
        drop(reply);
        assert_eq!(fetch_memory.bytes.available_permits(), 1_024);
    }
}
