//! What the leaders have shown about the producers that continue after a switch.

mod lookups;
pub(crate) mod replicated;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use verbatim_client::cluster::Partition;
use verbatim_switch::Eras;

use self::lookups::Lookups;

#[derive(Default)]
pub(crate) struct Continued {
    progress: Mutex<BTreeMap<Key, Progress>>,
    /// By era and leader.
    lookups: Mutex<BTreeMap<(u16, i32), Arc<Lookups>>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) era: u16,
    pub(crate) producer: i64,
    pub(crate) partition: Partition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    /// The producer's first batch after the switch has been expected since this time, and may not be stored yet.
    Awaited(Instant),
    /// All in-sync replicas have a batch of the producer, so each leader checks its sequence numbers itself.
    Begun,
    /// The sequences from before the switch no longer matter: they are about to wrap around, or the topic was created
    /// again.
    Free,
}

impl Continued {
    pub(crate) fn get(&self, key: &Key) -> Option<Progress> {
        self.progress.lock().get(key).copied()
    }

    pub(crate) fn advance(&self, key: Key, progress: Progress) {
        self.progress.lock().entry(key).and_modify(|known| *known = progress.max(*known)).or_insert(progress);
    }

    /// Forgets the eras that have ended.
    pub(crate) fn keep_only(&self, eras: &Eras) {
        let has_ended = |number| number <= eras.latest() && eras.all().all(|era| era.number != number);
        self.progress.lock().retain(|key, _| !has_ended(key.era));
        self.lookups.lock().retain(|(era, _), _| !has_ended(*era));
    }

    /// Returns how long a first batch has been awaited. The first call starts the clock.
    pub(crate) fn awaited_for(&self, key: Key) -> Duration {
        if let Some(Progress::Awaited(since)) = self.get(&key) {
            return since.elapsed();
        }
        self.advance(key, Progress::Awaited(Instant::now()));
        Duration::ZERO
    }
}
