//! The known topics of a connection, shared by the checks of their partitions.
//!
//! Metadata returns all partitions of a topic. With ten thousand partitions, separate requests would return a
//! hundred million entries. Therefore concurrent checks of a topic share one response for [`SHARED_FOR`].
//! Errors are not shared, and a check that detects an outdated response sends a new request.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use uuid::Uuid;
use verbatim_net::client::Connection;
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::metadata_response::MetadataResponseTopic;
use verbatim_protocol::messages::{DescribeConfigsRequest, MetadataRequest};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::topic_properties::EXACT;

use super::{Stop, call, missing, name, not_exact, refused};
use crate::exact_producer::write::Target;

/// The time for which partitions of a topic share a response.
const SHARED_FOR: Duration = Duration::from_secs(1);
const TOPIC_RESOURCE: i8 = 2;

/// An exact topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exact {
    pub(super) id: Uuid,
    /// The time of the request.
    pub(super) at: Instant,
}

/// The known topics of a connection. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Topics(Arc<Mutex<HashMap<String, Slot>>>);

/// Locked during a request, so that other checks wait for the response.
type Slot = Arc<tokio::sync::Mutex<Option<Received>>>;

#[derive(Debug)]
struct Received {
    exact: Exact,
    /// The partitions without an error, in ascending order.
    partitions: Vec<i32>,
}

impl Topics {
    /// Verifies that the partition exists and its topic is exact, with a response after `after` or a shared
    /// one.
    pub(super) async fn exact(
        &self,
        connection: &Connection,
        target: &Target,
        after: Option<Instant>,
    ) -> Result<Exact, Stop> {
        let slot = self.slot(&target.topic);
        let mut reported = slot.lock().await;
        let may_be_shared = |reported: &&Received| match after {
            Some(after) => reported.exact.at > after,
            None => reported.exact.at.elapsed() < SHARED_FOR,
        };
        let shared = reported.as_ref().filter(may_be_shared);
        if let Some(shared) =
            shared.filter(|reported| reported.partitions.binary_search(&target.partition).is_ok())
        {
            return Ok(shared.exact);
        }
        let at = Instant::now();
        let topic = exists(connection, target).await?;
        is_exact(connection, target).await?;
        let whole = topic.partitions.iter().filter(|partition| partition.error_code == 0);
        let mut partitions: Vec<i32> = whole.map(|partition| partition.partition_index).collect();
        partitions.sort_unstable();
        let exact = Exact { id: topic.topic_id, at };
        *reported = Some(Received { exact, partitions });
        Ok(exact)
    }

    fn slot(&self, topic: &str) -> Slot {
        let mut topics = self.0.lock();
        Arc::clone(topics.entry(topic.to_owned()).or_default())
    }
}

async fn exists(connection: &Connection, target: &Target) -> Result<MetadataResponseTopic, Stop> {
    let topic = MetadataRequestTopic::default().with_name(Some(name(target)));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    let response = call(connection, &request).await?;
    let topic = response.topics.into_iter().find(|topic| topic.name.as_ref() == Some(&name(target)));
    let topic = topic.ok_or_else(|| missing(format!("no topic {} in Metadata", target.topic)))?;
    refused(topic.error_code, || format!("topic {}: {}", target.topic, describe(topic.error_code)))?;
    let partition = topic.partitions.iter().find(|partition| partition.partition_index == target.partition);
    let partition = partition.ok_or_else(|| {
        let count = topic.partitions.len();
        missing(format!("topic {} has {count} partitions, partition={}", target.topic, target.partition))
    })?;
    let code = partition.error_code;
    refused(code, || format!("{}-{}: {}", target.topic, target.partition, describe(code)))?;
    Ok(topic)
}

async fn is_exact(connection: &Connection, target: &Target) -> Result<(), Stop> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(StrBytes::from_string(target.topic.clone()))
        .with_configuration_keys(Some(vec![StrBytes::from_static_str(EXACT)]));
    let response =
        call(connection, &DescribeConfigsRequest::default().with_resources(vec![resource])).await?;
    let result = response.results.first();
    let result = result.ok_or_else(|| not_exact("DescribeConfigs does not return the topic".to_owned()))?;
    let text = result.error_message.as_ref().map(StrBytes::to_string).unwrap_or_default();
    refused(result.error_code, || text)?;
    let value = result.configs.iter().find(|config| config.name.as_str() == EXACT);
    match value.and_then(|config| config.value.as_deref()) {
        Some("true") => Ok(()),
        Some(other) => Err(not_exact(format!("topic {} has {EXACT}={other}", target.topic))),
        None => Err(not_exact(format!("topic {} has no config {EXACT}", target.topic))),
    }
}
