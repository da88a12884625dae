//! Lets no batch overtake one that the gateway has not forwarded.
//!
//! A leader accepts any first sequence of a producer. librdkafka would then report the earlier batches as stored too, and Java could repeat
//! the later one under a new epoch.

use std::collections::BTreeMap;

use verbatim_client::cluster::Partition;
use verbatim_modules::gateway::Refusal;

use super::sequences::{PARTITIONS_MAX, next};
use super::{Answer, Judged};

/// The epoch and the sequence that follow the last batch of a partition and producer id, if this connection has not forwarded it.
#[derive(Default)]
pub(crate) struct Unforwarded(BTreeMap<(Partition, i64), (i16, i32)>);

impl Unforwarded {
    /// Gives a retriable error to each batch that follows an unforwarded one, and remembers the batches that are not forwarded now.
    pub(crate) fn withhold(&mut self, Judged { request, refused, sequences, .. }: &mut Judged) {
        if self.0.is_empty() && refused.is_empty() {
            return;
        } else if self.0.len() > PARTITIONS_MAX {
            self.0.retain(|(partition, id), _| sequences.has(partition, *id));
        }
        for topic in &mut request.topic_data {
            for data in &mut topic.partition_data {
                let partition = Partition { topic: topic.name.to_string(), index: data.index };
                let Some(batch) = sequences.0.get_mut(&partition).filter(|batch| batch.refusal.is_none())
                else {
                    continue;
                };
                let header = batch.header;
                let following = self.0.remove(&(partition, batch.header.producer_id));
                // Under a new epoch, Java sends new batches before it repeats those that it has renumbered.
                if header.base_sequence > 0
                    && following
                        .is_some_and(|following| (header.producer_epoch, header.base_sequence) >= following)
                {
                    let refusal = Refusal::retriable("an earlier batch of this producer was not stored");
                    batch.refusal = Some(refusal.code);
                    refused.take(&topic.name, data, Answer::Refusal(refusal));
                }
            }
        }
        let missing = sequences.0.iter().filter(|(_, batch)| batch.refusal.is_some_and(|code| code != 0));
        self.0.extend(
            missing.map(|(partition, batch)| {
                ((partition.clone(), batch.header.producer_id), next(&batch.header))
            }),
        );
    }
}
