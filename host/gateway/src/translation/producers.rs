//! Translates the batches of idempotent and transactional producers.
//!
//! A leader accepts any first sequence number of a producer. So the gateway does what the former leader would have done: it recognizes the
//! retry of a stored batch, and lets no batch overtake the next one.

use bytes::Bytes;
use futures_util::future::join_all;
use verbatim_batch::{Header, compute_crc};
use verbatim_client::cluster::Partition;
use verbatim_modules::forwarded::Refusal;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::ProduceRequest;
use verbatim_protocol::messages::produce_request::PartitionProduceData;
use verbatim_switch::{Era, Identity, NextSequence};

use super::transactions::at_cluster;
use crate::continued::{Continued, Key, Progress};
use crate::produce::{DUPLICATE_SEQUENCE_NUMBER, Refused};
use crate::upstream::Upstream;

/// The most records that a producer has in flight for a partition.
const IN_FLIGHT_MAX: i32 = 1 << 24;
/// The time in which clients refresh their metadata. Later, a producer that the leader lacks has expired.
const GUARDED_MS: i64 = 10 * 60_000;

/// The place of a batch relative to the switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    Fenced,
    Before,
    /// Also any batch that only the leader can judge.
    First,
    Later,
}

struct Batch {
    partition: Partition,
    /// The header for the cluster, and the first sequence number after the switch there.
    header: Header,
    first: i32,
    place: Place,
}

/// Returns the producer id of a request.
pub(crate) fn id(request: &ProduceRequest) -> Option<i64> {
    Some(header(request.topic_data.first()?.partition_data.first()?)?.producer_id)
}

impl Continued {
    pub(crate) async fn translate(
        &self,
        era: &Era,
        request: &mut ProduceRequest,
        upstream: &mut Upstream<'_>,
    ) -> Refused {
        let (name, mut batches) =
            (request.transactional_id.as_ref().map_or("", |id| id.as_str()), Vec::new());
        for topic in &mut request.topic_data {
            for data in &mut topic.partition_data {
                let partition = Partition { topic: topic.name.to_string(), index: data.index };
                batches.extend(
                    header(data).map(|header| (Batch::new(era, name, partition, header), &topic.name, data)),
                );
            }
        }
        if batches.iter().any(|(batch, ..)| self.is_doubtful(era, batch)) {
            upstream.catch_up().await;
        }
        let refusals =
            join_all(Vec::from_iter(batches.iter().map(|(batch, ..)| self.refusal(era, batch)))).await;
        let mut refused = Refused::default();
        for ((batch, topic, data), refusal) in batches.into_iter().zip(refusals) {
            let records = data.records.take().unwrap_or_default();
            match refusal {
                Some(code) => {
                    refused.take(topic, data, Refusal { code, text: String::new(), records: Vec::new() })
                }
                None => data.records = Some(rewritten(&records, batch.header).unwrap_or(records)),
            }
        }
        refused
    }

    fn is_doubtful(&self, era: &Era, batch: &Batch) -> bool {
        let progress = || self.get(&batch.key(era));
        match batch.place {
            Place::Fenced | Place::First => false,
            Place::Before => progress() < Some(Progress::Wrapped),
            Place::Later => progress().is_none(),
        }
    }

    async fn refusal(&self, era: &Era, batch: &Batch) -> Option<i16> {
        if !self.is_doubtful(era, batch) {
            return (batch.place == Place::Fenced).then_some(ErrorCode::InvalidProducerEpoch.number());
        }
        let again = Some(ErrorCode::NotLeaderOrFollower.number());
        let Ok(producers) = era.site.cluster.producers(&batch.partition).await else { return again };
        if let Some(found) = producers.iter().find(|one| one.id == batch.header.producer_id) {
            let is_same = found.epoch == i32::from(batch.header.producer_epoch) && found.last_sequence >= 0;
            let has_wrapped = is_same && distance(batch.first, found.last_sequence) > i32::MAX / 2;
            self.set(batch.key(era), if has_wrapped { Progress::Wrapped } else { Progress::Begun });
        }
        if batch.place == Place::Before { Some(DUPLICATE_SEQUENCE_NUMBER) } else { again }
            .filter(|_| self.is_doubtful(era, batch))
    }
}

impl Batch {
    fn new(era: &Era, transactional_id: &str, partition: Partition, sent: Header) -> Self {
        let client = Identity { id: sent.producer_id, epoch: sent.producer_epoch };
        let Some(real) = at_cluster(era, transactional_id, client) else {
            return Self { partition, header: sent, first: 0, place: Place::Fenced };
        };
        let next = era.handover.next_sequence(client.id, &partition.topic, partition.index);
        let mut first = next.filter(|next| next.epoch == client.epoch).map_or(0, |next| next.sequence);
        let mut header = Header { producer_id: real.id, producer_epoch: real.epoch, ..sent };
        if !transactional_id.is_empty() && first > 0 {
            // It has a new epoch at the cluster, which begins at 0.
            header.base_sequence = distance(std::mem::take(&mut first), sent.base_sequence);
        }
        Self {
            partition,
            header,
            first,
            place: next.map_or(Place::First, |next| place(next, client.epoch, sent.base_sequence, now_ms())),
        }
    }

    fn key(&self, era: &Era) -> Key {
        Key { era: era.number, producer: self.header.producer_id, partition: self.partition.clone() }
    }
}

fn place(next: NextSequence, epoch: i16, sequence: i32, now_ms: i64) -> Place {
    match distance(sequence, if epoch == next.epoch { next.sequence } else { 0 }) {
        _ if epoch < next.epoch => Place::Fenced,
        0 => Place::First,
        ..=IN_FLIGHT_MAX if epoch == next.epoch => Place::Before,
        _ if now_ms.saturating_sub(next.at_ms) > GUARDED_MS => Place::First,
        _ => Place::Later,
    }
}

/// Counts the sequence numbers from one to another. They wrap around.
const fn distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}

fn header(data: &PartitionProduceData) -> Option<Header> {
    Header::read(data.records.as_ref()?).filter(|header| header.magic == 2 && header.has_producer())
}

/// Gives a batch another header. A wrong checksum stays wrong.
fn rewritten(batch: &[u8], mut header: Header) -> Option<Bytes> {
    let mut new = batch.to_vec();
    *new.first_chunk_mut()? = header.to_bytes();
    header.crc ^= compute_crc(batch)? ^ compute_crc(&new)?;
    *new.first_chunk_mut()? = header.to_bytes();
    Some(new.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_is_placed_by_its_epoch_and_sequence() {
        let next = NextSequence { epoch: 1, sequence: 5, at_ms: 0 };
        let places = [(0, 5), (1, i32::MAX), (1, 4), (1, 5), (1, 6), (2, 0), (2, 4)]
            .map(|(epoch, sequence)| place(next, epoch, sequence, 0));
        assert_eq!(
            [4, 6].map(|sequence| place(next, 1, sequence, GUARDED_MS + 1)),
            [Place::Before, Place::First]
        );
        assert_eq!(
            places,
            [
                Place::Fenced,
                Place::Before,
                Place::Before,
                Place::First,
                Place::Later,
                Place::First,
                Place::Later
            ]
        );
    }
}
