//! Places a batch relative to the switch, and gives it its header for the cluster. Makes no request.

use bytes::Bytes;
use verbatim_batch::Header;
use verbatim_client::cluster::Partition;
use verbatim_switch::{Era, Identity, NextSequence};

use super::checksum::with_header;
use crate::produce::continued::Key;
use crate::produce::retries::distance;

/// A sequence up to this far below the first one after the switch counts as earlier. Beyond that, it counts as wrapped
/// around.
const BEFORE_MAX: i32 = 1 << 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// Another instance has had the transactional id, or the handover lacks it.
    Fenced,
    /// The former leader did not know the producer.
    New,
    /// It has an earlier epoch than the former leader had.
    Outdated,
    Before(NextSequence),
    First,
    Later,
}

pub(super) struct Batch {
    pub(super) partition: Partition,
    pub(super) sent: Header,
    /// The header for the cluster, and the first sequence number after the switch there.
    pub(super) header: Header,
    pub(super) first: i32,
    pub(super) place: Place,
}

impl Batch {
    pub(super) fn new(era: &Era, transactional_id: &str, partition: Partition, sent: Header) -> Self {
        let client = Identity { id: sent.producer_id, epoch: sent.producer_epoch };
        let Some(real) = era.at_cluster(transactional_id, client) else {
            return Self { partition, sent, header: sent, first: 0, place: Place::Fenced };
        };
        let next = era.next_sequence(transactional_id, client, &partition);
        let mut first = next.filter(|next| next.epoch == client.epoch).map_or(0, |next| next.sequence);
        let mut header = Header { producer_id: real.id, producer_epoch: real.epoch, ..sent };
        if !transactional_id.is_empty() && first > 0 {
            // The producer has a new epoch at this cluster, so its sequences begin at 0 there.
            header.base_sequence = distance(std::mem::take(&mut first), sent.base_sequence);
        }
        let place = next.map_or(Place::New, |next| place(next, client.epoch, sent.base_sequence));
        Self { partition, sent, header, first, place }
    }

    pub(super) fn key(&self, era: &Era) -> Key {
        Key { era: era.number, producer: self.header.producer_id, partition: self.partition.clone() }
    }

    /// Returns the keys of all partitions in which its producer has written to this topic before the switch.
    pub(super) fn keys_of_topic(&self, era: &Era, transactional_id: &str) -> impl Iterator<Item = Key> {
        let client = Identity { id: self.sent.producer_id, epoch: self.sent.producer_epoch };
        let topic = &self.partition.topic;
        let own = self.key(era);
        let indexes = era.continued_partitions(transactional_id, client, topic).into_iter();
        indexes.map(move |index| Key { partition: Partition { topic: topic.clone(), index }, ..own })
    }

    /// Returns the batch with the header for the cluster, or `None` if the header is unchanged.
    pub(super) fn rewrite(&self, batch: &[u8]) -> Option<Bytes> {
        if self.header == self.sent {
            return None;
        }
        with_header(batch, self.header).map(Bytes::from)
    }
}

fn place(next: NextSequence, epoch: i16, sequence: i32) -> Place {
    match distance(sequence, if epoch == next.epoch { next.sequence } else { 0 }) {
        _ if epoch < next.epoch => Place::Outdated,
        0 => Place::First,
        ..=BEFORE_MAX if epoch == next.epoch => Place::Before(next),
        _ => Place::Later,
    }
}

#[cfg(test)]
mod tests {
    use super::Place::{Before, First, Later, Outdated};
    use super::*;

    #[test]
    fn a_batch_is_placed_by_its_epoch_and_sequence() {
        let next = NextSequence { epoch: 1, sequence: 5, at_ms: 0, timestamp: None };
        let places = [(0, 5), (1, i32::MAX), (1, 4), (1, 5), (1, 6), (2, 0), (2, 4)]
            .map(|(epoch, sequence)| place(next, epoch, sequence));
        assert_eq!(places, [Outdated, Before(next), Before(next), First, Later, First, Later]);
    }
}
