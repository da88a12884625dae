//! Presents fetched batches to a module as the requests of an exact writer, and collects the results.

use bytes::{Bytes, BytesMut};
use verbatim_batch::{HEADER_LEN, Header, frames, place};
use verbatim_engine::contract::{Framing, Policy, Position, Request};
use verbatim_engine::{Call, Incoming, MAX_BATCHES, Plan};
use verbatim_mirror::direct::{Refusal, Remote};
use verbatim_protocol::ApiKey;

use crate::produce::other_cluster::Rules;

/// The size from which on a call gets no further batch. The engine limits the time and the output of each call.
const CALL_BYTES: usize = 1 << 20;
/// The highest leader epoch that an exact topic accepts.
const EPOCH_MAX: i32 = i32::MAX - 1;

/// Consecutive batches of the source.
pub(super) struct Piece {
    fetched: Bytes,
    /// The batches to store, once they differ from the fetched ones.
    stored: Option<Vec<u8>>,
    /// The length of the batches that have been judged.
    judged_len: usize,
    /// The leader epoch that the last batch was shown with.
    epoch: i32,
    arrival_ms: i64,
}

impl Piece {
    pub(super) fn new(fetched: Bytes, arrival_ms: i64) -> Self {
        Self { fetched, stored: None, judged_len: 0, epoch: 0, arrival_ms }
    }

    /// Has all batches judged, and returns those to store. Copies nothing if none is changed.
    pub(super) fn judge(
        mut self,
        rules: &Rules,
        remote: &Remote,
        mut judge: impl FnMut(Call) -> Result<(Call, Plan), Refusal>,
    ) -> Result<Bytes, Refusal> {
        let mut end = remote.end;
        while self.judged_len < self.fetched.len() {
            let batches = self.next_batches();
            let first =
                batches.first().ok_or_else(|| Refusal::Final("a fetched batch is cut off".to_owned()))?;
            end = end.min(first.facts.header.base_offset).max(0);
            let (call, plan) = judge(call(rules, remote, (end, self.epoch), batches, self.arrival_ms))?;
            self.collect(&call, &plan);
            end = plan.end();
        }
        Ok(self.stored.map_or(self.fetched, Bytes::from))
    }

    /// Returns the batches of the next call. A direct copy does not keep leader epochs, so those that an exact topic would
    /// refuse, such as -1 of converted messages, are replaced.
    fn next_batches(&mut self) -> Vec<Incoming> {
        let rest = self.fetched.slice(self.judged_len..);
        let within = frames(&rest).take(MAX_BATCHES).take_while(|frame| frame.range().start < CALL_BYTES);
        let incoming = within.map(|frame| {
            let prefix = frame.prefix();
            self.epoch = prefix.leader_epoch.clamp(self.epoch, EPOCH_MAX);
            if prefix.leader_epoch == self.epoch {
                return Incoming::new(rest.slice(frame.range()));
            }
            let mut bytes = BytesMut::from(frame.bytes());
            // The module refuses a batch that is too short for this.
            let _ = place(&mut bytes, prefix.base_offset, self.epoch);
            Incoming::new(bytes.freeze())
        });
        incoming.collect()
    }

    /// Adds the result of a call. The engine has verified that it appends each batch, because none is stored.
    fn collect(&mut self, call: &Call, plan: &Plan) {
        for (batch, placed) in call.batches.iter().zip(plan.appends()) {
            let range = self.judged_len..self.judged_len + batch.bytes.len();
            let fetched = self.fetched.get(range.clone()).unwrap_or_default();
            self.judged_len = range.end;
            let payload = batch.bytes.get(HEADER_LEN..).unwrap_or_default();
            if std::ptr::eq(payload, &*placed.payload) {
                self.stored.iter_mut().for_each(|stored| stored.extend_from_slice(fetched));
                continue;
            }
            let before = || self.fetched.get(..range.start).unwrap_or_default().to_vec();
            let stored = self.stored.get_or_insert_with(before);
            let leader_epoch = Header::read(fetched).map_or(-1, |header| header.leader_epoch);
            stored.extend_from_slice(&Header { leader_epoch, ..placed.header }.to_bytes());
            stored.extend_from_slice(&placed.payload);
        }
    }
}

/// Creates the call for batches at or above this end, whose last one has this leader epoch.
fn call(
    rules: &Rules,
    remote: &Remote,
    (end, epoch): (i64, i32),
    batches: Vec<Incoming>,
    now_ms: i64,
) -> Call {
    let policy = Policy {
        compacted: remote.is_compacted,
        ..rules.policy(remote.copy_id.as_u64_pair(), remote.partition.index)
    };
    let start = remote.source.start.clamp(0, end);
    let position = Position {
        start,
        end,
        high_watermark: end,
        stable_offset: end,
        last_entry: None,
        epoch_before_end: -1,
        shown_epoch: -1,
    };
    let batches_end = batches.last().and_then(|last| last.facts.header.next_offset()).unwrap_or(end);
    let request = Request {
        now_ms,
        acks: -1,
        api_version: ApiKey::Produce.api().max,
        transactional: false,
        framing: Framing::Complete,
        has_tag: true,
        source_topic_matches: true,
        expected_end: end,
        epoch_before: -1,
        source_start: start,
        source_end: remote.source.end.max(batches_end),
        source_epoch: remote.source.epoch.clamp(epoch, EPOCH_MAX),
        end_to: None,
        truncate_to: None,
    };
    Call { policy, position, request, entries: Vec::new(), batches }
}
