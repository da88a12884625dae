//! The rule for following a source that truncated its log (R31).

use verbatim_contract::{Callbacks, CutPreview, Reason, Refusal};

use crate::base_state::{BaseState, epoch_left};
use crate::case::Case;
use crate::{refuse, stored};

/// Returns the state that the requested truncation would leave. `None` if the tag requests none.
pub(crate) fn preview(case: &Case<'_>, log: &mut dyn Callbacks) -> Option<CutPreview> {
    case.request.truncate_to.map(|target| log.cut(target))
}

/// Returns true if the truncation would remove entries older than the source's epoch, which means that it has
/// not been done yet.
pub(crate) fn is_pending(case: &Case<'_>, cut: &CutPreview) -> bool {
    cut.highest_epoch_cut.is_some_and(|highest| highest < case.request.source_epoch)
}

/// Returns true if no request with the source's epoch has been applied yet, so that this one is no
/// repetition.
pub(crate) fn is_new(case: &Case<'_>) -> bool {
    case.request.source_epoch > case.position.shown_epoch
}

/// Returns true if the log already is in the state that a request without batches asks for: it has that end
/// and latest entry, and stores nothing that the truncation would remove.
pub(crate) fn is_done(case: &Case<'_>, cut: &CutPreview, log: &mut dyn Callbacks) -> bool {
    let position = case.position;
    let target = case.declared_end();
    let left = epoch_left(cut);
    let declared = case.entries.last().map_or(-1, |entry| entry.epoch);
    case.request.end_to.unwrap_or(target) == position.end
        && stored::epoch_before_matches(case, left)
        && position.last_entry.map_or(-1, |last| last.epoch) == declared.max(left)
        && holds_no_batch(case, cut, log)
}

/// Returns true if nothing is stored at or above the truncation's target. Entries without data hide the
/// entries below them, but a log with the source's latest entry also has the source's batches below it.
fn holds_no_batch(case: &Case<'_>, cut: &CutPreview, log: &mut dyn Callbacks) -> bool {
    let end = case.position.end;
    let target = case.declared_end();
    if target == end || cut.highest_epoch_cut.is_none() {
        return true;
    }
    let above = case.position.last_entry.map_or(target, |last| last.start.saturating_add(1).max(target));
    !is_new(case) && (above >= end || changes_nothing(log.cut(above)))
}

/// Returns true if a truncation would remove nothing and would not split a batch.
fn changes_nothing(cut: CutPreview) -> bool {
    cut.at_boundary && cut.highest_epoch_cut.is_none()
}

/// Checks R31 and returns the resulting state of the log. Refuses the truncation if the topic's policy is
/// `refuse` (44). Requires a source epoch above every removed one, and a target that is not below the log
/// start and lies between stored batches (87).
pub(crate) fn base_state(case: &Case<'_>, cut: Option<CutPreview>) -> Result<BaseState, Refusal> {
    let (Some(target), Some(cut)) = (case.request.truncate_to, cut) else {
        return Ok(BaseState::of(case.position));
    };
    if !case.policy.rewind_truncate {
        return Err(refuse::request(
            Reason::RewindRefused,
            None,
            format_args!(
                "the source was truncated, and the topic's policy forbids following it, \
                 produce.at.offset.rewind=`refuse`, truncate to=`{target}`"
            ),
        ));
    }
    let source_epoch = case.request.source_epoch;
    if let Some(highest) = cut.highest_epoch_cut.filter(|highest| *highest >= source_epoch) {
        return Err(refuse::request(
            Reason::RewindInvalid,
            i64::from(highest).saturating_add(1),
            format_args!(
                "the source's epoch must be above epoch {highest}, which would be removed, source \
                 epoch=`{source_epoch}`"
            ),
        ));
    }
    let start = case.position.start;
    if target < start {
        return Err(refuse::request(
            Reason::RewindInvalid,
            start,
            format_args!("the log cannot be truncated below its start {start}, truncate to=`{target}`"),
        ));
    }
    if target > case.position.end || !cut.at_boundary {
        return Err(refuse::request(
            Reason::RewindInvalid,
            None,
            format_args!(
                "the log ends at {} and can be truncated only between stored batches, truncate to=`{target}`",
                case.position.end
            ),
        ));
    }
    Ok(BaseState::after_cut(target, &cut))
}
