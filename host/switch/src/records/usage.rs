//! What clients have used through the gateways, beyond the restart of one. Only requests that a broker has accepted count.
//!
//! It sets how often a use is stored again, when it is forgotten, and how long an excluded topic must be unused.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) const USED: &str = "switch/used/";
pub(crate) const CLAIMS: &str = "switch/claim/";
pub(crate) const MINUTE_MS: i64 = 60_000;
/// The time for which no client must have used a topic that is excluded.
pub(crate) const UNUSED: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    Topic,
    Group,
    TransactionalId,
    /// Members and producers are named by the ids that their clients know.
    Member,
    Producer,
    /// The use of a topic, group or transactional id by one application.
    Access,
    /// What one application asks of a cluster.
    Need,
    /// A kind of request that a cluster has refused one application.
    Refusal,
}

impl Resource {
    pub(crate) const ALL: [Self; 8] = [
        Self::Topic,
        Self::Group,
        Self::TransactionalId,
        Self::Member,
        Self::Producer,
        Self::Access,
        Self::Need,
        Self::Refusal,
    ];

    /// The resources that belong to one of the clusters between waves.
    pub(crate) const OWNED: [Self; 3] = [Self::Topic, Self::Group, Self::TransactionalId];

    pub(crate) fn key(self, name: &str) -> String {
        format!("{USED}{}/{name}", self.word())
    }

    /// Returns the register with the era of a name. Escapes the name, so that its keys are no prefix of another name's.
    pub(crate) fn claim_register(self, name: &str) -> String {
        let escaped = name.replace('%', "%25").replace('/', "%2F").replace('\0', "%00");
        format!("{CLAIMS}{}/{escaped}/", self.word())
    }

    pub const fn word(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::TransactionalId => "transactional-id",
            Self::Member => "member",
            Self::Producer => "producer",
            Self::Access => "access",
            Self::Need => "need",
            Self::Refusal => "refusal",
        }
    }

    /// Returns the age at which a further use is stored.
    pub(crate) fn refreshed(self) -> Duration {
        Duration::from_millis(self.refreshed_ms().unsigned_abs())
    }

    pub(crate) const fn refreshed_ms(self) -> i64 {
        MINUTE_MS * if matches!(self, Self::Topic) { 1 } else { 30 }
    }

    /// Returns the age at which a use is forgotten. Kafka forgets offsets and transactional ids after a week.
    pub(crate) const fn kept_ms(self) -> i64 {
        let hours = match self {
            Self::Member | Self::Producer => 2,
            // The week after a switch is compared with the week before it.
            Self::Refusal => 14 * 24,
            _ => 7 * 24,
        };
        hours * 60 * MINUTE_MS
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Use {
    pub(crate) at_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) classic: Option<Membership>,
    /// The first time of an access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_ms: Option<i64>,
    /// A client with a need, and whether its last connection has closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) client_id: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_ended: bool,
}

/// The facts about a member with the classic protocol that its coordinator does not describe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub generation: i32,
    pub session_ms: i32,
    pub rebalance_ms: i32,
    pub is_leader: bool,
    /// All assignors that the member supports. Empty if no gateway has seen it join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assignors: Vec<String>,
}

impl Default for Membership {
    fn default() -> Self {
        Self {
            generation: -1,
            session_ms: 45_000,
            rebalance_ms: 300_000,
            is_leader: false,
            assignors: Vec::new(),
        }
    }
}
