//! Describes the cluster. Each broker has a replica of every partition.

use verbatim_protocol::messages::api_versions_response::ApiVersion;
use verbatim_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use verbatim_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use verbatim_protocol::messages::find_coordinator_response::Coordinator;
use verbatim_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use verbatim_protocol::messages::{
    ApiVersionsResponse, DescribeClusterResponse, DescribeLogDirsResponse, FindCoordinatorRequest,
    FindCoordinatorResponse, MetadataRequest, MetadataResponse,
};
use verbatim_protocol::shape::transactions::{ADD_PARTITIONS_TO_TXN, DESCRIBE_TRANSACTIONS, END_TXN};
use verbatim_protocol::{ApiKey, ErrorCode, response};

use super::transactions::RAISING_END;
use super::{Cluster, FIRST_PORT, Operation, message, text};

/// The bits of all operations.
const OPERATIONS: i32 = 0x1ff8;

impl Cluster {
    pub(super) fn api_versions(&self) -> ApiVersionsResponse {
        let mut response = response::api_versions(|_| true);
        for api in response.api_keys.iter_mut().filter(|_| !self.setup.has_topic_ids) {
            api.max_version = match ApiKey::from_number(api.api_key).unwrap() {
                ApiKey::FindCoordinator => 3,
                ApiKey::ListGroups => 4,
                ApiKey::DeleteTopics | ApiKey::DescribeGroups => 5,
                ApiKey::ListOffsets => 6,
                ApiKey::OffsetFetch | ApiKey::JoinGroup => 7,
                ApiKey::OffsetCommit => 8,
                ApiKey::Produce => 9,
                ApiKey::Metadata => 11,
                ApiKey::Fetch => 12,
                _ => api.max_version,
            };
        }
        response.api_keys.push(message!(ApiVersion { api_key: DESCRIBE_TRANSACTIONS }));
        response.api_keys.extend(
            [(ADD_PARTITIONS_TO_TXN, 3), (END_TXN, RAISING_END)]
                .map(|(key, max)| message!(ApiVersion { api_key: key, max_version: max })),
        );
        response
    }

    pub(super) fn metadata(&self, request: &MetadataRequest) -> MetadataResponse {
        let describe = |name: &str| self.describe_topic(name, request.include_topic_authorized_operations);
        let topics = match &request.topics {
            None => self.topics.keys().flat_map(|name| describe(name)).collect(),
            Some(asked) => Vec::from_iter(asked.iter().map(|one| {
                let found = self
                    .resolve(&one.name.clone().unwrap_or_default(), one.topic_id)
                    .and_then(|name| describe(&name));
                found.unwrap_or_else(|error| {
                    message!(MetadataResponseTopic {
                        name: one.name.clone(),
                        topic_id: one.topic_id,
                        error_code: error.number()
                    })
                })
            })),
        };
        let host = self.side.host();
        let brokers = (0..self.setup.brokers).map(|node| {
            message!(MetadataResponseBroker {
                node_id: node.into(),
                host: host.into(),
                port: FIRST_PORT + node
            })
        });
        message!(MetadataResponse {
            brokers: brokers.collect(),
            cluster_id: Some(host.into()),
            controller_id: 0.into(),
            topics: topics
        })
    }

    fn describe_topic(&self, name: &str, with_operations: bool) -> Result<MetadataResponseTopic, ErrorCode> {
        self.authorize(Operation::Describe, name)?;
        let topic = self.topics.get(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let replicas = || (0..self.setup.brokers).map(Into::into).collect();
        let partitions = (0..).zip(&topic.logs).map(|(index, log)| {
            message!(MetadataResponsePartition {
                partition_index: index,
                leader_id: log.leader.into(),
                leader_epoch: log.epoch(),
                replica_nodes: replicas(),
                isr_nodes: if self.lacks_followers(name) { vec![log.leader.into()] } else { replicas() }
            })
        });
        let mut described = message!(MetadataResponseTopic {
            name: Some(text(name)),
            topic_id: topic.id,
            partitions: partitions.collect()
        });
        if with_operations {
            let denied =
                i32::from(self.authorize(Operation::Write, name).is_err()) << Operation::Write as i32;
            described.topic_authorized_operations = OPERATIONS & !denied;
        }
        Ok(described)
    }

    pub(super) fn describe_cluster(&self) -> DescribeClusterResponse {
        let host = self.side.host();
        let brokers = (0..self.setup.brokers).map(|node| {
            message!(DescribeClusterBroker {
                broker_id: node.into(),
                host: host.into(),
                port: FIRST_PORT + node
            })
        });
        message!(DescribeClusterResponse {
            cluster_id: host.into(),
            controller_id: 0.into(),
            brokers: brokers.collect(),
            cluster_authorized_operations: OPERATIONS
        })
    }

    pub(super) fn find_coordinator(&self, request: &FindCoordinatorRequest) -> FindCoordinatorResponse {
        let node = self.coordinator;
        let host = self.side.host();
        if request.coordinator_keys.is_empty() {
            return message!(FindCoordinatorResponse {
                node_id: node.into(),
                host: host.into(),
                port: FIRST_PORT + node
            });
        }
        let found = request.coordinator_keys.iter().map(|key| {
            message!(Coordinator {
                key: key.clone(),
                node_id: node.into(),
                host: host.into(),
                port: FIRST_PORT + node
            })
        });
        message!(FindCoordinatorResponse { coordinators: found.collect() })
    }

    pub(super) fn describe_log_dirs(&self) -> DescribeLogDirsResponse {
        let topics = self.topics.iter().map(|(name, topic)| {
            let partitions = (0..).zip(&topic.logs).map(|(index, log)| {
                let bytes: usize = log.batches.iter().map(|batch| batch.bytes.len()).sum();
                message!(DescribeLogDirsPartition {
                    partition_index: index,
                    partition_size: bytes.try_into().unwrap()
                })
            });
            message!(DescribeLogDirsTopic { name: text(name), partitions: partitions.collect() })
        });
        let folder = message!(DescribeLogDirsResult {
            topics: topics.collect(),
            total_bytes: 1 << 40,
            usable_bytes: 1 << 40
        });
        message!(DescribeLogDirsResponse { results: vec![folder] })
    }
}
