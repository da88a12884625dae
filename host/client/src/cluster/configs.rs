//! Reads the effective settings of many topics, and single settings of brokers.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::in_cluster::RecordedCopy;
use verbatim_protocol::messages::create_topics_response::CreatableTopicConfigs;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use verbatim_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use verbatim_protocol::protocol::StrBytes;

use super::ask::{self, NOT_ANSWERED, SET_BY_TOPIC};
use super::{Cluster, ClusterError};
use crate::BoxFuture;

/// The maximum number of topics in one request, and of requests in flight.
const TOPICS_MAX: usize = 100;
const REQUESTS_MAX: usize = 10;
/// The resource type of brokers in DescribeConfigs.
const BROKER: i8 = 4;

/// The effective value of a topic's setting.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Setting {
    /// The value; `None` if the cluster hides it.
    pub value: Option<String>,
    /// True if the topic overrides the default.
    pub is_override: bool,
    /// The value without the override, if the cluster reports it.
    pub default: Option<String>,
}

/// All settings of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicSettings {
    /// The settings by name.
    pub all: BTreeMap<String, Setting>,
    /// The record of the topic if a Verbatim host in a cluster has answered, and the topic is or was a copy.
    pub recorded: Option<RecordedCopy>,
}

impl Setting {
    /// Creates a setting with its override, if there is one, and its default.
    pub fn new(own: Option<&str>, default: Option<&str>) -> Self {
        Self {
            value: own.or(default).map(str::to_owned),
            is_override: own.is_some(),
            default: default.map(str::to_owned),
        }
    }

    fn of(found: DescribeConfigsResourceResult) -> (String, Self) {
        let value = found.value.map(|value| value.to_string());
        let is_override = found.config_source == SET_BY_TOPIC;
        let synonym = found.synonyms.into_iter().find(|synonym| synonym.source != SET_BY_TOPIC);
        let default =
            if is_override { synonym.and_then(|one| Some(one.value?.to_string())) } else { value.clone() };
        (found.name.to_string(), Self { value, is_override, default })
    }
}

impl TopicSettings {
    /// Returns the effective value of a setting.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.all.get(name)?.value.as_deref()
    }

    /// Reads the settings in a response to CreateTopics.
    pub fn of_created(configs: Vec<CreatableTopicConfigs>) -> Self {
        let setting = |one: CreatableTopicConfigs| {
            let value = one.value.as_deref();
            let is_override = one.config_source == SET_BY_TOPIC;
            let setting = if is_override { Setting::new(value, None) } else { Setting::new(None, value) };
            (one.name.to_string(), setting)
        };
        Self { all: configs.into_iter().map(setting).collect(), recorded: None }
    }

    fn of(topic: &str, result: Option<DescribeConfigsResult>) -> Result<Self, ClusterError> {
        let refused =
            |code| ClusterError::Refused { what: format!("DescribeConfigs of topic {topic}"), code };
        let result = result.ok_or_else(|| refused(NOT_ANSWERED))?;
        match result.error_code {
            0 => Ok(Self {
                recorded: RecordedCopy::of(&result),
                all: result.configs.into_iter().map(Setting::of).collect(),
            }),
            code if code == ErrorCode::UnknownTopicOrPartition.number() => {
                Err(ClusterError::Unknown(format!("topic {topic}")))
            }
            code => Err(refused(code)),
        }
    }
}

/// The settings of topics by name. An error of one topic does not affect the others.
pub(super) type ByTopic = BTreeMap<String, Result<TopicSettings, ClusterError>>;

pub(super) fn by_topic(topics: &[&str], response: DescribeConfigsResponse) -> ByTopic {
    let mut results: BTreeMap<String, _> =
        response.results.into_iter().map(|result| (result.resource_name.to_string(), result)).collect();
    let of = |topic: &&str| ((*topic).to_owned(), TopicSettings::of(topic, results.remove(*topic)));
    topics.iter().map(of).collect()
}

impl Cluster {
    /// Requests the settings of these topics from one broker, or from any.
    ///
    /// # Errors
    /// As [`Cluster::call_broker`].
    pub fn settings<'a>(
        &'a self,
        node: Option<i32>,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<ByTopic, ClusterError>> {
        Box::pin(async move {
            let mut all = ByTopic::new();
            for topics in topics.chunks(TOPICS_MAX * REQUESTS_MAX) {
                let asked = topics.chunks(TOPICS_MAX).map(|topics| self.some_settings(node, topics));
                all.extend(try_join_all(Vec::from_iter(asked)).await?.into_iter().flatten());
            }
            Ok(all)
        })
    }

    async fn some_settings(&self, node: Option<i32>, topics: &[&str]) -> Result<ByTopic, ClusterError> {
        let what = "DescribeConfigs";
        let request = ask::describe_configs(topics, None).with_include_synonyms(true);
        let response = match node {
            Some(node) => self.call_broker(node, what, 1, &request, |_| 0).await?,
            None => self.call_any(what, 1, &request, |_| 0).await?,
        };
        Ok(by_topic(topics, response))
    }

    /// Returns a setting of a broker, or `None` if the broker does not have it or this user may not read it.
    ///
    /// # Errors
    /// As [`Cluster::call_broker`].
    pub fn broker_setting(
        &self,
        node: i32,
        name: &'static str,
    ) -> BoxFuture<'_, Result<Option<String>, ClusterError>> {
        Box::pin(async move {
            let resource = DescribeConfigsResource::default()
                .with_resource_type(BROKER)
                .with_resource_name(StrBytes::from_string(node.to_string()))
                .with_configuration_keys(Some(vec![StrBytes::from_static_str(name)]));
            let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
            let response = self.call_broker(node, "DescribeConfigs of a broker", 1, &request, |_| 0).await?;
            let mut configs = response.results.into_iter().flat_map(|result| result.configs);
            Ok(configs.find(|one| one.name.as_str() == name).and_then(|one| Some(one.value?.to_string())))
        })
    }
}
