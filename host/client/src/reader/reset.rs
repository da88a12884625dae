//! The reset policies: decisions about a position that a log no longer contains. Sends no requests.

use super::trail::Truncation;
use super::{Position, Reset};
use crate::exact_producer::EpochEnd;

/// The reason why a position is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The log was truncated below the position.
    Truncated(Truncation),
    /// The position is below the log start offset.
    BelowStart(Bounds),
    /// The position is above the end of the log.
    AboveEnd(Bounds),
}

/// The range of a log's offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Bounds {
    /// The log start offset.
    pub(super) start: i64,
    /// The high watermark.
    pub(super) end: i64,
}

/// The reaction to an invalid position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    /// Report an error and stop.
    Fail,
    /// Seek to the log start offset.
    Start,
    /// Seek to the end of the log.
    End,
    /// Seek to the last common offset.
    GoBack(EpochEnd),
    /// Seek to the first offset of a later epoch, after the end of this one.
    GoOn(EpochEnd),
}

impl Reset {
    /// Returns this policy's reaction to a fault.
    pub(super) fn remedy(self, fault: Fault) -> Remedy {
        let first = match fault {
            Fault::Truncated(truncation) => truncation.first,
            Fault::BelowStart(_) | Fault::AboveEnd(_) => None,
        };
        match (self, first, fault) {
            (Self::None, ..) => Remedy::Fail,
            (_, Some(first), _) => Remedy::GoBack(first),
            (Self::Earliest, None, _) | (Self::Closest, None, Fault::BelowStart(_)) => Remedy::Start,
            (Self::Latest, None, _) | (Self::Closest, None, Fault::AboveEnd(_)) => Remedy::End,
            (Self::Closest, None, Fault::Truncated(Truncation { next_larger, .. })) => {
                next_larger.map_or(Remedy::End, Remedy::GoOn)
            }
        }
    }
}

/// The result of seeking to the nearest position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Nearest {
    /// The position itself: its leader epoch still matches.
    Same,
    /// The log start offset.
    Start,
    /// The end of the log.
    End,
    /// The first offset of the next larger epoch, after the end of this one.
    GoOn(EpochEnd),
}

/// Determines the nearest position from the log start offset and the leader's response to OffsetForLeaderEpoch
/// for the position's epoch. A position without an epoch always matches.
pub(super) fn nearest(position: Position, log_start: i64, response: Option<EpochEnd>) -> Nearest {
    let nearest = match (position.leader_epoch, response) {
        (Some(epoch), Some(response)) if response.epoch < 0 || response.end < 0 || response.epoch > epoch => {
            Nearest::End
        }
        (Some(epoch), Some(response)) if response.epoch < epoch || response.end < position.offset => {
            Nearest::GoOn(response)
        }
        _ => Nearest::Same,
    };
    let offset = match nearest {
        Nearest::Same => position.offset,
        Nearest::GoOn(response) => response.end,
        Nearest::Start | Nearest::End => return nearest,
    };
    if offset < log_start { Nearest::Start } else { nearest }
}

/// Classifies an offset that a leader refused as out of range. Returns `None` if the log contains the offset
/// by now.
pub(super) fn out_of_range(offset: i64, log: Bounds) -> Option<Fault> {
    if offset < log.start {
        Some(Fault::BelowStart(log))
    } else {
        (offset > log.end).then_some(Fault::AboveEnd(log))
    }
}
