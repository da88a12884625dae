//! Finds the offset at which a copy and its source diverge, as described in `docs/specification/tag.md`, "Realigning after
//! error 1" (KIP-279).
//!
//! [`align`] sends OffsetForLeaderEpoch alternately to both sides until they return the same epoch. It uses
//! no connections itself: the caller implements [`Histories`] for both sides.

use std::future::Future;

/// A response to OffsetForLeaderEpoch: the largest epoch at or below the requested one, and its end. (-1, -1)
/// if there are no epochs, or if the requested one is above the leader's (R42).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    /// The epoch.
    pub epoch: i32,
    /// The start offset of the next epoch, or the end of the log.
    pub end: i64,
}

/// The leader epochs of both sides.
pub trait Histories {
    /// The error of a failed request.
    type Error;

    /// Returns the source's response to OffsetForLeaderEpoch for this epoch.
    fn source_epoch_end(&mut self, epoch: i32) -> impl Future<Output = Result<EpochEnd, Self::Error>> + Send;

    /// Returns the copy's response to OffsetForLeaderEpoch for this epoch.
    fn copy_epoch_end(&mut self, epoch: i32) -> impl Future<Output = Result<EpochEnd, Self::Error>> + Send;
}

/// The state of the copy, from ListOffsets and the tag of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyState {
    /// The log start offset.
    pub start: i64,
    /// The end of the log.
    pub end: i64,
    /// The epoch of the last epoch entry; -1 if there is none.
    pub last_epoch: i32,
}

/// The result of the alignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Aligned {
    /// Both sides agree up to the copy's end. Continue there with the source's epoch at `at` - 1.
    Continue {
        /// The copy's end.
        at: i64,
    },
    /// Both sides agree only up to `to`. Round it down to a batch boundary of the copy (the start of the
    /// batch that a fetch from `to` returns), then truncate. If `to` is the copy's end, the truncation
    /// removes no data, but a last leader epoch without data that would prevent the source's next batches
    /// from being written.
    Truncate {
        /// The largest common end.
        to: i64,
    },
    /// There is no common history. An operator must decide.
    Stop {
        /// The reason.
        why: AlignError,
    },
}

// The name of earlier releases.
#[doc(hidden)]
pub use self::AlignError as Apart;

/// The reason why source and copy cannot be aligned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AlignError {
    /// The source has no epochs, or its leader epoch is below the copy's last one.
    UnknownToSource,
    /// The whole history of the copy differs from the source's.
    NothingInCommon,
    /// A side returned an epoch above the requested one.
    Contradiction,
}

/// Finds the largest common end of copy and source.
///
/// If the source's log start offset is above the copy's end, the source has deleted data in between. The
/// caller must check this with ListOffsets before it continues.
///
/// # Errors
/// The error of the first failed request.
pub async fn align<H: Histories>(histories: &mut H, copy: CopyState) -> Result<Aligned, H::Error> {
    if copy.last_epoch < 0 {
        return Ok(Aligned::Continue { at: copy.end });
    }
    // The end of the copy's epoch `asked`.
    let mut asked = copy.last_epoch;
    let mut copy_end = copy.end;
    let mut is_obsolete = false;
    loop {
        let source = histories.source_epoch_end(asked).await?;
        if source.epoch < 0 {
            return Ok(Aligned::Stop { why: AlignError::UnknownToSource });
        }
        if source.epoch == asked {
            return Ok(common(source.end.min(copy_end), copy, is_obsolete));
        }
        if source.epoch > asked {
            return Ok(Aligned::Stop { why: AlignError::Contradiction });
        }
        // The source does not have the copy's last epoch, and its earlier epochs continue beyond the copy's
        // end.
        is_obsolete |= asked == copy.last_epoch && source.end > copy.end;
        let ours = histories.copy_epoch_end(source.epoch).await?;
        if ours.epoch == source.epoch {
            return Ok(common(source.end.min(ours.end), copy, is_obsolete));
        }
        if ours.epoch < 0 {
            return Ok(Aligned::Stop { why: AlignError::NothingInCommon });
        }
        if ours.epoch > source.epoch {
            return Ok(Aligned::Stop { why: AlignError::Contradiction });
        }
        // The epoch decreases each time, so the loop ends.
        asked = ours.epoch;
        copy_end = ours.end;
    }
}

/// Returns the result for this common end. The copy's responses may extend beyond its end because of epochs
/// that the source has declared.
fn common(end: i64, copy: CopyState, is_obsolete: bool) -> Aligned {
    if end >= copy.end {
        if is_obsolete { Aligned::Truncate { to: copy.end } } else { Aligned::Continue { at: copy.end } }
    } else if end < copy.start {
        Aligned::Stop { why: AlignError::NothingInCommon }
    } else {
        Aligned::Truncate { to: end }
    }
}
