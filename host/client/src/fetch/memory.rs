//! Limits the memory of fetched data that is still in use.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The number of bytes that one permit represents.
const PERMIT_BYTES: usize = 1024;
/// A piece that is smaller than this fraction of its response is copied, so that it does not keep the whole
/// response in memory.
const COPIED_PART: usize = 16;

/// The reserved memory of a piece, released on drop. Pieces of one response share a reservation. It is released
/// with the last piece, as the memory itself.
#[derive(Debug, Default)]
pub struct MemoryPermit {
    _share: Option<Arc<OwnedSemaphorePermit>>,
}

/// The limit for all fetched data.
#[derive(Debug)]
pub(super) struct FetchMemory {
    permits: Arc<Semaphore>,
    total: u32,
}

/// Memory that is reserved for a response.
#[derive(Debug)]
pub(super) struct Reserved(Option<OwnedSemaphorePermit>);

impl FetchMemory {
    pub(super) fn new(bytes: usize) -> Self {
        let most = u32::try_from(Semaphore::MAX_PERMITS).unwrap_or(u32::MAX);
        let total = permits(bytes).clamp(1, most);
        Self { permits: Arc::new(Semaphore::new(usize::try_from(total).unwrap_or(1))), total }
    }

    /// Waits until this number of bytes, or at most the whole limit, can be reserved. Callers are served in
    /// their order.
    pub(super) async fn reserve(&self, bytes: usize) -> Reserved {
        let wanted = permits(bytes).min(self.total);
        Reserved(Arc::clone(&self.permits).acquire_many_owned(wanted).await.ok())
    }
}

impl Reserved {
    /// Returns the number of reserved bytes.
    pub(super) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |permit| permit.num_permits().saturating_mul(PERMIT_BYTES))
    }

    /// Divides the reservation among the pieces of a response and releases the rest. If a single large batch
    /// exceeds the reservation, it keeps all of it.
    pub(super) fn deal(mut self, pieces: Vec<Bytes>) -> Vec<(Bytes, MemoryPermit)> {
        let all = pieces.iter().fold(0_usize, |all, piece| all.saturating_add(piece.len()));
        let is_small = |piece: &Bytes| piece.len().saturating_mul(COPIED_PART) < all;
        let small: Vec<Option<MemoryPermit>> = pieces
            .iter()
            .map(|piece| is_small(piece).then(|| MemoryPermit { _share: self.split(piece.len()) }))
            .collect();
        let large = pieces
            .iter()
            .filter(|piece| !is_small(piece))
            .fold(0, |all: usize, piece| all.saturating_add(piece.len()));
        let share = self.split(large);
        let deal = |(piece, room): (Bytes, Option<MemoryPermit>)| match room {
            Some(room) => (Bytes::copy_from_slice(&piece), room),
            None => (piece, MemoryPermit { _share: share.clone() }),
        };
        pieces.into_iter().zip(small).map(deal).collect()
    }

    fn split(&mut self, bytes: usize) -> Option<Arc<OwnedSemaphorePermit>> {
        let wanted = usize::try_from(permits(bytes)).unwrap_or(usize::MAX);
        let permit = self.0.as_mut()?;
        permit.split(wanted.min(permit.num_permits())).map(Arc::new)
    }
}

/// Rounds a number of bytes down to a whole number of permits.
pub(super) fn rounded_down(bytes: usize) -> usize {
    bytes / PERMIT_BYTES * PERMIT_BYTES
}

fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(PERMIT_BYTES)).unwrap_or(u32::MAX)
}
