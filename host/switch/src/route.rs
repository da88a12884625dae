//! The record that tells the gateways of a cluster what to do with their clients.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::site::Site;

const REGISTER: &str = "switch/route/";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub(crate) step: u64,
    /// Rises with each switch.
    pub era: u16,
    pub stage: Stage,
    /// The switch with which this era began.
    pub(crate) arrival: Option<Arrival>,
    /// The last attempt to end it.
    pub(crate) attempt: Attempt,
}

/// The stages in their order. Anyone can take those before `Promoting` back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    #[default]
    Serving,
    /// The gateways check the target, and look at the route more often.
    Preparing,
    /// No transaction begins.
    Draining,
    /// No request is forwarded.
    Holding,
    /// The same, until the sealed copies are promoted or unsealed.
    Promoting,
    /// The clients use the target.
    Left,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Attempt {
    pub(crate) id: String,
    /// The id of the target, and its addresses for messages.
    pub(crate) target: String,
    pub(crate) address: String,
    /// The time from the beginning of `Draining` after which the gateways end the attempt.
    pub(crate) hold_ms: u64,
    /// True if the promotion must remove ACLs.
    pub(crate) is_protected: bool,
    /// The offset from which on the uses of transactional ids show all that have changed.
    #[serde(default)]
    pub(crate) since: i64,
    /// The transactional ids with long transactions, whose successors are delayed in `Preparing`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) awaited: BTreeSet<String>,
    /// From `Promoting` on: the sealed copies, and what the target's route gets if they are promoted.
    pub(crate) topics: BTreeSet<String>,
    pub(crate) era: u16,
    pub(crate) arrival: Option<Arrival>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Arrival {
    /// The id of the cluster that was left, and the addresses by which gateways recognize it once it has gone.
    pub(crate) source: String,
    pub(crate) addresses: BTreeSet<String>,
    /// The beginning of the handover's keys.
    pub(crate) handover: String,
}

impl Route {
    pub(crate) fn then(&self, stage: Stage) -> Self {
        Self { step: self.step.saturating_add(1), stage, ..self.clone() }
    }
}

impl Site {
    /// Returns the route as it was read last.
    pub fn route(&self) -> anyhow::Result<Route> {
        Ok(self.store.current(REGISTER)?.map(|current| current.value).unwrap_or_default())
    }

    pub async fn read_route(&self) -> anyhow::Result<Route> {
        self.store.sync().await?;
        self.route()
    }

    /// Returns false if someone else has changed the route first.
    pub(crate) async fn propose(&self, next: &Route) -> anyhow::Result<bool> {
        self.store.propose(REGISTER, next.step, next).await
    }
}
