//! Tests that the largest common end of any two histories with a common beginning is found.

use proptest::prelude::*;
use verbatim_client::exact_producer::{AlignError, Aligned, CopyState, EpochEnd, Histories, align};
use verbatim_protocol::tag::EpochEntry;

/// The epochs of a log, from which a broker answers as described in R42.
#[derive(Debug, Clone, Default)]
struct Epochs {
    entries: Vec<EpochEntry>,
    end: i64,
    /// The leader's epoch, which may not have an entry.
    shown: i32,
}

impl Epochs {
    fn response(&self, epoch: i32) -> EpochEnd {
        let unknown = EpochEnd { epoch: -1, end: -1 };
        let Some(first) = self.entries.first().filter(|_| epoch <= self.shown) else { return unknown };
        if epoch < first.epoch {
            return EpochEnd { epoch, end: first.start };
        }
        let of = self.entries.iter().rfind(|entry| entry.epoch <= epoch).map_or(-1, |entry| entry.epoch);
        let next = self.entries.iter().find(|entry| entry.epoch > epoch);
        EpochEnd { epoch: of, end: next.map_or(self.end, |entry| entry.start) }
    }

    fn at(&self, offset: i64) -> Option<i32> {
        self.entries.iter().rfind(|entry| entry.start <= offset).map(|entry| entry.epoch)
    }

    /// Appends epochs with these numbers of offsets. The two sides use odd and even epochs to avoid common
    /// ones.
    fn grow(&mut self, parity: i32, lengths: &[i64]) {
        for (step, length) in (0..).zip(lengths) {
            let above = self.entries.last().map_or(0, |entry| entry.epoch + 1);
            let epoch = above + i32::from(above % 2 != parity) + 2 * (step % 2);
            if self.entries.last().is_none_or(|last| last.start < self.end) {
                self.entries.push(EpochEntry { epoch, start: self.end });
            }
            self.end += length;
        }
        self.shown = self.entries.last().map_or(-1, |entry| entry.epoch);
    }
}

#[derive(Default)]
struct Both {
    source: Epochs,
    copy: Epochs,
    questions: usize,
}

impl Histories for Both {
    type Error = !;

    async fn source_epoch_end(&mut self, epoch: i32) -> Result<EpochEnd, !> {
        self.questions += 1;
        Ok(self.source.response(epoch))
    }

    async fn copy_epoch_end(&mut self, epoch: i32) -> Result<EpochEnd, !> {
        self.questions += 1;
        Ok(self.copy.response(epoch))
    }
}

fn aligned(both: &mut Both, start: i64) -> Aligned {
    let last_epoch = both.copy.entries.last().map_or(-1, |entry| entry.epoch);
    let copy = CopyState { start, end: both.copy.end, last_epoch };
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    runtime.block_on(align(both, copy)).unwrap()
}

/// Returns the offset up to which both sides have the same epochs. Two leaders never have the same epoch, so
/// the records are the same as well.
fn common_end(both: &Both) -> i64 {
    let end = both.source.end.min(both.copy.end);
    (0..end).find(|offset| both.source.at(*offset) != both.copy.at(*offset)).unwrap_or(end)
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 4_000, ..ProptestConfig::default() })]

    #[test]
    fn the_largest_common_end_is_found(
        shared in proptest::collection::vec(0_i64..6, 1..6),
        inside in 0_i64..6,
        source in proptest::collection::vec(0_i64..6, 0..6),
        copy in proptest::collection::vec(0_i64..6, 0..6),
    ) {
        let mut both = Both::default();
        both.source.grow(0, &shared);
        both.copy = both.source.clone();
        // At the copy, the last common epoch contains additional data that the source has lost.
        if !both.copy.entries.is_empty() {
            both.copy.end += inside;
        }
        both.source.grow(0, &source);
        both.copy.grow(1, &copy);
        // The source's current leader was elected after all epochs that the copy knows.
        both.source.shown = both.source.shown.max(both.copy.shown) + 1;
        let expected = common_end(&both);
        let outcome = aligned(&mut both, 0);
        // The source's data after the copy's end is older than the copy's last epoch, which has no data.
        let next = both.source.at(expected).filter(|_| both.source.end > expected);
        let is_obsolete = next.is_some_and(|next| both.copy.entries.last().is_some_and(|last| last.epoch > next));
        if expected == both.copy.end && !is_obsolete {
            prop_assert_eq!(outcome, Aligned::Continue { at: expected });
        } else {
            prop_assert_eq!(outcome, Aligned::Truncate { to: expected });
        }
        prop_assert!(both.questions <= 2 * (both.source.entries.len() + both.copy.entries.len()));
    }

    #[test]
    fn any_answers_end_the_alignment_at_or_below_the_copys_end(
        responses in proptest::collection::vec((-1_i32..9, -1_i64..40), 40),
        start in 0_i64..20,
        length in 0_i64..20,
        last_epoch in -1_i32..9,
    ) {
        struct Liar(Vec<(i32, i64)>);
        impl Histories for Liar {
            type Error = &'static str;
            async fn source_epoch_end(&mut self, _: i32) -> Result<EpochEnd, Self::Error> {
                let (epoch, end) = self.0.pop().ok_or("asked too often")?;
                Ok(EpochEnd { epoch, end })
            }
            async fn copy_epoch_end(&mut self, epoch: i32) -> Result<EpochEnd, Self::Error> {
                self.source_epoch_end(epoch).await
            }
        }
        let copy = CopyState { start, end: start + length, last_epoch };
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        match runtime.block_on(align(&mut Liar(responses), copy)).unwrap() {
            Aligned::Continue { at } => prop_assert_eq!(at, copy.end),
            Aligned::Truncate { to } => prop_assert!(start <= to && to <= copy.end),
            Aligned::Stop { .. } => {}
        }
    }
}

fn both(source: (&[(i32, i64)], i64), copy: (&[(i32, i64)], i64)) -> Both {
    let epochs = |(entries, end): (&[(i32, i64)], i64)| Epochs {
        entries: entries.iter().map(|(epoch, start)| EpochEntry { epoch: *epoch, start: *start }).collect(),
        end,
        shown: entries.last().map_or(-1, |entry| entry.0),
    };
    Both { source: epochs(source), copy: epochs(copy), questions: 0 }
}

#[test]
fn a_copy_without_common_history_stops() {
    let mut unknown = both((&[], 0), (&[(4, 0)], 10));
    assert_eq!(aligned(&mut unknown, 0), Aligned::Stop { why: AlignError::UnknownToSource });
    let mut older = both((&[(2, 0)], 30), (&[(4, 10)], 20));
    assert_eq!(
        aligned(&mut older, 10),
        Aligned::Stop { why: AlignError::UnknownToSource },
        "4 is above all it knows"
    );
    let mut other = both((&[(2, 0), (6, 5)], 30), (&[(4, 10)], 20));
    assert_eq!(aligned(&mut other, 10), Aligned::Stop { why: AlignError::NothingInCommon });
}

#[test]
fn an_epoch_without_data_that_the_source_has_lost_is_taken_back() {
    // Epoch 1 began at 5 without data. The leader that lost it continues under epoch 0, then under 2.
    let copy: (&[(i32, i64)], i64) = (&[(0, 0), (1, 5)], 5);
    let mut lost = both((&[(0, 0), (2, 8)], 9), copy);
    assert_eq!(aligned(&mut lost, 0), Aligned::Truncate { to: 5 });
    // These epochs do not prevent the source's data from being written.
    let harmless: [(&[(i32, i64)], i64); 3] =
        [(&[(0, 0), (2, 5)], 9), (&[(0, 0), (2, 5)], 5), (&[(0, 0), (1, 5), (2, 8)], 9)];
    for source in harmless {
        assert_eq!(aligned(&mut both(source, copy), 0), Aligned::Continue { at: 5 }, "{source:?}");
    }
}

#[test]
fn an_empty_copy_continues_at_its_end() {
    let mut empty = both((&[(3, 0)], 10), (&[], 7));
    assert_eq!(aligned(&mut empty, 7), Aligned::Continue { at: 7 });
    assert_eq!(empty.questions, 0);
}
