//! Offers only what can be translated. The other cluster's versions matter to a client once it has moved.
//!
//! It lowers the feature `transaction.version` to the level of the other cluster. Share groups and streams groups cannot move: it notes
//! their use, and no longer offers their heartbeats once the route has moved.

use verbatim_protocol::messages::ApiVersionsResponse;
use verbatim_switch::{Location, MEMBER_EPOCHS_FROM, Usage, complete_from};

use crate::clients::uses;
use crate::messages::api::{self, Api, Destination};
use crate::messages::items::Items;

const TRANSACTIONS: &str = "transaction.version";
/// The error code of a heartbeat follows the correlation id, the header's empty tagged fields and the throttle time.
const ERROR_CODE_AT: usize = size_of::<i32>() + 1 + size_of::<i32>();

/// Returns the last version of an API, unless the route has moved and it cannot be used.
pub(crate) fn last_version(api: &Api, era: u16) -> Option<i16> {
    (era == 0 || api.destination != Destination::ImmovableGroup).then_some(api.translated_max)
}

/// Reduces the versions of the cluster that a client has chosen. `theirs` are those of the other cluster.
pub(crate) fn restrict(ours: &mut ApiVersionsResponse, era: u16, theirs: Option<&ApiVersionsResponse>) {
    ours.api_keys.retain_mut(|api| {
        let last = Api::of(api.api_key).and_then(|own| last_version(own, era));
        api.max_version = api.max_version.min(last.unwrap_or(-1));
        last.is_some()
    });
    // A running Java producer never returns to the earlier kind of transactions, which works at every cluster.
    let Some(theirs) = theirs else { return };
    let level = theirs.finalized_features.iter().find(|feature| feature.name.as_str() == TRANSACTIONS);
    let level = level.map_or(0, |feature| feature.max_version_level);
    for feature in ours.finalized_features.iter_mut().filter(|feature| feature.name.as_str() == TRANSACTIONS)
    {
        feature.max_version_level = feature.max_version_level.min(level);
        feature.min_version_level = feature.min_version_level.min(level);
    }
}

/// Gives a library that may keep its versions those that it can use at both clusters, as far as this costs it no feature.
pub(crate) fn anticipate(ours: &mut ApiVersionsResponse, theirs: &ApiVersionsResponse, is_franz_go: bool) {
    for api in ours.api_keys.iter_mut().filter(|api| ![api::PRODUCE, api::METADATA].contains(&api.api_key)) {
        let other =
            theirs.api_keys.iter().find(|other| other.api_key == api.api_key).map(|other| other.max_version);
        let is_complete =
            |last: &i16| complete_from(api.api_key).is_some_and(|first| *last >= first.max(api.min_version));
        api.max_version = api.max_version.min(other.filter(is_complete).unwrap_or(i16::MAX));
    }
    // Without this API, franz-go uses the classic protocol by itself.
    let has_epochs = ours
        .api_keys
        .iter()
        .any(|api| api.api_key == api::OFFSET_COMMIT && api.max_version >= MEMBER_EPOCHS_FROM);
    ours.api_keys.retain(|api| api.api_key != api::CONSUMER_GROUP_HEARTBEAT || has_epochs || !is_franz_go);
}

/// Reduces the APIs that clients send to any broker, because between waves either cluster may have to answer.
pub(crate) fn share(ours: &mut ApiVersionsResponse, theirs: &ApiVersionsResponse, location: Location) {
    let is_shared = |api: &Api| match api.destination {
        Destination::Owners(items) => {
            api.key != api::METADATA && matches!(items, Items::Topics | Items::Configs | Items::Keys)
        }
        Destination::Both => true,
        Destination::Home => location == Location::Away,
        _ => false,
    };
    ours.api_keys.retain_mut(|api| {
        if !Api::of(api.api_key).is_some_and(is_shared) {
            return true;
        }
        let other = theirs.api_keys.iter().find(|other| other.api_key == api.api_key);
        api.max_version = api.max_version.min(other.map_or(-1, |other| other.max_version));
        other.is_some()
    });
}

/// Notes the group of an accepted heartbeat of a share group or streams group, which cannot move.
///
/// kafka-protocol lacks StreamsGroupHeartbeat, so the fields that both kinds begin with are read by hand.
pub(crate) fn note_immovable(usage: &Usage, application: &str, request: &[u8], response: &[u8]) {
    let error_code = response.get(ERROR_CODE_AT..).and_then(<[u8]>::first_chunk);
    if let (Some(id), Some([0, 0])) = (group_id(request), error_code) {
        uses::note_group(usage, application, &String::from_utf8_lossy(id));
    }
}

/// Returns the compact string after the header's empty tagged fields. A varint of one or two bytes has its length plus one.
fn group_id(request: &[u8]) -> Option<&[u8]> {
    match crate::messages::split_header(request)?.1 {
        [0, length @ 1..0x80, rest @ ..] => rest.get(..usize::from(length - 1)),
        [0, low @ 0x80..=0xff, high @ 1..0x80, rest @ ..] => {
            rest.get(..(usize::from(*high) << 7 | usize::from(low & 0x7f)) - 1)
        }
        _ => None,
    }
}
