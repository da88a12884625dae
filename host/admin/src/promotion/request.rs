//! Asks a host to promote topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use verbatim_net::client::Connection;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::IncrementalAlterConfigsRequest;
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use verbatim_protocol::promotion::{
    ABORT, BEHIND, HAND_OVER, MISSING_RECORDS, Obstacle, SourceActivity, UNRESPONSIVE_BROKERS,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::topic_properties::{EXACT, PROMOTION};

use super::select::Selected;
use crate::connect::{TOPIC_RESOURCE, check};
use crate::patience::is_temporary;

const COMPRESSION: &str = "compression.type";
const SEGMENT_BYTES: &str = "segment.bytes";
/// The smallest segment of a normal topic.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// The maximum length of a broker's reason.
const REASON_CHARS_MAX: usize = 4_000;
/// The options that accept missing records.
pub(super) const ALLOW_MISSING: &str = "--allow-missing-records or --force";

/// The risks that the operator accepts. By default, there are none.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Accepted {
    /// True to abort open transactions.
    pub aborts: bool,
    /// Accepts copies that may lack something, or whose source still grows.
    pub missing_records: bool,
    /// Accepts direct copies with fillers, with records of other clients, or with records at wrong offsets.
    pub wrong_records: bool,
    /// Accepts direct copies that keep other configs than their final ones, because the target does not store these.
    pub other_configs: bool,
    /// Accepts that a broker which does not answer may assign copied producer ids.
    pub unresponsive_brokers: bool,
}

/// The result for a topic.
#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Done(&'static str),
    Refused(Refusal),
    /// The topic was refused, but the command tries again.
    Waits(Refusal),
    /// The host is handing the topic over to the stock brokers, and has reached this step. Or the promotion of a direct copy
    /// has stopped halfway for this reason.
    Runs(String),
}

#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub(super) text: String,
    pub(super) tokens: Vec<&'static str>,
    /// True if a running mirror can remove the cause.
    pub(super) may_pass: bool,
}

/// The response of a host about one topic.
pub(super) struct Response {
    pub(super) outcome: Outcome,
    /// The host's knowledge about the source.
    pub(super) activity: Option<SourceActivity>,
    /// True for a refusal with a retriable error.
    pub(super) is_temporary: bool,
}

/// One request to a host.
pub(super) struct Request {
    pub(super) host: Arc<Connection>,
    pub(super) is_in_cluster: bool,
    pub(super) topics: Vec<(String, Selected)>,
    pub(super) accepted: Accepted,
    pub(super) only_check: bool,
}

impl Request {
    /// Promotes the topics, or only checks whether this is possible. Returns a response for each one, in order.
    pub(super) async fn send(&self) -> anyhow::Result<Vec<Response>> {
        let mut results = self.call(&self.topics, self.accepted, self.only_check).await?;
        let mut responses = Vec::new();
        for topic in &self.topics {
            let result = results.remove(&topic.0).context("the broker's response omits a topic")?;
            responses.push(self.response(topic, result).await?);
        }
        Ok(responses)
    }

    async fn response(
        &self,
        topic: &(String, Selected),
        result: AlterConfigsResourceResponse,
    ) -> anyhow::Result<Response> {
        let limited = |text: &str| text.chars().take(REASON_CHARS_MAX).collect::<String>();
        let response =
            |outcome| Response { outcome, activity: SourceActivity::of(&result), is_temporary: false };
        if result.error_code == ErrorCode::ReassignmentInProgress.number() {
            return Ok(response(Outcome::Runs(limited(result.error_message.as_deref().unwrap_or_default()))));
        }
        let Err(refused) = check(result.error_code, result.error_message.as_ref()) else {
            return Ok(response(Outcome::Done(match (topic.1.is_copy(), self.only_check) {
                (false, _) => "already normal",
                (true, true) => "can be promoted",
                (true, false) => "promoted",
            })));
        };
        let obstacles = Obstacle::all_in(&refused.to_string());
        let may_pass = if obstacles.is_empty() && result.error_code == ErrorCode::PolicyViolation.number() {
            // Hosts of earlier releases send no tokens. A mirror can resolve every obstacle that an operator could accept.
            let all =
                Accepted { aborts: true, missing_records: true, unresponsive_brokers: true, ..self.accepted };
            self.call(std::slice::from_ref(topic), all, true).await?.values().any(|one| one.error_code == 0)
        } else {
            !obstacles.is_empty() && obstacles.iter().all(|obstacle| obstacle.may_pass())
        };
        let text = with_options(limited(&refused.to_string()), &obstacles);
        let refusal = Refusal { text, tokens: obstacles.into_iter().map(Obstacle::name).collect(), may_pass };
        Ok(Response { is_temporary: is_temporary(&refused), ..response(Outcome::Refused(refusal)) })
    }

    async fn call(
        &self,
        topics: &[(String, Selected)],
        accepted: Accepted,
        only_check: bool,
    ) -> anyhow::Result<BTreeMap<String, AlterConfigsResourceResponse>> {
        let resources =
            topics.iter().map(|(name, selected)| resource(name, selected, accepted, self.is_in_cluster));
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.collect())
            .with_validate_only(only_check);
        let results = self.host.call(&request).await?.responses;
        Ok(results.into_iter().map(|result| (result.resource_name.to_string(), result)).collect())
    }
}

/// Replaces the values of the config in a message with the options that set them.
fn with_options(text: String, obstacles: &[Obstacle]) -> String {
    let behind = match obstacles {
        [] => "--force",
        [Obstacle::UnresponsiveBroker] => "--allow-unresponsive-brokers or --force",
        _ => ALLOW_MISSING,
    };
    text.replace(&format!("{PROMOTION}={BEHIND}"), behind)
        .replace(&format!("{PROMOTION}={ABORT}"), "--open-transactions abort")
}

fn resource(
    topic: &str,
    selected: &Selected,
    accepted: Accepted,
    is_in_cluster: bool,
) -> AlterConfigsResource {
    let properties = &selected.properties;
    let config = |name: &'static str, value: Option<String>| {
        AlterableConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.map(StrBytes::from_string))
    };
    // This has no effect on a normal topic, unless its promotion was interrupted: then it completes it.
    let mut configs = vec![config(EXACT, None)];
    if selected.is_copy() || is_in_cluster {
        configs
            .push(config(PROMOTION, Some(accepted.words(is_in_cluster)).filter(|words| !words.is_empty())));
    }
    if selected.is_copy() && !is_in_cluster {
        // A copy may have settings of its source that a normal topic of a host refuses.
        configs.extend(properties.contains_key(COMPRESSION).then(|| config(COMPRESSION, None)));
        let is_small = properties
            .get(SEGMENT_BYTES)
            .and_then(|bytes| bytes.parse().ok())
            .is_some_and(|bytes: u64| bytes < SEGMENT_BYTES_MIN);
        configs.extend(is_small.then(|| config(SEGMENT_BYTES, Some(SEGMENT_BYTES_MIN.to_string()))));
    }
    AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(StrBytes::from_string(topic.to_owned()))
        .with_configs(configs)
}

impl Accepted {
    /// Returns the value of the config. Where possible, it has only words that hosts of all releases know.
    fn words(self, is_in_cluster: bool) -> String {
        let behind = match (self.missing_records, self.unresponsive_brokers) {
            (true, false) if is_in_cluster => Some(MISSING_RECORDS),
            (false, true) if is_in_cluster => Some(UNRESPONSIVE_BROKERS),
            (is_behind, _) => is_behind.then_some(BEHIND),
        };
        let words = [is_in_cluster.then_some(HAND_OVER), self.aborts.then_some(ABORT), behind];
        words.into_iter().flatten().collect::<Vec<_>>().join(",")
    }
}
