//! Compares the histories of leader epochs.

use verbatim_client::cluster::ClusterError;
use verbatim_client::exact_producer::EpochEnd;
use verbatim_protocol::tag::EpochEntry;

use super::super::logs::Logs;
use super::super::report::{Both, Difference, Range};
use super::{Compared, Scope, both};
use crate::identity::Side;

/// The name of these facts in reports.
const EPOCHS: &str = "leader epochs";

pub(super) type Histories = Result<Both<Vec<EpochEntry>>, (Side, ClusterError)>;

impl Compared {
    /// Compares the histories. If a side has no history or contradicts itself, its responses to consumers about
    /// truncation are unknown, so the result is undecided even if the data is equal.
    pub(super) async fn epochs<L: Logs>(&mut self, logs: &L, histories: Histories, scope: &Scope) {
        let histories = match histories {
            Ok(histories) => histories,
            Err(failed @ (_, ClusterError::Unsupported(_))) => return self.failed(EPOCHS, failed),
            Err((side, error)) => return self.open(side, EPOCHS, &error),
        };
        let before = self.differences.len();
        self.histories(&histories, scope);
        let is_below = |entry: &&EpochEntry| entry.start < scope.range.to;
        let last = histories.source.iter().rev().find(is_below);
        let (Some(last), true) = (last, self.differences.len() == before) else { return };
        let ends = both(logs.epoch_end(Side::Source, last.epoch), logs.epoch_end(Side::Target, last.epoch));
        match ends.await {
            Ok(ends) => self.last_epoch(*last, ends, scope.range),
            Err((side, error)) => self.open(side, EPOCHS, &error),
        }
    }

    /// Checks that the last common epoch below the end of the range extends to that end on both sides.
    /// Otherwise a side contradicts its own history.
    fn last_epoch(&mut self, last: EpochEntry, ends: Both<EpochEnd>, range: Range) {
        for side in [Side::Source, Side::Target] {
            let EpochEnd { epoch, end } = *ends.of(side);
            if epoch == last.epoch && end >= range.to {
                continue;
            }
            self.doubts.push(format!(
                "the {side} contradicts itself about its leader epochs: its response to OffsetForLeaderEpoch \
                 of {} is epoch {epoch} with end {end}, but in its history this epoch begins at {} and \
                 continues at least to {}",
                last.epoch, last.start, range.to
            ));
        }
    }

    fn histories(&mut self, histories: &Both<Vec<EpochEntry>>, scope: &Scope) {
        let end = scope.range.to;
        // In a cluster, the leaders of a copy have higher epochs than the source. Epochs without data are not replicated there.
        let newest = |history: &[EpochEntry]| history.last().map(|entry| entry.epoch);
        let has_own_leaders = newest(&histories.target) > newest(&histories.source);
        let scope = &Scope { to_the_end: scope.to_the_end && !has_own_leaders, ..*scope };
        let source = within(&histories.source, scope);
        let target = within(&histories.target, scope);
        if has_own_leaders && scope.may_compact && source != target && is_thinned(&target, &source) {
            let note = "leader epochs begin later at the target, because its brokers have replicated a compacted log";
            return self.notes.push(note.to_owned());
        }
        let pairs = (0..source.len().max(target.len())).map(|index| (source.get(index), target.get(index)));
        for (s, t) in pairs.filter(|(s, t)| s != t) {
            match (s, t) {
                // The epoch has begun but has no data yet. The copy does not know it, or still has an earlier
                // epoch without data that this one will replace.
                (Some(s), t) if s.start >= end && t.is_none_or(|t| t.start >= end && t.epoch < s.epoch) => {
                    self.ahead.push(format!("leader epoch {} begins at the source at offset {end}", s.epoch));
                }
                _ => {
                    let starts = [s, t].into_iter().flatten().map(|entry| entry.start);
                    let offset = starts.min().unwrap_or(end);
                    let what = format!(
                        "leader epochs differ: {} at the source, {} at the target",
                        describe(s),
                        describe(t)
                    );
                    self.differences.push(Difference::new(offset, what));
                    return;
                }
            }
        }
    }
}

/// Returns true if each epoch of the target begins within the same epoch of the source, and both end with the same one. Kafka's
/// followers let an epoch begin at its first remaining batch.
fn is_thinned(target: &[EpochEntry], source: &[EpochEntry]) -> bool {
    let epoch_at = |history: &[EpochEntry], offset: i64| {
        let before = history.partition_point(|entry| entry.start <= offset).checked_sub(1)?;
        history.get(before).map(|entry| entry.epoch)
    };
    epoch_at(source, i64::MAX) == epoch_at(target, i64::MAX)
        && target.iter().all(|entry| epoch_at(source, entry.start) == Some(entry.epoch))
}

/// Returns the history from the first offset of the range on. An epoch that begins at the end of the range
/// counts only if both logs end there. Otherwise it may be newer than the other side's response.
fn within(history: &[EpochEntry], scope: &Scope) -> Vec<EpochEntry> {
    let Range { from, to } = scope.range;
    let first = history.iter().rposition(|entry| entry.start <= from).unwrap_or(0);
    let rest = history.get(first..).unwrap_or_default().iter();
    let rest = rest.map(|entry| EpochEntry { epoch: entry.epoch, start: entry.start.max(from) });
    rest.filter(|entry| entry.start < to || (scope.to_the_end && entry.start == to)).collect()
}

fn describe(entry: Option<&EpochEntry>) -> String {
    entry.map_or_else(
        || "no other one".to_owned(),
        |entry| format!("{} from offset {}", entry.epoch, entry.start),
    )
}

#[cfg(test)]
mod tests {
    use super::super::scope;
    use super::*;

    fn history(entries: &[(i32, i64)]) -> Vec<EpochEntry> {
        entries.iter().map(|(epoch, start)| EpochEntry { epoch: *epoch, start: *start }).collect()
    }

    fn epochs(source: &[(i32, i64)], target: &[(i32, i64)], scope: &Scope) -> (Option<i64>, usize) {
        let mut compared = Compared::default();
        compared.histories(&Both { source: history(source), target: history(target) }, scope);
        (compared.differences.first().and_then(|one| one.offset), compared.ahead.len())
    }

    #[test]
    fn histories_are_compared_within_the_range() {
        let whole = scope(10, 100, true);
        assert_eq!(epochs(&[(1, 0), (3, 50)], &[(1, 10), (3, 50)], &whole), (None, 0), "the same from 10 on");
        assert_eq!(epochs(&[(1, 0), (3, 50)], &[(1, 10), (3, 51)], &whole), (Some(50), 0));
        assert_eq!(epochs(&[(1, 0), (2, 5), (3, 50)], &[(1, 10), (3, 50)], &whole), (Some(10), 0));
        assert_eq!(epochs(&[(1, 0), (3, 100)], &[(1, 0)], &whole), (None, 1), "a new epoch without data");
        assert_eq!(epochs(&[(1, 0)], &[(1, 0), (3, 100)], &whole), (None, 0), "a new leader of the copy");
        assert_eq!(epochs(&[(1, 0), (4, 100)], &[(1, 0), (3, 100)], &whole), (None, 1), "one that gave way");
        assert_eq!(epochs(&[(1, 0), (2, 100)], &[(1, 0), (3, 100)], &whole), (None, 0), "new on both sides");
        let source = [(1, 0), (2, 30), (3, 50)];
        let compacted = Scope { may_compact: true, ..whole };
        assert_eq!(epochs(&source, &[(1, 20), (3, 60), (300, 100)], &compacted), (None, 0), "a follower");
        assert_eq!(epochs(&source, &[(1, 20), (3, 40), (300, 100)], &compacted), (Some(10), 0));
        assert_eq!(epochs(&source, &[(1, 20), (3, 60), (300, 100)], &whole), (Some(10), 0));
        let empty = scope(0, 0, true);
        assert_eq!(epochs(&[(2, 0)], &[(2, 0), (100, 0)], &empty), (None, 0), "an empty copy in a cluster");
        let part = scope(10, 100, false);
        assert_eq!(epochs(&[(1, 0), (3, 100), (4, 120)], &[(1, 0)], &part), (None, 0));
        assert_eq!(epochs(&[(1, 0), (4, 100), (5, 120)], &[(1, 0), (3, 100)], &part), (None, 0));
        assert_eq!(
            epochs(&[(1, 0), (2, 100)], &[(1, 0), (3, 100)], &part),
            (None, 0),
            "of different moments"
        );
    }
}
