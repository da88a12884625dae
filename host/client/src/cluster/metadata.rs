//! Requests Metadata, and combines the requests of concurrent callers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;

use super::link::Link;
use super::tries::Fault;
use super::types::{At, ClusterError, NO_LEADER, Partition, PartitionInfo, TopicInfo, Topics};
use super::{Cluster, ask};
use crate::BoxFuture;

/// The first version that does not create the requested topics.
const VERSION_MIN: i16 = 4;
/// The number of epochs that are tried above one that may be outdated. A reassignment begins only a few.
const STALE_EPOCHS_MAX: i32 = 64;

/// Metadata requests. Callers that arrive during a request share the next one.
#[derive(Debug, Default)]
pub(super) struct MetadataRequests {
    /// The number of started requests.
    begun: AtomicU64,
    /// Topics for which callers are waiting.
    wanted: Mutex<BTreeSet<String>>,
    /// Locked by the caller that sends a request. Contains the number of the last failed request and the
    /// cause.
    turn: tokio::sync::Mutex<Option<(u64, String)>>,
}

impl Cluster {
    /// Returns the replication factor of a topic according to the last Metadata response, without a request.
    pub fn replication_factor(&self, topic: &str) -> Option<i16> {
        self.known().replicas(topic).and_then(|replicas| i16::try_from(replicas).ok())
    }

    /// Requests these topics, and returns the errors of all topics that may exist but cannot be described. The response
    /// to [`Topics::All`] omits them, for example if this user lacks the permission.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub fn unreadable_topics<'a>(
        &'a self,
        names: &'a [String],
    ) -> BoxFuture<'a, Result<BTreeMap<String, ClusterError>, ClusterError>> {
        const ABSENT: [ErrorCode; 2] = [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidTopicException];
        Box::pin(self.repeat(format!("{} topics", names.len()), move |_| async move {
            let _turn = self.inner.asked.turn.lock().await;
            if !names.is_empty() {
                self.ask_metadata(Some(names)).await?;
            }
            let known = self.known();
            let errors =
                known.errors().filter(|(_, code)| !ABSENT.iter().any(|absent| absent.number() == *code));
            Ok(errors
                .map(|(name, code)| {
                    (name.clone(), ClusterError::Refused { what: format!("topic {name}"), code })
                })
                .collect())
        }))
    }

    /// Requests topics and returns the cluster's response.
    pub(super) async fn ask_topics(&self, which: Topics<'_>) -> Result<Vec<TopicInfo>, Fault> {
        let names = match which {
            Topics::All => None,
            Topics::Named(names) => Some(names),
        };
        let asked = &self.inner.asked;
        let own = names.unwrap_or_default();
        let before = asked.begun.load(Ordering::SeqCst);
        asked.wanted.lock().extend(own.iter().cloned());
        let _turn = asked.turn.lock().await;
        if !self.known().has_after(names, before) {
            // Yield, so that concurrent callers share this request.
            tokio::task::yield_now().await;
            let mut wanted = std::mem::take(&mut *asked.wanted.lock());
            wanted.extend(own.iter().cloned());
            self.ask_metadata(names.map(|_| Vec::from_iter(wanted)).as_deref()).await?;
        }
        let known = self.known();
        let Some(names) = names else { return Ok(known.all()) };
        let mut topics = Vec::new();
        for name in names.iter().collect::<BTreeSet<_>>() {
            match known.topic(name) {
                Some(Ok(topic)) => topics.push(topic.clone()),
                None | Some(Err(Fault::Unknown(_))) => {}
                Some(Err(fault)) => return Err(fault),
            }
        }
        Ok(topics)
    }

    /// Returns a partition. Requests Metadata if it is unknown or if `refresh` is true.
    pub(super) async fn find(&self, partition: &Partition, refresh: bool) -> Result<PartitionInfo, Fault> {
        if !refresh
            && let Some(Ok(known)) = self.known().partition(partition)
            && known.leader >= 0
        {
            return Ok(known);
        }
        self.refresh(&partition.topic).await?;
        let unanswered = || Fault::Passing("the cluster does not list the partition".to_owned());
        let mut info = self.known().partition(partition).unwrap_or_else(|| Err(unanswered()))?;
        if info.leader_epoch >= 0
            && self.inner.has_stale_epochs.load(Ordering::Relaxed)
            && let Some(epoch) = self.accepted_epoch(partition, info).await
            && epoch > info.leader_epoch
        {
            info.leader_epoch = epoch;
            self.known().raise(&partition.topic, info);
        }
        Ok(info)
    }

    /// Returns the first epoch from the reported one on that the leader does not refuse as outdated, if it accepts it.
    async fn accepted_epoch(&self, partition: &Partition, info: PartitionInfo) -> Option<i32> {
        let link = self.known().node(info.leader).ok()?;
        for epoch in info.leader_epoch..=info.leader_epoch.saturating_add(STALE_EPOCHS_MAX) {
            let request = ask::list_offsets(self, partition, epoch, At::Latest, false);
            match ask::listed(self.ask(&link, 1, &request).await.ok()?, partition) {
                Err(code) if code == ErrorCode::FencedLeaderEpoch.number() => {}
                listed => return listed.ok().map(|_| epoch),
            }
        }
        None
    }

    /// Returns a partition that has a leader, and the leader's link.
    pub(crate) async fn leader(
        &self,
        partition: &Partition,
        refresh: bool,
    ) -> Result<(PartitionInfo, Arc<Link>), Fault> {
        let info = self.find(partition, refresh).await?;
        if info.leader < 0 {
            return Err(Fault::Passing(NO_LEADER.to_owned()));
        }
        Ok((info, self.known().node(info.leader)?))
    }

    /// Requests a topic together with those that other callers wait for, unless a request that started after
    /// this call has already returned it.
    async fn refresh(&self, topic: &str) -> Result<(), Fault> {
        let asked = &self.inner.asked;
        let before = asked.begun.load(Ordering::SeqCst);
        asked.wanted.lock().insert(topic.to_owned());
        let mut turn = asked.turn.lock().await;
        if self.known().reported_after(topic, before) {
            return Ok(());
        }
        if let Some((_, reason)) = turn.as_ref().filter(|(question, _)| *question > before) {
            return Err(Fault::Passing(reason.clone()));
        }
        let mut names = std::mem::take(&mut *asked.wanted.lock());
        names.insert(topic.to_owned());
        let names: Vec<String> = names.into_iter().collect();
        let done = self.ask_metadata(Some(&names)).await;
        if let Err(Fault::Passing(reason)) = &done {
            *turn = Some((asked.begun.load(Ordering::SeqCst), reason.clone()));
        }
        done
    }

    /// Requests these topics, or all. The caller must hold the `turn` lock.
    fn ask_metadata<'a>(&'a self, names: Option<&'a [String]>) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let topic = |name: &String| {
                let name = TopicName(StrBytes::from_string(name.clone()));
                MetadataRequestTopic::default().with_name(Some(name))
            };
            let request = MetadataRequest::default()
                .with_topics(names.map(|names| names.iter().map(topic).collect()))
                .with_allow_auto_topic_creation(false);
            let question = self.inner.asked.begun.fetch_add(1, Ordering::SeqCst).saturating_add(1);
            let response = self.ask_any(VERSION_MIN, &request).await?;
            if response.error_code != 0 {
                return Err(Fault::of_code("Metadata", response.error_code));
            }
            // A broker with ZooKeeper answers like this from its start until the controller has informed it.
            if response.brokers.is_empty() && response.topics.iter().all(|topic| topic.partitions.is_empty())
            {
                return Err(Fault::Passing("the broker does not know its cluster yet".to_owned()));
            }
            self.known().absorb(&response, question, names.is_none());
            Ok(())
        })
    }
}
