//! Shapes of the responses about share groups: their positions in version 0, and their records in versions 1 and 2.

use super::data::{LEADER, NODE_ENDPOINT};
use super::{BYTES, Field, I16, I32, I64, Kind, Message, STR, UUID, field};

pub const DESCRIBED: Message = Message {
    flexible_from: 0,
    fields: &[field("throttle_time_ms", I32), field("groups", Kind::Array(&Kind::Struct(GROUP)))],
};

const GROUP: &[Field] = &[
    field("group_id", STR),
    field("topics", Kind::Array(&Kind::Struct(DESCRIBED_TOPIC))),
    field("error_code", I16),
    field("error_message", STR).nullable(),
];

const DESCRIBED_TOPIC: &[Field] = &[
    field("topic_name", STR),
    field("topic_id", UUID),
    field("partitions", Kind::Array(&Kind::Struct(DESCRIBED_PARTITION))),
];

const DESCRIBED_PARTITION: &[Field] = &[
    field("partition_index", I32),
    field("start_offset", I64),
    field("leader_epoch", I32),
    field("error_code", I16),
    field("error_message", STR).nullable(),
];

pub const ALTERED: Message = Message {
    flexible_from: 0,
    fields: &[
        field("throttle_time_ms", I32),
        field("error_code", I16),
        field("error_message", STR).nullable(),
        field("responses", Kind::Array(&Kind::Struct(ALTERED_TOPIC))),
    ],
};

const ALTERED_TOPIC: &[Field] = &[
    field("topic_name", STR),
    field("topic_id", UUID),
    field("partitions", Kind::Array(&Kind::Struct(ALTERED_PARTITION))),
];

const ALTERED_PARTITION: &[Field] =
    &[field("partition_index", I32), field("error_code", I16), field("error_message", STR).nullable()];

pub(super) const FETCHED: Message = Message {
    flexible_from: 0,
    fields: &[
        field("throttle_time_ms", I32),
        field("error_code", I16),
        field("error_message", STR).nullable(),
        field("acquisition_lock_timeout_ms", I32),
        field("responses", Kind::Array(&Kind::Struct(FETCHED_TOPIC))),
        field("node_endpoints", Kind::Array(&Kind::Struct(NODE_ENDPOINT))),
    ],
};

const FETCHED_TOPIC: &[Field] =
    &[field("topic_id", UUID), field("partitions", Kind::Array(&Kind::Struct(FETCHED_PARTITION)))];

const FETCHED_PARTITION: &[Field] = &[
    field("partition_index", I32),
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("acknowledge_error_code", I16),
    field("acknowledge_error_message", STR).nullable(),
    field("current_leader", Kind::Struct(LEADER)),
    field("records", BYTES).nullable(),
    field("acquired_records", Kind::Array(&Kind::Struct(ACQUIRED))),
];

pub(super) const ACKNOWLEDGED: Message = Message {
    flexible_from: 0,
    fields: &[
        field("throttle_time_ms", I32),
        field("error_code", I16),
        field("error_message", STR).nullable(),
        field("acquisition_lock_timeout_ms", I32).from(2),
        field("responses", Kind::Array(&Kind::Struct(ACKNOWLEDGED_TOPIC))),
        field("node_endpoints", Kind::Array(&Kind::Struct(NODE_ENDPOINT))),
    ],
};

const ACKNOWLEDGED_TOPIC: &[Field] =
    &[field("topic_id", UUID), field("partitions", Kind::Array(&Kind::Struct(ACKNOWLEDGED_PARTITION)))];

const ACKNOWLEDGED_PARTITION: &[Field] = &[
    field("partition_index", I32),
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("current_leader", Kind::Struct(LEADER)),
];

const ACQUIRED: &[Field] =
    &[field("first_offset", I64), field("last_offset", I64), field("delivery_count", I16)];
