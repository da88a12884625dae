//! Compares two logs up to the end of a range, and handles the records that are still owed.

use super::aborted::Aborted;
use super::compaction::hash;
use super::compare::{Comparison, Step};
use super::head::Stop;
use super::logs::{Feed, Logs, ReadError, bounds};
use super::report::{Both, Difference, Range};
use crate::identity::Side;

/// The result of comparing the batches.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Walked {
    /// There is no difference.
    Equal,
    Differs(Difference),
    Undecided(String),
}

/// The range to compare, and the offset below which no transaction is open.
#[derive(Debug, Clone, Copy)]
pub(super) struct WalkRange {
    pub(super) range: Range,
    pub(super) stable: Both<i64>,
    /// The first offset of the comparison that this range continues.
    pub(super) begun_at: i64,
}

/// Compares the whole range. Calls `passed` with the progress after each step.
pub(super) async fn walk<L: Logs>(
    logs: &L,
    comparison: &mut Comparison,
    aborted: &mut Aborted,
    course: WalkRange,
    mut passed: impl FnMut(&Comparison, &Aborted, i64) + Send,
) -> Result<Walked, (Side, ReadError)> {
    let WalkRange { range, stable, .. } = course;
    let mut source = logs.open(Side::Source, range, stable.source);
    let mut target = logs.open(Side::Target, range, stable.target);
    let stopped = loop {
        let (of_source, of_target) = tokio::join!(source.load(), target.load());
        of_source.map_err(|error| (Side::Source, error))?;
        of_target.map_err(|error| (Side::Target, error))?;
        let step = match comparison.step(source.head(), target.head()) {
            Ok(step) => step,
            Err(stop) => break Some(stop),
        };
        let at = [source.head(), target.head()].into_iter().flatten().map(|head| head.batch.last()).min();
        if matches!(step, Step::Both | Step::Only(Side::Source)) {
            source.pass();
        }
        if matches!(step, Step::Both | Step::Only(Side::Target)) {
            target.pass();
        }
        source.aborted().into_iter().for_each(|one| aborted.list(Side::Source, one));
        target.aborted().into_iter().for_each(|one| aborted.list(Side::Target, one));
        match at {
            Some(at) if step != Step::End => passed(comparison, aborted, at.saturating_add(1)),
            _ => break None,
        }
    };
    settle(logs, comparison, course, stopped, Both { source, target }).await
}

/// Evaluates the records that are still owed. A later record of the same key may follow after the difference
/// or the range, and a record that remains owed may precede the difference.
async fn settle<L: Logs>(
    logs: &L,
    comparison: &mut Comparison,
    course: WalkRange,
    stopped: Option<Stop>,
    Both { mut source, mut target }: Both<L::Feed>,
) -> Result<Walked, (Side, ReadError)> {
    let stopped = match stopped {
        Some(Stop::Undecided(why)) => return Ok(Walked::Undecided(why)),
        Some(Stop::Differs(difference)) => Some(difference),
        None => None,
    };
    for (side, feed) in [(Side::Source, &mut source), (Side::Target, &mut target)] {
        if comparison.compaction.of(side.other()).is_some() {
            redeem(comparison, side, feed).await?;
        }
    }
    for side in [Side::Source, Side::Target] {
        if comparison.compaction.is_owing() {
            // Transactions that were open may have ended since, so that their records supersede earlier ones.
            let now = bounds(logs, side).await;
            let now = now.map_err(|error| (side, ReadError::Failed(error.cause())))?;
            let open = *course.stable.of(side);
            let rest = Range { from: open.clamp(course.range.from, course.range.to), to: now.end };
            let mut behind = logs.open(side, rest, now.last_stable_offset);
            redeem(comparison, side, &mut behind).await?;
        }
    }
    let owed = comparison.compaction.first_owed();
    let mut found: Vec<Difference> = stopped.into_iter().chain(owed).collect();
    if found.is_empty() {
        for side in [Side::Source, Side::Target] {
            found.extend(revived(logs, comparison, course, side).await?);
        }
    }
    let first = found.into_iter().min_by_key(|difference| difference.offset);
    Ok(first.map_or(Walked::Equal, Walked::Differs))
}

/// Continues reading while records are owed.
async fn redeem<F: Feed>(
    comparison: &mut Comparison,
    side: Side,
    feed: &mut F,
) -> Result<(), (Side, ReadError)> {
    while comparison.compaction.is_owing() {
        feed.load().await.map_err(|error| (side, error))?;
        let Some(head) = feed.head() else { break };
        // Unreadable records do not supersede others.
        if comparison.compaction.supersede(head).is_err() {
            break;
        }
        feed.pass();
    }
    Ok(())
}

/// Searches for a key whose tombstone is missing on a side although this side has an earlier
/// record of the key, which would reappear there.
async fn revived<L: Logs>(
    logs: &L,
    comparison: &Comparison,
    WalkRange { range, stable, mut begun_at }: WalkRange,
    side: Side,
) -> Result<Option<Difference>, (Side, ReadError)> {
    let (tombstones, last) = comparison.compaction.tombstones(side);
    if tombstones.is_empty() {
        return Ok(None);
    }
    let open = |from| logs.open(side, Range { from, to: last }, *stable.of(side));
    let mut feed = open(begun_at);
    loop {
        match feed.load().await {
            // A deletion below the range is no reason to compare it again.
            Err(ReadError::Moved(start)) if begun_at < start && start <= range.from => {
                begun_at = start;
                feed = open(start);
                continue;
            }
            loaded => loaded.map_err(|error| (side, error))?,
        }
        let Some(head) = feed.head() else { return Ok(None) };
        if head.supersedes() {
            let inflated =
                comparison.inflate(&head.batch).map_err(|why| (side, ReadError::Failed(why.to_string())))?;
            for placed in inflated.records().filter(|placed| placed.offset >= begun_at) {
                let tombstone = placed.record.key.and_then(|key| tombstones.get(&hash(key)));
                if let Some(at) = tombstone.filter(|at| placed.offset < **at) {
                    let what = format!(
                        "the {side} lacks the tombstone at offset {at}, although it has a record with this \
                         key at offset {}",
                        placed.offset
                    );
                    return Ok(Some(Difference::new(*at, what)));
                }
            }
        }
        feed.pass();
    }
}
