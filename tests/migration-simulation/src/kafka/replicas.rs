//! The times in which the leaders of the applications' topics have no follower in sync.

use std::collections::BTreeMap;

use super::{Cluster, Partition};
use crate::chains::MIN_INSYNC;
use crate::system::{Ms, now};

#[derive(Default)]
pub(super) struct Shortage {
    until: Ms,
    /// The offsets up to which the followers have the logs.
    ends: BTreeMap<Partition, i64>,
}

impl Cluster {
    pub(crate) fn lose_followers(&mut self, until: Ms) {
        if now() >= self.shortage.until {
            let ends = self.topics.iter().flat_map(|(name, topic)| {
                (0..).zip(&topic.logs).map(|(index, log)| (Partition::new(name, index), log.end))
            });
            self.shortage.ends = ends.collect();
        }
        self.shortage.until = self.shortage.until.max(until);
    }

    pub(super) fn lacks_followers(&self, topic: &str) -> bool {
        now() < self.shortage.until && !topic.starts_with("__")
    }

    /// Returns true if the leaders of this topic refuse the writes that wait for replicas.
    pub(super) fn is_below_min_insync(&self, topic: &str) -> bool {
        self.lacks_followers(topic) && self.needs_followers(topic)
    }

    pub(crate) fn needs_followers(&self, topic: &str) -> bool {
        self.topics.get(topic).and_then(|topic| topic.configs.get(MIN_INSYNC)).is_some_and(|min| min != "1")
    }

    /// Returns true if only the leader has some offsets below this one.
    pub(crate) fn is_unreplicated(&self, partition: &Partition, end: i64) -> bool {
        self.lacks_followers(&partition.topic)
            && end > self.shortage.ends.get(partition).copied().unwrap_or(0)
    }
}
