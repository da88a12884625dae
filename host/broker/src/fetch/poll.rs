//! Long polling of several partitions.
//!
//! Waits until enough data is available, an error occurs, the time is over, or the host shuts down. As in
//! Kafka, an unknown partition does not end the wait for the others. Otherwise a client that requests it
//! repeatedly would never wait.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;
use verbatim_protocol::error::ErrorCode;

use super::memory::{FetchMemory, Reservation};
use super::{Part, PartitionFetch, ReadDecision};
use crate::errors::ApiError;
use crate::partition::Reader;
use crate::partition::segments::SegmentSizes;

/// A topic as identified by the request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TopicRef {
    /// By name, before Fetch v13.
    Name(StrBytes),
    /// By id, since Fetch v13.
    Id(Uuid),
}

/// A requested partition with its reader, or the reason why it cannot be read.
#[derive(Clone)]
pub(crate) struct FetchTarget {
    pub(crate) topic: TopicRef,
    pub(crate) index: i32,
    pub(crate) ask: PartitionFetch,
    pub(crate) reader: Result<Arc<Reader>, ApiError>,
}

impl FetchTarget {
    /// Returns true if the topic or partition is unknown, so that there is nothing to wait for.
    pub(crate) fn is_absent(&self) -> bool {
        let absent = |code| matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId);
        self.reader.as_ref().is_err_and(|error| absent(error.code))
    }
}

/// The results for the requested partitions, in the same order.
pub(crate) type Parts = Vec<Result<Part, ApiError>>;

/// The conditions for answering a Fetch request.
#[derive(Clone, Copy)]
pub(crate) struct FetchParams<'a> {
    /// The maximum size of all records. The first batch is returned whole regardless of its size.
    pub(crate) max_bytes: usize,
    /// The minimum size for which to wait.
    pub(crate) min_bytes: usize,
    /// The end of the wait.
    pub(crate) until: Instant,
    /// Cancelled when the host shuts down.
    pub(crate) stopping: &'a CancellationToken,
    /// Limits the records for followers.
    pub(crate) sizes: &'a Arc<SegmentSizes>,
}

/// Waits until enough data is available, an error occurs, the time is over, or the host shuts down. Returns
/// the results and the memory reserved for their records.
pub(crate) async fn poll(
    memory: &FetchMemory,
    wanted: &Arc<[FetchTarget]>,
    enough: FetchParams<'_>,
) -> (Parts, Reservation) {
    let waiter = Arc::new(Notify::new());
    loop {
        // Register before reading. A change in between then leaves a permit.
        let watching = Watching::begin(wanted, &waiter);
        let seen = Seen::now(wanted, enough.min_bytes);
        let mut reservation = memory.take(enough.max_bytes);
        let parts = read_within(memory, wanted, enough, &mut reservation).await;
        // Do not wait for more data than the reserved memory can hold.
        let is_enough = is_enough(wanted, &parts, enough.min_bytes.min(reservation.bytes().max(1)));
        reservation.shrink(bytes(&parts));
        if is_enough {
            return (parts, reservation);
        }
        let short = enough.min_bytes.saturating_sub(bytes(&parts));
        let over = async {
            tokio::select! {
                () = tokio::time::sleep_until(enough.until) => {}
                () = enough.stopping.cancelled() => {}
            }
        };
        tokio::select! {
            () = seen.wait_for_growth(watching, short) => drop((parts, reservation)),
            () = over => return (parts, reservation),
        }
    }
}

/// The minimum interval between two reads.
const PAUSE: Duration = Duration::from_millis(10);

/// The size of each partition when it was last read, which avoids reading the same data again after every
/// append. Empty if the client accepts any amount of data, as most do.
struct Seen(Vec<u64>);

impl Seen {
    fn now(wanted: &[FetchTarget], min_bytes: usize) -> Self {
        if min_bytes <= 1 {
            return Self(Vec::new());
        }
        let size = |one: &FetchTarget| match &one.reader {
            // Data that is not readable yet counts as new, because it can become readable without growth of
            // the log.
            Ok(reader) if one.ask.bound(&reader.view()) == reader.view().end => reader.log.size(),
            _ => 0,
        };
        Self(wanted.iter().map(size).collect())
    }

    /// Waits until `short` more bytes have arrived or a partition has another reason to respond.
    async fn wait_for_growth(&self, watching: Watching<'_>, short: usize) {
        if short > 1 {
            tokio::time::sleep(PAUSE).await;
        }
        let short = u64::try_from(short).unwrap_or(u64::MAX);
        loop {
            watching.waiter.notified().await;
            if short <= 1 {
                return;
            }
            // Register before checking, for the same reason as in `poll`.
            watching.renew();
            if self.growth(watching.wanted) >= short || watching.wanted.iter().any(is_due) {
                return;
            }
        }
    }

    fn growth(&self, wanted: &[FetchTarget]) -> u64 {
        let grown = |(one, seen): (&FetchTarget, &u64)| {
            one.reader.as_ref().map_or(0, |reader| reader.log.size().saturating_sub(*seen))
        };
        wanted.iter().zip(&self.0).map(grown).fold(0, u64::saturating_add)
    }
}

/// Returns true if the response is due immediately because of an error or a diverging history.
fn is_due(one: &FetchTarget) -> bool {
    let Ok(reader) = &one.reader else { return false };
    match super::rule(reader, one.ask) {
        Ok(ReadDecision::Done(part)) => part.diverging.is_some(),
        Ok(ReadDecision::Read(_)) => false,
        Err(_) => true,
    }
}

/// Registers a waiter with every partition. Dropping this value removes it, also if the client disconnects.
struct Watching<'a> {
    wanted: &'a [FetchTarget],
    waiter: &'a Arc<Notify>,
}

impl<'a> Watching<'a> {
    fn begin(wanted: &'a [FetchTarget], waiter: &'a Arc<Notify>) -> Self {
        for reader in wanted.iter().filter_map(|one| one.reader.as_ref().ok()) {
            reader.watch(waiter);
        }
        Self { wanted, waiter }
    }

    /// Registers the waiter again, because waking it removed it from that partition.
    fn renew(&self) {
        for reader in self.wanted.iter().filter_map(|one| one.reader.as_ref().ok()) {
            reader.unwatch(self.waiter);
            reader.watch(self.waiter);
        }
    }
}

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        for reader in self.wanted.iter().filter_map(|one| one.reader.as_ref().ok()) {
            reader.unwatch(self.waiter);
        }
    }
}

fn is_enough(wanted: &[FetchTarget], parts: &Parts, min_bytes: usize) -> bool {
    let needs_response = |(wanted, part): (&FetchTarget, &Result<Part, ApiError>)| match part {
        Ok(part) => part.diverging.is_some(),
        Err(_) => !wanted.is_absent(),
    };
    bytes(parts) >= min_bytes
        || wanted.iter().all(FetchTarget::is_absent)
        || wanted.iter().zip(parts).any(needs_response)
}

fn bytes(parts: &Parts) -> usize {
    parts.iter().flatten().map(|part| part.records.len()).sum()
}

/// Reads as much as the reserved memory can hold. If the first batch is larger, waits for its turn before
/// reading it.
async fn read_within(
    memory: &FetchMemory,
    wanted: &Arc<[FetchTarget]>,
    enough: FetchParams<'_>,
    reservation: &mut Reservation,
) -> Parts {
    let max_bytes = enough.max_bytes.min(reservation.bytes());
    let parts = read_all(wanted, max_bytes, enough.sizes).await;
    if bytes(&parts) <= reservation.bytes() {
        return parts;
    }
    drop(parts);
    tokio::select! {
        () = memory.beyond(reservation) => {}
        () = enough.stopping.cancelled() => {}
    }
    read_all(wanted, max_bytes, enough.sizes).await
}

async fn read_all(wanted: &Arc<[FetchTarget]>, max_bytes: usize, sizes: &Arc<SegmentSizes>) -> Parts {
    let ruled: Vec<_> = wanted
        .iter()
        .map(|one| one.reader.clone().and_then(|reader| super::rule(&reader, one.ask)))
        .collect();
    if !ruled.iter().any(|ruled| matches!(ruled, Ok(ReadDecision::Read(_)))) {
        return ruled.into_iter().map(|ruled| ruled.and_then(nothing_to_read)).collect();
    }
    let shared = Arc::clone(wanted);
    let sizes = Arc::clone(sizes);
    // Read on a blocking thread, because the disk may be slow.
    let reading = tokio::task::spawn_blocking(move || read_blocking(&shared, ruled, max_bytes, &sizes));
    match reading.await {
        Ok(parts) => parts,
        Err(error) => {
            let error = ApiError::new(ErrorCode::UnknownServerError, error.to_string());
            wanted.iter().map(|_| Err(error.clone())).collect()
        }
    }
}

fn nothing_to_read(ruled: ReadDecision) -> Result<Part, ApiError> {
    match ruled {
        ReadDecision::Done(part) => Ok(part),
        ReadDecision::Read(_) => {
            Err(ApiError::new(ErrorCode::UnknownServerError, "a partition was not read"))
        }
    }
}

fn read_blocking(
    wanted: &[FetchTarget],
    ruled: Vec<Result<ReadDecision, ApiError>>,
    max_bytes: usize,
    sizes: &SegmentSizes,
) -> Parts {
    let mut left = max_bytes;
    let mut first = true;
    let mut parts = Vec::with_capacity(wanted.len());
    for (one, ruled) in wanted.iter().zip(ruled) {
        let part = match (ruled, &one.reader) {
            (Ok(ReadDecision::Done(part)), _) => Ok(part),
            (Ok(ReadDecision::Read(bound)), Ok(reader)) => {
                let ask = PartitionFetch { max_bytes: one.ask.max_bytes.min(left), ..one.ask };
                match ask.replica {
                    Some(replica) => {
                        let segment_bytes = sizes.of_replica(reader, replica.node);
                        super::replica::read(reader, replica, segment_bytes, ask, bound, first)
                    }
                    None => super::read(reader, ask, bound, first),
                }
            }
            (Err(error), _) => Err(error),
            (_, Err(error)) => Err(error.clone()),
        };
        let bytes = part.as_ref().map_or(0, |part| part.records.len());
        left = left.saturating_sub(bytes);
        first &= bytes == 0;
        parts.push(part);
    }
    parts
}
