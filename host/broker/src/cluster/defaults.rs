//! The values that stock brokers apply to a topic without configs of its own.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::DescribeConfigsRequest;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::placement::text;
use super::{Cluster, CopyRecord};
use crate::catalogue::properties::Property;
use crate::errors::ApiError;

/// The source of a value that is set on the topic itself.
const SET_ON_TOPIC: i8 = 1;

/// The defaults of all running stock brokers for a topic.
#[derive(Clone, Debug, Default)]
pub(super) struct Defaults {
    /// The configs that each answering broker knows, with their defaults as far as its response shows them.
    brokers: Vec<BTreeMap<String, Option<String>>>,
    /// Whether a broker has not answered.
    is_incomplete: bool,
}

impl Defaults {
    /// Returns true if all brokers have this config. Earlier versions lack some.
    pub(super) fn knows(&self, name: &str) -> bool {
        self.brokers.iter().all(|known| known.contains_key(name))
    }

    /// Returns true if this is certainly the default of all brokers.
    pub(super) fn is(&self, name: &str, value: &str) -> bool {
        !self.is_incomplete
            && self.brokers.iter().all(|known| known.get(name).and_then(Option::as_deref) == Some(value))
    }
}

impl Cluster {
    /// Asks all running stock brokers for their defaults of these configs. Returns them in the order of the copies.
    ///
    /// The request names the topics, not the brokers, because only then does Kafka convert `log.roll.hours` and the like.
    pub(super) async fn defaults(
        &self,
        copies: &[&CopyRecord],
        names: &[&str],
    ) -> Vec<Result<Defaults, ApiError>> {
        let resource = |copy: &&CopyRecord| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(text(&copy.name))
                .with_configuration_keys(Some(names.iter().map(|name| text(name)).collect()))
        };
        let request = DescribeConfigsRequest::default()
            .with_resources(copies.iter().map(resource).collect())
            .with_include_synonyms(true);
        let mut all = vec![Defaults::default(); copies.len()];
        for response in
            join_all(self.peers.nodes().into_iter().map(|node| self.peers.ask(node, &request))).await
        {
            // A broker that has just stopped must not prevent a promotion. All configs are then set explicitly.
            let results = response.map(|response| response.results).unwrap_or_default();
            for (copy, defaults) in copies.iter().zip(&mut all) {
                let result = results.iter().find(|one| one.resource_name.as_str() == copy.name);
                match result.filter(|one| one.error_code == 0 && !one.configs.is_empty()) {
                    Some(one) => defaults.brokers.push(one.configs.iter().map(default_of).collect()),
                    None => defaults.is_incomplete = true,
                }
            }
        }
        let known = |(copy, defaults): (&&CopyRecord, Defaults)| {
            let text = format!("no stock broker reports its defaults for the topic, topic=`{}`", copy.name);
            let error = ApiError::new(ErrorCode::RequestTimedOut, text);
            if defaults.brokers.is_empty() { Err(error) } else { Ok(defaults) }
        };
        copies.iter().zip(all).map(known).collect()
    }
}

/// Returns the name and the default of a config. If the topic overrides it, the next synonym has the default, unless that has
/// another unit.
fn default_of(config: &DescribeConfigsResourceResult) -> (String, Option<String>) {
    let value = if config.config_source == SET_ON_TOPIC {
        let twin = Property::find(&config.name).map(|property| property.twin);
        let next = config.synonyms.iter().find(|synonym| synonym.source != SET_ON_TOPIC);
        next.filter(|synonym| Some(synonym.name.as_str()) == twin).and_then(|synonym| synonym.value.as_ref())
    } else {
        config.value.as_ref()
    };
    (config.name.to_string(), value.map(ToString::to_string))
}

/// The resource type of topics, and the operations of IncrementalAlterConfigs.
pub(super) const TOPIC_RESOURCE: i8 = 2;
