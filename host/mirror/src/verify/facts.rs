//! Compares what brokers report about a partition in addition to its batches: leader epochs, last stable
//! offset, producers and offsets by time.
//!
//! The responses are received one after another while both logs may change. Therefore only facts that cannot
//! have changed meanwhile are compared, and a difference counts only after several responses have confirmed it.

mod epochs;
mod producers;
pub(super) mod searches;
mod times;

use std::time::Duration;

use verbatim_client::cluster::ClusterError;

use super::logs::{Logs, bounds};
use super::redaction::Redaction;
use super::report::{Both, Bounds, Difference, Range};
use crate::identity::Side;

/// Number of consecutive confirmations that a difference needs.
const CONFIRMED: u32 = 3;
/// Maximum number of rounds.
const ROUNDS_MAX: u32 = 12;
/// The time between two rounds. It is long compared with the time after which a leader's responses include its
/// last writes.
const PAUSE: Duration = Duration::from_millis(250);

/// The results of the previous comparison of batches, which determine the facts that must be equal.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scope {
    pub(super) range: Range,
    pub(super) bounds: Both<Bounds>,
    /// True if both logs end with the range, so that facts about the end can be compared.
    pub(super) to_the_end: bool,
    /// True if a topic is compacted. Both logs may then have been compacted before one was copied.
    pub(super) may_compact: bool,
    /// The side that was compacted.
    pub(super) compacted: Option<Side>,
    /// The redaction of the target.
    pub(super) redaction: Redaction,
    /// Maximum uncompressed size of a batch's records in bytes.
    pub(super) inflate_bytes_max: usize,
}

impl Scope {
    /// Limits the scope to the facts that are still comparable with these bounds: those above the log start
    /// offsets, and those about the end only if it has not moved.
    fn narrowed(mut self, now: Both<Bounds>) -> Self {
        let ends = |bounds: Both<Bounds>| (bounds.source.end, bounds.target.end);
        self.to_the_end &= ends(now) == ends(self.bounds);
        self.range.from = self.range.from.max(now.source.start).max(now.target.start).min(self.range.to);
        self.bounds = now;
        self
    }

    /// Returns true if both sides have all original data since offset 0.
    fn is_whole(&self) -> bool {
        let starts = [self.bounds.source.start, self.bounds.target.start, self.range.from];
        starts == [0; 3] && self.to_the_end && !self.may_compact
    }
}

/// The result of comparing facts.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Compared {
    pub(super) differences: Vec<Difference>,
    /// The state that the source has but the target lacks, without any data.
    pub(super) ahead: Vec<String>,
    pub(super) notes: Vec<String>,
    pub(super) undecided: Option<String>,
    /// Responses that contradict each other, possibly because they were given at different times.
    doubts: Vec<String>,
}

/// Requests all facts from both sides and compares them. `times` are the timestamps for offset requests.
pub(super) async fn compare<L: Logs>(logs: &L, scope: &Scope, times: &[i64]) -> Compared {
    let mut found = ask(logs, scope, times).await;
    let mut rounds = 1;
    let mut confirmed = 1;
    while found.is_to_be_confirmed() {
        if confirmed == CONFIRMED {
            let doubt = found.doubts.drain(..).next();
            found.undecided = found.undecided.or(doubt);
            return found;
        }
        if rounds == ROUNDS_MAX {
            return found.given_up();
        }
        tokio::time::sleep(PAUSE).await;
        let again = ask(logs, scope, times).await;
        let is_same = (&again.differences, &again.doubts) == (&found.differences, &found.doubts);
        rounds += 1;
        confirmed = if is_same { confirmed + 1 } else { 1 };
        found = again;
    }
    found
}

/// Sends one round of requests. The bounds of the logs are requested last, so that the data between these log
/// start offsets and the end of the range existed during the whole round.
async fn ask<L: Logs>(logs: &L, scope: &Scope, times: &[i64]) -> Compared {
    let mut compared = Compared::default();
    let histories = both(logs.epochs(Side::Source), logs.epochs(Side::Target)).await;
    let listed = match times_skipped(scope) {
        Some(why) => {
            compared.notes.push(format!("offsets by time are not compared, because {why}"));
            Ok(Vec::new())
        }
        None => times::ask(logs, times).await,
    };
    let listed_producers = match scope.to_the_end {
        true => Some(producers::ask(logs, histories.as_ref().ok()).await),
        false => None,
    };
    let now = match both(bounds(logs, Side::Source), bounds(logs, Side::Target)).await {
        Ok(now) => now,
        Err((side, error)) => {
            compared.open(side, "log start and end", &error);
            return compared;
        }
    };
    let before = scope;
    let scope = scope.narrowed(now);
    compared.note_changes(before, &scope);
    if scope.to_the_end {
        compared.differences.extend(stable_offsets(&scope));
    }
    compared.epochs(logs, histories, &scope).await;
    compared.times(logs, listed, &scope).await;
    if let Some(listed) = listed_producers.filter(|_| scope.to_the_end) {
        compared.producers(listed, &scope);
    }
    compared
}

/// Returns the reason why a timestamp may have different offsets on both sides.
fn times_skipped(scope: &Scope) -> Option<&'static str> {
    match scope.compacted {
        Some(_) => Some("one side is compacted"),
        None if scope.redaction.records_dropped > 0 => Some("records were dropped"),
        None => None,
    }
}

/// Sends the same request to both sides.
async fn both<T>(
    source: impl Future<Output = Result<T, ClusterError>>,
    target: impl Future<Output = Result<T, ClusterError>>,
) -> Result<Both<T>, (Side, ClusterError)> {
    let (source, target) = tokio::join!(source, target);
    Ok(Both {
        source: source.map_err(|error| (Side::Source, error))?,
        target: target.map_err(|error| (Side::Target, error))?,
    })
}

impl Compared {
    fn is_to_be_confirmed(&self) -> bool {
        !self.differences.is_empty() || !self.doubts.is_empty()
    }

    /// Gives up if the responses differ each time. This does not prove a difference, so the result remains
    /// undecided.
    fn given_up(mut self) -> Self {
        let differences = std::mem::take(&mut self.differences).into_iter().map(|difference| difference.what);
        if let Some(what) = differences.chain(std::mem::take(&mut self.doubts)).next() {
            let why =
                format!("the responses of the two sides differ each time, the last time as follows: {what}");
            self.undecided.get_or_insert(why);
        }
        self
    }

    /// Handles a failed request. If a cluster does not support or permit the request, adds a note; any other
    /// error leaves the result undecided.
    fn failed(&mut self, what: &str, (side, error): (Side, ClusterError)) {
        match error {
            ClusterError::Unsupported(_) | ClusterError::Refused { .. } => {
                self.notes.push(format!(
                    "{what} are not compared, because the {side} does not report them: {error}"
                ));
            }
            error => self.open(side, what, &error),
        }
    }

    fn open(&mut self, side: Side, what: &str, error: &ClusterError) {
        self.undecided.get_or_insert(format!("the {side} does not report its {what}: {}", error.cause()));
    }

    /// Adds notes about changes since the logs were read, and about facts that are therefore not compared.
    fn note_changes(&mut self, before: &Scope, now: &Scope) {
        for side in [Side::Source, Side::Target] {
            let start = now.bounds.of(side).start;
            if start > before.range.from.max(before.bounds.of(side).start) {
                self.notes.push(format!(
                    "the {side}'s log start moved to offset {start} meanwhile; there was no difference in \
                     the data below it"
                ));
            }
        }
        let moved = |side: &Side| now.bounds.of(*side).end != before.bounds.of(*side).end;
        if let Some(side) = [Side::Source, Side::Target].into_iter().find(moved).filter(|_| before.to_the_end)
        {
            self.notes.push(format!(
                "stable offsets and active producers are not compared, because the {side} was written to \
                 meanwhile"
            ));
        }
    }
}

/// Compares the last stable offsets. A transaction that began below a log start offset counts as open from
/// that offset on.
fn stable_offsets(scope: &Scope) -> Option<Difference> {
    let stable = |side| scope.bounds.of(side).last_stable_offset.max(scope.range.from);
    let s = stable(Side::Source);
    let t = stable(Side::Target);
    let what = format!("last stable offsets differ: source {s}, target {t}");
    (s != t).then(|| Difference::new(s.min(t), what))
}

#[cfg(test)]
fn scope(from: i64, to: i64, to_the_end: bool) -> Scope {
    let bounds = Bounds { start: from, end: to, last_stable_offset: to };
    Scope {
        range: Range { from, to },
        bounds: Both { source: bounds, target: bounds },
        to_the_end,
        may_compact: false,
        compacted: None,
        redaction: Redaction::default(),
        inflate_bytes_max: 1 << 20,
    }
}
