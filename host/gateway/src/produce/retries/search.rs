//! Applies a leader's rule for retries to a producer's batches, from the latest backwards. Makes no request.
//!
//! A batch is a retry only if it has the first and the last sequence of one of the five latest (`ProducerStateEntry.findDuplicateBatch`).

use verbatim_batch::Header;

const REMEMBERED: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Original(Header),
    Nothing,
}

pub(crate) struct Search {
    batch: Header,
    /// The last sequence of the batch that the backward search expects next.
    expected: i32,
    seen: usize,
    original: Option<Header>,
    bytes_left: usize,
}

impl Found {
    pub(crate) const fn original(self) -> Option<Header> {
        match self {
            Self::Original(header) => Some(header),
            Self::Nothing => None,
        }
    }
}

impl Search {
    /// Begins at the last sequence that the producer has stored in the epoch of this batch.
    pub(crate) const fn new(batch: &Header, last_sequence: i32, bytes_max: usize) -> Self {
        Self { batch: *batch, expected: last_sequence, seen: 0, original: None, bytes_left: bytes_max }
    }

    /// Returns `None` while the result depends on batches that it has not seen.
    pub(crate) fn found(&self) -> Option<Found> {
        let is_over = self.seen == REMEMBERED || !reaches(self.expected, self.batch.last_sequence());
        self.original.map(Found::Original).or(is_over.then_some(Found::Nothing))
    }

    /// Returns true if it needs and may read a further batch that follows this sequence.
    pub(super) fn continues_after(&self, sequence: Option<i32>) -> bool {
        self.found().is_none()
            && self.bytes_left > 0
            && sequence.is_none_or(|last| !reaches(last, self.expected))
    }

    pub(super) const fn count(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }

    /// Ignores a batch that is not the next one, such as a stranded one.
    pub(super) fn look_at(&mut self, stored: &Header) {
        let range = |header: &Header| (header.base_sequence, header.last_sequence());
        let is_next = !stored.attributes.is_control()
            && (stored.producer_epoch, stored.last_sequence()) == (self.batch.producer_epoch, self.expected);
        if is_next && self.found().is_none() {
            self.original = Some(*stored).filter(|stored| range(stored) == range(&self.batch));
            self.expected = distance(1, stored.base_sequence);
            self.seen += 1;
        }
    }
}

/// Counts the sequence numbers from one to another. They wrap around.
pub(crate) const fn distance(from: i32, to: i32) -> i32 {
    to.wrapping_sub(from) & i32::MAX
}

/// Returns true if `last` is not before `sequence`.
const fn reaches(last: i32, sequence: i32) -> bool {
    distance(sequence, last) < i32::MAX / 2
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_batch::{BatchBuilder, NewRecord};

    use super::*;

    fn batch((base_sequence, records): (i32, i32)) -> Header {
        let batch = BatchBuilder::new(0).producer(1, 0, 0).record(NewRecord::new(0, 0)).build().unwrap();
        Header { base_sequence, last_offset_delta: records - 1, ..Header::read(&batch).unwrap() }
    }

    /// Returns whether a batch is a retry, given the first sequences and sizes of those in the log.
    fn is_retry(log: &[(i32, i32)], last_sequence: i32, sent: (i32, i32)) -> Option<bool> {
        let mut search = Search::new(&batch(sent), last_sequence, 1);
        log.iter().rev().for_each(|stored| search.look_at(&batch(*stored)));
        search.found().map(|found| found == Found::Original(batch(sent)))
    }

    #[test]
    fn only_the_five_latest_batches_have_retries() {
        let log = [(0, 1), (1, 2), (3, 1), (4, 3), (7, 1), (8, 2)];
        assert_eq!(log.map(|sent| is_retry(&log, 9, sent).unwrap()), [false, true, true, true, true, true]);
    }

    #[test]
    fn other_bounds_make_another_batch() {
        for sent in [(0, 1), (0, 3), (1, 1), (3, 1), (2, 3), (4, 1), (9, 1)] {
            assert_eq!(is_retry(&[(0, 2), (2, 2)], 3, sent), Some(false), "{sent:?}");
        }
    }

    #[test]
    fn a_stranded_batch_does_not_count() {
        assert_eq!(
            [(0, 2), (2, 1)].map(|sent| is_retry(&[(0, 2), (2, 1)], 1, sent)),
            [Some(true), Some(false)]
        );
    }

    #[test]
    fn a_deleted_batch_leaves_the_question_open() {
        assert_eq!(is_retry(&[(2, 2)], 3, (0, 2)), None);
    }

    #[test]
    fn sequences_wrap_around() {
        let log = [(i32::MAX - 2, 2), (i32::MAX, 2), (1, 1)];
        assert_eq!(log.map(|sent| is_retry(&log, 1, sent)), [Some(true); 3]);
    }
}
