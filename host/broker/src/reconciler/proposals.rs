//! Keeps the in-sync replicas of the partitions that this host leads in line with their followers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Reconciler;
use crate::catalogue::PartitionId;
use crate::cluster::propose;
use crate::errors::ApiError;
use crate::partition::{Admission, Leadership, PartitionView, Worker};

/// The interval at which followers that have stopped fetching, and requests that have waited too long, are found.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time for which followers that catch up are gathered into one request.
const PAUSE: Duration = Duration::from_millis(20);

impl Reconciler {
    /// Proposes in-sync replicas until the host shuts down.
    pub(super) async fn propose_periodically(&self) {
        loop {
            let led = self.led();
            if led.iter().any(|(_, leadership)| leadership.truncation().is_some()) {
                self.cluster.hurry.notify_one();
            }
            if self.ask_modules(&led).await.is_err() {
                return;
            }
            propose(&self.cluster.member, led.into_iter(), self.cluster.lag_max).await;
            // A timeout is the normal case.
            let _ = tokio::time::timeout(INTERVAL, self.proposes.notified()).await;
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Answers the requests that have waited too long for followers, until the host shuts down.
    pub(super) async fn expire_periodically(&self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            for appender in &self.partitions.appenders {
                let topics = Arc::clone(&self.topics);
                let expire = move |worker: &mut Worker| {
                    worker
                        .expire_waiting()
                        .into_iter()
                        .for_each(|since| topics.mirrors.waits(since, Instant::now()));
                };
                if appender.update(expire).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Returns the partitions that this host leads.
    fn led(&self) -> Vec<(PartitionId, Arc<Leadership>)> {
        let leads = |partition: PartitionView| {
            let id = PartitionId { topic: partition.topic.id, index: partition.index };
            Some((id, partition.slot.ok()?.leadership()?))
        };
        self.partitions.each(&self.catalogue.snapshot()).into_iter().filter_map(leads).collect()
    }

    /// Asks the modules of partitions which followers may join the in-sync replicas.
    async fn ask_modules(&self, led: &[(PartitionId, Arc<Leadership>)]) -> Result<(), ApiError> {
        let mut asked = Vec::new();
        for (id, leadership) in led {
            for (replica, end) in leadership.candidates() {
                let id = *id;
                let node = replica.id;
                let may_join = move |worker: &mut Worker| worker.may_join(id, &replica, end);
                asked.push((node, leadership, self.partitions.appender(id).begin(may_join).await?));
            }
        }
        for (node, leadership, response) in asked {
            match response.await {
                Ok(Admission::Admitted) => leadership.admit(node),
                Ok(Admission::Later) => {}
                Ok(Admission::Excluded(reason)) => leadership.exclude(node, reason),
                // The host is shutting down.
                Err(_) => return Ok(()),
            }
        }
        Ok(())
    }
}
