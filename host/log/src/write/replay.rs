//! Restores the state of producers from the nearest snapshot and the batches after it.

use std::path::Path;
use std::sync::Arc;

use verbatim_batch::HEADER_LEN;

use crate::format::listing::named;
use crate::format::producers::Producers;
use crate::format::segment::{Names, Segment};
use crate::format::snapshot;
use crate::format::walk::SMALL_WINDOW;
use crate::view::floor;
use crate::{Io, LogError};

/// The log start offset, the end of the last segment, and the log end offset.
#[derive(Clone, Copy)]
pub(crate) struct ReplayBounds {
    pub(crate) start: i64,
    pub(crate) last_end: i64,
    pub(crate) end: i64,
}

/// Determines the producers at `end` from the nearest snapshot at or before the last segment's base offset
/// (or `end` if there is no segment) and all batches since. Also rebuilds the last segment's aborted
/// transactions.
///
/// If the last segment ends (at `last_end`) at or below `start`, it is a deleted segment that a power loss
/// has restored or left, and the segments after it may be missing. In this case the last snapshot between
/// its end and the start is used.
pub(crate) fn replay(
    io: &dyn Io,
    folder: &Path,
    segments: &[Arc<Segment>],
    ReplayBounds { start, last_end, end }: ReplayBounds,
) -> Result<Producers, LogError> {
    let at = segments.last().map_or(end, |last| last.base);
    // A snapshot within the last segment may be older than its batches, if the log has restarted below its end (R25).
    let is_usable = |offset: &i64| *offset <= at || (last_end..=start).contains(offset);
    let (mut producers, from) = nearest_snapshot(io, folder, is_usable)?;
    let Some(last) = segments.last() else { return Ok(producers) };
    last.aborted_mut().clear();
    for segment in segments.get(floor(segments, from)..).unwrap_or_default() {
        let mut walk = segment.walk(segment.position_near(from)?, segment.length(), SMALL_WINDOW);
        while let Some(stored) = walk.next_batch()? {
            if stored.header.base_offset < from || !stored.header.has_producer() {
                continue;
            }
            let control = stored.header.attributes.is_control();
            let payload = if control { walk.bytes(&stored)?.get(HEADER_LEN..) } else { None };
            let aborted = producers.observe(&stored.header, payload.unwrap_or_default());
            if let Some(aborted) = aborted.filter(|_| Arc::ptr_eq(segment, last)) {
                last.aborted_mut().push(aborted);
            }
        }
    }
    Ok(producers)
}

fn nearest_snapshot(
    io: &dyn Io,
    folder: &Path,
    is_usable: impl Fn(&i64) -> bool,
) -> Result<(Producers, i64), LogError> {
    let offsets = named(io, folder, ".snapshot")?;
    for offset in offsets.into_iter().rev().filter(is_usable) {
        if let Some(snapshot) = snapshot::read(io, &Names::new(folder, offset).producers)? {
            return Ok((Producers::from_states(snapshot.states), offset));
        }
    }
    Ok((Producers::default(), i64::MIN))
}
