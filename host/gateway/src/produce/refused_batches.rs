//! Takes refused batches out of a request, and puts their answers into the response.
//!
//! Each is replaced by an empty record for a partition that cannot exist. The broker then says whether the client may write to the topic at
//! all, so that only such a client learns anything about its rules.

use std::collections::BTreeMap;

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, Header, NewRecord};
use verbatim_modules::gateway::Refusal;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::produce_request::PartitionProduceData;
use verbatim_protocol::messages::produce_response::{BatchIndexAndErrorMessage, PartitionProduceResponse};
use verbatim_protocol::messages::{ProduceResponse, TopicName};

/// The bytes of messages in one response, beyond which refusals only have their code.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// The errors that the client would have got without a gateway.
const DENIED: [ErrorCode; 3] = [
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::TransactionalIdAuthorizationFailed,
];

/// The refused batches of a request, by the index of the partition that stands in for each.
#[derive(Default)]
pub(crate) struct RefusedBatches {
    pub(super) batches: BTreeMap<i32, RefusedBatch>,
    text_bytes: usize,
}

pub(super) struct RefusedBatch {
    pub(super) topic: TopicName,
    pub(super) index: i32,
    pub(super) records: Bytes,
    pub(super) answer: Answer,
}

/// What the gateway says about a batch in the broker's place.
pub(crate) enum Answer {
    Refusal(Refusal),
    /// It is the retry of this batch in the log.
    Stored(Header),
}

impl Answer {
    pub(crate) fn error(code: ErrorCode) -> Self {
        Self::Refusal(Refusal::new(code, ""))
    }

    pub(super) const fn code(&self) -> i16 {
        match self {
            Self::Refusal(refusal) => refusal.code,
            Self::Stored(_) => 0,
        }
    }
}

impl RefusedBatches {
    pub(crate) fn take(&mut self, topic: &TopicName, data: &mut PartitionProduceData, mut answer: Answer) {
        let mut fits = |text: &str| {
            self.text_bytes =
                self.text_bytes.saturating_add(text.len() + size_of::<BatchIndexAndErrorMessage>());
            self.text_bytes <= TEXT_BYTES_MAX
        };
        if let Answer::Refusal(Refusal { text, records, .. }) = &mut answer {
            *text = Some(std::mem::take(text)).filter(|text| fits(text)).unwrap_or_default();
            records.retain(|record| fits(&record.message));
            records.shrink_to_fit();
        }
        let stand_in = self.batches.keys().next().map_or(i32::MAX, |lowest| lowest.saturating_sub(1));
        let empty = BatchBuilder::new(0).record(NewRecord::new(0, 0)).build().unwrap_or_default();
        let index = std::mem::replace(&mut data.index, stand_in);
        let records = data.records.replace(empty.into());
        self.batches.insert(
            stand_in,
            RefusedBatch { topic: topic.clone(), index, records: records.unwrap_or_default(), answer },
        );
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the partition for which this one stands in, and the gateway's error code for it.
    pub(crate) fn answer(&self, stand_in: i32) -> Option<(i32, i16)> {
        self.batches.get(&stand_in).map(|batch| (batch.index, batch.answer.code()))
    }

    /// Returns true if the producer must give a batch up, which leaves a gap in its sequence.
    pub(crate) fn has_final(&self) -> bool {
        self.batches.values().any(|batch| batch.answer.code() != 0 && super::is_final(batch.answer.code()))
    }

    pub(crate) fn restore(&self, response: &mut ProduceResponse) {
        for topic in &mut response.responses {
            for result in &mut topic.partition_responses {
                let Some(batch) = self.batches.get(&result.index).filter(|batch| batch.topic == topic.name)
                else {
                    continue;
                };
                if !DENIED.map(ErrorCode::number).contains(&result.error_code) {
                    *result = result_of(&batch.answer);
                }
                result.index = batch.index;
            }
        }
    }
}

fn result_of(answer: &Answer) -> PartitionProduceResponse {
    let refusal = match answer {
        Answer::Refusal(refusal) => refusal,
        // A leader reports this time for a retry, whatever the type of timestamps is.
        Answer::Stored(original) => {
            return PartitionProduceResponse::default()
                .with_base_offset(original.base_offset)
                .with_log_append_time_ms(original.max_timestamp);
        }
    };
    let records = refusal.records.iter().map(|record| {
        BatchIndexAndErrorMessage::default()
            .with_batch_index(record.offset_delta)
            .with_batch_index_error_message(Some(record.message.clone().into()))
    });
    PartitionProduceResponse::default()
        .with_error_code(refusal.code)
        .with_base_offset(-1)
        .with_error_message((!refusal.text.is_empty()).then(|| refusal.text.clone().into()))
        .with_record_errors(records.collect())
}
