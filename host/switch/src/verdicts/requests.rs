//! Judges the APIs and versions of a client's requests, and its kind of group. Makes no request.

use std::ops::RangeInclusive;

use verbatim_protocol::messages::ApiKey;

use super::libraries::{Negotiation, is_java, negotiation};
use super::{Clusters, Doubt};
use crate::cluster::limits::PROTOCOLS;

/// The first version of Produce with record batches. Kafka 4 lists the earlier ones, but refuses them.
const BATCHES_FROM: i16 = 3;
/// The first version of EndTxn whose producer no longer adds its partitions to a transaction (KIP-890).
const IMPLICIT_TRANSACTIONS_FROM: i16 = 5;
/// The first version of OffsetCommit that Kafka accepts from a member with `group.protocol=consumer`.
pub const MEMBER_EPOCHS_FROM: i16 = 9;
/// The heartbeats of the kinds of groups that not every cluster has. The message library lacks the last.
const GROUP_KINDS: [(i16, &str, &str); 3] = [
    (ApiKey::ConsumerGroupHeartbeat as i16, "group.protocol=consumer", "give it group.protocol=classic"),
    (ApiKey::ShareGroupHeartbeat as i16, "a share group", "let it use a consumer group"),
    (88, "group.protocol=streams", "give it group.protocol=classic"),
];
/// Clients that negotiate do without these, or use an older API instead.
const OPTIONAL: [ApiKey; 5] = [
    ApiKey::DescribeCluster,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::GetTelemetrySubscriptions,
    ApiKey::PushTelemetry,
    ApiKey::DescribeTopicPartitions,
];
/// The versions below which a producer or consumer may lose a feature, such as static membership or zstd.
const COMPLETE_FROM: [(ApiKey, i16); 18] = [
    (ApiKey::Produce, 7),
    (ApiKey::Fetch, 10),
    (ApiKey::ListOffsets, 2),
    (ApiKey::Metadata, 4),
    (ApiKey::OffsetCommit, 7),
    (ApiKey::OffsetFetch, 7),
    (ApiKey::FindCoordinator, 1),
    (ApiKey::JoinGroup, 5),
    (ApiKey::Heartbeat, 3),
    (ApiKey::LeaveGroup, 3),
    (ApiKey::SyncGroup, 3),
    (ApiKey::InitProducerId, 3),
    (ApiKey::OffsetForLeaderEpoch, 3),
    (ApiKey::AddPartitionsToTxn, 0),
    (ApiKey::AddOffsetsToTxn, 0),
    (ApiKey::EndTxn, 0),
    (ApiKey::TxnOffsetCommit, 3),
    (ApiKey::ConsumerGroupHeartbeat, 1),
];
/// A running client needs these again only after a mishap, such as a position that retention has passed.
const AT_START: [ApiKey; 2] = [ApiKey::ListOffsets, ApiKey::InitProducerId];
const RESTART: &str = "restart it and repeat the plan; if this remains, upgrade its library, or restart it right after the switch";
const TRY_IT: &str = "try the application at the target first";
const PIN: &str = "set the Kafka version in its configuration to that of the target, or upgrade its library";
const UPGRADE: &str = "upgrade its library, and raise any Kafka version in its configuration";

/// Returns the doubt about a request that the source accepts.
pub(super) fn judge(key: i16, version: i16, library: Option<&str>, clusters: &Clusters) -> Option<Doubt> {
    let Clusters { source, target, .. } = clusters;
    if key == ApiKey::Produce as i16 && version < BATCHES_FROM {
        let reason =
            format!("it writes with version {version} of Produce, which gateways and Kafka 4 refuse");
        return Some(Doubt::failure(reason, UPGRADE));
    } else if !source.versions.is_empty() && !source.has(key, version) {
        return None;
    } else if target.versions.is_empty() {
        return Some(Doubt::unknown("the target has not told its versions", "check that it answers"));
    } else if let Some(doubt) = of_group_kind(key, clusters) {
        return Some(doubt);
    }
    let negotiation = negotiation(library);
    let Some(theirs) = target.versions.get(&key) else { return of_missing(key, negotiation) };
    let reason =
        format!("it sends version {version} of {}, and the target has {}", api_name(key), shown(theirs));
    if version < *theirs.start() {
        // It may know later versions than the source.
        let is_limited = source.versions.get(&key).is_some_and(|ours| *ours.end() == version);
        let may_rise = is_limited && !matches!(negotiation, Negotiation::Never | Negotiation::Once);
        return Some(if may_rise { Doubt::unknown(reason, TRY_IT) } else { Doubt::failure(reason, UPGRADE) });
    } else if version <= *theirs.end() {
        return None;
    } else if key == ApiKey::EndTxn as i16 && version >= IMPLICIT_TRANSACTIONS_FROM {
        let reason = "it uses the transactions of Kafka 4 (transaction.version 2), which the target lacks";
        let remedy = "restart it before the cut-over, so that a gateway offers it the earlier kind";
        return Some(if is_java(library) {
            Doubt::failure(reason, remedy)
        } else {
            Doubt::unknown(reason, remedy)
        });
    }
    let loses_features = complete_from(key).is_some_and(|first| *theirs.end() < first);
    let with_fewer_features =
        || loses_features.then(|| Doubt::unknown(format!("{reason}, with fewer features"), TRY_IT));
    let is_converted = [ApiKey::Produce, ApiKey::Metadata].iter().any(|api| *api as i16 == key);
    match negotiation {
        Negotiation::PerConnection => with_fewer_features(),
        Negotiation::Never if is_converted => {
            Some(Doubt::unknown(format!("{reason}; only a gateway converts it"), PIN))
        }
        // It learns the target's versions when it restarts to leave the gateways.
        _ if is_converted => with_fewer_features(),
        Negotiation::Unknown => Some(Doubt::unknown(format!("{reason}; its library may not ask again"), PIN)),
        Negotiation::Once if AT_START.iter().any(|api| *api as i16 == key) => {
            Some(Doubt::unknown(format!("{reason}; it may not send that again before it restarts"), RESTART))
        }
        Negotiation::Once => {
            Some(Doubt::failure(format!("{reason}; its library does not ask again"), RESTART))
        }
        Negotiation::Never => Some(Doubt::failure(reason, PIN)),
    }
}

/// Returns the first version of an API of producers and consumers that has all the features which they rely on.
pub fn complete_from(key: i16) -> Option<i16> {
    COMPLETE_FROM.iter().find(|(api, _)| *api as i16 == key).map(|(_, first)| *first)
}

/// Returns the doubt about a member of a group whose commits no gateway has seen.
pub(super) fn of_unseen_commits(library: Option<&str>, clusters: &Clusters) -> Option<Doubt> {
    let key = ApiKey::OffsetCommit as i16;
    let ours = clusters.source.versions.get(&key)?;
    let theirs = clusters.target.versions.get(&key)?;
    (theirs.start() > ours.start() && negotiation(library) != Negotiation::PerConnection).then(|| {
        let reason = format!(
            "no gateway has seen it commit, and the target has only {} of OffsetCommit",
            shown(theirs)
        );
        Doubt::unknown(reason, "repeat the plan once it has committed")
    })
}

fn of_group_kind(key: i16, clusters: &Clusters) -> Option<Doubt> {
    let (_, kind, remedy) = GROUP_KINDS.iter().find(|(heartbeat, ..)| *heartbeat == key)?;
    let protocols = clusters.target.configs.get(PROTOCOLS).filter(|_| key == GROUP_KINDS[0].0);
    let is_switched_off = protocols.is_some_and(|all| !all.to_lowercase().contains("consumer"));
    let commits = clusters.target.versions.get(&(ApiKey::OffsetCommit as i16));
    let refuses_commits =
        key == GROUP_KINDS[0].0 && commits.is_some_and(|theirs| *theirs.end() < MEMBER_EPOCHS_FROM);
    (is_switched_off || refuses_commits || !clusters.target.versions.contains_key(&key))
        .then(|| group_kind(kind, remedy))
        .or_else(|| (key != GROUP_KINDS[0].0).then(|| immovable(kind)))
}

/// Returns the failure of a consumer with `group.protocol=consumer` at a target without it.
pub(crate) fn lacking_consumer_protocol() -> Doubt {
    let [(_, kind, remedy), ..] = GROUP_KINDS;
    group_kind(kind, remedy)
}

fn immovable(kind: &str) -> Doubt {
    let reason = format!("it uses {kind}, which gateways no longer serve once all applications have moved");
    Doubt::unknown(reason, "stop it for the cut-over, and start it with the address of the target")
}

/// Returns the same API for all that serve one purpose. A consumer needs only one kind of heartbeat.
pub(super) fn purpose(key: i16) -> i16 {
    if GROUP_KINDS.iter().any(|(heartbeat, ..)| *heartbeat == key) { ApiKey::Heartbeat as i16 } else { key }
}

fn group_kind(kind: &str, remedy: &str) -> Doubt {
    Doubt::failure(
        format!("it uses {kind}, which the target lacks"),
        format!("{remedy}, or enable that at the target"),
    )
}

fn of_missing(key: i16, negotiation: Negotiation) -> Option<Doubt> {
    let reason = format!("it sends {}, which the target lacks", api_name(key));
    let remedy = "let it do without this request, or choose a target that has it";
    match (OPTIONAL.iter().any(|api| *api as i16 == key), negotiation) {
        (true, Negotiation::PerConnection) => None,
        (true, Negotiation::Unknown) => Some(Doubt::unknown(reason, TRY_IT)),
        _ => Some(Doubt::failure(reason, remedy)),
    }
}

pub fn api_name(key: i16) -> String {
    ApiKey::try_from(key).map_or_else(|()| format!("API {key}"), |api| format!("{api:?}"))
}

fn shown(versions: &RangeInclusive<i16>) -> String {
    match (versions.start(), versions.end()) {
        (first, last) if first == last => format!("version {first}"),
        (first, last) => format!("versions {first} to {last}"),
    }
}
