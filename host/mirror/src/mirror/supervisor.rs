//! Periodically checks the source for new, changed and deleted topics, and starts a task for each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::MirrorError;
use super::backoff::Backoff;
use super::contact;
use super::discover::{NO_TOPIC, Selection, Treatment, check_other_cluster};
use super::groups::Carrier;
use super::links::{Links, Topic};
use super::partition::{ONCE_FAILURES_MAX, Task};
use super::problems;
use super::security::{self, Security};
use super::settings;
use super::sizes;
use super::state::State;
use super::target::count;
use super::trouble::{Halt, Pass, Side, Trouble};
use crate::cluster::{LEFT_OUT, Partition, TopicInfo, Topics};

/// The description of this task in notes about failures.
const LOOKING: &str = "checking the source for new topics and settings";
/// The maximum number of partitions of a topic. Each one needs memory.
const PARTITIONS_MAX: i32 = 100_000;
/// Number of consecutive checks in which a topic must be missing to count as deleted. A broker that has just
/// started may not know all topics.
const ABSENT_MAX: u32 = 2;

/// The task that manages all topics.
pub(super) struct Supervisor {
    links: Arc<Links>,
    stop: CancellationToken,
    selection: Selection,
    security: Security,
    topics: BTreeMap<String, Known>,
    tasks: JoinSet<()>,
    /// Number of partitions that were assigned to connections.
    dealt: usize,
    /// True once both clusters have answered.
    reached: bool,
}

/// A known topic.
struct Known {
    topic: Arc<Topic>,
    /// Number of its partitions that have a task.
    running: i32,
    /// The settings that were last applied to the copy.
    carried: Option<settings::Carried>,
    /// True if the topic is no longer mirrored.
    stopped: bool,
    /// True if the copy is ready except for its ACLs.
    needs_acls: bool,
    /// True if an action must be retried.
    pending: bool,
    /// The reason for waiting, and the number of partitions at that time.
    waits: Option<(String, i32)>,
    absent: u32,
}

impl Supervisor {
    pub(super) fn new(links: Arc<Links>, stop: CancellationToken) -> Self {
        let selection = Selection::new(&links.config);
        let (topics, tasks) = (BTreeMap::new(), JoinSet::new());
        Self {
            links,
            stop,
            selection,
            security: Security::default(),
            topics,
            tasks,
            dealt: 0,
            reached: false,
        }
    }

    /// Runs until the mirror stops or, with `once`, until all partitions have caught up or stopped.
    pub(super) async fn run(mut self) -> Result<(), MirrorError> {
        let copied = CancellationToken::new();
        let groups = tokio::spawn(Carrier::new(Arc::clone(&self.links)).run(copied.clone()));
        let contact = tokio::spawn(contact::watch(Arc::clone(&self.links)));
        let sizes = tokio::spawn(sizes::watch(Arc::clone(&self.links)));
        let problems = tokio::spawn(problems::watch(Arc::clone(&self.links)));
        let mut ended = self.look_and_wait().await;
        if ended.is_ok() && self.links.config.once {
            // The settings may have changed while the records were copied.
            ended = self.stop.clone().run_until_cancelled(self.copy_security()).await.unwrap_or(Ok(()));
        }
        self.stop.cancel();
        while self.tasks.join_next().await.is_some() {}
        contact.abort();
        sizes.abort();
        // The final status contains the remaining problems.
        problems.abort();
        // The last round of copying committed offsets includes the data that was copied last.
        copied.cancel();
        if let Err(error) = groups.await {
            tracing::error!(%error, "the task that copies committed offsets ended early");
        }
        self.links.board.close();
        ended
    }

    async fn look_and_wait(&mut self) -> Result<(), MirrorError> {
        let (stop, once) = (self.stop.clone(), self.links.config.once);
        let mut backoff = Backoff::default();
        loop {
            let looked = tokio::select! {
                biased;
                () = stop.cancelled() => return Ok(()),
                looked = self.look() => looked,
            };
            match looked {
                Err(error @ (MirrorError::NoTopic { .. } | MirrorError::SameCluster { .. })) => {
                    return Err(error);
                }
                Err(error) if !self.reached && !self.links.config.waits_for_clusters => return Err(error),
                Err(error) => self.links.board.fails(LOOKING, &error),
                Ok(()) => {
                    self.links.board.works(LOOKING);
                    if !self.is_pending() {
                        backoff.succeed();
                    }
                }
            }
            if once && backoff.failures() >= ONCE_FAILURES_MAX {
                self.give_up(backoff.failures());
            }
            let refresh = self.links.config.refresh;
            let is_due = self.is_pending() || !self.reached;
            let pause = if is_due { backoff.fail().min(refresh) } else { refresh };
            if !self.wait(pause, once && !self.is_pending()).await {
                return Ok(());
            }
        }
    }

    /// Waits for the next check. Returns false if there is none because the mirror stops or, with
    /// `until_done`, all tasks have ended.
    async fn wait(&mut self, pause: Duration, until_done: bool) -> bool {
        let next = sleep(pause);
        tokio::pin!(next);
        loop {
            if until_done && self.tasks.is_empty() {
                return false;
            }
            tokio::select! {
                () = self.stop.cancelled() => return false,
                Some(_) = self.tasks.join_next() => {}
                () = self.links.answers_again.notified(), if !self.reached => return true,
                () = &mut next, if !until_done => return true,
            }
        }
    }

    fn is_pending(&self) -> bool {
        self.topics.values().any(|known| known.pending && !known.stopped)
    }

    async fn look(&mut self) -> Result<(), MirrorError> {
        let all = self.links.source.topics(Topics::All).await.map_err(MirrorError::Source)?;
        self.links.board.replace_note(LEFT_OUT, self.links.source.topics_left_out());
        let (mut names, mut wanted) = (BTreeSet::new(), Vec::new());
        for info in all {
            names.insert(info.name.clone());
            match self.selection.treatment(&info) {
                Treatment::Copied => wanted.push(info),
                Treatment::Paused => self.report_paused(&info),
                Treatment::Ignored => {}
            }
        }
        let new: Vec<&TopicInfo> =
            wanted.iter().filter(|info| !self.topics.contains_key(&info.name)).collect();
        let Links { config, source, target, .. } = &*self.links;
        if !self.reached && !config.waits_for_clusters {
            // Finds missing permissions and authorizers before anything is changed.
            security::plan(config, (source, target), &BTreeMap::new()).await?;
        }
        if !self.reached || !new.is_empty() {
            check_other_cluster(&self.links.target, &new).await?;
            self.reached = true;
        }
        self.note_no_topic(wanted.is_empty(), &names)?;
        let refused = self.links.config.rename.refused(wanted.iter().map(|info| info.name.as_str()));
        for info in &wanted {
            self.topic(info, refused.get(&info.name)).await;
        }
        self.absent(&names).await;
        self.secure_and_begin(&wanted).await;
        Ok(())
    }

    /// Copies the security settings, and starts the topics that have waited for their ACLs.
    async fn secure_and_begin(&mut self, wanted: &[TopicInfo]) {
        let failure = self.copy_security().await.err().map(|error| format!(": {error}")).unwrap_or_default();
        for info in wanted {
            let known = self.topics.get(&info.name).filter(|known| known.needs_acls && !known.stopped);
            match known.map(|known| self.security.protects(&known.topic)) {
                Some(true) => self.begin_new_partitions(info),
                Some(false) => {
                    self.wait_without_task(info, &format!("the ACLs are not copied yet{failure}").into())
                }
                None => {}
            }
        }
    }

    /// Copies the security settings, with the ACLs of the topics whose copies have passed all checks.
    async fn copy_security(&mut self) -> Result<(), MirrorError> {
        let present = self.topics.values().filter(|known| !known.stopped && known.absent == 0);
        let checked = present.filter(|known| known.needs_acls || known.running > 0);
        let topics: Vec<_> = checked.map(|known| Arc::clone(&known.topic)).collect();
        self.security.copy(&self.links, &topics).await
    }

    /// Adds a note about each pattern without a match, even if other patterns match.
    fn note_no_topic(&self, none: bool, names: &BTreeSet<String>) -> Result<(), MirrorError> {
        if none && self.topics.is_empty() && self.links.config.once {
            return Err(MirrorError::NoTopic { patterns: self.selection.patterns() });
        }
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        self.links.board.note_all(NO_TOPIC, self.selection.unmatched(&names));
        Ok(())
    }

    fn report_paused(&self, info: &TopicInfo) {
        for index in 0..count(info) {
            self.cell(&info.name, index).enter(State::Paused, None);
        }
    }

    /// Manages one mirrored topic. `refused` is the reason why its name at the destination is not possible.
    /// It stops the topic unless a copy with this name already exists.
    async fn topic(&mut self, info: &TopicInfo, refused: Option<&String>) {
        let copy = self.links.config.rename.target_name(&info.name);
        let known = self.topics.entry(info.name.clone()).or_insert_with(|| Known {
            topic: Arc::new(Topic::new(&info.name, &copy, info.id)),
            running: 0,
            carried: None,
            stopped: false,
            needs_acls: false,
            pending: true,
            waits: None,
            absent: 0,
        });
        known.absent = 0;
        if known.stopped {
            return;
        }
        let before = known.topic.id;
        if count(info) > PARTITIONS_MAX && known.running == 0 {
            return self.halt(&info.name, 1, &Halt::too_many_partitions(count(info), PARTITIONS_MAX));
        }
        let done = match refused.filter(|_| known.running == 0) {
            Some(reason) => Err(Trouble::Halt(Halt::not_renamed(reason))),
            None if before == info.id => self.keep(info).await,
            None => Err(Trouble::Halt(Halt::recreated(before, info.id))),
        };
        let Err(trouble) = done else { return };
        match trouble {
            Trouble::Halt(halt) => self.halt(&info.name, count(info), &halt),
            Trouble::Pass(pass) => self.wait_without_task(info, &pass),
            Trouble::Realign(reason) => self.wait_without_task(info, &reason.into()),
        }
    }

    /// Ensures that the copy exists with the same partitions as its source, and that each partition has a
    /// task.
    async fn keep(&mut self, info: &TopicInfo) -> Result<(), Trouble> {
        let links = Arc::clone(&self.links);
        let Some(known) = self.topics.get_mut(&info.name) else { return Ok(()) };
        (known.pending, known.needs_acls) = (true, false);
        let topic = Arc::clone(&known.topic);
        if known.running == 0 {
            links.keeper().prepare(&topic, count(info)).await?;
        } else {
            links.keeper().check_wanted(&topic).await?;
            if count(info) > known.running {
                links.keeper().grow(&topic, count(info)).await?;
            }
        }
        let source = links.source.topic_configs(&info.name).await;
        let source = source.map_err(|error| Trouble::of_cluster(Side::Source, &error))?;
        topic.set_copy(settings::is_copy(&source));
        let carried = settings::carried(&source, &links.config.target_config);
        if known.carried.as_ref() != Some(&carried) {
            links.keeper().settle(&topic, &carried).await?;
            known.carried = Some(carried);
        }
        // Records must not be readable before the denials exist.
        known.needs_acls = links.config.acls && known.running == 0;
        if !known.needs_acls {
            self.begin_new_partitions(info);
        }
        Ok(())
    }

    fn begin_new_partitions(&mut self, info: &TopicInfo) {
        let Some(known) = self.topics.get_mut(&info.name) else { return };
        (known.pending, known.needs_acls) = (false, false);
        let (topic, begun) = (Arc::clone(&known.topic), known.running);
        known.running = begun.max(count(info));
        for index in begun..count(info) {
            self.begin(&topic, index);
        }
    }

    fn begin(&mut self, topic: &Arc<Topic>, index: i32) {
        let to = self.dealt.checked_rem(self.links.to.len()).and_then(|at| self.links.to.get(at)).cloned();
        // There is always at least one connection.
        let Some(writers) = to else { return };
        self.dealt = self.dealt.saturating_add(1);
        let task = Task {
            links: Arc::clone(&self.links),
            topic: Arc::clone(topic),
            partition: Partition { topic: topic.name.clone(), index },
            copy: Partition { topic: topic.copy.clone(), index },
            cell: self.cell(&topic.name, index),
            writers,
            stop: self.stop.clone(),
        };
        self.tasks.spawn(task.run());
    }

    /// Stops a topic's partitions, including those without a task.
    fn halt(&mut self, name: &str, partitions: i32, halt: &Halt) {
        let Some(known) = self.topics.get_mut(name) else { return };
        known.stopped = true;
        known.topic.stop(halt.clone());
        for index in known.running..partitions {
            self.cell(name, index).halt(halt.clone());
        }
    }

    /// Stops the topics that are still waiting, so that a mirror with `once` can end.
    fn give_up(&mut self, failures: u32) {
        let waiting = self.topics.iter_mut().filter(|(_, known)| known.pending && !known.stopped);
        let waiting: Vec<_> =
            waiting.filter_map(|(name, known)| Some((name.clone(), known.waits.take()?))).collect();
        for (name, (reason, partitions)) in waiting {
            self.halt(&name, partitions, &Halt::gave_up(failures, &reason));
        }
    }

    fn wait_without_task(&mut self, info: &TopicInfo, pass: &Pass) {
        tracing::debug!(topic = info.name, pass.reason, "a topic waits");
        let Some(known) = self.topics.get_mut(&info.name) else { return };
        known.waits = Some((pass.reason.clone(), count(info)));
        let running = known.running;
        for index in running..count(info) {
            self.cell(&info.name, index).wait(pass.clone());
        }
    }

    /// Handles topics that are missing at the source.
    async fn absent(&mut self, names: &BTreeSet<String>) {
        let mut gone = Vec::new();
        for (name, known) in self.topics.iter_mut().filter(|(name, _)| !names.contains(*name)) {
            known.absent = known.absent.saturating_add(1);
            if known.absent == ABSENT_MAX && !known.stopped {
                gone.push((name.clone(), known.running, known.topic.id));
            }
        }
        for (name, running, id) in gone {
            // The list also omits topics that this user may not describe.
            let named = [name.clone()];
            match self.links.source.topics(Topics::Named(&named)).await {
                Ok(found) if found.is_empty() => self.halt(&name, running, &Halt::deleted(id)),
                _ => drop(self.topics.get_mut(&name).map(|known| known.absent = 0)),
            }
        }
    }

    fn cell(&self, topic: &str, index: i32) -> Arc<super::progress::Cell> {
        let partition = Partition { topic: topic.to_owned(), index };
        self.links.board.cell(&partition, &self.links.config.rename.target_name(topic))
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::cluster::ClusterConfig;
    use crate::mirror::MirrorConfig;
    use crate::mirror::progress::Board;
    use uuid::Uuid;

    #[test]
    fn a_mirror_that_shall_end_gives_up_a_topic_that_only_waits() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            // No server listens on this port.
            let unreachable = || ClusterConfig { attempts_max: 1, ..ClusterConfig::new(["127.0.0.1:1"]) };
            let mut config = MirrorConfig::new(unreachable(), unreachable());
            (config.once, config.refresh) = (true, Duration::from_millis(1));
            let links = Arc::new(Links::new(config, Board::new().0));
            let mut supervisor = Supervisor::new(Arc::clone(&links), CancellationToken::new());
            supervisor.reached = true;
            let known = Known {
                topic: Arc::new(Topic::new("late", "late", Uuid::nil())),
                running: 0,
                carried: None,
                stopped: false,
                needs_acls: false,
                pending: true,
                waits: Some(("no answer".to_owned(), 2)),
                absent: 0,
            };
            supervisor.topics.insert("late".to_owned(), known);
            let ended = tokio::time::timeout(Duration::from_secs(60), supervisor.run());
            ended.await.unwrap().unwrap();
            let snapshot = links.board.snapshot();
            let reported: Vec<_> = snapshot.partitions.iter().map(|one| (one.partition, one.state)).collect();
            assert_eq!(reported, [(0, State::Failed), (1, State::Failed)], "{snapshot:#?}");
        });
    }
}
