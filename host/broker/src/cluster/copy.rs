//! The description of a copy in the topic `__verbatim`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::catalogue::topic_config::TopicConfig;
use crate::catalogue::values::Values;
use crate::catalogue::{State, Topic};
use crate::errors::ApiError;

/// The version of records with a promotion. Hosts refuse later versions than they know.
pub(super) const VERSION: u32 = 2;
/// The number of leader epochs that a source can use before the cluster's are raised again.
const BOUNDARY_MARGIN: i32 = 100;
/// The distance between the last leader epoch of the source and the first one of the promoted topic. The source may continue to raise
/// its own, and clients ignore a leader whose epoch is lower than one that they have seen.
pub(crate) const PROMOTION_MARGIN: i32 = 250;
/// The highest leader epoch of a source. Each epoch costs a record in the cluster's metadata log, for each partition.
pub(super) const SOURCE_EPOCH_MAX: i32 = 1_000_000;

/// A copy in the cluster, as recorded in the topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyRecord {
    pub(super) version: u32,
    /// The topic's name.
    pub(crate) name: String,
    /// The topic's own configs.
    pub(crate) properties: Values,
    /// The number of replicas on stock brokers.
    pub(crate) replicas: usize,
    /// The boundary between the leader epochs of source and cluster: those of the source's batches are below it, and those of
    /// the cluster's leaders are not. Records above it were accepted by a stock broker and do not belong to the copy.
    pub(crate) epoch_boundary: i32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) promotion: Option<Promotion>,
}

/// A promotion in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Promotion {
    pub(crate) stage: Stage,
    /// The lowest leader epoch of the ordinary topic.
    pub(crate) epoch: i32,
    /// The ends of the partitions whose last offsets have no batches. Such offsets are not replicated.
    pub(crate) ends: BTreeMap<u32, i64>,
}

/// The stages of a promotion in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// The copy accepts no writes, not even those of mirrors.
    Sealed,
    /// The data belongs to the stock brokers. Hosts must keep everything that these accept.
    Released,
    /// The stock brokers apply the configs of the source.
    Restored,
    /// The topic is an ordinary one. The record remains, so that a host that was paused cannot record an earlier stage.
    Done,
}

impl CopyRecord {
    /// Returns the copy as a host stores it.
    pub(crate) fn topic(&self, id: Uuid, partitions: u32) -> Result<Topic, ApiError> {
        Ok(Topic {
            name: self.name.clone(),
            id,
            partitions,
            config: TopicConfig::read(&self.properties)?,
            values: self.properties.clone(),
            inactive_keys: BTreeSet::new(),
            generation: 0,
            state: State::Live,
        })
    }

    pub(crate) fn new(name: String, properties: Values, replicas: usize) -> Self {
        Self { version: 1, name, properties, replicas, epoch_boundary: BOUNDARY_MARGIN, promotion: None }
    }

    /// Returns the record at the beginning of a promotion.
    pub(crate) fn sealed(self, epoch: i32, ends: BTreeMap<u32, i64>) -> Self {
        Self { version: VERSION, promotion: Some(Promotion { stage: Stage::Sealed, epoch, ends }), ..self }
    }

    /// Returns the record at a later stage of its promotion.
    pub(crate) fn at(self, stage: Stage) -> Self {
        Self { promotion: self.promotion.map(|promotion| Promotion { stage, ..promotion }), ..self }
    }

    /// Returns the stage of the promotion, if one has begun.
    pub(crate) fn stage(&self) -> Option<Stage> {
        self.promotion.as_ref().map(|promotion| promotion.stage)
    }

    /// Returns true if hosts determine the data of the topic.
    pub(crate) fn is_for_hosts(&self) -> bool {
        self.stage() < Some(Stage::Released)
    }

    /// Returns the record with a boundary above this epoch of the source.
    pub(crate) fn above(self, epoch: i32) -> Self {
        Self { epoch_boundary: epoch.saturating_add(BOUNDARY_MARGIN).max(self.epoch_boundary), ..self }
    }

    /// Adopts the progress of an earlier record that the writer of this one did not know. Returns true if there was any.
    pub(crate) fn catch_up(&mut self, earlier: &Self) -> bool {
        let is_behind = self.epoch_boundary < earlier.epoch_boundary || self.stage() < earlier.stage();
        self.epoch_boundary = self.epoch_boundary.max(earlier.epoch_boundary);
        if self.stage() < earlier.stage() {
            self.version = earlier.version;
            self.promotion = earlier.promotion.clone();
        }
        is_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promotion_never_returns_to_an_earlier_stage() {
        let copy = CopyRecord::new("orders".to_owned(), Values::new(), 3);
        let sealed = copy.clone().sealed(300, BTreeMap::new());
        let released = sealed.clone().at(Stage::Released);
        assert!(!released.clone().catch_up(&sealed));
        for mut outdated in [copy, sealed] {
            assert!(outdated.catch_up(&released));
            assert_eq!(outdated, released);
        }
    }
}
