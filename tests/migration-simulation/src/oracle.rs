//! Judges the commands by the true state of the clusters.

mod changes;
mod gaps;
pub(crate) mod limits;
mod results;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::kafka::Topic;
use crate::kafka::log::{Log, Record};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Violation {
    /// The state topic has lost a promotion.
    ErasedPromotion,
    /// A command has promoted a topic that has moved since its plan.
    StalePromotion,
    /// Verbatim has written to a topic that is no copy.
    StaleRecord,
    StaleMarker,
    /// In the end, a topic is not what its users have made it.
    WrongConfig,
    WrongOffset,
    WrongAcl,
    RestoredAcl,
    WrongPartitions,
    /// Verbatim has deleted a topic that is in use, or records that it has not written, except in a [renewable](is_renewable) copy.
    Deletion,
    /// A promoted copy lacks a record, or has one at another offset.
    Misplaced,
    /// A promoted copy has a filler, or would have one after a crash.
    Filler,
    /// A promoted copy has a marker where fillers were possible.
    Marker,
    /// Markers have spoiled a copy: those of a chain, or repeated ones whose gap had room for a repetition.
    Overrun,
    /// A batch or a commit was stored before an earlier one.
    Reordered,
    /// A copy is promoted, or gets a committed offset, with fewer replicas than its final config requires.
    Unreplicated,
    /// A copy is promoted with a lowered `min.insync.replicas`.
    Lowered,
    BothWritable,
    NotWritable,
    /// The fault of a trap has not happened.
    MissedTrap,
    /// A command has succeeded although something is missing, or left over.
    FalseSuccess,
    /// The source was not reachable and silent for the quiet time before a promotion.
    NotQuiet,
    /// The cut-over was not offered under a steady producer, or the offer was withdrawn.
    NoOffer,
    /// A status has named a transaction that was not open.
    FalseReason,
    /// Without faults, a command has failed or has not ended.
    Refusal,
    Hang,
    /// A command has failed although its checks have passed, or it was refused and has changed something.
    FalseApproval,
    LateRefusal,
    /// A gateway has changed the target before the promotion, or the source after it: without a fault, or with an acknowledgement.
    EarlyWrite,
    LateWrite,
    /// The acknowledged records of a client are lost, repeated or reordered.
    WrongRecords,
    /// A consumer has missed a record, or read one that its topic does not have at this offset.
    WrongReading,
    /// The clients have returned to the source, although the copies can still be promoted.
    StaleSeal,
    /// An undisturbed gateway has forwarded a request long after its client has given it up.
    StaleRequest,
    /// A route or a gateway leads to the cluster that does not have the topics.
    WrongEra,
    /// A member has got the assignment of another one.
    WrongHandover,
    ClientError,
    /// An undisturbed gateway has held its clients beyond the limit, or an undisturbed command for seconds.
    LongHold,
    /// The run has panicked, or its time has stood still.
    Crash,
}

/// Returns an offset from `from` on at which a copy differs from its source.
pub(crate) fn difference(source: &Log, copy: &Log, from: i64) -> Option<i64> {
    let added = lacking(source, copy.records().filter(|record| record.offset >= from && !record.is_filler()));
    let omitted =
        lacking(copy, source.records().filter(|record| (source.start..copy.end).contains(&record.offset)));
    added.or(omitted).or((copy.end > source.end).then_some(source.end))
}

/// Returns true if a copy is spoiled, and its source still has all its records.
fn is_renewable(source: &Topic, copy: &Topic) -> bool {
    let logs = || source.logs.iter().zip(&copy.logs);
    let is_spoiled = logs().any(|(source, copy)| difference(source, copy, copy.start).is_some());
    let is_contained = logs().all(|(source, copy)| {
        let own = || copy.records().filter(|record| record.offset >= copy.start && !record.is_filler());
        own().all(|record| record.offset >= source.start) && lacking(source, own()).is_none()
    });
    is_spoiled && is_contained && copy.logs.len() <= source.logs.len()
}

/// Returns the offset of the first of these records that a log has never had.
fn lacking<'a>(log: &Log, mut records: impl Iterator<Item = &'a Record>) -> Option<i64> {
    let present: BTreeSet<&Record> = log.records().chain(&log.cleaned).collect();
    records.find(|record| !present.contains(record)).map(|record| record.offset)
}
