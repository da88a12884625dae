//! Determines which batches a reader at read_committed skips.

use std::collections::{BTreeSet, HashSet};

use verbatim_batch::{ControlKey, ControlType, HEADER_LEN, Header, Records, frames};

/// Returns for each batch of a fetch response whether a consumer sees its records at read_committed. `aborted` is the
/// response's list of producer ids and first offsets.
pub fn visible_batches<'a>(
    batches: &'a [u8],
    aborted: &[(i64, i64)],
) -> impl Iterator<Item = bool> + use<'a> {
    let mut aborted = AbortedTransactions::new(aborted);
    frames(batches).map(move |frame| {
        let Some(header) = frame.header() else { return false };
        let verdict = aborted.enter(&header);
        if verdict == Verdict::Marker {
            // Brokers do not compress markers.
            let plain = frame.bytes().get(HEADER_LEN..).unwrap_or_default();
            let first = Records::new(plain, header.record_count).next().and_then(Result::ok);
            aborted.marker(&header, first.and_then(|record| record.key));
        }
        verdict == Verdict::Data
    })
}

/// The aborted transactions in a fetch response's list, and the progress of reading them.
#[derive(Debug, Default)]
pub(super) struct AbortedTransactions {
    /// First offsets and producer ids of transactions that the reader has not reached yet.
    ahead: BTreeSet<(i64, i64)>,
    /// Producers with an aborted transaction at the current position.
    open: HashSet<i64>,
}

/// The treatment of a batch by a reader of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Its records are returned.
    Data,
    /// Its records are skipped.
    Hidden,
    /// A control batch whose first key must be passed to [`marker`](AbortedTransactions::marker).
    Marker,
}

impl Verdict {
    /// Returns the treatment at read_uncommitted.
    pub(super) fn of(header: &Header) -> Self {
        if header.attributes.is_control() { Self::Hidden } else { Self::Data }
    }
}

impl AbortedTransactions {
    /// Creates the list from pairs of producer id and first offset.
    pub(super) fn new(listed: &[(i64, i64)]) -> Self {
        let ahead = listed.iter().map(|(producer, first)| (*first, *producer)).collect();
        Self { ahead, open: HashSet::new() }
    }

    /// Determines the treatment of the next batch.
    pub(super) fn enter(&mut self, header: &Header) -> Verdict {
        if !header.has_producer() {
            return Verdict::of(header);
        }
        let last = header.last_offset().unwrap_or(i64::MAX);
        while let Some(&(first, producer)) = self.ahead.first().filter(|(first, _)| *first <= last) {
            self.ahead.remove(&(first, producer));
            self.open.insert(producer);
        }
        let aborted = self.open.contains(&header.producer_id);
        match (header.attributes.is_control(), aborted) {
            (true, true) => Verdict::Marker,
            (false, true) if header.attributes.is_transactional() => Verdict::Hidden,
            _ => Verdict::of(header),
        }
    }

    /// Evaluates a control batch's first key. An ABORT marker ends its producer's transaction.
    pub(super) fn marker(&mut self, header: &Header, key: Option<&[u8]>) {
        let kind = ControlKey::parse(key.unwrap_or_default()).map(|key| key.kind);
        if kind == Ok(ControlType::Abort) {
            self.open.remove(&header.producer_id);
        }
    }
}
