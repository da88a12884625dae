//! Derives the verdict from all findings.

use super::facts::Compared;
use super::logs::ReadError;
use super::planned::Cleanup;
use super::report::{Compacted, Difference, PartitionReport, Verdict, counted};
use super::span::Span;
use super::walk::Walked;
use crate::identity::Side;

const SAME_RECORDS_REASON: &str = "records were compared; batches, leader epochs and producer ids may differ";

/// The findings for a partition that its report does not contain yet.
#[derive(Debug)]
pub(super) struct Findings {
    pub(super) span: Span,
    pub(super) walked: Walked,
    pub(super) facts: Compared,
    /// The first difference between the aborted transactions.
    pub(super) aborted: Option<Difference>,
    /// Whether compaction may explain missing records.
    pub(super) cleanup: Cleanup,
    /// True if records were compared instead of batches.
    pub(super) by_records: bool,
}

/// Combines all findings into a verdict.
pub(super) fn decide(mut report: PartitionReport, findings: Findings) -> PartitionReport {
    let Findings { span, walked, facts, aborted, cleanup, by_records } = findings;
    let mut undecided = facts.undecided.or(span.unstable);
    let mut differences = span.differences;
    match walked {
        Walked::Equal => differences.extend(aborted),
        Walked::Differs(difference) => differences.push(difference),
        Walked::Undecided(why) => undecided = Some(why),
    }
    differences.extend(facts.differences);
    differences.sort_by_key(|difference| difference.offset.unwrap_or(i64::MAX));
    report.notes.extend(facts.notes);
    report.behind = span.behind;
    let mut differences = differences.into_iter();
    if let Some(first) = differences.next() {
        report.notes.extend(differences.map(|difference| format!("also: {}", difference.what)));
        let reason = first.what.clone();
        report.difference = Some(first);
        return report.with_verdict(Verdict::Diverged, reason);
    }
    let lacking = report.compacted.map(compacted_text);
    if let Some(why) = undecided.or_else(|| doubt_text(report.compacted?, cleanup)) {
        return report.with_verdict(Verdict::Undecided, why);
    }
    if span.behind > 0 {
        let open = span.held_back.map(|open| format!("; {open}")).unwrap_or_default();
        let reason = format!("the target lacks the last {} offsets{open}", span.behind);
        return report.with_verdict(Verdict::Behind, reason);
    }
    if let Some(what) = facts.ahead.into_iter().next() {
        return report.with_verdict(Verdict::Behind, format!("{what}; the target does not know it yet"));
    }
    if let Some(reason) = lacking {
        return report.with_verdict(Verdict::CompactedEqual, reason);
    }
    match report.redacted.as_ref().map(ToString::to_string) {
        Some(reason) => report.with_verdict(Verdict::Redacted, reason),
        None if by_records => report.with_verdict(Verdict::Identical, SAME_RECORDS_REASON),
        None => report.with_verdict(Verdict::Identical, String::new()),
    }
}

/// Describes what a side lacks.
pub(super) fn compacted_text(Compacted { side, records, batches }: Compacted) -> String {
    let records = counted(records, "record", "records");
    let batches = counted(batches, "batch", "batches");
    format!("compaction removed {records} from the {side}, and {batches} completely")
}

/// Returns the reason for doubt if missing records may be lost rather than compacted.
fn doubt_text(compacted: Compacted, cleanup: Cleanup) -> Option<String> {
    match cleanup {
        Cleanup::Unreported(side) => Some(format!(
            "it is unknown whether {}, or whether they were lost: the {side} does not report the topic's \
             cleanup.policy; grant this client DescribeConfigs on the topic there",
            compacted_text(compacted)
        )),
        Cleanup::OnlyCopySays if compacted.side == Side::Target => Some(format!(
            "the target lacks {} that the source has, and may have lost data: its host does not \
             compact it, and the source's cleanup.policy is not known to contain compact",
            counted(compacted.records, "record", "records")
        )),
        _ => None,
    }
}

/// Creates the finding for a log that cannot be read completely.
pub(super) fn unreadable(side: Side, error: ReadError) -> Walked {
    match error {
        ReadError::Damaged(offset) => Walked::Differs(Difference::new(
            offset,
            format!("the {side}'s batch at offset {offset} is damaged: its checksum is incorrect"),
        )),
        ReadError::Moved(start) => Walked::Undecided(format!(
            "the {side}'s log start moved to offset {start} while it was read, beyond the range to be \
             compared"
        )),
        ReadError::Failed(why) => Walked::Undecided(format!("the {side} cannot be read: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_records_are_doubtful_if_only_the_copy_is_compacted() {
        let lacking = |side| Compacted { side, records: 3, batches: 1 };
        assert!(doubt_text(lacking(Side::Target), Cleanup::OnlyCopySays).is_some());
        assert!(doubt_text(lacking(Side::Source), Cleanup::OnlyCopySays).is_none());
        assert!(doubt_text(lacking(Side::Target), Cleanup::Compacts).is_none());
    }
}
