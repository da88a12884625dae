//! The record that tells the gateways of a cluster what to do with their clients.

mod timeline;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verbatim_protocol::clock::now_ms;

pub use self::timeline::Summary;
pub(crate) use self::timeline::Timeline;
use crate::records::moving_set::MovingSet;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub(crate) step: u64,
    /// The era of all that is in no moved set. Rises whenever that switches.
    pub era: u16,
    pub stage: Stage,
    /// The switch with which this era began.
    pub(crate) arrival: Option<Arrival>,
    #[serde(default)]
    pub(crate) switched: Timeline,
    /// The last attempt to end this era.
    pub(crate) attempt: Attempt,
    /// The handover of an attempt whose target was lost in `Promoting`. The era that this target may have begun is void.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) abandoned: Option<String>,
    /// It exists if applications have moved in waves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) placed: Option<Placed>,
}

/// Refers to a placement, which can be too large for each step of a route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placed {
    /// The latest era.
    pub(crate) era: u16,
    /// The prefix of the placement's keys.
    pub(crate) key: String,
    /// False if release 0.5.0 has written it.
    #[serde(default)]
    pub(crate) is_by_owner: bool,
}

/// The stored forms of a route. Older releases cannot parse the newer forms, which keeps them from sending requests to
/// the wrong cluster.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Stored {
    ByOwner { by_owner: Route },
    InWaves { in_waves: Route },
    Whole(Route),
}

/// The stages in their order. Before `Promoting`, any process may cancel the attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    #[default]
    Serving,
    /// The gateways check the target, and look at the route more often.
    Preparing,
    /// No transaction begins.
    Draining,
    /// No request for a moving name is forwarded.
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
    /// The end offset of the gateways' topic when the attempt began. Each transactional id used since has a usage
    /// record at or after it.
    #[serde(default)]
    pub(crate) since: i64,
    /// The transactional ids with long transactions, whose successors are delayed in `Preparing`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) awaited: BTreeSet<String>,
    #[serde(rename = "party", default, skip_serializing_if = "MovingSet::is_everyone")]
    pub(crate) moving_set: MovingSet,
    /// From `Promoting` on, the sealed copies.
    pub(crate) topics: BTreeSet<String>,
    /// From `Promoting` on: what the route gets if the copies are promoted.
    pub(crate) era: u16,
    pub(crate) arrival: Option<Arrival>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) placed: Option<Placed>,
    #[serde(default)]
    pub(crate) timeline: Timeline,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Arrival {
    /// The id of the cluster that was left, and the addresses by which gateways recognize it once it has gone. A fail-over may not know the id.
    pub(crate) source: String,
    pub(crate) addresses: BTreeSet<String>,
    /// The beginning of the handover's keys.
    pub(crate) handover: String,
    /// True if that cluster was lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_forced: bool,
}

impl Stage {
    pub const ALL: [Self; 6] =
        [Self::Serving, Self::Preparing, Self::Draining, Self::Holding, Self::Promoting, Self::Left];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Serving => "serving",
            Self::Preparing => "preparing",
            Self::Draining => "draining",
            Self::Holding => "holding",
            Self::Promoting => "promoting",
            Self::Left => "left",
        }
    }
}

impl Route {
    pub(crate) fn then(&self, stage: Stage) -> Self {
        let mut next = Self { step: self.step.saturating_add(1), stage, ..self.clone() };
        next.attempt.timeline = self.attempt.timeline.after(self.stage, now_ms());
        next
    }

    /// Returns true if it has waves of release 0.5.0, which gateways convert before they serve.
    pub fn needs_conversion(&self) -> bool {
        self.placed.as_ref().is_some_and(|placed| !placed.is_by_owner)
    }

    /// Returns the number of switches so far. A conversion counts as one.
    pub(crate) fn latest_era(&self) -> u16 {
        self.placed
            .as_ref()
            .map_or(self.era, |placed| placed.era.saturating_add(self.needs_conversion().into()))
    }

    pub(crate) fn has_abandoned(&self, arrival: Option<&Arrival>) -> bool {
        arrival.is_some_and(|arrival| self.abandoned.as_ref() == Some(&arrival.handover))
    }
}
