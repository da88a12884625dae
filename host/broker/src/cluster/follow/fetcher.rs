//! Fetches from one leader. The response for each partition is applied by a task of its own, while the others continue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout, timeout_at};
use verbatim_log::View;
use verbatim_net::client::Connection;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use verbatim_protocol::messages::fetch_response::PartitionData;
use verbatim_protocol::messages::{BrokerId, FetchRequest, FetchResponse};

use super::schedule::{PAUSE, Progress, Schedule};
use super::{Followed, Follower, refused};
use crate::catalogue::PartitionId;
use crate::cluster::peers::failed;
use crate::cluster::replicas::is_host;
use crate::errors::ApiError;
use crate::partition::Skipped;

/// The maximum size of a response in bytes.
const RESPONSE_BYTES: i32 = 16 << 20;
/// The maximum size of a partition's records in a response.
const PARTITION_BYTES: i32 = 1 << 20;
/// The size of unapplied records from which on nothing more is fetched.
const BUSY_BYTES_MAX: usize = 32 << 20;
/// The time for which a leader waits for new records.
const WAIT: Duration = Duration::from_millis(500);
/// The time for which the next request waits until a response has been applied. Without all partitions, it waits no longer at the leader.
const APPLYING_MAX: Duration = Duration::from_millis(50);
/// The pause between two requests while the disk is full.
const FULL_PAUSE: Duration = Duration::from_secs(1);

/// A partition in a request.
struct Asked {
    one: Followed,
    progress: Progress,
    view: Arc<View>,
}

impl Asked {
    fn position(&self) -> Skipped {
        Skipped::next(&self.view, self.progress.skipped)
    }

    /// Returns true if this response would not change the log.
    fn is_unchanged(&self, data: &PartitionData) -> bool {
        self.progress.is_settled
            && (data.error_code, data.diverging_epoch.end_offset) == (0, -1)
            && data.records.as_ref().is_none_or(|records| records.is_empty())
            && data.high_watermark.min(self.view.end) <= self.view.high_watermark
            && data.log_start_offset <= self.view.start
    }
}

/// A partition with the result of [`Follower::take`].
type Applied = (Followed, Result<Option<Skipped>, ApiError>);

/// Follows one leader.
pub(super) struct Fetcher {
    follower: Arc<Follower>,
    leader: i32,
    connection: Option<Connection>,
    schedule: Schedule,
    applying: JoinSet<Applied>,
}

impl Fetcher {
    pub(super) fn new(follower: Arc<Follower>, leader: i32) -> Self {
        Self { follower, leader, connection: None, schedule: Schedule::default(), applying: JoinSet::new() }
    }

    /// Fetches until the task is cancelled.
    pub(super) async fn run(mut self) {
        let mut is_reported = false;
        loop {
            while let Some(applied) = self.applying.try_join_next() {
                self.settle(applied.ok());
            }
            let asked = self.due();
            if asked.is_empty() || self.schedule.busy_bytes() > BUSY_BYTES_MAX {
                match timeout(PAUSE, self.applying.join_next()).await {
                    Ok(Some(applied)) => self.settle(applied.ok()),
                    Ok(None) => sleep(PAUSE).await,
                    Err(_) => {}
                }
                continue;
            }
            match self.fetch(&asked).await {
                Ok(response) => {
                    is_reported = false;
                    self.apply(asked, response).await;
                }
                Err(error) => {
                    self.connection = None;
                    if !std::mem::replace(&mut is_reported, true) {
                        tracing::warn!(leader = self.leader, %error, "copies cannot be fetched from their leader at the moment");
                    }
                    sleep(PAUSE).await;
                }
            }
            if self.follower.partitions.is_disk_full() {
                sleep(FULL_PAUSE).await;
            }
        }
    }

    /// Returns the partitions for the next request.
    fn due(&mut self) -> Vec<Asked> {
        let follower = &self.follower;
        let all = self.follower.followed.load_full();
        let Some(followed) = all.get(&self.leader) else { return Vec::new() };
        let due = self.schedule.due(followed.values().map(|one| (one.id, one.leader_epoch)), Instant::now());
        let asked = due.into_iter().filter_map(|((id, _), progress)| {
            let one = followed.get(&id).filter(|one| follower.boundary(one).is_some())?;
            let view = follower.partitions.opened(&one.topic, id.index).ok()?.view();
            view.offline.is_none().then(|| Asked { one: one.clone(), progress, view })
        });
        asked.collect()
    }

    async fn fetch(&mut self, asked: &[Asked]) -> Result<FetchResponse, ApiError> {
        let request = self.request(asked);
        let connection = match &mut self.connection {
            Some(open) => open,
            closed => closed.insert(self.follower.cluster.peers.connect(self.leader).await?),
        };
        let response = connection.call(&request).await.map_err(|error| failed(&error))?;
        if response.error_code == 0 { Ok(response) } else { Err(refused(response.error_code)) }
    }

    fn request(&self, asked: &[Asked]) -> FetchRequest {
        let member = &self.follower.cluster.member;
        let is_leader_stock = !is_host(&member.image(), self.leader);
        let mut topics: Vec<FetchTopic> = Vec::new();
        for asked in asked {
            let id = asked.one.id;
            let position = asked.position();
            let partition = FetchPartition::default()
                .with_partition(i32::try_from(id.index).unwrap_or(i32::MAX))
                .with_current_leader_epoch(asked.one.leader_epoch)
                .with_fetch_offset(position.offset)
                .with_last_fetched_epoch(position.named_epoch(is_leader_stock))
                .with_log_start_offset(asked.view.start)
                .with_partition_max_bytes(PARTITION_BYTES);
            match topics.last_mut().filter(|topic| topic.topic_id == id.topic) {
                Some(topic) => topic.partitions.push(partition),
                None => topics
                    .push(FetchTopic::default().with_topic_id(id.topic).with_partitions(vec![partition])),
            }
        }
        let replica = ReplicaState::default()
            .with_replica_id(BrokerId(member.node()))
            .with_replica_epoch(member.session().epoch);
        let wait = if self.applying.is_empty() { WAIT } else { APPLYING_MAX };
        FetchRequest::default()
            .with_replica_state(replica)
            .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
            .with_min_bytes(1)
            // On a full disk, the records are discarded.
            .with_max_bytes(if self.follower.partitions.is_disk_full() { 1 } else { RESPONSE_BYTES })
            .with_topics(topics)
    }

    /// Begins to apply a response, and waits a moment so that the next request can contain the new positions.
    async fn apply(&mut self, asked: Vec<Asked>, response: FetchResponse) {
        let mut asked: BTreeMap<PartitionId, Asked> =
            asked.into_iter().map(|asked| (asked.one.id, asked)).collect();
        let slow = self.applying.len();
        for topic in response.responses {
            for data in topic.partitions {
                let index = u32::try_from(data.partition_index).unwrap_or(u32::MAX);
                let found = asked.remove(&PartitionId { topic: topic.topic_id, index });
                let Some(asked) = found.filter(|asked| !asked.is_unchanged(&data)) else { continue };
                let follower = Arc::clone(&self.follower);
                let leader = self.leader;
                let bytes = data.records.as_ref().map_or(0, |records| records.len());
                self.schedule.begin((asked.one.id, asked.one.leader_epoch), bytes);
                self.applying.spawn(async move {
                    let positions = (asked.position(), asked.progress.skipped);
                    let result = follower.take(leader, &asked.one, positions, data).await;
                    (asked.one, result)
                });
            }
        }
        let until = tokio::time::Instant::now() + APPLYING_MAX;
        while self.applying.len() > slow
            && let Ok(Some(applied)) = timeout_at(until, self.applying.join_next()).await
        {
            self.settle(applied.ok());
        }
    }

    /// Records the result of a task, unless it was cancelled because the host shuts down.
    fn settle(&mut self, applied: Option<Applied>) {
        let Some((one, result)) = applied else { return };
        let key = (one.id, one.leader_epoch);
        match result {
            Ok(skipped) => self.schedule.succeed(key, skipped),
            Err(error) => {
                if self.schedule.fail(key, Instant::now()) && !self.follower.partitions.is_disk_full() {
                    let topic = &one.topic.name;
                    let partition = one.id.index;
                    let leader = self.leader;
                    tracing::warn!(topic, partition, leader, %error, "a copy cannot follow its leader at the moment");
                }
            }
        }
    }
}
