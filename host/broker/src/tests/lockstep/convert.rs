//! Converts values of the model to those of a host, and compares them.

use std::fmt::Debug;
use std::ops::Range;

use verbatim_batch::{BatchBuilder, NewRecord, frames};
use verbatim_contract::{Framing, Request};
use verbatim_protocol::error::ErrorCode;
use verbatim_replication_model::controller::Nodes;
use verbatim_replication_model::fetch::Answer;
use verbatim_replication_model::log::{Batch, Log, Number};

use super::host::{Content, Host, Stored};
use crate::fetch::PartitionFetch;
use crate::fetch::replica::Replica;

/// A difference between the model and a host.
pub(super) type Difference = String;

/// A leader's response to a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    OutOfRange,
    Diverging(i32, i64),
    Records { first: Stored, high_watermark: i64, start: i64 },
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::OutOfRange { .. } => Self::OutOfRange,
            Answer::Diverging(found) => Self::Diverging(i32::from(found.epoch), i64::from(found.end)),
            Answer::Records { batch, high_watermark, start } => Self::Records {
                first: batch.map_or_else(Stored::default, |(offset, batch)| bytes(offset, batch)),
                high_watermark: i64::from(high_watermark),
                start: i64::from(start),
            },
        }
    }
}

pub(super) fn same<T: PartialEq + Debug>(what: &str, model: &T, host: &T) -> Result<(), Difference> {
    if model == host { Ok(()) } else { Err(format!("{what}:\nmodel {model:?}\nhost  {host:?}")) }
}

pub(super) fn ids(nodes: Nodes) -> Vec<i32> {
    nodes.iter().map(i32::from).collect()
}

/// Returns the bytes of a batch of the model that has a record at `offset`.
pub(super) fn bytes(offset: Number, batch: Batch) -> Stored {
    let identity = [batch.epoch(), batch.first().offset()];
    let empty = BatchBuilder::new(i64::from(offset - batch.before())).leader_epoch(i32::from(batch.epoch()));
    let records = (0..batch.records()).map(|delta| NewRecord::new(i32::from(delta), 0).value(&identity));
    Stored(records.fold(empty, BatchBuilder::record).build().unwrap())
}

pub(super) fn content(log: &Log, high_watermark: Number) -> Content {
    let firsts = (log.start..log.end).filter(|offset| *offset == log.start || log.base(*offset) == *offset);
    let batches = firsts.filter_map(|offset| Some(bytes(offset, log.batch(offset)?)));
    Content {
        start: i64::from(log.start),
        end: i64::from(log.end),
        high_watermark: i64::from(high_watermark),
        records: Stored(batches.flat_map(|batch| batch.0).collect()),
    }
}

/// Returns a request of a mirror that expects an end and the epoch before it, and reports the offsets and the epoch of the source.
pub(super) fn request((expected_end, epoch_before): (i64, i32), source: Range<i64>, epoch: i32) -> Request {
    Request {
        now_ms: 0,
        acks: -1,
        api_version: 11,
        transactional: false,
        framing: Framing::Complete,
        has_tag: true,
        source_topic_matches: true,
        expected_end,
        epoch_before,
        source_start: source.start,
        source_end: source.end,
        source_epoch: epoch,
        end_to: None,
        truncate_to: None,
    }
}

pub(super) fn ask(
    leader_epoch: Number,
    offset: Number,
    last_epoch: i32,
    replica: Option<Replica>,
) -> PartitionFetch {
    PartitionFetch {
        version: 17,
        current_epoch: i32::from(leader_epoch),
        offset: i64::from(offset),
        start: 0,
        last_epoch,
        max_bytes: 1 << 20,
        committed: false,
        replica,
    }
}

pub(super) fn served(host: &mut Host, ask: PartitionFetch) -> Result<Reply, Difference> {
    let part = match host.fetch(ask) {
        Ok(part) => part,
        Err(error) if error.code == ErrorCode::OffsetOutOfRange => return Ok(Reply::OutOfRange),
        Err(error) => return Err(error.to_string()),
    };
    let first = Stored(frames(&part.records).next().map_or_else(Vec::new, |frame| frame.bytes().to_vec()));
    let high_watermark = part.view.high_watermark;
    let start = part.view.start;
    Ok(part.diverging.map_or(Reply::Records { first, high_watermark, start }, |found| {
        Reply::Diverging(found.epoch, found.end)
    }))
}
