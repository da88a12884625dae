//! Requests for the suite *contract*, and the logs to which they are sent.

use bytes::Bytes;
use verbatim_batch::{HEADER_LEN, Header, reseal};
use verbatim_engine::contract::{EpochEntry, Request};
use verbatim_engine::{Judge, Memory};

use super::Verdict;
use crate::batch::{self, Named};
use crate::format::{BatchSpec, LogSpec, Mode, PolicySpec, ProducerSpec, Rewind};
use crate::state::{self, fitting_request};
use verbatim_engine::inflate_within;

/// The limit for decompressed batches in this suite, which is low so that exceeding it takes little time.
const DECOMPRESS_LIMIT: usize = 256 << 10;

/// A request and the log to which it is sent.
#[derive(Clone)]
pub(super) struct Ask {
    /// A short description.
    pub(super) what: String,
    pub(super) log: Memory,
    pub(super) request: Request,
    pub(super) entries: Vec<EpochEntry>,
    pub(super) records: Bytes,
}

impl Ask {
    /// Creates a request with these records that fits the state of the log.
    pub(super) fn new(log: &Memory, what: impl Into<String>, records: Vec<u8>) -> Self {
        let request = fitting_request(log);
        let what = what.into();
        let log = log.clone();
        let records = Bytes::from(records);
        Self { what, log, request, entries: Vec::new(), records }
    }

    /// Modifies the request.
    pub(super) fn edited(mut self, edit: impl FnOnce(&mut Self)) -> Self {
        edit(&mut self);
        self
    }

    pub(super) fn put(&self, judge: &mut dyn Judge<Memory>) -> Verdict {
        self.produce(judge).1
    }

    /// Returns the log after the request, and the verdict.
    pub(super) fn produce(&self, judge: &mut dyn Judge<Memory>) -> (Memory, Verdict) {
        self.log.clone().produce(judge, self.request, self.entries.clone(), &self.records)
    }

    /// Describes the request and its position among others.
    pub(super) fn at(&self, index: usize) -> String {
        format!("request {index} ({})", self.what)
    }
}

/// Returns the logs for all requests: empty ones and ones with data, for a topic with default settings and
/// for one with more settings.
pub(super) fn logs(mode: Mode) -> Result<Vec<Memory>, String> {
    let plain = PolicySpec::default();
    let strict = PolicySpec {
        rewind: Rewind::Truncate,
        validate_records: Some(true),
        compacted: true,
        log_append_time: true,
        min_insync: Some(2),
        ..PolicySpec::default()
    };
    let mut logs = Vec::new();
    for policy in [plain, strict] {
        for batches in [Vec::new(), stored(mode)] {
            let spec = LogSpec { batches, ..LogSpec::default() };
            let mut log = state::log(mode, &policy, &spec, &Named::new())?;
            log.inflate = |codec, payload| inflate_within(DECOMPRESS_LIMIT, codec, payload);
            logs.push(log);
        }
    }
    Ok(logs)
}

/// Describes the stored data: two batches of a producer, a gap where the mode allows it, and an open
/// transaction.
fn stored(mode: Mode) -> Vec<BatchSpec> {
    let exact = mode == Mode::Exact;
    let of = |id, sequence| Some(ProducerSpec { id, epoch: 0, sequence });
    let (later, epoch) = if exact { (10, 5) } else { (2, 0) };
    let first = if exact { 3 } else { 0 };
    vec![
        BatchSpec { base: Some(0), epoch: Some(first), producer: of(7, 0), ..BatchSpec::default() },
        BatchSpec { base: Some(1), epoch: Some(first), producer: of(7, 1), ..BatchSpec::default() },
        BatchSpec {
            base: Some(later),
            epoch: Some(epoch),
            producer: of(9, 0),
            transactional: exact,
            ..BatchSpec::default()
        },
    ]
}

/// Describes a batch that the log accepts.
pub(super) fn fitting(log: &Memory) -> BatchSpec {
    let exact = log.policy.exact;
    let last = log.epochs.last().map_or(0, |entry| entry.epoch);
    BatchSpec {
        base: Some(if exact { log.end } else { 0 }),
        epoch: Some(if exact { last } else { -1 }),
        ..BatchSpec::default()
    }
}

pub(super) fn built(spec: &BatchSpec) -> Result<Vec<u8>, String> {
    Ok(batch::build(spec, &Named::new())?.concat())
}

/// Returns header and payload of a batch.
pub(super) fn parts(spec: &BatchSpec) -> Result<(Header, Vec<u8>), String> {
    let bytes = built(spec)?;
    let header = Header::read(&bytes).ok_or("the batch has no header")?;
    Ok((header, bytes.get(HEADER_LEN..).unwrap_or_default().to_vec()))
}

/// Encodes header and payload with a correct checksum. The header may state any length.
pub(super) fn sealed(header: &Header, payload: &[u8]) -> Result<Vec<u8>, String> {
    let mut bytes: Vec<u8> = header.to_bytes().into_iter().chain(payload.iter().copied()).collect();
    reseal(&mut bytes).map_err(|error| error.to_string())?;
    Ok(bytes)
}
