//! Asks a host to promote a topic.

use anyhow::Context as _;
use verbatim::wire::error::ErrorCode;
use verbatim::wire::messages::IncrementalAlterConfigsRequest;
use verbatim::wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim::wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use verbatim::wire::promotion::{
    ABORT, BEHIND, HAND_OVER, MISSING_RECORDS, Obstacle, SourceActivity, UNRESPONSIVE_BROKERS,
};
use verbatim::wire::protocol::StrBytes;
use verbatim::wire::topic_properties::{EXACT, PROMOTION};

use super::super::connect::check;
use super::super::topic::TOPIC_RESOURCE;
use super::select::Selected;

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

/// The risks that the operator accepts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Accepted {
    pub(super) aborts: bool,
    pub(super) missing_records: bool,
    pub(super) unresponsive_brokers: bool,
}

/// The result for a topic.
#[derive(Clone, Debug)]
pub(super) enum Outcome {
    Done(&'static str),
    Refused(Refusal),
    /// The topic was refused, but the command tries again.
    Waits(Refusal),
    /// The host is handing the topic over to the stock brokers, and has reached this step.
    Runs(String),
}

#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub(super) text: String,
    pub(super) tokens: Vec<&'static str>,
    /// True if a running mirror can remove the cause.
    pub(super) may_pass: bool,
}

/// Promotes a topic, or only checks whether this is possible. Also returns what the host knows about its source.
pub(super) async fn promote(
    (topic, selected): (&str, &Selected),
    accepted: Accepted,
    only_check: bool,
) -> anyhow::Result<(Outcome, Option<SourceActivity>)> {
    let answer = send(topic, selected, accepted, only_check).await?;
    let limited = |text: &str| text.chars().take(REASON_CHARS_MAX).collect::<String>();
    if answer.error_code == ErrorCode::ReassignmentInProgress.number() {
        return Ok((Outcome::Runs(limited(answer.error_message.as_deref().unwrap_or_default())), None));
    }
    let Err(refused) = check(answer.error_code, answer.error_message.as_ref()) else {
        let result = match (selected.is_copy(), only_check) {
            (false, _) => "already normal",
            (true, true) => "can be promoted",
            (true, false) => "promoted",
        };
        return Ok((Outcome::Done(result), SourceActivity::of(&answer)));
    };
    let obstacles = Obstacle::all_in(&refused.to_string());
    let may_pass = if obstacles.is_empty() && answer.error_code == ErrorCode::PolicyViolation.number() {
        // Hosts of earlier releases send no tokens. A mirror can resolve every obstacle that an operator could accept.
        let all = Accepted { aborts: true, missing_records: true, unresponsive_brokers: true };
        send(topic, selected, all, true).await?.error_code == 0
    } else {
        !obstacles.is_empty() && obstacles.iter().all(|obstacle| obstacle.may_pass())
    };
    let text = with_options(limited(&refused.to_string()), &obstacles);
    Ok((
        Outcome::Refused(Refusal {
            text,
            tokens: obstacles.into_iter().map(Obstacle::name).collect(),
            may_pass,
        }),
        None,
    ))
}

/// Replaces the values of the property in a message with the options that set them.
fn with_options(text: String, obstacles: &[Obstacle]) -> String {
    let behind = match obstacles {
        [] => "--force",
        [Obstacle::UnresponsiveBroker] => "--allow-unresponsive-brokers or --force",
        _ => ALLOW_MISSING,
    };
    text.replace(&format!("{PROMOTION}={BEHIND}"), behind)
        .replace(&format!("{PROMOTION}={ABORT}"), "--open-transactions abort")
}

async fn send(
    topic: &str,
    selected: &Selected,
    accepted: Accepted,
    only_check: bool,
) -> anyhow::Result<AlterConfigsResourceResponse> {
    let Selected { host, properties, is_in_cluster, .. } = selected;
    let config = |name: &'static str, value: Option<String>| {
        AlterableConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_config_operation(if value.is_some() { SET } else { DELETE })
            .with_value(value.map(StrBytes::from_string))
    };
    // This has no effect on a normal topic, unless its promotion was interrupted: then it completes it.
    let mut configs = vec![config(EXACT, None)];
    if selected.is_copy() || *is_in_cluster {
        configs
            .push(config(PROMOTION, Some(accepted.words(*is_in_cluster)).filter(|words| !words.is_empty())));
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
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(StrBytes::from_string(topic.to_owned()))
        .with_configs(configs);
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(only_check);
    host.call(&request).await?.responses.pop().context("the broker's answer names no topic")
}

impl Accepted {
    /// Returns the value of the property. Where possible, it has only words that hosts of all releases know.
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
