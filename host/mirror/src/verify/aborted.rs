//! Compares the aborted transactions that both sides list.

use std::collections::BTreeSet;

use super::report::{Both, Difference, Range};
use crate::identity::Side;

/// Maximum number of stored differences. Further ones are not needed.
const HELD_MAX: usize = 10_000;

/// An aborted transaction from a fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(super) struct AbortedTransaction {
    /// Its first offset.
    pub(super) first: i64,
    /// Its producer's id.
    pub(super) producer_id: i64,
}

/// The transactions that only one side has listed so far.
#[derive(Debug, Clone, Default, serde::Serialize, serde::Deserialize)]
pub(super) struct Aborted {
    alone: Both<BTreeSet<AbortedTransaction>>,
}

impl Aborted {
    /// Adds a transaction that a side lists. Must be called once per transaction.
    pub(super) fn list(&mut self, side: Side, transaction: AbortedTransaction) {
        let other = self.alone.of_mut(side.other());
        if !other.remove(&transaction) && self.alone.of(side).len() < HELD_MAX {
            self.alone.of_mut(side).insert(transaction);
        }
    }

    /// Returns the first transaction that only one side lists, among those that both sides must know: those
    /// that began in the range, below both last stable offsets. The `compacted` side may lack some. A
    /// transaction that began before the range may seem to begin in it on a side that does not have its first
    /// batches.
    pub(super) fn difference(
        &self,
        range: Range,
        stable: i64,
        compacted: Option<Side>,
    ) -> Option<Difference> {
        let of = |side: Side| {
            let began_before = |transaction: &AbortedTransaction| {
                let before = if compacted == Some(side) { transaction.first } else { range.from };
                let other = self.alone.of(side.other()).iter();
                other
                    .take_while(|one| one.first < before)
                    .any(|one| one.producer_id == transaction.producer_id)
            };
            let excused = compacted == Some(side.other());
            let mut alone = self.alone.of(side).iter().filter(|one| !excused && one.first >= range.from);
            let first = alone.find(|one| one.first < range.to.min(stable) && !began_before(one));
            first.map(|one| (one.first, one.producer_id, side))
        };
        let (first, producer, side) =
            [Side::Source, Side::Target].into_iter().filter_map(of).min_by_key(|one| one.0)?;
        Some(Difference::new(
            first,
            format!(
                "only the {side} lists an aborted transaction of producer {producer} that begins at offset {first}"
            ),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_on_one_side_is_a_difference_unless_the_other_may_lack_it() {
        let one = |first, producer_id| AbortedTransaction { first, producer_id };
        let range = Range { from: 10, to: 100 };
        let mut aborted = Aborted::default();
        aborted.list(Side::Source, one(20, 1));
        aborted.list(Side::Target, one(30, 2));
        aborted.list(Side::Target, one(20, 1));
        let offset = |aborted: &Aborted, stable, compacted| {
            aborted.difference(range, stable, compacted).and_then(|difference| difference.offset)
        };
        assert_eq!(offset(&aborted, 100, None), Some(30));
        assert_eq!(offset(&aborted, 100, Some(Side::Target)), Some(30));
        assert_eq!(offset(&aborted, 100, Some(Side::Source)), None);
        let mut cut = Aborted::default();
        cut.list(Side::Source, one(20, 1));
        cut.list(Side::Target, one(22, 1));
        assert_eq!(offset(&cut, 100, None), Some(20));
        assert_eq!(offset(&cut, 100, Some(Side::Target)), None, "its first batch is compacted away");
        assert_eq!(offset(&cut, 100, Some(Side::Source)), Some(20));
        assert_eq!(offset(&aborted, 30, None), None, "it may not have ended on the other side");
        aborted.list(Side::Source, one(3, 2));
        assert_eq!(offset(&aborted, 100, None), None, "it began below the range");
    }
}
