//! Shapes of the APIs for `group.protocol=consumer` (KIP-848).

use super::{BOOL, Field, I8, I16, I32, I32S, Kind, Message, STR, STRS, UUID, field};

pub const CONSUMER_GROUP_HEARTBEAT: i16 = 68;
pub const CONSUMER_GROUP_DESCRIBE: i16 = 69;

const OWNED: Field = field(
    "topic_partitions",
    Kind::Array(&Kind::Struct(&[field("topic_id", UUID), field("partitions", I32S)])),
);

pub(super) const HEARTBEAT: Message = Message {
    flexible_from: 0,
    fields: &[
        field("group_id", STR),
        field("member_id", STR),
        field("member_epoch", I32),
        field("instance_id", STR).nullable(),
        field("rack_id", STR).nullable(),
        field("rebalance_timeout_ms", I32),
        field("subscribed_topic_names", STRS).nullable(),
        field("subscribed_topic_regex", STR).from(1).nullable(),
        field("server_assignor", STR).nullable(),
        OWNED.nullable(),
    ],
};

pub const HEARTBEAT_RESPONSE: Message = Message {
    flexible_from: 0,
    fields: &[
        field("throttle_time_ms", I32),
        field("error_code", I16),
        field("error_message", STR).nullable(),
        field("member_id", STR).nullable(),
        field("member_epoch", I32),
        field("heartbeat_interval_ms", I32),
        field("assignment", Kind::Maybe(&[OWNED])).nullable(),
    ],
};

pub(super) const DESCRIBE: Message = Message {
    flexible_from: 0,
    fields: &[field("group_ids", STRS), field("include_authorized_operations", BOOL)],
};

pub const DESCRIBED: Message = Message {
    flexible_from: 0,
    fields: &[field("throttle_time_ms", I32), field("groups", Kind::Array(&Kind::Struct(GROUP)))],
};

const GROUP: &[Field] = &[
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("group_id", STR),
    field("group_state", STR),
    field("group_epoch", I32),
    field("assignment_epoch", I32),
    field("assignor_name", STR),
    field("members", Kind::Array(&Kind::Struct(MEMBER))),
    field("authorized_operations", I32),
];

const MEMBER: &[Field] = &[
    field("member_id", STR),
    field("instance_id", STR).nullable(),
    field("rack_id", STR).nullable(),
    field("member_epoch", I32),
    field("client_id", STR),
    field("client_host", STR),
    field("subscribed_topic_names", STRS),
    field("subscribed_topic_regex", STR).nullable(),
    field("assignment", ASSIGNMENT),
    field("target_assignment", ASSIGNMENT),
    field("member_type", I8).from(1),
];

const ASSIGNMENT: Kind = Kind::Struct(&[field("topic_partitions", Kind::Array(&Kind::Struct(TOPIC)))]);

const TOPIC: &[Field] = &[field("topic_id", UUID), field("topic_name", STR), field("partitions", I32S)];
