//! The steps of promotions in a cluster. Each can be repeated, and handles many topics at once.
//!
//! A step that must wait returns the reason for its topic, and the reconciler runs it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;
use verbatim_metadata::Image;
use verbatim_metadata::image::Topic;

use super::plan::running_replicas;
use crate::cluster::replicas::id_of;
use crate::cluster::{Cluster, CopyRecord, Stage, protection};
use crate::errors::{ApiError, Failures};
use crate::topics::Topics;

/// The maximum number of topics in a request about configs. The controller accepts 10,000 changes.
pub(super) const TOPICS_MAX: usize = 200;
/// The number of times that brokers are asked whether they apply new configs, and the pause in between.
const CONFIRMATIONS: (usize, Duration) = (20, Duration::from_millis(50));

/// A topic with its record.
type Due = (Uuid, Arc<CopyRecord>);

/// The reason for which each promotion waits.
#[derive(Default)]
pub(crate) struct Progress(Mutex<BTreeMap<Uuid, String>>);

impl Progress {
    fn reasons(&self) -> MutexGuard<'_, BTreeMap<Uuid, String>> {
        self.0.lock()
    }

    pub(crate) fn set(&self, topic: Uuid, reason: &str) {
        self.reasons().insert(topic, reason.to_owned());
    }

    pub(super) fn get(&self, topic: Uuid) -> String {
        self.reasons().get(&topic).cloned().unwrap_or_else(|| "the promotion has begun".to_owned())
    }
}

impl Topics {
    /// Completes the data of sealed copies, and records those that stock brokers could continue.
    pub(crate) async fn release(&self, cluster: &Cluster, image: &Image, due: &[Due]) -> Failures {
        let completed = due.iter().map(|(id, copy)| async move {
            let topic = image.topic_by_id(*id).ok_or_else(|| ApiError::unknown_topic_id(*id))?;
            self.complete(cluster, image, topic, copy).await
        });
        let mut ready = Vec::new();
        let mut waiting = Failures::new();
        for (one, completed) in due.iter().zip(join_all(completed).await) {
            match completed {
                Ok(()) => ready.push(one),
                Err(reason) => drop(waiting.insert(one.0, reason)),
            }
        }
        let released = async {
            // A broker may have been paused while the ids were reserved.
            step("check producer ids", &ready, cluster.use_up_producer_ids(cluster.reserved.get())).await?;
            step("record release", &ready, record(cluster, &ready, Stage::Released)).await
        };
        waiting.extend(failed(&ready, released.await));
        waiting
    }

    /// Writes the last batches of a copy. Returns the reason if the copy cannot be released yet.
    async fn complete(
        &self,
        cluster: &Cluster,
        image: &Image,
        topic: &Topic,
        copy: &CopyRecord,
    ) -> Result<(), ApiError> {
        let completed = (0..topic.partitions.len()).map(|index| async move {
            let id = id_of(topic.id, index);
            let end = copy.promotion.as_ref().and_then(|promotion| promotion.ends.get(&id.index).copied());
            let epoch = copy.promotion.as_ref().map_or(0, |promotion| promotion.epoch);
            self.partitions.appender(id).call(move |worker| worker.complete(id, epoch, end)).await?
        });
        let mut awaited = BTreeSet::new();
        let mut highest = None;
        for (index, (partition, completed)) in
            topic.partitions.iter().zip(join_all(completed).await).enumerate()
        {
            let completed = completed?;
            let running = running_replicas(image, partition);
            if running.is_empty() {
                return Err(ApiError::storage(format!(
                    "waiting for a running stock broker with partition {index}"
                )));
            }
            highest = highest.max(completed.highest_producer_id);
            awaited.extend(running.into_iter().filter(|node| !completed.replicas.contains(node)));
        }
        if !awaited.is_empty() {
            return Err(ApiError::storage(format!("waiting until the brokers {awaited:?} have all data")));
        }
        if highest >= Some(cluster.reserved.get()) {
            return Err(ApiError::storage("reserving the copied producer ids"));
        }
        Ok(())
    }

    /// Lets stock brokers accept writes, and records the topics for which all of them confirm this.
    pub(crate) async fn restore(&self, cluster: &Cluster, due: &[Due]) -> Failures {
        let mut waiting = Failures::new();
        for due in due.chunks(TOPICS_MAX) {
            let due: Vec<&Due> = due.iter().collect();
            match restore(cluster, due.clone()).await {
                Ok(failures) => waiting.extend(failures),
                Err(error) => waiting.extend(failed(&due, Err(error))),
            }
        }
        waiting
    }

    /// Records that topics have arrived at their stock brokers.
    pub(crate) async fn end_promotions(&self, cluster: &Cluster, due: &[Due]) -> Result<(), ApiError> {
        let due: Vec<&Due> = due.iter().collect();
        step("record end", &due, record(cluster, &due, Stage::Done)).await?;
        for (id, copy) in due {
            self.progress.reasons().remove(id);
            tracing::info!(topic = copy.name, "topic promoted; stock brokers lead it");
        }
        Ok(())
    }
}

async fn restore(cluster: &Cluster, mut due: Vec<&Due>) -> Result<Failures, ApiError> {
    // If another host has completed the promotion, an operator may have changed the configs since.
    cluster.refresh().await?;
    due.retain(|(id, _)| cluster.stage(*id) == Some(Stage::Released));
    let mut copies: Vec<&CopyRecord> = due.iter().map(|(_, copy)| &**copy).collect();
    let mut reasons = step("restore settings", &due, cluster.restore_configs(&copies, false)).await?;
    copies.retain(|copy| !reasons.contains_key(&copy.name));
    cluster
        .remove_acls(&copies.iter().map(|copy| protection::of_copy(&copy.name)).collect::<Vec<_>>())
        .await?;
    reasons.extend(unconfirmed(cluster, copies).await?);
    let reason = |(id, copy): &&Due| Some((*id, reasons.get(&copy.name)?.clone()));
    let mut waiting: Failures = due.iter().filter_map(reason).collect();
    due.retain(|(id, _)| !waiting.contains_key(id));
    waiting.extend(failed(&due, step("record settings", &due, record(cluster, &due, Stage::Restored)).await));
    Ok(waiting)
}

/// Returns the topics whose restored settings a running broker does not apply within a moment.
async fn unconfirmed(
    cluster: &Cluster,
    mut copies: Vec<&CopyRecord>,
) -> Result<BTreeMap<String, ApiError>, ApiError> {
    let mut reasons = BTreeMap::new();
    let (times, pause) = CONFIRMATIONS;
    for _ in 0..times {
        let asked = &copies;
        let responses =
            cluster.peers.nodes().into_iter().filter(|_| !asked.is_empty()).map(|node| async move {
                let topics = [cluster.unrestored_at(node, asked).await?, cluster.protected_at(node).await?];
                let reason = ApiError::storage(format!("waiting until broker {node} applies the settings"));
                Ok::<_, ApiError>(topics.into_iter().flatten().map(move |topic| (topic, reason.clone())))
            });
        reasons.clear();
        for response in join_all(responses).await {
            reasons.extend(response?);
        }
        copies.retain(|copy| reasons.contains_key(&copy.name));
        if copies.is_empty() {
            break;
        }
        tokio::time::sleep(pause).await;
    }
    Ok(reasons)
}

/// Records the next stage of these topics.
async fn record(cluster: &Cluster, due: &[&Due], stage: Stage) -> Result<(), ApiError> {
    let change = |(id, copy): &&Due| (*id, Some(CopyRecord::clone(copy).at(stage)));
    cluster.store(&due.iter().map(change).collect::<Vec<_>>()).await
}

/// Returns the failure of a step for each of its topics.
fn failed(due: &[&Due], result: Result<(), ApiError>) -> Failures {
    result.err().into_iter().flat_map(|error| due.iter().map(move |(id, _)| (*id, error.clone()))).collect()
}

/// Performs a step for these topics, unless there are none.
async fn step<T: Default>(
    step: &str,
    due: &[&Due],
    work: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    let count = due.len();
    if count == 0 {
        return Ok(T::default());
    }
    tracing::debug!(step, count, "promotion step begins");
    work.await.inspect(|_| tracing::debug!(step, count, "promotion step ends"))
}
