//! Selects the batches of a piece to copy.

use std::ops::Range;

use verbatim_batch::{FramesEnd, Header, frames};

use crate::mirror::status::Amount;

/// The position at which the copy continues.
#[derive(Debug, Clone, Copy)]
pub(super) struct Start {
    /// The end of the copy.
    pub(super) end: i64,
    /// True if the copy contains no batch. The first batch may then begin below its end (R25).
    pub(super) empty: bool,
}

/// Consecutive batches to copy.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Run {
    /// Their position in the piece.
    pub(super) bytes: Range<usize>,
    /// The offset after the last batch.
    pub(super) end: i64,
    pub(super) amount: Amount,
}

/// The part of a piece that is copied.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Selected {
    /// The selected batches, or `None` if there are none.
    pub(super) run: Option<Run>,
    /// True if batches above the high watermark were omitted. A leader determines the high watermark before
    /// it reads the data, so these batches may be committed by now. They must be fetched again.
    pub(super) leaves_some: bool,
}

/// The reason why a piece cannot be copied.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum CopyObstacle {
    /// A batch overlaps the copy's end, and the copy has data below its end.
    Overlap { header: Box<Header>, end: i64 },
    /// The data is malformed, as described by the text.
    Format(String),
}

/// Selects the batches that end above the copy's end and below the source's high watermark.
pub(super) fn select(piece: &[u8], start: Start, high_watermark: i64) -> Result<Selected, CopyObstacle> {
    let mut run: Option<Run> = None;
    let mut leaves_some = false;
    let mut all = frames(piece);
    for frame in all.by_ref() {
        let prefix = frame.prefix();
        if prefix.magic != 2 {
            return Err(CopyObstacle::Format(format!(
                "the source's batch at offset {} is of an old message format, magic={}, expected 2",
                prefix.base_offset, prefix.magic
            )));
        }
        let header = frame.header();
        let next = header.and_then(|header| header.next_offset());
        let (Some(header), Some(next)) = (header, next) else {
            return Err(CopyObstacle::Format(format!(
                "the source's batch at offset {} has no last offset",
                prefix.base_offset
            )));
        };
        if next <= start.end && run.is_none() {
            continue;
        }
        if next > high_watermark {
            leaves_some = true;
            break;
        }
        let end = run.as_ref().map_or(start.end, |run| run.end);
        if header.base_offset < end && !(run.is_none() && start.empty) {
            return Err(CopyObstacle::Overlap { header: Box::new(header), end });
        }
        let run = run.get_or_insert(Run { bytes: frame.range(), end, amount: Amount::default() });
        run.bytes.end = frame.range().end;
        run.end = next;
        run.amount.add(&header);
    }
    match all.end() {
        None | Some(FramesEnd::Complete) => Ok(Selected { run, leaves_some }),
        Some(end) => Err(CopyObstacle::Format(format!("the source's data ends with {end:?}"))),
    }
}

impl Run {
    /// Returns true if an offset from `from` on has no record.
    pub(super) fn has_gaps(&self, from: i64) -> bool {
        u64::try_from(self.end.saturating_sub(from)).is_ok_and(|offsets| offsets > self.amount.records)
    }
}

impl Amount {
    fn add(&mut self, header: &Header) {
        let bytes = header.total_len().and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(0);
        self.batches = self.batches.saturating_add(1);
        self.records = self.records.saturating_add(u64::try_from(header.record_count).unwrap_or(0));
        self.bytes = self.bytes.saturating_add(bytes);
        self.last_ms = header.max_timestamp;
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use verbatim_batch::{BatchBuilder, NewRecord};

    fn batch(base: i64, records: i32) -> Vec<u8> {
        let mut builder = BatchBuilder::new(base).leader_epoch(1);
        for delta in 0..records {
            builder = builder.record(NewRecord::new(delta, 0).value(b"v"));
        }
        builder.build().unwrap()
    }

    fn selected(
        piece: &[u8],
        end: i64,
        empty: bool,
        high_watermark: i64,
    ) -> Result<Option<Run>, CopyObstacle> {
        select(piece, Start { end, empty }, high_watermark).map(|selected| selected.run)
    }

    #[test]
    fn existing_and_uncommitted_batches_are_not_selected() {
        let a = batch(0, 2);
        let b = batch(5, 1);
        let c = batch(6, 3);
        let piece = [a.clone(), b.clone(), c.clone()].concat();
        let run = selected(&piece, 0, false, 9).unwrap().unwrap();
        assert_eq!((run.bytes, run.end, run.amount.records, run.amount.batches), (0..piece.len(), 9, 6, 3));
        let run = selected(&piece, 2, false, 8).unwrap().unwrap();
        assert_eq!((run.bytes, run.end), (a.len()..a.len() + b.len(), 6));
        assert_eq!(run.amount.bytes, u64::try_from(b.len()).unwrap());
        assert_eq!(selected(&piece, 9, false, 9), Ok(None));
        assert_eq!(selected(&[], 0, true, 9), Ok(None));
        assert_eq!(selected(&c, 6, false, 8), Ok(None));
        let leaves_some = |piece: &[u8], end, high_watermark| {
            select(piece, Start { end, empty: false }, high_watermark).unwrap().leaves_some
        };
        assert!(leaves_some(&piece, 0, 8) && leaves_some(&c, 6, 8) && leaves_some(&c, 6, 6));
        assert!(!leaves_some(&piece, 0, 9) && !leaves_some(&piece, 9, 8) && !leaves_some(&[], 0, 0));
    }

    #[test]
    fn a_batch_that_overlaps_the_end_is_refused_unless_the_copy_is_empty() {
        let piece = batch(0, 5);
        assert!(matches!(selected(&piece, 3, false, 5), Err(CopyObstacle::Overlap { end: 3, .. })));
        assert_eq!(selected(&piece, 3, true, 5).unwrap().unwrap().end, 5);
        let twice = [batch(0, 5), batch(4, 1)].concat();
        assert!(matches!(selected(&twice, 3, true, 5), Err(CopyObstacle::Overlap { end: 5, .. })));
    }

    #[test]
    fn old_formats_and_cut_batches_are_named() {
        let mut old = batch(7, 1);
        old.get_mut(16..17).unwrap().copy_from_slice(&[1]);
        for (piece, text) in
            [(old.as_slice(), "magic=1"), (batch(0, 1).get(..40).unwrap_or_default(), "TailCut")]
        {
            let Err(CopyObstacle::Format(said)) = selected(piece, 0, false, 99) else {
                unreachable!("{text}")
            };
            assert!(said.contains(text), "{said}");
        }
    }
}
