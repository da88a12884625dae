//! Client quotas (KIP-13, KIP-219), which limit the rates at which users and client ids write and read.
//!
//! The catalogue contains the quotas. Clients without a quota are not measured. As in Kafka, rates are
//! measured over a [`window`] of eleven seconds, separately for each user or client id, even if the default quota
//! applies. Clients can choose any id, so the number of measured ones is limited. When the limit is reached,
//! the client that has been inactive for longest is removed.

pub(crate) mod rates;
mod window;

use std::collections::HashMap;
use std::collections::hash_map::RandomState;
use std::hash::BuildHasher as _;
use std::time::Instant;

use parking_lot::Mutex;

use crate::quotas::rates::{Direction, Identity, Rates};
use crate::quotas::window::Window;

/// The maximum number of measured rates. Writes and reads of a client are measured separately.
const METERS_MAX: usize = 2_048;

/// The measured rates of clients.
#[derive(Debug)]
pub(crate) struct Meters {
    begun: Instant,
    /// Client ids may be long, so only their keyed hashes are stored.
    hasher: RandomState,
    windows: Mutex<HashMap<u64, Window>>,
}

impl Meters {
    pub(crate) fn new() -> Self {
        Self { begun: Instant::now(), hasher: RandomState::new(), windows: Mutex::default() }
    }

    /// Counts written bytes. Returns the time in milliseconds until the client's rate is within its quota.
    pub(crate) fn wrote(&self, rates: &Rates, client: Identity<'_>, bytes: u64) -> i32 {
        let Some((rate, shared)) = rates.of(Direction::Write, client) else { return 0 };
        self.at(Direction::Write, shared, |window, now_ms| {
            window.count(now_ms, bytes);
            window.wait_ms(now_ms, rate)
        })
    }

    /// Returns the maximum size of a response for a client, which is the capacity of an empty window.
    pub(crate) fn readable(rates: &Rates, client: Identity<'_>) -> Option<u64> {
        rates.of(Direction::Read, client).map(|(rate, _)| window::capacity(rate))
    }

    /// Counts the bytes of a response. If they exceed the quota, the records are withheld (`Verdict::given`
    /// is false) and the client has to wait. A client that has not read recently always gets its records, so
    /// that a batch above the capacity of a window can be delivered.
    pub(crate) fn reads(&self, rates: &Rates, client: Identity<'_>, bytes: u64) -> Verdict {
        let Some((rate, shared)) = rates.of(Direction::Read, client).filter(|_| bytes > 0) else {
            return Verdict { given: true, wait_ms: 0 };
        };
        self.at(Direction::Read, shared, |window, now_ms| {
            let first = window.is_empty(now_ms);
            window.count(now_ms, bytes);
            let wait_ms = window.wait_ms(now_ms, rate);
            let given = first || wait_ms == 0;
            if !given {
                window.uncount(bytes);
            }
            Verdict { given, wait_ms }
        })
    }

    fn at<T>(
        &self,
        direction: Direction,
        client: Identity<'_>,
        measure: impl FnOnce(&mut Window, u64) -> T,
    ) -> T {
        let now_ms = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        let mut windows = self.windows.lock();
        let key = self.hasher.hash_one((direction, client));
        make_room(&mut windows, key);
        measure(windows.entry(key).or_default(), now_ms)
    }
}

/// The decision about a response with records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// Whether the records are sent.
    pub(crate) given: bool,
    /// The time in milliseconds that the client has to wait.
    pub(crate) wait_ms: i32,
}

fn make_room(windows: &mut HashMap<u64, Window>, key: u64) {
    if windows.len() < METERS_MAX || windows.contains_key(&key) {
        return;
    }
    let quiet = windows.iter().min_by_key(|(_, window)| window.latest()).map(|(key, _)| *key);
    if let Some(quiet) = quiet {
        windows.remove(&quiet);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quotas::rates::Entity;

    fn client(client: &str) -> Identity<'_> {
        Identity { user: "", client }
    }

    fn entity(name: Option<&str>) -> Entity {
        Entity { client: Some(name.map(ToOwned::to_owned)), user: None }
    }

    #[test]
    fn clients_without_a_quota_are_not_measured() {
        let meters = Meters::new();
        assert_eq!(meters.wrote(&Rates::default(), client("a"), u64::MAX), 0);
        assert_eq!(meters.reads(&Rates::default(), client("a"), 1), Verdict { given: true, wait_ms: 0 });
        assert!(meters.windows.lock().is_empty());
    }

    #[test]
    fn clients_and_directions_are_measured_separately() {
        let meters = Meters::new();
        let mut rates = Rates::default();
        rates.set(&entity(None), Direction::Write, Some(1_000));
        rates.set(&entity(None), Direction::Read, Some(1_000));
        assert!(meters.wrote(&rates, client("a"), 100_000) > 0);
        assert_eq!(meters.wrote(&rates, client("b"), 1_000), 0);
        assert_eq!(meters.reads(&rates, client("a"), 1_000), Verdict { given: true, wait_ms: 0 });
        rates.set(&entity(None), Direction::Write, None);
        assert_eq!(meters.wrote(&rates, client("a"), 100_000), 0);
    }

    #[test]
    fn records_above_the_quota_are_withheld_except_for_the_first_response() {
        let meters = Meters::new();
        let mut rates = Rates::default();
        rates.set(&entity(Some("a")), Direction::Read, Some(1_000));
        assert_eq!(Meters::readable(&rates, client("a")), Some(10_000));
        assert_eq!(Meters::readable(&rates, client("b")), None);
        let first = meters.reads(&rates, client("a"), 100_000);
        assert!(first.given && first.wait_ms > 0);
        let second = meters.reads(&rates, client("a"), 1);
        assert!(!second.given && second.wait_ms > 0);
        // A response without records is never delayed.
        assert_eq!(meters.reads(&rates, client("a"), 0), Verdict { given: true, wait_ms: 0 });
    }

    #[test]
    fn the_number_of_measured_clients_is_limited() {
        let meters = Meters::new();
        let mut rates = Rates::default();
        rates.set(&entity(None), Direction::Write, Some(1));
        for number in 0..2 * METERS_MAX {
            meters.wrote(&rates, client(&number.to_string()), 1_000);
        }
        assert_eq!(meters.windows.lock().len(), METERS_MAX);
    }
}
