//! Looks up a partition's leader, initially and whenever its broker is not responsible for it.

use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::Stop;
use super::broker;
use super::incarnation::BrokerIncarnation;
use super::shared::Shared;
use super::states::{Node, Phase};
use crate::cluster::{ClusterError, Partition, PartitionInfo, id_text};

/// A topic is considered deleted once the cluster has reported this as often as `GONE_LOOKS` over this time.
/// Brokers that have just started report existing topics as missing.
const GONE_LOOKS: u32 = 5;
const GONE_AFTER: Duration = Duration::from_secs(4);

/// The result of one lookup.
enum Look {
    Done,
    /// The lookup must be repeated.
    Again(String),
}

impl Shared {
    /// Looks up a partition's leader after a pause. With `refresh`, requests new metadata.
    pub(super) fn find(self: &Arc<Self>, id: u64, generation: u64, pause: Duration, refresh: bool) {
        let shared = Arc::clone(self);
        self.spawn(async move {
            sleep(pause).await;
            shared.look(id, generation, refresh).await;
        });
    }

    /// Counts a retriable failure and looks up the leader again. After too many consecutive failures, the
    /// partition stops.
    pub(super) fn failed(self: &Arc<Self>, id: u64, generation: u64, why: &str) {
        let mut states = self.states();
        let Some(line) = states.line(id, generation) else { return };
        line.phase = Phase::Finding;
        line.failures = line.failures.saturating_add(1);
        let failures = line.failures;
        let attempts_max = self.cluster.config().attempts_max;
        if failures >= attempts_max {
            let what = format!("Fetch of {}", line.partition);
            let last = why.to_owned();
            line.stop(Stop::Failed(ClusterError::Unavailable { what, attempts: failures, last }));
            return;
        }
        drop(states);
        self.find(id, generation, self.pause(failures), true);
    }

    async fn look(self: &Arc<Self>, id: u64, generation: u64, mut refresh: bool) {
        let mut missing: Option<(Instant, u32)> = None;
        let mut looks = 0_u32;
        loop {
            let Some(partition) = self.states().line(id, generation).map(|line| line.partition.clone())
            else {
                return;
            };
            looks = looks.saturating_add(1);
            let again = match self.cluster.partition(&partition, refresh).await {
                Ok(info) => {
                    missing = None;
                    match self.found(id, generation, &partition, info) {
                        Look::Done => return,
                        Look::Again(why) => why,
                    }
                }
                Err(ClusterError::Unknown(what)) => {
                    let (since, count) = missing.unwrap_or_else(|| (Instant::now(), 0));
                    missing = Some((since, count.saturating_add(1)));
                    if count.saturating_add(1) >= GONE_LOOKS && since.elapsed() >= GONE_AFTER {
                        return self.stop(id, generation, |topic_id| Stop::Gone(gone_text(&what, topic_id)));
                    }
                    what
                }
                Err(error) => return self.stop(id, generation, |_| Stop::Failed(error)),
            };
            if missing.is_none() && looks >= self.cluster.config().attempts_max {
                let what = format!("leader of {partition}");
                let error = ClusterError::Unavailable { what, attempts: looks, last: again };
                return self.stop(id, generation, |_| Stop::Failed(error));
            }
            sleep(self.pause(looks)).await;
            refresh = true;
        }
    }

    /// Evaluates the cluster's information about a leader.
    fn found(self: &Arc<Self>, id: u64, generation: u64, partition: &Partition, info: PartitionInfo) -> Look {
        let mut states = self.states();
        let Some(line) = states.line(id, generation) else { return Look::Done };
        if !line.topic_id.is_nil() && !info.topic_id.is_nil() && info.topic_id != line.topic_id {
            let why = recreated_text(partition, line.topic_id, info.topic_id);
            line.stop(Stop::Gone(why));
            return Look::Done;
        }
        if line.topic_id.is_nil() && !info.topic_id.is_nil() {
            // An upgrade gives topics their first ids. Only a comparison shows that it is still the same topic.
            line.topic_id = info.topic_id;
            line.incarnation.iter_mut().for_each(BrokerIncarnation::doubt);
        }
        if info.leader_epoch > line.leader_epoch {
            line.stop(Stop::NewEpoch { epoch: info.leader_epoch });
            return Look::Done;
        }
        if info.leader_epoch < line.leader_epoch {
            return Look::Again(format!(
                "the partition has leader epoch {}, expected {}",
                info.leader_epoch, line.leader_epoch
            ));
        }
        if info.leader < 0 {
            return Look::Again("the partition has no leader".to_owned());
        }
        line.node = info.leader;
        if let Entry::Vacant(vacant) = states.nodes.entry(info.leader) {
            vacant.insert(Node::default());
            broker::start(self, info.leader);
        }
        self.queue(&mut states, id, Phase::Hot, false);
        Look::Done
    }

    fn stop(&self, id: u64, generation: u64, stop: impl FnOnce(Uuid) -> Stop) {
        if let Some(line) = self.states().line(id, generation) {
            let topic_id = line.topic_id;
            line.stop(stop(topic_id));
        }
    }
}

fn gone_text(what: &str, topic_id: Uuid) -> String {
    match topic_id.is_nil() {
        true => what.to_owned(),
        false => format!("{what}; its topic id was {}", id_text(topic_id)),
    }
}

fn recreated_text(partition: &Partition, ours: Uuid, theirs: Uuid) -> String {
    let ours = id_text(ours);
    let theirs = id_text(theirs);
    format!(
        "the topic of {partition} was deleted and created again: its topic id is {theirs}, expected {ours}"
    )
}
