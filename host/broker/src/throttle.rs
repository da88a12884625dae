//! Throttles clients after failures of a module. The throttle time doubles with each failure, separately for
//! each client.
//!
//! A throttled client gets `throttle_time_ms` in its response. In addition, [`Reply::muted`] with the result
//! of [`mute`] stops reading from its connection for the same time (KIP-219). If there are several reasons to
//! throttle a client, the longest time is used.
//!
//! [`Reply::muted`]: verbatim_net::server::Reply::muted

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;

/// The first throttle time.
const FIRST_MS: u32 = verbatim_engine::FIRST_THROTTLE_MS;
/// The maximum number of throttled clients. When it is reached, all are removed, which only resets their
/// throttle times.
const CLIENTS_MAX: usize = 1_024;

/// A client's address and client id.
pub(crate) type Client<'a> = (IpAddr, &'a str);

/// Returns the time for which to mute a connection, given the throttle time in milliseconds.
pub(crate) fn mute(throttle_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0))
}

/// Throttle times by client.
#[derive(Debug)]
pub(crate) struct Throttle {
    most_ms: i32,
    /// Client ids may be long, so only their keyed hashes are stored.
    hasher: RandomState,
    waits: Mutex<HashMap<u64, i32>>,
}

impl Throttle {
    pub(crate) fn new(most_ms: i32) -> Self {
        Self { most_ms, hasher: RandomState::new(), waits: Mutex::default() }
    }

    /// Returns the throttle time in milliseconds after a request. `failed` is true if the module failed on
    /// it.
    pub(crate) fn after(&self, client: Client<'_>, failed: bool) -> i32 {
        let mut waits = self.waits.lock();
        if !failed {
            if !waits.is_empty() {
                waits.remove(&self.hasher.hash_one(client));
            }
            return 0;
        }
        let key = self.hasher.hash_one(client);
        if waits.len() >= CLIENTS_MAX && !waits.contains_key(&key) {
            waits.clear();
        }
        let wait = waits.entry(key).or_default();
        let first = i32::try_from(FIRST_MS).unwrap_or(i32::MAX).min(self.most_ms);
        *wait = wait.saturating_mul(2).clamp(first, self.most_ms);
        *wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn throttle_times_double_until_a_request_succeeds() {
        let throttle = Throttle::new(1_000);
        let client = |name| (IpAddr::from([127, 0, 0, 1]), name);
        let waits: Vec<i32> = (0..6).map(|_| throttle.after(client("a"), true)).collect();
        assert_eq!(waits, [100, 200, 400, 800, 1_000, 1_000]);
        assert_eq!(throttle.after(client("b"), true), 100);
        assert_eq!(throttle.after((IpAddr::from([127, 0, 0, 2]), "a"), true), 100);
        assert_eq!(throttle.after(client("a"), false), 0);
        assert_eq!(throttle.after(client("a"), true), 100);
    }

    #[test]
    fn the_number_of_throttled_clients_is_limited() {
        let throttle = Throttle::new(1_000);
        let stored = (0..3 * CLIENTS_MAX).map(|index| {
            throttle.after((IpAddr::from([127, 0, 0, 1]), &index.to_string()), true);
            throttle.waits.lock().len()
        });
        assert_eq!(stored.max(), Some(CLIENTS_MAX));
    }
}
