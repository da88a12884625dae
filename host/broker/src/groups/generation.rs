//! The stored generation of a group, with which members continue after a restart of the host.
//!
//! As in Apache Kafka, a generation is stored when its leader has sent the assignment. Members get their part
//! after it is durable, so everything that a member reads and commits belongs to a generation that survives a
//! restart. It is stored again when a static member returns with a new id, and removed when the last member
//! has left. A rebalance in progress is not stored. After a restart, the group is in the previous generation,
//! and its members join again.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use verbatim_protocol::error::ErrorCode;

use super::group::{Group, Rules, State};
use super::member::Member;
use super::messages::{Due, Joined, Response, Synced};

/// Identifies a write, so that its result can be matched.
pub(crate) type Ticket = u64;

/// A generation in which all members have their assignments. Without members, it stands for the removal of
/// the stored one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Generation {
    pub(super) number: i32,
    protocol_type: Option<String>,
    protocol: Option<String>,
    leader: Option<String>,
    members: Vec<StoredMember>,
}

/// A member in the stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredMember {
    id: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) instance: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) session_ms: u64,
    pub(super) rebalance_ms: u64,
    /// The metadata that the member sent for the protocol of this generation.
    #[serde(with = "base64_text")]
    pub(super) metadata: Bytes,
    #[serde(with = "base64_text")]
    pub(super) assignment: Bytes,
}

impl Generation {
    pub(crate) fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    fn of(group: &Group) -> Self {
        let member = |(id, member): (&String, &Member)| StoredMember {
            id: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            session_ms: member.session_ms,
            rebalance_ms: member.rebalance_ms,
            metadata: member.metadata(group.protocol()),
            assignment: member.assignment(),
        };
        Self {
            number: group.generation,
            protocol_type: group.protocol_type.clone(),
            protocol: group.protocol.clone(),
            leader: group.leader.clone(),
            members: group.members.iter().map(member).collect(),
        }
    }
}

impl Group {
    /// Creates a group from its stored generation. Its members have full session timeouts.
    pub(super) fn stored(now: u64, generation: &Generation) -> Self {
        let mut group = Self::new(now);
        group.state = State::Stable;
        group.generation = generation.number;
        group.protocol_type.clone_from(&generation.protocol_type);
        group.protocol.clone_from(&generation.protocol);
        group.leader.clone_from(&generation.leader);
        for stored in &generation.members {
            let member = Member::stored(stored, generation.protocol.as_deref(), now);
            group.statics.extend(stored.instance.clone().map(|instance| (instance, stored.id.clone())));
            group.members.insert(stored.id.clone(), member);
        }
        group
    }

    /// Returns the generation if it must be stored now. Only one write is in progress at a time; later
    /// changes are combined into the next one.
    pub(super) fn begin_keeping(&mut self, ticket: Ticket) -> Option<Generation> {
        // During a rebalance, wait for the resulting generation.
        let is_time = matches!(self.state, State::Stable | State::Empty) && self.keeping.is_none();
        if !self.has_changed || !is_time {
            return None;
        }
        self.has_changed = false;
        self.keeping = Some(ticket);
        Some(Generation::of(self))
    }

    /// Returns true if all changes have been stored.
    pub(super) fn is_kept(&self) -> bool {
        !self.has_changed && self.keeping.is_none()
    }

    /// Handles the result of storing the generation. After a success, sends the assignments. After a failure,
    /// refuses the waiting requests and rebalances the group.
    pub(super) fn kept(&mut self, now: u64, rules: &Rules, (ticket, is_kept): (Ticket, bool), due: &mut Due) {
        if self.keeping != Some(ticket) {
            return;
        }
        self.keeping = None;
        if self.has_changed || self.state != State::Stable {
            return;
        }
        if is_kept {
            self.send_assignments(now, due);
            return;
        }
        let code = ErrorCode::CoordinatorNotAvailable;
        for member in self.members.values_mut() {
            // The session timeout did not run while the member waited.
            if member.is_waiting() {
                member.heard(now);
            }
            due.extend(member.syncing.take().map(|token| (token, Response::Sync(Synced::refused(code)))));
            let returning = member.returning.take();
            due.extend(returning.map(|(token, _)| (token, Response::Join(Joined::refused("", code)))));
        }
        self.rebalance(now, rules, due);
    }
}

/// Serializes bytes as base64.
mod base64_text {
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD_NO_PAD;
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD_NO_PAD.encode(bytes))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        let text = String::deserialize(deserializer)?;
        STANDARD_NO_PAD.decode(text).map(Bytes::from).map_err(serde::de::Error::custom)
    }
}
