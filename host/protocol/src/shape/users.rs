//! Shapes of the APIs for the passwords of users.

use super::{BYTES, Field, I8, I16, I32, Kind, STR, field};

pub(super) const DESCRIBE_USER_SCRAM_CREDENTIALS_REQUEST: &[Field] =
    &[field("users", Kind::Array(&Kind::Struct(&[field("name", STR)]))).nullable()];

pub(super) const DESCRIBE_USER_SCRAM_CREDENTIALS_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("results", Kind::Array(&Kind::Struct(DESCRIBED))),
];

const DESCRIBED: &[Field] = &[
    field("user", STR),
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field(
        "credential_infos",
        Kind::Array(&Kind::Struct(&[field("mechanism", I8), field("iterations", I32)])),
    ),
];

pub(super) const ALTER_USER_SCRAM_CREDENTIALS_REQUEST: &[Field] = &[
    field("deletions", Kind::Array(&Kind::Struct(&[field("name", STR), field("mechanism", I8)]))),
    field("upsertions", Kind::Array(&Kind::Struct(UPSERTION))),
];

const UPSERTION: &[Field] = &[
    field("name", STR),
    field("mechanism", I8),
    field("iterations", I32),
    field("salt", BYTES),
    field("salted_password", BYTES),
];

pub(super) const ALTER_USER_SCRAM_CREDENTIALS_RESPONSE: &[Field] =
    &[field("throttle_time_ms", I32), field("results", Kind::Array(&Kind::Struct(ALTERED)))];

const ALTERED: &[Field] =
    &[field("user", STR), field("error_code", I16), field("error_message", STR).nullable()];
