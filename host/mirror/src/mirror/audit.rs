//! Compares the records of a direct copy with those of its source, before the copy is continued.

use std::collections::BTreeSet;
use std::ops::Range;

use verbatim_batch::assemble;
use verbatim_client::cluster::{At, Cluster, Partition};

use super::partition_error::{FatalError, PartitionError, Side};
use super::peek::offset;
use crate::committed::{self, Batch, Cursor, Scan, Visible};
use crate::direct::{Admission, Refusal, Remote};
use crate::requests::PartitionAt;

/// Both partitions, and the differences that they may have.
pub(super) struct Audit<'a> {
    pub(super) source: PartitionAt<'a>,
    pub(super) copy: PartitionAt<'a>,
    /// The offsets that the source has below its last stable offset.
    pub(super) stable: Range<i64>,
    pub(super) is_compacted: bool,
    /// The module that may have changed or dropped records.
    pub(super) rewriting: Option<(&'a dyn Admission, Remote)>,
    /// The producer id of all records, if the mirror has written them.
    pub(super) producer: Option<i64>,
}

/// The facts about the compared part of a copy.
#[derive(Debug, Default)]
pub(super) struct Audited {
    /// The first difference, at which the comparison has ended.
    pub(super) difference: Option<(i64, String)>,
    /// True if both sides have a record at the same offset, and it is the same.
    pub(super) has_match: bool,
    pub(super) last_match: Option<i64>,
    /// The offsets of the first and the last record of the source that the copy has.
    pub(super) first_record: Option<i64>,
    pub(super) last_record: Option<i64>,
    pub(super) last_filler: Option<i64>,
    /// The largest timestamp of the first batch.
    pub(super) first_ms: Option<i64>,
    /// The producer epoch of the last batch, and the sequence number after it.
    pub(super) sequence: Option<(i16, i32)>,
    /// The epoch of the producer's last marker.
    pub(super) marker_epoch: Option<i16>,
}

/// The entries of one side, in the order of their offsets.
struct Entries<'a> {
    side: Side,
    partition: &'a Partition,
    scan: Scan<'a>,
    range: Range<i64>,
    open: Option<(Batch, Cursor)>,
    /// The offsets in the open batch that the module keeps, once it was asked.
    kept: Option<BTreeSet<i64>>,
    /// Records below this offset are not returned.
    from: i64,
}

enum Entry {
    Record(Visible),
    /// The beginning of a batch.
    Batch(Batch),
}

impl Audit<'_> {
    /// Compares a range of offsets that the copy has.
    pub(super) async fn compare(&self, range: Range<i64>) -> Result<Audited, PartitionError> {
        let common = range.start.max(self.stable.start)..range.end.min(self.stable.end);
        let mut ours = Entries::new(Side::Target, self.copy, range, common.start);
        let mut theirs = Entries::new(Side::Source, self.source, common.clone(), common.start);
        let mut found = Audited::default();
        let mut next = theirs.record().await?;
        loop {
            let entry = ours.next().await?;
            let (reached, is_taken) = match &entry {
                Some(Entry::Record(record)) => (record.offset, false),
                Some(Entry::Batch(batch)) if batch.is_visible => (batch.header.base_offset, false),
                Some(Entry::Batch(batch)) => (batch.end(), batch.header.record_count > 0),
                None => (i64::MAX, false),
            };
            let begins =
                if let Some(Entry::Batch(batch)) = &entry { batch.header.base_offset } else { reached };
            while let Some(lacking) = next.take_if(|next| next.offset < reached) {
                let may_be_cleaned = self.is_compacted && !(is_taken && lacking.offset >= begins);
                if !may_be_cleaned && !self.is_dropped(&mut theirs, lacking.offset).await? {
                    let text = format!(
                        "the source has a record at offset {}, which the copy has used up",
                        lacking.offset
                    );
                    return Ok(Audited { difference: Some((lacking.offset, text)), ..found });
                }
                next = theirs.record().await?;
            }
            let difference = match entry {
                None => return Ok(found),
                Some(Entry::Batch(batch)) => self.check_batch(&batch, &mut found),
                Some(Entry::Record(record)) => {
                    let same = next.take_if(|next| next.offset == record.offset);
                    if same.is_some() {
                        next = theirs.record().await?;
                    }
                    self.check_record(&record, same.as_ref(), &mut found)
                }
            };
            if let Some(text) = difference {
                return Ok(Audited { difference: Some((begins, text)), ..found });
            }
        }
    }

    /// Passes on the records in a range of the copy that the source does not have at their offsets.
    pub(super) async fn only_in_copy(
        &self,
        range: Range<i64>,
        each: &mut (dyn FnMut(Visible) -> Result<(), String> + Send),
    ) -> Result<(), PartitionError> {
        let common = range.start.max(self.stable.start)..range.end.min(self.stable.end);
        let mut theirs = Entries::new(Side::Source, self.source, common.clone(), common.start);
        let mut ours = Entries::new(Side::Target, self.copy, range.clone(), range.start);
        let mut next = theirs.record().await?;
        while let Some(record) = ours.record().await? {
            while next.as_ref().is_some_and(|next| next.offset < record.offset) {
                next = theirs.record().await?;
            }
            let is_same = |next: &Visible| {
                (next.offset, next.timestamp) == (record.offset, record.timestamp)
                    && next.has_contents_of(&record)
            };
            if !next.as_ref().is_some_and(is_same) {
                each(record).map_err(|reason| PartitionError::Fatal(FatalError::failed(reason)))?;
            }
        }
        Ok(())
    }

    fn check_batch(&self, Batch { header, .. }: &Batch, found: &mut Audited) -> Option<String> {
        found.first_ms.get_or_insert(header.max_timestamp);
        if header.attributes.is_control() {
            if self.producer == Some(header.producer_id) {
                found.marker_epoch = Some(header.producer_epoch);
            }
            return None;
        } else if self.producer.is_some_and(|producer| producer != header.producer_id) {
            let who = if header.has_producer() {
                format!(" with producer id {}", header.producer_id)
            } else {
                String::new()
            };
            return Some(format!(
                "another client{who} has written to the copy at offset {}",
                header.base_offset
            ));
        }
        found.sequence = Some((header.producer_epoch, header.last_sequence().checked_add(1).unwrap_or(0)));
        None
    }

    fn check_record(&self, ours: &Visible, theirs: Option<&Visible>, found: &mut Audited) -> Option<String> {
        let offset = ours.offset;
        match theirs {
            Some(theirs)
                if ours.timestamp == theirs.timestamp
                    && (self.rewriting.is_some() || ours.has_contents_of(theirs)) =>
            {
                found.last_match = Some(offset);
                found.has_match = true;
            }
            Some(_) => return Some(format!("source and copy have different records at offset {offset}")),
            None if self.is_compacted && offset < self.stable.end && ours.is_filler() => {
                found.last_filler = Some(offset);
                return None;
            }
            None if self.is_compacted && offset < self.stable.end => {}
            None => {
                return Some(format!(
                    "the copy has a record at offset {offset}, which the source does not have"
                ));
            }
        }
        found.first_record.get_or_insert(offset);
        found.last_record = Some(offset);
        None
    }

    /// Returns true if the module drops the record at this offset, which is in the current batch of `theirs`.
    async fn is_dropped(&self, theirs: &mut Entries<'_>, offset: i64) -> Result<bool, PartitionError> {
        let (Some((admission, remote)), Some((batch, _))) = (&self.rewriting, &theirs.open) else {
            return Ok(false);
        };
        if theirs.kept.is_none() {
            let whole =
                assemble(&batch.header, &batch.payload).map_err(|error| unreadable(error.to_string()))?;
            let remote = Remote { end: batch.header.base_offset, ..remote.clone() };
            let mut kept = BTreeSet::new();
            for judged in committed::batches(&admission.judge(&remote, whole.into()).await?, &[]) {
                for record in judged.records().map_err(unreadable)? {
                    kept.insert(record.map_err(unreadable)?.offset);
                }
            }
            theirs.kept = Some(kept);
        }
        Ok(theirs.kept.as_ref().is_some_and(|kept| !kept.contains(&offset)))
    }
}

impl<'a> Entries<'a> {
    fn new(
        side: Side,
        PartitionAt { cluster, partition }: PartitionAt<'a>,
        range: Range<i64>,
        from: i64,
    ) -> Self {
        Self {
            side,
            partition,
            scan: Scan::new(cluster, partition, range.clone()),
            range,
            open: None,
            kept: None,
            from,
        }
    }

    async fn next(&mut self) -> Result<Option<Entry>, PartitionError> {
        while let Some(record) = self.open.as_mut().and_then(|(_, records)| records.next()) {
            let record = record.map_err(unreadable)?;
            if (self.from..self.range.end).contains(&record.offset) {
                return Ok(Some(Entry::Record(record)));
            }
        }
        let next = self
            .scan
            .next()
            .await
            .map_err(|stop| PartitionError::of_stop(self.side, self.partition, stop))?;
        let Some(batch) = next else { return Ok(None) };
        self.kept = None;
        self.open = (batch.end() > self.from)
            .then(|| batch.records())
            .transpose()
            .map_err(unreadable)?
            .map(|records| (batch.clone(), records));
        Ok(Some(Entry::Batch(batch)))
    }

    async fn record(&mut self) -> Result<Option<Visible>, PartitionError> {
        loop {
            match self.next().await? {
                Some(Entry::Record(record)) => return Ok(Some(record)),
                Some(Entry::Batch(_)) => {}
                None => return Ok(None),
            }
        }
    }
}

/// Returns the offsets of a log below its last stable offset.
pub(super) async fn stable(
    side: Side,
    cluster: &Cluster,
    partition: &Partition,
) -> Result<Range<i64>, PartitionError> {
    let start = offset(side, cluster, partition, At::Earliest).await?;
    let end = cluster
        .list_offset(partition, At::Latest, true)
        .await
        .map_err(|error| PartitionError::of_cluster(side, &error))?;
    let end = end.ok_or_else(|| PartitionError::retriable(format!("{partition}: no last stable offset")))?;
    Ok(start..end.offset.max(start))
}

/// Describes records that cannot be decoded.
pub(super) fn unreadable(reason: String) -> PartitionError {
    PartitionError::Fatal(FatalError::failed(format!("records cannot be read: {reason}")))
}

impl From<Refusal> for PartitionError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Final(reason) => Self::Fatal(FatalError::failed(reason)),
            Refusal::Temporary(reason) => Self::Retriable(reason.into()),
        }
    }
}
