//! Frames to be written. Large records are not copied into them, but written from where they are.
//!
//! The message library can only copy. So a message is encoded without these records, and [`shape`] finds their places.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::ProduceRequest;

use crate::api::{ApiKey, EncodeError, RequestBody as _, Response, encode_with};
use crate::frame::LENGTH_BYTES;
use crate::response;
use crate::shape::{self, Limits, Message};

/// The smallest records that are worth a slice of their own in a vectored write.
const SHARED_BYTES_MIN: usize = 8 * 1024;

/// An encoded frame with its length, in several parts.
#[derive(Debug, Clone, Default)]
pub struct Outgoing {
    /// None of them is empty.
    parts: VecDeque<Bytes>,
    remaining: usize,
}

impl Outgoing {
    /// Encodes a Produce request, with the same bytes as [`crate::request::encode`].
    ///
    /// # Errors
    /// [`EncodeError`] if the body does not fit the version or the frame does not fit the length field.
    pub fn produce(
        version: i16,
        correlation_id: i32,
        client_id: Option<&str>,
        mut request: ProduceRequest,
    ) -> Result<Self, EncodeError> {
        let key = ApiKey::Produce;
        let partitions = request.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
        let taken = take_large(partitions.filter_map(|partition| partition.records.as_mut()));
        let rest =
            encode_with(key, version, correlation_id, client_id, &|out| request.encode_body(version, out))?;
        let header = (shape::REQUEST_HEADER, key.api().request_header_version(version));
        Self::joined(rest, header, (shape::request(key), version), taken)
            .ok_or_else(|| too_long(key, version))
    }

    /// Encodes a response, with the same bytes as [`response::encode`].
    ///
    /// # Errors
    /// As [`Self::produce`].
    pub fn response(version: i16, correlation_id: i32, mut response: Response) -> Result<Self, EncodeError> {
        let key = response.key();
        let Response::Fetch(fetched) = &mut response else {
            return response::encode(version, correlation_id, &response).map(Self::from);
        };
        let partitions = fetched.responses.iter_mut().flat_map(|topic| &mut topic.partitions);
        let taken = take_large(partitions.filter_map(|partition| partition.records.as_mut()));
        let rest = response::encode(version, correlation_id, &response)?;
        let header = (shape::RESPONSE_HEADER, key.api().response_header_version(version));
        Self::joined(rest, header, (shape::response(key), version), taken)
            .ok_or_else(|| too_long(key, version))
    }

    /// Puts records back into a frame. `taken` has an entry for each of its byte fields that is not null.
    fn joined(
        frame: Bytes,
        (header, header_version): (Message, i16),
        (body, version): (Message, i16),
        taken: Vec<Option<Bytes>>,
    ) -> Option<Self> {
        if taken.iter().all(Option::is_none) {
            return Some(frame.into());
        }
        let content = frame.slice(LENGTH_BYTES..);
        let body_start = shape::walk(header, header_version, &content, Limits::RESPONSE).ok()?.bytes;
        let lengths = shape::lengths_of_bytes(body, version, content.get(body_start..)?).ok()?;
        let mut joined = Self::default();
        let mut done = 0;
        for (length, records) in lengths.into_iter().zip(taken) {
            let Some(records) = records else { continue };
            joined.push(content.slice(done..body_start + length.start));
            joined.push(length_field(records.len(), version >= body.flexible_from)?);
            joined.push(records);
            done = body_start + length.end;
        }
        joined.push(content.slice(done..));
        joined.parts.push_front(length_field(joined.remaining, false)?);
        joined.remaining += LENGTH_BYTES;
        Some(joined)
    }

    fn push(&mut self, part: Bytes) {
        if !part.is_empty() {
            self.remaining = self.remaining.saturating_add(part.len());
            self.parts.push_back(part);
        }
    }
}

impl From<Bytes> for Outgoing {
    fn from(frame: Bytes) -> Self {
        let mut whole = Self::default();
        whole.push(frame);
        whole
    }
}

impl Buf for Outgoing {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.parts.front().map_or(&[], |part| part)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        slices.iter_mut().zip(&self.parts).for_each(|(slice, part)| *slice = IoSlice::new(part));
        slices.len().min(self.parts.len())
    }

    fn advance(&mut self, mut count: usize) {
        self.remaining = self.remaining.saturating_sub(count);
        while let Some(written) = self.parts.pop_front_if(|part| part.len() <= count) {
            count -= written.len();
        }
        if let Some(part) = self.parts.front_mut() {
            part.advance(count);
        }
    }
}

/// Empties the large fields, and returns their content.
fn take_large<'a>(fields: impl Iterator<Item = &'a mut Bytes>) -> Vec<Option<Bytes>> {
    fields.map(|records| (records.len() >= SHARED_BYTES_MIN).then(|| std::mem::take(records))).collect()
}

/// Encodes a length if it fits its field.
fn length_field(length: usize, is_compact: bool) -> Option<Bytes> {
    let mut field = Vec::new();
    shape::write::length(Some(length), LENGTH_BYTES, is_compact, &mut field);
    i32::try_from(length).is_ok().then(|| field.into())
}

fn too_long(api: ApiKey, version: i16) -> EncodeError {
    EncodeError { api, version, problem: "longer than 2147483647 bytes".to_owned() }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use kafka_protocol::messages::FetchResponse;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};

    use super::*;

    const SIZES: [Option<usize>; 8] =
        [Some(20_000), None, Some(0), Some(8_191), Some(8_192), Some(16_383), None, Some(3 << 20)];

    fn records() -> impl Iterator<Item = Option<Bytes>> {
        SIZES.into_iter().zip(1_u8..).map(|(size, byte)| size.map(|size| vec![byte; size].into()))
    }

    /// Takes the bytes as a socket does that accepts only a part of each write.
    fn written(mut frame: Outgoing, step: usize) -> Vec<u8> {
        let mut all = Vec::new();
        while frame.has_remaining() {
            let mut slices = [IoSlice::new(&[]); 4];
            let before = all.len();
            let count = frame.chunks_vectored(&mut slices);
            all.extend(slices.iter().take(count).flat_map(|slice| slice.iter()).take(step));
            frame.advance(all.len() - before);
        }
        all
    }

    #[test]
    fn a_request_has_the_bytes_of_the_library_and_shares_its_large_records() {
        let partitions = records().map(|records| PartitionProduceData::default().with_records(records));
        let topic = TopicProduceData::default().with_partition_data(partitions.collect());
        let request = ProduceRequest::default().with_topic_data(vec![topic.clone(), topic]);
        let first =
            request.topic_data.first().and_then(|topic| topic.partition_data.first()?.records.clone());
        for version in ApiKey::Produce.api().min..=ApiKey::Produce.api().max {
            let copied = crate::request::encode(version, 7, Some("id"), &request.clone().into()).unwrap();
            let frame = Outgoing::produce(version, 7, Some("id"), request.clone()).unwrap();
            assert!(frame.parts.iter().any(|part| part.as_ptr() == first.as_ref().unwrap().as_ptr()));
            assert_eq!(frame.remaining(), copied.len(), "version {version}");
            assert!(written(frame, 4_099) == copied, "version {version}");
        }
    }

    #[test]
    fn a_response_has_the_bytes_of_the_library() {
        let partitions = records().map(|records| PartitionData::default().with_records(records));
        let topic = FetchableTopicResponse::default().with_partitions(partitions.collect());
        let fetched = Response::from(FetchResponse::default().with_responses(vec![topic.clone(), topic]));
        for version in ApiKey::Fetch.api().min..=ApiKey::Fetch.api().max {
            let copied = response::encode(version, 7, &fetched).unwrap();
            let frame = Outgoing::response(version, 7, fetched.clone()).unwrap();
            assert!(frame.parts.len() > 1 && written(frame, usize::MAX) == copied, "version {version}");
        }
    }
}
