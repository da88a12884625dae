//! DescribeClientQuotas, v0 and v1.
//!
//! - Entities are users, client ids, and users with a client id. Each is returned with its
//!   `producer_byte_rate` and `consumer_byte_rate` if set. A filter selects one name, the default, or any
//!   entity of a type. Without a filter, all are returned. With `strict`, an entity must not have other
//!   components than the requested ones.
//! - Requests may name addresses, but these never have quotas.
//! - Needs DescribeConfigs for the cluster. Otherwise, the error is 31.
//! - An inconsistent filter is 42. An entity type that Kafka does not have is 35.
//!
//! Not supported: quotas that AlterClientQuotas refuses.

use std::collections::HashMap;

use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{DescribeClientQuotasRequest, DescribeClientQuotasResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::k49_alter_client_quotas::{ADDRESS, CLIENT_ID, USER};
use crate::access::Access;
use crate::acls::Operation;
use crate::errors::{self, ApiError};
use crate::host::Host;
use crate::quotas::rates::{Direction, Entity, Name, Rates};

const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

/// The condition for a component of an entity.
enum Match<'a> {
    Named(Option<&'a str>),
    Any,
}

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let snapshot = host.catalogue.snapshot();
    let allowed = access.cluster(Operation::DescribeConfigs);
    let entries = allowed.and_then(|()| filter(&request.components)).map(|filter| {
        let entities = snapshot.quotas.entities();
        let wanted = entities.filter(|entity| is_wanted(&filter, request.strict, entity));
        wanted.map(|entity| entry(&snapshot.quotas, entity)).collect()
    });
    let (code, text) = errors::fields(&entries);
    DescribeClientQuotasResponse::default()
        .with_error_code(code)
        .with_error_message(text)
        .with_entries(entries.ok())
}

fn filter(components: &[ComponentData]) -> Result<HashMap<&str, Match<'_>>, ApiError> {
    let invalid = |text| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    let mut filter = HashMap::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if ![CLIENT_ID, USER, ADDRESS].contains(&kind) {
            let text = format!("entity_type must be client-id, user or ip, entity_type=`{kind}`");
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
        }
        let name = component._match.as_ref().map(StrBytes::as_str);
        let wanted = match (component.match_type, name) {
            (EXACT, Some(name)) => Match::Named(Some(name)),
            (DEFAULT, None) => Match::Named(None),
            (ANY, None) => Match::Any,
            (other, name) => {
                return invalid(format!(
                    "match_type must be 0 with a match, or 1 or 2 without, match_type=`{other}`, match=`{}`",
                    name.unwrap_or("null")
                ));
            }
        };
        if filter.insert(kind, wanted).is_some() {
            return invalid(format!(
                "a filter must not name an entity type more than once, entity_type=`{kind}`"
            ));
        }
    }
    if filter.contains_key(ADDRESS) && filter.len() > 1 {
        return invalid("entity_type ip cannot be combined with another entity_type".to_owned());
    }
    Ok(filter)
}

fn is_wanted(filter: &HashMap<&str, Match<'_>>, strict: bool, entity: &Entity) -> bool {
    let parts = parts(entity);
    let all = filter.iter().all(|(kind, wanted)| {
        let part = parts.iter().find(|(known, _)| known == kind);
        part.is_some_and(|(_, name)| match wanted {
            Match::Named(wanted) => wanted.map(str::to_owned) == **name,
            Match::Any => true,
        })
    });
    all && !(strict && filter.len() < parts.len())
}

/// Returns the parts of an entity with their types.
fn parts(entity: &Entity) -> Vec<(&'static str, &Name)> {
    let parts = [(USER, &entity.user), (CLIENT_ID, &entity.client)];
    parts.into_iter().filter_map(|(kind, name)| Some((kind, name.as_ref()?))).collect()
}

fn entry(rates: &Rates, entity: &Entity) -> EntryData {
    let part = |(kind, name): (&'static str, &Name)| {
        EntityData::default()
            .with_entity_type(StrBytes::from_static_str(kind))
            .with_entity_name(name.clone().map(StrBytes::from_string))
    };
    let value = |direction: Direction| {
        let rate = rates.get(entity, direction)?;
        let key = StrBytes::from_static_str(direction.key());
        Some(ValueData::default().with_key(key).with_value(as_float(rate)))
    };
    let values = Direction::ALL.into_iter().filter_map(value).collect();
    EntryData::default().with_entity(parts(entity).into_iter().map(part).collect()).with_values(values)
}

/// Converts a rate back to the floating-point number that was set.
fn as_float(rate: u64) -> f64 {
    rate.to_string().parse().unwrap_or(f64::MAX)
}
