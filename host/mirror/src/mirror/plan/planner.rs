//! Plans one topic. Many are planned at the same time, so each has its own findings.

use std::collections::BTreeMap;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{
    Cluster, ClusterError, Partition, Setting, TopicInfo, TopicSettings, Topics, id_text,
};
use verbatim_protocol::topic_properties::REPORT;

use super::direct::{self, TargetAbilities};
use super::partitions::{self, ASKING_MAX, SourceLogs};
use super::types::{DirectNote, PlannedCopy, PlannedPartition, PlannedTopic, Step};
use crate::direct::Effort;
use crate::direct::permissions::Operation;
use crate::inventory::{Inventory, Item, Kind, State};
use crate::mirror::config::{MirrorConfig, OnDataLost, is_purged};
use crate::mirror::groups::CommitLimit;
use crate::mirror::partition_error::{FatalError, PartitionError, RetriableError, Side};
use crate::mirror::promoted::{LastSeen, end_at_promotion, is_stranded};
use crate::mirror::status::StatusRegistry;
use crate::mirror::target::{Copies, Missing, Target, TopicSync, count, is_promoted};
use crate::mirror::topic::Topic;
use crate::mirror::{left_out, lineage, module_trial};
use crate::requests::PartitionAt;
use crate::{concurrently, configs};

/// Both clusters, and the resources that a `TopicSync` needs.
pub(super) struct Planner<'a> {
    pub(super) source: &'a Cluster,
    pub(super) logs: SourceLogs<'a>,
    pub(super) target: &'a Cluster,
    pub(super) config: &'a MirrorConfig,
    pub(super) admin: Target,
    /// The abilities of a target of direct copies.
    pub(super) allowed: Option<Result<TargetAbilities, PartitionError>>,
    pub(super) is_exact: bool,
    pub(super) registry: StatusRegistry,
    pub(super) copies: Copies,
    /// The defaults of the target, if it has joined a cluster.
    pub(super) cluster: Option<TopicSettings>,
}

/// The results for a topic that its [`PlannedTopic`] does not have.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) items: Vec<Item>,
    pub(super) direct_notes: Vec<DirectNote>,
    /// The estimated time for its gaps.
    pub(super) effort: Effort,
    /// The ends that its copy would reach.
    pub(super) reach: Vec<(Partition, CommitLimit)>,
}

/// The responses about the source's topic and about that of the target.
struct Facts<'a> {
    info: &'a TopicInfo,
    configs: &'a TopicSettings,
    found: Option<&'a TopicInfo>,
}

impl Planner<'_> {
    /// Plans one topic, which is paused if it has no `settings`. Its problems do not affect other topics.
    pub(super) async fn topic(
        &self,
        info: &TopicInfo,
        configs: Option<Result<TopicSettings, ClusterError>>,
        refused: Option<&String>,
    ) -> (PlannedTopic, Findings) {
        let topic = Topic::new(&info.name, &self.config.rename.target_name(&info.name), info.id);
        let mut planned = PlannedTopic {
            topic: topic.name.clone(),
            target_topic: topic.copy.clone(),
            source_topic_id: id_text(info.id),
            step: if configs.is_some() { Step::GoOn } else { Step::Pause },
            copy: None,
            reason: None,
            remedy: None,
            settings: BTreeMap::new(),
            secret: Vec::new(),
            notes: Vec::new(),
            partitions: Vec::new(),
        };
        let mut findings = Findings::default();
        let done = match refused {
            Some(reason) => Err(PartitionError::Fatal(FatalError::not_renamed(reason))),
            None => self.look(info, &topic, configs, &mut planned, &mut findings).await,
        };
        let item = match done {
            Ok(()) => return (planned, findings),
            Err(PartitionError::Fatal(fatal)) => fatal.item(&info.name),
            Err(PartitionError::Retriable(pass)) => pass.item(&info.name),
            Err(PartitionError::Realign(reason)) => RetriableError::from(reason).item(&info.name),
        };
        if item.state.needs_operator() {
            planned.step = Step::Stop;
        }
        planned.reason = item.reason.clone();
        planned.remedy = item.remedy.clone();
        findings.items.push(item);
        (planned, findings)
    }

    async fn look(
        &self,
        info: &TopicInfo,
        topic: &Topic,
        source: Option<Result<TopicSettings, ClusterError>>,
        planned: &mut PlannedTopic,
        findings: &mut Findings,
    ) -> Result<(), PartitionError> {
        let denied = match self.admin.direct().zip(self.allowed.as_ref()).filter(|_| source.is_some()) {
            Some((direct, allowed)) => {
                let allowed = allowed.as_ref().map_err(Clone::clone)?;
                allowed.check_topic(direct, planned, &mut findings.direct_notes).await?
            }
            None => Vec::new(),
        };
        let found = self.target.topics(Topics::Named(std::slice::from_ref(&topic.copy))).await;
        let found = found.map_err(|error| PartitionError::of_cluster(Side::Target, &error))?.pop();
        let found = found.filter(|found| !self.is_replaced(&found.name));
        let copy = if found.is_some() { Some(self.topic_sync().configs(topic).await?) } else { None };
        planned.copy = found.as_ref().zip(copy.as_ref()).map(|(found, copy)| PlannedCopy {
            exact: configs::is_copy(copy) && self.admin.direct().is_none(),
            partitions: found.partitions.len(),
        });
        planned.partitions = self.logs.partitions(self.target, info, planned).await?;
        let Some(source) = source else {
            let paused = planned.partitions.iter().map(|one| (place(&topic.name, one), CommitLimit::Paused));
            findings.reach.extend(paused);
            return Ok(());
        };
        if copy.as_ref().is_some_and(|copy| is_promoted(topic, copy)) {
            let is_continued = match self.admin.direct().zip(found.as_ref()) {
                Some((direct, found)) => !direct.is_claimed(topic, found).await?,
                None => false,
            };
            if !is_continued {
                return self.promoted(planned, findings).await;
            }
        }
        planned.step = if copy.is_some() { Step::GoOn } else { Step::Create };
        let source = source.map_err(PartitionError::of_source)?;
        self.config.check_target(self.cluster.as_ref())?;
        self.logs.check_readable(planned).await?;
        topic.learn(&source);
        let facts = Facts { info, configs: &source, found: found.as_ref() };
        let is_claimed = self.check_records(topic, facts, planned, &denied, findings).await?;
        let starts = self.logs.starts(planned).await?;
        let source =
            configs::Topic { configs: &source, replicas: self.source.replication_factor(&info.name) };
        let (copy, replicas) = match copy {
            Some(copy) if is_claimed => (self.check_origin(topic, copy).await?, None),
            Some(copy) => (copy, self.target.replication_factor(&topic.copy)),
            None => {
                self.new_copy(Missing {
                    topic,
                    partitions: count(info),
                    replicas: source.replicas,
                    source: Some(source.configs),
                })
                .await?
            }
        };
        let mut ours = configs::Topic::copy(&copy, self.cluster.as_ref());
        ours.replicas = replicas.or(ours.replicas);
        findings.items.extend(self.settings(planned, source, ours, &denied).await);
        self.records(planned, &copy, starts, findings);
        findings.direct_notes.extend(self.try_modules(info, topic, &copy).await);
        Ok(())
    }

    /// Tries the modules that a copy has, or would get.
    async fn try_modules(&self, info: &TopicInfo, topic: &Topic, copy: &TopicSettings) -> Vec<DirectNote> {
        let Some(direct) = self.admin.direct() else { return Vec::new() };
        let mut copy = copy.clone();
        for (key, value) in self.config.target_config.iter() {
            copy.all.insert(key.to_owned(), Setting::new(Some(value), None));
        }
        let lines =
            Box::pin(module_trial::run(&direct.config, self.source, info, (&topic.copy, &copy))).await;
        let note = |line: String| match line.strip_prefix("note: ") {
            Some(text) => DirectNote::Caveat(text.to_owned()),
            None => DirectNote::Danger(line),
        };
        lines.into_iter().map(note).collect()
    }

    /// Checks that the records of a topic can be copied. Returns false if an ordinary topic would become the copy.
    async fn check_records(
        &self,
        topic: &Topic,
        Facts { info, configs: source, found }: Facts<'_>,
        planned: &PlannedTopic,
        denied: &[Operation],
        findings: &mut Findings,
    ) -> Result<bool, PartitionError> {
        let Some(direct) = self.admin.direct().filter(|_| !self.is_exact) else {
            return partitions::check_epochs(self.source, planned, configs::is_copy(source))
                .await
                .map(|()| true);
        };
        let is_claimed = match found {
            Some(found) => direct.claim(topic, found, count(info), true).await?.is_none(),
            None => true,
        };
        if let Some(Ok(allowed)) = &self.allowed {
            direct::check_spoiled(direct, planned)
                .filter(|_| found.is_some() && is_claimed)
                .map_or(Ok(()), Err)?;
            let notes = &mut findings.direct_notes;
            findings.effort =
                allowed.foresee_gaps(&self.logs, direct, planned, source, denied, notes).await?;
        }
        Ok(is_claimed)
    }

    /// Returns the configs and the number of replicas that a new copy would have.
    async fn new_copy(&self, missing: Missing<'_>) -> Result<(TopicSettings, Option<i16>), PartitionError> {
        self.topic_sync().note_other_copy(missing.topic).await;
        let created = self.topic_sync().try_creation(missing).await?;
        Ok(created.map(|(copy, replicas)| (copy, Some(replicas))).unwrap_or_default())
    }

    /// Checks that a copy belongs to the source's topic: by its id or, without one, by its batches. Returns the configs with which
    /// a mirror would continue it.
    async fn check_origin(
        &self,
        topic: &Topic,
        mut copy: TopicSettings,
    ) -> Result<TopicSettings, PartitionError> {
        if self.admin.direct().is_some() && !configs::is_copy(&copy) {
            // A running mirror has claimed the topic since its configs were read.
            copy = self.topic_sync().configs(topic).await?;
        }
        let topic_sync = self.topic_sync();
        let copy = self.admin.direct().map(|direct| direct.tightened(&copy)).unwrap_or(copy);
        topic_sync.check(topic, &copy)?;
        topic.learn_copy(&copy);
        if topic.lacks_id() {
            lineage::check_report((self.source, &topic_sync), topic, &copy).await?;
            lineage::is_recognized((self.source, &topic_sync), topic).await?;
        }
        Ok(copy)
    }

    pub(super) fn is_replaced(&self, copy: &str) -> bool {
        self.admin.direct().is_some_and(|direct| direct.config.replaced.contains(copy))
    }

    fn topic_sync(&self) -> TopicSync<'_> {
        let Self { admin, target, registry, copies, config, .. } = self;
        TopicSync {
            admin,
            target,
            registry,
            wanted: &config.target_config,
            replicas: config.replication_factor,
            copies,
        }
    }

    async fn promoted(
        &self,
        planned: &mut PlannedTopic,
        findings: &mut Findings,
    ) -> Result<(), PartitionError> {
        planned.step = Step::Pause;
        planned.reason = Some("the copy was promoted".to_owned());
        let mut asking: Vec<BoxFuture<'_, _>> = Vec::new();
        for one in &planned.partitions {
            let partition = place(&planned.topic, one);
            let copy = place(&planned.target_topic, one);
            asking.push(Box::pin(async move {
                let source = PartitionAt { cluster: self.source, partition: &partition };
                let copy = PartitionAt { cluster: self.target, partition: &copy };
                end_at_promotion(source, copy, &self.admin, LastSeen { end: 0, epoch: -1 }).await
            }));
        }
        for (one, end) in planned.partitions.iter().zip(concurrently(ASKING_MAX, asking).await) {
            let partition = place(&planned.topic, one);
            let end = end.map_err(PartitionError::of_source)?;
            findings.reach.push((partition.clone(), CommitLimit::Promoted(end)));
            let mut item =
                Item::new(Kind::Partition, partition.to_string(), State::Promoted).of(&planned.topic);
            if is_stranded(end, one.source_start..one.source_end) {
                let fatal = FatalError::stranded(end);
                item = item.because(fatal.reason).remedy(fatal.remedy);
                item.state = State::Stranded;
                planned.notes.push(item.to_string());
            }
            findings.items.push(item);
        }
        findings.items.push(Item::topic(&planned.topic, State::Promoted));
        Ok(())
    }

    /// Adds the items of a topic that can be copied, and those of its partitions, whose old messages end at `starts`.
    fn records(
        &self,
        planned: &mut PlannedTopic,
        copy: &TopicSettings,
        starts: Vec<i64>,
        findings: &mut Findings,
    ) {
        let reported = self.registry.snapshot().notes.into_iter().filter(|note| note.topic == planned.topic);
        planned.notes.extend(reported.map(|note| note.text));
        let earlier = copy.value(REPORT).and_then(Inventory::from_report).unwrap_or_default();
        let earlier = earlier.missing().filter(|item| item.kind == Kind::Partition);
        planned.notes.extend(earlier.map(|item| format!("the last mirror has reported: {item}")));
        let is_whole = planned.copy.is_some_and(|copy| copy.partitions >= planned.partitions.len());
        findings
            .items
            .push(Item::topic(&planned.topic, if is_whole { State::Copied } else { State::Planned }));
        for (one, start) in planned.partitions.iter().zip(starts) {
            let partition = place(&planned.topic, one);
            findings.reach.push((partition.clone(), CommitLimit::To(one.source_end)));
            let item = |state| Item::new(Kind::Partition, partition.to_string(), state).of(&planned.topic);
            let lag = || format!("the source ends at {}, the copy at {}", one.source_end, one.end.max(0));
            // An empty copy begins at the source's log start offset.
            let is_before_start =
                |direct| direct::is_before_start(direct, &planned.target_topic, partition.index);
            let is_empty = || one.end <= 0 || self.admin.direct().is_some_and(is_before_start);
            findings.items.push(if one.source_start > one.end && !is_empty() {
                let (state, comes) = match self.config.on_deleted_records(&planned.topic) {
                    OnDataLost::Stop => (State::Failed, "the partition would stop"),
                    OnDataLost::Skip => {
                        (State::Different, "they would be skipped, and the copy would lose its older records")
                    }
                };
                let reason = format!(
                    "the source deleted offsets {} to {} before they were copied, {comes}",
                    one.end, one.source_start
                );
                planned.notes.push(format!("partition {}: {reason}", one.partition));
                item(state).because(reason).dangerous(!is_purged(&planned.topic))
            } else if start > one.source_start {
                let old = one.source_start..start;
                if one.end < start && !self.config.target_config.skips_old_formats() {
                    let fatal = FatalError::old_format(old, true);
                    let reason = format!("{}; the partition would stop", fatal.reason);
                    planned
                        .notes
                        .push(format!("partition {}: {reason}; remedy: {}", one.partition, fatal.remedy));
                    item(State::Failed).because(reason).remedy(fatal.remedy)
                } else {
                    let reason = left_out::describe(old);
                    planned.notes.push(format!("partition {}: {reason}", one.partition));
                    let item = match one.end == one.source_end {
                        true => item(State::Different).because(reason),
                        false => item(State::Planned).because(format!("{}; {reason}", lag())),
                    };
                    item.dangerous(one.end < start)
                }
            } else if one.end == one.source_end {
                item(State::Copied)
            } else {
                item(State::Planned).because(lag())
            });
        }
    }
}

fn place(topic: &str, partition: &PlannedPartition) -> Partition {
    Partition { topic: topic.to_owned(), index: partition.partition }
}
