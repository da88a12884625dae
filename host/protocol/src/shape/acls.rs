//! Shapes of the APIs for access rules.

use super::{Field, I8, I16, I32, Kind, STR, field};

/// The request of DescribeAcls, and a filter of DeleteAcls.
pub(super) const DESCRIBE_ACLS_REQUEST: &[Field] = &[
    field("resource_type_filter", I8),
    field("resource_name_filter", STR).nullable(),
    field("pattern_type_filter", I8).from(1),
    field("principal_filter", STR).nullable(),
    field("host_filter", STR).nullable(),
    field("operation", I8),
    field("permission_type", I8),
];

pub(super) const DESCRIBE_ACLS_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("resources", Kind::Array(&Kind::Struct(ACLS_OF_RESOURCE))),
];

const ACLS_OF_RESOURCE: &[Field] = &[
    field("resource_type", I8),
    field("resource_name", STR),
    field("pattern_type", I8).from(1),
    field("acls", Kind::Array(&Kind::Struct(ACL_DESCRIPTION))),
];

const ACL_DESCRIPTION: &[Field] =
    &[field("principal", STR), field("host", STR), field("operation", I8), field("permission_type", I8)];

pub(super) const CREATE_ACLS_REQUEST: &[Field] = &[field("creations", Kind::Array(&Kind::Struct(ACL)))];

const ACL: &[Field] = &[
    field("resource_type", I8),
    field("resource_name", STR),
    field("resource_pattern_type", I8).from(1),
    field("principal", STR),
    field("host", STR),
    field("operation", I8),
    field("permission_type", I8),
];

pub(super) const CREATE_ACLS_RESPONSE: &[Field] = &[
    field("throttle_time_ms", I32),
    field(
        "results",
        Kind::Array(&Kind::Struct(&[field("error_code", I16), field("error_message", STR).nullable()])),
    ),
];

pub(super) const DELETE_ACLS_REQUEST: &[Field] =
    &[field("filters", Kind::Array(&Kind::Struct(DESCRIBE_ACLS_REQUEST)))];

pub(super) const DELETE_ACLS_RESPONSE: &[Field] =
    &[field("throttle_time_ms", I32), field("filter_results", Kind::Array(&Kind::Struct(FILTER_RESULT)))];

const FILTER_RESULT: &[Field] = &[
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("matching_acls", Kind::Array(&Kind::Struct(MATCHING_ACL))),
];

const MATCHING_ACL: &[Field] = &[
    field("error_code", I16),
    field("error_message", STR).nullable(),
    field("resource_type", I8),
    field("resource_name", STR),
    field("pattern_type", I8).from(1),
    field("principal", STR),
    field("host", STR),
    field("operation", I8),
    field("permission_type", I8),
];
