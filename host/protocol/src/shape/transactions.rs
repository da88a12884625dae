//! Shapes of the APIs of transaction coordinators, in the versions that clients use.

use super::{BOOL, Field, I16, I32, I32S, I64, Kind, Message, STR, STRS, field};

pub const ADD_PARTITIONS_TO_TXN: i16 = 24;
pub const ADD_OFFSETS_TO_TXN: i16 = 25;
pub const END_TXN: i16 = 26;
pub const TXN_OFFSET_COMMIT: i16 = 28;
pub const DESCRIBE_TRANSACTIONS: i16 = 65;

const NAME: Field = field("transactional_id", STR);
const ID: Field = field("producer_id", I64);
const EPOCH: Field = field("producer_epoch", I16);
const THROTTLE: Field = field("throttle_time_ms", I32);
const ERROR: Field = field("error_code", I16);
const TOPICS: Field =
    field("topics", Kind::Array(&Kind::Struct(&[field("name", STR), field("partitions", I32S)])));

pub(super) const ADD_PARTITIONS: Message = Message { flexible_from: 3, fields: &[NAME, ID, EPOCH, TOPICS] };

/// Also the response to TxnOffsetCommit.
pub const ADDED: Message = Message {
    flexible_from: 3,
    fields: &[THROTTLE, field("results_by_topic", Kind::Array(&Kind::Struct(TOPIC)))],
};

const TOPIC: &[Field] = &[
    field("name", STR),
    field("results_by_partition", Kind::Array(&Kind::Struct(&[field("partition_index", I32), ERROR]))),
];

pub(super) const ADD_OFFSETS: Message =
    Message { flexible_from: 3, fields: &[NAME, ID, EPOCH, field("group_id", STR)] };

pub(super) const END: Message =
    Message { flexible_from: 3, fields: &[NAME, ID, EPOCH, field("committed", BOOL)] };

/// Also the response to AddOffsetsToTxn.
pub const ENDED: Message =
    Message { flexible_from: 3, fields: &[THROTTLE, ERROR, ID.from(5), EPOCH.from(5)] };

pub(super) const COMMIT_OFFSETS: Message = Message {
    flexible_from: 3,
    fields: &[
        NAME,
        field("group_id", STR),
        ID,
        EPOCH,
        field("generation_id", I32).from(3),
        field("member_id", STR).from(3),
        field("group_instance_id", STR).from(3).nullable(),
        field("topics", Kind::Array(&Kind::Struct(TOPIC_TO_COMMIT))),
    ],
};

const TOPIC_TO_COMMIT: &[Field] =
    &[field("name", STR), field("partitions", Kind::Array(&Kind::Struct(OFFSET)))];

const OFFSET: &[Field] = &[
    field("partition_index", I32),
    field("committed_offset", I64),
    field("committed_leader_epoch", I32).from(2),
    field("committed_metadata", STR).nullable(),
];

pub(super) const DESCRIBE: Message =
    Message { flexible_from: 0, fields: &[field("transactional_ids", STRS)] };

pub const DESCRIBED: Message = Message {
    flexible_from: 0,
    fields: &[THROTTLE, field("transaction_states", Kind::Array(&Kind::Struct(STATE)))],
};

const STATE: &[Field] = &[
    ERROR,
    NAME,
    field("transaction_state", STR),
    field("transaction_timeout_ms", I32),
    field("transaction_start_time_ms", I64),
    ID,
    EPOCH,
    TOPICS,
];
