//! One fetch: what the follower asks, what the leader answers, what the follower makes of it.
//!
//! Stock brokers behave as Kafka's `Partition`, `ReplicaFetcherThread` and `AbstractFetcherThread` do.

use crate::controller::Node;
use crate::log::{Batch, Epochs, Log, Number};
use crate::properties::Violation;
use crate::rules::{self, EpochEnd};
use crate::scene::{Elections, Flaw, Kind};
use crate::state::Replica;
use crate::steps::{Turn, events};

/// A follower's Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The partition's leader epoch that the follower knows.
    pub epoch: Number,
    /// The start of its log.
    pub start: Number,
    /// The end of its log.
    pub offset: Number,
    /// The latest epoch of its log.
    pub last: Option<Number>,
}

/// The leader's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The offset is outside the log, which begins and ends here.
    OutOfRange {
        /// The log start.
        start: Number,
        /// The log end.
        end: Number,
    },
    /// The logs part here.
    Diverging(EpochEnd<Number, Number>),
    /// The follower continues the leader's log.
    Records {
        /// The next batch and where it lies. Several ones have the same effect as several fetches.
        batch: Option<(Number, Batch)>,
        /// The leader's high watermark.
        high_watermark: Number,
        /// The leader's log start.
        start: Number,
    },
}

/// The epochs that a replica answers from.
fn epochs(kind: Kind, replica: &Replica) -> Epochs {
    match kind {
        Kind::Host => replica.log.epochs(),
        Kind::Stock => replica.epochs,
    }
}

/// A host's response for an epoch: the largest one of its log that is not above `asked`, and where it ends.
pub fn end_in_host(log: &Log, asked: Number) -> EpochEnd<Number, Number> {
    let epochs = log.epochs();
    let end = log.batches_end();
    let latest = epochs.latest().map_or(asked, |latest| latest.min(asked));
    epochs.end_of(latest, end).unwrap_or(EpochEnd { epoch: asked, end })
}

/// Where a stock follower truncates its log: Kafka's `getOffsetTruncationState`.
fn truncation(epochs: &Epochs, log_end: Number, leader: EpochEnd<Number, Number>) -> Number {
    let own = epochs.end_of(leader.epoch, log_end);
    let end = match own {
        Some(own) if own.epoch != leader.epoch => own.end,
        Some(own) => own.end.min(leader.end),
        None => leader.end,
    };
    end.min(log_end)
}

impl Turn<'_> {
    /// A follower fetches once.
    pub(crate) fn fetch(&mut self, node: Node, leader: Node) {
        let follower = *self.state.replica(node);
        let last = epochs(self.kind(node), &follower).latest();
        // Offsets without batches are not replicated. A former leader may have them at the end of its log.
        let offset = match self.kind(node) {
            Kind::Host => follower.log.batches_end(),
            Kind::Stock => follower.log.end,
        };
        let last = match self.kind(node) {
            Kind::Host if !self.scene.has(Flaw::FetchesWithoutEpoch) => {
                rules::named_epoch(last, &offset, self.kind(leader) == Kind::Stock)
            }
            _ => last,
        };
        let request = Request { epoch: follower.epoch, start: follower.log.start, offset, last };
        let answer = self.answer(leader, node, request);
        self.exchange = Some((leader, request, answer));
        self.receive(node, answer, self.state.replica(leader).log.start);
    }

    fn answer(&mut self, leader: Node, follower: Node, request: Request) -> Answer {
        let replica = *self.state.replica(leader);
        let log = replica.log;
        let Request { offset, last, .. } = request;
        let is_host = self.kind(leader) == Kind::Host;
        let restarts = is_host
            && !self.scene.has(Flaw::TrustsEmptyFollowers)
            && rules::must_restart(&offset, last, &log.start);
        if is_host && self.scene.source == Elections::Unclean {
            self.state.replica_mut(leader).lead.starts[usize::from(follower)] =
                (!restarts).then_some(request.start);
        }
        if restarts {
            self.note(events::SENT_BACK);
            return Answer::Diverging(EpochEnd { epoch: 0, end: log.start });
        }
        if offset < log.start || offset > log.end && last.is_none() {
            return Answer::OutOfRange { start: log.start, end: log.end };
        }
        let diverging = match (self.kind(leader), last) {
            (_, None) => None,
            (Kind::Stock, Some(last)) => match replica.epochs.end_of(last, log.end) {
                None => return Answer::OutOfRange { start: log.start, end: log.end },
                Some(end) => (end.epoch < last || end.end < offset).then_some(end),
            },
            (Kind::Host, Some(last)) => self.diverging(&log, offset, last),
        };
        if diverging.is_none() || self.scene.has(Flaw::CountsDivergingFetches) {
            let reached = if self.scene.has(Flaw::WaitsForEmptyOffsets) {
                offset
            } else {
                rules::position(offset, &log.batches_end(), log.end)
            };
            let lead = &mut self.state.replica_mut(leader).lead;
            lead.positions[usize::from(follower)] = Some(reached);
            lead.awaited = lead.awaited.without(follower);
            lead.restarted = lead.restarted.without(follower);
            self.advance(leader);
        }
        let base = log.base(offset);
        let overlaps = is_host
            && !self.scene.has(Flaw::SendsOverlappingBatches)
            && !rules::may_send(&base, &offset, &request.start);
        let diverging = diverging.or(overlaps.then_some(EpochEnd { epoch: last.unwrap_or(0), end: base }));
        let replica = self.state.replica(leader);
        diverging.map_or(
            Answer::Records {
                batch: log.next_batch(offset),
                high_watermark: replica.high_watermark,
                start: log.start,
            },
            Answer::Diverging,
        )
    }

    /// Rules 3 and 4, with their flaws.
    fn diverging(&self, log: &Log, offset: Number, last: Number) -> Option<EpochEnd<Number, Number>> {
        let before = log.batch_before(offset).map(Batch::epoch);
        let end_of = |epoch| end_in_host(log, epoch);
        if self.scene.has(Flaw::ComparesEpochNumbers) {
            return rules::diverging_end(&offset, last, None, end_of);
        }
        if self.scene.has(Flaw::NamesUnknownEpochs) {
            let answer = end_of(before.unwrap_or(last));
            return (answer.epoch != last || answer.end < offset).then_some(answer);
        }
        rules::diverging_end(&offset, last, before, end_of)
    }

    fn receive(&mut self, node: Node, answer: Answer, leader_start: Number) {
        let before = *self.state.replica(node);
        let kind = self.kind(node);
        match answer {
            Answer::OutOfRange { start, end } => {
                if end < before.log.end {
                    self.truncate_follower(node, end);
                }
                if kind == Kind::Host || start > before.log.end {
                    self.restart_follower(node, start);
                }
            }
            Answer::Diverging(leader) => {
                self.note(events::DIVERGED);
                let end = truncation(&epochs(kind, &before), before.log.end, leader);
                self.truncate_follower(node, end);
                let start = before.log.start;
                let is_inside = before.log.base(end) < end;
                if kind == Kind::Host && (is_inside || end < start || (end == start && leader_start < start))
                {
                    self.restart_follower(node, leader_start);
                }
            }
            Answer::Records { batch, high_watermark, start } => {
                self.append_follower(node, batch, high_watermark, start);
                return;
            }
        }
        let after = self.state.replica(node);
        if after.log == before.log && epochs(kind, after) == epochs(kind, &before) {
            self.violation = Some(Violation::EndlessRetry);
        }
    }

    /// A follower begins again with an empty log. A host also does so if its leader may have other batches below its start.
    fn restart_follower(&mut self, node: Node, start: Number) {
        let follower = self.state.replica_mut(node);
        follower.log = Log::default();
        follower.log.advance_start(start);
        follower.epochs = Epochs::default();
        follower.high_watermark = start;
        follower.durable = start;
    }

    fn truncate_follower(&mut self, node: Node, end: Number) {
        let follower = self.state.replica(node);
        let valid = follower.log.common_end(&self.state.source.log).min(self.state.acknowledged);
        let known = follower.high_watermark.min(valid);
        if (end.max(self.state.source.deleted)..known).any(|at| follower.log.batch(at).is_some()) {
            self.violation = Some(Violation::HighWatermarkTruncated);
        }
        let follower = self.state.replica_mut(node);
        follower.log.truncate(end);
        let end = follower.log.end;
        follower.epochs.truncate(end);
        follower.high_watermark = follower.high_watermark.min(end);
        follower.durable = end;
    }

    /// Prepares a follower for a batch that begins below its end. Returns false if it fails instead.
    fn continues_inside_batch(&mut self, node: Node, leader_start: Number) -> bool {
        let log = self.state.replica(node).log;
        let offset = if self.kind(node) == Kind::Host { log.batches_end() } else { log.end };
        self.note(events::INSIDE_BATCH);
        match self.kind(node) {
            // Kafka begins again with the whole batch.
            Kind::Stock if log.start == offset => self.restart_follower(node, offset - 1),
            Kind::Host if log.start == offset => {}
            Kind::Host if leader_start >= offset => self.restart_follower(node, leader_start),
            _ => {
                self.state.replica_mut(node).failed = true;
                self.violation = Some(Violation::PartitionFailed);
                return false;
            }
        }
        true
    }

    fn append_follower(
        &mut self,
        node: Node,
        batch: Option<(Number, Batch)>,
        high_watermark: Number,
        start: Number,
    ) {
        let kind = self.kind(node);
        if batch.is_some_and(|(_, batch)| batch.before() > 0) && !self.continues_inside_batch(node, start) {
            return;
        }
        let follower = self.state.replica_mut(node);
        // A batch from a later epoch than the partition's is ignored.
        if let Some((offset, batch)) = batch.filter(|(_, batch)| batch.epoch() <= follower.epoch) {
            let end = if kind == Kind::Host { follower.log.batches_end() } else { follower.log.end };
            follower.log.truncate(end);
            follower.high_watermark = follower.high_watermark.min(end);
            follower.log.append(offset, Some(batch));
            let first = if kind == Kind::Host { offset } else { offset - batch.before() };
            follower.epochs.assign(batch.epoch(), first);
        }
        let end = follower.log.end;
        follower.durable = end;
        // A host's high watermark moves back only with the end of the log.
        let known = if kind == Kind::Host { follower.high_watermark } else { follower.log.start };
        follower.high_watermark = high_watermark.min(end).max(known);
        if start <= follower.high_watermark {
            if start > follower.log.start {
                follower.log.advance_start(start);
                follower.epochs.advance_start(start);
            }
        } else if kind == Kind::Stock {
            follower.failed = true;
            self.violation = Some(Violation::PartitionFailed);
        }
    }
}
