//! Turns copies into ordinary topics of the stock brokers, after their promotion has been recorded.
//!
//! Every step can be repeated, by any host. A step that must wait does not block: it reports the reason, and
//! the next comparison tries again. `docs/design.md` explains the order.

use std::collections::BTreeSet;
use std::sync::Arc;

use verbatim_metadata::Image;
use verbatim_metadata::image::{Partition, Topic};

use super::replicas::{is_running, replicas};
use super::{Steward, id_of, place, spread};
use crate::catalogue::PartitionId;
use crate::cluster::{CopyRecord, Stage, protection};
use crate::errors::ApiError;

/// The maximum number of topics in a step. The controller accepts 10,000 changes of settings in a request.
const TOPICS_MAX: usize = 200;

/// A topic that is being promoted.
struct Promoted {
    topic: Arc<Topic>,
    copy: CopyRecord,
}

impl Steward {
    /// Advances all promotions as far as possible.
    pub(super) async fn promote(&self, image: &Image) {
        for stage in [Stage::Sealed, Stage::Released, Stage::Restored] {
            let due = self.cluster.copies().into_iter().filter(|id| self.cluster.stage(*id) == Some(stage));
            let promoted = |id| {
                Some(Promoted { topic: Arc::clone(image.topic_by_id(id)?), copy: self.cluster.copy(id)? })
            };
            let due: Vec<Promoted> =
                due.filter_map(promoted).filter(|one| self.is_in_charge(image, one)).collect();
            for due in due.chunks(TOPICS_MAX) {
                let advanced = match stage {
                    Stage::Sealed => self.release(image, due).await,
                    Stage::Released => self.restore(due).await,
                    Stage::Restored => self.hand_over(image, due).await,
                    Stage::Done => Ok(()),
                };
                if let Err(error) = advanced {
                    due.iter().for_each(|one| self.cluster.report_progress(one.topic.id, &error.text));
                }
            }
        }
    }

    /// Returns false while another host leads the topic.
    fn is_in_charge(&self, image: &Image, one: &Promoted) -> bool {
        let leader = one.topic.partitions.first().map_or(-1, |partition| partition.leader);
        leader == self.cluster.member.node()
            || image.brokers.get(&leader).is_none_or(|broker| !broker.is_host)
    }

    /// Completes the data of sealed copies, and records those that stock brokers could continue.
    async fn release(&self, image: &Image, due: &[Promoted]) -> Result<(), ApiError> {
        let mut ready = Vec::new();
        for one in due {
            match self.complete(image, one).await {
                Ok(()) => ready.push(one),
                Err(reason) => self.cluster.report_progress(one.topic.id, &reason),
            }
        }
        // A broker may have been paused while the ids were reserved.
        let checked = self.cluster.use_up_producer_ids(self.cluster.reserved.get());
        step("check producer ids", ready.len(), checked).await?;
        step("record release", ready.len(), self.record(&ready, Stage::Released)).await
    }

    /// Writes the last batches of a copy. Returns the reason if the copy cannot be released yet.
    async fn complete(&self, image: &Image, Promoted { topic, copy }: &Promoted) -> Result<(), String> {
        let Some(promotion) = &copy.promotion else { return Ok(()) };
        if topic.partitions.iter().any(|partition| partition.leader != self.cluster.member.node()) {
            return Err("waiting until one host leads all partitions".to_owned());
        }
        if topic.partitions.iter().any(|partition| partition.leader_epoch < promotion.epoch) {
            return Err("raising the leader epochs".to_owned());
        }
        let (mut awaited, mut highest) = (BTreeSet::new(), None);
        for (index, partition) in topic.partitions.iter().enumerate() {
            let id = id_of(topic.id, index);
            let (end, appender) = (promotion.ends.get(&id.index).copied(), self.partitions.appender(id));
            let completed = appender.call(move |worker| worker.complete(id, end)).await;
            let completed = completed.flatten().map_err(|error| error.text)?;
            highest = highest.max(completed.highest_producer_id);
            let running = running_replicas(image, partition);
            if running.is_empty() {
                return Err(format!("waiting for a running stock broker with partition {index}"));
            }
            awaited.extend(running.into_iter().filter(|node| !completed.replicas.contains(node)));
        }
        if !awaited.is_empty() {
            return Err(format!("waiting until the brokers {awaited:?} have all data"));
        }
        if highest >= Some(self.cluster.reserved.get()) {
            return Err("reserving the copied producer ids".to_owned());
        }
        Ok(())
    }

    /// Lets stock brokers accept writes, and records the topics for which all of them confirm this.
    async fn restore(&self, due: &[Promoted]) -> Result<(), ApiError> {
        let copies: Vec<&CopyRecord> = due.iter().map(|one| &one.copy).collect();
        let restoring = async {
            // If another host has completed the promotion, an operator may have changed the settings since.
            self.cluster.refresh().await?;
            if due.iter().any(|one| self.cluster.stage(one.topic.id) != Some(Stage::Released)) {
                return Err(ApiError::storage("another host has restored the settings"));
            }
            self.cluster.restore_settings(&copies, false).await
        };
        let mut waiting = step("restore settings", due.len(), restoring).await?;
        let restored = copies.iter().filter(|copy| !waiting.contains_key(&copy.name));
        let acls: Vec<_> = restored.map(|copy| protection::of_copy(&copy.name)).collect();
        self.cluster.remove_acls(&acls).await?;
        for node in self.cluster.peers.nodes() {
            let unrestored = self.cluster.unrestored_at(node, &copies).await?;
            for topic in [unrestored, self.cluster.protected_at(node).await?].concat() {
                let reason =
                    || ApiError::storage(format!("waiting until broker {node} applies the settings"));
                waiting.entry(topic).or_insert_with(reason);
            }
        }
        let mut ready = Vec::new();
        for one in due {
            match waiting.get(&one.copy.name) {
                None => ready.push(one),
                Some(reason) => self.cluster.report_progress(one.topic.id, &reason.text),
            }
        }
        step("record settings", ready.len(), self.record(&ready, Stage::Restored)).await
    }

    /// Moves partitions to stock brokers, and records the topics that have arrived there.
    async fn hand_over(&self, image: &Image, due: &[Promoted]) -> Result<(), ApiError> {
        let (mut moves, mut done, snapshot) = (Vec::new(), Vec::new(), self.catalogue.snapshot());
        for one in due {
            let mut is_done = snapshot.topic_by_id(one.topic.id).is_none();
            for (index, partition) in one.topic.partitions.iter().enumerate() {
                let id = id_of(one.topic.id, index);
                let Some(next) = next_replicas(image, partition, one.copy.replicas, id) else { continue };
                is_done = false;
                if !next.is_empty() {
                    moves.push((place(&one.topic.name, index), Some(next)));
                }
            }
            self.cluster.report_progress(one.topic.id, "moving the partitions to their stock brokers");
            done.extend(is_done.then_some(one));
        }
        step("move partitions", moves.len(), self.request(&moves)).await?;
        step("record end", done.len(), self.record(&done, Stage::Done)).await?;
        done.iter()
            .for_each(|one| tracing::info!(topic = one.topic.name, "topic promoted; stock brokers lead it"));
        Ok(())
    }

    /// Records the next stage of these topics.
    async fn record(&self, topics: &[&Promoted], stage: Stage) -> Result<(), ApiError> {
        let change = |one: &&Promoted| (one.topic.id, Some(one.copy.clone().at(stage)));
        self.cluster.store(&topics.iter().map(change).collect::<Vec<_>>()).await
    }
}

/// Performs a step for this number of topics or partitions, unless there are none.
async fn step<T: Default>(
    step: &str,
    count: usize,
    work: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    if count == 0 {
        return Ok(T::default());
    }
    tracing::debug!(step, count, "promotion step begins");
    work.await.inspect(|_| tracing::debug!(step, count, "promotion step ends"))
}

/// Returns the running stock brokers that have a partition and keep it.
fn running_replicas(image: &Image, partition: &Partition) -> Vec<i32> {
    let (_, mut stock) = replicas(image, partition);
    stock.retain(|node| is_running(image, *node) && !partition.removing.contains(node));
    stock
}

/// Returns the replicas that a promoted partition gets next, or `None` if it has its final ones. The list is empty while no stock
/// broker is in sync.
///
/// The controller removes a host only if all remaining replicas are in sync. Others are therefore added afterwards.
fn next_replicas(image: &Image, partition: &Partition, wanted: usize, id: PartitionId) -> Option<Vec<i32>> {
    let (hosts, stock) = replicas(image, partition);
    if !hosts.is_empty() {
        let running = running_replicas(image, partition);
        let has_data = running.iter().any(|node| partition.isr.contains(node));
        return Some(if has_data { running } else { Vec::new() });
    }
    let present = stock.len();
    Some(spread::filled(image, id, stock, wanted)).filter(|next| next.len() > present)
}
