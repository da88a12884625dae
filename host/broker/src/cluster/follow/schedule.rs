//! Decides which partitions the next fetch from a leader contains. Each has its own pauses, so that it never delays the others.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::catalogue::PartitionId;
use crate::partition::Skipped;

/// The pause after the first error. It doubles with each further one.
pub(super) const PAUSE: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The number of consecutive errors at which they are logged. Fewer are usual while the metadata of one side is older.
const FAILURES_LOGGED: u32 = 5;

/// A partition with the leader epoch under which it is followed.
pub(super) type Key = (PartitionId, i32);

/// The state of following one partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    /// The position behind the end of this host's log from which it fetches.
    pub(super) skipped: Option<Skipped>,
    /// Whether the last response has been applied without an error.
    pub(super) is_settled: bool,
    /// The size of the response that is being applied.
    busy: Option<usize>,
    failures: u32,
    paused_until: Option<Instant>,
    /// Increases whenever the partition gets records.
    turn: u64,
}

/// The partitions of one leader.
#[derive(Default)]
pub(super) struct Schedule {
    partitions: BTreeMap<Key, Progress>,
    turns: u64,
}

impl Schedule {
    /// Returns those of these partitions that can be fetched, and forgets all others. Those that last got records come last, because the
    /// size of a response is limited.
    pub(super) fn due(&mut self, followed: impl Iterator<Item = Key>, now: Instant) -> Vec<(Key, Progress)> {
        let mut known = std::mem::take(&mut self.partitions);
        let mut due = Vec::new();
        for key in followed {
            let progress = known.remove(&key).unwrap_or_default();
            self.partitions.insert(key, progress);
            if progress.busy.is_none() && progress.paused_until.is_none_or(|until| until <= now) {
                due.push((key, progress));
            }
        }
        self.partitions.extend(known.into_iter().filter(|(_, progress)| progress.busy.is_some()));
        due.sort_by_key(|(_, progress)| progress.turn);
        due
    }

    /// Records that a response with this number of bytes is being applied.
    pub(super) fn begin(&mut self, key: Key, bytes: usize) {
        let progress = self.partitions.entry(key).or_default();
        progress.busy = Some(bytes);
        if bytes > 0 {
            self.turns = self.turns.saturating_add(1);
            progress.turn = self.turns;
        }
    }

    /// Records that a response has been applied.
    pub(super) fn succeed(&mut self, key: Key, skipped: Option<Skipped>) {
        let progress = self.partitions.entry(key).or_default();
        *progress = Progress { skipped, is_settled: true, turn: progress.turn, ..Progress::default() };
    }

    /// Pauses a partition after an error. Returns true if it should be logged.
    pub(super) fn fail(&mut self, key: Key, now: Instant) -> bool {
        let progress = self.partitions.entry(key).or_default();
        let pause = verbatim_net::backoff::pause(progress.failures.saturating_add(1), PAUSE, PAUSE_MAX);
        let failures = progress.failures.saturating_add(1);
        *progress = Progress {
            is_settled: false,
            busy: None,
            failures,
            paused_until: Some(now + pause),
            ..*progress
        };
        failures == FAILURES_LOGGED
    }

    /// Returns the total size of the responses that are being applied.
    pub(super) fn busy_bytes(&self) -> usize {
        self.partitions.values().filter_map(|progress| progress.busy).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(index: u32) -> Key {
        (PartitionId { topic: uuid::Uuid::nil(), index }, 1)
    }

    fn due(schedule: &mut Schedule, now: Instant) -> Vec<u32> {
        schedule.due((0..3).map(key), now).iter().map(|((id, _), _)| id.index).collect()
    }

    #[test]
    fn a_slow_or_failing_partition_is_left_out_and_tried_again() {
        let mut schedule = Schedule::default();
        let now = Instant::now();
        schedule.begin(key(0), 7);
        assert!(!schedule.fail(key(1), now));
        assert_eq!((due(&mut schedule, now), schedule.busy_bytes()), (vec![2], 7));
        schedule.succeed(key(0), None);
        assert_eq!(due(&mut schedule, now + PAUSE), [1, 2, 0], "the others have their turn");
        let logged = (0..100).filter(|_| schedule.fail(key(1), now)).count();
        assert_eq!((logged, due(&mut schedule, now + PAUSE)), (1, vec![2, 0]));
        assert_eq!(due(&mut schedule, now + PAUSE_MAX), [1, 2, 0]);
        let (id, epoch) = key(1);
        assert_eq!(
            schedule.due([(id, epoch + 1)].into_iter(), now).len(),
            1,
            "a new leader epoch ends the pause"
        );
    }
}
