//! The logs on the disks of brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use verbatim_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName};
use verbatim_protocol::protocol::StrBytes;

use super::{Cluster, ClusterError, Partition};
use crate::BoxFuture;

/// The time for which [`Cluster::stored_topics`] waits for a broker.
const RESPONSE_MAX: Duration = Duration::from_secs(5);

impl Cluster {
    /// Returns the topics of which brokers have logs, including those that this user may not describe. This needs
    /// Describe on the cluster. Brokers that refuse or do not answer are ignored.
    pub fn stored_topics(&self) -> BoxFuture<'_, BTreeSet<String>> {
        Box::pin(async move {
            let request = DescribeLogDirsRequest::default().with_topics(None);
            let links: Vec<_> = self.known().nodes().map(|(_, link)| std::sync::Arc::clone(link)).collect();
            let mut asked = Vec::new();
            for link in &links {
                asked.push(timeout(RESPONSE_MAX, self.ask(link, 1, &request)));
            }
            let folders =
                join_all(asked).await.into_iter().flatten().flatten().flat_map(|response| response.results);
            folders.flat_map(|folder| folder.topics).map(|topic| topic.name.to_string()).collect()
        })
    }

    /// Returns the size of each of these partitions in bytes, as reported by its leader (DescribeLogDirs).
    /// Omits partitions whose leader is unknown or does not report the size.
    ///
    /// # Errors
    /// As [`Cluster::topics`], or the cluster does not allow the request.
    pub fn log_sizes<'a>(
        &'a self,
        partitions: &'a [Partition],
    ) -> BoxFuture<'a, Result<BTreeMap<Partition, u64>, ClusterError>> {
        Box::pin(async move {
            let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
            for partition in partitions {
                if let Some(leader) = self.known_leader(partition).filter(|leader| *leader >= 0) {
                    let topics = by_leader.entry(leader).or_default();
                    topics.entry(&partition.topic).or_default().push(partition.index);
                }
            }
            let mut sizes = BTreeMap::new();
            for (leader, topics) in by_leader {
                let topic = |(name, indexes): (&str, Vec<i32>)| {
                    let name = TopicName(StrBytes::from_string(name.to_owned()));
                    DescribableLogDirTopic::default().with_topic(name).with_partitions(indexes)
                };
                let topics = topics.into_iter().map(topic).collect();
                let request = DescribeLogDirsRequest::default().with_topics(Some(topics));
                let what = format!("DescribeLogDirs of broker {leader}");
                let response =
                    self.call_broker(leader, &what, 1, &request, |response| response.error_code).await?;
                if response.error_code != ErrorCode::None.number() {
                    return Err(ClusterError::Refused { what, code: response.error_code });
                }
                sizes.extend(read(response));
            }
            Ok(sizes)
        })
    }
}

/// Reads the sizes. A replica that is being moved to another disk is reported twice but counted once.
fn read(response: DescribeLogDirsResponse) -> impl Iterator<Item = (Partition, u64)> {
    let topics = response.results.into_iter().flat_map(|folder| folder.topics);
    topics.flat_map(|topic| {
        let name = topic.name.to_string();
        let present = topic.partitions.into_iter().filter(|one| !one.is_future_key);
        present.filter_map(move |one| {
            let partition = Partition { topic: name.clone(), index: one.partition_index };
            Some((partition, u64::try_from(one.partition_size).ok()?))
        })
    })
}
