//! Requests and responses of group members as plain types.

use bytes::Bytes;
use verbatim_protocol::error::ErrorCode;

/// The approximate memory of a protocol in addition to its name and metadata.
const BYTES_OF_PROTOCOL: usize = 160;

/// Identifies a waiting request.
pub(crate) type Token = u64;

/// Due responses with their requests.
pub(crate) type Due = Vec<(Token, Response)>;

/// A response that may have been delayed until other members acted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// To JoinGroup.
    Join(Joined),
    /// To SyncGroup.
    Sync(Synced),
}

/// A JoinGroup request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Join {
    /// Empty if the member has no id yet.
    pub(crate) member_id: String,
    /// The instance id of a static member (KIP-345).
    pub(crate) instance: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) session_ms: u64,
    pub(crate) rebalance_ms: u64,
    pub(crate) protocol_type: String,
    /// Names and metadata in order of preference.
    pub(crate) protocols: Vec<(String, Bytes)>,
    /// The id to assign if the member has none.
    pub(crate) fresh_id: String,
    /// Whether the member must join again with its new id (KIP-394, since JoinGroup v4).
    pub(crate) needs_known_id: bool,
    /// Whether the client supports skipping the assignment (since JoinGroup v9).
    pub(crate) may_skip: bool,
}

impl Join {
    /// Returns the memory that the member would take, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        let texts = [&self.member_id, &self.fresh_id, &self.client_id, &self.client_host];
        let texts = texts.iter().map(|text| text.len()).sum::<usize>();
        texts.saturating_add(protocols_bytes(&self.protocols))
    }
}

/// Returns the approximate memory of protocols.
pub(super) fn protocols_bytes(protocols: &[(String, Bytes)]) -> usize {
    let one = |(name, metadata): &(String, Bytes)| {
        name.len().saturating_add(metadata.len()).saturating_add(BYTES_OF_PROTOCOL)
    };
    protocols.iter().map(one).fold(0, usize::saturating_add)
}

/// A response to JoinGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) error: ErrorCode,
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    pub(crate) leader: String,
    pub(crate) member_id: String,
    pub(crate) skip_assignment: bool,
    /// Id, instance id and metadata of all members. Only the leader gets them.
    pub(crate) members: Vec<(String, Option<String>, Bytes)>,
}

impl Joined {
    pub(crate) fn refused(member_id: &str, error: ErrorCode) -> Self {
        Self {
            error,
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: String::new(),
            member_id: member_id.to_owned(),
            skip_assignment: false,
            members: Vec::new(),
        }
    }
}

/// A member as identified by its requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberIdentity<'a> {
    pub(crate) member_id: &'a str,
    pub(crate) instance: Option<&'a str>,
    pub(crate) generation: i32,
}

/// The id and the instance id of a leaving member. One of them may be missing.
pub(crate) type Leaving<'a> = (&'a str, Option<&'a str>);

/// A SyncGroup request without the fields in [`MemberIdentity`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Sync {
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    /// Assignments by member id. Only the leader sends them.
    pub(crate) assignments: Vec<(String, Bytes)>,
}

/// A response to SyncGroup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Synced {
    pub(crate) error: ErrorCode,
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    pub(crate) assignment: Bytes,
}

impl Synced {
    pub(crate) fn refused(error: ErrorCode) -> Self {
        Self { error, protocol_type: None, protocol: None, assignment: Bytes::new() }
    }
}
