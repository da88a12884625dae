//! Proposes in-sync replicas to the controller.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use uuid::Uuid;
use verbatim_metadata::image::Partition;
use verbatim_metadata::{Image, Member};
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use verbatim_protocol::messages::{AlterPartitionRequest, BrokerId};

use super::placement::{CHANGES_MAX, confirmed, unavailable};
use crate::catalogue::PartitionId;
use crate::errors::ApiError;
use crate::partition::{Leadership, Proposal};

/// The time within which the metadata shows a change that the controller has made.
const CHANGE_MAX: Duration = Duration::from_secs(10);
/// Error codes that only occur in responses to proposals.
const OPERATION_NOT_ATTEMPTED: i16 = 55;
const NEW_LEADER_ELECTED: i16 = 108;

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
    let response = match member.call(&request, |response| response.error_code).await {
        Ok(response) if response.error_code == 0 => response,
        failed => {
            let problem =
                failed.map_or_else(|error| error.to_string(), |response| describe(response.error_code));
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
    let codes: BTreeMap<(Uuid, i32), (i16, i32)> = response
        .topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|partition| {
                let result = (partition.error_code, partition.partition_epoch);
                ((topic.topic_id, partition.partition_index), result)
            })
        })
        .collect();
    let mut awaited = Vec::new();
    for (id, leadership, proposal) in due {
        let index = i32::try_from(id.index).unwrap_or(i32::MAX);
        let result = codes.get(&(id.topic, index)).copied();
        let refusal = result.map(|(code, _)| code).filter(|code| *code != 0);
        if let Some(code) = refusal {
            let reason = describe(code);
            tracing::debug!(topic = %id.topic, partition = index, reason, "in-sync replicas refused");
        }
        match outcome(result, proposal.partition_epoch) {
            Outcome::Unchanged => leadership.withdraw(),
            Outcome::Unknown => leadership.repeat(),
            Outcome::Changed => awaited.extend(refusal.map(|code| (id, proposal.partition_epoch, code))),
        }
    }
    if !awaited.is_empty() {
        tokio::spawn(expect_changes(member.images(), awaited));
    }
}

/// The state of a partition, as far as a response proves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// It has the proposal's epoch, so no controller has applied the proposal.
    Unchanged,
    /// It has changed, by this proposal or otherwise, and the metadata will show how.
    Changed,
    /// Nothing, so the proposal is repeated.
    Unknown,
}

/// Judges the error code and partition epoch in a response, like Kafka's `Partition.handleAlterPartitionError`.
fn outcome(result: Option<(i16, i32)>, proposed_at: i32) -> Outcome {
    let Some((code, epoch)) = result else { return Outcome::Unknown };
    match (ErrorCode::from_number(code), code) {
        (Some(ErrorCode::None), _) if epoch > proposed_at => Outcome::Changed,
        (Some(ErrorCode::None | ErrorCode::IneligibleReplica), _) | (_, OPERATION_NOT_ATTEMPTED) => {
            Outcome::Unchanged
        }
        (
            Some(
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::InvalidUpdateVersion
                | ErrorCode::InvalidRequest,
            ),
            _,
        )
        | (_, NEW_LEADER_ELECTED) => Outcome::Changed,
        _ => Outcome::Unknown,
    }
}

/// Warns if the metadata does not show the changes that refusals have implied. Each refusal has its partition epoch and error code.
async fn expect_changes(mut images: watch::Receiver<Arc<Image>>, mut awaited: Vec<(PartitionId, i32, i16)>) {
    let arrived = images.wait_for(|image| {
        awaited.retain(|(id, epoch, _)| {
            let index = usize::try_from(id.index).unwrap_or(usize::MAX);
            let partition = image.topic_by_id(id.topic).and_then(|topic| topic.partitions.get(index));
            partition.is_some_and(|partition| partition.partition_epoch <= *epoch)
        });
        awaited.is_empty()
    });
    let is_late = tokio::time::timeout(CHANGE_MAX, arrived).await.is_err();
    let Some((id, partition_epoch, code)) = awaited.first().filter(|_| is_late) else { return };
    let topic = images.borrow().topic_by_id(id.topic).map(|topic| topic.name.clone());
    tracing::warn!(
        topic,
        partition = id.index,
        partition_epoch,
        reason = describe(*code),
        partitions = awaited.len(),
        "the controller has refused in-sync replicas because of a change that its metadata log does not show; they cannot change \
         until it arrives"
    );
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
        let response = member.call(&request, |response| response.error_code).await;
        // A single partition that is refused is tried again later.
        confirmed("in-sync replicas", response.map_err(|error| unavailable(&error))?.error_code)?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposal_is_withdrawn_only_if_it_was_not_applied() {
        let codes =
            |wanted| (-1..200).filter(|code| outcome(Some((*code, 4)), 4) == wanted).collect::<Vec<_>>();
        assert_eq!(codes(Outcome::Unchanged), [0, 55, 107]);
        assert_eq!(codes(Outcome::Changed), [3, 42, 74, 95, 100, 108]);
        assert_eq!(outcome(Some((0, 5)), 4), Outcome::Changed);
        assert_eq!(outcome(None, 4), Outcome::Unknown);
    }
}
