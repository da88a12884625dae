//! Tracks *detours*: writes in flight to another broker than their client has chosen. Makes no request.
//!
//! A client that learns of the new leader sends its next write over another connection, on which it could overtake them.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The total time for which a connection waits for detours after a switch. It is limited, because they may belong to
/// other clients with the same client id.
pub(crate) const PATIENCE: Duration = Duration::from_secs(3);

/// A rerouted write, which is in flight until this is dropped.
pub(crate) type Detour = watch::Sender<()>;

/// Hashes stand for a client's partitions, so that the size does not depend on names. A collision only delays a write.
#[derive(Default)]
pub(crate) struct Detours {
    hashes: RandomState,
    open: Mutex<Vec<(BTreeSet<u64>, watch::Receiver<()>)>>,
}

impl Detours {
    pub(crate) fn begin(&self, client_id: &str, partitions: &[(&str, i32)]) -> Option<Detour> {
        (!partitions.is_empty()).then(|| {
            let (detour, ended) = watch::channel(());
            let keys = self.keys(client_id, partitions);
            self.open().push((keys, ended));
            detour
        })
    }

    /// Waits until no write of this client to these partitions is on a detour, and takes that time from `patience`.
    pub(crate) async fn wait(&self, client_id: &str, partitions: &[(&str, i32)], patience: &mut Duration) {
        // A fast path, because this runs for each write and detours are rare.
        if self.open().is_empty() {
            return;
        }
        let keys = self.keys(client_id, partitions);
        let limit = Instant::now() + *patience;
        let earlier =
            || self.open().iter().find(|(its, _)| !its.is_disjoint(&keys)).map(|(_, ended)| ended.clone());
        while !patience.is_zero()
            && let Some(mut ended) = earlier()
        {
            _ = timeout_at(limit, ended.changed()).await;
            *patience = limit.saturating_duration_since(Instant::now());
        }
    }

    fn keys(&self, client_id: &str, partitions: &[(&str, i32)]) -> BTreeSet<u64> {
        partitions.iter().map(|partition| self.hashes.hash_one((client_id, partition))).collect()
    }

    fn open(&self) -> MutexGuard<'_, Vec<(BTreeSet<u64>, watch::Receiver<()>)>> {
        let mut open = self.open.lock();
        open.retain(|(_, ended)| ended.has_changed().is_ok());
        open
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_write_waits_only_for_those_of_its_client_and_partition_and_not_for_ever() {
        let detours = Detours::default();
        let mut patience = PATIENCE;
        let detour = detours.begin("shop", &[("orders", 0)]);
        detours.wait("shop", &[("orders", 1)], &mut patience).await;
        detours.wait("bank", &[("orders", 0)], &mut patience).await;
        assert_eq!(patience, PATIENCE);
        let answer = async {
            tokio::time::sleep(PATIENCE / 3).await;
            drop(detour);
        };
        tokio::join!(answer, detours.wait("shop", &[("orders", 0)], &mut patience));
        assert_eq!(patience, PATIENCE / 3 * 2);
        let _stalled = detours.begin("shop", &[("orders", 0)]);
        detours.wait("shop", &[("orders", 0)], &mut patience).await;
        assert_eq!(patience, Duration::ZERO);
    }
}
