//! Follows the periods in which a host is the only in-sync replica of a partition.

use std::time::{Duration, Instant};

use crate::image::{Alone, Partition};

/// Returns the period of a partition after a change at `time_ms`. `is_host` is true if a host leads it afterwards.
pub(super) fn next(
    period: Option<Alone>,
    (before, after): (&Partition, &Partition),
    is_host: bool,
    time_ms: i64,
) -> Option<Alone> {
    // A host that an unclean election has made the leader was not among the earlier members.
    if is_host && after.isr == [after.leader] && before.isr.len() > 1 && before.isr.contains(&after.leader) {
        return Some(Alone { node: after.leader, seen: Instant::now(), lasted: None, began_ms: time_ms });
    }
    let period = period.filter(|_| after.isr.iter().all(|node| before.isr.contains(node)))?;
    match (after.leader, period.lasted) {
        (..0, None) => {
            // The length is unknown if the clock was set back, or if that of a new controller is behind.
            let lasted = u64::try_from(time_ms.checked_sub(period.began_ms)?).ok()?;
            Some(Alone { lasted: Some(Duration::from_millis(lasted)), ..period })
        }
        (..0, Some(_)) => Some(period),
        // A new leader epoch of the same leader does not interrupt the period.
        (leader, None) if leader == period.node => Some(period),
        _ => None,
    }
}
