//! Records that can be read more than once.

use alloc::collections::BTreeMap;
use alloc::{string::String, vec::Vec};

use verbatim_contract::{
    Callbacks, Comparison, CutPreview, Placement, ProducerState, Refusal, Replica, Unreadable,
};

use crate::records::{reserve_within, rest_of_records};

/// Wraps the host's callbacks so that records can be read repeatedly. A host provides each piece only once; a
/// rule that reads records therefore passes a `BufferedRecords` to the rules after it.
///
/// The wrapper keeps at most the given number of bytes for all batches of the request together. Reading more
/// returns [`Unreadable::TooLarge`].
///
/// ```
/// use verbatim_kit::testing::Log;
/// use verbatim_kit::{BufferedRecords, Callbacks};
///
/// let mut log = Log::default().plain_records(b"records");
/// let mut log = BufferedRecords::new(&mut log, 1 << 20);
/// assert_eq!(log.records(0, 4), Ok(b"reco".to_vec()));
/// log.from_the_start();
/// assert_eq!(log.records(0, 6), Ok(b"reco".to_vec()));
/// assert_eq!(log.records(0, 6), Ok(b"rds".to_vec()));
/// assert_eq!(log.records(0, 6), Ok(Vec::new()));
/// ```
pub struct BufferedRecords<'a> {
    log: &'a mut dyn Callbacks,
    bytes_left: usize,
    kept: BTreeMap<u32, Kept>,
    held: Option<Vec<(u32, Placement)>>,
    too_large: Option<u32>,
}

/// The bytes read from one batch, and how many of them were returned since the last restart.
#[derive(Default)]
struct Kept {
    bytes: Vec<u8>,
    given: usize,
}

impl<'a> BufferedRecords<'a> {
    /// Creates a wrapper that keeps at most `bytes_max` bytes of records.
    pub fn new(log: &'a mut dyn Callbacks, bytes_max: usize) -> Self {
        Self { log, bytes_left: bytes_max, kept: BTreeMap::new(), held: None, too_large: None }
    }

    /// Runs rules without passing their appends on. Returns their result and these placements, so that the caller can append or
    /// rewrite each batch.
    pub fn hold_appends<T>(&mut self, rules: impl FnOnce(&mut Self) -> T) -> (T, Vec<(u32, Placement)>) {
        let outer = self.held.replace(Vec::new());
        let result = rules(self);
        (result, core::mem::replace(&mut self.held, outer).unwrap_or_default())
    }

    /// Returns the first batch whose records were too large to be read.
    pub fn too_large(&self) -> Option<u32> {
        self.too_large
    }

    /// Restarts reading: the records of every batch are returned from the beginning again.
    pub fn from_the_start(&mut self) {
        self.kept.values_mut().for_each(|kept| kept.given = 0);
    }

    /// Returns all records of batch `index`, including those that were not read yet. The records are released
    /// and cannot be read again.
    ///
    /// # Errors
    /// Fails as [`plain_records`](crate::plain_records) does.
    pub fn take(&mut self, index: u32, bytes_max: usize) -> Result<Vec<u8>, Refusal> {
        let kept = self.kept.remove(&index).unwrap_or_default().bytes;
        self.bytes_left = self.bytes_left.saturating_add(kept.len());
        rest_of_records(index, kept, self.log, bytes_max)
    }

    fn next_piece(&mut self, index: u32, max: u32) -> Result<Vec<u8>, Unreadable> {
        let kept = self.kept.entry(index).or_default();
        if let Some(rest) = kept.bytes.get(kept.given..).filter(|rest| !rest.is_empty()) {
            let len = rest.len().min(usize::try_from(max).unwrap_or(usize::MAX));
            let piece = rest.iter().take(len).copied().collect();
            kept.given = kept.given.saturating_add(len);
            return Ok(piece);
        }
        let piece = self.log.records(index, max)?;
        let bytes_max = kept.bytes.len().saturating_add(self.bytes_left);
        reserve_within(&mut kept.bytes, piece.len(), bytes_max).ok_or(Unreadable::TooLarge)?;
        kept.bytes.extend_from_slice(&piece);
        self.bytes_left = self.bytes_left.saturating_sub(piece.len());
        kept.given = kept.bytes.len();
        Ok(piece)
    }
}

impl Callbacks for BufferedRecords<'_> {
    fn records(&mut self, index: u32, max: u32) -> Result<Vec<u8>, Unreadable> {
        let piece = self.next_piece(index, max);
        if piece == Err(Unreadable::TooLarge) {
            self.too_large.get_or_insert(index);
        }
        piece
    }

    fn append(&mut self, index: u32, placement: Placement) {
        match &mut self.held {
            Some(held) => held.push((index, placement)),
            None => self.log.append(index, placement),
        }
    }

    fn duplicate(&mut self, index: u32, base_offset: i64) {
        self.log.duplicate(index, base_offset);
    }

    fn rewrite(&mut self, index: u32, placement: Placement, records: Vec<u8>) {
        self.log.rewrite(index, placement, records);
    }

    fn compare(&mut self, index: u32, base_offset: i64) -> Comparison {
        self.log.compare(index, base_offset)
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        self.log.cut(to)
    }

    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        self.log.producer(producer_id)
    }

    fn replicas(&mut self) -> Vec<Replica> {
        self.log.replicas()
    }

    fn config(&mut self, key: &str) -> Option<String> {
        self.log.config(key)
    }

    fn trace(&mut self, line: &str) {
        self.log.trace(line);
    }
}
