//! Follows how the partitions on hosts lose their in-sync replicas. A snapshot does not contain this.

use std::sync::Arc;
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::{Image, Partition};

/// A period in which a host is the leader and the only in-sync replica of a partition, after the others have left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Alone {
    /// The host.
    pub node: i32,
    /// The moment at which this process has learned that the period began.
    pub seen: Instant,
    /// The length of the period by the controller's clock, once the partition has lost its leader.
    pub lasted: Option<Duration>,
    /// The beginning by the controller's clock, in milliseconds.
    began_ms: i64,
}

/// The recent changes of a partition's in-sync replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shrunk {
    alone: Option<Alone>,
    /// The replicas that have left, each with the time by the controller's clock.
    left: Vec<(i32, i64)>,
}

impl Image {
    /// Returns the period in which a host is or was last alone with a partition. Returns `None` if the partition has had another in-sync
    /// replica or a new leader since, or if a snapshot hides the beginning.
    #[must_use]
    pub fn alone(&self, topic: Uuid, index: usize) -> Option<Alone> {
        self.shrunk.get(&(topic, index))?.alone
    }

    /// Returns the replicas that were still in sync less than `time` before a host that was [alone](Self::alone) lost the leadership.
    #[must_use]
    pub fn last_in_sync(&self, topic: Uuid, index: usize, time: Duration) -> Vec<i32> {
        let Some(Shrunk { alone: Some(alone), left }) = self.shrunk.get(&(topic, index)) else {
            return Vec::new();
        };
        let is_recent = |left_ms: i64| {
            let before = between(left_ms, alone.began_ms).zip(alone.lasted);
            before.is_some_and(|(before, lasted)| before.saturating_add(lasted) < time)
        };
        left.iter().filter(|(_, left_ms)| is_recent(*left_ms)).map(|(node, _)| *node).collect()
    }

    /// Notes that a partition has just been changed from `before`. `time_ms` is the time of the change by the controller's clock, and
    /// `seen` the present moment.
    pub fn note_change(
        &mut self,
        topic: Uuid,
        index: usize,
        before: &Partition,
        (time_ms, seen): (i64, Instant),
    ) {
        let Some(after) = self.topic_by_id(topic).and_then(|topic| topic.partitions.get(index)) else {
            return;
        };
        let is_host = |node: &i32| self.brokers.get(node).is_some_and(|broker| broker.is_host);
        let known = self.shrunk.get(&(topic, index));
        let mut shrunk = known.cloned().unwrap_or_default();
        // A host that an unclean election has made the leader was not among the earlier members.
        let has_shrunk =
            after.isr == [after.leader] && before.isr.len() > 1 && before.isr.contains(&after.leader);
        shrunk.alone = if has_shrunk && is_host(&after.leader) {
            Some(Alone { node: after.leader, seen, lasted: None, began_ms: time_ms })
        } else {
            shrunk.alone.and_then(|period| continued(period, before, after, time_ms))
        };
        shrunk.left.extend(before.isr.iter().map(|node| (*node, time_ms)));
        let is_followed = after.replicas.iter().any(is_host) && (before.leader >= 0 || after.leader < 0);
        shrunk
            .left
            .retain(|(node, _)| is_followed && after.replicas.contains(node) && !after.isr.contains(node));
        if shrunk == Shrunk::default() {
            self.forget_changes(topic, index);
        } else if known != Some(&shrunk) {
            Arc::make_mut(&mut self.shrunk).insert((topic, index), shrunk);
        }
    }

    pub(crate) fn forget_changes(&mut self, topic: Uuid, index: usize) {
        if self.shrunk.contains_key(&(topic, index)) {
            Arc::make_mut(&mut self.shrunk).remove(&(topic, index));
        }
    }
}

/// Returns a period after a change at `time_ms`, unless this has made it meaningless.
fn continued(period: Alone, before: &Partition, after: &Partition, time_ms: i64) -> Option<Alone> {
    match (after.leader, period.lasted) {
        _ if after.isr.iter().any(|node| !before.isr.contains(node)) => None,
        (..0, None) => Some(Alone { lasted: Some(between(period.began_ms, time_ms)?), ..period }),
        (..0, Some(_)) => Some(period),
        // A new leader epoch of the same leader does not interrupt the period.
        (leader, None) if leader == period.node => Some(period),
        _ => None,
    }
}

/// Returns the time between two changes. It is unknown if the clock was set back, or if that of a new controller is behind.
fn between(earlier_ms: i64, later_ms: i64) -> Option<Duration> {
    Some(Duration::from_millis(u64::try_from(later_ms.checked_sub(earlier_ms)?).ok()?))
}
