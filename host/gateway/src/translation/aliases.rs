//! Translates between the ids of brokers and their aliases in messages.
//!
//! It also replaces the addresses of brokers in responses by those of the gateway, whether or not there are aliases.

use bytes::Bytes;
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::shape::{ShapeError, addresses};

use crate::brokers::Brokers;
use crate::brokers::ids::{alias, real};
use crate::clusters::{Clusters, Role};
use crate::messages::api::{Api, Destination};
use crate::messages::field;
use crate::messages::items::{Items, Named};
use crate::upstream::forwarded::Forwarded;

/// A null string in flexible and in earlier versions.
const NULLS: [&[u8]; 2] = [&[0], &[0xff, 0xff]];
const IDS: [&str; 5] =
    [field::NODE_ID, field::LEADER_ID, field::CONTROLLER_ID, field::BROKER_ID, field::PREFERRED_READ_REPLICA];
const LISTS: [&str; 9] = [
    field::BROKER_IDS,
    field::REPLICAS,
    field::ADDING_REPLICAS,
    field::REMOVING_REPLICAS,
    field::REPLICA_NODES,
    field::ISR_NODES,
    field::OFFLINE_REPLICAS,
    field::ELIGIBLE_LEADER_REPLICAS,
    field::LAST_KNOWN_ELR,
];

/// Replaces aliases by real broker ids in a request for the cluster without the route. Any other id becomes an alias,
/// which that cluster refuses.
pub(crate) fn for_cluster(api: &Api, request: &mut Fields) {
    change(api, request, |id| real(id).unwrap_or(alias(id)));
}

/// Gives the brokers in a response of this cluster the ids and the addresses that clients know.
pub(crate) fn for_client(
    clusters: &Clusters,
    brokers: &Brokers,
    request: &Forwarded<'_>,
    role: Role,
    mut frame: Bytes,
) -> Result<Bytes, ShapeError> {
    let Forwarded { api, version, eras, .. } = request;
    let is_away = role != clusters.side(&eras.rest).role;
    if let Some(shape) = addresses::shape(api.key, *version) {
        frame = addresses::replace((shape, *version), frame, |id, host, port| {
            let shown = if is_away { alias(id) } else { id };
            (brokers.host_of(shown), brokers.advertise((role, id), shown, host, port))
        })?;
    }
    let Some(shapes) = api.shapes().filter(|_| is_away) else { return Ok(frame) };
    let mut response = shapes.response(*version, frame)?;
    change(api, &mut response, alias);
    Ok(response.into_frame())
}

fn change(api: &Api, message: &mut Fields, change: impl Fn(i32) -> i32) {
    message.change_numbers(&IDS, |id| id.try_into().map_or(id, |id| change(id).into()));
    match api.destination {
        Destination::Owners(Items::Topics) => message.change_lists(&LISTS, change),
        Destination::Owners(Items::Configs) => {
            let ids = Items::Configs
                .of(message)
                .into_iter()
                .map(|one| if let Named::Broker(id) = one { Some(change(id)) } else { None });
            let mut ids = Vec::from_iter(ids).into_iter();
            message.change_texts(field::RESOURCE_NAME, |name| {
                Some(ids.next().flatten().map_or_else(|| name.to_owned(), |id| id.to_string()))
            });
            change_throttled_replicas(message, change);
        }
        _ => {}
    }
}

/// Changes the brokers in the configs that throttle a reassignment. Their values list `PARTITION:BROKER`.
fn change_throttled_replicas(message: &mut Fields, change: impl Fn(i32) -> i32) {
    let replica = |text: &str| {
        let (partition, id) = text.split_once(':')?;
        Some(format!("{partition}:{}", change(id.trim().parse().ok()?)))
    };
    let mut is_throttle = false;
    let mut values = Vec::new();
    for one in message.all(&[field::NAME, field::VALUE]) {
        match one.name {
            field::NAME => is_throttle = one.text().ends_with(".replication.throttled.replicas"),
            _ if NULLS.contains(&one.bytes) => values.push(None),
            _ if is_throttle => {
                let each = one.text().split(',').map(|text| replica(text).unwrap_or_else(|| text.to_owned()));
                values.push(Some(Vec::from_iter(each).join(",")));
            }
            _ => values.push(Some(one.text().to_owned())),
        }
    }
    let mut values = values.into_iter();
    message.change_texts(field::VALUE, |_| values.next().flatten());
}
