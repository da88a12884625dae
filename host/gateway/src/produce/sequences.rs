//! The producer ids and sequence numbers of judged batches.

use std::collections::BTreeMap;

use verbatim_batch::Header;
use verbatim_client::cluster::Partition;
use verbatim_protocol::messages::ProduceRequest;

use super::RefusedBatches;
use crate::rules::Rules;

/// The number of partitions beyond which a connection forgets those of earlier requests.
pub(super) const PARTITIONS_MAX: usize = 4_096;

/// The batches of a request that have a producer id, and a topic with rules.
#[derive(Default)]
pub(crate) struct Sequences(pub(super) BTreeMap<Partition, Batch>);

pub(super) struct Batch {
    pub(super) header: Header,
    /// The code with which the gateway answers in the broker's place.
    pub(super) refusal: Option<i16>,
}

impl Sequences {
    pub(super) fn of(request: &ProduceRequest, refused: &RefusedBatches, rules: &Rules) -> Self {
        let forwarded = request.topic_data.iter().flat_map(|topic| {
            topic
                .partition_data
                .iter()
                .filter_map(|data| Some((&topic.name, data.index, data.records.as_ref()?, None)))
        });
        let refused = refused
            .batches
            .values()
            .map(|one| (&one.topic, one.index, &one.records, Some(one.answer.code())));
        let judged = forwarded.chain(refused).filter(|(topic, ..)| rules.topics.contains_key(topic.as_str()));
        let batches = judged.filter_map(|(topic, index, records, refusal)| {
            let header = Header::read(records).filter(Header::has_producer)?;
            Some((Partition { topic: topic.to_string(), index }, Batch { header, refusal }))
        });
        Self(batches.collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, partition: &Partition, producer: i64) -> bool {
        self.0.get(partition).is_some_and(|batch| batch.header.producer_id == producer)
    }
}

/// Returns the epoch and the first sequence of the batch that follows this one.
pub(super) fn next(batch: &Header) -> (i16, i32) {
    (batch.producer_epoch, batch.last_sequence().wrapping_add(1) & i32::MAX)
}
