//! Counts the requests on a line by their API key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

#[derive(Clone, Debug, Default)]
pub(super) struct Counts(Arc<Mutex<BTreeMap<i16, usize>>>);

/// Follows the frames of one connection.
pub(super) struct Counter {
    counts: Counts,
    /// The length and the API key of the next frame, as far as they have arrived, and the bytes before them.
    head: Vec<u8>,
    ahead: usize,
}

impl Counts {
    pub(super) fn counter(&self) -> Counter {
        Counter { counts: self.clone(), head: Vec::new(), ahead: 0 }
    }

    pub(super) fn of(&self, key: i16) -> usize {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&key).copied().unwrap_or(0)
    }

    fn add(&self, key: i16) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_default() += 1;
    }
}

impl Counter {
    pub(super) fn read(&mut self, mut bytes: &[u8]) {
        while let Some([next, rest @ ..]) = bytes.get(self.ahead..) {
            self.head.push(*next);
            (bytes, self.ahead) = (rest, 0);
            if let [a, b, c, d, high, low] = *self.head {
                self.counts.add(i16::from_be_bytes([high, low]));
                self.ahead = (u32::from_be_bytes([a, b, c, d]) as usize).saturating_sub(size_of::<i16>());
                self.head.clear();
            }
        }
        self.ahead -= bytes.len();
    }
}
