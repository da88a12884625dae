//! Compares the topics of two clusters batch by batch.
//!
//! A [`Verifier`] works with any two Kafka-compatible clusters and does not change them. It reads the offsets
//! that both sides of a partition have, and compares every batch byte for byte. It also compares leader
//! epochs, log start and end offsets, last stable offsets, aborted transactions, active producers and offsets
//! by time. Memory is bounded regardless of the size of the partitions. The end offsets are determined once
//! at the start, so that a verification also ends while producers write to the source.
//!
//! ```no_run
//! use verbatim_client::cluster::ClusterConfig;
//! use verbatim_mirror::verify::{Options, Verifier, whole_name};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let source = ClusterConfig::new(["source:9092"]);
//! let target = ClusterConfig::new(["target:9092"]);
//! let options = Options::new(source, target, vec![whole_name("orders.*")?]);
//! let report = Verifier::new(options)?.run().await?;
//! for partition in &report.partitions {
//!     println!("{}-{} {} {}", partition.topic, partition.partition, partition.verdict, partition.reason);
//! }
//! std::process::exit(report.exit_code().into());
//! # }
//! ```
//!
//! | verdict | meaning |
//! |---|---|
//! | [`Identical`](Verdict::Identical) | all compared data is equal |
//! | [`CompactedEqual`](Verdict::CompactedEqual) | compaction may have removed the missing records; the rest is equal |
//! | [`Redacted`](Verdict::Redacted) | a module may have made the target's records from the source's; the rest is equal |
//! | [`Behind`](Verdict::Behind) | equal, but the target lacks [`PartitionReport::behind`] offsets at its end |
//! | [`Diverged`](Verdict::Diverged) | [`PartitionReport::difference`] describes the first difference |
//! | [`Missing`](Verdict::Missing) | one side does not have the partition |
//! | [`Undecided`](Verdict::Undecided) | a side could not be read, or a limit was reached |
//!
//! [Direct copies](crate::direct), and all topics with [`Verifier::by_records`], are compared record by record instead. Their
//! best verdict is [`SAME_RECORDS`].
//!
//! Missing records count as compacted only if `compact` is part of a `cleanup.policy` that can explain them.
//! If the policy is unknown, the verdict is [`Undecided`](Verdict::Undecided). A difference counts as
//! redaction only if the target's topic has `produce.at.offset.rewrite=allow` and [`Options::allow_redacted`]
//! is set. If both compaction and redaction are involved, the verdict is [`Undecided`](Verdict::Undecided).

mod aborted;
mod alone;
mod ask;
mod compaction;
mod compare;
mod configs;
mod decide;
mod digest;
mod direct;
mod error;
mod facts;
mod feed;
mod groups;
mod head;
mod incremental;
mod jobs;
mod logs;
mod masked;
mod noted;
mod options;
mod pair;
mod partition;
mod plan;
mod planned;
mod pool;
mod records;
mod redaction;
mod report;
mod shared;
mod single;
mod span;
mod state;
#[cfg(test)]
mod tests;
mod verification;
mod walk;
mod windows;
mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use regex::Regex;
use tokio_util::task::AbortOnDropHandle;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, Partition};
use verbatim_client::fetch::RateLimiter;

use crate::combiner::CALLERS_MAX;
pub use crate::identity::Side;
use crate::inventory::{Inventory, Item, Kind, Note, State};
use crate::outages::log_outages;
use crate::selection::{Patterns, Selected, Selection, as_written, unmatched};
use crate::{concurrently, identity};
pub(crate) use compare::certain_difference;
pub use digest::Digest;
use direct::ByRecords;
pub use error::VerifyError;
pub use incremental::Incremental;
use logs::bounds;
#[doc(hidden)]
pub use masked::Masks;
pub use options::{Options, Sample, whole_name};
use pair::Pair;
pub use report::{
    BatchHeader, Both, Bounds, Committed, Compacted, Count, Difference, GroupReport, PartitionReport, Range,
    Redacted, Report, SAME_RECORDS, Sampled, Verdict,
};
use shared::{Counters, Shared};
pub(crate) use single::compare_partition;
use state::Store;
pub use verification::Verification;

/// The interval at which the state file is written.
const WRITTEN_EVERY: Duration = Duration::from_secs(1);

/// A verification of two clusters.
#[derive(Debug, Clone)]
pub struct Verifier {
    shared: Arc<Shared>,
    selection: Selection,
    by_records: bool,
}

/// The progress of a verification.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Progress {
    /// Number of partitions that both sides have.
    pub partitions: u64,
    /// Number of verified partitions.
    pub partitions_done: u64,
    /// Number of offsets to compare.
    pub offsets_total: u64,
    /// Number of compared offsets.
    pub offsets: u64,
    /// Number of bytes read from both sides.
    pub bytes: u64,
}

/// A running verification. Boxed, so that its code is compiled with this crate and not again with each
/// program.
pub type Verifying<'a> = Pin<Box<dyn Future<Output = Result<Report, VerifyError>> + Send + 'a>>;

impl Verifier {
    /// Creates a verification and reads its state file, without connecting yet.
    ///
    /// # Errors
    /// [`VerifyError::Options`], [`VerifyError::State`].
    pub fn new(options: Options) -> Result<Self, VerifyError> {
        options::check(&options)?;
        let store = Store::open(&options).map_err(|what| state_error(&options, what))?;
        let selection = Selection::of(Patterns::as_given(&options.topics), &[], &[]);
        let shared = Shared {
            source: Cluster::new(options.source.clone()),
            target: options.target.clone().map(Cluster::new),
            pace: Arc::new(RateLimiter::new(options.bytes_per_second)),
            store,
            progress: Counters::default(),
            options,
        };
        Ok(Self { shared: Arc::new(shared), selection, by_records: false })
    }

    /// Leaves out the topics whose whole name matches one of these patterns.
    #[must_use]
    pub fn exclude(self, patterns: &[Regex]) -> Self {
        Self {
            selection: Selection::of(Patterns::as_given(&self.shared.options.topics), patterns, &[]),
            ..self
        }
    }

    /// Compares all topics like direct copies: only the records that consumers read, and not their batches.
    #[must_use]
    pub fn by_records(self) -> Self {
        Self { by_records: true, ..self }
    }

    /// Returns the progress. A clone can be queried while another one runs.
    pub fn progress(&self) -> Progress {
        let counters = &self.shared.progress;
        Progress {
            partitions: counters.partitions.load(Ordering::Relaxed),
            partitions_done: counters.partitions_done.load(Ordering::Relaxed),
            offsets_total: counters.offsets_total.load(Ordering::Relaxed),
            offsets: counters.offsets.load(Ordering::Relaxed),
            bytes: counters.bytes.load(Ordering::Relaxed),
        }
    }

    /// Runs the verification. A partition that cannot be read is [`Verdict::Undecided`]; the others are still
    /// verified.
    ///
    /// # Errors
    /// A cluster does not answer, no topic matches, or the state file cannot be written.
    pub fn run(&self) -> Verifying<'_> {
        Box::pin(async {
            let Verification { mut report, moved, .. } = self.verification().await?;
            let groups: BTreeSet<&String> = moved.iter().map(|offset| &offset.group).collect();
            report.notes.extend(
                groups
                    .iter()
                    .map(|group| format!("group {group} has moved, and has read further at the target")),
            );
            Ok(report)
        })
    }

    /// Does the same as [`Verifier::run`], and also returns the inventory.
    ///
    /// # Errors
    /// As [`Verifier::run`].
    pub fn verification(
        &self,
    ) -> Pin<Box<dyn Future<Output = Result<Verification, VerifyError>> + Send + '_>> {
        Box::pin(self.verify(None))
    }

    /// Does the same as [`Verifier::verification`], and also requires that each copy is masked.
    #[doc(hidden)]
    pub fn verification_of_masks<'a>(
        &'a self,
        masks: &'a dyn Masks,
    ) -> BoxFuture<'a, Result<Verification, VerifyError>> {
        Box::pin(self.verify(Some(masks)))
    }

    async fn verify(&self, masks: Option<&dyn Masks>) -> Result<Verification, VerifyError> {
        let clusters = [("source", Some(&self.shared.source)), ("target", self.shared.target.as_ref())];
        let clusters = clusters.into_iter().filter_map(|(name, cluster)| Some((name, cluster?.clone())));
        let _logging: Vec<_> = clusters
            .map(|(name, cluster)| AbortOnDropHandle::new(tokio::spawn(log_outages(name, cluster))))
            .collect();
        let mut found = match &self.shared.target {
            Some(target) => self.both(target).await?,
            None if self.by_records => {
                return Err(VerifyError::Options(
                    "a digest depends on batches: remove digest-only or records".to_owned(),
                ));
            }
            None => self.alone().await?,
        };
        let Verification { report, moved, inventory } = &mut found;
        let target_name = |topic: &str| self.shared.options.rename.target_name(topic).into_owned();
        for partition in &mut report.partitions {
            partition.target_topic = target_name(&partition.topic);
        }
        for group in report.groups.iter_mut().chain(moved).filter(|group| group.partition >= 0) {
            group.target_topic = target_name(&group.topic);
        }
        report.partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        if let Some((masks, target)) = masks.zip(self.shared.target.as_ref()) {
            masked::check(masks, target, &mut report.partitions).await;
        }
        // The reports already describe partitions and groups.
        let others = inventory.items.iter().filter(|item| {
            item.state != State::Copied && (item.kind != Kind::Group || item.state == State::Unmatched)
        });
        report.unmatched = others.clone().any(|item| !item.state.is_success());
        report.notes.extend(Note::all(others).iter().map(ToString::to_string));
        *inventory =
            Inventory::new(inventory.items.drain(..).chain(report.partitions.iter().map(verification::item)));
        Ok(found)
    }

    async fn both(&self, target: &Cluster) -> Result<Verification, VerifyError> {
        let shared = &self.shared;
        let clusters = Both { source: &shared.source, target };
        let twins = check_clusters(clusters).await?;
        let (topics, selected) = plan::both_topics(&shared.options, &self.selection, clusters).await?;
        let mut notes = left_out(Both { source: Some(&shared.source), target: Some(target) });
        notes.extend(twins);
        let names: BTreeSet<String> = selected.topics.clone();
        let mut items = self.topic_items(selected, &topics.source, &mut notes).await?;
        let copies: Vec<&str> = topics.target.values().map(|copy| copy.name.as_str()).collect();
        let by_records = ByRecords::find(shared, target, &copies, self.by_records).await;
        let by_records =
            Arc::new(by_records.map_err(|error| VerifyError::cluster(Side::Target, target, error))?);
        notes.extend(by_records.note.clone());
        let partitions = self.partitions(target, &by_records, topics.clone()).await?;
        items.extend(configs::compare(clusters, &topics, &by_records).await);
        let groups = self.groups(target, &by_records, &names).await;
        notes.extend(groups.warnings.iter().cloned());
        let of_groups = groups.items();
        if groups.failures.iter().all(|item| item.name != crate::inventory::ALL) {
            let mut patterns = Patterns::as_given(&shared.options.groups)
                .unmatched(of_groups.iter().map(|item| item.name.as_str()));
            if patterns == [crate::groups::EVERY_GROUP]
                && crate::groups::shows_all_groups(&shared.source).await
            {
                patterns.clear();
            }
            items.extend(unmatched(
                Kind::Group,
                &patterns,
                &[],
                "no group with offsets of these topics matches",
            ));
        }
        items.extend(of_groups);
        let report = Report { partitions, groups: groups.all_reports(), notes, unmatched: false };
        Ok(Verification { report, moved: groups.moved, inventory: Inventory::new(items) })
    }

    /// Returns the items of topics that are not compared, and of patterns without a match. Adds the warnings to `notes`.
    async fn topic_items(
        &self,
        selected: Selected,
        source: &plan::TopicsByName,
        notes: &mut Vec<String>,
    ) -> Result<Vec<Item>, VerifyError> {
        let cluster = &self.shared.source;
        let hidden =
            self.selection.hidden(cluster, |name| source.contains_key(name), selected.topics.clone()).await;
        let mut items = hidden.map_err(|error| VerifyError::cluster(Side::Source, cluster, error))?;
        notes.extend(selected.warnings);
        if selected.topics.is_empty() && items.is_empty() {
            return Err(no_topics(&self.shared.options, std::mem::take(notes)));
        }
        items.extend(unmatched(Kind::Topic, &selected.unmatched, &items, "no topic matches"));
        items.extend(selected.excluded.items);
        Ok(items)
    }

    async fn partitions(
        &self,
        target: &Cluster,
        by_records: &Arc<ByRecords>,
        topics: Both<plan::TopicsByName>,
    ) -> Result<Vec<PartitionReport>, VerifyError> {
        let shared = &self.shared;
        let plan = plan::plan(shared, target, by_records, topics).await?;
        let entries = shared.store.take_up(plan.planned.iter());
        let entries = entries.map_err(|what| state_error(&shared.options, what))?;
        let mut partitions = plan.reports;
        let mut jobs = Vec::new();
        for (planned, entry) in plan.planned.into_iter().zip(entries) {
            match entry.decided() {
                Some(report) => partitions.push(report.clone()),
                None => jobs.push(jobs::of(planned, entry)),
            }
        }
        let bounds = jobs.iter().map(|job| job.stood.source.bounds);
        let lengths = bounds.map(|bounds| bounds.end.saturating_sub(bounds.start));
        self.expect(lengths);
        let writing = self.keep_state();
        partitions.extend(jobs::run(shared, target, by_records, jobs).await);
        drop(writing);
        let is_open = partitions.iter().any(|report| report.verdict == Verdict::Undecided);
        let kept = if is_open { shared.store.write() } else { shared.store.remove() };
        kept.map_err(|what| state_error(&shared.options, what))?;
        Ok(partitions)
    }

    async fn groups(
        &self,
        target: &Cluster,
        by_records: &ByRecords,
        topics: &BTreeSet<String>,
    ) -> groups::Compared {
        let groups = &Patterns::as_given(&self.shared.options.groups);
        if groups.is_empty() {
            return groups::Compared::default();
        }
        let clusters = Both { source: &self.shared.source, target };
        let named =
            |name: &dyn Fn(&str) -> String| topics.iter().map(|topic| (name(topic), topic.clone())).collect();
        let rename = &self.shared.options.rename;
        let without_epochs = topics.iter().filter(|topic| by_records.includes(&rename.target_name(topic)));
        let without_epochs = without_epochs.cloned().collect();
        let topics = Both {
            source: named(&|topic| topic.to_owned()),
            target: named(&|topic| rename.target_name(topic).into_owned()),
        };
        groups::compare(clusters, &groups::Wanted { groups, topics, without_epochs }).await
    }

    async fn alone(&self) -> Result<Verification, VerifyError> {
        let shared = &self.shared;
        let (topics, selected) = plan::topics(&self.selection, &shared.source).await?;
        let mut notes = left_out(Both { source: Some(&shared.source), target: None });
        let inventory = Inventory::new(self.topic_items(selected, &topics, &mut notes).await?);
        let mut asking: Vec<BoxFuture<'_, _>> = Vec::new();
        for topic in topics.values() {
            for one in &topic.partitions {
                let partition = Partition { topic: topic.name.clone(), index: one.index };
                asking.push(Box::pin(async move {
                    let bounds = bounds(&Pair::alone(shared, &partition), Side::Source).await;
                    bounds.map(|bounds| (partition, bounds))
                }));
            }
        }
        let work: Result<BTreeMap<_, _>, _> = concurrently(CALLERS_MAX, asking).await.into_iter().collect();
        let work = work.map_err(|error| VerifyError::cluster(Side::Source, &shared.source, error))?;
        self.expect(work.values().map(|bounds| bounds.end.saturating_sub(bounds.start)));
        let work = work.into_iter().map(|(partition, bounds)| {
            let shared = Arc::clone(shared);
            let of = partition.clone();
            (of, async move { alone::digest(&shared, &partition, bounds).await })
        });
        let report = Report {
            partitions: shared.run_all(shared.options.concurrency, Box::new(work)).await,
            groups: Vec::new(),
            notes,
            unmatched: false,
        };
        Ok(Verification { report, moved: Vec::new(), inventory })
    }

    /// Sets the amount of work for the progress.
    fn expect(&self, lengths: impl Iterator<Item = i64>) {
        let counters = &self.shared.progress;
        let lengths: Vec<u64> = lengths.map(|length| u64::try_from(length).unwrap_or(0)).collect();
        counters.partitions.store(u64::try_from(lengths.len()).unwrap_or(0), Ordering::Relaxed);
        let total = lengths.into_iter().fold(0_u64, u64::saturating_add);
        counters.offsets_total.store(total, Ordering::Relaxed);
    }

    /// Writes the state file periodically until the handle is dropped.
    fn keep_state(&self) -> AbortOnDropHandle<()> {
        let shared = Arc::clone(&self.shared);
        AbortOnDropHandle::new(tokio::spawn(async move {
            while shared.store.is_kept() {
                tokio::time::sleep(WRITTEN_EVERY).await;
                // The final write reports its error to the caller.
                if let Err(what) = shared.store.write() {
                    tracing::warn!("state file {what}");
                }
            }
        }))
    }
}

/// Refuses to compare a cluster with itself, which would always succeed. Returns a note if one side is a restored backup.
async fn check_clusters(clusters: Both<&Cluster>) -> Result<Option<String>, VerifyError> {
    let same = identity::compare(clusters.source, clusters.target).await;
    let Some(same) = same.map_err(|(side, error)| VerifyError::cluster(side, clusters.of(side), error))?
    else {
        return Ok(None);
    };
    if identity::are_twins(clusters.source, clusters.target).await {
        return Ok(Some(format!("one side seems to be a restored backup of the other: {same}")));
    }
    Err(VerifyError::Options(format!(
        "source and target are the same cluster: {same}; compare two clusters; for a restored backup, keep its node ids and \
         grant DescribeConfigs on both clusters, or use --digest-only"
    )))
}

/// Returns the topics of each side that were omitted, with the reason.
fn left_out(clusters: Both<Option<&Cluster>>) -> Vec<String> {
    let of = |side: Side| Some(format!("at the {side} {}", clusters.of(side).as_ref()?.topics_left_out()?));
    [Side::Source, Side::Target].into_iter().filter_map(of).collect()
}

fn no_topics(options: &Options, left_out: Vec<String>) -> VerifyError {
    let patterns: Vec<&str> = options.topics.iter().map(as_written).collect();
    VerifyError::NoTopics { patterns: patterns.join(" "), left_out }
}

fn state_error(options: &Options, what: String) -> VerifyError {
    VerifyError::State { file: options.state.clone().unwrap_or_default(), what }
}
