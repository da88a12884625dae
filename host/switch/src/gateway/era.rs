//! The time between two switches of an application, and how long its beginning counts as recent.
//!
//! An era has the handover of its switch, and knows which partitions still have the leader that they got then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use verbatim_client::cluster::Partition;
use verbatim_protocol::clock::now_ms;

use crate::cluster::link::ClusterLink;
use crate::gateway::ends::Ends;
use crate::gateway::stayed::Stayed;
use crate::records::handover::{Handover, Leader, Transactor};
use crate::records::route::{Arrival, Route};
use crate::records::saved_commits::Commits;

/// The time in which clients refresh their metadata, and give up their retries.
const RECENT: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub struct Era {
    pub number: u16,
    pub link: Arc<ClusterLink>,
    /// It is empty before the first switch.
    pub handover: Handover,
    /// The cluster's id for each topic id that clients know.
    pub topic_ids: BTreeMap<u128, u128>,
    pub stayed: Stayed,
    pub ends: Arc<Ends>,
    /// True if it began with the loss of the former cluster.
    pub is_forced: bool,
    /// The id of the cluster that the clients have left.
    pub(crate) source: Option<String>,
    /// True if this process has served an earlier era, and so needs no other machine's clock to tell the age of this one.
    pub(crate) is_witnessed: bool,
    /// The time at which this process has learned of the era, and of the result of each group.
    pub(crate) begun: Instant,
    pub(crate) settled: Vec<OnceLock<(Settled, Instant)>>,
    /// What this gateway has tried to store about revoking members, by its key.
    pub(crate) commits: Mutex<BTreeMap<String, Commits>>,
    /// The transactional ids of the handover, with the idle ones that have been used since.
    pub(crate) transactors: Mutex<BTreeMap<String, Arc<Transactor>>>,
    /// The partitions that no longer have the leader of the handover.
    pub(crate) reelected: Mutex<BTreeSet<Partition>>,
}

/// The end of a group's move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Settled {
    /// The coordinator has a member for each id that a client knows, with the same partitions.
    Rebuilt { generation: i32, members: BTreeMap<String, String> },
    /// The members join again. Without a problem, all have given up their partitions first.
    Dissolved { problem: Option<String> },
}

impl Era {
    pub(crate) fn new(link: &Arc<ClusterLink>, number: u16, mut handover: Handover) -> Self {
        let active = std::mem::take(&mut handover.transactors).into_iter();
        Self {
            number,
            link: Arc::clone(link),
            topic_ids: handover.topic_ids.iter().map(|(real, known)| (*known, *real)).collect(),
            stayed: Stayed::new(handover.stayed.clone()),
            ends: Arc::default(),
            is_forced: false,
            source: None,
            is_witnessed: false,
            begun: Instant::now(),
            settled: vec![OnceLock::new(); handover.groups.len()],
            commits: Mutex::default(),
            transactors: Mutex::new(active.map(|(name, one)| (name, Arc::new(one))).collect()),
            reelected: Mutex::default(),
            handover,
        }
    }

    /// Returns the era of the applications that are in no moved set.
    pub(crate) fn of(link: &Arc<ClusterLink>, route: &Route) -> anyhow::Result<Self> {
        Self::begun_by(link, route.era, route.arrival.as_ref())
    }

    pub(crate) fn begun_by(
        link: &Arc<ClusterLink>,
        number: u16,
        arrival: Option<&Arrival>,
    ) -> anyhow::Result<Self> {
        let source = arrival.map(|arrival| arrival.source.clone());
        let is_forced = arrival.is_some_and(|arrival| arrival.is_forced);
        let mut handover = Self::handover_of(link, arrival)?;
        if is_forced {
            // Earlier releases list the lost topics here, which clients must be able to create again.
            handover.stayed.clear();
        }
        Ok(Self { source, is_forced, ..Self::new(link, number, handover) })
    }

    pub(crate) fn handover_of(link: &ClusterLink, arrival: Option<&Arrival>) -> anyhow::Result<Handover> {
        let read = arrival.map(|arrival| Handover::read(&link.store, &arrival.handover));
        Ok(read.transpose()?.unwrap_or_default())
    }

    /// Returns this era and the earlier ones of its clients, each with true if it was at the same cluster.
    pub fn lineage(&self) -> BTreeMap<u16, bool> {
        let in_turns = || (0..self.number).rev().zip([false, true].into_iter().cycle()).collect();
        let mut all = self.handover.earlier.clone().unwrap_or_else(in_turns);
        all.insert(self.number, true);
        all
    }

    /// Returns the broker that has led a partition since the switch, as far as this process knows.
    pub fn leader(&self, topic: &str, index: i32) -> Option<Leader> {
        let leader = *self.handover.leaders.get(topic)?.get(usize::try_from(index).ok()?)?;
        let reelected = self.reelected.lock();
        (reelected.is_empty() || !reelected.contains(&Partition { topic: topic.to_owned(), index }))
            .then_some(leader)
    }

    /// Leaves it to the clients to find the leader of a partition.
    pub fn forget_leader(&self, topic: &str, index: i32) {
        if self.leader(topic, index).is_some() {
            self.reelected.lock().insert(Partition { topic: topic.to_owned(), index });
        }
    }

    /// Returns true while requests from before the switch are to be expected.
    pub fn is_recent(&self) -> bool {
        self.age() < RECENT
    }

    /// Returns the time since the switch.
    pub fn age(&self) -> Duration {
        match self.is_witnessed {
            true => self.begun.elapsed(),
            false => Duration::from_millis(now_ms().abs_diff(self.handover.at_ms)),
        }
    }
}
