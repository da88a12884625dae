//! The settings of copies on stock brokers, before and after a promotion.

use std::collections::BTreeMap;

use verbatim_metadata::Image;
use verbatim_wire::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_wire::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};

use super::placement::{code, refused, text, unavailable};
use super::{Cluster, CopyRecord};
use crate::catalogue::properties;
use crate::catalogue::settings::{self, Values};
use crate::errors::ApiError;

const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
/// The settings of a copy on stock brokers. They must neither delete nor compact data that its source still has, and clients
/// must not be able to write while a stock broker leads the partition: 78 bytes are enough for transaction markers, which
/// every broker accepts, but not for a batch with a value of more than a few bytes.
const OF_COPIES: [(&str, &str); 4] = [
    ("cleanup.policy", "delete"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    (MAX_MESSAGE_BYTES, "78"),
];
/// The properties of the source that stock brokers apply to a copy.
const SHARED: [&str; 2] = ["min.insync.replicas", "segment.bytes"];

/// The resource type of topics, and the operations of IncrementalAlterConfigs.
const TOPIC_RESOURCE: i8 = 2;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// New values of a topic's settings. `None` restores the default.
type Changes<'a> = BTreeMap<&'a str, Option<&'a str>>;

/// Returns true if a topic has all settings that hosts give to copies.
pub(crate) fn has_settings_of_copies(image: &Image, topic: &str) -> bool {
    OF_COPIES.iter().all(|(name, value)| image.topic_setting(topic, name) == Some(value))
}

/// Returns the settings of a new copy with these properties.
pub(super) fn of_copy(values: &Values) -> Vec<(&str, &str)> {
    let shared = SHARED.iter().filter_map(|name| Some((*name, values.get(*name)?.as_str())));
    OF_COPIES.into_iter().chain(shared).collect()
}

/// Returns the settings of a promoted topic. Those that delete data do not depend on the cluster's defaults: a copy lacks them
/// only if its source has Kafka's.
fn of_promoted(values: &Values) -> Changes<'_> {
    let copied = values.keys().map(String::as_str);
    let copied = copied.filter(|name| !properties::is_own(name) && !SHARED.contains(name));
    let names = copied.chain(OF_COPIES.map(|(name, _)| name));
    let is_compacted = settings::text(values, "cleanup.policy").contains("compact");
    let names = names.chain(is_compacted.then_some("delete.retention.ms"));
    let is_set = |name: &str| name != MAX_MESSAGE_BYTES || values.contains_key(name);
    names.map(|name| (name, is_set(name).then(|| settings::text(values, name)))).collect()
}

impl Cluster {
    /// Changes the properties of a copy that stock brokers apply as well.
    pub(super) async fn share_settings(&self, before: &CopyRecord, values: &Values) -> Result<(), ApiError> {
        let changed = SHARED.into_iter().filter(|name| before.properties.get(*name) != values.get(*name));
        let changes: Changes = changed.map(|name| (name, values.get(name).map(String::as_str))).collect();
        if changes.is_empty() {
            return Ok(());
        }
        let refused = self.configure(&[(&before.name, changes)], false).await?;
        refused.into_values().next().map_or(Ok(()), Err)
    }

    /// Gives copies the settings of their sources. Returns the topics that the controller refuses.
    pub(crate) async fn restore_settings(
        &self,
        copies: &[&CopyRecord],
        validate_only: bool,
    ) -> Result<BTreeMap<String, ApiError>, ApiError> {
        let changes: Vec<_> = copies.iter().map(|copy| (&copy.name, of_promoted(&copy.properties))).collect();
        self.configure(&changes, validate_only).await
    }

    async fn configure(
        &self,
        topics: &[(&String, Changes<'_>)],
        validate_only: bool,
    ) -> Result<BTreeMap<String, ApiError>, ApiError> {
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
        let code = |answer: &IncrementalAlterConfigsResponse| {
            code(answer.responses.iter().map(|one| one.error_code))
        };
        let answer = self.member.call(&request, code).await.map_err(|error| unavailable(&error))?;
        let failed = answer.responses.iter().filter(|one| one.error_code != 0);
        Ok(failed
            .map(|one| (one.resource_name.to_string(), refused(one.error_code, one.error_message.as_deref())))
            .collect())
    }

    /// Returns the copies whose restored settings a broker does not know yet. All settings of a topic change at once.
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
        let answer = self.peers.ask(node, &request).await?;
        let limits = answer.results.iter();
        let limits: BTreeMap<&str, &str> = limits
            .filter_map(|one| Some((one.resource_name.as_str(), one.configs.first()?.value.as_deref()?)))
            .collect();
        let is_restored = |copy: &CopyRecord| {
            limits.get(copy.name.as_str()).is_some_and(|limit| {
                !OF_COPIES.contains(&(MAX_MESSAGE_BYTES, limit))
                    || *limit == settings::text(&copy.properties, MAX_MESSAGE_BYTES)
            })
        };
        Ok(copies.iter().filter(|copy| !is_restored(copy)).map(|copy| copy.name.clone()).collect())
    }
}
