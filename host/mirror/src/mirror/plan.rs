//! Determines the actions of a mirror without changing anything.

use std::collections::{BTreeMap, HashMap};
use std::pin::Pin;
use std::sync::Arc;

use serde::Serialize;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use super::MirrorError;
use super::admin::Admin;
use super::config::{MirrorConfig, OnDataLost, Patterns};
use super::discover::{Selection, Treatment, check_other_cluster};
use super::groups::{Committed, NO_GROUP};
use super::links::Topic;
use super::progress::Board;
use super::security::{self, SecurityChange};
use super::settings;
use super::state::GroupStatus;
use super::target::{Copies, Keeper, count};
use super::trouble::{Halt, Pass, Trouble};
use crate::cluster::{At, Cluster, ClusterError, Partition, TopicInfo, Topics, id_text};

/// Number of partitions that are queried at the same time.
const ASKING_MAX: usize = 64;

/// The actions that a mirror would take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The topics, by name.
    pub topics: Vec<PlannedTopic>,
    /// Committed offsets of the groups, by group, topic and partition. Offsets with a reason would not be
    /// changed at the destination.
    pub groups: Vec<GroupStatus>,
    /// The differences in ACLs, quotas and users.
    pub security: Vec<SecurityChange>,
    /// Patterns without a match, and groups that cannot be queried or have no committed offsets.
    pub notes: Vec<String>,
}

/// The first action for a topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Create it at the destination as an exact topic.
    Create,
    /// Continue the existing copy, and add partitions if the source has more.
    GoOn,
    /// Report it, but do not copy it.
    Pause,
    /// Do not mirror it, for the given reason.
    Stop,
}

/// The actions for one topic of the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedTopic {
    /// Its name at the source.
    pub topic: String,
    /// The copy's name at the destination.
    pub target_topic: String,
    /// Its id at the source in Kafka's text format.
    pub source_topic_id: String,
    /// The first action.
    pub step: Step,
    /// The existing topic with the copy's name at the destination, if there is one.
    pub copy: Option<PlannedCopy>,
    /// The reason why it cannot be mirrored or would have to wait.
    pub reason: Option<String>,
    /// The remedy for this reason.
    pub remedy: Option<String>,
    /// Settings that would change at the copy; `None` for those that would be removed.
    pub settings: BTreeMap<String, Option<String>>,
    /// Settings that are not copied because the source hides their values.
    pub secret: Vec<String>,
    /// Other information for the operator.
    pub notes: Vec<String>,
    /// Its partitions, by index.
    pub partitions: Vec<PlannedPartition>,
}

/// The existing topic at the destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct PlannedCopy {
    /// True if it is an exact topic.
    pub exact: bool,
    /// Its number of partitions. Missing ones are added.
    pub partitions: usize,
}

/// The current state of one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedPartition {
    /// Its index.
    pub partition: i32,
    /// The source's log start offset.
    pub source_start: i64,
    /// The source's high watermark.
    pub source_end: i64,
    /// The end of the copy as its readers see it; -1 if there is no copy yet.
    pub end: i64,
    /// The open transactions at the source in the order of their offsets.
    pub open_transactions: Vec<OpenTransaction>,
}

/// An open transaction at the source. Until it ends, the copy can only be promoted by aborting it there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct OpenTransaction {
    /// The offset of its first record.
    pub first_offset: i64,
    /// Its producer; -1 if the source does not report it (Kafka before 2.8).
    pub producer_id: i64,
    /// The time of the producer's last record in milliseconds since 1970; -1 if unknown.
    pub last_timestamp: i64,
}

/// Returns the first actions that a mirror with this configuration would take. Changes neither cluster.
///
/// # Errors
/// One of the clusters does not answer, no topic matches, or the security settings are not accessible.
#[inline(never)]
pub fn plan(config: &MirrorConfig) -> Pin<Box<dyn Future<Output = Result<Plan, MirrorError>> + Send + '_>> {
    // A boxed future is not compiled again by each caller.
    Box::pin(compare(config))
}

async fn compare(config: &MirrorConfig) -> Result<Plan, MirrorError> {
    let (source, target) = config.clusters();
    let selection = Selection::new(config);
    let all = source.topics(Topics::All).await.map_err(MirrorError::Source)?;
    if let Some(why) = source.topics_left_out() {
        tracing::warn!("{why}");
    }
    let names: Vec<&str> = all.iter().map(|topic| topic.name.as_str()).collect();
    let mut notes = selection.unmatched(&names);
    let wanted: Vec<(TopicInfo, Treatment)> = all
        .into_iter()
        .map(|topic| (selection.treatment(&topic), topic))
        .filter(|(treatment, _)| *treatment != Treatment::Ignored)
        .map(|(treatment, topic)| (topic, treatment))
        .collect();
    if wanted.is_empty() {
        return Err(MirrorError::NoTopic { patterns: selection.patterns() });
    }
    let (admin, board, copies) = (Admin::new(config.target.clone()), Board::new().0, Copies::default());
    let clusters = Clusters { source, target, config, admin, board, copies };
    let found: Vec<&TopicInfo> = wanted.iter().map(|(topic, _)| topic).collect();
    check_other_cluster(&clusters.target, &found).await?;
    let copied = wanted.iter().filter(|(_, treatment)| *treatment == Treatment::Copied);
    let refused = config.rename.refused(copied.map(|(topic, _)| topic.name.as_str()));
    let mut topics = Vec::new();
    for (topic, treatment) in wanted {
        topics.push(clusters.topic(&topic, treatment, refused.get(&topic.name)).await?);
    }
    topics.sort_by(|one, other| one.topic.cmp(&other.topic));
    let groups = clusters.groups(&topics, &mut notes).await?;
    let copied = topics.iter().filter(|topic| matches!(topic.step, Step::Create | Step::GoOn));
    let names = copied.map(|topic| (topic.topic.clone(), topic.target_topic.clone())).collect();
    let security = security::plan(config, (&clusters.source, &clusters.target), &names).await?;
    Ok(Plan { topics, groups, security, notes })
}

impl PlannedTopic {
    fn stop(&mut self, halt: Halt) {
        self.step = Step::Stop;
        (self.reason, self.remedy) = (Some(halt.reason), Some(halt.remedy.to_owned()));
    }
}

/// Both clusters, and the resources that a `Keeper` needs.
struct Clusters<'a> {
    source: Cluster,
    target: Cluster,
    config: &'a MirrorConfig,
    admin: Admin,
    board: Board,
    copies: Copies,
}

impl Clusters<'_> {
    async fn topic(
        &self,
        info: &TopicInfo,
        treatment: Treatment,
        refused: Option<&String>,
    ) -> Result<PlannedTopic, MirrorError> {
        let topic = Topic::new(&info.name, &self.config.rename.target_name(&info.name), info.id);
        let mut planned = PlannedTopic {
            topic: topic.name.clone(),
            target_topic: topic.copy.clone(),
            source_topic_id: id_text(info.id),
            step: if treatment == Treatment::Paused { Step::Pause } else { Step::GoOn },
            copy: None,
            reason: None,
            remedy: None,
            settings: BTreeMap::new(),
            secret: Vec::new(),
            notes: Vec::new(),
            partitions: Vec::new(),
        };
        if let Some(reason) = refused {
            planned.stop(Halt::not_renamed(reason));
            return Ok(planned);
        }
        planned.copy = self.copy(&topic.copy).await?;
        planned.partitions = self.partitions(info, &planned).await?;
        if treatment == Treatment::Paused {
            return Ok(planned);
        }
        let (admin, wanted, copies) = (&self.admin, &self.config.target_config, &self.copies);
        let (target, board) = (&self.target, &self.board);
        let keeper = Keeper { admin, target, board, wanted, replicas: None, copies };
        if planned.copy.is_none() {
            planned.step = Step::Create;
            keeper.note_other_copy(&topic).await;
        }
        let checked = match planned.copy {
            None => keeper.create(&topic, count(info), true).await.map(drop),
            Some(_) => keeper.check(&topic).await,
        };
        match checked {
            Ok(()) => {}
            Err(Trouble::Pass(Pass { reason, .. }) | Trouble::Realign(reason)) => {
                planned.reason = Some(reason)
            }
            Err(Trouble::Halt(halt)) => {
                planned.stop(halt);
                return Ok(planned);
            }
        }
        self.settings(&mut planned).await?;
        self.notes(&mut planned);
        Ok(planned)
    }

    /// Returns the committed offsets of all selected groups, and the predicted results.
    async fn groups(
        &self,
        topics: &[PlannedTopic],
        notes: &mut Vec<String>,
    ) -> Result<Vec<GroupStatus>, MirrorError> {
        if self.config.groups.is_empty() {
            return Ok(Vec::new());
        }
        let ends: HashMap<(&str, i32), i64> = topics
            .iter()
            .filter(|topic| matches!(topic.step, Step::Create | Step::GoOn))
            .flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic.as_str(), one)))
            .map(|(topic, one)| ((topic, one.partition), one.source_end))
            .collect();
        let end = |partition: &Partition| ends.get(&(partition.topic.as_str(), partition.index)).copied();
        let wanted = Patterns::new(&self.config.groups);
        let mut groups = self.source.groups().await.map_err(MirrorError::Source)?;
        let names: Vec<&str> = groups.iter().map(|(group, _)| group.as_str()).collect();
        notes.extend(wanted.unmatched(NO_GROUP, &names));
        groups.retain(|(group, _)| wanted.matches(group));
        let mut planned = Vec::new();
        for (group, node) in groups {
            let (source, renames) = ((&self.source, node), &self.config.rename);
            let is_copied = |partition: &Partition| end(partition).is_some();
            match Committed::of(&group, source, &self.target, renames, is_copied).await {
                Ok(committed) => match committed.plan(&group, end) {
                    none if none.is_empty() => notes.push(format!("group {group} has committed no offsets")),
                    offsets => planned.extend(offsets),
                },
                Err(error) => notes.push(format!("group {group}: {error}")),
            }
        }
        planned.sort_by(|a, b| (&a.group, &a.topic, a.partition).cmp(&(&b.group, &b.topic, b.partition)));
        Ok(planned)
    }

    async fn copy(&self, topic: &str) -> Result<Option<PlannedCopy>, MirrorError> {
        let named = [topic.to_owned()];
        let found = self.target.topics(Topics::Named(&named)).await.map_err(MirrorError::Target)?;
        let Some(found) = found.first() else { return Ok(None) };
        let set = self.target.topic_configs(topic).await.map_err(MirrorError::Target)?;
        Ok(Some(PlannedCopy { exact: settings::is_copy(&set), partitions: found.partitions.len() }))
    }

    fn notes(&self, planned: &mut PlannedTopic) {
        let reported = self.board.snapshot().notes.into_iter().filter(|note| note.topic == planned.topic);
        planned.notes.extend(reported.map(|note| note.text));
        let comes = match self.config.on_data_lost {
            OnDataLost::Stop => "the partition would stop",
            OnDataLost::Skip => "they would be skipped",
        };
        // An empty copy begins at the source's log start offset.
        let lacking = planned.partitions.iter().filter(|one| one.end > 0 && one.source_start > one.end);
        planned.notes.extend(lacking.map(|one| {
            format!(
                "partition {}: the source deleted offsets {} to {} before they were copied, {comes}",
                one.partition, one.end, one.source_start
            )
        }));
    }

    async fn settings(&self, planned: &mut PlannedTopic) -> Result<(), MirrorError> {
        let source = self.source.topic_configs(&planned.topic).await.map_err(MirrorError::Source)?;
        let carried = settings::carried(&source, &self.config.target_config);
        let copy = match planned.step {
            Step::Create => settings::Settings::new(),
            _ => self.target.topic_configs(&planned.target_topic).await.map_err(MirrorError::Target)?,
        };
        planned.settings = settings::changes(&carried, &copy).into_iter().collect();
        if planned.step == Step::Create {
            let own = self.config.target_config.iter();
            planned.settings.extend(own.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))));
        }
        planned.secret = carried.secret().map(str::to_owned).collect();
        Ok(())
    }

    /// Returns the current state of all partitions.
    async fn partitions(
        &self,
        info: &TopicInfo,
        planned: &PlannedTopic,
    ) -> Result<Vec<PlannedPartition>, MirrorError> {
        let copied = planned.copy.map_or(0, |copy| copy.partitions);
        let room = Arc::new(Semaphore::new(ASKING_MAX));
        let mut asking = JoinSet::new();
        for (place, partition) in info.partitions.iter().enumerate() {
            let partition = Partition { topic: info.name.clone(), index: partition.index };
            let (source, room) = (self.source.clone(), Arc::clone(&room));
            let copy = Partition { topic: planned.target_topic.clone(), index: partition.index };
            let target = (place < copied).then(|| (self.target.clone(), copy));
            asking.spawn(async move {
                // The semaphore is never closed.
                let _permit = room.acquire().await;
                look((&source, &partition), target.as_ref()).await
            });
        }
        let mut partitions = Vec::new();
        while let Some(asked) = asking.join_next().await {
            partitions.push(asked.map_err(|error| MirrorError::Ended(error.to_string()))??);
        }
        partitions.sort_by_key(|partition| partition.partition);
        Ok(partitions)
    }
}

async fn look(
    (source, partition): (&Cluster, &Partition),
    target: Option<&(Cluster, Partition)>,
) -> Result<PlannedPartition, MirrorError> {
    let source_start = offset(source, partition, At::Earliest).await.map_err(MirrorError::Source)?;
    let source_end = offset(source, partition, At::Latest).await.map_err(MirrorError::Source)?;
    let end = match target {
        Some((target, copy)) => offset(target, copy, At::Latest).await.map_err(MirrorError::Target)?,
        None => -1,
    };
    let open_transactions = open(source, partition, source_end).await.map_err(MirrorError::Source)?;
    Ok(PlannedPartition { partition: partition.index, source_start, source_end, end, open_transactions })
}

/// Returns the open transactions of a partition whose high watermark was `end` a moment ago. Most partitions
/// have none, which the last stable offset shows without a request for all producers.
async fn open(
    source: &Cluster,
    partition: &Partition,
    end: i64,
) -> Result<Vec<OpenTransaction>, ClusterError> {
    let stable = match source.list_offset(partition, At::Latest, true).await {
        Ok(listed) => listed.map_or(end, |listed| listed.offset),
        // This version does not support transactions yet.
        Err(ClusterError::Unsupported(_)) => end,
        Err(error) => return Err(error),
    };
    if stable >= end {
        return Ok(Vec::new());
    }
    let producers = match source.producers(partition).await {
        Err(ClusterError::Unsupported(_)) => {
            return Ok(vec![OpenTransaction { first_offset: stable, producer_id: -1, last_timestamp: -1 }]);
        }
        producers => producers?,
    };
    let open = producers.iter().filter(|producer| producer.transaction_start >= 0);
    let mut open: Vec<_> = open
        .map(|producer| OpenTransaction {
            first_offset: producer.transaction_start,
            producer_id: producer.id,
            last_timestamp: producer.last_timestamp,
        })
        .collect();
    open.sort_unstable();
    Ok(open)
}

async fn offset(cluster: &Cluster, partition: &Partition, at: At) -> Result<i64, ClusterError> {
    Ok(cluster.list_offset(partition, at, false).await?.map_or(-1, |listed| listed.offset))
}
