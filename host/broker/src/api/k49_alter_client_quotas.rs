//! AlterClientQuotas, v0 and v1 (KIP-546).
//!
//! - The entity is a user, a client id, or both. A null name stands for all without a quota of their own. The keys are
//!   `producer_byte_rate` and `consumer_byte_rate`, in whole bytes per second, at least 1. The changes of an
//!   entity are checked together. All changes of a request are stored in one durable step and answered per
//!   entity. `validate_only` changes nothing.
//! - Invalid entries are 42 with a message. At most 10,000 entities with names of at most 255 bytes may have
//!   quotas.
//! - Needs AlterConfigs for the cluster. Otherwise, the error is 31.
//! - A quota applies from the next request on. See [`crate::quotas`].
//!
//! Not supported: quotas of addresses, `request_percentage` and `controller_mutation_rate`, which
//! are refused by name.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, alter_client_quotas_response as responses,
};
use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::Operation;
use crate::errors::{self, ApiError};
use crate::host::Host;
use crate::quotas::rates::{Direction, Entity};

/// Kafka's entity types.
pub(super) const CLIENT_ID: &str = "client-id";
pub(super) const USER: &str = "user";
pub(super) const ADDRESS: &str = "ip";

const ENTITIES_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;
/// The largest rate up to which a floating-point number can represent every integer.
const RATE_MAX: f64 = 9_007_199_254_740_992.0;

/// A validated change of one entity.
struct Change {
    entity: Entity,
    rates: Vec<(Direction, Option<u64>)>,
}

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let allowed = access.cluster(Operation::AlterConfigs);
    let judge = |entry| allowed.clone().and_then(|()| change(entry));
    let judged: Vec<Result<Change, ApiError>> = request.entries.iter().map(judge).collect();
    let kept = if request.validate_only { Ok(()) } else { keep(host, judged.iter().flatten()) };
    let response = |(entry, judged): (EntryData, Result<Change, ApiError>)| {
        let (code, text) = errors::fields(&judged.and_then(|_| kept.clone()));
        let entity = |one: EntityData| {
            responses::EntityData::default()
                .with_entity_type(one.entity_type)
                .with_entity_name(one.entity_name)
        };
        responses::EntryData::default()
            .with_error_code(code)
            .with_error_message(text)
            .with_entity(entry.entity.into_iter().map(entity).collect())
    };
    AlterClientQuotasResponse::default()
        .with_entries(request.entries.into_iter().zip(judged).map(response).collect())
}

fn keep<'a>(host: &Host, changes: impl Iterator<Item = &'a Change>) -> Result<(), ApiError> {
    let mut changes = changes.peekable();
    if changes.peek().is_none() {
        return Ok(());
    }
    host.catalogue.update(|draft| {
        for change in changes {
            for (direction, rate) in &change.rates {
                draft.quotas.set(&change.entity, *direction, *rate);
            }
        }
        if draft.quotas.len() <= ENTITIES_MAX {
            return Ok(());
        }
        let text =
            format!("at most {ENTITIES_MAX} entities may have quotas, entities=`{}`", draft.quotas.len());
        Err(invalid(text))
    })
}

fn change(entry: &EntryData) -> Result<Change, ApiError> {
    let entity = entity(&entry.entity)?;
    let rates: Result<_, _> = entry.ops.iter().map(rate).collect();
    Ok(Change { entity, rates: rates? })
}

fn entity(parts: &[EntityData]) -> Result<Entity, ApiError> {
    let mut entity = Entity::default();
    for part in parts {
        let kind = part.entity_type.as_str();
        let place = match kind {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client,
            _ => return Err(invalid(format!("entity_type must be user or client-id, entity_type=`{kind}`"))),
        };
        let name = part.entity_name.as_ref().map(ToString::to_string);
        if let Some(name) = name.as_ref().filter(|name| !(1..=NAME_BYTES_MAX).contains(&name.len())) {
            let text =
                format!("a {kind} with a quota must have 1 to {NAME_BYTES_MAX} bytes, {kind}=`{name}`");
            return Err(invalid(text));
        }
        if place.replace(name).is_some() {
            return Err(invalid(format!("an entity must have at most one {kind}")));
        }
    }
    if entity == Entity::default() {
        return Err(invalid("an entity must be a user, a client-id, or both".to_owned()));
    }
    Ok(entity)
}

fn rate(op: &OpData) -> Result<(Direction, Option<u64>), ApiError> {
    let key = op.key.as_str();
    let direction = Direction::ALL.into_iter().find(|direction| direction.key() == key).ok_or_else(|| {
        invalid(format!("the key of a quota must be producer_byte_rate or consumer_byte_rate, key=`{key}`"))
    })?;
    if op.remove {
        return Ok((direction, None));
    }
    let is_whole = op.value >= 1.0 && op.value <= RATE_MAX && op.value.fract() == 0.0;
    let value = is_whole.then(|| format!("{:.0}", op.value).parse().ok()).flatten();
    let text = || {
        invalid(format!(
            "{key} must be a whole number of bytes per second from 1 to {RATE_MAX:.0}, value=`{}`",
            op.value
        ))
    };
    Ok((direction, Some(value.ok_or_else(text)?)))
}

fn invalid(text: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, text)
}
