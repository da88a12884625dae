//! The arguments and the result of `packed-path` as words. `wit/packed-path.wit` defines the format.

use alloc::vec::Vec;
use core::slice::Iter;

use verbatim_batch::{Attributes, Header};

use crate::{Batch, EpochEntry, Framing, Placement, Policy, Position, ProducerLast, Request};

/// The arguments of a call.
pub type Arguments = (Policy, (Position, (Request, (Vec<EpochEntry>, Vec<Batch>))));
/// The result of a call: the indices of the batches to append, with their placements.
pub type Appends = Vec<(u32, Placement)>;

/// The number of words in each of [`Appends`].
pub const APPEND_WORDS: usize = 5;

/// A value that can be packed.
pub trait Packed: Sized {
    /// Appends the words of the value.
    fn pack(&self, words: &mut Vec<i64>);

    /// Takes a value from the words. Returns `None` if they end, or if one is out of its range.
    fn take(words: &mut Iter<'_, i64>) -> Option<Self>;

    /// Returns the value that consists of exactly these words.
    fn unpack(words: &[i64]) -> Option<Self> {
        let mut words = words.iter();
        Self::take(&mut words).filter(|_| words.next().is_none())
    }
}

/// Appends the words of a list.
pub fn pack_list<'a, T: Packed + 'a>(list: impl ExactSizeIterator<Item = &'a T>, words: &mut Vec<i64>) {
    words.push(i64::try_from(list.len()).unwrap_or(i64::MAX));
    list.for_each(|element| element.pack(words));
}

/// Implements [`Packed`] for types of one word, by their conversions to it and back.
macro_rules! words {
    ($($type:ty: $to:expr, $from:expr;)*) => {$(
        impl Packed for $type {
            #[inline]
            fn pack(&self, words: &mut Vec<i64>) {
                words.push($to(*self));
            }

            #[inline]
            fn take(words: &mut Iter<'_, i64>) -> Option<Self> {
                $from(*words.next()?)
            }
        }
    )*};
}

words! {
    i8: i64::from, narrowed;
    i16: i64::from, narrowed;
    i32: i64::from, narrowed;
    u32: i64::from, narrowed;
    i64: i64::from, Some;
    u64: u64::cast_signed, |word: i64| Some(word.cast_unsigned());
    bool: i64::from, |word| case(word, [false, true]);
    Attributes: |all: Self| all.bits().into(), |word| narrowed(word).map(Self::from_bits);
    Framing: |framing| framing as i64, |word| case(word, [Self::Complete, Self::CutTail, Self::LengthTooSmall]);
}

fn narrowed<T: TryFrom<i64>>(word: i64) -> Option<T> {
    word.try_into().ok()
}

fn case<T: Copy, const N: usize>(word: i64, cases: [T; N]) -> Option<T> {
    cases.get(narrowed::<usize>(word)?).copied()
}

/// Implements [`Packed`] for structs, by their fields in the order of `wit/`.
macro_rules! records {
    ($($type:ty { $($field:ident),* })*) => {$(
        impl Packed for $type {
            fn pack(&self, words: &mut Vec<i64>) {
                $(self.$field.pack(words);)*
            }

            fn take(words: &mut Iter<'_, i64>) -> Option<Self> {
                Some(Self { $($field: Packed::take(words)?),* })
            }
        }
    )*};
}

records! {
    Policy {
        exact, rewind_truncate, validate_records, may_rewrite, compacted, log_append_time, max_message_bytes,
        segment_bytes, before_max_ms, after_max_ms, min_insync, topic_id, partition, config_generation
    }
    EpochEntry { epoch, start }
    Position { start, end, high_watermark, stable_offset, last_entry, epoch_before_end, shown_epoch }
    Request {
        now_ms, acks, api_version, transactional, framing, has_tag, source_topic_matches, expected_end, epoch_before,
        source_start, source_end, source_epoch, end_to, truncate_to
    }
    Header {
        base_offset, batch_length, leader_epoch, magic, crc, attributes, last_offset_delta, base_timestamp,
        max_timestamp, producer_id, producer_epoch, base_sequence, record_count
    }
    ProducerLast { producer_epoch, last_sequence, last_offset, open_transaction }
    Batch { header, length, crc_ok, short_header, producer }
    Placement { base_offset, leader_epoch, log_append_time, max_timestamp }
}

impl<A: Packed, B: Packed> Packed for (A, B) {
    fn pack(&self, words: &mut Vec<i64>) {
        self.0.pack(words);
        self.1.pack(words);
    }

    fn take(words: &mut Iter<'_, i64>) -> Option<Self> {
        Some((A::take(words)?, B::take(words)?))
    }
}

impl<T: Packed> Packed for Option<T> {
    fn pack(&self, words: &mut Vec<i64>) {
        self.is_some().pack(words);
        self.iter().for_each(|value| value.pack(words));
    }

    fn take(words: &mut Iter<'_, i64>) -> Option<Self> {
        if bool::take(words)? { T::take(words).map(Some) } else { Some(None) }
    }
}

impl<T: Packed> Packed for Vec<T> {
    fn pack(&self, words: &mut Vec<i64>) {
        pack_list(self.iter(), words);
    }

    fn take(words: &mut Iter<'_, i64>) -> Option<Self> {
        let length = narrowed(*words.next()?).filter(|length: &usize| *length <= words.len())?;
        let mut list = Self::with_capacity(length);
        for _ in 0..length {
            list.push(T::take(words)?);
        }
        Some(list)
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    /// Modules of any release have compiled this order in.
    #[test]
    fn arguments_have_the_order_of_the_contract() {
        let policy = [1, 0, 1, 0, 1, 0, 7, 8, 9, 10, 11, -1, 13, 14, 15];
        let position = [1, 2, 3, 4, 1, 5, 6, 7, 8];
        let request = [1, -1, 3, 0, 2, 1, 0, 8, 9, 10, 11, 12, 0, 1, 14];
        let batch = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 1, 0, 1, 17, 18, 19, 1, 20];
        let words = [&policy[..], &position, &request, &[1, 2, 3], &[1], &batch].concat();
        let arguments = Arguments::unpack(&words).unwrap();
        let expected = "(Policy { exact: true, rewind_truncate: false, validate_records: true, may_rewrite: false, \
            compacted: true, log_append_time: false, max_message_bytes: 7, segment_bytes: 8, before_max_ms: 9, \
            after_max_ms: 10, min_insync: 11, topic_id: (18446744073709551615, 13), partition: 14, config_generation: 15 }, \
            (Position { start: 1, end: 2, high_watermark: 3, stable_offset: 4, last_entry: Some(EpochEntry { epoch: 5, \
            start: 6 }), epoch_before_end: 7, shown_epoch: 8 }, (Request { now_ms: 1, acks: -1, api_version: 3, \
            transactional: false, framing: LengthTooSmall, has_tag: true, source_topic_matches: false, expected_end: 8, \
            epoch_before: 9, source_start: 10, source_end: 11, source_epoch: 12, end_to: None, truncate_to: Some(14) }, \
            ([EpochEntry { epoch: 2, start: 3 }], [Batch { header: Header { base_offset: 1, batch_length: 2, \
            leader_epoch: 3, magic: 4, crc: 5, attributes: Attributes(6), last_offset_delta: 7, base_timestamp: 8, \
            max_timestamp: 9, producer_id: 10, producer_epoch: 11, base_sequence: 12, record_count: 13 }, length: 14, \
            crc_ok: true, short_header: false, producer: Some(ProducerLast { producer_epoch: 17, last_sequence: 18, \
            last_offset: 19, open_transaction: Some(20) }) }]))))";
        assert_eq!(alloc::format!("{arguments:?}"), expected);
        let mut packed = Vec::new();
        arguments.pack(&mut packed);
        assert_eq!(packed, words);
    }

    #[test]
    fn malformed_results_are_refused() {
        let placement =
            Placement { base_offset: 3, leader_epoch: 4, log_append_time: true, max_timestamp: 5 };
        assert_eq!(Appends::unpack(&[1, 2, 3, 4, 1, 5]), Some(alloc::vec![(2, placement)]));
        let out_of_range = [[1, -1, 3, 4, 1, 5], [1, 2, 3, 1 << 31, 1, 5], [1, 2, 3, 4, 2, 5]];
        let miscounted = [&[][..], &[0, 0], &[-1], &[i64::MAX, 1], &[2, 2, 3, 4, 1, 5]];
        for words in out_of_range.iter().map(|words| &words[..]).chain(miscounted) {
            assert_eq!(Appends::unpack(words), None, "{words:?}");
        }
    }
}
