//! Decides whether the open transactions will end early in a hold. Makes no request, and compares no clocks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::applications::family;
use crate::command::survey::Transaction;

/// Limits the awaited transactional ids, because the route must fit into one record.
const AWAITED_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct Gap {
    first_look: Option<Instant>,
    /// The start of each open transaction by its coordinator's clock, and the time at which it was first seen.
    open: BTreeMap<String, (i64, Instant)>,
    /// The families of ids whose transaction was already open at the first check, so that its age is unknown. A family
    /// is removed once a later transaction is seen to end.
    doubted: BTreeSet<String>,
    /// The transactional ids that have had a long transaction.
    pub(super) awaited: BTreeSet<String>,
}

impl Gap {
    /// Returns the transactional ids whose open transaction is, or may be, longer than `long`.
    pub(super) fn obstacles(
        &mut self,
        all: &BTreeMap<String, Transaction>,
        now: Instant,
        long: Duration,
    ) -> Vec<String> {
        let first_look = *self.first_look.get_or_insert(now);
        let open = all.iter().filter(|(_, found)| found.is_open()).map(|(id, found)| {
            let same = self.open.get(id).filter(|(start_ms, _)| *start_ms == found.start_ms);
            (id.clone(), same.copied().unwrap_or((found.start_ms, now)))
        });
        let open = open.collect();
        for (id, last) in std::mem::replace(&mut self.open, open) {
            if last.1 > first_look && self.open.get(&id) != Some(&last) {
                self.doubted.remove(&family(&id));
            }
        }
        self.doubted.extend(self.open.keys().filter(|_| now == first_look).map(|id| family(id)));
        let old = self.open.iter().filter(|(_, (_, seen))| now > *seen + long).map(|(id, _)| id.clone());
        let room = AWAITED_MAX.saturating_sub(self.awaited.len());
        self.awaited.extend(old.take(room));
        let families =
            BTreeSet::from_iter(self.awaited.iter().map(|id| family(id)).chain(self.doubted.iter().cloned()));
        let suspects = self.open.iter().filter(|(id, (_, seen))| {
            *seen == first_look || now > *seen + long || families.contains(&family(id))
        });
        suspects.map(|(id, _)| id.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::handover::Identity;

    #[test]
    fn short_transactions_may_be_open_unless_their_application_has_long_ones() {
        let mut gap = Gap::default();
        let zero = Instant::now();
        let mut look = |second: u64, open: &[(&str, i64)]| {
            let all = open.iter().map(|&(id, start_ms)| {
                let producer = Identity { id: 0, epoch: 0 };
                (
                    id.to_owned(),
                    Transaction {
                        producer,
                        timeout_ms: 0,
                        start_ms,
                        state: "Ongoing".to_owned(),
                        partitions: Vec::new(),
                    },
                )
            });
            gap.obstacles(&all.collect(), zero + Duration::from_secs(second), Duration::from_secs(2))
                .join(" ")
        };
        assert_eq!(look(0, &[("out-1", 0), ("shop", 0), ("sink-1", 0)]), "out-1 shop sink-1");
        assert_eq!(look(1, &[("out-1", 0), ("shop", 1), ("sink-2", 1)]), "out-1 shop sink-2");
        assert_eq!(look(3, &[("out-1", 0), ("shop", 2), ("sink-2", 1)]), "out-1 sink-2");
        assert_eq!(look(4, &[("out-2", 4), ("shop", 3)]), "out-2");
        assert_eq!(look(5, &[("shop", 4)]), "");
    }
}
