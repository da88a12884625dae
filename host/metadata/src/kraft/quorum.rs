//! Reads the control records of the metadata log, which name the voters of a dynamic quorum (KIP-853).

use super::fields::{Fields, Read};
use crate::image::Quorum;

/// The types of control records, as Kafka numbers them.
const KRAFT_VERSION: i16 = 5;
const VOTERS: i16 = 6;

impl Quorum {
    /// Returns the quorum after a control record, or `None` if the record is about something else.
    pub(super) fn after(&self, key: &[u8], value: &[u8]) -> Read<Option<Self>> {
        let mut key = Fields::new(key);
        let mut fields = Fields::new(value);
        let _key_version = key.i16()?;
        let kind = key.i16()?;
        if ![KRAFT_VERSION, VOTERS].contains(&kind) || fields.i16()? != 0 {
            return Ok(None);
        }
        Ok(Some(match kind {
            KRAFT_VERSION => Self { version: fields.i16()?, ..self.clone() },
            _ => Self { voters: fields.array(voter)?, ..*self },
        }))
    }
}

fn voter(fields: &mut Fields<'_>) -> Read<Vec<(String, String)>> {
    let _node = fields.i32()?;
    let _directory = fields.uuid()?;
    let listeners = fields.array(|fields| {
        let name = fields.string()?;
        let host = fields.string()?;
        let port = fields.u16()?;
        fields.tags()?;
        Ok((name, format!("{host}:{port}")))
    })?;
    let _supported_versions = (fields.i16()?, fields.i16()?, fields.tags()?);
    fields.tags()?;
    Ok(listeners)
}

/// Selects the address of a controller's listener with this name, or else that of its first one.
pub(super) fn address(listeners: &[(String, String)], name: &str) -> Option<String> {
    let named = listeners.iter().find(|(own, _)| own.eq_ignore_ascii_case(name));
    named.or(listeners.first()).map(|(_, address)| address.clone())
}
