//! Checks the lengths in a message against a table of shapes before the message library decodes it.
//!
//! The library allocates memory for the number of array elements that the peer announces, before it reads
//! them. With five bytes, Metadata v12 can request 290 GB and abort the process. This module reads the same
//! bytes without allocating memory, and refuses
//! - an array count that exceeds the remaining bytes (given the minimum size of an element), or a negative
//!   one if null is not allowed,
//! - more elements in total than [`Limits::elements_max`], because an element of three bytes can use a
//!   hundred in memory,
//! - lengths of strings and bytes that exceed the remaining bytes, strings that are not UTF-8, and varints of
//!   more than five bytes,
//! - tagged fields that are repeated or not in ascending order (KIP-482), or whose size differs from that of
//!   the field, and
//! - bytes after the last field.
//!
//! A message that passes has exactly the structure that the decoder expects. The tables are in the other
//! files of this folder. Each field has a range of versions.

mod acls;
#[doc(hidden)]
pub mod addresses;
mod admin;
mod cluster;
#[doc(hidden)]
pub mod consumer_groups;
mod controller;
mod data;
mod describe;
#[doc(hidden)]
pub mod fields;
mod groups;
mod quotas;
#[doc(hidden)]
pub mod share;
#[doc(hidden)]
pub mod transactions;
mod users;
mod walk;
pub mod write;

pub(crate) use walk::lengths_of_bytes;
#[doc(hidden)]
pub use walk::{Walked, walk};
#[cfg(test)]
mod tests;

use crate::api::ApiKey;

/// The maximum memory for decoding one array element or tagged field of a request, in bytes.
#[doc(hidden)]
pub const ELEMENT_BYTES: usize = 256;

/// The limits for checking a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of array elements and unknown tagged fields in one message.
    pub elements_max: usize,
}

impl Limits {
    /// For requests of clients: 100,000 elements, which use at most about 20 MB after decoding.
    pub const REQUEST: Self = Self { elements_max: 100_000 };
    /// For responses of brokers, which may describe a whole cluster: 2,000,000 elements.
    pub const RESPONSE: Self = Self { elements_max: 2_000_000 };
}

/// The reason why a message was refused, and the field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("field `{field}` at byte {offset}: {problem}")]
pub struct ShapeError {
    /// The path of the field, such as `topic_data[0].partition_data[2].records`.
    pub field: String,
    /// The position of the field in the body.
    pub offset: usize,
    /// The problem.
    pub problem: Problem,
}

/// The problem with a field.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The message ends within the field.
    #[error("needs {needed} bytes, only {left} left")]
    Short {
        /// Number of bytes that the field needs.
        needed: u64,
        /// Number of remaining bytes.
        left: usize,
    },
    /// The remaining bytes cannot contain the announced number of elements.
    #[error("states {count} elements of at least {each} bytes, only {left} bytes left")]
    Count {
        /// The announced number of elements.
        count: u64,
        /// Minimum size of one element in bytes.
        each: usize,
        /// Number of remaining bytes.
        left: usize,
    },
    /// The message has too many elements in total.
    #[error("exceeds the limit of {limit} elements in one message")]
    TooMany {
        /// The limit.
        limit: usize,
    },
    /// Null where it is not allowed, or a length below -1.
    #[error("length {length} is not allowed, expected {least} or more")]
    Negative {
        /// The announced length. Compact lengths are converted to plain ones.
        length: i64,
        /// The minimum length.
        least: i64,
    },
    /// A varint of more than five bytes or above 2^32 - 1.
    #[error("is a varint above 4294967295")]
    Varint,
    /// A string that is not UTF-8.
    #[error("is not UTF-8")]
    Utf8,
    /// A nullable struct begins neither with 1 nor with -1.
    #[error("begins with {found}, expected 1, or -1 for null")]
    Presence {
        /// The received byte.
        found: i8,
    },
    /// The tags are not in ascending order.
    #[error("tag {tag} after tag {before}, tags must rise")]
    TagOrder {
        /// The received tag.
        tag: u32,
        /// The previous tag.
        before: u32,
    },
    /// A tagged field that does not exist in this version.
    #[error("tag {tag} does not exist in version {version}")]
    TagVersion {
        /// The received tag.
        tag: u32,
        /// The message's version.
        version: i16,
    },
    /// The announced size of a tagged field does not match its contents.
    #[error("states {stated} bytes but holds {held}")]
    TagSize {
        /// The announced size in bytes.
        stated: usize,
        /// The size of the contents in bytes.
        held: usize,
    },
    /// There are bytes after the last field.
    #[error("{left} bytes left over after the last field")]
    Trailing {
        /// Number of remaining bytes.
        left: usize,
    },
}

/// The shape of a message: its fields in order, and the first flexible version, with compact lengths and
/// tagged fields.
#[derive(Debug, Clone, Copy)]
#[doc(hidden)]
pub struct Message {
    pub(crate) flexible_from: i16,
    pub(crate) fields: &'static [Field],
}

/// A version above all others, for headers without flexible versions.
const NEVER: i16 = i16::MAX;

/// A field with its range of versions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Field {
    name: &'static str,
    kind: Kind,
    nullable_from: i16,
    from: i16,
    until: i16,
    tag: Option<u32>,
}

/// The type of a field.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    /// A number, boolean or UUID of this size in bytes.
    Fixed(usize),
    /// A string, compact in flexible versions.
    Str,
    /// A string with a two-byte length even in flexible versions (the request header's client id).
    OldStr,
    /// Bytes, compact in flexible versions.
    Bytes,
    /// Fields, followed by tagged fields in flexible versions.
    Struct(&'static [Field]),
    /// A byte that is 1, followed by fields, or -1 for null.
    Maybe(&'static [Field]),
    /// Elements with a count that is compact in flexible versions.
    Array(&'static Kind),
}

const BOOL: Kind = Kind::Fixed(1);
const I8: Kind = Kind::Fixed(1);
const I16: Kind = Kind::Fixed(2);
const I32: Kind = Kind::Fixed(4);
const I64: Kind = Kind::Fixed(8);
const F64: Kind = Kind::Fixed(8);
const I8S: Kind = Kind::Array(&I8);
const UUID: Kind = Kind::Fixed(16);
const STR: Kind = Kind::Str;
const BYTES: Kind = Kind::Bytes;
const I32S: Kind = Kind::Array(&I32);
const STRS: Kind = Kind::Array(&STR);

const fn field(name: &'static str, kind: Kind) -> Field {
    Field { name, kind, nullable_from: NEVER, from: 0, until: i16::MAX, tag: None }
}

impl Field {
    /// Sets the first version.
    const fn from(self, version: i16) -> Self {
        Self { from: version, ..self }
    }

    /// Sets the last version.
    const fn until(self, version: i16) -> Self {
        Self { until: version, ..self }
    }

    /// Permits null in all versions.
    const fn nullable(self) -> Self {
        self.nullable_from(0)
    }

    /// Permits null from this version on.
    const fn nullable_from(self, version: i16) -> Self {
        Self { nullable_from: version, ..self }
    }

    /// Makes it a tagged field with this number.
    const fn tag(self, tag: u32) -> Self {
        Self { tag: Some(tag), ..self }
    }

    const fn exists(&self, version: i16) -> bool {
        version >= self.from && version <= self.until
    }
}

/// The header of a request: version 1, or 2 with tagged fields.
pub(crate) const REQUEST_HEADER: Message = Message {
    flexible_from: 2,
    fields: &[
        field("request_api_key", I16),
        field("request_api_version", I16),
        field("correlation_id", I32),
        field("client_id", Kind::OldStr).nullable(),
    ],
};

/// The header of a response: version 0, or 1 with tagged fields.
#[doc(hidden)]
pub const RESPONSE_HEADER: Message = Message { flexible_from: 1, fields: &[field("correlation_id", I32)] };

/// Returns the shape of an API's request.
pub(crate) const fn request(key: ApiKey) -> Message {
    let fields = match key {
        ApiKey::Produce => data::PRODUCE_REQUEST,
        ApiKey::Fetch => data::FETCH_REQUEST,
        ApiKey::ListOffsets => data::LIST_OFFSETS_REQUEST,
        ApiKey::Metadata => cluster::METADATA_REQUEST,
        ApiKey::OffsetCommit => groups::OFFSET_COMMIT_REQUEST,
        ApiKey::OffsetFetch => groups::OFFSET_FETCH_REQUEST,
        ApiKey::FindCoordinator => cluster::FIND_COORDINATOR_REQUEST,
        ApiKey::JoinGroup => groups::JOIN_GROUP_REQUEST,
        ApiKey::Heartbeat => groups::HEARTBEAT_REQUEST,
        ApiKey::LeaveGroup => groups::LEAVE_GROUP_REQUEST,
        ApiKey::SyncGroup => groups::SYNC_GROUP_REQUEST,
        ApiKey::DescribeGroups => groups::DESCRIBE_GROUPS_REQUEST,
        ApiKey::ListGroups => groups::LIST_GROUPS_REQUEST,
        ApiKey::SaslHandshake => cluster::SASL_HANDSHAKE_REQUEST,
        ApiKey::ApiVersions => cluster::API_VERSIONS_REQUEST,
        ApiKey::CreateTopics => admin::CREATE_TOPICS_REQUEST,
        ApiKey::DeleteTopics => admin::DELETE_TOPICS_REQUEST,
        ApiKey::DeleteRecords => data::DELETE_RECORDS_REQUEST,
        ApiKey::InitProducerId => data::INIT_PRODUCER_ID_REQUEST,
        ApiKey::OffsetForLeaderEpoch => data::OFFSET_FOR_LEADER_EPOCH_REQUEST,
        ApiKey::WriteTxnMarkers => data::WRITE_TXN_MARKERS_REQUEST,
        ApiKey::DescribeConfigs => admin::DESCRIBE_CONFIGS_REQUEST,
        ApiKey::AlterConfigs => admin::ALTER_CONFIGS_REQUEST,
        ApiKey::DescribeLogDirs => describe::DESCRIBE_LOG_DIRS_REQUEST,
        ApiKey::SaslAuthenticate => cluster::SASL_AUTHENTICATE_REQUEST,
        ApiKey::CreatePartitions => admin::CREATE_PARTITIONS_REQUEST,
        ApiKey::IncrementalAlterConfigs => admin::INCREMENTAL_ALTER_CONFIGS_REQUEST,
        ApiKey::DeleteGroups => groups::DELETE_GROUPS_REQUEST,
        ApiKey::OffsetDelete => groups::OFFSET_DELETE_REQUEST,
        ApiKey::DescribeClientQuotas => quotas::DESCRIBE_CLIENT_QUOTAS_REQUEST,
        ApiKey::AlterClientQuotas => quotas::ALTER_CLIENT_QUOTAS_REQUEST,
        ApiKey::DescribeUserScramCredentials => users::DESCRIBE_USER_SCRAM_CREDENTIALS_REQUEST,
        ApiKey::AlterUserScramCredentials => users::ALTER_USER_SCRAM_CREDENTIALS_REQUEST,
        ApiKey::DescribeCluster => cluster::DESCRIBE_CLUSTER_REQUEST,
        ApiKey::DescribeProducers => describe::DESCRIBE_PRODUCERS_REQUEST,
        ApiKey::ListTransactions => describe::LIST_TRANSACTIONS_REQUEST,
        ApiKey::ListConfigResources => describe::LIST_CONFIG_RESOURCES_REQUEST,
        ApiKey::DescribeTopicPartitions => describe::DESCRIBE_TOPIC_PARTITIONS_REQUEST,
        ApiKey::DescribeAcls => acls::DESCRIBE_ACLS_REQUEST,
        ApiKey::CreateAcls => acls::CREATE_ACLS_REQUEST,
        ApiKey::DeleteAcls => acls::DELETE_ACLS_REQUEST,
        ApiKey::ElectLeaders => controller::ELECT_LEADERS_REQUEST,
        ApiKey::AlterPartitionReassignments => controller::ALTER_PARTITION_REASSIGNMENTS_REQUEST,
        ApiKey::DescribeQuorum => controller::DESCRIBE_QUORUM_REQUEST,
        ApiKey::AlterPartition => controller::ALTER_PARTITION_REQUEST,
        ApiKey::Envelope => controller::ENVELOPE_REQUEST,
        ApiKey::FetchSnapshot => controller::FETCH_SNAPSHOT_REQUEST,
        ApiKey::BrokerRegistration => controller::BROKER_REGISTRATION_REQUEST,
        ApiKey::BrokerHeartbeat => controller::BROKER_HEARTBEAT_REQUEST,
        ApiKey::UnregisterBroker => controller::UNREGISTER_BROKER_REQUEST,
        ApiKey::AllocateProducerIds => controller::ALLOCATE_PRODUCER_IDS_REQUEST,
        ApiKey::AssignReplicasToDirs => controller::ASSIGN_REPLICAS_TO_DIRS_REQUEST,
    };
    Message { flexible_from: key.api().flexible_from, fields }
}

/// Returns the shape of an API's response.
pub(crate) const fn response(key: ApiKey) -> Message {
    let fields = match key {
        ApiKey::Produce => data::PRODUCE_RESPONSE,
        ApiKey::Fetch => data::FETCH_RESPONSE,
        ApiKey::ListOffsets => data::LIST_OFFSETS_RESPONSE,
        ApiKey::Metadata => cluster::METADATA_RESPONSE,
        ApiKey::OffsetCommit => groups::OFFSET_COMMIT_RESPONSE,
        ApiKey::OffsetFetch => groups::OFFSET_FETCH_RESPONSE,
        ApiKey::FindCoordinator => cluster::FIND_COORDINATOR_RESPONSE,
        ApiKey::JoinGroup => groups::JOIN_GROUP_RESPONSE,
        ApiKey::Heartbeat => groups::HEARTBEAT_RESPONSE,
        ApiKey::LeaveGroup => groups::LEAVE_GROUP_RESPONSE,
        ApiKey::SyncGroup => groups::SYNC_GROUP_RESPONSE,
        ApiKey::DescribeGroups => groups::DESCRIBE_GROUPS_RESPONSE,
        ApiKey::ListGroups => groups::LIST_GROUPS_RESPONSE,
        ApiKey::SaslHandshake => cluster::SASL_HANDSHAKE_RESPONSE,
        ApiKey::ApiVersions => cluster::API_VERSIONS_RESPONSE,
        ApiKey::CreateTopics => admin::CREATE_TOPICS_RESPONSE,
        ApiKey::DeleteTopics => admin::DELETE_TOPICS_RESPONSE,
        ApiKey::DeleteRecords => data::DELETE_RECORDS_RESPONSE,
        ApiKey::InitProducerId => data::INIT_PRODUCER_ID_RESPONSE,
        ApiKey::OffsetForLeaderEpoch => data::OFFSET_FOR_LEADER_EPOCH_RESPONSE,
        ApiKey::WriteTxnMarkers => data::WRITE_TXN_MARKERS_RESPONSE,
        ApiKey::DescribeConfigs => admin::DESCRIBE_CONFIGS_RESPONSE,
        ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs => admin::ALTER_CONFIGS_RESPONSE,
        ApiKey::DescribeLogDirs => describe::DESCRIBE_LOG_DIRS_RESPONSE,
        ApiKey::SaslAuthenticate => cluster::SASL_AUTHENTICATE_RESPONSE,
        ApiKey::CreatePartitions => admin::CREATE_PARTITIONS_RESPONSE,
        ApiKey::DeleteGroups => groups::DELETE_GROUPS_RESPONSE,
        ApiKey::OffsetDelete => groups::OFFSET_DELETE_RESPONSE,
        ApiKey::DescribeClientQuotas => quotas::DESCRIBE_CLIENT_QUOTAS_RESPONSE,
        ApiKey::AlterClientQuotas => quotas::ALTER_CLIENT_QUOTAS_RESPONSE,
        ApiKey::DescribeUserScramCredentials => users::DESCRIBE_USER_SCRAM_CREDENTIALS_RESPONSE,
        ApiKey::AlterUserScramCredentials => users::ALTER_USER_SCRAM_CREDENTIALS_RESPONSE,
        ApiKey::DescribeCluster => cluster::DESCRIBE_CLUSTER_RESPONSE,
        ApiKey::DescribeProducers => describe::DESCRIBE_PRODUCERS_RESPONSE,
        ApiKey::ListTransactions => describe::LIST_TRANSACTIONS_RESPONSE,
        ApiKey::ListConfigResources => describe::LIST_CONFIG_RESOURCES_RESPONSE,
        ApiKey::DescribeTopicPartitions => describe::DESCRIBE_TOPIC_PARTITIONS_RESPONSE,
        ApiKey::DescribeAcls => acls::DESCRIBE_ACLS_RESPONSE,
        ApiKey::CreateAcls => acls::CREATE_ACLS_RESPONSE,
        ApiKey::DeleteAcls => acls::DELETE_ACLS_RESPONSE,
        ApiKey::ElectLeaders => controller::ELECT_LEADERS_RESPONSE,
        ApiKey::AlterPartitionReassignments => controller::ALTER_PARTITION_REASSIGNMENTS_RESPONSE,
        ApiKey::DescribeQuorum => controller::DESCRIBE_QUORUM_RESPONSE,
        ApiKey::AlterPartition => controller::ALTER_PARTITION_RESPONSE,
        ApiKey::Envelope => controller::ENVELOPE_RESPONSE,
        ApiKey::FetchSnapshot => controller::FETCH_SNAPSHOT_RESPONSE,
        ApiKey::BrokerRegistration => controller::BROKER_REGISTRATION_RESPONSE,
        ApiKey::BrokerHeartbeat => controller::BROKER_HEARTBEAT_RESPONSE,
        ApiKey::UnregisterBroker => controller::UNREGISTER_BROKER_RESPONSE,
        ApiKey::AllocateProducerIds => controller::ALLOCATE_PRODUCER_IDS_RESPONSE,
        ApiKey::AssignReplicasToDirs => controller::ASSIGN_REPLICAS_TO_DIRS_RESPONSE,
    };
    Message { flexible_from: key.api().flexible_from, fields }
}
