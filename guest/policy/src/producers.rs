//! Rules for idempotent producers on normal topics (R33 to R37). On exact topics, sequence numbers are not
//! used to detect duplicates.

use verbatim_contract::{Batch, Callbacks, ProducerLast, Reason, Refusal};

use crate::case::Case;
use crate::refuse;

/// The result of checking a batch's sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sequence {
    /// The batch is new and must be appended.
    New,
    /// The batch is already stored, with this base offset.
    Stored(i64),
}

/// Checks R33 to R36: a repeated batch succeeds again; otherwise producer epoch and sequence must follow the
/// known ones.
pub(crate) fn sequence(batch: &Batch, log: &mut dyn Callbacks) -> Result<Sequence, Refusal> {
    let Some(known) = known_producer(batch) else { return Ok(Sequence::New) };
    if let Some(base_offset) = repeated(batch, known, log) {
        return Ok(Sequence::Stored(base_offset));
    }
    not_fenced(batch, known)?;
    in_order(batch, known)?;
    Ok(Sequence::New)
}

/// Checks R37 on a normal topic: a producer with an open transaction sends only transactional data (48).
pub(crate) fn no_open_transaction(batch: &Batch) -> Result<(), Refusal> {
    let Some(first) = plain_in_transaction(batch) else { return Ok(()) };
    Err(refuse::batch(
        Reason::InvalidTxnState,
        0,
        None,
        format_args!(
            "the producer has an open transaction since offset {first}, producerId=`{}`",
            batch.header.producer_id
        ),
    ))
}

/// Applies R37 on an exact topic: the batch is accepted because the source accepted it. Logs one line about
/// the first such batch.
pub(crate) fn warn_of_open_transaction(case: &Case<'_>, from: usize, log: &mut dyn Callbacks) {
    let found = case
        .numbered()
        .skip(from)
        .find_map(|(index, batch)| Some((index, batch, plain_in_transaction(batch)?)));
    if let Some((index, batch, first)) = found {
        log.trace(&alloc::format!(
            "batch {index}: non-transactional data of a producer with an open transaction since offset {first}, \
             baseOffset={}, producerId=`{}`",
            batch.header.base_offset,
            batch.header.producer_id
        ));
    }
}

/// Checks R33: returns the base offset of the remembered batch with the same epoch and the same sequences.
fn repeated(batch: &Batch, known: &ProducerLast, log: &mut dyn Callbacks) -> Option<i64> {
    let header = &batch.header;
    // The next expected sequence cannot belong to one of the last five batches, so most calls need no
    // callback.
    if header.producer_epoch != known.producer_epoch || header.base_sequence == next_sequence(known) {
        return None;
    }
    let first = header.base_sequence;
    let last = header.last_sequence();
    let state = log.producer(header.producer_id)?;
    let same_range = |stored: &&verbatim_contract::ProducerBatch| {
        stored.first_sequence == first && stored.last_sequence == last
    };
    state.batches.iter().find(same_range).map(|stored| stored.base_offset)
}

/// Checks R34: the producer epoch is not below the known one (47).
fn not_fenced(batch: &Batch, known: &ProducerLast) -> Result<(), Refusal> {
    let header = &batch.header;
    if header.producer_epoch >= known.producer_epoch {
        return Ok(());
    }
    Err(refuse::batch(
        Reason::ProducerFenced,
        0,
        i64::from(known.producer_epoch),
        format_args!(
            "producer {} now has epoch {}, producerEpoch=`{}`",
            header.producer_id, known.producer_epoch, header.producer_epoch
        ),
    ))
}

/// Checks R35 and R36: a new epoch begins at sequence 0, and the same epoch continues without a gap (45).
fn in_order(batch: &Batch, known: &ProducerLast) -> Result<(), Refusal> {
    let header = &batch.header;
    let expected = if known.producer_epoch == -1 {
        return Ok(());
    } else if header.producer_epoch == known.producer_epoch {
        next_sequence(known)
    } else {
        0
    };
    if header.base_sequence == expected {
        return Ok(());
    }
    Err(refuse::batch(
        Reason::OutOfOrderSequence,
        0,
        i64::from(expected),
        format_args!(
            "producer {} epoch {} must continue with sequence {expected}, baseSequence=`{}`",
            header.producer_id, header.producer_epoch, header.base_sequence
        ),
    ))
}

/// Returns the next expected sequence. The sequence after 2147483647 is 0, as is the first one.
fn next_sequence(known: &ProducerLast) -> i32 {
    known.last_sequence.checked_add(1).unwrap_or(0)
}

fn known_producer(batch: &Batch) -> Option<&ProducerLast> {
    batch.producer.as_ref().filter(|_| batch.header.has_producer())
}

/// Returns the first offset of the producer's open transaction if the batch is not transactional.
fn plain_in_transaction(batch: &Batch) -> Option<i64> {
    let attributes = batch.header.attributes;
    if attributes.is_transactional() || attributes.is_control() {
        return None;
    }
    known_producer(batch)?.open_transaction
}
