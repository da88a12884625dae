//! Compares two logs record by record, as a consumer reads them at `read_committed`. Their batches may differ.
//!
//! The target may lack aborted records and markers. Each record that it has, even an aborted one, must be the source's.

use verbatim_batch::Header;

use super::{Comparison, Step, with_headers};
use crate::committed::FILLER;
use crate::identity::Side;
use crate::verify::head::{Head, Stop};
use crate::verify::records::{Inflated, Pair, Placed, differing, pairs};
use crate::verify::redaction::{Rewriting, not_accepted};
use crate::verify::report::{Both, Difference};
use crate::verify::words;

/// The position of a comparison within the current batches.
#[derive(Debug, Default)]
pub(in crate::verify) struct Position {
    /// The records below this offset are compared, or not relevant.
    pub(in crate::verify) at: i64,
    /// The offset after the last relevant one.
    pub(in crate::verify) to: i64,
    open: Both<Option<Open>>,
    /// The first offset at which the target has a filler.
    pub(in crate::verify) filler: Option<i64>,
    /// Below this offset, the target was the origin of the source, and may have aborted records that were never copied.
    pub(in crate::verify) continued_at: i64,
}

/// A batch of which a part is compared.
#[derive(Debug, Default)]
struct Open {
    /// `None` for a marker.
    rest: Option<Inflated>,
    /// True if the other side has any of its records, and if compaction has removed any there.
    is_matched: bool,
    is_missed: bool,
    is_redacted: bool,
}

impl Position {
    pub(in crate::verify) fn new(at: i64, to: i64) -> Self {
        Self { at, to, ..Self::default() }
    }

    fn open(&mut self, side: Side) -> &mut Open {
        self.open.of_mut(side).get_or_insert_default()
    }
}

impl Comparison {
    /// Compares the records up to the end of the batch that ends first.
    pub(in crate::verify) fn step_records(&mut self, heads: Both<Option<&Head>>) -> Result<Step, Stop> {
        let end_of = |head: &Head| head.batch.last().saturating_add(1);
        let Some(end) = [heads.source, heads.target].into_iter().flatten().map(end_of).min() else {
            return Ok(Step::End);
        };
        let source = self.take(Side::Source, heads.source, end)?;
        let target = self.take(Side::Target, heads.target, end)?;
        let relevant = self.position.at..self.position.to;
        for pair in pairs(&source, &target).filter(|pair| relevant.contains(&pair.offset())) {
            self.judge(heads, &pair).map_err(|stop| with_headers(stop, heads.source, heads.target))?;
        }
        self.position.at = self.position.at.max(end);
        let ended = |side| heads.of(side).filter(|head| end_of(head) == end);
        for side in [Side::Source, Side::Target] {
            ended(side).inspect(|head| self.close(side, head));
        }
        Ok(match (ended(Side::Source), ended(Side::Target)) {
            (Some(_), Some(_)) => Step::Both,
            (Some(_), None) => Step::Only(Side::Source),
            (None, _) => Step::Only(Side::Target),
        })
    }

    /// Removes the records below `end` from the current batch of a side.
    fn take(&mut self, side: Side, head: Option<&Head>, end: i64) -> Result<Inflated, Stop> {
        let Some(Head { batch, .. }) = head else { return Ok(Inflated::none()) };
        *self.last_epochs.of_mut(side) = batch.header.leader_epoch;
        if self.position.open.of(side).is_none() && !batch.header.attributes.is_control() {
            self.position.open(side).rest = Some(self.inflate(batch)?);
        }
        Ok(self.position.open(side).rest.as_mut().map_or_else(Inflated::none, |rest| rest.split_below(end)))
    }

    fn close(&mut self, side: Side, head: &Head) {
        self.count(side, head);
        let Open { is_matched, is_missed, is_redacted, .. } =
            self.position.open.of_mut(side).take().unwrap_or_default();
        if is_missed && !is_matched {
            self.compaction.batch_missing(side.other());
        }
        self.redaction.batches = self.redaction.batches.saturating_add(is_redacted.into());
    }

    fn judge(&mut self, heads: Both<Option<&Head>>, pair: &Pair<'_>) -> Result<(), Stop> {
        match (pair, heads.source, heads.target) {
            // Aborted records are not copied, so their offsets are gaps too.
            (Pair::Both(_, t), Some(source), Some(target))
                if source.aborted && self.rules.may_compact && is_filler(t) =>
            {
                self.only_at_target(None, target, t)
            }
            (Pair::Both(s, t), Some(source), Some(target)) => self.both((source, s), (target, t)),
            (Pair::Left(s), Some(source), _) if !source.aborted => self.only_at_source(source, s),
            (Pair::Right(t), source, Some(target)) => self.only_at_target(source, target, t),
            _ => Ok(()),
        }
    }

    fn both(
        &mut self,
        (source, s): (&Head, &Placed<'_>),
        (target, t): (&Head, &Placed<'_>),
    ) -> Result<(), Stop> {
        let offset = s.offset;
        if source.aborted != target.aborted {
            let side = if source.aborted { Side::Source } else { Side::Target };
            return Err(differs(
                offset,
                format!("the record at offset {offset} is aborted only at the {side}"),
            ));
        }
        self.position.open(Side::Source).is_matched = true;
        self.position.open(Side::Target).is_matched = true;
        // No consumer sees the attributes of a record.
        match differing(s, t).as_slice() {
            [] | ["attributes"] => self.compaction.present(source, s),
            fields if self.rules.rewriting == Rewriting::Refused || fields.contains(&"timestamp") => {
                return Err(Stop::Differs(words::unequal_records(s, t)));
            }
            _ => {
                self.redacted(|| words::unequal_records(s, t))?;
                self.redaction.records_changed = self.redaction.records_changed.saturating_add(1);
            }
        }
        Ok(())
    }

    fn only_at_source(&mut self, source: &Head, record: &Placed<'_>) -> Result<(), Stop> {
        let offset = record.offset;
        let lacking = || Difference::new(offset, format!("the target lacks the record at offset {offset}"));
        if self.rules.may_compact && self.rules.rewriting != Rewriting::Accepted {
            return self.cleaned(Side::Target, source, record);
        } else if self.rules.rewriting == Rewriting::Refused {
            return Err(Stop::Differs(lacking()));
        }
        self.redacted(lacking)?;
        self.redaction.records_dropped = self.redaction.records_dropped.saturating_add(1);
        Ok(())
    }

    fn only_at_target(
        &mut self,
        source: Option<&Head>,
        target: &Head,
        record: &Placed<'_>,
    ) -> Result<(), Stop> {
        let offset = record.offset;
        if self.rules.may_compact && is_filler(record) {
            self.position.filler.get_or_insert(offset);
            return Ok(());
        }
        if target.aborted && offset < self.position.continued_at {
            return Ok(());
        }
        let is_marker = |header: &Header| header.attributes.is_control() && header.base_offset <= offset;
        let what = || {
            let kind = if target.aborted { "an aborted record" } else { "a record" };
            format!("the target has {kind} at offset {offset}, which the source does not have")
        };
        if !self.rules.may_compact || source.is_some_and(|head| is_marker(&head.batch.header)) {
            return Err(differs(offset, what()));
        }
        // The cleaner removes these without leaving a later record that proves it.
        if target.aborted || record.record.key.is_none() {
            return Err(Stop::Undecided(format!(
                "{}; it is unknown whether compaction has removed it there",
                what()
            )));
        }
        self.cleaned(Side::Source, target, record)
    }

    fn cleaned(&mut self, lacks: Side, head: &Head, record: &Placed<'_>) -> Result<(), Stop> {
        self.position.open(lacks.other()).is_missed = true;
        self.compaction.missing(lacks, head, record)
    }

    /// Accepts a difference that a module may have made, if the options do.
    fn redacted(&mut self, difference: impl FnOnce() -> Difference) -> Result<(), Stop> {
        if self.rules.rewriting != Rewriting::Accepted {
            return Err(Stop::Differs(not_accepted(difference())));
        }
        self.position.open(Side::Source).is_redacted = true;
        Ok(())
    }
}

fn is_filler(Placed { record, .. }: &Placed<'_>) -> bool {
    record.value.is_none() && record.headers.map(|header| header.key).eq([FILLER])
}

fn differs(offset: i64, what: String) -> Stop {
    Stop::Differs(Difference::new(offset, what))
}
