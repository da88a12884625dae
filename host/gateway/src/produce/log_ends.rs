//! Asks a leader where its logs end, and how far they are replicated.

use std::collections::BTreeMap;
use std::time::Duration;

use verbatim_client::cluster::{Cluster, ClusterError, Partition};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse, TopicName};

use super::is_final;

/// The pause between two questions for a high watermark.
pub(super) const POLL: Duration = Duration::from_millis(20);
/// The first version of ListOffsets with leader epochs.
const FENCED_FROM: i16 = 4;
const LATEST: i64 = -1;

#[derive(Clone, Copy)]
pub(super) enum End {
    Log,
    HighWatermark,
}

impl End {
    /// Returns the replica id with which ListOffsets returns this end: that of a debugger, or of a consumer.
    fn replica_id(self) -> i32 {
        match self {
            Self::Log => -2,
            Self::HighWatermark => -1,
        }
    }

    /// Returns 0 for a log end that a service refuses to tell, so that producers are not stopped for good.
    fn read(self, code: i16, offset: i64) -> Option<i64> {
        match self {
            _ if code == 0 => Some(offset),
            Self::Log if is_final(code) => Some(0),
            _ => None,
        }
    }
}

/// Returns the end of one partition in this leader epoch.
pub(super) async fn of(
    cluster: &Cluster,
    partition: &Partition,
    epoch: i32,
    end: End,
) -> Result<i64, ClusterError> {
    let request = request(&[(partition.clone(), epoch)].into(), end);
    let read = |response: ListOffsetsResponse| {
        let found = response.topics.iter().flat_map(|topic| &topic.partitions).next();
        let found = found.ok_or(ErrorCode::RequestTimedOut.number())?;
        if found.error_code == 0 { Ok(found.offset) } else { Err(found.error_code) }
    };
    cluster.call_leader("ListOffsets", partition, FENCED_FROM, |_, _| request.clone(), read).await
}

/// Returns the ends of those partitions for which a broker answers in their leader epochs.
pub(super) async fn at(
    cluster: &Cluster,
    leader: i32,
    epochs: &BTreeMap<Partition, i32>,
    end: End,
) -> Result<BTreeMap<Partition, i64>, ClusterError> {
    let mut ends = BTreeMap::new();
    if epochs.is_empty() {
        return Ok(ends);
    }
    let response =
        cluster.call_broker(leader, "ListOffsets", FENCED_FROM, &request(epochs, end), |_| 0).await?;
    for topic in response.topics {
        for found in topic.partitions {
            let partition = Partition { topic: topic.name.to_string(), index: found.partition_index };
            ends.extend(end.read(found.error_code, found.offset).map(|offset| (partition, offset)));
        }
    }
    Ok(ends)
}

fn request(epochs: &BTreeMap<Partition, i32>, end: End) -> ListOffsetsRequest {
    let mut by_topic = BTreeMap::<_, Vec<_>>::new();
    for (partition, epoch) in epochs {
        let asked = ListOffsetsPartition::default()
            .with_partition_index(partition.index)
            .with_current_leader_epoch(*epoch)
            .with_timestamp(LATEST);
        by_topic.entry(&partition.topic).or_default().push(asked);
    }
    let topics = by_topic.into_iter().map(|(name, partitions)| {
        ListOffsetsTopic::default().with_name(TopicName(name.clone().into())).with_partitions(partitions)
    });
    ListOffsetsRequest::default().with_replica_id(end.replica_id().into()).with_topics(topics.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_refusal_of_the_log_end_counts_as_an_answer() {
        let read = |code: ErrorCode| [End::Log, End::HighWatermark].map(|end| end.read(code.number(), -1));
        assert_eq!(read(ErrorCode::InvalidRequest), [Some(0), None]);
        assert_eq!(read(ErrorCode::NotLeaderOrFollower), [None, None]);
        assert_eq!(read(ErrorCode::UnknownLeaderEpoch), [None, None]);
        assert_eq!(End::Log.read(0, 7), Some(7));
    }
}
