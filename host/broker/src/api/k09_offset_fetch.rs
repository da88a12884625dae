//! OffsetFetch, v1 to v9.
//!
//! - Returns the committed offset, leader epoch (since v5) and metadata. If there is no committed offset, or
//!   the topic or group is unknown, the result is -1 for offset and epoch without an error. A null list of
//!   topics requests all of them. Since v8, a request may name several groups.
//! - `require_stable` has no effect because there are no transactional offset commits.
//! - Needs Describe for the group (otherwise 30) and for each topic (otherwise 29). A request for all topics omits
//!   the others.
//! - A group id that is empty or longer than 1,000 bytes is 24.
//! - Groups, topics and partitions that are named several times are answered once.
//!
//! Not supported: member id and epoch of v9, which only the newer protocol (KIP-848) uses; v10 with topic
//! ids.

use std::collections::BTreeMap;

use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::names;
use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::{Operation, Resource};
use crate::catalogue::PartitionId;
use crate::groups::coordinator::check_id;
use crate::groups::offsets::{Committed, OfGroup};
use crate::host::{Caller, Host};

/// The first version in which a request names several groups.
const BATCHED_FROM: i16 = 8;
/// The first version with an error code for the group. Older versions have one for each partition.
const GROUP_ERROR_FROM: i16 = 2;

/// The committed offset of a partition, or an error.
type Offset = Result<Option<Committed>, ErrorCode>;

/// Topics with the offset of each partition.
type TopicOffsets = Vec<(TopicName, Vec<(i32, Offset)>)>;

/// The requested topics and partitions. `None` requests all of them.
type Asked = Option<Vec<(TopicName, Vec<i32>)>>;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    request: OffsetFetchRequest,
) -> Result<OffsetFetchResponse, TooLarge> {
    let mut size = Size::new(host);
    if version < BATCHED_FROM {
        let asked: Asked = request
            .topics
            .map(|topics| topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect());
        let refused = access.group(Operation::Describe, &request.group_id).err();
        if let Some(error) = refused.filter(|_| version < GROUP_ERROR_FROM) {
            let found = refused_partitions(asked.unwrap_or_default(), error.code);
            return Ok(OffsetFetchResponse::default().with_topics(old_topics(found)));
        }
        let (code, found) = find(Caller { host, access }, &request.group_id, asked, &mut size)?;
        return Ok(OffsetFetchResponse::default().with_error_code(code).with_topics(old_topics(found)));
    }
    let groups = names::once(request.groups, |group| group.group_id.clone()).map(|group| {
        let asked = group
            .topics
            .map(|topics| topics.into_iter().map(|topic| (topic.name, topic.partition_indexes)).collect());
        let (code, found) = find(Caller { host, access }, &group.group_id, asked, &mut size)?;
        Ok(OffsetFetchResponseGroup::default()
            .with_group_id(group.group_id)
            .with_error_code(code)
            .with_topics(topics(found)))
    });
    Ok(OffsetFetchResponse::default().with_groups(groups.collect::<Result<_, TooLarge>>()?))
}

fn refused_partitions(asked: Vec<(TopicName, Vec<i32>)>, code: ErrorCode) -> TopicOffsets {
    let refused = |(name, indices): (TopicName, Vec<i32>)| {
        (name, indices.into_iter().map(|index| (index, Err(code))).collect())
    };
    asked.into_iter().map(refused).collect()
}

fn find(
    caller: Caller<'_>,
    group: &str,
    asked: Asked,
    size: &mut Size,
) -> Result<(i16, TopicOffsets), TooLarge> {
    let Caller { host, access } = caller;
    if let Err(error) = access.group(Operation::Describe, group) {
        return Ok((error.code.number(), Vec::new()));
    }
    if let Err(code) = check_id(group) {
        return Ok((code.number(), Vec::new()));
    }
    let offsets = host.groups.offset_store().offsets();
    let none = OfGroup::new();
    let of_group = offsets.group(group).unwrap_or(&none);
    let found = match asked {
        Some(asked) => named(caller, of_group, asked, size)?,
        None => all(caller, of_group, size)?,
    };
    Ok((0, found))
}

fn named(
    Caller { host, access }: Caller<'_>,
    of_group: &OfGroup,
    asked: Vec<(TopicName, Vec<i32>)>,
    size: &mut Size,
) -> Result<TopicOffsets, TooLarge> {
    let snapshot = host.catalogue.snapshot();
    let topic = |(name, indices): (TopicName, Vec<i32>)| {
        let id = snapshot.topic(&name).map(|topic| topic.id);
        let allowed = access.topic(Operation::Describe, &name).map_err(|error| error.code);
        let one = |index: i32| {
            let place = id.zip(u32::try_from(index).ok()).map(|(topic, index)| PartitionId { topic, index });
            let committed = allowed.map(|()| place.and_then(|place| of_group.get(&place)));
            let known = committed.ok().flatten();
            size.add(1, known.map_or(0, |committed| committed.metadata.len()))?;
            Ok((index, committed.map(|committed| committed.cloned())))
        };
        Ok((name, indices.into_iter().map(one).collect::<Result<_, TooLarge>>()?))
    };
    names::partitions_once(asked).map(topic).collect()
}

fn all(
    Caller { host, access }: Caller<'_>,
    of_group: &OfGroup,
    size: &mut Size,
) -> Result<TopicOffsets, TooLarge> {
    let snapshot = host.catalogue.snapshot();
    let mut topics = BTreeMap::<&str, Vec<(i32, Offset)>>::new();
    for (id, committed) in of_group {
        let Some(topic) = snapshot.topic_by_id(id.topic) else { continue };
        let index = i32::try_from(id.index).unwrap_or(i32::MAX);
        size.add(1, committed.metadata.len())?;
        topics.entry(&topic.name).or_default().push((index, Ok(Some(committed.clone()))));
    }
    topics.retain(|name, _| access.may(Operation::Describe, Resource::Topic, name));
    let name = |name: &str| TopicName(StrBytes::from_string(name.to_owned()));
    Ok(topics.into_iter().map(|(topic, found)| (name(topic), found)).collect())
}

/// Returns error code, offset, leader epoch and metadata.
fn fields(offset: Offset) -> (i16, i64, i32, Option<StrBytes>) {
    match offset {
        Ok(Some(one)) => (0, one.offset, one.leader_epoch, Some(StrBytes::from_string(one.metadata))),
        Ok(None) => (0, -1, -1, Some(StrBytes::default())),
        Err(code) => (code.number(), -1, -1, Some(StrBytes::default())),
    }
}

fn old_topics(found: TopicOffsets) -> Vec<OffsetFetchResponseTopic> {
    let partition = |(index, offset): (i32, Offset)| {
        let (code, offset, epoch, metadata) = fields(offset);
        OffsetFetchResponsePartition::default()
            .with_partition_index(index)
            .with_error_code(code)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(epoch)
            .with_metadata(metadata)
    };
    let topic = |(name, partitions): (TopicName, Vec<_>)| {
        OffsetFetchResponseTopic::default()
            .with_name(name)
            .with_partitions(partitions.into_iter().map(partition).collect())
    };
    found.into_iter().map(topic).collect()
}

fn topics(found: TopicOffsets) -> Vec<OffsetFetchResponseTopics> {
    let partition = |(index, offset): (i32, Offset)| {
        let (code, offset, epoch, metadata) = fields(offset);
        OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_error_code(code)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(epoch)
            .with_metadata(metadata)
    };
    let topic = |(name, partitions): (TopicName, Vec<_>)| {
        OffsetFetchResponseTopics::default()
            .with_name(name)
            .with_partitions(partitions.into_iter().map(partition).collect())
    };
    found.into_iter().map(topic).collect()
}
