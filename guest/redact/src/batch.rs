//! Redaction of a batch's records.

use std::ops::Range;

use field_paths::{DEPTH_MAX, NotJson};
use verbatim_kit::batch::{ControlKey, Record, RecordHeader, RecordHeaders, Records};
use verbatim_kit::{Batch, Fault, Reason, Refusal, RisingOffsets, malformed_records, refuse, reserve_within};

use crate::BATCH_BYTES_MAX;
use crate::rules::{Fate, INVALID_JSON, JSON_MASK, MASK, Rules, Value};

/// Kafka's error code for an invalid record.
const INVALID_RECORD: u16 = 87;

/// An upper bound for the size of the varints that hold a record's length and its value's length.
const LENGTHS_BYTES_MAX: usize = 16;

/// The size of the coordinator's epoch in a transaction marker.
const EPOCH_LEN: usize = 4;
/// The maximum size of that epoch plus anything that later versions of the marker add.
const LATER_LEN_MAX: usize = 14;

/// The result of redacting a batch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Redacted {
    /// The batch contains nothing to redact.
    Untouched,
    /// The batch has changed records.
    Records {
        /// The remaining records, uncompressed.
        records: Vec<u8>,
        /// The largest timestamp of the remaining records, in milliseconds since 1970. `None` if no record
        /// remains.
        max_timestamp: Option<i64>,
    },
}

/// Checks the records of a control batch. They are not redacted, so they must form a transaction marker,
/// which has no room for user data.
///
/// # Errors
/// Refuses records that break R14 or are not a transaction marker.
pub(crate) fn validate_marker(index: u32, batch: &Batch, plain: &[u8]) -> Result<(), Refusal> {
    let count = batch.header.record_count;
    let mut offsets = RisingOffsets::new(batch);
    let mut is_marker = count == 1;
    for record in Records::new(plain, count) {
        let record = record.map_err(|error| malformed_records(index, Fault::Malformed(error)))?;
        offsets.at(record.meta());
        is_marker &= has_form_of_marker(&record);
    }
    offsets.verdict().map_err(|fault| malformed_records(index, fault))?;
    if is_marker {
        return Ok(());
    }
    let expectation = format!(
        "batch {index}: on a topic with redaction rules, a control batch must be a transaction marker: one record \
         without headers, a key of {} bytes, and a value of version and coordinator epoch, baseOffset={}",
        ControlKey::LEN,
        batch.header.base_offset
    );
    Err(refuse(Reason::Other(INVALID_RECORD), expectation, "records", count).of_batch(index))
}

/// Returns true if the record has the form of the one with which Kafka ends a transaction. Its value holds a
/// version, currently 0, and the coordinator's epoch. Later versions may add a few bytes.
fn has_form_of_marker(record: &Record<'_>) -> bool {
    let value_fits = match record.value {
        Some([0, 0, more @ ..]) => more.len() == EPOCH_LEN,
        Some([0, _, more @ ..]) => (EPOCH_LEN..=LATER_LEN_MAX).contains(&more.len()),
        _ => false,
    };
    value_fits && record.headers.is_empty() && record.key.is_some_and(|key| key.len() == ControlKey::LEN)
}

/// Redacts the records of batch `index`. Also validates all of them, whatever the rules find, so that no
/// remaining record breaks R14.
///
/// # Errors
/// Refuses a batch that breaks R14, contains a value that is not JSON where the rules require JSON, or would
/// keep more than [`BATCH_BYTES_MAX`] bytes.
pub(crate) fn redact(rules: &Rules, index: u32, batch: &Batch, plain: &[u8]) -> Result<Redacted, Refusal> {
    let mut offsets = RisingOffsets::new(batch);
    let mut left = Left::new(batch, plain);
    let mut unfit = None;
    let mut records = Records::new(plain, batch.header.record_count);
    loop {
        let start = plain.len().saturating_sub(records.rest().len());
        let Some(record) = records.next() else { break };
        let record = record.map_err(|error| malformed_records(index, Fault::Malformed(error)))?;
        offsets.at(record.meta());
        if unfit.is_none() {
            let at = start..plain.len().saturating_sub(records.rest().len());
            unfit = left.take(rules, &record, at).err().map(|why| refusal((index, batch), &record, why));
        }
    }
    offsets.verdict().map_err(|fault| malformed_records(index, fault))?;
    match unfit {
        Some(refusal) => Err(refusal),
        None => left.finish().map_err(|TooLarge| too_large(index)),
    }
}

/// The reason why a record cannot be redacted.
enum Unfit {
    /// The value is not JSON, and the configuration refuses such values.
    NotJson,
    /// The batch would exceed the size limit.
    TooLarge,
}

/// The error for a batch that would exceed [`BATCH_BYTES_MAX`].
struct TooLarge;

impl From<NotJson> for Unfit {
    fn from(NotJson: NotJson) -> Self {
        Self::NotJson
    }
}

impl From<TooLarge> for Unfit {
    fn from(TooLarge: TooLarge) -> Self {
        Self::TooLarge
    }
}

/// The remaining records of a batch. Nothing is copied until the first record is redacted.
struct Left<'a> {
    batch: &'a Batch,
    plain: &'a [u8],
    /// The end of the part of `plain` that has been copied or removed.
    done: usize,
    records: Vec<u8>,
    is_redacted: bool,
    max_timestamp: Option<i64>,
}

impl<'a> Left<'a> {
    fn new(batch: &'a Batch, plain: &'a [u8]) -> Self {
        Self { batch, plain, done: 0, records: Vec::new(), is_redacted: false, max_timestamp: None }
    }

    /// Processes the next record, which lies at `at`.
    fn take(&mut self, rules: &Rules, record: &Record<'_>, at: Range<usize>) -> Result<(), Unfit> {
        let mut masked = MaskedValue { value: record.value.unwrap_or_default(), copied: 0, begins: None };
        let mut fits = Ok(());
        let fate = rules.judge(record, |field| {
            if fits.is_ok() {
                fits = self.mask_field(&mut masked, field, at.start);
            }
        })?;
        if let (Some(begins), false) = (masked.begins, fate == Fate::Masked(Value::Fields)) {
            // The value turned out not to be JSON, or the record is dropped.
            self.records.truncate(begins);
        } else {
            fits?;
        }
        let (left, value) = match fate {
            Fate::Kept => {
                self.note(record);
                return Ok(());
            }
            Fate::Dropped => {
                self.copy(at.start)?;
                self.redacted(at.end);
                return Ok(());
            }
            Fate::Masked(value) => (*record, value),
            Fate::KeyOnly => (Record { headers: RecordHeaders::default(), ..*record }, Value::Same),
        };
        self.note(&left);
        self.mask(rules, &left, &at, value, masked)?;
        self.redacted(at.end);
        Ok(())
    }

    /// Masks a field: appends the value up to the end of this field, with a mask in place of the field. The
    /// record begins at `start`.
    fn mask_field(
        &mut self,
        masked: &mut MaskedValue<'_>,
        field: Range<usize>,
        start: usize,
    ) -> Result<(), TooLarge> {
        if masked.begins.is_none() {
            self.copy(start)?;
            masked.begins = Some(self.records.len());
        }
        let before = masked.value.get(masked.copied..field.start).unwrap_or_default();
        self.reserve(before.len().saturating_add(JSON_MASK.len()))?;
        append(&mut self.records, before);
        self.records.extend_from_slice(JSON_MASK);
        masked.copied = field.end;
        Ok(())
    }

    fn mask(
        &mut self,
        rules: &Rules,
        record: &Record<'_>,
        at: &Range<usize>,
        value: Value,
        masked: MaskedValue<'_>,
    ) -> Result<(), TooLarge> {
        let header =
            |header| if rules.masks(&header) { RecordHeader { value: Some(MASK), ..header } } else { header };
        let came = record.value.map_or(0, <[u8]>::len);
        let others = at.len().saturating_sub(came).saturating_add(LENGTHS_BYTES_MAX);
        // An upper bound for the growth of the headers. The exact growth is computed only if the bound leaves
        // too little room.
        let most = record.headers.len().saturating_mul(MASK.len());
        let room = BATCH_BYTES_MAX.saturating_sub(self.records.len()).saturating_sub(at.len());
        let growth = if most <= room / 2 { most } else { headers_growth(rules, record) };
        let others = others.saturating_add(growth);
        let written = if let (Value::Fields, Some(begins)) = (value, masked.begins) {
            let rest = masked.value.get(masked.copied..).unwrap_or_default();
            self.reserve(rest.len().saturating_add(others))?;
            append(&mut self.records, rest);
            record.write_around(begins, header, &mut self.records)
        } else {
            self.copy(at.start)?;
            let value = if value == Value::Whole { Some(MASK) } else { record.value };
            self.reserve(value.map_or(0, <[u8]>::len).saturating_add(others))?;
            record.write(value, header, &mut self.records)
        };
        written.map_err(|_| TooLarge)?;
        if self.records.len() > BATCH_BYTES_MAX { Err(TooLarge) } else { Ok(()) }
    }

    /// Copies the part of the records that ends at `end` and has not been processed yet.
    fn copy(&mut self, end: usize) -> Result<(), TooLarge> {
        if self.records.capacity() == 0 {
            self.records.reserve_exact(self.plain.len());
        }
        let kept = self.plain.get(self.done..end).unwrap_or_default();
        self.reserve(kept.len())?;
        append(&mut self.records, kept);
        self.done = end;
        Ok(())
    }

    fn redacted(&mut self, end: usize) {
        self.is_redacted = true;
        self.done = end;
    }

    fn reserve(&mut self, more: usize) -> Result<(), TooLarge> {
        if self.records.capacity().saturating_sub(self.records.len()) >= more {
            return Ok(());
        }
        let bytes_max = BATCH_BYTES_MAX.saturating_add(LENGTHS_BYTES_MAX);
        reserve_within(&mut self.records, more, bytes_max).ok_or(TooLarge)
    }

    fn note(&mut self, record: &Record<'_>) {
        let timestamp = self.batch.header.base_timestamp.saturating_add(record.timestamp_delta);
        self.max_timestamp = self.max_timestamp.max(Some(timestamp));
    }

    fn finish(mut self) -> Result<Redacted, TooLarge> {
        if !self.is_redacted {
            return Ok(Redacted::Untouched);
        }
        self.copy(self.plain.len())?;
        if self.records.len() > BATCH_BYTES_MAX {
            return Err(TooLarge);
        }
        Ok(Redacted::Records { records: self.records, max_timestamp: self.max_timestamp })
    }
}

/// Returns how much longer a record's headers become when they are masked.
fn headers_growth(rules: &Rules, record: &Record<'_>) -> usize {
    let masked = record.headers.filter(|header| rules.masks(header));
    let growth = masked.map(|header| MASK.len().saturating_sub(header.value.map_or(0, <[u8]>::len)));
    growth.fold(0, usize::saturating_add)
}

/// A value that is being masked. It lies at the end of the output; the fields that belong before it are
/// written later.
struct MaskedValue<'a> {
    value: &'a [u8],
    /// The number of bytes of the value that were copied or masked.
    copied: usize,
    /// The value's position in the output. `None` until a field is masked.
    begins: Option<usize>,
}

/// Appends data. Pushing a few bytes is faster than a call that copies them.
fn append(to: &mut Vec<u8>, bytes: &[u8]) {
    if bytes.len() > 16 {
        to.extend_from_slice(bytes);
    } else {
        bytes.iter().for_each(|byte| to.push(*byte));
    }
}

fn refusal((index, batch): (u32, &Batch), record: &Record<'_>, why: Unfit) -> Refusal {
    match why {
        Unfit::TooLarge => too_large(index),
        Unfit::NotJson => {
            let base = batch.header.base_offset;
            let delta = record.offset_delta;
            let expectation = format!(
                "batch {index}: if fields are redacted, a value must be JSON with at most {DEPTH_MAX} \
                 levels, unless the topic has {INVALID_JSON}=mask or, except at a gateway, drop; both lose the whole \
                 value, so mask Avro and Protobuf with schema-registry instead, \
                 baseOffset={base}, offsetDelta={delta}"
            );
            refuse(Reason::Other(INVALID_RECORD), expectation, "value", "not JSON").of_batch(index)
        }
    }
}

/// Creates the refusal of a batch that exceeds [`BATCH_BYTES_MAX`] before or after redaction.
pub(crate) fn too_large(index: u32) -> Refusal {
    let expectation =
        format!("batch {index}: redacted records may inflate to at most {BATCH_BYTES_MAX} bytes");
    let refusal = refuse(Reason::BatchTooLarge, expectation, "length", "more").of_batch(index);
    i64::try_from(BATCH_BYTES_MAX).map_or(refusal.clone(), |max| refusal.expecting(max))
}
