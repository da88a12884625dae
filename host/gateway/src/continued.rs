//! What the leaders have shown about the producers that continue after a switch.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use verbatim_client::cluster::Partition;

#[derive(Default)]
pub(crate) struct Continued(Mutex<BTreeMap<Key, Progress>>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) era: u16,
    pub(crate) producer: i64,
    pub(crate) partition: Partition,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Progress {
    /// The leader checks its sequence numbers.
    Begun,
    /// They are about to reach those from before the switch again.
    Wrapped,
}

impl Continued {
    pub(crate) fn get(&self, key: &Key) -> Option<Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(key).copied()
    }

    pub(crate) fn set(&self, key: Key, progress: Progress) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while all.first_key_value().is_some_and(|(first, _)| first.era < key.era) {
            all.pop_first();
        }
        all.insert(key, progress);
    }
}
