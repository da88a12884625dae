//! Rules about the batches of a request that are already stored, and about the position of the others (R19 to
//! R26b).

use verbatim_contract::{Callbacks, Comparison, CutPreview, Reason, Refusal};

use crate::base_state::BaseState;
use crate::case::Case;
use crate::{refuse, rewind, tag};

/// The part of a request that has been applied before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    /// The whole request (R21, R26b).
    Everything,
    /// This number of batches at the front, which end at the log end (R21). Their bytes prove that writer and
    /// log agree up to there. 0 if none.
    LeadingRun(usize),
}

/// Checks R24: the batches of a request follow each other (87).
pub(crate) fn no_overlap_in_request(case: &Case<'_>) -> Result<(), Refusal> {
    let mut least = 0;
    for (index, batch) in case.numbered() {
        let base = batch.header.base_offset;
        if base < least {
            return Err(refuse::batch(
                Reason::OverlapInRequest,
                index,
                least,
                format_args!(
                    "the batch must begin at {least} or later, after the previous batch, baseOffset=`{base}`"
                ),
            ));
        }
        least = batch.header.next_offset().unwrap_or(i64::MAX);
    }
    Ok(())
}

/// Determines how much of the request the log already holds (R21, R26b).
pub(crate) fn look_up(case: &Case<'_>, cut: Option<&CutPreview>, log: &mut dyn Callbacks) -> Stored {
    let end = case.position.end;
    let is_same = |index, base| base < end && log.compare(index, base) == Comparison::Same;
    let run = count_while(case, is_same);
    let whole = run == case.batches.len();
    // This check precedes the truncation: repeating an old request must not remove data that was written
    // after it.
    if whole && is_reached(case, cut, log) && tag::entries_are_held(case, log) {
        return Stored::Everything;
    }
    // Batches that a truncation will remove do not count as stored, whatever their bytes are.
    if cut.is_some_and(|cut| rewind::is_pending(case, cut)) {
        return Stored::LeadingRun(0);
    }
    let run_end = run.checked_sub(1).and_then(|last| case.batches.get(last)?.header.next_offset());
    let goes_on = run_end == Some(end) && (cut.is_none() || lies_behind_cut(case));
    Stored::LeadingRun(if goes_on { run } else { 0 })
}

/// Returns true if the log has reached the state that the request asks for. All batches of the request are
/// stored. A request without batches must ask for an end (R26b) or for a truncation that has left the log in
/// exactly this state.
fn is_reached(case: &Case<'_>, cut: Option<&CutPreview>, log: &mut dyn Callbacks) -> bool {
    let end_to = case.request.end_to;
    match cut {
        Some(cut) if case.batches.is_empty() => rewind::is_done(case, cut, log),
        Some(_) if rewind::is_new(case) || !lies_behind_cut(case) => false,
        _ => end_to.map_or(!case.batches.is_empty(), |end_to| end_to <= case.position.end),
    }
}

fn lies_behind_cut(case: &Case<'_>) -> bool {
    case.batches.first().is_none_or(|first| first.header.base_offset >= case.declared_end())
}

/// Checks R22: the log ends at the expected offset, under the epoch that the source has there (1).
pub(crate) fn position_matches(case: &Case<'_>, base_state: &BaseState) -> Result<(), Refusal> {
    let end = case.position.end;
    let expected_end = case.request.expected_end;
    if expected_end != end {
        return Err(refuse::request(
            Reason::PositionMismatch,
            end,
            format_args!("the log ends at {end}, expected end=`{expected_end}`"),
        ));
    }
    let before = base_state.epoch_before;
    let declared = case.request.epoch_before;
    if !epoch_before_matches(case, before) {
        return Err(refuse::request(
            Reason::PositionMismatch,
            end,
            format_args!(
                "the log has leader epoch {before} below offset {}, epoch before=`{declared}`",
                base_state.end
            ),
        ));
    }
    Ok(())
}

/// Checks R22: the source's epoch below N matches this log's. If the source has no data below N any more,
/// there is nothing to compare.
pub(crate) fn epoch_before_matches(case: &Case<'_>, ours: i32) -> bool {
    let declared = case.request.epoch_before;
    declared == ours || (declared == -1 && case.declared_end() <= case.request.source_start)
}

/// Checks R23: nothing else is stored at the batches' offsets (87). Also applies R25: an empty log can
/// restart below its end if the first batch reaches the end.
pub(crate) fn not_diverged(
    case: &Case<'_>,
    base_state: &BaseState,
    log: &mut dyn Callbacks,
) -> Result<(), Refusal> {
    let mut same_until = None;
    for (index, batch) in case.numbered().take_while(|(_, batch)| batch.header.base_offset < base_state.end) {
        let base = batch.header.base_offset;
        let next = batch.header.next_offset().unwrap_or(i64::MAX);
        if restart(case, base_state).is_some() {
            return Ok(());
        }
        let first = match log.compare(index, base) {
            Comparison::Same => {
                same_until = Some((index, base, next));
                continue;
            }
            Comparison::Absent => base,
            Comparison::Differs(first) | Comparison::Overlaps(first) => first,
        };
        return Err(diverged(index, first, base, base_state));
    }
    // The leading batches are stored, but the log continues with a hole or with batches that the request does
    // not hold.
    same_until.map_or(Ok(()), |(index, base, next)| Err(diverged(index, next, base, base_state)))
}

/// Returns the offset at which an empty log restarts below its end (R25). Requires that the first batch
/// reaches the end.
pub(crate) fn restart(case: &Case<'_>, base_state: &BaseState) -> Option<i64> {
    let first = &case.batches.first()?.header;
    let reaches = first.next_offset().is_some_and(|next| next > base_state.end);
    let is_empty = case.position.start == base_state.end;
    (is_empty && reaches && first.base_offset < base_state.end).then_some(first.base_offset)
}

fn diverged(index: u32, first: i64, base: i64, base_state: &BaseState) -> Refusal {
    refuse::batch(
        Reason::Diverged,
        index,
        first,
        format_args!(
            "diverged: the log ends at {} and differs from offset {first} on, baseOffset=`{base}`",
            base_state.end
        ),
    )
}

/// Returns the number of batches at the front that satisfy `is_so` (called with index and base offset).
fn count_while(case: &Case<'_>, mut is_so: impl FnMut(u32, i64) -> bool) -> usize {
    case.numbered().take_while(|(index, batch)| is_so(*index, batch.header.base_offset)).count()
}
