//! Proposes in-sync replicas to the controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;
use verbatim_metadata::Member;
use verbatim_metadata::image::Partition;
use verbatim_wire::error::{ErrorCode, describe};
use verbatim_wire::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use verbatim_wire::messages::{AlterPartitionRequest, BrokerId};

use super::placement::{CHANGES_MAX, confirmed, unavailable};
use crate::catalogue::PartitionId;
use crate::errors::ApiError;
use crate::partition::{Leadership, Proposal};

/// A proposal for a partition.
type Proposed = (PartitionId, Arc<Leadership>, Proposal);

/// Sends the due proposals of these partitions in one request. The decisions arrive with the cluster's metadata.
pub(crate) async fn propose(
    member: &Member,
    led: impl Iterator<Item = (PartitionId, Arc<Leadership>)>,
    lag_max: Duration,
) {
    let now = Instant::now();
    let due: Vec<Proposed> = led
        .filter_map(|(id, leadership)| {
            let proposal = leadership.propose(now, lag_max)?;
            Some((id, leadership, proposal))
        })
        // The others follow with the next change of the metadata.
        .take(CHANGES_MAX)
        .collect();
    if due.is_empty() {
        return;
    }
    let request = request(member, due.iter().map(|(id, _, proposal)| (*id, proposal)));
    let answer = match member.call(&request, |answer| answer.error_code).await {
        Ok(answer) if answer.error_code == 0 => answer,
        failed => {
            let problem = failed.map_or_else(|error| error.to_string(), |answer| describe(answer.error_code));
            tracing::warn!(
                problem,
                "the controller does not accept changes of in-sync replicas at the moment"
            );
            // The controller may have applied the request. The metadata then shows it, and otherwise the proposals are
            // repeated with the same partition epochs, which the controller accepts only once.
            due.iter().for_each(|(_, leadership, _)| leadership.repeat());
            return;
        }
    };
    let codes: BTreeMap<(Uuid, i32), (i16, i32)> = answer
        .topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let result = (partition.error_code, partition.partition_epoch);
                ((topic.topic_id, partition.partition_index), result)
            })
        })
        .collect();
    for (id, leadership, proposal) in due {
        let index = i32::try_from(id.index).unwrap_or(i32::MAX);
        match codes.get(&(id.topic, index)) {
            Some((0, epoch)) if *epoch > proposal.partition_epoch => {}
            // The partition has changed in the meantime, and the metadata will show how.
            Some((code, _)) if *code == ErrorCode::InvalidUpdateVersion.number() => {}
            other => {
                let reason = other.map_or_else(|| "no answer".to_owned(), |(code, _)| describe(*code));
                tracing::debug!(topic = %id.topic, partition = index, reason, "in-sync replicas refused");
                leadership.withdraw();
            }
        }
    }
}

/// Reports another replica of each partition as in sync, so that it can become the leader. This host leads the partitions but has
/// no data for them.
pub(crate) async fn release(
    member: &Member,
    empty: Vec<(PartitionId, &Partition, i32)>,
) -> Result<(), ApiError> {
    let proposal = |(id, partition, successor): (PartitionId, &Partition, i32)| {
        let Partition { leader_epoch, partition_epoch, .. } = *partition;
        (id, Proposal { isr: vec![(successor, -1), (member.node(), -1)], leader_epoch, partition_epoch })
    };
    let due: Vec<(PartitionId, Proposal)> = empty.into_iter().map(proposal).collect();
    for due in due.chunks(CHANGES_MAX) {
        let request = request(member, due.iter().map(|(id, proposal)| (*id, proposal)));
        let answer = member.call(&request, |answer| answer.error_code).await;
        // A single partition that is refused is tried again later.
        confirmed("in-sync replicas", answer.map_err(|error| unavailable(&error))?.error_code)?;
    }
    Ok(())
}

fn request<'a>(
    member: &Member,
    due: impl Iterator<Item = (PartitionId, &'a Proposal)>,
) -> AlterPartitionRequest {
    let mut topics: BTreeMap<Uuid, Vec<PartitionData>> = BTreeMap::new();
    for (id, proposal) in due {
        let state = |(node, epoch): &(i32, i64)| {
            BrokerState::default().with_broker_id(BrokerId(*node)).with_broker_epoch(*epoch)
        };
        let partition = PartitionData::default()
            .with_partition_index(i32::try_from(id.index).unwrap_or(i32::MAX))
            .with_leader_epoch(proposal.leader_epoch)
            .with_partition_epoch(proposal.partition_epoch)
            .with_new_isr_with_epochs(proposal.isr.iter().map(state).collect());
        topics.entry(id.topic).or_default().push(partition);
    }
    let topic = |(id, partitions)| TopicData::default().with_topic_id(id).with_partitions(partitions);
    AlterPartitionRequest::default()
        .with_broker_id(BrokerId(member.node()))
        .with_broker_epoch(member.session().epoch)
        .with_topics(topics.into_iter().map(topic).collect())
}
