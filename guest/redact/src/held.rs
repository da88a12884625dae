//! Callbacks that hold back appended batches until the module knows which of them it must redact.

use verbatim_kit::{
    BufferedRecords, Callbacks, Comparison, CutPreview, Placement, ProducerState, Replica, Unreadable,
};

/// Wraps the host's callbacks for the rules that are judged first. Records that these rules read can be read
/// again, and batches that they append are held back.
pub(crate) struct Held<'a> {
    log: BufferedRecords<'a>,
    placements: Vec<(u32, Placement)>,
    too_large: Option<u32>,
}

impl<'a> Held<'a> {
    /// Creates a wrapper that keeps at most `bytes_max` bytes of records at a time.
    pub(crate) fn new(log: &'a mut dyn Callbacks, bytes_max: usize) -> Self {
        Self { log: BufferedRecords::new(log, bytes_max), placements: Vec::new(), too_large: None }
    }

    /// Returns the batch that was too large to be read.
    pub(crate) fn too_large(&self) -> Option<u32> {
        self.too_large
    }

    /// Returns the host's callbacks with the records read so far, and the placements of the held batches.
    pub(crate) fn into_parts(self) -> (BufferedRecords<'a>, Vec<(u32, Placement)>) {
        (self.log, self.placements)
    }
}

impl Callbacks for Held<'_> {
    fn append(&mut self, index: u32, placement: Placement) {
        self.placements.push((index, placement));
    }

    fn records(&mut self, index: u32, max: u32) -> Result<Vec<u8>, Unreadable> {
        let piece = self.log.records(index, max);
        if piece == Err(Unreadable::TooLarge) {
            self.too_large.get_or_insert(index);
        }
        piece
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
