//! Reads and applies the metadata records about users, access rules and quotas.

use uuid::Uuid;

use super::fields::{Fields, Malformed, Read};
use crate::security::{Acl, Credential, Entity, Security};

/// A change of [`Security`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    Acl(Uuid, Acl),
    AclRemoved(Uuid),
    Credential(String, i8, Credential),
    CredentialRemoved(String, i8),
    Quota(Entity, String, Option<u64>),
    Token(String),
    TokenRemoved(String),
}

/// The record types, as Kafka numbers them.
pub(super) const TOKEN: u32 = 10;
pub(super) const CREDENTIAL: u32 = 11;
pub(super) const QUOTA: u32 = 14;
pub(super) const ACL: u32 = 18;
pub(super) const ACL_REMOVED: u32 = 19;
pub(super) const CREDENTIAL_REMOVED: u32 = 22;
pub(super) const TOKEN_REMOVED: u32 = 26;

/// Reads a record of this type, or returns `None` if it is about something else.
pub(super) fn read(kind: u32, mut fields: Fields<'_>) -> Read<Option<Change>> {
    Ok(Some(match kind {
        ACL => {
            let id = fields.uuid()?;
            let acl = Acl {
                resource: fields.i8()?,
                name: fields.string()?,
                pattern: fields.i8()?,
                principal: fields.string()?,
                host: fields.string()?,
                operation: fields.i8()?,
                permission: fields.i8()?,
            };
            Change::Acl(id, acl)
        }
        ACL_REMOVED => Change::AclRemoved(fields.uuid()?),
        CREDENTIAL => {
            let user = fields.string()?;
            let mechanism = fields.i8()?;
            let salt = fields.bytes()?;
            let stored_key = fields.bytes()?;
            let server_key = fields.bytes()?;
            let iterations = u32::try_from(fields.i32()?).map_err(|_| Malformed)?;
            Change::Credential(user, mechanism, Credential { salt, stored_key, server_key, iterations })
        }
        CREDENTIAL_REMOVED => Change::CredentialRemoved(fields.string()?, fields.i8()?),
        QUOTA => quota(fields)?,
        TOKEN => {
            let _owner = fields.string()?;
            let _requester = fields.string()?;
            let _renewers = fields.array(Fields::string)?;
            let _times = (fields.i64()?, fields.i64()?, fields.i64()?);
            Change::Token(fields.string()?)
        }
        TOKEN_REMOVED => Change::TokenRemoved(fields.string()?),
        _ => return Ok(None),
    }))
}

fn quota(mut fields: Fields<'_>) -> Read<Change> {
    let mut entity = fields.array(|fields| {
        let part = (fields.string()?, fields.nullable_string()?);
        fields.tags()?;
        Ok(part)
    })?;
    // Kafka treats the parts as a map, so their order must not distinguish entities.
    entity.sort();
    let key = fields.string()?;
    let value = fields.f64()?;
    let is_removed = fields.bool()?;
    // A rate below 1 still permits something. One that no client can reach is no limit.
    let whole = format!("{:.0}", value.max(1.0)).parse().ok();
    Ok(Change::Quota(entity, key, whole.filter(|_| !is_removed)))
}

impl Security {
    /// Applies a change. Removing something that does not exist has no effect.
    pub(super) fn apply(&mut self, change: Change) {
        match change {
            Change::Acl(id, acl) => drop(self.acls.insert(id, acl)),
            Change::AclRemoved(id) => drop(self.acls.remove(&id)),
            Change::Credential(user, mechanism, credential) => {
                self.credentials.insert((user, mechanism), credential);
            }
            Change::CredentialRemoved(user, mechanism) => drop(self.credentials.remove(&(user, mechanism))),
            Change::Quota(entity, key, Some(value)) => drop(self.quotas.insert((entity, key), value)),
            Change::Quota(entity, key, None) => drop(self.quotas.remove(&(entity, key))),
            Change::Token(id) => drop(self.tokens.insert(id)),
            Change::TokenRemoved(id) => drop(self.tokens.remove(&id)),
        }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_order_of_an_entity_does_not_matter() {
        let user: &[u8] = b"\x05user\x00\x00";
        let client: &[u8] = b"\x0aclient-id\x00\x00";
        let mut security = Security::default();
        for (first, second, is_removed) in [(user, client, false), (client, user, true)] {
            let bytes =
                [b"\x03", first, second, b"\x02k", &1_f64.to_be_bytes(), &[is_removed.into()]].concat();
            security.apply(read(QUOTA, Fields::new(&bytes)).unwrap().unwrap());
            assert_eq!(security.quotas.is_empty(), is_removed);
        }
    }

    #[test]
    fn rates_are_whole_numbers() {
        // One entity, `user` with the default name; the key `k`; the value; not removed.
        let read = |value: f64| {
            let mut bytes = b"\x02\x05user\x00\x00\x02k".to_vec();
            bytes.extend_from_slice(&value.to_be_bytes());
            bytes.push(0);
            read(QUOTA, Fields::new(&bytes)).unwrap().unwrap()
        };
        let entity = vec![("user".to_owned(), None)];
        for (value, expected) in [(1000.4, Some(1000)), (0.25, Some(1)), (f64::INFINITY, None)] {
            assert_eq!(read(value), Change::Quota(entity.clone(), "k".to_owned(), expected));
        }
    }
}
