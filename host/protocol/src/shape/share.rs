//! Shapes of the responses about the positions of share groups, in version 0.

use super::{Field, I16, I32, I64, Kind, Message, STR, UUID, field};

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
