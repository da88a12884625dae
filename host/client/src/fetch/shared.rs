//! The state that followed partitions, brokers' tasks and the fetcher's handles share.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::frames::first_false;
use super::incarnation::BrokerIncarnation;
use super::memory::FetchMemory;
use super::rate_limiter::RateLimiter;
use super::states::{FollowedPartition, PartitionStates, Phase, Raw};
use super::witness::Witness;
use super::{FetchConfig, FetchPosition, FetchedBatches, Leader, Stop};
use crate::cluster::{Cluster, Partition};

/// The state that handles own. The tasks end when the last handle is dropped.
#[derive(Debug)]
pub(super) struct Inner {
    pub(super) shared: Arc<Shared>,
}

impl Inner {
    pub(super) fn new(cluster: Cluster, config: FetchConfig, read_committed: bool) -> Self {
        let rooms = FetchMemory::new(config.buffered_bytes_max);
        let states = Mutex::default();
        let ended = CancellationToken::new();
        let runtime = Handle::current();
        let pace = RateLimiter::new(config.bytes_per_second);
        let shared = Shared { cluster, config, read_committed, rooms, pace, states, ended, runtime };
        Self { shared: Arc::new(shared) }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.shared.ended.cancel();
    }
}

/// The state that tasks own.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) cluster: Cluster,
    pub(super) config: FetchConfig,
    pub(super) read_committed: bool,
    pub(super) rooms: FetchMemory,
    pub(super) pace: RateLimiter,
    states: Mutex<PartitionStates>,
    ended: CancellationToken,
    runtime: Handle,
}

/// The result of asking for the next piece.
pub(super) enum Taken {
    Piece(FetchedBatches),
    Stop(Stop),
    Nothing,
}

impl Shared {
    pub(super) fn states(&self) -> MutexGuard<'_, PartitionStates> {
        self.states.lock()
    }

    /// Runs a task until it or the fetcher ends.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let ended = self.ended.clone();
        self.runtime.spawn(async move {
            let _ = ended.run_until_cancelled(task).await;
        });
    }

    pub(super) fn follow(
        self: &Arc<Self>,
        partition: Partition,
        topic_id: Uuid,
        place: FetchPosition,
        leader_epoch: i32,
        incarnation: Option<BrokerIncarnation>,
    ) -> (u64, Arc<Notify>) {
        let news = Arc::new(Notify::new());
        let id = self.states().add(FollowedPartition {
            partition,
            topic_id,
            place,
            leader_epoch,
            generation: 0,
            phase: Phase::Finding,
            node: -1,
            piece: None,
            stop: None,
            reported: None,
            data_at: None,
            failures: 0,
            bytes_wanted: 0,
            bytes_max: usize::MAX,
            damaged: None,
            explained: None,
            patience: None,
            withheld_since: None,
            witness: Witness::default(),
            incarnation,
            news: Arc::clone(&news),
        });
        self.find(id, 0, Duration::ZERO, false);
        (id, news)
    }

    pub(super) fn limit(&self, id: u64, bytes: usize) -> usize {
        let lines = &mut self.states().lines;
        // Each reader has one piece in use and one fetched ahead, and requests reserve up to half of the memory.
        let bytes = bytes.max(self.config.buffered_bytes_max / 4 / lines.len().max(1)).max(1);
        lines.entry(id).and_modify(|line| line.bytes_max = bytes);
        bytes
    }

    pub(super) fn leave(&self, id: u64) {
        self.states().lines.remove(&id);
    }

    /// Sets the position of a partition. If `incarnation` is `None`, the existing one remains valid.
    pub(super) fn resume(
        self: &Arc<Self>,
        id: u64,
        place: FetchPosition,
        leader_epoch: i32,
        incarnation: Option<BrokerIncarnation>,
    ) {
        let mut states = self.states();
        let Some(line) = states.lines.get_mut(&id) else { return };
        line.put(place);
        line.leader_epoch = leader_epoch;
        line.incarnation = incarnation.or(line.incarnation);
        line.reported = None;
        line.damaged = None;
        line.failures = 0;
        line.bytes_wanted = 0;
        line.withheld_since = None;
        let generation = line.generation;
        drop(states);
        self.find(id, generation, Duration::ZERO, false);
    }

    /// Returns the next piece for a reader. Verifies checksums in the reader's own task while the next
    /// request is in flight.
    pub(super) fn take(self: &Arc<Self>, id: u64) -> Taken {
        loop {
            let mut states = self.states();
            let Some(line) = states.lines.get_mut(&id) else { return Taken::Nothing };
            let Some(raw) = line.piece.take() else {
                if line.phase == Phase::Parked {
                    self.queue(&mut states, id, Phase::Hot, false);
                    return Taken::Nothing;
                }
                return line.stop.as_ref().map_or(Taken::Nothing, |stop| Taken::Stop(stop.clone()));
            };
            let generation = line.generation;
            if line.phase == Phase::Full {
                let next = if raw.batches.is_empty() { Phase::Cold } else { line.patient_or(Phase::Hot) };
                self.queue(&mut states, id, next, false);
            }
            drop(states);
            match self.check(id, generation, raw) {
                Some(piece) => return Taken::Piece(piece),
                None => continue,
            }
        }
    }

    /// Verifies the checksums. If one is incorrect, the partition is fetched again from this batch on. It
    /// stops if the batch is damaged again.
    fn check(self: &Arc<Self>, id: u64, generation: u64, raw: Raw) -> Option<FetchedBatches> {
        let Raw { batches, from, leader, proves_end, aborted, room } = raw;
        let false_one = first_false(&batches, from);
        let (batches, again) = match false_one {
            None => (batches, None),
            Some((before, place, offset)) => (before, Some((place, offset))),
        };
        let mut states = self.states();
        if let Some(line) = states.line(id, generation) {
            match again {
                None if !batches.is_empty() => line.damaged = None,
                None => {}
                Some((place, offset)) => {
                    line.put(place);
                    self.damaged(&mut states, id, offset);
                }
            }
        }
        drop(states);
        if again.is_some() && batches.is_empty() {
            return None;
        }
        Some(FetchedBatches { batches, leader, proves_end, aborted, room })
    }

    /// Handles a damaged batch: requests it again, or stops the partition if it was damaged last time as
    /// well.
    pub(super) fn damaged(self: &Arc<Self>, states: &mut PartitionStates, id: u64, offset: i64) {
        let Some(line) = states.lines.get_mut(&id) else { return };
        if line.damaged == Some(offset) {
            line.stop(Stop::Corrupt(offset));
        } else {
            line.damaged = Some(offset);
            self.queue(states, id, Phase::Hot, false);
        }
    }

    /// Adds a partition to a queue. Looks up its leader first if necessary.
    pub(super) fn queue(self: &Arc<Self>, states: &mut PartitionStates, id: u64, phase: Phase, front: bool) {
        let generation = states.lines.get(&id).map_or(0, |line| line.generation);
        if !states.enqueue(id, phase, front) {
            self.find(id, generation, Duration::ZERO, false);
        }
    }

    /// Returns the end of the readable data: the high watermark or the last stable offset.
    pub(super) fn readable_end(&self, leader: Leader) -> i64 {
        let end = leader.high_watermark;
        if self.read_committed { end.min(leader.last_stable_offset) } else { end }
    }

    /// Returns the pause after this number of consecutive failures.
    pub(super) fn pause(&self, failures: u32) -> Duration {
        let config = self.cluster.config();
        verbatim_net::backoff::pause(failures, config.pause_min, config.pause_max)
    }
}

impl FollowedPartition {
    /// Sets the position. Responses to earlier requests are then ignored, also those that have already arrived.
    fn put(&mut self, place: FetchPosition) {
        self.generation = self.generation.saturating_add(1);
        self.place = place;
        self.piece = None;
        self.stop = None;
        self.explained = None;
        self.phase = Phase::Finding;
    }

    pub(super) fn stop(&mut self, stop: Stop) {
        self.phase = Phase::Stopped;
        self.stop = Some(stop);
        self.news.notify_one();
    }

    /// Makes a piece available to the reader.
    pub(super) fn give(&mut self, piece: Raw) {
        self.reported = Some((piece.leader, Instant::now()));
        self.piece = Some(piece);
        self.news.notify_one();
    }
}
