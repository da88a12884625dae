//! Compares offsets by time, as requested by consumers.

use verbatim_client::cluster::{At, ClusterError, ListedOffset};

use super::super::logs::{Feed as _, Logs, ReadError};
use super::super::report::{Both, Difference, Range};
use super::{Compared, Scope, both};
use crate::identity::Side;

/// The offsets for each timestamp.
pub(super) type Listed = Result<Vec<(i64, Both<Option<ListedOffset>>)>, (Side, ClusterError)>;

/// Requests the first offset at or after each timestamp.
pub(super) async fn ask<L: Logs>(logs: &L, times: &[i64]) -> Listed {
    let mut listed = Vec::new();
    for time in times {
        let of = |side| logs.offset(side, At::Time(*time), false);
        listed.push((*time, both(of(Side::Source), of(Side::Target)).await?));
    }
    Ok(listed)
}

impl Compared {
    /// Compares the offsets. Kafka selects one segment by the largest timestamp that it ever contained, and
    /// searches only there. After the deletion of records, a source may therefore return a larger offset than
    /// its data requires. So the data determines which side is incorrect.
    pub(super) async fn times<L: Logs>(&mut self, logs: &L, listed: Listed, scope: &Scope) {
        let listed = match listed {
            Ok(listed) => listed,
            Err(failed) => return self.failed("offsets by time", failed),
        };
        for (time, listed) in listed {
            let Some(unlike) = TimeMismatch::of(time, listed, scope) else { continue };
            match unlike.wrong_side(logs, scope).await {
                Ok(Some(Side::Source)) => self.notes.push(format!(
                    "{}; according to the source's own records, the target's response is correct",
                    unlike.what()
                )),
                Ok(None) if scope.may_compact && !unlike.is_of_one_record() => {
                    let what = "the cleaner removed a record since the logs were compared";
                    self.notes.push(format!("{}: {what}", unlike.what()));
                }
                Ok(_) => self.differences.push(Difference::new(unlike.offset(), unlike.what())),
                Err((side, error)) => {
                    self.doubts.push(format!("{}; the {side} cannot be read: {error:?}", unlike.what()));
                }
            }
        }
    }
}

/// Two different responses.
#[derive(Debug, Clone, Copy)]
struct TimeMismatch {
    time: i64,
    listed: Both<Option<ListedOffset>>,
}

impl TimeMismatch {
    /// Compares the offsets for a timestamp, limited to the compared range.
    fn of(time: i64, listed: Both<Option<ListedOffset>>, scope: &Scope) -> Option<Self> {
        // The cleaner may have removed the records that made Kafka select a segment.
        if scope.may_compact && (listed.source.is_none() || listed.target.is_none()) {
            return None;
        }
        let Range { from, to } = scope.range;
        let listed = Both {
            source: listed.source.filter(|listed| listed.offset < to),
            target: listed.target.filter(|listed| listed.offset < to),
        };
        // An offset below the range says nothing about the first match within the range.
        let is_below = |listed: &Option<ListedOffset>| listed.is_some_and(|listed| listed.offset < from);
        let is_equal = match (listed.source, listed.target) {
            (Some(s), Some(t)) => {
                // Old versions do not return the leader epoch.
                let is_reported = s.leader_epoch >= 0 && t.leader_epoch >= 0;
                (s.offset, s.timestamp) == (t.offset, t.timestamp)
                    && (!is_reported || s.leader_epoch == t.leader_epoch)
            }
            (s, t) => s == t,
        };
        let is_known = !is_below(&listed.source) && !is_below(&listed.target);
        (is_known && !is_equal).then_some(Self { time, listed })
    }

    fn offset(&self) -> Option<i64> {
        let listed = [self.listed.source, self.listed.target].into_iter().flatten();
        listed.map(|listed| listed.offset).min()
    }

    fn is_of_one_record(&self) -> bool {
        let offset = |listed: Option<ListedOffset>| listed.map(|listed| listed.offset);
        offset(self.listed.source) == offset(self.listed.target)
    }

    /// Returns the side whose response does not match its own records, or `None` if the records differ or both
    /// responses describe the same record differently.
    async fn wrong_side<L: Logs>(&self, logs: &L, scope: &Scope) -> Result<Option<Side>, (Side, ReadError)> {
        let Some(offset) = self.offset() else { return Ok(None) };
        if self.is_of_one_record() {
            return Ok(None);
        }
        let is_source = self.listed.source.is_some_and(|listed| listed.offset == offset);
        let first = if is_source { Side::Source } else { Side::Target };
        let has = |side| has_record(logs, side, offset, self.time, true, scope);
        Ok(match (has(first).await?, has(first.other()).await?) {
            (true, true) => Some(first.other()),
            (false, false) => Some(first),
            _ => None,
        })
    }

    fn what(&self) -> String {
        let describe = |listed: Option<ListedOffset>| {
            listed.map_or_else(
                || "none".to_owned(),
                |one| format!("{} (time {}, leader epoch {})", one.offset, one.timestamp, one.leader_epoch),
            )
        };
        let s = describe(self.listed.source);
        let t = describe(self.listed.target);
        format!("the first offset at or after time {} differs: source {s}, target {t}", self.time)
    }
}

/// Returns true if a side has a record at this offset with this timestamp or a later one.
pub(super) async fn has_record<L: Logs>(
    logs: &L,
    side: Side,
    offset: i64,
    time: i64,
    counts_markers: bool,
    scope: &Scope,
) -> Result<bool, (Side, ReadError)> {
    let range = Range { from: offset, to: offset.saturating_add(1) };
    let mut feed = logs.open(side, range, scope.bounds.of(side).last_stable_offset);
    feed.load().await.map_err(|error| (side, error))?;
    let Some(head) = feed.head().filter(|head| counts_markers || !head.batch.header.attributes.is_control())
    else {
        return Ok(false);
    };
    let inflated = head.batch.inflated(scope.inflate_bytes_max);
    let inflated = inflated.map_err(|why| (side, ReadError::Failed(why.to_string())))?;
    let is_it = inflated.records().any(|one| one.offset == offset && one.timestamp >= time);
    Ok(is_it)
}

#[cfg(test)]
mod tests {
    use super::super::scope;
    use super::*;

    #[test]
    fn offsets_by_time_are_compared_where_both_can_know_them() {
        let at = |offset, timestamp| Some(ListedOffset { offset, timestamp, leader_epoch: 3 });
        let scope = scope(10, 100, true);
        let differs = |source, target| TimeMismatch::of(5, Both { source, target }, &scope).is_some();
        assert!(!differs(at(50, 5), at(50, 5)));
        assert!(differs(at(50, 5), at(51, 5)));
        assert!(differs(at(50, 5), at(50, 6)));
        assert!(differs(at(50, 5), None));
        assert!(!differs(at(120, 5), None), "behind the range");
        assert!(!differs(at(3, 5), at(10, 9)), "below the range");
        let describe = |leader_epoch| Some(ListedOffset { offset: 50, timestamp: 5, leader_epoch });
        assert!(differs(describe(2), describe(3)) && !differs(describe(-1), describe(3)), "an old version");
        let cleaned = Scope { may_compact: true, ..scope };
        let differs = |source, target| TimeMismatch::of(5, Both { source, target }, &cleaned).is_some();
        assert!(!differs(None, at(50, 5)), "the cleaner took the record that Kafka's index knows");
        assert!(differs(at(50, 5), at(51, 5)));
    }
}
