//! Verifies one partition.

use verbatim_client::cluster::{ClusterError, Partition, id_text};

use super::aborted::Aborted;
use super::compaction::Rules;
use super::compare::{Comparison, Features};
use super::decide::{Findings, compacted_text, decide, unreadable};
use super::facts::{self, Compared, Scope};
use super::logs::{Feed as _, LogStatus, Logs, ReadError};
use super::noted::ProgressRecorder;
use super::options::{Options, Sample};
use super::planned::{Cleanup, Permits};
use super::redaction::{REWRITE, Redaction, Rewriting};
use super::report::{Both, Bounds, Difference, PartitionReport, Range, Redacted, Sampled, Verdict};
use super::shared::Shared;
use super::span::Span;
use super::state::Saved;
use super::walk::{WalkRange, Walked, walk};
use super::windows::windows;
use crate::identity::Side;

/// Maximum number of timestamps for which offsets are requested.
const TIMES_MAX: usize = 5;
/// Number of attempts to compare a partition that changes in a way that may cause apparent differences.
const ATTEMPTS_MAX: u32 = 3;

/// A partition to compare.
#[derive(Debug, Clone)]
pub(super) struct Job {
    pub(super) partition: Partition,
    pub(super) stood: Both<LogStatus>,
    pub(super) permits: Permits,
    /// The progress of an earlier run.
    pub(super) saved: Option<Saved>,
    /// The first offset to compare, instead of that in the options. Of a direct copy, only the records are compared then.
    pub(super) from: Option<i64>,
    /// The end at which a copy was promoted. Its clients may have appended and deleted records since.
    pub(super) promoted_at: Option<i64>,
}

impl Job {
    fn span(&self, bounds: Both<Bounds>, options: &Options) -> Result<Span, String> {
        let from = self.from.or(options.from_offset).max(self.promoted_at.map(|_| bounds.target.start));
        Span::of(bounds, (from, self.promoted_at.or(options.to_offset)))
    }

    fn bounds(&self) -> Both<Bounds> {
        Both { source: self.stood.source.bounds, target: self.stood.target.bounds }
    }
}

/// Compares a partition. A difference counts only if neither log was truncated, re-created or given a new
/// leader since the first request. Otherwise it may be caused by the change, so the comparison is repeated.
/// In a compacted topic, the cleaner may run at any time without notice, so the same difference must be found
/// twice.
pub(super) async fn compare<L: Logs>(shared: &Shared, logs: &L, mut job: Job) -> PartitionReport {
    let mut attempts = 1;
    let mut before = None;
    loop {
        let report = once(shared, logs, &job).await;
        if report.verdict != Verdict::Diverged {
            return report;
        }
        let is_new = before.replace(report.reason.clone()).is_none_or(|before| before != report.reason);
        let doubt = match changed(logs, &job, &shared.options, is_new).await {
            Ok((_, None)) => return with_origin(report, &job),
            Ok((now, Some(_))) if attempts < ATTEMPTS_MAX => {
                job.stood = now;
                job.saved = None;
                attempts += 1;
                continue;
            }
            Ok((_, Some(why))) => format!("{why} each time it was compared"),
            Err((side, error)) => {
                format!(
                    "it is unknown whether this is still the case, because the {side} does not answer: {}",
                    error.cause()
                )
            }
        };
        let reason = format!("{}; {doubt}", report.reason);
        let report = PartitionReport { difference: None, ..report };
        return report.with_verdict(Verdict::Undecided, reason);
    }
}

/// Returns the current state of both sides, and a reason why equal logs may seem to differ after changes
/// since the comparison. `is_new` is true if the previous attempt did not find the same difference.
async fn changed<L: Logs>(
    logs: &L,
    job: &Job,
    options: &Options,
    is_new: bool,
) -> Result<(Both<LogStatus>, Option<String>), (Side, ClusterError)> {
    let target = LogStatus::of(logs, Side::Target).await.map_err(|error| (Side::Target, error))?;
    let source = LogStatus::of(logs, Side::Source).await.map_err(|error| (Side::Source, error))?;
    let now = Both { source, target };
    let of_side = |side: Side| {
        let before = job.stood.of(side);
        let now = now.of(side);
        match () {
            () if before.topic_id != now.topic_id => Some(format!("the {side}'s topic was re-created")),
            () if before.leader_epoch != now.leader_epoch => Some(format!("the {side}'s leader changed")),
            () => None,
        }
    };
    let differ = |bounds| job.span(bounds, options).is_ok_and(|span| !span.differences.is_empty());
    let bounds = Both { source: source.bounds, target: target.bounds };
    let ends = || {
        let moved = differ(job.bounds()) && !differ(bounds);
        moved.then(|| "the logs' starts or ends moved".to_owned())
    };
    let cleaned = || {
        let may_be = is_new && job.permits.cleanup != Cleanup::Keeps;
        may_be.then(|| "the cleaner may have run".to_owned())
    };
    Ok((now, of_side(Side::Source).or_else(|| of_side(Side::Target)).or_else(ends).or_else(cleaned)))
}

/// Adds a note if the target reports that it is a copy of another topic. The logs need not be equal then.
fn with_origin(mut report: PartitionReport, job: &Job) -> PartitionReport {
    let id = job.stood.source.topic_id;
    let other = job.permits.copy_of.as_ref().filter(|copied| !id.is_nil() && **copied != id_text(id));
    if let Some(copied) = other {
        report.reason = format!(
            "the target is a copy of topic id {copied}, while the source's topic has id {}: the source's \
             topic was re-created, or the copy was made from another cluster; {}",
            id_text(id),
            report.reason
        );
    }
    report
}

/// Compares a partition within the known bounds.
async fn once<L: Logs>(shared: &Shared, logs: &L, job: &Job) -> PartitionReport {
    let mut report = PartitionReport::new(&job.partition.topic, job.partition.index);
    let bounds = job.bounds();
    report.bounds = Both { source: Some(bounds.source), target: Some(bounds.target) };
    // Requested after the bounds, so that it covers all fillers below them.
    let recorded = match logs.recorded().await {
        Ok(recorded) => recorded,
        Err(error) => {
            let why = format!("the state of the direct copy cannot be read: {}", error.cause());
            return report.with_verdict(Verdict::Undecided, why);
        }
    };
    if let Some(report) = recorded.before_start(&report) {
        return report;
    }
    let (report, filler) = match job.span(bounds, &shared.options) {
        Ok(span) if job.permits.by_records => within(shared, logs, job, span.stable(bounds), report).await,
        Ok(span) => within(shared, logs, job, span, report).await,
        Err(why) => (report.with_verdict(Verdict::Undecided, why), None),
    };
    let report = recorded.correct(report, filler);
    if job.from.is_none() { recorded.start.examine(logs, report).await } else { report }
}

/// Compares the common part of the logs. Also returns the offset of the first filler.
async fn within<L: Logs>(
    shared: &Shared,
    logs: &L,
    job: &Job,
    span: Span,
    mut report: PartitionReport,
) -> (PartitionReport, Option<i64>) {
    let bounds = job.bounds();
    report.notes.clone_from(&span.notes);
    let times = Vec::new();
    let redaction = Redaction::default();
    let range = span.range;
    let mut work = Work { shared, job, logs, range, report, times, aborted: None, redaction, filler: None };
    let turn = logs.turn().await;
    let walked = match shared.options.sample {
        Some(sample) => work.sample(sample).await,
        None => work.whole().await,
    };
    drop(turn);
    let scope = Scope {
        range: work.range,
        bounds,
        to_the_end: span.to_the_end,
        may_compact: job.permits.cleanup != Cleanup::Keeps,
        compacted: work.report.compacted.map(|compacted| compacted.side),
        redaction: work.redaction,
        inflate_bytes_max: shared.options.inflate_bytes_max,
    };
    let facts = match walked {
        Walked::Equal if !job.permits.by_records => facts::compare(logs, &scope, &work.times()).await,
        Walked::Equal if job.from.is_none() => facts::searches::compare(logs, &scope, &work.times()).await,
        _ => Compared::default(),
    };
    let mut report = work.report;
    report.range = Some(scope.range);
    report.redacted = job.permits.redacted(scope.redaction);
    let Permits { cleanup, by_records, .. } = job.permits;
    let aborted = work.aborted.filter(|_| !by_records);
    let findings = Findings { span, walked, facts, aborted, cleanup, by_records };
    let mut report = decide(report, findings);
    if report.verdict == Verdict::Diverged && job.permits.rewriting(&shared.options) == Rewriting::Refused {
        report.notes.extend(shared.options.allow_redacted.then(not_allowed));
    }
    (report, work.filler)
}

/// Returns the reason why an option has no effect.
fn not_allowed() -> String {
    let (name, value) = REWRITE;
    format!("allow-redacted has no effect here: the target's topic does not have {name}={value}")
}

impl Permits {
    fn rewriting(&self, options: &Options) -> Rewriting {
        match (&self.rewriting_by, options.allow_redacted) {
            (None, _) => Rewriting::Refused,
            (Some(_), false) => Rewriting::Allowed,
            (Some(_), true) => Rewriting::Accepted,
        }
    }

    fn redacted(&self, found: Redaction) -> Option<Redacted> {
        let Redaction { batches, records_dropped, records_changed } = found;
        let module = self.rewriting_by.clone().filter(|_| batches > 0)?;
        Some(Redacted { module, batches, records_dropped, records_changed })
    }
}

/// The state of a comparison.
struct Work<'a, L> {
    shared: &'a Shared,
    job: &'a Job,
    logs: &'a L,
    range: Range,
    report: PartitionReport,
    times: Vec<i64>,
    /// The first difference between the aborted transactions.
    aborted: Option<Difference>,
    redaction: Redaction,
    filler: Option<i64>,
}

impl<'a, L: Logs> Work<'a, L> {
    fn rules(&self, Range { from, to }: Range) -> Rules {
        let options = &self.shared.options;
        Rules {
            may_compact: self.job.permits.cleanup != Cleanup::Keeps && options.sample.is_none(),
            rewriting: self.job.permits.rewriting(options),
            from,
            records_to: self.job.permits.by_records.then_some(to),
            keys_max: options.keys_max,
            inflate_bytes_max: options.inflate_bytes_max,
        }
    }

    /// Returns the progress of an earlier run, unless a log was truncated below it since.
    async fn saved(&mut self) -> Option<&'a Saved> {
        let saved = self.job.saved.as_ref()?;
        if saved.count.source.batches > 0 && !self.still_holds(saved).await {
            let at = saved.at;
            self.report.notes.push(format!(
                "an earlier run had reached offset {at}; a log may have been truncated below it since, so \
                 everything is compared again"
            ));
            return None;
        }
        Some(saved)
    }

    /// Returns true if both leaders report that the epoch of the last compared batch still extends to its
    /// position (KIP-320).
    async fn still_holds(&self, saved: &Saved) -> bool {
        for side in [Side::Source, Side::Target] {
            let epoch = *saved.last_epochs().of(side);
            let reported = self.logs.epoch_end(side, epoch).await;
            if !reported.is_ok_and(|reported| reported.epoch == epoch && reported.end >= saved.at) {
                return false;
            }
        }
        let has_ids = !self.job.stood.source.topic_id.is_nil() && !self.job.stood.target.topic_id.is_nil();
        has_ids || self.has_same_batch(saved.at.saturating_sub(1)).await
    }

    /// Returns true if both sides have the same batch at this offset. Without topic ids, only this shows that neither topic
    /// was created again.
    async fn has_same_batch(&self, offset: i64) -> bool {
        let batch = async |side| {
            let mut feed = self.logs.open(side, Range { from: offset, to: offset.saturating_add(1) }, 0);
            feed.load().await.ok()?;
            feed.head().map(|head| head.batch.bytes.clone())
        };
        let source = batch(Side::Source).await;
        source.is_some() && source == batch(Side::Target).await
    }

    /// Compares the whole range, beginning with the progress of an earlier run.
    async fn whole(&mut self) -> Walked {
        let saved = self.saved().await;
        let mut range = saved.map_or(self.range, |saved| saved.range);
        let mut comparison = Comparison::new(self.rules(range));
        let mut aborted = Aborted::default();
        let mut at = range.from;
        if let Some(saved) = saved {
            saved.restore(&mut comparison);
            aborted = saved.aborted.clone();
            at = saved.at;
            self.report.resumed_from = Some(at);
        }
        let walked = self.walk(&mut range, at, &mut comparison, &mut aborted).await;
        let walked = walked.unwrap_or_else(|(side, error)| unreadable(side, error));
        self.range = range;
        self.finish(&comparison, &walked);
        if self.job.permits.by_records && walked == Walked::Equal && self.filler.is_none() {
            self.report.notes.extend(Features::notes(comparison.features));
        }
        self.aborted = aborted.difference(range, self.stable(), comparison.compaction.side());
        if self.job.permits.cleanup != Cleanup::Keeps {
            // Cleaners forget an aborted transaction at different times once its records are gone.
            self.aborted = comparison.disputed.or(self.aborted.take().filter(|_| saved.is_some()));
        }
        walked
    }

    /// Compares some windows of the range. Skips windows whose data was deleted meanwhile.
    async fn sample(&mut self, sample: Sample) -> Walked {
        let chosen = windows(sample, &self.job.partition, self.range);
        let mut compared = Vec::new();
        let mut deleted = None;
        let mut walked = Walked::Equal;
        for mut window in chosen {
            let mut comparison = Comparison::new(self.rules(window));
            let mut aborted = Aborted::default();
            let at = window.from;
            walked = match self.walk(&mut window, at, &mut comparison, &mut aborted).await {
                Ok(walked) => walked,
                Err(gone @ (_, ReadError::Moved(_))) => {
                    deleted = Some(gone);
                    continue;
                }
                Err((side, error)) => unreadable(side, error),
            };
            compared.push(window);
            self.finish(&comparison, &walked);
            self.report.digest = Both::default();
            if self.aborted.is_none() {
                self.aborted = aborted.difference(window, self.stable(), None);
            }
            if walked != Walked::Equal {
                break;
            }
        }
        let is_nothing = compared.is_empty();
        self.report.sampled =
            Some(Sampled { fraction: sample.fraction, seed: sample.seed, windows: compared });
        match (walked, deleted) {
            (Walked::Equal, Some((side, error))) if is_nothing => unreadable(side, error),
            (Walked::Differs(difference), _) if self.job.permits.cleanup != Cleanup::Keeps => {
                let why = "this may be compaction, which cannot be verified with a sample: verify the whole \
                    partition";
                Walked::Undecided(format!("{}; {why}", difference.what))
            }
            (walked, _) => walked,
        }
    }

    /// Compares from `at` on. If a log start offset moves beyond this position, the comparison restarts
    /// there.
    async fn walk(
        &mut self,
        range: &mut Range,
        mut at: i64,
        comparison: &mut Comparison,
        aborted: &mut Aborted,
    ) -> Result<Walked, (Side, ReadError)> {
        let Both { source, target } = self.job.bounds();
        let stable = Both { source: source.last_stable_offset, target: target.last_stable_offset };
        let continued_at = self.job.permits.continued_at.get(&self.job.partition.index).copied().unwrap_or(0);
        loop {
            comparison.position.continued_at = continued_at;
            let begun_at = if self.job.from.is_some() { source.start.max(target.start) } else { range.from };
            let course = WalkRange { range: Range { from: at, to: range.to }, stable, begun_at };
            let mut noted = ProgressRecorder::new(self.shared, &self.job.partition, *range, at);
            let passed =
                |comparison: &Comparison, aborted: &Aborted, at: i64| noted.passed(comparison, aborted, at);
            match walk(self.logs, comparison, aborted, course, passed).await {
                Err((side, ReadError::Moved(start))) if start < range.to => {
                    self.report.notes.push(format!(
                        "the {side}'s log start moved to offset {start} meanwhile; there was no difference \
                         in the data below it"
                    ));
                    comparison.restart(start);
                    *aborted = Aborted::default();
                    range.from = start;
                    at = start;
                }
                walked => return walked,
            }
        }
    }

    fn stable(&self) -> i64 {
        let Both { source, target } = self.job.bounds();
        source.last_stable_offset.min(target.last_stable_offset)
    }

    fn finish(&mut self, comparison: &Comparison, walked: &Walked) {
        for side in [Side::Source, Side::Target] {
            let all = self.report.count.of_mut(side);
            let more = comparison.count.of(side);
            all.batches = all.batches.saturating_add(more.batches);
            all.records = all.records.saturating_add(more.records);
            all.bytes = all.bytes.saturating_add(more.bytes);
        }
        self.filler = self.filler.or(comparison.position.filler);
        if *walked == Walked::Equal && !self.job.permits.by_records {
            let Both { source, target } = comparison.digest;
            self.report.digest = Both { source: Some(source), target: Some(target) };
        }
        self.redaction.add(comparison.redaction);
        let compaction = &comparison.compaction;
        self.report.compacted = compaction.side().and_then(|side| compaction.of(side));
        if let (Some(source), Some(_)) = (compaction.of(Side::Source), compaction.of(Side::Target)) {
            self.report.notes.push(format!("both sides are compacted: {}", compacted_text(source)));
        }
        self.times.extend(&comparison.times);
        self.times.extend(self.job.permits.by_records.then_some(comparison.newest));
    }

    /// Returns some of the collected timestamps, and one after the largest. A direct copy gets the largest instead.
    fn times(&self) -> Vec<i64> {
        let mut times: Vec<i64> = self.times.iter().copied().filter(|time| *time >= 0).collect();
        times.sort_unstable();
        times.dedup();
        let behind = times.last().and_then(|last| last.checked_add((!self.job.permits.by_records).into()));
        let step = times.len().div_ceil(TIMES_MAX).max(1);
        times.into_iter().step_by(step).chain(behind).collect()
    }
}
