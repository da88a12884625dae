//! Runs the steps of direct copies on scratch topics of the target, and tells what the results mean for each topic.

mod needs;
mod play;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, Cluster, Partition};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::{STATE_TOPIC, first_of};

use super::TargetAbilities;
use super::gaps::Fillable;
use crate::combiner::CALLERS_MAX;
use crate::committed::Scan;
use crate::direct::permissions;
use crate::mirror::config::MirrorConfig;
use crate::mirror::partition_error::{PartitionError, Side};
use crate::mirror::peek::question;
use crate::mirror::plan::partitions::SourceLogs;
use crate::mirror::plan::types::PlannedTopic;
use crate::mirror::target::{DirectTarget, Target, of_target};
use crate::progress::counting;
use crate::requests::Denied;
use crate::verify::Both;
use needs::{Selected, TopicNames};
use play::{Findings, Rehearser};

/// The number of scratch topics that exist at the same time.
const PLAYING_MAX: usize = 16;
/// The time in which a new cluster creates the topic of its group coordinators, and the pause between two questions.
const COORDINATOR_MAX: Duration = Duration::from_secs(45);
const COORDINATOR_PAUSE: Duration = Duration::from_millis(500);
/// The bytes of each partition in which records that are too large are looked for.
const SAMPLE_BYTES: usize = 16 << 20;

/// The results of a rehearsal.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Rehearsal {
    /// The steps that have worked.
    pub steps: Vec<String>,
    /// The limits of the target that do not prevent the copies, and what could not be rehearsed.
    pub notes: Vec<String>,
    /// The notes that warn of a loss.
    pub dangers: Vec<String>,
    /// Everything that prevents them, each with its remedy.
    pub problems: Vec<String>,
    /// False if something could not be rehearsed.
    pub is_complete: bool,
}

/// Sentences, each with the topics to which it applies.
#[derive(Default)]
struct TopicMessages(BTreeMap<String, BTreeSet<String>>);

/// Rehearses the direct copies of these topics. The target's topics with `existing` names are continued, and others replaced.
#[inline(never)]
pub fn rehearse<'a>(
    config: &'a MirrorConfig,
    new: &'a [&'a str],
    existing: &'a [&'a str],
) -> BoxFuture<'a, Rehearsal> {
    Box::pin(async move {
        let (source, target) = config.clusters();
        let admin = Target::new(config, Both { source: &source, target: &target });
        let mut rehearsal = Rehearsal { is_complete: true, ..Rehearsal::default() };
        if let Some(direct) = admin.direct().filter(|_| !new.is_empty() || !existing.is_empty())
            && let Err(denied) =
                rehearsal.run(Rehearser { config, direct }, &source, TopicNames { new, existing }).await
        {
            rehearsal.is_complete = false;
            rehearsal.notes.push(format!(
                "not rehearsed, so only the copy will show whether the target stores its configs and fills its gaps: {denied}"
            ));
        }
        rehearsal
    })
}

impl Rehearsal {
    async fn run(
        &mut self,
        rehearser: Rehearser<'_>,
        source: &Cluster,
        topics: TopicNames<'_>,
    ) -> Result<(), Denied> {
        let Rehearser { config, direct } = rehearser;
        self.problems.extend(check_coordinator(&direct.claims.cluster).await.err());
        let scratch = direct.scratch().await?;
        let groups = needs::group(config, source, direct, topics).await?;
        let playing = groups.iter().map(|(need, _)| rehearser.play(&scratch, need)).collect();
        let (results, mut kept): (Vec<_>, Vec<_>) =
            counting("kinds of topics rehearsed", PLAYING_MAX, playing).await.into_iter().unzip();
        kept.push(scratch.close(0).await.err());
        let mut notes = TopicMessages::default();
        let mut problems = TopicMessages::default();
        let mut steps = BTreeSet::new();
        let logs = SourceLogs::new(source);
        let mut topics = Vec::new();
        let mut checking: Vec<BoxFuture<'_, _>> = Vec::new();
        for ((_, alike), result) in groups.iter().zip(&results) {
            for topic in alike {
                topics.push((topic, result));
                checking.push(Box::pin(check_topic(&logs, direct, topic, result)));
            }
        }
        let checked = counting("topics compared with the rehearsal", CALLERS_MAX, checking).await;
        for ((topic, result), checked) in topics.into_iter().zip(checked) {
            if let Ok(found) = result {
                steps.extend(found.steps.iter().copied());
                notes.add(topic, &found.notes);
                if may_be_too_large(topic, found) {
                    let limit = found.bytes_max;
                    notes.add(topic, &[format!("the copy cannot pass a record of more than {limit} bytes, which the source allows; only its first records were checked")]);
                }
                problems.add(topic, &found.problems);
            }
            match checked {
                Ok(()) => {}
                Err(PartitionError::Fatal(fatal)) => {
                    problems.add(topic, &[format!("{}; remedy: {}", fatal.reason, fatal.remedy)])
                }
                Err(error) => {
                    self.is_complete = false;
                    notes.add(topic, &[format!("not rehearsed: {}", Denied::from(error))]);
                }
            }
        }
        self.notes = notes.texts();
        self.dangers = self.notes.iter().filter(|note| note.ends_with(play::RETENTION)).cloned().collect();
        self.problems.extend(problems.texts());
        self.steps = steps.into_iter().map(|step| step.name().to_owned()).collect();
        match kept.into_iter().flatten().next() {
            Some(error) => self.notes.push(format!(
                "a scratch topic remains, and --abort may not be able to delete copies either: {}",
                error.cause()
            )),
            None => self.steps.extend((!self.steps.is_empty()).then(|| "the deletion".to_owned())),
        }
        Ok(())
    }
}

impl TopicMessages {
    fn add(&mut self, topic: &Selected, texts: &[String]) {
        for text in texts {
            self.0.entry(text.clone()).or_default().insert(topic.info.name.clone());
        }
    }

    fn texts(&self) -> Vec<String> {
        self.0.iter().map(|(text, topics)| format!("{}: {text}", first_of(topics, topics.len()))).collect()
    }
}

/// Checks that the group of the mirrors has a coordinator. No partition is copied without it.
async fn check_coordinator(target: &Cluster) -> Result<(), String> {
    let begun = Instant::now();
    while let Some(error) = target.coordinator(STATE_TOPIC).await.err().filter(|error| error.is_temporary()) {
        if begun.elapsed() > COORDINATOR_MAX {
            return Err(format!(
                "the target has no group coordinator: {}; remedy: Check that it has as many running brokers as offsets.topic.replication.factor.",
                error.cause()
            ));
        }
        sleep(COORDINATOR_PAUSE).await;
    }
    Ok(())
}

/// Applies the result of a scratch topic to a topic that is like it.
async fn check_topic(
    source: &SourceLogs<'_>,
    direct: &DirectTarget,
    topic: &Selected,
    result: &Result<Findings, Denied>,
) -> Result<(), PartitionError> {
    match result {
        Ok(found) => check_records(source, direct, topic, found).await,
        Err(Denied::Passing(text)) => Err(PartitionError::failed(
            format!("a step has failed on a scratch topic: {text}"),
            "Remove the cause at the target, and repeat the command.",
        )),
        Err(denied) => Err(PartitionError::retriable(denied.to_string())),
    }
}

/// Repeats the checks of the dry run for the records of a topic, if the target can do less than they have assumed.
async fn check_records(
    source: &SourceLogs<'_>,
    direct: &DirectTarget,
    topic: &Selected,
    found: &Findings,
) -> Result<(), PartitionError> {
    let within = |assumed: Fillable| Fillable {
        start: assumed.start && found.fillable.start,
        gaps: assumed.gaps && found.fillable.gaps,
    };
    let is_as_assumed = |assumed: Fillable| !found.lacks_gap_method && within(assumed) == assumed;
    let oldest = now_ms().saturating_sub(found.age_max_ms);
    if oldest <= 0
        && !may_be_too_large(topic, found)
        && found.no_start.is_none()
        && is_as_assumed(Fillable::assumed(&topic.configs, &[]))
    {
        return Ok(());
    }
    let mut planned = topic.planned();
    planned.partitions = source.partitions(&direct.claims.cluster, &topic.info, &planned).await?;
    let needs_start = planned.partitions.iter().any(|one| one.source_start > one.end.max(0));
    if let Some(fatal) = found.no_start.clone().filter(|_| needs_start) {
        return Err(PartitionError::Fatal(fatal));
    } else if oldest > 0 {
        check_age(source.cluster, &planned, oldest, found).await?;
    }
    if may_be_too_large(topic, found) {
        let _turn = source.turn_to_scan().await;
        check_sizes(source.cluster, &planned, found.bytes_max).await?;
    }
    let denied =
        permissions::denied(&direct.claims, &planned.target_topic, false).await.map_err(of_target)?;
    let assumed = Fillable::assumed(&topic.configs, &denied);
    if !is_as_assumed(assumed) {
        let allowed = TargetAbilities {
            gap_method: found.gap_method.clone(),
            round_trip: direct.batcher.round_trip(),
            missing: Vec::new(),
            refusal: None,
            refuses_cleaning: OnceCell::new(),
            unfit_for_chains: OnceCell::new(),
            refuses_lowering: OnceCell::new(),
        };
        allowed
            .check_gaps(source, direct, &planned, &topic.configs, within(assumed), &mut Vec::new())
            .await?;
    }
    Ok(())
}

fn may_be_too_large(topic: &Selected, found: &Findings) -> bool {
    let limits = ["max.message.bytes", "segment.bytes"].map(|name| topic.configs.value(name)?.parse().ok());
    limits.into_iter().flatten().min().is_some_and(|limit: usize| limit > found.bytes_max)
}

/// Refuses a topic with a record that is too large for the target among its next ones. Batches can be split.
async fn check_sizes(source: &Cluster, planned: &PlannedTopic, limit: usize) -> Result<(), PartitionError> {
    for one in &planned.partitions {
        let partition = Partition { topic: planned.topic.clone(), index: one.partition };
        let end = one.open_transactions.first().map_or(one.source_end, |open| open.first_offset);
        let mut scan = Scan::new(source, &partition, one.end.max(one.source_start)..end);
        let mut read = 0_usize;
        while read < SAMPLE_BYTES
            && let Some(batch) =
                scan.next().await.map_err(|stop| PartitionError::of_stop(Side::Source, &partition, stop))?
        {
            let bytes = batch.header.total_len().unwrap_or(0);
            let count = usize::try_from(batch.header.record_count).unwrap_or(0);
            if batch.is_visible && bytes.checked_div(count) > Some(limit) {
                let offset = batch.header.base_offset;
                let reason = format!(
                    "the batch at offset {offset} of {partition} has a record above the copy's limit of {limit} bytes"
                );
                let remedy = "Choose a higher max.message.bytes if the target allows one, or leave the topic out with --exclude.";
                return Err(PartitionError::failed(reason, remedy));
            }
            read = read.saturating_add(bytes);
        }
    }
    Ok(())
}

/// Refuses a topic that begins with a record which is too old for the target.
async fn check_age(
    source: &Cluster,
    planned: &PlannedTopic,
    oldest: i64,
    found: &Findings,
) -> Result<(), PartitionError> {
    for one in &planned.partitions {
        let partition = Partition { topic: planned.topic.clone(), index: one.partition };
        let first = question(Side::Source, source.list_offset(&partition, At::Time(0), false)).await?;
        if first.is_some_and(|first| first.offset >= one.end && (0..oldest).contains(&first.timestamp)) {
            let limit = found.age_max_ms;
            let reason =
                format!("the target refuses records that are older than {limit} ms, and the source has some");
            let remedy = "Let the target allow a higher message.timestamp.before.max.ms, or leave the topic out with --exclude.";
            return Err(PartitionError::failed(reason, remedy));
        }
    }
    Ok(())
}
