//! What a gateway that has lost its cluster stores at the other one, for a [`FailOver`](crate::FailOver).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::records::placement::Placement;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TopicEnds {
    /// The id of the topic, or 0 if no response had one.
    pub(crate) id: u128,
    /// By partition.
    pub(crate) ends: BTreeMap<i32, i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastReport {
    /// The id of the gateway's process.
    pub(crate) gateway: String,
    /// The id of the lost cluster, and the gateway's addresses of it.
    pub(crate) cluster: String,
    pub(crate) bootstrap: Vec<String>,
    pub(crate) era: u16,
    /// The names of all gateways that served it last, by their ids.
    pub(crate) peers: BTreeMap<String, String>,
    /// With the ids that the clients know.
    pub(crate) topics: BTreeMap<String, TopicEnds>,
    /// What the clients of any gateway have used within a week.
    pub(crate) used_topics: BTreeSet<String>,
    pub(crate) groups: BTreeSet<String>,
    /// The revision of its rules, and their records unless the other cluster has a current copy.
    pub(crate) revision: i64,
    pub(crate) rules: Option<BTreeMap<String, Vec<u8>>>,
    /// What the other cluster owns, if the lost one had the route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) surviving_waves: Option<Placement>,
}
