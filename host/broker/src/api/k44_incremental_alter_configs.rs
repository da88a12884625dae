//! IncrementalAlterConfigs, v0 and v1.
//!
//! - Changes configs of topics. The operations are set (0) and delete (1), and append (2) and subtract (3)
//!   for lists. The changes of a resource are checked together and applied in one durable step or not at all.
//!   `validate_only` changes nothing. A resource that is named several times is 42 each time, and so is a
//!   resource that names a config several times.
//! - A module key (see [`crate::catalogue::module_keys`]) can be set if the module accepts the value, and can be
//!   deleted, even if its module is no longer loaded. It is not a list. If the request has the mirror's tag,
//!   any change of a module key is 44.
//! - `produce.at.offset` can only be deleted or set to false, possibly together with other changes. This
//!   promotes the topic (see [`crate::topics::promotion`]) and needs no tag, so that an operator can do it in an
//!   emergency. Any other change of it is 40, INVALID_CONFIG.
//! - In a cluster, the deletion must be followed by exactly one change, which sets `produce.at.offset.promotion` with
//!   `hand-over`. The response is 60, REASSIGNMENT_IN_PROGRESS, until stock brokers lead the topic.
//! - In a cluster, a copy that this host does not have is 41, NOT_CONTROLLER.
//! - A successful validation for a copy also returns the [activity of its source](verbatim_protocol::promotion::SourceActivity).
//! - On an exact topic, a change of a config that affects the data needs the mirror's tag (v1, one byte
//!   under tag 12486 at the top level). Without it, the error is 44, POLICY_VIOLATION. An invalid tag is 42.
//! - Needs AlterConfigs for the topic (otherwise 29), and additional permissions for the cluster (otherwise 31): Alter
//!   to promote the topic, ClusterAction for tagged requests, and AlterConfigs for other changes of `produce.*` and
//!   module keys.
//!
//! Not supported: broker and logger resources, which are refused with 42 because they cannot be changed while
//! the host runs.

use std::collections::HashSet;

use futures_util::future::join_all;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::tag::Marked as _;

use super::configs;
use super::names::Repeated;
use crate::access::Access;
use crate::acls::Operation;
use crate::catalogue::module_keys;
use crate::catalogue::properties::{self, Kind, Property};
use crate::catalogue::values::{ConfigChange, Values, text};
use crate::errors::{self, ApiError};
use crate::host::{Caller, Host};
use crate::topics::Change;
use crate::topics::promotion::Requested;

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
/// The number of resources of a request that a member of a cluster changes concurrently.
const AT_ONCE_MAX: usize = 128;
/// The configs that `kafka-reassign-partitions --verify` removes from all brokers of a cluster. A host never has them.
const THROTTLES: [&str; 3] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

pub(super) async fn handle(
    host: &Host,
    access: &Access,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let marked = request.mark().map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error.to_string()));
    let key = |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let repeated = Repeated::count(request.resources.iter().map(key));
    // In a cluster, each change waits for other brokers.
    let at_once = if host.cluster.is_some() { AT_ONCE_MAX } else { 1 };
    let mut results = Vec::new();
    let validate_only = request.validate_only;
    for resources in request.resources.chunks(at_once) {
        let mut changes = Vec::new();
        for resource in resources {
            let marked = repeated.check(&key(resource), "resource").and_then(|()| marked.clone());
            changes
                .push(async move { alter(Caller { host, access }, resource, marked?, validate_only).await });
        }
        results.extend(join_all(changes).await);
    }
    let promotions: Vec<Requested> = results.iter().flatten().flatten().copied().collect();
    let promoted = match &host.cluster {
        Some(cluster) => host.topics.promote_in_cluster(cluster, &promotions, validate_only).await,
        None => Vec::new(),
    };
    let mut promoted = promoted.into_iter();
    let responses = request.resources.iter().zip(results).map(|(resource, result)| {
        let altered = result.and_then(|promotion| promotion.and_then(|_| promoted.next()).unwrap_or(Ok(())));
        response(host, resource, &altered, validate_only)
    });
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

fn response(
    host: &Host,
    resource: &AlterConfigsResource,
    altered: &Result<(), ApiError>,
    validate_only: bool,
) -> AlterConfigsResourceResponse {
    let (code, text) = errors::fields(altered);
    let is_asked = validate_only && resource.resource_type == configs::TOPIC && altered.is_ok();
    let activity = is_asked.then(|| host.topics.source_activity(&resource.resource_name)).flatten();
    let mut response = AlterConfigsResourceResponse::default()
        .with_error_code(code)
        .with_error_message(text)
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone());
    activity.into_iter().for_each(|activity| activity.add_to(&mut response));
    response
}

/// Changes a resource. A promotion in a cluster is only returned, because those of a request are begun together.
async fn alter<'a>(
    Caller { host, access }: Caller<'_>,
    resource: &'a AlterConfigsResource,
    by_mirror: bool,
    validate_only: bool,
) -> Result<Option<Requested<'a>>, ApiError> {
    configs::check_access(access, Operation::AlterConfigs, resource.resource_type, &resource.resource_name)?;
    let removes_throttle = |config: &AlterableConfig| {
        config.config_operation == DELETE && THROTTLES.contains(&config.name.as_str())
    };
    if host.cluster.is_some()
        && resource.resource_type == configs::BROKER
        && resource.configs.iter().all(removes_throttle)
    {
        return Ok(None);
    }
    super::only_topics(resource.resource_type, resource.configs.iter().map(|config| config.name.as_str()))?;
    let repeated = Repeated::count(resource.configs.iter().map(|config| config.name.as_str()));
    resource.configs.iter().try_for_each(|config| repeated.check(&config.name.as_str(), "config"))?;
    let change = Change { topic: resource.resource_name.as_str(), by_mirror, validate_only };
    if let Some(accepted) = host.cluster.as_ref().and(hand_over(resource)) {
        access.cluster(Operation::Alter)?;
        Property::find(properties::PROMOTION)
            .map_or(Ok(()), |property| property.check(accepted))
            .map_err(ApiError::config)?;
        return Ok(Some(Requested { topic: change.topic, accepted }));
    }
    super::copies::check_held(host, change.topic)?;
    host.topics
        .alter(change, |values| {
            let before = values.clone();
            resource.configs.iter().try_for_each(|config| apply(host, values, config))?;
            configs::check_own(access, ConfigChange { before: &before, after: values }, by_mirror)
        })
        .await?;
    Ok(None)
}

/// Returns the value of `produce.at.offset.promotion` if this is a request for a promotion in a cluster.
pub(super) fn hand_over(resource: &AlterConfigsResource) -> Option<&str> {
    let [exact, promotion] = resource.configs.as_slice() else { return None };
    let changes = [exact, promotion].map(|config| (config.name.as_str(), config.config_operation));
    let value = promotion
        .value
        .as_deref()
        .filter(|_| changes == [(properties::EXACT, DELETE), (properties::PROMOTION, SET)]);
    value.filter(|value| properties::items(value).any(|word| word == properties::HAND_OVER))
}

fn apply(host: &Host, values: &mut Values, config: &AlterableConfig) -> Result<(), ApiError> {
    let name = config.name.as_str();
    let property = Property::find(name);
    if property.is_none() && !values.contains_key(name) {
        module_keys::check_name(&host.topics.judges.names(), name)?;
    }
    let value = || {
        let value = config.value.as_ref().map(|value| value.trim());
        let value =
            value.ok_or_else(|| ApiError::config(format!("topic config {name} must have a value")))?;
        verbatim_topics::module_keys::check_length(name, value).map_err(ApiError::config)?;
        Ok::<_, ApiError>(value)
    };
    match config.config_operation {
        SET if name == properties::EXACT && value()? != "false" => {
            let text = format!(
                "topic config {name} can only be set at creation; later it can be deleted or set to false"
            );
            return Err(ApiError::config(text));
        }
        SET => {
            values.insert(name.to_owned(), value()?.to_owned());
        }
        DELETE => {
            values.remove(name);
        }
        operation @ (APPEND | SUBTRACT) => {
            let is_list =
                property.is_some_and(|property| matches!(property.kind, Kind::Words(_) | Kind::List));
            if !is_list {
                let kind = property.map_or("a module key", Property::type_name);
                let text = format!(
                    "append and subtract need a config of type list, but the type of topic config {name} is {kind}"
                );
                return Err(ApiError::config(text));
            }
            let changed: Vec<&str> = properties::items(value()?).collect();
            let known: HashSet<&str> = changed.iter().copied().collect();
            let kept = properties::items(text(values, name)).filter(|item| !known.contains(item));
            let list: Vec<&str> = if operation == APPEND {
                kept.chain(changed.iter().copied()).collect()
            } else {
                kept.collect()
            };
            let list = list.join(",");
            values.insert(name.to_owned(), list);
        }
        other => {
            let text = format!("config_operation must be 0 to 3, config_operation=`{other}`, name=`{name}`");
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
    }
    Ok(())
}
