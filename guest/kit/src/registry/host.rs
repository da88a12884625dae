//! The calls into the host.

use super::{Format, Missing, Schema, Severity};
use crate::component::bindings::with_registry::verbatim::registry::schemas;
pub(super) use crate::component::bindings::with_registry::verbatim::registry::schemas::topic;

pub(super) fn fingerprint(id: u32) -> Result<u64, Missing> {
    schemas::fingerprint(id).map_err(missing)
}

pub(super) fn get(id: u32) -> Result<Schema, Missing> {
    let schemas::Schema { format, text, references } = schemas::get(id).map_err(missing)?;
    let format = match format {
        schemas::Format::Avro => Format::Avro,
        schemas::Format::Protobuf => Format::Protobuf,
        schemas::Format::JsonSchema => Format::JsonSchema,
    };
    Ok(Schema { format, text, references: references.into_iter().map(|one| (one.name, one.text)).collect() })
}

pub(super) fn has_subject(id: u32, subject: &str) -> Result<bool, Missing> {
    schemas::has_subject(id, subject).map_err(missing)
}

pub(super) fn id_of_guid(guid: u128) -> Result<u32, Missing> {
    let half = |bits: u128| u64::try_from(bits & u128::from(u64::MAX)).unwrap_or_default();
    schemas::id_of_guid(half(guid >> 64), half(guid)).map_err(missing)
}

pub(super) fn earlier_versions(id: u32, subject: &str) -> Result<alloc::vec::Vec<u32>, Missing> {
    schemas::earlier_versions(id, subject).map_err(missing)
}

pub(super) fn report(severity: Severity, text: &str) {
    let severity = match severity {
        Severity::Note => schemas::Severity::Note,
        Severity::Problem => schemas::Severity::Problem,
        Severity::Blocking => schemas::Severity::Blocking,
    };
    schemas::report(severity, text);
}

fn missing(missing: schemas::Missing) -> Missing {
    match missing {
        schemas::Missing::Unknown => Missing::Unknown,
        schemas::Missing::Unusable(reason) => Missing::Unusable(reason),
        schemas::Missing::Pending => Missing::Pending,
    }
}
