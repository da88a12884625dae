//! Keeps this host and its copies in line with the cluster.
//!
//! Each round reads the [`facts`] at one moment. A pure function, [`plan`], turns them into the [`action`]s that are due. The
//! [`schedule`] starts them in batches that run side by side, so that no topic waits for another one. Before a batch is
//! [performed](perform), it is planned again from newer facts. [`proposals`] keeps the in-sync replicas up to date.

mod action;
mod facts;
mod perform;
mod plan;
mod problem;
mod proposals;
mod schedule;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use uuid::Uuid;
use verbatim_protocol::names::first_of;

use self::action::{Action, Step};
use self::facts::{Ends, Facts};
use self::schedule::{Batch, Schedule};
use crate::catalogue::Catalogue;
use crate::cluster::Cluster;
use crate::errors::{ApiError, Failures};
use crate::partition::Partitions;
use crate::topics::Topics;

/// The longest interval between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The shortest one. Changes that arrive meanwhile share a round.
const PAUSE: Duration = Duration::from_millis(10);

/// Compares this host with the cluster, and acts on the differences.
pub(crate) struct Reconciler {
    cluster: Arc<Cluster>,
    catalogue: Arc<Catalogue>,
    partitions: Arc<Partitions>,
    topics: Arc<Topics>,
    ends: Mutex<Ends>,
    /// Notified when in-sync replicas may have to change.
    proposes: Arc<Notify>,
}

impl Reconciler {
    pub(crate) fn new(
        cluster: &Arc<Cluster>,
        catalogue: &Arc<Catalogue>,
        partitions: &Arc<Partitions>,
        topics: &Arc<Topics>,
    ) -> Self {
        Self {
            cluster: Arc::clone(cluster),
            catalogue: Arc::clone(catalogue),
            partitions: Arc::clone(partitions),
            topics: Arc::clone(topics),
            ends: Mutex::default(),
            proposes: Arc::default(),
        }
    }

    fn ends(&self) -> MutexGuard<'_, Ends> {
        self.ends.lock()
    }

    /// Works until the task is cancelled.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.propose_periodically(), self.expire_periodically(), self.reconcile());
    }

    async fn reconcile(self: &Arc<Self>) {
        let mut images = self.cluster.member.images();
        let mut schedule = Schedule::new(Instant::now());
        let mut running = JoinSet::new();
        let mut reported = BTreeSet::new();
        let mut brokers = Vec::new();
        loop {
            images.mark_unchanged();
            let facts = self.facts();
            if std::mem::replace(&mut brokers, facts.brokers()) != brokers {
                schedule.hurry();
            }
            let actions = self.report(&facts, plan::plan(&facts), &mut reported);
            for batch in schedule.start(actions, Instant::now()) {
                let reconciler = Arc::clone(self);
                running.spawn(async move { (reconciler.perform(&batch).await, batch) });
            }
            let next = schedule.next_attempt().into_iter().fold(Instant::now() + INTERVAL, Instant::min);
            let mut ended = None;
            tokio::select! {
                Ok(()) = images.changed() => {}
                () = self.cluster.hurry.notified() => {}
                () = self.topics.locks.released.notified() => {}
                () = tokio::time::sleep_until(next.into()) => {}
                Some(first) = running.join_next() => ended = Some(first),
            }
            tokio::time::sleep(PAUSE).await;
            let ended = ended.into_iter().chain(std::iter::from_fn(|| running.try_join_next()));
            for (failures, batch) in ended.flatten() {
                let new = schedule.finish(&batch, failures, Instant::now());
                self.log(&facts, &batch, new);
            }
        }
    }

    /// Logs the problems that the last round did not have, notes the progress of promotions, and returns the other actions.
    fn report(
        &self,
        facts: &Facts,
        mut actions: Vec<Action>,
        reported: &mut BTreeSet<(Uuid, &'static str)>,
    ) -> Vec<Action> {
        // A topic is not examined while a request changes it, or while the metadata is outdated.
        let is_unseen = |topic: &Uuid| !facts.is_current || facts.changing.contains(&facts.name_of(*topic));
        let mut present: BTreeSet<_> =
            reported.iter().copied().filter(|(topic, _)| is_unseen(topic)).collect();
        actions.retain(|action| {
            match &action.step {
                Step::Report(problem) => {
                    let key = (action.topic, problem.kind());
                    if present.insert(key) && !reported.contains(&key) {
                        problem.log(&facts.name_of(action.topic), action.index);
                    }
                }
                // The failure of a step that the promotion waits for says more, and remains.
                Step::Wait(reason) => {
                    if present.insert((action.topic, reason)) && !reported.contains(&(action.topic, reason)) {
                        self.topics.progress.set(action.topic, reason);
                    }
                }
                _ => return true,
            }
            false
        });
        *reported = present;
        actions
    }

    /// Logs why a step has failed, once for all topics with the same reason. A promotion shows it as its progress instead.
    fn log(&self, facts: &Facts, batch: &Batch, failures: Failures) {
        let mut reasons: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (topic, ApiError { text, .. }) in failures {
            if facts.records.get(&topic).is_some_and(|copy| copy.promotion.is_some()) {
                self.topics.progress.set(topic, &text);
            }
            reasons.entry(text).or_default().push(facts.name_of(topic));
        }
        for (reason, topics) in reasons {
            let step = batch.kind.name;
            let topics = first_of(&topics, topics.len());
            if batch.kind.may_wait {
                tracing::debug!(step, topics, reason, "a step must wait");
            } else {
                tracing::warn!(step, topics, reason, "a step has failed, and is repeated");
            }
        }
    }
}
