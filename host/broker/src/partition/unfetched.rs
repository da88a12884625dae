//! Lets no batch overtake the first one of its producer while that one waits for a schema.
//!
//! A partition accepts any first sequence, and the producer would then take its earlier batch for stored.

use std::collections::HashMap;

use verbatim_batch::Header;

use crate::catalogue::PartitionId;

/// The number of producers beyond which all are forgotten. Only those that have given up accumulate.
const PRODUCERS_MAX: usize = 100_000;

/// The epoch and the sequence of each producer's waiting batch.
#[derive(Default)]
pub(crate) struct Unfetched(HashMap<(PartitionId, i64), (i16, i32)>);

impl Unfetched {
    /// Returns true if an earlier batch of the same producer is waiting.
    pub(super) fn precedes(&self, id: PartitionId, batch: &Header) -> bool {
        let waiting = self.0.get(&(id, batch.producer_id));
        waiting
            .is_some_and(|&(epoch, sequence)| epoch == batch.producer_epoch && sequence < batch.base_sequence)
    }

    /// Notes whether a judged batch waits for a schema.
    pub(super) fn note(&mut self, id: PartitionId, batch: &Header, is_waiting: bool) {
        if !is_waiting {
            self.0.remove(&(id, batch.producer_id));
            return;
        } else if self.0.len() >= PRODUCERS_MAX {
            self.0.clear();
        }
        self.0.insert((id, batch.producer_id), (batch.producer_epoch, batch.base_sequence));
    }
}
