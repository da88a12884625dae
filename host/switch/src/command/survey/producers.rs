//! Reads the producers of many partitions, with one request for each leader.

use std::collections::BTreeMap;

use anyhow::ensure;
use futures_util::future::try_join_all;
use verbatim_client::cluster::{Partition, Producer, TopicInfo};
use verbatim_protocol::messages::describe_producers_request::TopicRequest;
use verbatim_protocol::messages::{DescribeProducersRequest, TopicName};

use crate::cluster::link::ClusterLink;

/// The error code and the producers of each partition.
type Described = BTreeMap<Partition, (i16, Vec<Producer>)>;

impl ClusterLink {
    /// Fails unless all partitions are described.
    pub(super) async fn producers(&self, topics: &[TopicInfo]) -> anyhow::Result<Vec<(Partition, Producer)>> {
        let mut by_leader = BTreeMap::<i32, Vec<Partition>>::new();
        for topic in topics {
            for info in &topic.partitions {
                let partition = Partition { topic: topic.name.clone(), index: info.index };
                by_leader.entry(info.leader).or_default().push(partition);
            }
        }
        let asked = by_leader.into_iter().map(|(leader, partitions)| self.producers_at(leader, partitions));
        let described = Described::from_iter(try_join_all(asked).await?.into_iter().flatten());
        // Without the sequences of a partition, a retry would be stored twice.
        let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
        ensure!(
            described.len() == partitions,
            "{} has not described the producers of all partitions",
            self.address()
        );
        let mut all = Vec::new();
        for (partition, (code, producers)) in described {
            self.accepted(code, "producers of", &partition.to_string())?;
            all.extend(producers.into_iter().map(|producer| (partition.clone(), producer)));
        }
        Ok(all)
    }

    pub async fn producers_at(&self, leader: i32, partitions: Vec<Partition>) -> anyhow::Result<Described> {
        let mut by_topic = BTreeMap::<String, Vec<i32>>::new();
        for Partition { topic, index } in partitions {
            by_topic.entry(topic).or_default().push(index);
        }
        let topics = by_topic.into_iter().map(|(name, indexes)| {
            TopicRequest::default().with_name(TopicName(name.into())).with_partition_indexes(indexes)
        });
        let request = DescribeProducersRequest::default().with_topics(topics.collect());
        let response = self.cluster.call_broker(leader, "DescribeProducers", 0, &request, |_| 0).await;
        let mut described = Described::new();
        for topic in self.with_address(response)?.topics {
            for found in topic.partitions {
                let partition = Partition { topic: topic.name.to_string(), index: found.partition_index };
                let producers = found.active_producers.iter().map(|one| Producer {
                    id: one.producer_id.0,
                    epoch: one.producer_epoch,
                    last_sequence: one.last_sequence,
                    last_timestamp: one.last_timestamp,
                    coordinator_epoch: one.coordinator_epoch,
                    transaction_start: one.current_txn_start_offset,
                });
                described.insert(partition, (found.error_code, producers.collect()));
            }
        }
        Ok(described)
    }
}
