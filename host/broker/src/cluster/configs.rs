//! The configs of copies on stock brokers, before and after a promotion.

use std::collections::BTreeMap;

use verbatim_metadata::Image;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::defaults::{Defaults, TOPIC_RESOURCE};
use super::placement::{code, refused, text, unavailable};
use super::{Cluster, CopyRecord};
use crate::catalogue::Topic;
use crate::catalogue::properties::{self, FOREVER};
use crate::catalogue::values::{self, Values};
use crate::errors::ApiError;

const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const POLICY: &str = "cleanup.policy";
const MIN_LAG: &str = "min.compaction.lag.ms";
const MAX_LAG: &str = "max.compaction.lag.ms";
/// The configs of every copy on stock brokers. They must not delete data that its source still has, and clients
/// must not be able to write while a stock broker leads the partition: 78 bytes are enough for transaction markers, which
/// every broker accepts, but not for a batch with a value of more than a few bytes.
const OF_COPIES: [(&str, &str); 3] =
    [("retention.bytes", "-1"), ("retention.ms", "-1"), (MAX_MESSAGE_BYTES, "78")];
/// The config that keeps a replica without the last records from leading, whatever the cluster's default is.
pub(crate) const CLEAN_ELECTIONS: (&str, &str) = ("unclean.leader.election.enable", "false");
/// The configs of the source that stock brokers apply to a copy.
const SHARED: [&str; 2] = ["min.insync.replicas", "segment.bytes"];
/// The configs that determine when Kafka's log cleaner works on a compacted topic.
const OF_CLEANER: [&str; 5] =
    ["delete.retention.ms", MAX_LAG, "min.cleanable.dirty.ratio", MIN_LAG, "segment.ms"];
/// The configs whose effective values a promoted topic keeps, whatever the cluster's defaults are.
const KEPT: [&str; 17] = [
    POLICY,
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    MAX_LAG,
    MAX_MESSAGE_BYTES,
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    MIN_LAG,
    "retention.bytes",
    "retention.ms",
    "segment.bytes",
    "segment.ms",
];

const SET: i8 = 0;
const DELETE: i8 = 1;

/// New values of a topic's configs. `None` restores the default.
type Changes<'a> = BTreeMap<&'a str, Option<&'a str>>;

/// Returns true if a topic has all configs that hosts give to copies. Earlier releases gave all copies the policy `delete`.
pub(crate) fn has_configs_of_copies(image: &Image, topic: &str) -> bool {
    let setting = |name: &str| image.topic_setting(topic, name);
    let is_intended = |policy: &str| {
        !is_compacted(policy)
            || setting(MIN_LAG) == Some(FOREVER)
            || OF_CLEANER.iter().all(|name| setting(name).is_some())
    };
    OF_COPIES.iter().all(|(name, value)| setting(name) == Some(value))
        && setting(POLICY).is_some_and(is_intended)
}

/// Returns the configs of a new copy with these configs.
pub(crate) fn of_copy(values: &Values) -> Vec<(&str, &str)> {
    let shared = SHARED.iter().filter_map(|name| Some((*name, values.get(*name)?.as_str())));
    let cleanup = of_cleanup(values).into_iter().filter_map(|(name, value)| Some((name, value?)));
    OF_COPIES.into_iter().chain([CLEAN_ELECTIONS]).chain(shared).chain(cleanup).collect()
}

/// Describes the configs that stock brokers must have for a copy, in the format of `kafka-configs`.
pub(crate) fn describe_configs(values: &Values) -> String {
    let config = of_copy(values).into_iter().filter(|(name, _)| !SHARED.contains(name));
    let describe = |(name, value): (&str, &str)| {
        if value.contains(',') { format!("{name}=[{value}]") } else { format!("{name}={value}") }
    };
    config.map(describe).collect::<Vec<_>>().join(",")
}

fn is_compacted(policy: &str) -> bool {
    properties::items(policy).any(|word| word == "compact")
}

/// Returns the cleanup policy of a copy on stock brokers, and the configs of their cleaner.
///
/// Programs such as schema registries ask any broker for the policy, so a compacted copy keeps it. With an unlimited minimum lag,
/// Kafka finds no segment that is old enough to be cleaned, even without timestamps. The maximum lag must not be lower.
fn of_cleanup(values: &Values) -> Changes<'_> {
    let policy = Some(values::text(values, POLICY)).filter(|policy| is_compacted(policy));
    let cleans = values::text(values, properties::COMPACTION) == "true";
    let value = |name: &str| match policy {
        Some(_) if cleans => Some(values::text(values, name)),
        Some(_) if [MIN_LAG, MAX_LAG].contains(&name) => Some(FOREVER),
        _ => None,
    };
    let cleaner = OF_CLEANER.into_iter().map(|name| (name, value(name)));
    cleaner.chain([(POLICY, policy.or(Some("delete")))]).collect()
}

/// Returns the configs of a promoted topic. Those that delete data are always set, so that they do not depend on brokers that
/// are stopped or added later.
fn of_promoted<'a>(values: &'a Values, defaults: &Defaults) -> Changes<'a> {
    let is_compacted = is_compacted(values::text(values, POLICY));
    let deletes = |name: &str| {
        [POLICY, "retention.bytes", "retention.ms"].contains(&name)
            || is_compacted && name == "delete.retention.ms"
    };
    let kept = KEPT.into_iter().filter(|name| defaults.knows(name)).map(|name| {
        let value = values::text(values, name);
        (name, (deletes(name) || values.contains_key(name) || !defaults.is(name, value)).then_some(value))
    });
    let is_other = |name: &&str| !properties::is_own(name) && !SHARED.contains(name) && !KEPT.contains(name);
    let others = values.keys().map(String::as_str).filter(is_other);
    let others = others.map(|name| (name, Some(values::text(values, name))));
    [(CLEAN_ELECTIONS.0, None)].into_iter().chain(kept).chain(others).collect()
}

impl Cluster {
    /// Changes the configs of a copy that stock brokers apply as well.
    pub(super) async fn share_configs(&self, before: &CopyRecord, topic: &Topic) -> Result<(), ApiError> {
        let values = &topic.values;
        let changed = SHARED.into_iter().filter(|name| before.properties.get(*name) != values.get(*name));
        let mut changes: Changes = changed.map(|name| (name, values.get(name).map(String::as_str))).collect();
        let cleanup = of_cleanup(values);
        let image = self.member.image();
        let is_outdated = has_configs_of_copies(&image, &topic.name)
            && cleanup.iter().any(|(name, value)| image.topic_setting(&topic.name, name) != *value);
        if is_outdated || cleanup != of_cleanup(&before.properties) {
            // Another host may have promoted the topic, whose configs must then remain.
            self.refresh().await?;
            self.check_unsealed(topic)?;
            changes.extend(cleanup);
        }
        if changes.is_empty() {
            return Ok(());
        }
        let refused = self.configure(&[(&before.name, changes)], false).await?;
        refused.into_values().next().map_or(Ok(()), Err)
    }

    /// Gives an existing topic the configs of a new copy.
    pub(super) async fn reset_configs(&self, topic: &Topic) -> Result<(), ApiError> {
        let unset = SHARED.into_iter().chain(OF_CLEANER).map(|name| (name, None));
        let set = of_copy(&topic.values).into_iter().map(|(name, value)| (name, Some(value)));
        let refused = self.configure(&[(&topic.name, unset.chain(set).collect())], false).await?;
        refused.into_values().next().map_or(Ok(()), Err)
    }

    /// Forbids unclean elections for topics that earlier releases have created. Returns those that the controller refuses.
    pub(crate) async fn forbid_unclean_elections(
        &self,
        topics: &[String],
    ) -> Result<BTreeMap<String, ApiError>, ApiError> {
        let (name, value) = CLEAN_ELECTIONS;
        let changes: Vec<_> =
            topics.iter().map(|topic| (topic, Changes::from([(name, Some(value))]))).collect();
        self.configure(&changes, false).await
    }

    /// Gives copies the configs of their sources. Returns the topics for which this fails.
    pub(crate) async fn restore_configs(
        &self,
        copies: &[&CopyRecord],
        validate_only: bool,
    ) -> Result<BTreeMap<String, ApiError>, ApiError> {
        let mut changes = Vec::new();
        let mut refused = BTreeMap::new();
        for (copy, defaults) in copies.iter().zip(self.defaults(copies, &KEPT).await) {
            let Ok(defaults) = defaults.map_err(|error| refused.insert(copy.name.clone(), error)) else {
                continue;
            };
            let is_lost = |name: &&str| !defaults.knows(name) && copy.properties.contains_key(*name);
            for setting in KEPT.into_iter().filter(is_lost).filter(|_| !validate_only) {
                tracing::warn!(
                    topic = copy.name,
                    setting,
                    "the cluster does not know a setting of the source"
                );
            }
            changes.push((&copy.name, of_promoted(&copy.properties, &defaults)));
        }
        refused.extend(self.configure(&changes, validate_only).await?);
        Ok(refused)
    }

    async fn configure(
        &self,
        topics: &[(&String, Changes<'_>)],
        validate_only: bool,
    ) -> Result<BTreeMap<String, ApiError>, ApiError> {
        if topics.is_empty() {
            return Ok(BTreeMap::new());
        }
        let config = |(name, value): (&&str, &Option<&str>)| {
            let config = AlterableConfig::default().with_name(text(name)).with_value(value.map(text));
            config.with_config_operation(if value.is_some() { SET } else { DELETE })
        };
        let resource = |(topic, changes): &(&String, Changes)| {
            AlterConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(text(topic))
                .with_configs(changes.iter().map(config).collect())
        };
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(topics.iter().map(resource).collect())
            .with_validate_only(validate_only);
        let code = |response: &IncrementalAlterConfigsResponse| {
            code(response.responses.iter().map(|one| one.error_code))
        };
        let response = self.member.call(&request, code).await.map_err(|error| unavailable(&error))?;
        let failed = response.responses.iter().filter(|one| one.error_code != 0);
        Ok(failed
            .map(|one| (one.resource_name.to_string(), refused(one.error_code, one.error_message.as_deref())))
            .collect())
    }

    /// Returns the copies whose restored settings a broker does not know yet. All configs of a topic change at once.
    pub(crate) async fn unrestored_at(
        &self,
        node: i32,
        copies: &[&CopyRecord],
    ) -> Result<Vec<String>, ApiError> {
        let resource = |copy: &&CopyRecord| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(text(&copy.name))
                .with_configuration_keys(Some(vec![text(MAX_MESSAGE_BYTES)]))
        };
        let request = DescribeConfigsRequest::default().with_resources(copies.iter().map(resource).collect());
        let response = self.peers.ask(node, &request).await?;
        let limits = response.results.iter();
        let limits: BTreeMap<&str, &str> = limits
            .filter_map(|one| Some((one.resource_name.as_str(), one.configs.first()?.value.as_deref()?)))
            .collect();
        let is_restored = |copy: &CopyRecord| {
            limits.get(copy.name.as_str()).is_some_and(|limit| {
                !OF_COPIES.contains(&(MAX_MESSAGE_BYTES, limit))
                    || *limit == values::text(&copy.properties, MAX_MESSAGE_BYTES)
            })
        };
        Ok(copies.iter().filter(|copy| !is_restored(copy)).map(|copy| copy.name.clone()).collect())
    }
}
