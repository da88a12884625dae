//! Deletes topics of the target, unless they have changed since they were examined.

use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterError, Permit, TopicInfo, Topics};
use verbatim_mirror::direct::STATE_TOPIC;
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::delete_topics_request::DeleteTopicState;
use verbatim_protocol::messages::metadata_response::MetadataResponseTopic;
use verbatim_protocol::messages::{DeleteTopicsRequest, MetadataRequest, TopicName};
use verbatim_switch::Ignored as _;

use super::clusters::Client;
use super::roles::{AsFound, Role};
use crate::offsets::{Ends, ends};

/// The time limit for the controller, as sent in requests.
const TIMEOUT_MS: i32 = 30_000;
/// The first version of DeleteTopics with topic ids.
const WITH_IDS: i16 = 6;
/// TOPIC_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED, POLICY_VIOLATION and TOPIC_DELETION_DISABLED.
const FORBIDDEN: [i16; 4] = [29, 31, 44, 73];
/// The time in which all brokers learn of a deletion, and the pause between two questions.
const SPREAD_MAX: Duration = Duration::from_secs(30);
const SPREAD_PAUSE: Duration = Duration::from_millis(50);

/// The final response of a cluster that keeps a topic.
#[derive(Debug, thiserror::Error)]
#[error("{cluster} does not delete topic {topic}: {why}; allow this, and repeat the command")]
pub(super) struct Refused {
    cluster: String,
    topic: String,
    why: String,
}

/// The right to delete topics while they have their roles and these ends.
#[derive(Debug)]
struct DeletionPermit {
    cluster: Cluster,
    found: Option<AsFound>,
    names: Vec<String>,
    ends: Ends,
}

impl Permit for DeletionPermit {
    fn check(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async {
            if let Some(found) = &self.found {
                found.check().await?;
            }
            let listed = self.cluster.topics(Topics::Named(&self.names)).await?;
            match ends(&self.cluster, &listed)
                .await?
                .into_iter()
                .find(|(of, end)| self.ends.get(of) != Some(end))
            {
                Some((partition, _)) => Err(ClusterError::withheld(format!(
                    "nothing was deleted: {partition} is still written to; stop its producers, and repeat the command"
                ))),
                None => Ok(()),
            }
        })
    }
}

/// Deletes these topics if they still have these ends. Exact copies need none, because only mirrors can write to them.
pub(super) async fn delete_topics(found: &AsFound, ends: &Ends) -> anyhow::Result<()> {
    let target = &found.clusters.target;
    let topics: Vec<TopicInfo> = found.topics.iter().filter_map(|topic| topic.target.clone()).collect();
    let names = found
        .topics
        .iter()
        .filter(|topic| topic.role != Role::ExactCopy)
        .map(|topic| topic.name().to_owned())
        .collect();
    delete(
        target,
        &topics,
        DeletionPermit {
            cluster: target.cluster.clone(),
            found: Some(found.clone()),
            names,
            ends: ends.clone(),
        },
    )
    .await
}

/// Deletes the state topic if it is empty. After any direct copy it keeps records, from which paused commands learn
/// that the copy has ended.
pub(super) async fn delete_state_topic(target: &Client) -> anyhow::Result<()> {
    if !target.with_address(target.copies.is_unused().await)? {
        return Ok(());
    }
    let names = vec![STATE_TOPIC.to_owned()];
    let listed = target.with_address(target.cluster.topics(Topics::Named(&names)).await)?;
    let ends = target.with_address(ends(&target.cluster, &listed).await)?;
    if target.with_address(target.copies.is_unused().await)? {
        delete(target, &listed, DeletionPermit { cluster: target.cluster.clone(), found: None, names, ends })
            .await?;
        // A group without members and offsets also expires by itself.
        if let Ok(node) = target.cluster.coordinator(STATE_TOPIC).await {
            target
                .cluster
                .delete_group(node, STATE_TOPIC)
                .await
                .ignored("the group of the mirror is left to expire");
        }
    }
    Ok(())
}

/// Deletes topics, by id where possible, so that a new topic with the same name is safe. Waits until no broker lists
/// them.
async fn delete(target: &Client, topics: &[TopicInfo], permit: DeletionPermit) -> anyhow::Result<()> {
    let Some(any) = target.with_address(target.cluster.brokers().await)?.pop().filter(|_| !topics.is_empty())
    else {
        return Ok(());
    };
    let version = target.with_address(target.cluster.version_of(any.id, ApiKey::DeleteTopics).await)?;
    let name = |topic: &TopicInfo| TopicName(topic.name.clone().into());
    let state = |topic: &TopicInfo| {
        DeleteTopicState::default().with_topic_id(topic.id).with_name(topic.id.is_nil().then(|| name(topic)))
    };
    let request = match DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS) {
        request if version < WITH_IDS => request.with_topic_names(topics.iter().map(name).collect()),
        request => request.with_topics(topics.iter().map(state).collect()),
    };
    let response = target.with_address(target.cluster.with_permit(permit).mutate(&request).await)?;
    let gone = [0, ErrorCode::UnknownTopicOrPartition.number(), ErrorCode::UnknownTopicId.number()];
    if let Some(refused) = response.responses.into_iter().find(|one| !gone.contains(&one.error_code)) {
        let name = refused
            .name
            .or_else(|| topics.iter().find(|topic| topic.id == refused.topic_id).map(name))
            .unwrap_or_default();
        ensure!(
            FORBIDDEN.contains(&refused.error_code),
            "{} has not confirmed the deletion of {}: {}; repeat the command",
            target.address(),
            *name,
            describe(refused.error_code)
        );
        bail!(Refused {
            cluster: target.address().to_owned(),
            topic: name.to_string(),
            why: describe(refused.error_code)
        });
    }
    await_absence(&target.cluster, topics).await;
    Ok(())
}

/// Waits until no broker that answers lists one of these topics. A gateway or a mirror may use their names again at once.
async fn await_absence(cluster: &Cluster, topics: &[TopicInfo]) {
    let is_deleted = &|listed: &MetadataResponseTopic| {
        let mut named = topics
            .iter()
            .filter(|topic| listed.name.as_ref().is_some_and(|name| name.as_str() == topic.name));
        named.any(|topic| listed.topic_id.is_nil() || listed.topic_id == topic.id)
    };
    let request = &MetadataRequest::default().with_topics(None);
    let mut asked = Vec::new();
    for broker in cluster.brokers().await.unwrap_or_default() {
        asked.push(async move {
            while let Ok(response) = cluster.call_broker(broker.id, "Metadata", 1, request, |_| 0).await {
                if !response.topics.iter().any(is_deleted) {
                    return;
                }
                sleep(SPREAD_PAUSE).await;
            }
        });
    }
    timeout(SPREAD_MAX, join_all(asked)).await.ignored("a broker still lists a deleted topic");
}
