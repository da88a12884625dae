//! Requests the ends of many partitions, with one request to each leader.

use std::borrow::Cow;
use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use tokio::time::sleep;
use verbatim_client::cluster::{Cluster, ClusterError, Partition, TopicInfo, Topics};
use verbatim_net::backoff::Backoff;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};

/// The replica id with which a leader also reports records that are not replicated yet, and that of consumers.
const DEBUGGING: i32 = -2;
const CONSUMER: i32 = -1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
/// The errors of a former leader, and of a new one that is not ready.
const ELECTION: [ErrorCode; 3] =
    [ErrorCode::NotLeaderOrFollower, ErrorCode::LeaderNotAvailable, ErrorCode::OffsetNotAvailable];

/// The fields of a ListOffsets request.
#[derive(Clone, Copy)]
struct OffsetQuery {
    replica: i32,
    isolation: i8,
    timestamp: i64,
}

/// The ends of partitions.
pub(crate) type Ends = BTreeMap<Partition, End>;

/// The end of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct End {
    /// The log end offset, and the last stable offset.
    pub(crate) written: i64,
    pub(crate) stable: i64,
}

/// Returns the ends of all partitions of these topics.
pub(crate) async fn ends(cluster: &Cluster, topics: &[TopicInfo]) -> Result<Ends, ClusterError> {
    let mut leaders = Leaders::new(cluster, topics);
    loop {
        // A former leader still reports its own log end, so both requests are repeated.
        match ask_ends(cluster, &leaders.topics).await {
            Err(error) => leaders.follow(error).await?,
            ends => return ends,
        }
    }
}

async fn ask_ends(cluster: &Cluster, topics: &[TopicInfo]) -> Result<Ends, ClusterError> {
    let latest =
        |replica, isolation| list(cluster, topics, OffsetQuery { replica, isolation, timestamp: LATEST });
    // A broker answers in this order, so a write in between does not look like an open transaction.
    let (written, stable) = match tokio::join!(biased; latest(DEBUGGING, 0), latest(CONSUMER, 1)) {
        (Ok(written), stable) => (written, stable?),
        (Err(_), _) => (latest(CONSUMER, 0).await?, latest(CONSUMER, 1).await?),
    };
    let ends = stable.into_iter().zip(written.into_values());
    Ok(ends
        .map(|((partition, stable), written)| (partition, End { written: written.max(stable), stable }))
        .collect())
}

/// Returns the log end offsets by topic and partition.
pub(crate) fn by_topic(ends: &Ends) -> BTreeMap<String, Vec<i64>> {
    let mut topics = BTreeMap::<String, Vec<i64>>::new();
    ends.iter().for_each(|(of, end)| topics.entry(of.topic.clone()).or_default().push(end.written));
    topics
}

/// Returns the log start offsets of all partitions of these topics.
pub(crate) async fn starts(
    cluster: &Cluster,
    topics: &[TopicInfo],
) -> Result<BTreeMap<Partition, i64>, ClusterError> {
    let mut leaders = Leaders::new(cluster, topics);
    let query = OffsetQuery { replica: CONSUMER, isolation: 0, timestamp: EARLIEST };
    loop {
        match list(cluster, &leaders.topics, query).await {
            Err(error) => leaders.follow(error).await?,
            starts => return starts,
        }
    }
}

/// Partitions with their last known leaders.
struct Leaders<'a> {
    cluster: &'a Cluster,
    topics: Cow<'a, [TopicInfo]>,
    backoff: Backoff,
}

impl<'a> Leaders<'a> {
    fn new(cluster: &'a Cluster, topics: &'a [TopicInfo]) -> Self {
        let backoff = Backoff::new(cluster.config().pause_min, cluster.config().pause_max);
        Self { cluster, topics: Cow::Borrowed(topics), backoff }
    }

    /// Finds the leaders again after an election. Returns any other error, and that of the last attempt.
    async fn follow(&mut self, error: ClusterError) -> Result<(), ClusterError> {
        let pause = self.backoff.fail();
        let is_election = ELECTION.iter().any(|code| error.code() == Some(code.number()));
        if !is_election || self.backoff.failures() >= self.cluster.config().attempts_max {
            return Err(error);
        }
        sleep(pause).await;
        let names = Vec::from_iter(self.topics.iter().map(|topic| topic.name.clone()));
        let current = self.cluster.topics(Topics::Named(&names)).await?;
        let current = BTreeMap::from_iter(current.into_iter().map(|topic| (topic.name, topic.partitions)));
        for topic in self.topics.to_mut() {
            for (known, now) in
                topic.partitions.iter_mut().zip(current.get(&topic.name).into_iter().flatten())
            {
                known.leader = now.leader;
            }
        }
        Ok(())
    }
}

/// Returns an offset of each partition, for a replica id, an isolation level and a timestamp.
async fn list(
    cluster: &Cluster,
    topics: &[TopicInfo],
    OffsetQuery { replica, isolation, timestamp }: OffsetQuery,
) -> Result<BTreeMap<Partition, i64>, ClusterError> {
    let mut by_leader: BTreeMap<i32, BTreeMap<&str, Vec<ListOffsetsPartition>>> = BTreeMap::new();
    for topic in topics {
        for info in &topic.partitions {
            let partition =
                ListOffsetsPartition::default().with_partition_index(info.index).with_timestamp(timestamp);
            by_leader.entry(info.leader).or_default().entry(&topic.name).or_default().push(partition);
        }
    }
    let mut asked = Vec::new();
    for (leader, topics) in by_leader.into_iter().filter(|(leader, _)| *leader >= 0) {
        let topic = |(name, all): (&str, _)| {
            ListOffsetsTopic::default().with_name(TopicName(name.to_owned().into())).with_partitions(all)
        };
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(replica)).with_isolation_level(isolation);
        let request = request.with_topics(topics.into_iter().map(topic).collect());
        asked.push(async move { cluster.call_broker(leader, "ListOffsets", 2, &request, |_| 0).await });
    }
    let mut answered = BTreeMap::new();
    for topic in try_join_all(asked).await?.into_iter().flat_map(|response| response.topics) {
        answered.extend(topic.partitions.iter().map(|one| {
            (
                Partition { topic: topic.name.to_string(), index: one.partition_index },
                (one.error_code, one.offset),
            )
        }));
    }
    let all = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|info| Partition { topic: topic.name.clone(), index: info.index })
    });
    let offset = |partition: Partition| {
        let cause = match answered.get(&partition) {
            Some(&(0, offset @ 0..)) => return Ok((partition, offset)),
            Some(&(code, _)) if code != 0 => format!(": {}", describe(code)),
            _ => String::new(),
        };
        let last = format!("no leader reports the offsets of {partition}{cause}");
        Err(ClusterError::Unavailable { what: "ListOffsets".to_owned(), attempts: 1, last })
    };
    all.map(offset).collect()
}

#[cfg(test)]
mod tests {
    use verbatim_client::cluster::ClusterConfig;
    use verbatim_fakes::brokers::Brokers;
    use verbatim_fakes::log::Log;

    use super::*;

    #[tokio::test]
    async fn offsets_come_from_a_leader_that_was_elected_after_the_listing() -> anyhow::Result<()> {
        let brokers = Brokers::start(2, vec![Log::new(1).filled(2, 1), Log::new(1).filled(3, 1)]).await;
        let cluster = Cluster::new(ClusterConfig::new(brokers.addresses()));
        let topics = cluster.topics(Topics::All).await?;
        brokers.change(1, |log| log.leader = 2);
        let found = ends(&cluster, &topics).await?;
        assert_eq!(Vec::from_iter(found.values().map(|end| (end.written, end.stable))), [(2, 2), (3, 3)]);
        for code in ELECTION {
            brokers.state().codes = vec![code.number()];
            assert_eq!(Vec::from_iter(starts(&cluster, &topics).await?.into_values()), [0, 0]);
        }
        Ok(())
    }

    #[tokio::test]
    async fn other_errors_and_the_last_attempt_name_the_cause() -> anyhow::Result<()> {
        let brokers = Brokers::start(1, vec![Log::new(1)]).await;
        for (code, attempts_max) in
            [(ErrorCode::TopicAuthorizationFailed, 10), (ErrorCode::NotLeaderOrFollower, 1)]
        {
            let cluster =
                Cluster::new(ClusterConfig { attempts_max, ..ClusterConfig::new(brokers.addresses()) });
            let topics = cluster.topics(Topics::All).await?;
            brokers.state().codes = vec![code.number()];
            assert_eq!(
                starts(&cluster, &topics).await.err().and_then(|error| error.code()),
                Some(code.number())
            );
        }
        Ok(())
    }
}
