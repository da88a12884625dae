//! Detects batches on which a module fails repeatedly. They must neither block a client for ever nor remain
//! unnoticed.

use std::collections::HashMap;
use std::collections::VecDeque;

use sha2::{Digest as _, Sha256};
use verbatim_batch::{Codec, HEADER_LEN, Records};

use crate::stage::cut_text;
use crate::{Call, Digest, Failure, Stamp};

/// The number of failures on the same request after which it counts as poisoned data.
pub const MAX_FAILURES: u8 = 3;
/// The maximum number of remembered requests. The oldest ones are forgotten first.
pub const MAX_REMEMBERED: usize = 1024;
/// The throttle time after a first failure, in milliseconds. It doubles with each further failure.
pub const FIRST_THROTTLE_MS: u32 = 100;
/// The maximum throttle time, in milliseconds.
pub const MAX_THROTTLE_MS: u32 = 30_000;

/// The maximum length of a remembered failure in bytes.
const TEXT_LEN_MAX: usize = 1 << 10;

/// Counts failures by generation, partition and batches, so that counting restarts after a swap. One table
/// serves a whole host. It holds at most [`MAX_REMEMBERED`] entries, so clients cannot make it grow.
#[derive(Debug, Default)]
pub struct Poison {
    /// The number of failures, and the last one as a text.
    counts: HashMap<Key, (u8, String)>,
    oldest_first: VecDeque<Key>,
    throttle_ms: u32,
}

/// The key by which failures are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Key {
    module: Stamp,
    topic_id: (u64, u64),
    partition: u32,
    batches: Digest,
}

impl Key {
    /// Creates the key of a request on which `module` failed. This reads every byte of the request: call it
    /// only after a failure, or if [`Poison::is_empty`] returns false.
    #[must_use]
    pub fn new(module: Stamp, call: &Call) -> Self {
        let mut batches = Sha256::new();
        for batch in &call.batches {
            batches.update(&batch.bytes);
        }
        Self::of(module, call, batches)
    }

    /// Creates a key that all retries of a producer share. librdkafka builds each retry anew, with another producer epoch, other
    /// sequence numbers and further records, so that only the beginning stays the same.
    ///
    /// Valid requests may have the same key. Use it only to make a further failure final, never to skip the module.
    #[must_use]
    pub fn of_retries(module: Stamp, call: &Call) -> Self {
        let mut beginning = Sha256::new_with_prefix(b"retries");
        if let Some(batch) = call.batches.first() {
            let header = &batch.facts.header;
            beginning.update(header.producer_id.to_be_bytes());
            beginning.update(header.base_timestamp.to_be_bytes());
            let plain =
                batch.bytes.get(HEADER_LEN..).filter(|_| header.attributes.codec() == Ok(Codec::None));
            if let Some(Ok(first)) = plain.and_then(|plain| Records::new(plain, header.record_count).next()) {
                beginning.update(first.key.unwrap_or_default());
                beginning.update(first.value.unwrap_or_default());
            }
        }
        Self::of(module, call, beginning)
    }

    fn of(module: Stamp, call: &Call, batches: Sha256) -> Self {
        let batches = Digest::from_bytes(batches.finalize().into());
        Self { module, topic_id: call.policy.topic_id, partition: call.policy.partition, batches }
    }
}

impl Poison {
    /// Returns true if there are no recorded failures.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.counts.is_empty()
    }

    /// Returns true if the module has failed on this request [`MAX_FAILURES`] times. Refuse the request
    /// without calling the module.
    #[must_use]
    pub fn is_poisoned(&self, key: &Key) -> bool {
        self.counts.get(key).is_some_and(|(count, _)| *count >= MAX_FAILURES)
    }

    /// Returns the text of the last failure on a request that was passed to [`Self::failed_with`], or an empty one.
    #[must_use]
    pub fn last_failure(&self, key: &Key) -> &str {
        self.counts.get(key).map_or("", |(_, text)| text)
    }

    /// Does the same as [`Self::failed`], and remembers the failure.
    pub fn failed_with(&mut self, key: Key, failure: &Failure) -> u32 {
        let throttle_ms = self.failed(key);
        self.counts.entry(key).or_default().1 = cut_text(&failure.to_string(), TEXT_LEN_MAX).to_owned();
        throttle_ms
    }

    /// Counts a failure and returns the throttle time for the client in milliseconds.
    pub fn failed(&mut self, key: Key) -> u32 {
        if !self.counts.contains_key(&key) {
            while self.counts.len() >= MAX_REMEMBERED {
                let Some(oldest) = self.oldest_first.pop_front() else { break };
                self.counts.remove(&oldest);
            }
            self.oldest_first.push_back(key);
        }
        let (count, _) = self.counts.entry(key).or_default();
        *count = count.saturating_add(1);
        self.throttle_ms = self.throttle_ms.saturating_mul(2).clamp(FIRST_THROTTLE_MS, MAX_THROTTLE_MS);
        self.throttle_ms
    }

    /// Records a successful call, which resets the throttle time.
    pub fn judged(&mut self) {
        self.throttle_ms = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(module: u8, partition: u32, batches: u8) -> Key {
        let module = Stamp { digest: Digest::of(b"module"), generation: u64::from(module) };
        Key { module, topic_id: (1, 2), partition, batches: Digest::of(&[batches]) }
    }

    #[test]
    fn the_third_failure_poisons_one_request_for_one_generation() {
        let mut poison = Poison::default();
        let throttles = [(); 3].map(|()| {
            assert!(!poison.is_poisoned(&key(1, 0, 1)));
            poison.failed(key(1, 0, 1))
        });
        assert_eq!(throttles, [100, 200, 400]);
        assert!(poison.is_poisoned(&key(1, 0, 1)));
        for other in [key(2, 0, 1), key(1, 1, 1), key(1, 0, 2)] {
            assert!(!poison.is_poisoned(&other));
        }
        poison.judged();
        assert_eq!(poison.failed(key(1, 0, 2)), FIRST_THROTTLE_MS);
    }

    #[test]
    fn the_table_and_the_throttle_are_bounded() {
        let mut poison = Poison::default();
        let longest = (0..5000).map(|partition| poison.failed(key(1, partition, 1))).max();
        assert_eq!(longest, Some(MAX_THROTTLE_MS));
        assert_eq!((poison.counts.len(), poison.oldest_first.len()), (MAX_REMEMBERED, MAX_REMEMBERED));
        poison.failed(key(1, 4999, 1));
        assert_eq!(
            poison.counts.get(&key(1, 4999, 1)).map(|(count, _)| *count),
            Some(2),
            "the newest are the ones that are kept"
        );
        assert_eq!(poison.counts.get(&key(1, 0, 1)), None);
    }
}
