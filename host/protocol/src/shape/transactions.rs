//! Shapes of the responses of transaction coordinators, in version 3.

use super::{Field, I16, I32, Kind, Message, STR, field};

pub const ADDED: Message = Message {
    flexible_from: 3,
    fields: &[field("throttle_time_ms", I32), field("results_by_topic", Kind::Array(&Kind::Struct(TOPIC)))],
};

const TOPIC: &[Field] =
    &[field("name", STR), field("results_by_partition", Kind::Array(&Kind::Struct(PARTITION)))];

const PARTITION: &[Field] = &[field("partition_index", I32), field("partition_error_code", I16)];

pub const ENDED: Message =
    Message { flexible_from: 3, fields: &[field("throttle_time_ms", I32), field("error_code", I16)] };
