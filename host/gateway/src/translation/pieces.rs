//! Translates a large fetch response while it passes, so that the client need not wait until the gateway has all of it.

use anyhow::Context as _;
use verbatim_batch::PREFIX_LEN;
use verbatim_protocol::shape::fields::{Fields, Scan, Shapes};
use verbatim_switch::Location;

use super::leader_epochs;
use crate::brokers::ids;
use crate::messages::field;

/// Makes the changes of [`leader_epochs::for_client`]. The offered versions of Fetch have no topic ids.
pub(crate) struct FetchPieces {
    shapes: Shapes,
    version: i16,
    /// `None` if the topics can be in different eras. Leader epochs are then hidden, so that clients ask for metadata
    /// instead of following a leader hint.
    era: Option<u16>,
    location: Location,
    scan: Scan,
    /// The bytes that are left of the current batch, and of its partition's records after it.
    batch: usize,
    records: usize,
}

impl FetchPieces {
    pub(crate) fn new(shapes: Shapes, version: i16, era: Option<u16>, location: Location) -> Self {
        Self { shapes, version, era, location, scan: shapes.scan_response(version), batch: 0, records: 0 }
    }

    /// Returns the number of bytes that may pass. The next piece must begin with the others.
    pub(crate) fn translate(&mut self, piece: &mut [u8]) -> anyhow::Result<usize> {
        let mut done = 0;
        loop {
            let rest = piece.get_mut(done..).unwrap_or_default();
            let passed =
                if self.batch + self.records > 0 { self.pass_batch(rest) } else { self.pass_fields(rest)? };
            if passed == 0 {
                return Ok(done);
            }
            done += passed;
        }
    }

    /// Returns the response without its records.
    pub(crate) fn finish(self) -> anyhow::Result<Fields> {
        let outline = self.scan.into_outline().filter(|_| self.batch + self.records == 0);
        Ok(self.shapes.response(self.version, outline.context("it ends too early")?.into())?)
    }

    fn pass_batch(&mut self, bytes: &mut [u8]) -> usize {
        // A broker may end the records anywhere, even within a prefix.
        if self.batch == 0
            && let Some(prefix) = bytes.get_mut(..self.records.min(PREFIX_LEN))
        {
            self.batch = leader_epochs::hide_epoch(prefix).min(self.records);
            self.records -= self.batch;
        }
        let passed = self.batch.min(bytes.len());
        self.batch -= passed;
        passed
    }

    fn pass_fields(&mut self, bytes: &mut [u8]) -> anyhow::Result<usize> {
        let scanned = self.scan.advance(bytes, &[field::LEADER_EPOCH, field::PREFERRED_READ_REPLICA])?;
        for (name, place) in scanned.places {
            if let Some(field) = bytes.get_mut(place).and_then(|field| field.first_chunk_mut()) {
                let number = i32::from_be_bytes(*field);
                let changed = match (name, self.era) {
                    (field::LEADER_EPOCH, Some(era)) => {
                        leader_epochs::raised(era, number.into()).try_into()?
                    }
                    (field::LEADER_EPOCH, None) => leader_epochs::NO_EPOCH,
                    _ if self.location == Location::Away => ids::alias(number),
                    _ => number,
                };
                *field = changed.to_be_bytes();
            }
        }
        self.records = scanned.contents;
        Ok(scanned.bytes)
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests {
    use verbatim_protocol::ApiKey;
    use verbatim_protocol::messages::FetchResponse;
    use verbatim_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, PartitionData,
    };
    use verbatim_protocol::protocol::Encodable as _;

    use super::*;

    fn batch(magic: u8, epoch: i32, bytes: u8) -> Vec<u8> {
        [&[0; 11][..], &[bytes + 5], &epoch.to_be_bytes(), &[magic], &vec![7; bytes.into()]].concat()
    }

    /// Returns a response whose batches have this epoch, or one without records.
    fn frame(version: i16, epoch: Option<i32>, leader_epoch: i32) -> Vec<u8> {
        let records = |cut: usize| {
            let of = |epoch| [batch(2, epoch, 150), batch(1, 9, 3), batch(2, epoch, 0), batch(1, 9, 30)];
            let all = epoch.map(|epoch| of(epoch).concat()).unwrap_or_default();
            Some(all[..all.len().saturating_sub(cut)].to_vec().into())
        };
        let partitions = [records(0), None, records(10), records(1_000), records(40)].map(|records| {
            let mut partition = PartitionData::default().with_records(records);
            partition.aborted_transactions = Some(vec![AbortedTransaction::default(); 2]);
            partition.current_leader.leader_epoch = if version >= 12 { leader_epoch } else { -1 };
            partition
        });
        let mut topic = FetchableTopicResponse::default().with_partitions(partitions.into());
        topic.topic.0 = "orders".into();
        let mut frame = vec![0; 4 + usize::from(version >= 12)];
        FetchResponse::default().with_responses(vec![topic; 2]).encode(&mut frame, version).unwrap();
        frame
    }

    fn pass(version: i16, frame: &[u8], size: usize) -> anyhow::Result<(Vec<u8>, Vec<u8>)> {
        let mut pieces =
            FetchPieces::new(Shapes::of(ApiKey::Fetch.number()).unwrap(), version, Some(2), Location::Home);
        let mut piece = Vec::new();
        let mut passed = Vec::new();
        for read in frame.chunks(size) {
            piece.extend(read);
            let ready = pieces.translate(&mut piece)?;
            passed.extend(piece.drain(..ready));
        }
        Ok((passed, pieces.finish()?.into_frame().into()))
    }

    #[test]
    fn the_result_does_not_depend_on_the_pieces() {
        for version in 4..=12 {
            let sent = frame(version, Some(5), 6);
            let expected = (frame(version, Some(-1), (2 << 20) + 6), frame(version, None, 6));
            for size in (1..200).chain([sent.len()]) {
                assert_eq!(pass(version, &sent, size).unwrap(), expected, "v{version} in pieces of {size}");
            }
        }
    }

    #[test]
    fn an_incomplete_response_is_refused() {
        for version in [4, 12] {
            let sent = frame(version, Some(5), 6);
            assert!((0..sent.len()).all(|length| pass(version, &sent[..length], 64).is_err()), "v{version}");
        }
    }
}
