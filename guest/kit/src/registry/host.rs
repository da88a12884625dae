//! The calls into the host.

use super::{Format, Missing, Schema};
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

fn missing(missing: schemas::Missing) -> Missing {
    match missing {
        schemas::Missing::Unknown => Missing::Unknown,
        schemas::Missing::Unusable(reason) => Missing::Unusable(reason),
        schemas::Missing::Pending => Missing::Pending,
    }
}
