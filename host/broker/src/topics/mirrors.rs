//! Keeps track of the clients that write to exact topics, usually mirrors. A mirror writes at least once per
//! second.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use uuid::Uuid;
use verbatim_topics::MirrorClient;

use crate::throttle::Client;

/// The time after its last write for which a mirror is still listed for a topic.
const LATELY: Duration = Duration::from_secs(60);
/// The maximum number of known mirrors per topic.
const MIRRORS_MAX: usize = 4;
/// The maximum length of a stored client id in bytes.
const NAME_BYTES_MAX: usize = 100;

/// The time after which a write that waits for followers holds up the mirror's other writes and reports.
const STALLS_AFTER: Duration = Duration::from_millis(500);
/// The longest time between two reports of a mirror, and between two looks at the waiting writes.
const GAP_MAX: Duration = Duration::from_secs(2);

/// The mirrors of each topic with the times of their last writes.
#[derive(Debug, Default)]
pub(crate) struct Mirrors {
    topics: Mutex<HashMap<Uuid, Vec<(MirrorClient, Instant)>>>,
    /// The beginning of the last period in which writes were stalled, and the last moment at which they still were.
    stall: Mutex<Option<(Instant, Instant)>>,
}

impl Mirrors {
    /// Records that a write has waited for followers since this moment.
    pub(crate) fn waits(&self, since: Instant, now: Instant) {
        if now.duration_since(since) >= STALLS_AFTER {
            let mut stall = self.stall.lock();
            let ongoing = stall.filter(|(_, seen)| now.duration_since(*seen) < GAP_MAX);
            *stall = Some((ongoing.map_or(since, |(began, _)| began.min(since)), now));
        }
    }

    /// Returns true if a mirror that has been silent for this time may only be waiting for this host's responses.
    pub(crate) fn may_be_stalled(&self, silent: Duration, now: Instant) -> bool {
        let stall = *self.stall.lock();
        stall.is_some_and(|(began, seen)| {
            now.duration_since(seen) < GAP_MAX * 2 && silent <= now.duration_since(began) + GAP_MAX
        })
    }

    /// Records an exact write.
    pub(crate) fn wrote(&self, topic: Uuid, (address, name): Client<'_>) {
        let name = name.get(..name.floor_char_boundary(NAME_BYTES_MAX)).unwrap_or_default();
        let mut topics = self.topics.lock();
        if topics.len().is_power_of_two() && !topics.contains_key(&topic) {
            // Remove outdated topics. This happens only when the number of topics is a power of two, so its
            // cost is negligible.
            topics.retain(|_, mirrors| mirrors.iter().any(|(_, last)| last.elapsed() < LATELY));
        }
        let mirrors = topics.entry(topic).or_default();
        let known = mirrors.iter_mut().find(|(known, _)| known.address == address && known.name == name);
        if let Some((_, last)) = known {
            *last = Instant::now();
            return;
        }
        if mirrors.len() >= MIRRORS_MAX {
            mirrors.remove(0);
        }
        mirrors.push((MirrorClient { name: name.to_owned(), address }, Instant::now()));
    }

    /// Returns the mirrors that have recently written to these topics, each with the number of topics.
    pub(crate) fn of(&self, topics: impl Iterator<Item = Uuid>) -> BTreeMap<MirrorClient, usize> {
        let all = self.topics.lock();
        let mut found = BTreeMap::new();
        for (mirror, last) in topics.filter_map(|topic| all.get(&topic)).flatten() {
            if last.elapsed() < LATELY {
                let count: &mut usize = found.entry(mirror.clone()).or_default();
                *count = count.saturating_add(1);
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    #[test]
    fn a_stall_explains_only_the_silence_that_began_with_it() {
        let mirrors = Mirrors::default();
        let began = Instant::now();
        let seconds = Duration::from_secs;
        mirrors.waits(began, began + Duration::from_millis(10));
        assert!(!mirrors.may_be_stalled(Duration::ZERO, began + seconds(1)));
        (1..=8).for_each(|second| mirrors.waits(began, began + seconds(second)));
        let is_stalled = |silent, now| mirrors.may_be_stalled(seconds(silent), began + seconds(now));
        assert_eq!([is_stalled(10, 9), is_stalled(60, 9), is_stalled(15, 15)], [true, false, false]);
    }

    #[test]
    fn the_number_of_mirrors_per_topic_is_limited() {
        let mirrors = Mirrors::default();
        let address = IpAddr::from(Ipv4Addr::LOCALHOST);
        let topics = [1, 2, 3].map(Uuid::from_u128);
        for topic in topics.iter().take(2) {
            mirrors.wrote(*topic, (address, "a"));
            mirrors.wrote(*topic, (address, "a"));
        }
        mirrors.wrote(Uuid::from_u128(3), (address, "b"));
        let found = |of: &[Uuid]| -> Vec<(String, usize)> {
            mirrors.of(of.iter().copied()).into_iter().map(|(mirror, count)| (mirror.name, count)).collect()
        };
        assert_eq!(found(&topics), [("a".to_owned(), 2), ("b".to_owned(), 1)]);
        for number in 0..100 {
            mirrors.wrote(Uuid::from_u128(1), (address, &format!("{number}{}", "ü".repeat(1_000))));
        }
        let of_one = found(&[Uuid::from_u128(1)]);
        assert_eq!(of_one.len(), MIRRORS_MAX);
        assert!(of_one.iter().all(|(name, _)| name.len() <= NAME_BYTES_MAX));
    }
}
