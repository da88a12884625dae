//! Finds the producers whose first batches have passed another gateway, or this one before its restart.
//!
//! Lookups are batched, because a broker answers the requests of one connection in turn. With a request for each
//! producer and partition, the last write would wait for thousands of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;
use verbatim_switch::{Era, Ignored as _};

use super::{Continued, Key, Progress, replicated};

/// A little longer than the time limit of a request, so that the connection to a silent broker is given up first.
const WAIT_MAX: Duration = Duration::from_secs(6);
/// The first round may ask a former leader, or share the request of a caller that is dropped.
const ROUNDS: usize = 2;
/// Is short, because the other lookups at this leader wait. A slower partition gets a lookup of its own.
const REPLICATED_WITHIN: Duration = Duration::from_millis(500);

/// The lookups at one leader. Those that arrive during a request share the next one.
#[derive(Default)]
pub(super) struct Lookups {
    wanted: Mutex<BTreeSet<Key>>,
    turn: tokio::sync::Mutex<()>,
}

impl Continued {
    /// Notes which of the `needed` keys their leaders know, and asks the same leaders for the `likely` ones. A failure changes nothing.
    pub(crate) async fn look_up(&self, era: &Era, mut needed: BTreeSet<Key>, likely: BTreeSet<Key>) {
        for _ in 0..ROUNDS {
            _ = timeout(WAIT_MAX, self.look_up_once(era, &needed, &likely)).await;
            needed.retain(|key| self.get(key) < Some(Progress::Begun));
            if needed.is_empty() {
                return;
            }
            _ = timeout(WAIT_MAX, by_leader(era, &needed, true)).await;
        }
    }

    async fn look_up_once(&self, era: &Era, needed: &BTreeSet<Key>, likely: &BTreeSet<Key>) {
        let needed = by_leader(era, needed, false).await;
        let mut likely = by_leader(era, likely, false).await;
        let asked = needed.into_iter().map(|(leader, mut keys)| {
            keys.extend(likely.remove(&leader).unwrap_or_default());
            self.look_up_at(era, leader, keys)
        });
        join_all(Vec::from_iter(asked)).await;
    }

    async fn look_up_at(&self, era: &Era, leader: i32, keys: BTreeSet<Key>) {
        let lookups = Arc::clone(self.lookups.lock().entry((era.number, leader)).or_default());
        lookups.wanted.lock().extend(keys.iter().cloned());
        let _turn = lookups.turn.lock().await;
        if lookups.wanted.lock().is_disjoint(&keys) {
            return;
        }
        let keys = std::mem::take(&mut *lookups.wanted.lock());
        let found = replicated::producers(era, leader, keys, REPLICATED_WITHIN).await;
        let found = found.ignored("a leader has not described its producers").unwrap_or_default();
        for (key, _) in found.into_iter().filter(|(_, producer)| producer.is_some()) {
            self.advance(key, Progress::Begun);
        }
    }
}

async fn by_leader(era: &Era, keys: &BTreeSet<Key>, refresh: bool) -> BTreeMap<i32, BTreeSet<Key>> {
    let found = keys.iter().cloned().map(|key| async move {
        let leader = era.link.cluster.partition(&key.partition, refresh).await.ok()?.leader;
        (leader >= 0).then_some((leader, key))
    });
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for (leader, key) in join_all(Vec::from_iter(found)).await.into_iter().flatten() {
        all.entry(leader).or_default().insert(key);
    }
    all
}
