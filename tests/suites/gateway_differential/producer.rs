//! Numbers and writes the batches of a producer with an id.

use super::client::{Client, Seen, To};
use super::steps::{PARTITIONS, Shape, Write};
use super::topics::{WRITTEN, produce, produced, records};
use verbatim_batch::{BatchBuilder, Header};
use verbatim_protocol::messages::{InitProducerIdRequest, ProduceRequest, TransactionalId};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

#[derive(Clone, Default)]
pub(super) struct Producer {
    pub(super) identity: Identity,
    pub(super) transactional_id: Option<String>,
    /// The batches that it has stored in this epoch, with their offsets.
    stored: [Vec<(i64, Vec<u8>)>; PARTITIONS],
}

/// The way in which batches are sent.
#[derive(Clone, Copy)]
pub(super) struct Delivery {
    pub(super) version: i16,
    pub(super) acks: i16,
    pub(super) batches: usize,
    pub(super) is_abandoned: bool,
}

impl Producer {
    /// Sends InitProducerId, with its identity if it `resumes`.
    pub(super) fn init(&mut self, client: &mut Client, resumes: bool) -> anyhow::Result<Seen> {
        let own = if resumes { self.identity } else { Identity { id: -1, epoch: -1 } };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(self.name())
            .with_transaction_timeout_ms(900_000)
            .with_producer_id(own.id.into())
            .with_producer_epoch(own.epoch);
        let to = self.transactional_id.clone().map_or(To::Any, To::Transaction);
        let response = client.call(&to, (4, &request), |response| response.error_code)?;
        if response.error_code == 0 {
            self.continue_as(Identity { id: response.producer_id.0, epoch: response.producer_epoch });
        }
        Ok(Seen::new(response.error_code, ()))
    }

    pub(super) fn name(&self) -> Option<TransactionalId> {
        self.transactional_id.clone().map(|id| TransactionalId(id.into()))
    }

    /// Begins its sequences again, also with the same identity.
    pub(super) fn continue_as(&mut self, identity: Identity) {
        self.identity = identity;
        self.stored = Default::default();
    }

    pub(super) fn write(
        &mut self,
        client: &mut Client,
        write: Write,
        delivery: Delivery,
        label: &str,
    ) -> anyhow::Result<Vec<Seen>> {
        let topic = client.name(WRITTEN);
        let mut batches = Vec::new();
        for number in 0..delivery.batches {
            batches.push(self.batch(
                write,
                i32::try_from(number)? * write.records,
                &format!("{label}.{number}"),
            )?);
        }
        let request = |batch: &Vec<u8>| {
            Ok(produce(&topic, write.partition, delivery.acks, batch.clone())?
                .with_transactional_id(self.name()))
        };
        let to = To::Leader(topic.clone(), write.partition);
        let requests = batches.iter().map(request);
        let requests = requests.collect::<anyhow::Result<Vec<ProduceRequest>>>()?;
        if delivery.is_abandoned {
            client.connect(&to)?.send(delivery.version, &requests[0])?;
        }
        // A leader that does not know the producer accepts any first sequence, so one that has only just begun to lead must not
        // refuse the first batch of several.
        if requests.len() > 1 && self.stored[write.partition].is_empty() {
            client.offset(&topic, write.partition, -1)?;
        }
        let responses = client.call_all(&to, delivery.version, &requests, |response| produced(response).0)?;
        let stored = &mut self.stored[write.partition];
        let mut seen = Vec::new();
        for ((code, offset), batch) in responses.iter().map(produced).zip(batches) {
            let is_new =
                write.shape != Shape::Outdated && stored.last().is_none_or(|(last, _)| offset > *last);
            stored.extend((code == 0 && is_new).then_some((offset, batch)));
            seen.push(Seen::new(code, offset));
        }
        Ok(seen)
    }

    fn batch(&self, write: Write, skipped: i32, label: &str) -> anyhow::Result<Vec<u8>> {
        let stored = &self.stored[write.partition];
        let Identity { id, epoch } = self.identity;
        let last = stored.last().and_then(|(_, batch)| Header::read(batch));
        let (base, next) = last.map_or((0, 0), |last| (last.base_sequence, last.last_sequence() + 1));
        let (epoch, sequence, count) = match write.shape {
            Shape::Retry(back) if !stored.is_empty() => {
                return Ok(stored[stored.len().saturating_sub(back + 1)].1.clone());
            }
            Shape::Next | Shape::Retry(_) => (epoch, next + skipped, write.records),
            Shape::Overlap => (epoch, base, next - base + write.records),
            Shape::Restart => (epoch, 0, write.records),
            Shape::Gap => (epoch, next + write.records, 1),
            Shape::Outdated if epoch > 0 => (epoch - 1, next, write.records),
            Shape::Outdated => (epoch, next + 1_000, 1),
        };
        let builder = BatchBuilder::new(0).producer(id, epoch, sequence);
        records(if self.transactional_id.is_some() { builder.transactional() } else { builder }, label, count)
    }
}
