//! Compares the copies with their source while both grow, so that only the last records remain for the cut-over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use verbatim_client::cluster::Partition;
use verbatim_mirror::direct::{Copies, Mandate};
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_mirror::mirror::state::{PartitionStatus, Snapshot, State};
use verbatim_mirror::verify::{Both, Incremental, Options, PartitionReport, Verdict, Verifier};
use verbatim_net::backoff::Patience;
use verbatim_switch::Ignored as _;

use super::status::Status;
use crate::offsets::Ends;

/// The shortest pause between two rounds, and the duration of one that leaves little for the next.
const PAUSE: Duration = Duration::from_millis(500);
const SHORT: Duration = Duration::from_secs(2);
/// The interval at which the progress is stored with direct copies.
const STORE_INTERVAL: Duration = Duration::from_secs(10);
/// Number of partitions that are compared at the same time.
const CONCURRENCY: usize = 16;

/// The progress of the comparison.
#[derive(Debug, Clone, Default)]
pub(super) struct Verified {
    /// The offsets below which the partitions are equal.
    pub(super) ends: BTreeMap<Partition, i64>,
    /// The partitions that could not be compared, or that differ (true).
    pub(super) failures: BTreeMap<Partition, (bool, String)>,
    /// True if further rounds would not leave less for the cut-over.
    pub(super) is_current: bool,
    /// The offsets that the verifier had compared at the end of the last round.
    counted: u64,
}

/// The task that compares.
pub(super) struct Verification {
    incremental: Incremental,
    /// The state of direct copies, with the time and the contents of the last update.
    copies: Option<Copies>,
    stored: (Instant, BTreeMap<Partition, i64>),
    mandate: Mandate,
    clusters: u64,
    /// The topics whose stored progress was read.
    known: BTreeSet<String>,
    /// The factor by which a round must be shorter than the last one to be worth another.
    gain_min: u32,
    verified: Verified,
}

impl Verified {
    /// Returns the percentage of the source's offsets that were compared.
    pub(super) fn percent(&self, snapshot: &Snapshot, verifier: &Verifier) -> u8 {
        let mut done = u128::from(verifier.progress().offsets.saturating_sub(self.counted));
        let mut all = 0_u128;
        for one in &snapshot.partitions {
            let from_start =
                |offset: i64| u128::try_from(offset.saturating_sub(one.source_start)).unwrap_or(0);
            done += self.ends.get(&place(one)).map_or(0, |end| from_start(*end));
            all += from_start(one.source_end);
        }
        let percent = (done * 100).checked_div(all).unwrap_or(0).min(99);
        if self.is_current && self.failures.is_empty() { 100 } else { u8::try_from(percent).unwrap_or(0) }
    }
}

impl Verification {
    pub(super) fn new(
        mirror: &MirrorConfig,
        is_live: bool,
        copies: Option<Copies>,
        mandate: Mandate,
        clusters: u64,
    ) -> anyhow::Result<Self> {
        // No client of a gateway waits for the last round.
        let gain_min = if is_live { 2 } else { 1 };
        let stored = (Instant::now(), BTreeMap::new());
        let known = BTreeSet::new();
        let verified = Verified::default();
        Ok(Self {
            incremental: incremental(mirror)?,
            copies,
            stored,
            mandate,
            clusters,
            known,
            gain_min,
            verified,
        })
    }

    pub(super) fn verifier(&self) -> Verifier {
        self.incremental.verifier()
    }

    /// Compares what the mirror has copied until it is dropped. `hurry` ends a pause.
    pub(super) async fn run(
        mut self,
        status: watch::Receiver<Status>,
        hurry: &Notify,
        are_near: impl Fn() -> bool,
        published: &watch::Sender<Verified>,
    ) {
        let mut last = Duration::MAX;
        loop {
            let begun = Instant::now();
            let snapshot = status.borrow().snapshot.clone();
            let is_caught_up = are_near();
            if let Err(error) = self.round(&snapshot).await {
                let failure = (false, format!("{error:#}"));
                self.verified.failures.extend(snapshot.partitions.first().map(|one| (place(one), failure)));
            }
            let took = begun.elapsed();
            let is_whole =
                is_caught_up && !snapshot.partitions.is_empty() && self.verified.failures.is_empty();
            // Rounds take varying times while the source is busy.
            self.verified.is_current = match self.verified.is_current {
                true => is_caught_up || took <= SHORT,
                false => is_whole && (took <= SHORT || took.saturating_mul(self.gain_min) >= last),
            };
            self.verified.counted = self.incremental.verifier().progress().offsets;
            last = if is_whole { took } else { Duration::MAX };
            published.send_replace(self.verified.clone());
            self.store().await;
            let _ = timeout(took.clamp(PAUSE, SHORT), hurry.notified()).await;
        }
    }

    async fn round(&mut self, snapshot: &Snapshot) -> anyhow::Result<()> {
        let copied: Vec<&PartitionStatus> = snapshot
            .partitions
            .iter()
            .filter(|one| matches!(one.state, State::Mirroring | State::CaughtUp))
            .collect();
        self.recall(&copied).await?;
        let mut due = BTreeMap::new();
        for one in copied {
            // A copy that has lost records gets them again.
            let end = self.verified.ends.get_mut(&place(one)).map(|end| {
                *end = one.end.min(*end);
                *end
            });
            due.extend((end != Some(one.end)).then(|| (place(one), end)));
        }
        let reports = if due.is_empty() { Vec::new() } else { self.incremental.verify(due).await? };
        self.verified.failures.clear();
        reports.into_iter().for_each(|report| self.note(report));
        Ok(())
    }

    /// Reads the progress of earlier runs. A topic that was continued has been compared up to there.
    async fn recall(&mut self, copied: &[&PartitionStatus]) -> anyhow::Result<()> {
        let Some(copies) = &self.copies else { return Ok(()) };
        let new: BTreeSet<&str> = copied
            .iter()
            .map(|one| one.topic.as_str())
            .filter(|topic| !self.known.contains(*topic))
            .collect();
        let described = copies.describe(&Vec::from_iter(new)).await?;
        let unmarked =
            described.iter().filter(|(_, copy)| copy.clusters.is_none() && copy.promoted_at.is_none());
        let unmarked = Vec::from_iter(unmarked.map(|(topic, _)| topic.clone()));
        // The digest keeps migrations from other sources from mistaking these for copies of deleted topics.
        copies.record_clusters(unmarked, self.clusters).await?;
        for (topic, copy) in described {
            let continued = (0..).zip(copy.continued_at.unwrap_or_default());
            for (index, end) in continued.chain(copy.verified).filter(|(_, end)| *end > 0) {
                self.verified.ends.insert(Partition { topic: topic.clone(), index }, end);
            }
            self.known.insert(topic);
        }
        Ok(())
    }

    fn note(&mut self, report: PartitionReport) {
        let partition = Partition { topic: report.topic, index: report.partition };
        let end = match (report.verdict, report.bounds) {
            (Verdict::Diverged | Verdict::Missing, _)
            | (_, Both { source: None, .. } | Both { target: None, .. }) => None,
            (verdict, Both { source: Some(source), target: Some(target) }) => match report.range {
                // The source has deleted all that the copy has.
                _ if source.start >= target.end => Some(target.end),
                // Which records of an open transaction count is not known yet.
                Some(range) if verdict != Verdict::Undecided => {
                    Some(range.to.min(source.last_stable_offset).min(target.last_stable_offset))
                }
                _ => None,
            },
        };
        match end {
            Some(end) => _ = self.verified.ends.insert(partition, end),
            None => {
                _ = self
                    .verified
                    .failures
                    .insert(partition, (report.verdict == Verdict::Diverged, report.reason))
            }
        }
    }

    async fn store(&mut self) {
        let Some(copies) = self.copies.as_ref().filter(|_| self.stored.0.elapsed() >= STORE_INTERVAL) else {
            return;
        };
        let ends = &self.verified.ends;
        let changed: BTreeSet<&String> = ends
            .iter()
            .filter(|(of, end)| self.stored.1.get(of) != Some(end))
            .map(|(of, _)| &of.topic)
            .collect();
        let mut topics: BTreeMap<String, BTreeMap<i32, i64>> = BTreeMap::new();
        for (partition, end) in ends.iter().filter(|(of, _)| changed.contains(&of.topic)) {
            topics.entry(partition.topic.clone()).or_default().insert(partition.index, *end);
        }
        // An error is harmless: without the stored progress, the next run only compares more.
        if matches!(self.mandate.overtaken().await, Ok(None))
            && copies
                .record_verified(topics)
                .await
                .ignored("the progress of the verification is not stored")
                .is_some()
        {
            self.stored = (Instant::now(), ends.clone());
        }
    }
}

fn incremental(mirror: &MirrorConfig) -> anyhow::Result<Incremental> {
    let mut options = Options::new(mirror.source.clone(), mirror.target.clone(), Vec::new());
    options.concurrency = CONCURRENCY;
    options.bytes_per_second = mirror.bytes_per_second.map(|rate| rate.saturating_add(rate.get()));
    Ok(Incremental::new(options)?)
}

/// Compares the records between the `verified` offsets and the `ends` at which the copies were promoted.
pub(super) async fn rest(
    mirror: &MirrorConfig,
    verified: &BTreeMap<Partition, i64>,
    ends: &Ends,
) -> anyhow::Result<()> {
    let mut due = BTreeMap::from_iter(ends.keys().map(|of| (of.clone(), verified.get(of).copied())));
    due.retain(|of, from| ends.get(of).is_some_and(|end| from.unwrap_or(0) < end.written));
    let mut incremental = incremental(mirror)?;
    let mut patience = Patience::default();
    incremental.set_promoted(ends.iter().map(|(of, end)| (of.clone(), end.written)).collect());
    while !due.is_empty() {
        let (reports, mut failure) = match incremental.verify(due.clone()).await {
            Ok(reports) => (reports, None),
            Err(error) => (Vec::new(), Some(error.cause())),
        };
        for report in reports {
            let of = Partition { topic: report.topic.clone(), index: report.partition };
            let end = ends.get(&of).map_or(0, |end| end.written);
            ensure!(
                report.verdict != Verdict::Diverged,
                "the last records of {of} differ from their source: {}; the source still has its own",
                report.reason
            );
            if is_compared(&report, end) {
                due.remove(&of);
            } else {
                failure = Some(format!("{of}: {}", report.reason));
            }
        }
        if !due.is_empty() {
            let failure = anyhow!(failure.unwrap_or_default());
            patience
                .wait(failure)
                .await
                .context("the last records were copied, but cannot be compared with their source")?;
        }
    }
    Ok(())
}

/// Returns true if a report covers all records below this end that both sides still have.
fn is_compared(report: &PartitionReport, end: i64) -> bool {
    let is_deleted =
        [report.bounds.source, report.bounds.target].into_iter().flatten().any(|side| side.start >= end);
    is_deleted
        || ![Verdict::Undecided, Verdict::Missing].contains(&report.verdict)
            && report.range.is_some_and(|range| range.to >= end)
}

pub(super) fn place(status: &PartitionStatus) -> Partition {
    Partition { topic: status.topic.clone(), index: status.partition }
}
