//! What running clients know of the cluster that they have left, and what corresponds to it in the next one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::records::usage::Membership;

pub(crate) const ERAS: &str = "switch/era/";

/// The sequences of one producer, by topic and partition.
pub(crate) type Sequences = BTreeMap<String, BTreeMap<i32, NextSequence>>;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Handover {
    pub at_ms: i64,
    /// The id that clients know for each topic id of the cluster.
    pub topic_ids: BTreeMap<u128, u128>,
    /// By the id that an idempotent producer knows.
    pub(crate) sequences: BTreeMap<i64, Sequences>,
    /// The transactional ids that were used during the cut-over. The stored name differs from that of release 0.4.0, so
    /// that it refuses a handover which it would misread.
    #[serde(rename = "active", alias = "transactors")]
    pub(crate) transactors: BTreeMap<String, Transactor>,
    /// The key prefix of all other transactional ids. A handover of release 0.4.0 has none.
    #[serde(default)]
    pub(crate) idle: Option<String>,
    /// The leaders of the copies, by topic and partition.
    #[serde(default)]
    pub(crate) leaders: BTreeMap<String, Vec<Leader>>,
    /// The groups with members, sorted by id.
    pub(crate) groups: Vec<Group>,
    /// The topics that the former cluster had, and that did not move.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) stayed: BTreeSet<String>,
    /// The earlier eras of the clients, each with true if it was at this cluster. `None` means that the eras alternated
    /// between the clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) earlier: Option<BTreeMap<u16, bool>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leader {
    pub id: i32,
    pub epoch: i32,
}

/// The sequence number after the last one that a producer has stored in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextSequence {
    pub epoch: i16,
    pub sequence: i32,
    /// The end of the era in which it was stored.
    pub at_ms: i64,
    /// The highest timestamp of the last batch.
    #[serde(default)]
    pub timestamp: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub id: i64,
    pub epoch: i16,
}

/// The latest producer with a transactional id. All earlier ones are fenced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transactor {
    pub at_client: Identity,
    pub at_cluster: Identity,
    /// The result of its last transaction, whose response it may have missed.
    pub has_committed: Option<bool>,
    /// The identity before `at_client`, if that has another id because of an earlier switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) carried: Option<Identity>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) sequences: Sequences,
}

impl Identity {
    pub fn before(self) -> Self {
        Self { epoch: self.epoch.saturating_sub(1), ..self }
    }
}

impl Transactor {
    /// Returns the identity of a client that has missed the response with its last epoch.
    pub fn previous(&self) -> Identity {
        self.carried.unwrap_or(self.at_client.before())
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) id: String,
    /// The assignor of a classic group.
    pub(crate) protocol: Option<String>,
    /// The protocol type, unless the members are consumers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) protocol_type: Option<String>,
    pub(crate) members: Vec<Member>,
    /// With `group.protocol=consumer`, the last stable offsets of its partitions shortly before the switch, by topic
    /// and index.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) ends: BTreeMap<String, BTreeMap<i32, i64>>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Member {
    /// Its id at the client, and at the coordinator that it has left.
    pub(crate) id: String,
    pub(crate) former_id: String,
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub classic: Option<Membership>,
    /// These two are known in a classic group, and the next two with `group.protocol=consumer`.
    pub(crate) subscription: Vec<u8>,
    pub(crate) assignment: Vec<u8>,
    pub(crate) has_partitions: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
}

impl Member {
    /// Names it in messages.
    pub(crate) fn name(&self) -> &str {
        if self.client_id.is_empty() { &self.former_id } else { &self.client_id }
    }
}

impl Handover {
    /// Returns true if the topic with this id at the cluster was created after the switch. Some clusters have no ids.
    pub fn is_new_topic(&self, id: u128) -> bool {
        id != 0 && !self.topic_ids.is_empty() && !self.topic_ids.contains_key(&id)
    }
}
