//! The followed partitions and their phases.
//!
//! Each partition is in one [`Phase`]. The queues of a broker contain partitions by id and generation. An
//! entry is skipped if its partition has changed since.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use super::exchange::PartitionFetch;
use super::incarnation::{BrokerIncarnation, Sent};
use super::witness::{Examined, Origin, Witness};
use super::{FetchPosition, Leader, MemoryPermit, Stop};
use crate::cluster::Partition;

/// Maximum number of partitions in a request for data. A response could not hold data of more, and each one
/// adds about 50 bytes to every request.
pub(super) const ASKED_MAX: usize = 256;
/// The time without data after which all partitions of a broker become cold. It limits the empty requests after a single record.
const BUSY_FOR: Duration = Duration::from_millis(30);

/// The phase of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The leader is being looked up.
    Finding,
    /// Will be fetched immediately: the partition is new or returned data a moment ago.
    Hot,
    /// Will be fetched in a request of its own, because a full response may have omitted it, or to prove that
    /// it has no data.
    Alone,
    /// Will be fetched in a request of its own that waits, because its data may be in remote storage.
    Patient,
    /// Will be fetched by the request that waits for data: the partition has had no data for a while.
    Cold,
    /// Part of a request in flight.
    Asked,
    /// Not fetched until its piece is taken.
    Full,
    /// Not fetched until its reader asks for data: its piece was dropped to free memory for others.
    Parked,
    /// Not fetched until its reader sets a new position.
    Stopped,
}

/// A followed partition.
#[derive(Debug)]
pub(super) struct FollowedPartition {
    pub(super) partition: Partition,
    /// Nil until it is known.
    pub(super) topic_id: Uuid,
    pub(super) place: FetchPosition,
    pub(super) leader_epoch: i32,
    /// Increases when the reader sets a new position. Responses to earlier requests are then ignored.
    pub(super) generation: u64,
    pub(super) phase: Phase,
    pub(super) node: i32,
    pub(super) piece: Option<Raw>,
    pub(super) stop: Option<Stop>,
    /// The state of the log that the reader received last, and when.
    pub(super) reported: Option<(Leader, Instant)>,
    /// The time of the last response with data.
    pub(super) data_at: Option<Instant>,
    /// Number of consecutive failures.
    pub(super) failures: u32,
    /// Number of bytes to request, if a batch was incomplete in a smaller response.
    pub(super) bytes_wanted: usize,
    /// The size of pieces that suffices for the reader.
    pub(super) bytes_max: usize,
    /// The offset of a batch that was damaged in the last response.
    pub(super) damaged: Option<i64>,
    /// The end below which missing data was explained, and the time at which this must be repeated.
    pub(super) explained: Option<(i64, Instant)>,
    pub(super) patience: Option<ReadWait>,
    /// The time since which a quota has withheld all responses.
    pub(super) withheld_since: Option<Instant>,
    pub(super) witness: Witness,
    /// The broker process that is known to contain the earlier batches, if the reader requested this check.
    pub(super) incarnation: Option<BrokerIncarnation>,
    pub(super) news: Arc<Notify>,
}

/// The time that a leader gets to read the data below an offset.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadWait {
    pub(super) wait: Duration,
    pub(super) until: i64,
}

/// A piece whose checksums are not yet verified.
#[derive(Debug)]
pub(super) struct Raw {
    pub(super) batches: Bytes,
    /// The position of the request.
    pub(super) from: FetchPosition,
    pub(super) leader: Leader,
    pub(super) proves_end: bool,
    pub(super) aborted: Vec<(i64, i64)>,
    pub(super) room: MemoryPermit,
}

impl Raw {
    /// Creates a piece without batches.
    pub(super) fn empty(from: FetchPosition, leader: Leader, proves_end: bool) -> Self {
        Self {
            batches: Bytes::new(),
            from,
            leader,
            proves_end,
            aborted: Vec::new(),
            room: MemoryPermit::default(),
        }
    }
}

/// A broker's queues of partitions.
#[derive(Debug, Default)]
pub(super) struct Node {
    hot: VecDeque<Entry>,
    alone: VecDeque<Entry>,
    patient: VecDeque<Entry>,
    cold: VecDeque<Entry>,
    /// True if the last request was for a single partition.
    was_alone: bool,
    /// True while a request waits for data.
    is_waiting: bool,
    /// The time at which cold partitions are fetched without waiting, although another request waits for
    /// data.
    look_at: Option<Instant>,
    /// The time of the last response with data of any partition.
    data_at: Option<Instant>,
    /// The end of the broker's throttle time (KIP-219).
    quiet_until: Option<Instant>,
    pub(super) wake_hot: Arc<Notify>,
    pub(super) wake_patient: Arc<Notify>,
    pub(super) wake_cold: Arc<Notify>,
}

type Entry = (u64, u64);

/// All followed partitions and their brokers.
#[derive(Debug, Default)]
pub(super) struct PartitionStates {
    pub(super) lines: HashMap<u64, FollowedPartition>,
    pub(super) nodes: HashMap<i32, Node>,
    next_line: u64,
}

/// The partitions of a broker's next request.
#[derive(Debug, Default)]
pub(super) struct Picked {
    pub(super) asks: Vec<PartitionFetch>,
    pub(super) is_alone: bool,
    /// True if one of them has had data, and no other partition waits for the connection.
    pub(super) may_wait: bool,
}

impl PartitionStates {
    pub(super) fn add(&mut self, line: FollowedPartition) -> u64 {
        let id = self.next_line;
        self.next_line = id.saturating_add(1);
        self.lines.insert(id, line);
        id
    }

    /// Returns the partition unless its reader has set a new position since.
    pub(super) fn line(&mut self, id: u64, generation: u64) -> Option<&mut FollowedPartition> {
        self.lines.get_mut(&id).filter(|line| line.generation == generation)
    }

    /// Adds a partition to a queue of its broker; with `front`, as the first entry. Returns false if the
    /// broker is unknown, so that the leader must be looked up.
    pub(super) fn enqueue(&mut self, id: u64, phase: Phase, front: bool) -> bool {
        let Some(line) = self.lines.get_mut(&id) else { return true };
        let Some(node) = self.nodes.get_mut(&line.node) else {
            line.phase = Phase::Finding;
            return false;
        };
        line.phase = phase;
        let entry = (id, line.generation);
        let queue = match phase {
            Phase::Hot => &mut node.hot,
            Phase::Alone => &mut node.alone,
            Phase::Patient => &mut node.patient,
            _ => &mut node.cold,
        };
        if front {
            queue.push_front(entry);
        } else {
            queue.push_back(entry);
        }
        match phase {
            Phase::Cold if !node.is_waiting => node.wake_cold.notify_one(),
            Phase::Patient => node.wake_patient.notify_one(),
            _ => node.wake_hot.notify_one(),
        }
        true
    }

    /// Selects partitions to fetch without waiting: alternately a single one and many. The latter include the
    /// cold partitions if it is time to check them.
    pub(super) fn pick_hot(&mut self, node: i32, bytes_max: usize, look: Duration) -> Picked {
        let Self { lines, nodes, .. } = self;
        let Some(node) = nodes.get_mut(&node) else { return Picked::default() };
        if !node.was_alone || node.hot.is_empty() {
            let asks = take(lines, &mut node.alone, Phase::Alone, bytes_max, 1);
            if !asks.is_empty() {
                node.was_alone = true;
                return Picked { asks, is_alone: true, may_wait: false };
            }
        }
        node.was_alone = false;
        let mut asks = take(lines, &mut node.hot, Phase::Hot, bytes_max, ASKED_MAX);
        let has_had_data =
            |ask: &PartitionFetch| lines.get(&ask.line).is_some_and(|line| line.data_at.is_some());
        let may_wait = node.hot.is_empty() && node.alone.is_empty() && asks.iter().any(has_had_data);
        let now = Instant::now();
        if node.look_at.is_some_and(|at| at <= now) {
            let rest = ASKED_MAX.saturating_sub(asks.len());
            asks.extend(take(lines, &mut node.cold, Phase::Cold, bytes_max, rest));
            node.look_at = None;
        }
        if node.is_waiting && node.look_at.is_none() {
            node.look_at = Some(now + look);
        }
        Picked { asks, is_alone: false, may_wait }
    }

    /// Selects a partition whose data is slow to read, with its wait time.
    pub(super) fn pick_patient(&mut self, node: i32, bytes_max: usize) -> Option<(PartitionFetch, Duration)> {
        let Self { lines, nodes, .. } = self;
        let ask = take(lines, &mut nodes.get_mut(&node)?.patient, Phase::Patient, bytes_max, 1).pop()?;
        let patience = lines.get(&ask.line).and_then(|line| line.patience);
        Some((ask, patience.map_or(Duration::ZERO, |patience| patience.wait)))
    }

    /// Selects the partitions for the request that waits for data.
    pub(super) fn pick_cold(&mut self, node: i32, bytes_max: usize) -> Vec<PartitionFetch> {
        let Self { lines, nodes, .. } = self;
        let Some(node) = nodes.get_mut(&node) else { return Vec::new() };
        let asks = take(lines, &mut node.cold, Phase::Cold, bytes_max, usize::MAX);
        node.is_waiting = !asks.is_empty();
        node.look_at = None;
        asks
    }

    /// Records that the request that waited for data was answered.
    pub(super) fn waited(&mut self, node: i32) {
        if let Some(node) = self.nodes.get_mut(&node) {
            node.is_waiting = false;
            node.look_at = None;
        }
    }

    /// Returns the time at which cold partitions are to be checked, if there are any.
    pub(super) fn look_at(&self, node: i32) -> Option<Instant> {
        let node = self.nodes.get(&node)?;
        node.look_at.filter(|_| !node.cold.is_empty())
    }

    /// Records a response of this size, and returns true if the broker has sent data within [`BUSY_FOR`].
    pub(super) fn is_busy_after(&mut self, node: i32, bytes: usize) -> bool {
        let Some(node) = self.nodes.get_mut(&node) else { return false };
        if bytes > 0 {
            node.data_at = Some(Instant::now());
        }
        node.data_at.is_some_and(|at| at.elapsed() < BUSY_FOR)
    }

    pub(super) fn quiet_until(&self, node: i32) -> Option<Instant> {
        self.nodes.get(&node)?.quiet_until
    }

    pub(super) fn throttle(&mut self, node: i32, throttle: Duration) {
        if let Some(node) = self.nodes.get_mut(&node).filter(|_| !throttle.is_zero()) {
            node.quiet_until = node.quiet_until.max(Some(Instant::now() + throttle));
        }
    }

    /// Drops pieces that were not taken within this time. They are fetched again when their readers ask for
    /// data.
    pub(super) fn park(&mut self, after: Duration) {
        for line in self.lines.values_mut().filter(|line| line.phase == Phase::Full) {
            if line.reported.is_some_and(|(_, at)| at.elapsed() >= after)
                && let Some(piece) = line.piece.take()
            {
                line.place = piece.from;
                line.phase = Phase::Parked;
                line.explained = None;
            }
        }
    }

    /// Returns true if no partition uses this broker.
    pub(super) fn is_unused(&self, node: i32) -> bool {
        let at_work =
            |line: &FollowedPartition| !matches!(line.phase, Phase::Finding | Phase::Parked | Phase::Stopped);
        !self.lines.values().any(|line| line.node == node && at_work(line))
    }
}

impl FollowedPartition {
    /// Returns the reason why the response to this request cannot be passed to the reader, if there is one.
    pub(super) fn refusal(&mut self, sent: Sent, examined: Option<Examined>) -> Option<Stop> {
        let origin = examined.map_or(Origin::Same, |examined| examined.origin);
        if origin == Origin::Unsure {
            // The comparison comes after the new witness was read, so it also confirms the witness.
            self.incarnation.iter_mut().for_each(BrokerIncarnation::doubt);
        }
        if !matches!(origin, Origin::Other(_)) {
            self.witness = examined.map_or(self.witness, |examined| examined.next);
        }
        match origin {
            _ if self.incarnation.as_mut().is_some_and(|incarnation| !incarnation.responses(sent)) => {
                Some(Stop::Interrupted)
            }
            Origin::Other(offset) => Some(Stop::Gone(format!(
                "the topic of {} was deleted and created again: it has another batch at offset {offset}",
                self.partition
            ))),
            Origin::Same | Origin::Unsure => None,
        }
    }

    /// Returns the phase for data that may be slow to read, or else this one.
    pub(super) fn patient_or(&self, phase: Phase) -> Phase {
        if self.patience.is_some_and(|patience| self.place.offset < patience.until) {
            Phase::Patient
        } else {
            phase
        }
    }
}

/// Takes up to `count` partitions from a queue that are still in its phase, and marks them as requested.
fn take(
    lines: &mut HashMap<u64, FollowedPartition>,
    queue: &mut VecDeque<Entry>,
    phase: Phase,
    bytes_max: usize,
    count: usize,
) -> Vec<PartitionFetch> {
    let mut asks = Vec::new();
    while asks.len() < count
        && let Some((id, generation)) = queue.pop_front()
    {
        let line = lines.get_mut(&id).filter(|line| line.generation == generation && line.phase == phase);
        let Some(line) = line else { continue };
        line.phase = Phase::Asked;
        asks.push(PartitionFetch {
            line: id,
            generation,
            partition: line.partition.clone(),
            topic_id: line.topic_id,
            place: line.place,
            leader_epoch: line.leader_epoch,
            // Each read of remote storage is slow, whatever its size.
            bytes_max: if phase == Phase::Patient { bytes_max } else { bytes_max.min(line.bytes_max) }
                .max(line.bytes_wanted),
            witness: line.witness,
        });
    }
    asks
}
