//! The mirrored topics, and the tasks of their partitions.

mod changes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::reports::Report;
use crate::cluster::{self, ClusterError, Partition, TopicInfo, TopicSettings};
use crate::inventory::{self, ALL, Item, Kind};
use crate::mirror::links::Links;
use crate::mirror::state::State;
use crate::mirror::status::Cell;
use crate::mirror::target::{count, is_promoted};
use crate::mirror::task::Task;
use crate::mirror::tombstones::Tombstones;
use crate::mirror::topic::{End, Topic};
use crate::mirror::trouble::{Halt, Pass, Side, Trouble};
use crate::settings::{self, is_copy};

/// The maximum number of partitions of a topic. Each one needs memory.
const PARTITIONS_MAX: i32 = 100_000;
/// Number of consecutive checks in which a topic must be missing to count as deleted. A broker that has just
/// started may not know all topics.
const ABSENT_MAX: u32 = 2;

/// All topics that the mirror has selected since its start.
pub(super) struct Topics {
    links: Arc<Links>,
    stop: CancellationToken,
    known: BTreeMap<String, Known>,
    tasks: JoinSet<()>,
    /// Number of partitions that were assigned to connections.
    dealt: usize,
}

struct Known {
    topic: Arc<Topic>,
    /// Number of its partitions that have or had a task.
    running: i32,
    stage: Stage,
    /// The items of its settings, as of the last check.
    settings: Vec<Item>,
    /// The hash of the source's settings at that time.
    source_digest: u64,
    report: Report,
    absent: u32,
}

enum Stage {
    /// The copy has all partitions and settings.
    Current,
    /// The copy is ready except for its ACLs.
    NeedsAcls,
    /// An action must be retried, for a topic with this number of partitions.
    Waits(Pass, i32),
    Promoted,
    Stopped(Halt),
}

/// The result of checking a topic.
pub(super) struct Facts<'a> {
    pub(super) source: Result<TopicSettings, ClusterError>,
    /// The settings of a copy that has been started.
    pub(super) copy: Option<TopicSettings>,
    /// The defaults of the destination, if it has joined a cluster.
    pub(super) cluster: Option<&'a TopicSettings>,
    /// The reason why the name of the copy is not possible. It does not affect a copy that has been started.
    pub(super) refused: Option<&'a String>,
}

impl Topics {
    pub(super) fn new(links: Arc<Links>, stop: CancellationToken) -> Self {
        Self { links, stop, known: BTreeMap::new(), tasks: JoinSet::new(), dealt: 0 }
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
        (0..count(info)).for_each(|index| self.cell(&info.name, index).enter(State::Paused, None));
    }

    /// Manages one mirrored topic.
    pub(super) async fn keep(&mut self, info: &TopicInfo, facts: Facts<'_>) {
        let copy = self.links.config.rename.target_name(&info.name);
        let known = self.known.entry(info.name.clone()).or_insert_with(|| Known {
            topic: Arc::new(Topic::new(&info.name, &copy, info.id)),
            running: 0,
            stage: Stage::Current,
            settings: Vec::new(),
            source_digest: 0,
            report: Report::default(),
            absent: 0,
        });
        known.absent = 0;
        self.links.board.set_topic_id(&info.name, known.topic.id);
        if matches!(known.stage, Stage::Stopped(_)) {
            return;
        }
        if count(info) > PARTITIONS_MAX && known.running == 0 {
            return self.halt(&info.name, 1, Halt::too_many_partitions(count(info), PARTITIONS_MAX));
        }
        let done = match facts.refused.filter(|_| known.running == 0) {
            _ if known.topic.is_promoted() => Ok(()),
            Some(reason) => Err(Trouble::Halt(Halt::not_renamed(reason))),
            None if known.topic.id == info.id => known.follow(&self.links, info, facts).await,
            None => Err(Trouble::Halt(Halt::recreated(known.topic.id, info.id))),
        };
        match done {
            Ok(()) if known.topic.is_promoted() => self.promote(info),
            // Records must not be readable before the denials exist.
            Ok(()) if self.links.config.acls && known.running == 0 => known.stage = Stage::NeedsAcls,
            Ok(()) => self.begin_new_partitions(info),
            Err(Trouble::Halt(halt)) => self.halt(&info.name, count(info), halt),
            Err(Trouble::Pass(pass)) => self.wait(info, pass),
            Err(Trouble::Realign(reason)) => self.wait(info, reason.into()),
        }
    }

    pub(super) fn begin_new_partitions(&mut self, info: &TopicInfo) {
        let Some(known) = self.known.get_mut(&info.name) else { return };
        known.stage = if known.topic.is_promoted() { Stage::Promoted } else { Stage::Current };
        let begun = known.running;
        known.running = begun.max(count(info));
        (begun..count(info)).for_each(|index| self.begin(&info.name, index));
    }

    /// Lets all partitions of a promoted topic watch their source, including those whose task has ended.
    fn promote(&mut self, info: &TopicInfo) {
        let running =
            self.known.get(&info.name).filter(|known| !known.has_ended()).map_or(0, |known| known.running);
        for index in 0..running {
            let cell = self.cell(&info.name, index);
            if !cell.is_promoted() && (cell.state().is_stopped() || self.links.config.once) {
                self.begin(&info.name, index);
            }
        }
        self.begin_new_partitions(info);
    }

    fn begin(&mut self, name: &str, index: i32) {
        let to = self.dealt.checked_rem(self.links.to.len()).and_then(|at| self.links.to.get(at)).cloned();
        // There is always at least one connection.
        let (Some(writers), Some(known)) = (to, self.known.get(name)) else { return };
        self.dealt = self.dealt.saturating_add(1);
        let task = Task {
            links: Arc::clone(&self.links),
            topic: Arc::clone(&known.topic),
            partition: Partition { topic: name.to_owned(), index },
            copy: Partition { topic: known.topic.copy.clone(), index },
            cell: self.cell(name, index),
            writers,
            stop: self.stop.clone(),
        };
        let is_suspect =
            known.report.had_failed(&task.partition) && known.topic.tombstone_retention().is_some();
        self.tasks.spawn(task.run(if is_suspect { Tombstones::suspect() } else { Tombstones::default() }));
    }

    /// Stops a topic's partitions, including those without a task.
    fn halt(&mut self, name: &str, partitions: i32, halt: Halt) {
        let Some(known) = self.known.get_mut(name) else { return };
        known.topic.end(End::Halt(halt.clone()));
        known.stage = Stage::Stopped(halt.clone());
        for index in 0..partitions.max(known.running) {
            Some(self.cell(name, index))
                .filter(|cell| !cell.state().is_stopped())
                .inspect(|cell| cell.halt(halt.clone()));
        }
    }

    pub(super) fn give_up(&mut self, failures: u32) {
        let waiting = self.known.iter().filter_map(|(name, known)| match &known.stage {
            Stage::Waits(pass, partitions) => Some((name.clone(), *partitions, pass.final_after(failures)?)),
            _ => None,
        });
        for (name, partitions, halt) in waiting.collect::<Vec<_>>() {
            self.halt(&name, partitions, halt);
        }
    }

    /// Records that a topic must be checked again. Its partitions without a task show the reason.
    pub(super) fn wait(&mut self, info: &TopicInfo, pass: Pass) {
        tracing::debug!(topic = info.name, pass.reason, "a topic waits");
        let Some(known) = self.known.get_mut(&info.name) else { return };
        known.stage = Stage::Waits(pass.clone(), count(info));
        (known.running..count(info)).for_each(|index| self.cell(&info.name, index).wait(pass.clone()));
    }

    /// Handles topics that are missing at the source.
    pub(super) async fn absent(&mut self, names: &BTreeSet<String>) {
        let mut gone = Vec::new();
        for (name, known) in
            self.known.iter_mut().filter(|(name, known)| !names.contains(*name) && !known.has_ended())
        {
            known.absent = known.absent.saturating_add(1);
            known.stage = Stage::Waits("the source does not list the topic".to_owned().into(), known.running);
            gone.extend((known.absent >= ABSENT_MAX).then(|| (name.clone(), known.topic.id)));
        }
        for (name, id) in gone {
            // The list also omits topics that this user may not describe.
            let found = self.links.source.topics(cluster::Topics::Named(std::slice::from_ref(&name))).await;
            if found.is_ok_and(|found| found.is_empty()) {
                self.halt(&name, 1, Halt::deleted(id));
            }
        }
    }

    /// Updates the reports that the copies have.
    pub(super) async fn report(&mut self) {
        let (uncopied, failed) =
            (self.links.board.uncopied_items(), self.links.board.failed_groups_and_acls());
        for (name, known) in self.known.iter_mut().filter(|(_, known)| !known.topic.is_promoted()) {
            let settings = known.settings.iter().filter(|item| item.name != ALL);
            let failed = failed.iter().filter(|(_, topics)| topics.is_empty() || topics.contains(name));
            let items: Vec<Item> = settings.chain(failed.map(|(item, _)| item)).cloned().collect();
            known.report.update(&self.links.keeper(), &known.topic, items, &uncopied).await;
        }
    }

    /// Returns the items of all topics and their settings.
    pub(super) fn items(&self) -> impl Iterator<Item = Item> {
        self.known.iter().flat_map(|(name, known)| {
            let of = |state| Item::topic(name, state);
            let (topic, mut settings) = match &known.stage {
                Stage::Current => {
                    return [vec![of(inventory::State::Copied)], known.settings.clone()].concat();
                }
                Stage::Promoted => return vec![of(inventory::State::Promoted)],
                Stage::NeedsAcls => (of(inventory::State::Pending), known.settings.clone()),
                Stage::Waits(pass, _) => (pass.item(name), known.settings.clone()),
                Stage::Stopped(halt) => (halt.item(name), Vec::new()),
            };
            settings.iter_mut().for_each(|item| item.outdate("the topic cannot be checked"));
            [vec![topic], settings].concat()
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

    fn cell(&self, topic: &str, index: i32) -> Arc<Cell> {
        let partition = Partition { topic: topic.to_owned(), index };
        self.links.board.cell(&partition, &self.links.config.rename.target_name(topic))
    }
}

impl Known {
    fn has_ended(&self) -> bool {
        matches!(self.stage, Stage::Promoted | Stage::Stopped(_))
    }

    /// Ensures that the copy exists with the partitions and settings of its source, unless it was promoted.
    async fn follow(&mut self, links: &Links, info: &TopicInfo, facts: Facts<'_>) -> Result<(), Trouble> {
        let (keeper, topic) = (links.keeper(), &self.topic);
        links.config.check_destination(facts.cluster)?;
        let source = match facts.source {
            Ok(source) => source,
            Err(error) => {
                // An existing copy must learn that it is no longer current.
                if self.running == 0
                    && let Ok(copy) = keeper.configs(topic).await
                    && keeper.check(topic, &copy).is_ok()
                {
                    self.report.found(&copy, true);
                }
                return Err(Trouble::of_cluster(Side::Source, &error));
            }
        };
        self.source_digest = changes::digest(&source);
        if settings::is_protected(&source) {
            return Err(Trouble::Pass("source: the topic is a copy, and no host leads it".to_owned().into()));
        }
        let replicas = links.source.replication_factor(&info.name);
        topic.learn(&source);
        let copy = match facts.copy {
            _ if self.running == 0 => keeper.prepare(topic, count(info), replicas).await?,
            Some(copy) => copy,
            None => keeper.configs(topic).await?,
        };
        if is_promoted(topic, &copy) {
            topic.end(End::Promoted);
            return Ok(());
        }
        if !is_copy(&copy) {
            // The tasks of the partitions decide whether this is permanent.
            return Err(Trouble::Pass(
                format!("destination: the topic {} is currently no copy", topic.copy).into(),
            ));
        }
        keeper.check_wanted(topic, &copy)?;
        if (1..count(info)).contains(&self.running) {
            keeper.grow(topic, count(info)).await?;
        }
        self.report.found(&copy, self.running == 0);
        let (source, copy) =
            (settings::Topic { settings: &source, replicas }, settings::Topic::copy(&copy, facts.cluster));
        let compared = settings::compare(source, copy, links.config.destination(facts.cluster));
        let refused = keeper.settle(topic, &compared.changes).await?;
        let others = Item::new(Kind::Setting, ALL, inventory::State::Copied);
        self.settings = compared
            .differences
            .into_iter()
            .chain(refused)
            .chain([others])
            .map(|item| item.of(&info.name))
            .collect();
        Ok(())
    }
}
