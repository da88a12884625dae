//! The mirrored topics, and the tasks of their partitions.

mod changes;
mod follow;
mod keep;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Partition, TopicInfo};

use super::reports::Report;
use crate::concurrently;
use crate::inventory::{self, ALL, Item};
use crate::mirror::context::MirrorContext;
use crate::mirror::partition_error::{FatalError, RetriableError};
use crate::mirror::state::State;
use crate::mirror::status::StatusHandle;
use crate::mirror::target::count;
use crate::mirror::task::{Task, deleted};
use crate::mirror::tombstones::Tombstones;
use crate::mirror::topic::{End, Topic};
pub(super) use follow::Facts;

/// Number of consecutive checks in which a topic must be missing before the mirror finds out whether it is deleted.
const ABSENT_MAX: u32 = 2;
/// Number of topics that are checked or changed at the same time.
const AT_ONCE_MAX: usize = 16;

/// All topics that the mirror has selected since its start.
pub(super) struct Topics {
    context: Arc<MirrorContext>,
    stop: CancellationToken,
    known: BTreeMap<String, Known>,
    tasks: JoinSet<()>,
    /// Number of partitions that were assigned to connections.
    dealt: usize,
}

struct Known {
    topic: Arc<Topic>,
    /// Ends its tasks.
    stop: CancellationToken,
    /// Number of its partitions that have or had a task.
    running: i32,
    stage: Stage,
    /// The items of its configs, as of the last check.
    configs: Vec<Item>,
    /// The hash of the source's configs at that time.
    source_digest: u64,
    report: Report,
    absent: u32,
    /// The reason why the last check has not changed the copy, and its number of partitions.
    held: Option<(RetriableError, i32)>,
}

enum Stage {
    /// The copy has all partitions and configs.
    Current,
    /// The copy is ready except for its ACLs.
    NeedsAcls,
    /// An action must be retried, for a topic with this number of partitions.
    Waits(RetriableError, i32),
    Promoted,
    Stopped(FatalError),
}

impl Topics {
    pub(super) fn new(context: Arc<MirrorContext>, stop: CancellationToken) -> Self {
        Self { context, stop, known: BTreeMap::new(), tasks: JoinSet::new(), dealt: 0 }
    }

    pub(super) fn knows(&self, name: &str) -> bool {
        self.known.contains_key(name)
    }

    /// Returns the number of partitions that were started, or that of their topics if it is higher.
    pub(super) fn partitions(&self) -> i64 {
        self.known.values().map(|known| i64::from(known.running.max(1))).sum()
    }

    /// Returns true if an action must be retried.
    pub(super) fn is_pending(&self) -> bool {
        self.known.values().any(|known| matches!(known.stage, Stage::Waits(..) | Stage::NeedsAcls))
    }

    /// Returns the names of the copies that are being written.
    pub(super) fn running_copies(&self) -> Vec<String> {
        let running = self.known.values().filter(|known| known.running > 0 && !known.has_ended());
        running.map(|known| known.topic.copy.clone()).collect()
    }

    /// Returns the topics whose copies have passed all checks.
    pub(super) fn checked(&self) -> Vec<Arc<Topic>> {
        let present = self.known.values().filter(|known| !known.has_ended() && known.absent == 0);
        let checked = present.filter(|known| matches!(known.stage, Stage::NeedsAcls) || known.running > 0);
        checked.map(|known| Arc::clone(&known.topic)).collect()
    }

    pub(super) fn waits_for_acls(&self, name: &str) -> Option<&Topic> {
        self.known
            .get(name)
            .filter(|known| matches!(known.stage, Stage::NeedsAcls))
            .map(|known| &*known.topic)
    }

    pub(super) fn pause(&self, info: &TopicInfo) {
        (0..count(info)).for_each(|index| self.handle(&info.name, index).enter(State::Paused, None));
    }

    pub(super) fn begin_new_partitions(&mut self, info: &TopicInfo) {
        let Some(known) = self.known.get_mut(&info.name) else { return };
        known.stage = if known.topic.is_promoted() { Stage::Promoted } else { Stage::Current };
        let begun = known.running;
        let held = known.held.take();
        let usable = held.as_ref().map_or(i32::MAX, |held| held.1).min(count(info));
        known.running = begun.max(usable);
        (begun..usable).for_each(|index| self.begin(&info.name, index));
        match held {
            // No further batch can show which topic the source has.
            Some((pass, _)) if self.context.config.once && self.has_failed(&info.name, usable) => {
                self.fatal(&info.name, count(info), FatalError::failed(pass.reason));
            }
            Some((pass, _)) => self.wait(info, pass),
            None => {}
        }
    }

    /// Returns true if the tasks of these partitions have ended, and at least one of them has stopped.
    fn has_failed(&self, name: &str, partitions: i32) -> bool {
        let open: Vec<_> = (0..partitions)
            .map(|index| self.handle(name, index))
            .filter(|handle| !handle.is_complete())
            .collect();
        !open.is_empty() && open.iter().all(|handle| handle.state().is_stopped())
    }

    /// Lets all partitions of a promoted topic watch their source, including those whose task has ended.
    fn promote(&mut self, info: &TopicInfo) {
        let known = self.known.get(&info.name).filter(|known| !matches!(known.stage, Stage::Promoted));
        let running = known.map_or(0, |known| known.running);
        for index in 0..running {
            let handle = self.handle(&info.name, index);
            if !handle.is_promoted() && (handle.state().is_stopped() || self.context.config.once) {
                self.begin(&info.name, index);
            }
        }
        self.begin_new_partitions(info);
    }

    fn begin(&mut self, name: &str, index: i32) {
        let to =
            self.dealt.checked_rem(self.context.to.len()).and_then(|at| self.context.to.get(at)).cloned();
        let Some(known) = self.known.get(name) else { return };
        self.dealt = self.dealt.saturating_add(1);
        let task = Task {
            context: Arc::clone(&self.context),
            topic: Arc::clone(&known.topic),
            partition: Partition { topic: name.to_owned(), index },
            copy: Partition { topic: known.topic.copy.clone(), index },
            handle: self.handle(name, index),
            writers: to.unwrap_or_default(),
            stop: known.stop.clone(),
        };
        let is_suspect =
            known.report.had_failed(&task.partition) && known.topic.tombstone_retention().is_some();
        self.tasks.spawn(task.run(if is_suspect { Tombstones::suspect() } else { Tombstones::default() }));
    }

    /// Stops a topic's partitions, including those without a task, until the topic passes all checks again.
    fn fatal(&mut self, name: &str, partitions: i32, fatal: FatalError) {
        let Some(known) = self.known.get_mut(name) else { return };
        let fatal = FatalError { may_heal: true, ..fatal.advised(&self.context.config) };
        known.topic.end(End::Halt(fatal.clone()));
        known.stage = Stage::Stopped(fatal.clone());
        let running = known.running;
        for index in 0..partitions.max(running) {
            Some(self.handle(name, index))
                .filter(|handle| index >= running || !handle.state().is_stopped())
                .inspect(|handle| handle.fatal(fatal.clone()));
        }
    }

    pub(super) fn give_up(&mut self, failures: u32) {
        let waiting = self.known.iter().filter_map(|(name, known)| match &known.stage {
            Stage::Waits(pass, partitions) => Some((name.clone(), *partitions, pass.final_after(failures)?)),
            _ => None,
        });
        for (name, partitions, fatal) in waiting.collect::<Vec<_>>() {
            self.fatal(&name, partitions, fatal);
        }
    }

    /// Records that a topic must be checked again. Its partitions without a task show the reason.
    pub(super) fn wait(&mut self, info: &TopicInfo, pass: RetriableError) {
        tracing::debug!(topic = info.name, pass.reason, "a topic waits");
        let Some(known) = self.known.get_mut(&info.name) else { return };
        known.stage = Stage::Waits(pass.clone(), count(info));
        (known.running..count(info)).for_each(|index| self.handle(&info.name, index).wait(pass.clone()));
    }

    /// Handles topics that are missing at the source.
    pub(super) async fn absent(&mut self, names: &BTreeSet<String>) {
        let mut gone = Vec::new();
        for (name, known) in
            self.known.iter_mut().filter(|(name, known)| !names.contains(*name) && !known.has_ended())
        {
            known.absent = known.absent.saturating_add(1);
            known.stage = Stage::Waits("the source does not list the topic".to_owned().into(), known.running);
            gone.extend((known.absent >= ABSENT_MAX).then(|| name.clone()));
        }
        // The list also omits topics that this user may not describe, for which a request by name fails.
        let Ok(unreadable) = self.context.source.unreadable_topics(&gone).await else { return };
        gone.retain(|name| !unreadable.contains_key(name));
        for name in deleted(&self.context.source, gone).await.unwrap_or_default() {
            let Some(topic) = self.known.get(&name).map(|known| Arc::clone(&known.topic)) else { continue };
            topic.mark_gone();
            self.fatal(&name, 1, FatalError::deleted(topic.id));
        }
    }

    /// Updates the reports that the copies have. Returns false if a failure may pass. `is_retry` includes the reports
    /// that have failed since the last check.
    pub(super) async fn report(&mut self, is_retry: bool) -> bool {
        let uncopied = self.context.registry.uncopied_items();
        let failed = self.context.registry.failed_groups_and_acls();
        let topic_sync = self.context.topic_sync();
        let mut updates = Vec::<BoxFuture<'_, bool>>::new();
        for (name, known) in self.known.iter_mut().filter(|(_, known)| !known.topic.is_promoted()) {
            let configs = known.configs.iter().filter(|item| item.name != ALL);
            let failed = failed.iter().filter(|(_, topics)| topics.is_empty() || topics.contains(name));
            let items: Vec<Item> = configs.chain(failed.map(|(item, _)| item)).cloned().collect();
            // Other stages have already been retried.
            let is_retry = is_retry && matches!(known.stage, Stage::Current);
            if let Some(report) = known.report.changed(&known.topic, items, &uncopied, is_retry) {
                let stored = known.report.store(&topic_sync, &known.topic, report);
                updates.push(Box::pin(async move { stored.await || !is_retry }));
            }
        }
        concurrently(AT_ONCE_MAX, updates).await.into_iter().all(|is_decided| is_decided)
    }

    /// Returns the items of all topics and their configs.
    pub(super) fn items(&self) -> impl Iterator<Item = Item> {
        self.known.iter().flat_map(|(name, known)| {
            let of = |state| Item::topic(name, state);
            let (topic, mut configs) = match &known.stage {
                Stage::Current => {
                    return [vec![of(inventory::State::Copied)], known.configs.clone()].concat();
                }
                Stage::Promoted => return vec![of(inventory::State::Promoted)],
                Stage::NeedsAcls => (of(inventory::State::Pending), known.configs.clone()),
                Stage::Waits(pass, _) => (pass.item(name), known.configs.clone()),
                Stage::Stopped(fatal) => (fatal.item(name), Vec::new()),
            };
            configs.iter_mut().for_each(|item| item.outdate("the topic cannot be checked"));
            [vec![topic], configs].concat()
        })
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.tasks.is_empty()
    }

    /// Waits until a task ends. Cancel safe.
    pub(super) async fn next_ended(&mut self) {
        if self.tasks.join_next().await.is_none() {
            std::future::pending().await
        }
    }

    pub(super) async fn wait_for_tasks(&mut self) {
        while self.tasks.join_next().await.is_some() {}
    }

    fn handle(&self, topic: &str, index: i32) -> Arc<StatusHandle> {
        let partition = Partition { topic: topic.to_owned(), index };
        self.context.registry.handle(&partition, &self.context.config.rename.target_name(topic))
    }
}

impl Known {
    fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Promoted | Stage::Stopped(_))
    }
}
