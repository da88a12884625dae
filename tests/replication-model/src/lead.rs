//! Leaders: they learn their role, accept writes, advance the high watermark and change the ISR.

use crate::controller::{Node, Nodes};
use crate::log::{Batch, Number};
use crate::rules;
use crate::scene::{Flaw, Kind, Scene};
use crate::state::{Leadership, Replica, State};
use crate::steps::{Turn, events};

/// The next step of a host for the mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    /// Nothing: the mirror stops and reports that the copy cannot follow the source.
    Stop,
    /// Remove what the source does not have any more.
    Truncate,
    /// Raise the leader epoch above that of the next batch.
    RaiseEpoch,
    /// Append a batch, or an offset without one.
    Append(Number, Option<Batch>),
}

impl Scene {
    /// Returns what a leading host does with the mirror's next write. `None` if it refuses the write or there is none.
    pub fn next_write(&self, state: &State, node: Node) -> Option<Write> {
        let replica = state.replica(node);
        let source = &state.source.log;
        let current = state.partition.leader == Some(node) && state.partition.epoch == replica.epoch;
        if replica.lead.isr.len() < self.settings.min_in_sync {
            return None;
        }
        if replica.lead.truncation.is_some() {
            return current.then_some(Write::Truncate);
        }
        let to = state.source.truncation(&replica.log);
        if state.source.is_apart(&replica.log) || to < replica.log.start {
            return Some(Write::Stop);
        }
        if to < replica.log.end {
            let others = state.partition.replicas.without(node).iter();
            let starts = others.map(|other| replica.lead.starts[usize::from(other)]);
            let may = self.has(Flaw::TruncatesBelowOtherStarts) || rules::may_truncate(&to, starts)?;
            return current.then_some(if may { Write::Truncate } else { Write::Stop });
        }
        let offset = replica.log.end;
        if self.has(Flaw::AppendsRepeatedWrites) && offset > replica.log.start && offset < source.end {
            return Some(Write::Append(offset, replica.log.batch_before(offset)));
        }
        let batch = source.whole_batch(offset);
        // Without a falling start, it makes no difference whether a mirror skips deleted records or stops.
        let is_lost = self.falling_start && offset < source.start;
        if is_lost || source.base(offset) < offset && replica.log.start < offset {
            return Some(Write::Stop);
        }
        let high = batch.is_some_and(|batch| !rules::may_append(&batch.epoch(), &replica.epoch));
        if high && !self.has(Flaw::KeepsLowEpoch) {
            return current.then_some(Write::RaiseEpoch);
        }
        let positions = &replica.lead.positions;
        let verified = state
            .partition
            .replicas
            .without(node)
            .iter()
            .all(|other| positions[usize::from(other)].is_some());
        let clear = batch.is_none_or(|batch| rules::may_reach(&batch.epoch(), &self.leader_epoch, verified));
        let waits = !clear && !self.has(Flaw::ReachesLeaderEpochs);
        let may_begin = batch.is_none_or(|batch| self.may_begin(replica, batch.epoch()));
        (offset < source.end && !waits && may_begin).then_some(Write::Append(offset, batch))
    }

    fn may_begin(&self, replica: &Replica, epoch: Number) -> bool {
        rules::may_begin(epoch, replica.epochs.latest(), replica.lead.awaited.is_empty())
    }

    /// Returns true if the source's position ends a host's wait for stock replicas.
    pub(crate) fn covers_starts(&self, state: &State, node: Node) -> bool {
        let replica = state.replica(node);
        let source = &state.source;
        let last =
            if self.has(Flaw::TrustsFallenStart) { Some(source.epoch) } else { replica.epochs.latest() };
        let start = if self.has(Flaw::TrustsDistantStart) { 0 } else { source.log.start };
        !replica.lead.awaited.is_empty() && rules::covers_starts(source.epoch, &start, last, &replica.log.end)
    }

    /// Returns true if a host accepts the source's epoch without a batch. This only matters if the source's start can fall.
    pub fn declares_epoch(&self, state: &State, node: Node) -> bool {
        let replica = state.replica(node);
        let source = &state.source;
        let is_new = Some(source.epoch) > replica.epochs.latest().max(source.log.epochs().latest());
        let is_low = source.epoch < self.leader_epoch;
        let is_next = replica.log.end == source.log.end;
        self.falling_start && is_new && is_low && is_next && self.may_begin(replica, source.epoch)
    }
}

impl Turn<'_> {
    /// A broker applies the controller's latest decision.
    pub(crate) fn learn(&mut self, node: Node) {
        let partition = self.state.partition;
        let replica = self.state.replica_mut(node);
        let new_epoch = replica.epoch != partition.epoch;
        let has_led = replica.leads(node);
        replica.leader = partition.leader;
        replica.epoch = partition.epoch;
        if new_epoch {
            replica.failed = false;
        }
        if partition.leader != Some(node) {
            replica.lead = Leadership::default();
            replica.durable = replica.log.end;
            return;
        }
        if new_epoch {
            self.begin_epoch(node, has_led);
        }
        let lead = &mut self.state.replica_mut(node).lead;
        lead.isr = partition.isr;
        lead.proposed = None;
        self.advance(node);
    }

    fn begin_epoch(&mut self, node: Node, has_led: bool) {
        let kind = self.kind(node);
        let lead = self.state.replica(node).lead;
        if lead.truncation.is_some() && !self.scene.has(Flaw::ServesBeforeTruncation) {
            self.follow_truncation(node);
        }
        let keeps = lead.truncation.is_some() && self.scene.has(Flaw::KeepsPositions);
        let positions = if keeps { lead.positions } else { Default::default() };
        let awaited = self.awaited(node, has_led);
        let replica = self.state.replica_mut(node);
        let truncation = replica.lead.truncation;
        let start = replica.log.end;
        replica.lead = Leadership { start, positions, awaited, truncation, ..Leadership::default() };
        match kind {
            Kind::Host if node == 0 => {}
            Kind::Host => self.note(events::SECOND_HOST),
            Kind::Stock => {
                // Kafka assigns the new epoch to the end of the log, before there is any data.
                replica.epochs.assign(replica.epoch, replica.log.end);
                self.note(events::TAKEOVER);
            }
        }
    }

    /// The replicas that a leader waits for in a new leader epoch, before it begins one of the source.
    fn awaited(&self, node: Node, has_led: bool) -> Nodes {
        let scene = self.scene;
        if self.kind(node) == Kind::Stock || scene.has(Flaw::BeginsEpochsAtOnce) {
            return Nodes::default();
        }
        let has_other_hosts = scene.nodes(Kind::Host).len() > 1 && !scene.has(Flaw::MissesOtherLeaders);
        if rules::is_takeover(has_led, self.state.partition.isr.len(), has_other_hosts) {
            scene.nodes(Kind::Stock)
        } else {
            self.state.replica(node).lead.awaited
        }
    }

    /// The mirror tells a host the position of the source.
    pub(crate) fn report(&mut self, node: Node) {
        if self.scene.declares_epoch(&self.state, node) {
            let epoch = self.state.source.epoch;
            let replica = self.state.replica_mut(node);
            replica.epochs.assign(epoch, replica.log.end);
        } else {
            self.state.replica_mut(node).lead.awaited = Nodes::default();
            self.note(events::COVERED);
        }
    }

    /// A host truncates its log to what it had in common with the source when the mirror asked for it.
    fn follow_truncation(&mut self, node: Node) {
        let source = self.state.source;
        let replica = self.state.replica_mut(node);
        let end = replica.lead.truncation.take().unwrap_or(source.truncation(&replica.log));
        replica.log.truncate(end);
        replica.epochs.truncate(end);
        replica.durable = replica.durable.min(end);
        replica.high_watermark = replica.high_watermark.min(end);
        replica.lead.start = replica.lead.start.min(end);
        if !self.scene.has(Flaw::KeepsPositions) {
            replica.lead.positions = Default::default();
        }
        self.note(events::TRUNCATED);
    }

    /// The mirror writes to a host.
    pub(crate) fn write(&mut self, node: Node) {
        let Some(write) = self.scene.next_write(&self.state, node) else { return };
        let source = self.state.source;
        let replica = self.state.replica_mut(node);
        let (offset, batch) = match write {
            Write::Stop => return self.note(events::STOPPED),
            Write::Truncate if replica.lead.truncation.is_some() => return self.follow_truncation(node),
            Write::Truncate if self.scene.has(Flaw::TruncatesWithinEpoch) => {
                return self.follow_truncation(node);
            }
            Write::Truncate => {
                replica.lead.truncation = Some(source.truncation(&replica.log));
                return self.raise_epoch();
            }
            Write::RaiseEpoch => return self.raise_epoch(),
            Write::Append(offset, batch) => (offset, batch),
        };
        replica.log.append(offset, batch);
        if let Some(batch) = batch {
            replica.epochs.assign(batch.epoch(), offset);
        }
        let epoch = replica.epoch;
        let end = replica.log.end;
        if epoch > self.state.writer.0 {
            self.state.writer = (epoch, offset);
        }
        if !self.scene.late_flushes {
            self.state.replica_mut(node).durable = end;
            self.advance(node);
        }
    }

    /// Raises the partition's leader epoch above the source's; the leader stays.
    fn raise_epoch(&mut self) {
        let partition = &mut self.state.partition;
        partition.epoch = partition.epoch.max(self.state.source.epoch) + 1;
        self.note(events::RAISED);
    }

    /// A host deletes what the source has deleted.
    pub(crate) fn trim(&mut self, node: Node) {
        let source_start = self.state.source.log.start;
        let flawed = self.scene.has(Flaw::StartPassesHighWatermark);
        let replica = self.state.replica_mut(node);
        let limit = if flawed { replica.log.end } else { replica.high_watermark };
        replica.log.advance_start(rules::log_start(replica.log.start, source_start, limit));
        replica.epochs.advance_start(replica.log.start);
        self.note(events::TRIMMED);
    }

    /// Advances a leader's high watermark, which acknowledges writes.
    pub(crate) fn advance(&mut self, node: Node) {
        let replica = *self.state.replica(node);
        let lead = &replica.lead;
        let mut members = lead.isr.and(lead.proposed.unwrap_or_default());
        if self.scene.has(Flaw::IgnoresProposedMembers) {
            members = lead.isr;
        }
        if self.scene.has(Flaw::TrustsProposedRemoval) {
            members = lead.proposed.unwrap_or(lead.isr);
        }
        let flushed = self.kind(node) == Kind::Stock || self.scene.has(Flaw::CountsUnflushedData);
        let own = if flushed { replica.log.end } else { replica.durable };
        let position = |member| {
            if member == node { own } else { lead.positions[usize::from(member)].unwrap_or(0) }
        };
        let minimum = self.scene.settings.min_in_sync;
        let minimum = if self.scene.has(Flaw::IgnoresMinimum) { 0 } else { minimum };
        let positions = members.iter().map(position);
        let reached = rules::high_watermark(replica.high_watermark, positions, lead.isr.len(), minimum);
        self.state.replica_mut(node).high_watermark = reached;
        if reached > replica.high_watermark {
            self.acknowledge(node);
        }
    }

    fn acknowledge(&mut self, node: Node) {
        let replica = *self.state.replica(node);
        if self.state.source.is_apart(&replica.log) {
            return;
        }
        let valid = replica.log.common_end(&self.state.source.log).min(replica.high_watermark);
        let (epoch, offset) = self.state.writer;
        if replica.epoch < epoch && valid > offset {
            self.violation = Some(crate::properties::Violation::TwoLeaders);
        }
        // An unclean election gives up what the deposed leader still acknowledges.
        let counts = !self.scene.settings.unclean || replica.epoch == self.state.partition.epoch;
        if counts && valid > self.state.acknowledged {
            self.state.acknowledged = valid;
            self.note(events::ACKNOWLEDGED);
            if replica.lead.isr.len() < self.scene.kinds.len() {
                self.note(events::REDUCED_ISR);
            }
        }
    }

    /// A leader proposes an ISR with or without a follower. The controller decides at once; the leader learns its decision later.
    pub(crate) fn alter(&mut self, leader: Node, follower: Node) {
        let isr = self.state.replica(leader).lead.isr;
        let isr = if isr.has(follower) { isr.without(follower) } else { isr.with(follower) };
        self.state.replica_mut(leader).lead.proposed = Some(isr);
        let replica = *self.state.replica(leader);
        let partition = &mut self.state.partition;
        if replica.epoch == partition.epoch && replica.lead.isr == partition.isr {
            partition.alter(isr, &self.scene.settings);
            // A host reports its new log directory once it is in sync.
            partition.moved =
                partition.moved.iter().filter(|node| !isr.has(*node)).fold(Nodes::default(), Nodes::with);
        }
        self.advance(leader);
    }
}
