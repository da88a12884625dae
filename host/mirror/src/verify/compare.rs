//! Compares two logs batch by batch. Does not access clusters: the caller provides the next batch of each
//! side.

pub(crate) mod by_records;
mod features;

use by_records::Position;
use bytes::Bytes;
use verbatim_batch::{Header, crc_matches, frames};

use super::compaction::{Compaction, Rules};
use super::digest::Digest;
use super::head::{Head, Stop};
use super::records::{Batch, Inflated, Unreadable};
use super::redaction::{MIXED, Redaction, Rewriting, redacted};
use super::report::{Both, Count, Difference};
use super::words;
use crate::identity::Side;
pub(super) use features::Features;

/// Maximum number of timestamps to be stored for later requests.
const TIMES_MAX: usize = 16;

/// The batches that were compared and can be skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Both,
    Only(Side),
    End,
}

/// Returns the first difference between both sides' batches that neither compaction nor, if the target's
/// topic allows rewriting, a module can explain. Ignores batches after the other side's last one.
pub(crate) fn certain_difference(source: &Bytes, target: &Bytes, may_rewrite: bool) -> Option<Difference> {
    let rules = Rules {
        may_compact: true,
        rewriting: if may_rewrite { Rewriting::Accepted } else { Rewriting::Refused },
        from: i64::MIN,
        records_to: None,
        keys_max: usize::MAX,
        inflate_bytes_max: verbatim_compression::DEFAULT_LIMIT_BYTES,
    };
    let mut sources = heads(source).peekable();
    let mut targets = heads(target).peekable();
    while let (Some(source), Some(target)) = (sources.peek(), targets.peek()) {
        let base = |head: &Head| head.batch.header.base_offset;
        let order = base(source).cmp(&base(target));
        // Compare each pair separately: replicas are compacted independently, so a record that is missing in
        // one batch says nothing about the next one.
        if let Err(Stop::Differs(difference)) = Comparison::new(rules).step(Some(source), Some(target)) {
            return Some(difference);
        }
        let _ = order.is_le().then(|| sources.next());
        let _ = order.is_ge().then(|| targets.next());
    }
    None
}

/// Returns the batches without information about their transactions.
fn heads(batches: &Bytes) -> impl Iterator<Item = Head> {
    frames(batches).filter_map(|frame| {
        let batch = Batch { bytes: batches.slice(frame.range()), header: frame.header()? };
        Some(Head { batch, aborted: false, unstable: false })
    })
}

/// The state of a comparison.
#[derive(Debug)]
pub(super) struct Comparison {
    pub(super) rules: Rules,
    pub(super) position: Position,
    pub(super) compaction: Compaction,
    pub(super) redaction: Redaction,
    pub(super) count: Both<Count>,
    pub(super) digest: Both<Digest>,
    /// The largest timestamps of a few batches: the first one, and then one each time the number of batches
    /// has doubled.
    pub(super) times: Vec<i64>,
    /// The source's largest timestamp.
    pub(super) newest: i64,
    pub(super) features: Both<Features>,
    /// The leader epochs of the last compared batches; -1 if there is none.
    pub(super) last_epochs: Both<i32>,
    /// The first batch whose records only one side lists as aborted.
    pub(super) disputed: Option<Difference>,
}

impl Comparison {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            compaction: Compaction::new(rules),
            redaction: Redaction::default(),
            count: Both::default(),
            digest: Both::default(),
            times: Vec::new(),
            newest: -1,
            features: Both::default(),
            last_epochs: Both { source: -1, target: -1 },
            position: Position::new(rules.from, rules.records_to.unwrap_or(i64::MAX)),
            disputed: None,
        }
    }

    /// Returns true while neither side lacks records.
    pub(super) fn is_whole(&self) -> bool {
        self.compaction.side().is_none()
    }

    /// Compares the next batches; `None` means that a side has ended.
    pub(super) fn step(&mut self, source: Option<&Head>, target: Option<&Head>) -> Result<Step, Stop> {
        let base = |head: &Head| head.batch.header.base_offset;
        let step = match (source, target) {
            _ if self.rules.records_to.is_some() => self.step_records(Both { source, target })?,
            (None, None) => Step::End,
            (Some(s), Some(t)) if base(s) == base(t) => self.same_place(s, t).map(|()| Step::Both)?,
            (Some(s), t) if t.is_none_or(|t| base(s) < base(t)) => self.one_sided(Side::Target, s, t)?,
            (s, Some(t)) => self.one_sided(Side::Source, t, s)?,
            // The guards above exclude all other cases.
            (Some(s), None) => self.one_sided(Side::Target, s, None)?,
        };
        if self.redaction.batches > 0 && !self.is_whole() {
            return Err(Stop::Undecided(MIXED.to_owned()));
        }
        Ok(step)
    }

    fn same_place(&mut self, source: &Head, target: &Head) -> Result<(), Stop> {
        if (source.aborted, source.unstable) != (target.aborted, target.unstable) {
            self.note_dispute(source, target);
            return self.same_place(&source.informed_by(target), &target.informed_by(source));
        }
        if source.batch.bytes == target.batch.bytes {
            self.equal(source, target)?;
        } else {
            let complete = |stop| with_headers(stop, Some(source), Some(target));
            self.unequal(source, target).map_err(complete)?;
        }
        let were_equal = self.digest.source == self.digest.target;
        self.passed(Side::Source, source);
        if were_equal && source.batch.bytes == target.batch.bytes {
            self.count(Side::Target, target);
            self.digest.target = self.digest.source;
        } else {
            self.passed(Side::Target, target);
        }
        Ok(())
    }

    fn note_dispute(&mut self, source: &Head, target: &Head) {
        if [source, target].iter().all(|head| !head.unstable && head.batch.header.record_count > 0) {
            let side = if source.aborted { Side::Source } else { Side::Target };
            let Header { base_offset, producer_id, .. } = source.batch.header;
            let what = format!(
                "only the {side} lists an aborted transaction of producer {producer_id} at offset {base_offset}"
            );
            self.disputed.get_or_insert(Difference::new(base_offset, what));
        }
    }

    fn equal(&mut self, source: &Head, target: &Head) -> Result<(), Stop> {
        let header = &source.batch.header;
        if !crc_matches(&source.batch.bytes) {
            let what = "both sides have the same damaged batch: its checksum is incorrect";
            let damaged = Stop::Differs(Difference::new(header.base_offset, what));
            return Err(with_headers(damaged, Some(source), Some(target)));
        }
        self.compaction.supersede(source)?;
        self.done_with(header);
        Ok(())
    }

    /// Compares different batches: the target's may be redacted, or one may be the compacted form of the
    /// other.
    fn unequal(&mut self, source: &Head, target: &Head) -> Result<(), Stop> {
        let is_accepted = match self.rules.rewriting {
            Rewriting::Refused => return self.compaction.rewritten(source, target),
            Rewriting::Allowed => false,
            Rewriting::Accepted => true,
        };
        match redacted(&source.batch, &target.batch, self.rules.inflate_bytes_max) {
            Ok(redacted) if is_accepted => {
                self.redaction.add(redacted.count);
                self.done_with(&source.batch.header);
                Ok(())
            }
            Ok(redacted) => Err(Stop::Differs(redacted.not_accepted())),
            Err(why @ Stop::Undecided(_)) if is_accepted => Err(why),
            Err(why) => self.compaction.rewritten(source, target).map_err(|stop| match stop {
                // Compaction cannot explain it, so report the difference that a module cannot explain either.
                // Differences that a module can explain are accepted.
                Stop::Differs(_) if is_accepted => why,
                stop => stop,
            }),
        }
    }

    /// Updates the state after a batch that both sides have.
    fn done_with(&mut self, header: &Header) {
        self.compaction.holds(Side::Source, header);
        self.compaction.holds(Side::Target, header);
        self.last_epochs = Both { source: header.leader_epoch, target: header.leader_epoch };
    }

    /// Handles a batch without a counterpart on the side `lacks`, whose next batch is `next`.
    fn one_sided(&mut self, lacks: Side, head: &Head, next: Option<&Head>) -> Result<Step, Stop> {
        let (source, target) = if lacks == Side::Target { (Some(head), next) } else { (next, Some(head)) };
        let complete = |stop| with_headers(stop, source, target);
        if let Some(next) = next
            && next.batch.header.base_offset <= head.batch.last()
        {
            return Err(complete(Stop::Differs(words::lacking(lacks, &head.batch, Some(&next.batch)))));
        }
        self.compaction.whole_missing(lacks, head, next).map_err(complete)?;
        self.passed(lacks.other(), head);
        Ok(Step::Only(lacks.other()))
    }

    fn passed(&mut self, side: Side, head: &Head) {
        self.count(side, head);
        self.digest.of_mut(side).add(&head.batch.bytes);
    }

    pub(super) fn count(&mut self, side: Side, head: &Head) {
        let count = self.count.of_mut(side);
        let header = &head.batch.header;
        count.add(header, head.batch.bytes.len());
        self.features.of_mut(side).add(header);
        if side == Side::Source {
            self.newest = self.newest.max(header.max_timestamp);
        }
        if side == Side::Source && count.batches.is_power_of_two() {
            if self.times.len() == TIMES_MAX {
                self.times.remove(1);
            }
            self.times.push(header.max_timestamp);
        }
    }

    /// Decompresses a batch's records within the size limit.
    pub(super) fn inflate(&self, batch: &Batch) -> Result<Inflated, Unreadable> {
        batch.inflated(self.rules.inflate_bytes_max)
    }

    /// Restarts the comparison at an offset, because a side no longer has the data below it.
    pub(super) fn restart(&mut self, from: i64) {
        *self = Self::new(Rules { from, ..self.rules });
    }
}

pub(super) fn with_headers(stop: Stop, source: Option<&Head>, target: Option<&Head>) -> Stop {
    match stop {
        Stop::Differs(difference) => {
            let batch = |head: Option<&Head>| head.map(|head| head.batch.clone());
            let source = batch(source);
            let target = batch(target);
            Stop::Differs(words::beside(difference, source.as_ref(), target.as_ref()))
        }
        undecided @ Stop::Undecided(_) => undecided,
    }
}
