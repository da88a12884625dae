//! The committed offsets of groups.

use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use verbatim_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use verbatim_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use verbatim_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use verbatim_protocol::protocol::StrBytes;

use super::clients::Effect;
use super::{Change, Cluster, Context, Operation, Partition, code, message, require, text};

pub(super) struct Committed {
    offset: i64,
    epoch: i32,
    metadata: StrBytes,
}

impl Cluster {
    pub(crate) fn committed(&self, group: &str, partition: &Partition) -> Option<i64> {
        Some(self.groups.get(group)?.offsets.get(partition)?.offset)
    }

    /// Commits as a member of the group.
    pub(crate) fn consume(&mut self, group: &str, partition: &Partition, offset: i64) {
        let epoch = self.log(&partition.topic, partition.index).unwrap().epoch_at(offset - 1);
        let group = self.groups.entry(group.to_owned()).or_default();
        group.protocol_type = "consumer".into();
        group.offsets.insert(partition.clone(), Committed { offset, epoch, metadata: StrBytes::default() });
    }

    pub(super) fn offset_commit(
        &mut self,
        context: Context,
        request: &OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let id = request.group_id.as_str();
        let mut commit = |partition: Partition, committed: Committed| {
            self.permitted_log(Operation::Read, &partition.topic, partition.index)?;
            self.check_coordinator(context)?;
            let group = self.groups.entry(id.to_owned()).or_default();
            let member = group.committer(&request.member_id, request.generation_id_or_member_epoch)?;
            let offset = committed.offset;
            let before = group.offsets.insert(partition.clone(), committed).map(|before| before.offset);
            self.changes.push(match context.role {
                Some(role) => Change::Client(role, Effect::Commit { partition, offset, before, member }),
                None => Change::Commit { partition, offset },
            });
            Ok(())
        };
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let committed = Committed {
                    offset: one.committed_offset,
                    epoch: one.committed_leader_epoch,
                    metadata: one.committed_metadata.clone().unwrap_or_default(),
                };
                let result = commit(Partition::new(&topic.name, one.partition_index), committed);
                message!(OffsetCommitResponsePartition {
                    partition_index: one.partition_index,
                    error_code: code(&result)
                })
            });
            message!(OffsetCommitResponseTopic { name: topic.name.clone(), partitions: partitions.collect() })
        });
        message!(OffsetCommitResponse { topics: topics.collect() })
    }

    /// Returns all offsets of the groups, as Verbatim and the clients always request.
    pub(super) fn offset_fetch(&self, context: Context, request: &OffsetFetchRequest) -> OffsetFetchResponse {
        let error = code(&self.check_coordinator(context));
        // Both forms of the response have the same fields in different types.
        macro_rules! topics {
            ($group:expr, $topic:path, $partition:path) => {{
                let group = self.groups.get($group.group_id.as_str()).filter(|_| error == 0);
                Vec::from_iter(group.iter().flat_map(|group| &group.offsets).map(|(partition, one)| {
                    let found = message!($partition {
                        partition_index: partition.index,
                        committed_offset: one.offset,
                        committed_leader_epoch: one.epoch,
                        metadata: Some(one.metadata.clone()),
                    });
                    message!($topic { name: text(&partition.topic), partitions: vec![found] })
                }))
            }};
        }
        if request.groups.is_empty() {
            return message!(OffsetFetchResponse {
                error_code: error,
                topics: topics!(request, OffsetFetchResponseTopic, OffsetFetchResponsePartition)
            });
        }
        let groups = request.groups.iter().map(|one| {
            message!(OffsetFetchResponseGroup {
                group_id: one.group_id.clone(),
                error_code: error,
                topics: topics!(one, OffsetFetchResponseTopics, OffsetFetchResponsePartitions)
            })
        });
        message!(OffsetFetchResponse { groups: groups.collect() })
    }

    pub(super) fn offset_delete(
        &mut self,
        context: Context,
        request: &OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        let id = request.group_id.as_str();
        if let Err(error) = self.group(context, id, ErrorCode::GroupIdNotFound) {
            return message!(OffsetDeleteResponse { error_code: error.number() });
        }
        let group = self.groups.get_mut(id).unwrap();
        let topics = request.topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|one| {
                let partition = Partition::new(&topic.name, one.partition_index);
                let result = require(group.is_empty(), ErrorCode::GroupSubscribedToTopic);
                if result.is_ok() && group.offsets.remove(&partition).is_some() {
                    self.changes.push(Change::Other(format!("deletes the offset of {partition} for {id}")));
                }
                message!(OffsetDeleteResponsePartition {
                    partition_index: partition.index,
                    error_code: code(&result)
                })
            });
            message!(OffsetDeleteResponseTopic { name: topic.name.clone(), partitions: partitions.collect() })
        });
        message!(OffsetDeleteResponse { topics: topics.collect() })
    }
}
