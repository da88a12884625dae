//! Counts the requests on a line by their API key, and the connections by their client id.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The place of the client id in a frame, and the number of bytes that are kept of it.
const CLIENT_ID_AT: usize = 14;
const CLIENT_ID_MAX: usize = 32;

#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    requests: Arc<Mutex<BTreeMap<(Caller, i16), usize>>>,
    callers: Arc<Mutex<Vec<Caller>>>,
}

/// The first bytes of a connection, from the client id on.
type Caller = Vec<u8>;

/// Follows the frames of one connection.
pub(super) struct Counter {
    counts: Counts,
    /// The length and the API key of the next frame, as far as they have arrived, and the bytes before them.
    head: Vec<u8>,
    ahead: usize,
    caller: Option<Caller>,
}

impl Counts {
    pub(super) fn counter(&self) -> Counter {
        Counter { counts: self.clone(), head: Vec::new(), ahead: 0, caller: None }
    }

    /// Returns the numbers of requests by API key, from the callers for which this is true.
    pub(super) fn of(&self, is_counted: impl Fn(&[u8]) -> bool) -> BTreeMap<i16, usize> {
        let mut all = BTreeMap::new();
        for ((caller, key), count) in &*self.requests.lock().unwrap_or_else(PoisonError::into_inner) {
            if is_counted(caller) {
                *all.entry(*key).or_default() += count;
            }
        }
        all
    }

    pub(super) fn callers(&self, prefix: &str) -> usize {
        let all = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|id| id.starts_with(prefix.as_bytes())).count()
    }

    fn add(&self, caller: Caller, key: i16) {
        *self.requests.lock().unwrap_or_else(PoisonError::into_inner).entry((caller, key)).or_default() += 1;
    }
}

impl Counter {
    pub(super) fn read(&mut self, mut bytes: &[u8]) {
        let caller = self.caller.get_or_insert_with(|| {
            let id = Vec::from_iter(bytes.iter().skip(CLIENT_ID_AT).take(CLIENT_ID_MAX).copied());
            self.counts.callers.lock().unwrap_or_else(PoisonError::into_inner).push(id.clone());
            id
        });
        while let Some([next, rest @ ..]) = bytes.get(self.ahead..) {
            self.head.push(*next);
            bytes = rest;
            self.ahead = 0;
            if let [a, b, c, d, high, low] = *self.head {
                self.counts.add(caller.clone(), i16::from_be_bytes([high, low]));
                self.ahead = (u32::from_be_bytes([a, b, c, d]) as usize).saturating_sub(size_of::<i16>());
                self.head.clear();
            }
        }
        self.ahead -= bytes.len();
    }
}
