//! One partition's part of a Produce request, as passed to a judge.

use std::sync::OnceLock;

use bytes::Bytes;
use verbatim_batch::{HEADER_LEN, Header, crc_matches};
use verbatim_contract::{Batch, EpochEntry, Framing, Policy, Position, ProducerLast, Request};

use crate::Digest;

/// The maximum number of batches for one partition in one request (R12a). [`Incoming::split`] returns at most
/// one more, which lets a judge detect the violation and limits the cost of any request.
pub const MAX_BATCHES: usize = 4096;

/// Everything that a judge needs to know about one partition's part of a request.
#[derive(Clone, Debug)]
pub struct Call {
    /// The topic's settings.
    pub policy: Policy,
    /// The state of the partition's log.
    pub position: Position,
    /// The request.
    pub request: Request,
    /// The tag's epoch entries, in order.
    pub entries: Vec<EpochEntry>,
    /// The batches, in order.
    pub batches: Vec<Incoming>,
}

impl Call {
    /// Creates a call from a request's concatenated batches. Splits them, overwriting `request.framing`, and
    /// looks up their producers.
    #[must_use]
    pub fn new(
        policy: Policy,
        position: Position,
        request: Request,
        entries: Vec<EpochEntry>,
        records: &Bytes,
        mut producer: impl FnMut(i64) -> Option<ProducerLast>,
    ) -> Self {
        let (mut batches, framing) = Incoming::split(records);
        for batch in batches.iter_mut().filter(|batch| batch.facts.header.has_producer()) {
            batch.facts.producer = producer(batch.facts.header.producer_id);
        }
        Self { policy, position, request: Request { framing, ..request }, entries, batches }
    }

    /// Returns the total size of all batches in bytes.
    #[must_use]
    pub fn len_bytes(&self) -> u64 {
        self.batches.iter().fold(0_u64, |sum, batch| sum.saturating_add(u64::from(batch.facts.length)))
    }

    /// Returns the total number of records according to the batch headers.
    pub(crate) fn record_count(&self) -> u64 {
        let counts =
            self.batches.iter().map(|batch| u64::try_from(batch.facts.header.record_count).unwrap_or(0));
        counts.fold(0, u64::saturating_add)
    }
}

/// A received batch: its bytes, which stay in the host, and the facts that a module receives.
#[derive(Clone, Debug)]
pub struct Incoming {
    /// The whole batch.
    pub bytes: Bytes,
    /// The facts passed to a module. The engine trusts the checksum result that they contain.
    pub facts: Batch,
    digest: OnceLock<Digest>,
}

impl Incoming {
    /// Decodes the header and checks the checksum (R2b, R4) of one batch. Accepts any bytes. `facts.producer`
    /// is not set; fill it in when the log is available.
    #[must_use]
    pub fn new(bytes: Bytes) -> Self {
        let (header, short_header) = match Header::read(&bytes) {
            Some(header) => (header, false),
            None => (short(&bytes), true),
        };
        let crc_ok = !short_header && crc_matches(&bytes);
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        Self {
            bytes,
            facts: Batch { header, length, crc_ok, short_header, producer: None },
            digest: OnceLock::new(),
        }
    }

    /// Wraps a batch whose checksum the engine has checked or computed.
    pub(crate) fn sealed(header: Header, bytes: Bytes) -> Self {
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        Self {
            bytes,
            facts: Batch { header, length, crc_ok: true, short_header: false, producer: None },
            digest: OnceLock::new(),
        }
    }

    /// Returns the digest of the received bytes. It identifies a batch that was stored with different
    /// records. Computed once.
    pub fn digest(&self) -> Digest {
        *self.digest.get_or_init(|| Digest::of(&self.bytes))
    }

    pub(crate) fn is_digested(&self) -> bool {
        self.digest.get().is_some()
    }

    /// Adds the log's knowledge of the batch's producer.
    #[must_use]
    pub fn with_producer(mut self, producer: Option<ProducerLast>) -> Self {
        self.facts.producer = producer;
        self
    }

    /// Splits a request's records into batches by their lengths alone (R1, R2a) and returns how the split
    /// ended. Returns at most one batch more than [`MAX_BATCHES`]. Copies nothing.
    #[must_use]
    pub fn split(records: &Bytes) -> (Vec<Self>, Framing) {
        let mut frames = verbatim_batch::frames(records);
        let batches = frames
            .by_ref()
            .take(MAX_BATCHES.saturating_add(1))
            .map(|frame| Self::new(records.slice(frame.range())))
            .collect();
        let framing = match frames.end() {
            None | Some(verbatim_batch::FramesEnd::Complete) => Framing::Complete,
            Some(verbatim_batch::FramesEnd::TailCut { .. }) => Framing::CutTail,
            Some(verbatim_batch::FramesEnd::LengthTooSmall { .. }) => Framing::LengthTooSmall,
        };
        (batches, framing)
    }
}

/// Decodes an incomplete header. Missing bytes count as zero.
fn short(bytes: &[u8]) -> Header {
    let mut padded = [0; HEADER_LEN];
    for (to, from) in padded.iter_mut().zip(bytes) {
        *to = *from;
    }
    let zero = Header {
        base_offset: 0,
        batch_length: 0,
        leader_epoch: 0,
        magic: 0,
        crc: 0,
        attributes: verbatim_batch::Attributes::from_bits(0),
        last_offset_delta: 0,
        base_timestamp: 0,
        max_timestamp: 0,
        producer_id: 0,
        producer_epoch: 0,
        base_sequence: 0,
        record_count: 0,
    };
    Header::read(&padded).unwrap_or(zero)
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    #[test]
    fn a_split_reports_its_end_and_short_headers() {
        let mut frame = vec![0; 26];
        frame[7] = 9;
        frame[11] = 14;
        frame[16] = 2;
        let mut run = frame.clone();
        run.extend(&frame);
        let (batches, framing) = Incoming::split(&Bytes::from(run.clone()));
        assert_eq!((batches.len(), framing), (2, Framing::Complete));
        assert!(batches.iter().all(|batch| batch.facts.short_header && !batch.facts.crc_ok));
        assert!(batches.iter().all(|batch| batch.facts.header.base_offset == 9 && batch.facts.length == 26));

        run.extend([0; 5]);
        assert_eq!(Incoming::split(&Bytes::from(run.clone())).1, Framing::CutTail);
        run.extend([0; 20]);
        assert_eq!(Incoming::split(&Bytes::from(run)).1, Framing::LengthTooSmall);
        assert_eq!(Incoming::split(&Bytes::new()).1, Framing::Complete);
    }

    #[test]
    fn a_split_is_bounded() {
        let mut frame = [0; 26];
        frame[11] = 14;
        let run = frame.repeat(MAX_BATCHES + 7);
        assert_eq!(Incoming::split(&Bytes::from(run)).0.len(), MAX_BATCHES + 1);
    }
}
