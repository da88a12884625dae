//! Shapes of the APIs that a member of a cluster sends to controllers and brokers.

use super::{BOOL, BYTES, Field, I8, I16, I32, I32S, I64, Kind, Message, STR, UUID, field};

const UUIDS: Kind = Kind::Array(&UUID);

pub(super) const ELECT_LEADERS_REQUEST: &[Field] = &[
    field("election_type", I8).from(1),
    field("topic_partitions", Kind::Array(&Kind::Struct(ELECT_LEADERS_TOPIC_PARTITIONS))).nullable(),
    field("timeout_ms", I32),
];

const ELECT_LEADERS_TOPIC_PARTITIONS: &[Field] = &[field("topic", STR), field("partitions", I32S)];

pub(super) const ELECT_LEADERS_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16).from(1),
    field("replica_election_results", Kind::Array(&Kind::Struct(ELECT_LEADERS_REPLICA_ELECTION_RESULT))),
];

const ELECT_LEADERS_REPLICA_ELECTION_RESULT: &[Field] = &[
    field("topic", STR),
    field("partition_result", Kind::Array(&Kind::Struct(ELECT_LEADERS_PARTITION_RESULT))),
];

const ELECT_LEADERS_PARTITION_RESULT: &[Field] =
    &[field("partition_id", I32), field("error_code", I16), field("error_message", STR).nullable()];

pub(super) const ALTER_PARTITION_REASSIGNMENTS_REQUEST: &[Field] = &[
    field("timeout_ms", I32),
    field("allow_replication_factor_change", BOOL).from(1),
    field("topics", Kind::Array(&Kind::Struct(ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_TOPIC))),
];

const ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_TOPIC: &[Field] = &[
    field("name", STR),
    field("partitions", Kind::Array(&Kind::Struct(ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_PARTITION))),
];

const ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_PARTITION: &[Field] =
    &[field("partition_index", I32), field("replicas", I32S).nullable()];

pub(super) const ALTER_PARTITION_REASSIGNMENTS_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("allow_replication_factor_change", BOOL).from(1),
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("responses", Kind::Array(&Kind::Struct(ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_TOPIC_RESPONSE))),
];

const ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_TOPIC_RESPONSE: &[Field] = &[
    field("name", STR),
    field(
        "partitions",
        Kind::Array(&Kind::Struct(ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_PARTITION_RESPONSE)),
    ),
];

const ALTER_PARTITION_REASSIGNMENTS_REASSIGNABLE_PARTITION_RESPONSE: &[Field] =
    &[field("partition_index", I32), field("error_code", I16), field("error_message", STR).nullable()];

pub(super) const LIST_PARTITION_REASSIGNMENTS: i16 = 46;

pub(super) const LIST_REASSIGNMENTS: Message = Message {
    flexible_from: 0,
    fields: &[
        field("timeout_ms", I32),
        field("topics", Kind::Array(&Kind::Struct(TOPIC_TO_LIST))).nullable(),
    ],
};

const TOPIC_TO_LIST: &[Field] = &[field("name", STR), field("partition_indexes", I32S)];

pub(super) const REASSIGNMENTS: Message = Message {
    flexible_from: 0,
    fields: &[
        field("throttle_time_ms", I32),
        field("error_code", I16),
        field("error_message", STR).nullable(),
        field("topics", Kind::Array(&Kind::Struct(REASSIGNED_TOPIC))),
    ],
};

const REASSIGNED_TOPIC: &[Field] =
    &[field("name", STR), field("partitions", Kind::Array(&Kind::Struct(REASSIGNMENT)))];

const REASSIGNMENT: &[Field] = &[
    field("partition_index", I32),
    field("replicas", I32S),
    field("adding_replicas", I32S),
    field("removing_replicas", I32S),
];

pub(super) const DESCRIBE_QUORUM_REQUEST: &[Field] =
    &[field("topics", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_TOPIC_DATA)))];

const DESCRIBE_QUORUM_TOPIC_DATA: &[Field] = &[
    field("topic_name", STR),
    field("partitions", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_PARTITION_DATA))),
];

const DESCRIBE_QUORUM_PARTITION_DATA: &[Field] = &[field("partition_index", I32)];

pub(super) const DESCRIBE_QUORUM_RESPONSE: &[Field] = &[
    field("error_code", I16),
    field("error_message", STR).nullable().from(2),
    field("topics", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_TOPIC_DATA_RESPONSE))),
    field("nodes", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_NODE))).from(2),
];

const DESCRIBE_QUORUM_TOPIC_DATA_RESPONSE: &[Field] = &[
    field("topic_name", STR),
    field("partitions", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_PARTITION_DATA_RESPONSE))),
];

const DESCRIBE_QUORUM_PARTITION_DATA_RESPONSE: &[Field] = &[
    field("partition_index", I32),
    field("error_code", I16),
    field("error_message", STR).nullable().from(2),
    field("leader_id", I32),
    field("leader_epoch", I32),
    field("high_watermark", I64),
    field("current_voters", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_REPLICA_STATE))),
    field("observers", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_REPLICA_STATE))),
];

const DESCRIBE_QUORUM_REPLICA_STATE: &[Field] = &[
    field("replica_id", I32),
    field("replica_directory_id", UUID).from(2),
    field("log_end_offset", I64),
    field("last_fetch_timestamp", I64).from(1),
    field("last_caught_up_timestamp", I64).from(1),
];

const DESCRIBE_QUORUM_NODE: &[Field] = &[
    field("node_id", I32).from(2),
    field("listeners", Kind::Array(&Kind::Struct(DESCRIBE_QUORUM_LISTENER))).from(2),
];

const DESCRIBE_QUORUM_LISTENER: &[Field] =
    &[field("name", STR).from(2), field("host", STR).from(2), field("port", I16).from(2)];

pub(super) const ALTER_PARTITION_REQUEST: &[Field] = &[
    field("broker_id", I32),
    field("broker_epoch", I64),
    field("topics", Kind::Array(&Kind::Struct(ALTER_PARTITION_TOPIC_DATA))),
];

const ALTER_PARTITION_TOPIC_DATA: &[Field] = &[
    field("topic_id", UUID),
    field("partitions", Kind::Array(&Kind::Struct(ALTER_PARTITION_PARTITION_DATA))),
];

const ALTER_PARTITION_PARTITION_DATA: &[Field] = &[
    field("partition_index", I32),
    field("leader_epoch", I32),
    field("new_isr", I32S).until(2),
    field("new_isr_with_epochs", Kind::Array(&Kind::Struct(ALTER_PARTITION_BROKER_STATE))).from(3),
    field("leader_recovery_state", I8),
    field("partition_epoch", I32),
];

const ALTER_PARTITION_BROKER_STATE: &[Field] =
    &[field("broker_id", I32).from(3), field("broker_epoch", I64).from(3)];

pub(super) const ALTER_PARTITION_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16),
    field("topics", Kind::Array(&Kind::Struct(ALTER_PARTITION_TOPIC_DATA_RESPONSE))),
];

const ALTER_PARTITION_TOPIC_DATA_RESPONSE: &[Field] = &[
    field("topic_id", UUID),
    field("partitions", Kind::Array(&Kind::Struct(ALTER_PARTITION_PARTITION_DATA_RESPONSE))),
];

const ALTER_PARTITION_PARTITION_DATA_RESPONSE: &[Field] = &[
    field("partition_index", I32),
    field("error_code", I16),
    field("leader_id", I32),
    field("leader_epoch", I32),
    field("isr", I32S),
    field("leader_recovery_state", I8),
    field("partition_epoch", I32),
];

pub(super) const FETCH_SNAPSHOT_REQUEST: &[Field] = &[
    field("cluster_id", STR).nullable().tag(0),
    field("replica_id", I32),
    field("max_bytes", I32),
    field("topics", Kind::Array(&Kind::Struct(FETCH_SNAPSHOT_TOPIC_SNAPSHOT))),
];

const FETCH_SNAPSHOT_TOPIC_SNAPSHOT: &[Field] =
    &[field("name", STR), field("partitions", Kind::Array(&Kind::Struct(FETCH_SNAPSHOT_PARTITION_SNAPSHOT)))];

const FETCH_SNAPSHOT_PARTITION_SNAPSHOT: &[Field] = &[
    field("partition", I32),
    field("current_leader_epoch", I32),
    field("snapshot_id", Kind::Struct(FETCH_SNAPSHOT_SNAPSHOT_ID)),
    field("position", I64),
    field("replica_directory_id", UUID).from(1).tag(0),
];

const FETCH_SNAPSHOT_SNAPSHOT_ID: &[Field] = &[field("end_offset", I64), field("epoch", I32)];

pub(super) const FETCH_SNAPSHOT_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16),
    field("topics", Kind::Array(&Kind::Struct(FETCH_SNAPSHOT_TOPIC_SNAPSHOT_RESPONSE))),
    field("node_endpoints", Kind::Array(&Kind::Struct(FETCH_SNAPSHOT_NODE_ENDPOINT))).from(1).tag(0),
];

const FETCH_SNAPSHOT_TOPIC_SNAPSHOT_RESPONSE: &[Field] = &[
    field("name", STR),
    field("partitions", Kind::Array(&Kind::Struct(FETCH_SNAPSHOT_PARTITION_SNAPSHOT_RESPONSE))),
];

const FETCH_SNAPSHOT_PARTITION_SNAPSHOT_RESPONSE: &[Field] = &[
    field("index", I32),
    field("error_code", I16),
    field("snapshot_id", Kind::Struct(FETCH_SNAPSHOT_SNAPSHOT_ID_RESPONSE)),
    field("current_leader", Kind::Struct(FETCH_SNAPSHOT_LEADER_ID_AND_EPOCH)).tag(0),
    field("size", I64),
    field("position", I64),
    field("unaligned_records", BYTES),
];

const FETCH_SNAPSHOT_SNAPSHOT_ID_RESPONSE: &[Field] = &[field("end_offset", I64), field("epoch", I32)];

const FETCH_SNAPSHOT_LEADER_ID_AND_EPOCH: &[Field] = &[field("leader_id", I32), field("leader_epoch", I32)];

const FETCH_SNAPSHOT_NODE_ENDPOINT: &[Field] =
    &[field("node_id", I32).from(1), field("host", STR).from(1), field("port", I16).from(1)];

pub(super) const BROKER_REGISTRATION_REQUEST: &[Field] = &[
    field("broker_id", I32),
    field("cluster_id", STR),
    field("incarnation_id", UUID),
    field("listeners", Kind::Array(&Kind::Struct(BROKER_REGISTRATION_LISTENER))),
    field("features", Kind::Array(&Kind::Struct(BROKER_REGISTRATION_FEATURE))),
    field("rack", STR).nullable(),
    field("is_migrating_zk_broker", BOOL).from(1),
    field("log_dirs", UUIDS).from(2),
    field("previous_broker_epoch", I64).from(3),
];

const BROKER_REGISTRATION_LISTENER: &[Field] =
    &[field("name", STR), field("host", STR), field("port", I16), field("security_protocol", I16)];

const BROKER_REGISTRATION_FEATURE: &[Field] =
    &[field("name", STR), field("min_supported_version", I16), field("max_supported_version", I16)];

pub(super) const BROKER_REGISTRATION_RESPONSE: &[Field] =
    &[field("throttle_time_ms", I32), field("error_code", I16), field("broker_epoch", I64)];

pub(super) const BROKER_HEARTBEAT_REQUEST: &[Field] = &[
    field("broker_id", I32),
    field("broker_epoch", I64),
    field("current_metadata_offset", I64),
    field("want_fence", BOOL),
    field("want_shut_down", BOOL),
    field("offline_log_dirs", UUIDS).from(1).tag(0),
    field("cordoned_log_dirs", UUIDS).nullable().from(2).tag(1),
];

pub(super) const BROKER_HEARTBEAT_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16),
    field("is_caught_up", BOOL),
    field("is_fenced", BOOL),
    field("should_shut_down", BOOL),
];

pub(super) const UNREGISTER_BROKER_REQUEST: &[Field] = &[field("broker_id", I32)];

pub(super) const UNREGISTER_BROKER_RESPONSE: &[Field] =
    &[field("throttle_time_ms", I32), field("error_code", I16), field("error_message", STR).nullable()];

pub(super) const ASSIGN_REPLICAS_TO_DIRS_REQUEST: &[Field] = &[
    field("broker_id", I32),
    field("broker_epoch", I64),
    field("directories", Kind::Array(&Kind::Struct(ASSIGN_REPLICAS_TO_DIRS_DIRECTORY_DATA))),
];

const ASSIGN_REPLICAS_TO_DIRS_DIRECTORY_DATA: &[Field] =
    &[field("id", UUID), field("topics", Kind::Array(&Kind::Struct(ASSIGN_REPLICAS_TO_DIRS_TOPIC_DATA)))];

const ASSIGN_REPLICAS_TO_DIRS_TOPIC_DATA: &[Field] = &[
    field("topic_id", UUID),
    field("partitions", Kind::Array(&Kind::Struct(&[field("partition_index", I32)]))),
];

pub(super) const ASSIGN_REPLICAS_TO_DIRS_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16),
    field("directories", Kind::Array(&Kind::Struct(ASSIGN_REPLICAS_TO_DIRS_DIRECTORY_DATA_RESPONSE))),
];

const ASSIGN_REPLICAS_TO_DIRS_DIRECTORY_DATA_RESPONSE: &[Field] = &[
    field("id", UUID),
    field("topics", Kind::Array(&Kind::Struct(ASSIGN_REPLICAS_TO_DIRS_TOPIC_DATA_RESPONSE))),
];

const ASSIGN_REPLICAS_TO_DIRS_TOPIC_DATA_RESPONSE: &[Field] = &[
    field("topic_id", UUID),
    field("partitions", Kind::Array(&Kind::Struct(ASSIGN_REPLICAS_TO_DIRS_PARTITION_DATA_RESPONSE))),
];

const ASSIGN_REPLICAS_TO_DIRS_PARTITION_DATA_RESPONSE: &[Field] =
    &[field("partition_index", I32), field("error_code", I16)];

pub(super) const ENVELOPE_REQUEST: &[Field] = &[
    field("request_data", BYTES),
    field("request_principal", BYTES).nullable(),
    field("client_host_address", BYTES),
];

pub(super) const ENVELOPE_RESPONSE: &[Field] =
    &[field("response_data", BYTES).nullable(), field("error_code", I16)];

pub(super) const ALLOCATE_PRODUCER_IDS_REQUEST: &[Field] =
    &[field("broker_id", I32), field("broker_epoch", I64)];

pub(super) const ALLOCATE_PRODUCER_IDS_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16),
    field("producer_id_start", I64),
    field("producer_id_len", I32),
];
