//! Updates the partitions after a response or a failed request.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_protocol::error::describe;

use super::exchange::{FetchParams, PartitionFetch, PartitionResult, Response};
use super::frames::Unusable;
use super::incarnation::Sent;
use super::memory::Reserved;
use super::once::{old_format, starved};
use super::shared::Shared;
use super::states::{ASKED_MAX, PartitionStates, Phase, Raw};
use super::{FetchPosition, Leader, Stop};
use crate::cluster::{ClusterError, Fault, FetchSizeLimit};

/// The pause before the next fetch of a partition that the response omitted, or whose leader answered
/// OFFSET_NOT_AVAILABLE.
pub(super) const LATER: Duration = Duration::from_millis(100);

/// Properties of the whole response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Circumstances {
    /// The request was for a single partition, and the leader gave no reason for sending no data.
    is_bare: bool,
    /// The response can be part of a proof that there is no data.
    pub(super) proves: bool,
    /// The leader would have reported a truncation.
    pub(super) notices_truncation: bool,
    /// The time for which the leader could wait.
    pub(super) waited: Duration,
    /// The response may have had no space for other partitions than the first one.
    is_full: bool,
    is_throttled: bool,
    is_alone: bool,
    /// More data is likely to arrive soon, and one request can wait for all of these partitions.
    is_busy: bool,
}

impl Shared {
    /// Processes a response.
    pub(super) fn settle(
        self: &Arc<Self>,
        sent: Sent,
        asks: Vec<PartitionFetch>,
        response: Response,
        room: Reserved,
        FetchParams { bytes_max, wait, .. }: FetchParams,
        is_alone: bool,
    ) {
        self.cluster.allowance().answered(bytes_max, response.bytes, response.throttle);
        let is_throttled = !response.throttle.is_zero();
        let full_from = bytes_max.saturating_sub(self.config.partition_bytes_max.min(bytes_max / 2));
        let circumstances = Circumstances {
            is_bare: is_alone && asks.len() == 1 && !is_throttled && response.bytes == 0,
            proves: response.is_fenced && !self.read_committed,
            waited: wait,
            notices_truncation: response.notices_truncation,
            is_full: response.bytes >= full_from,
            is_throttled,
            is_alone,
            is_busy: self.states().is_busy_after(sent.node, response.bytes) && asks.len() < ASKED_MAX,
        };
        let batches = |found: &PartitionResult| match found {
            PartitionResult::Data { whole, .. } => Some(whole.batches.clone()),
            _ => None,
        };
        let mut pieces = room.deal(response.found.iter().filter_map(batches).collect()).into_iter();
        let mut omitted = Vec::new();
        let mut states = self.states();
        states.throttle(sent.node, response.throttle);
        for (index, (ask, found)) in asks.into_iter().zip(response.found).enumerate() {
            let piece = if matches!(found, PartitionResult::Data { .. }) { pieces.next() } else { None };
            let Some(line) = states.line(ask.line, ask.generation) else { continue };
            let tells_of_log =
                matches!(found, PartitionResult::Data { .. } | PartitionResult::Nothing { .. });
            if tells_of_log {
                line.withheld_since = None;
                if let Some(stop) = line.refusal(sent, response.examined.get(&index).copied()) {
                    line.stop(stop);
                    continue;
                }
            }
            let starves = circumstances.is_full && index > 0;
            match found {
                PartitionResult::Data { whole, leader, aborted } => {
                    let (batches, room) = piece.unwrap_or_default();
                    let from = ask.place;
                    let raw = Raw { batches, from, leader, proves_end: false, aborted, room };
                    data(&mut states, &ask, whole.next, raw);
                }
                PartitionResult::Nothing { leader, .. }
                    if starves && ask.place.offset < self.readable_end(leader) =>
                {
                    omitted.push(ask);
                }
                PartitionResult::Nothing { leader, is_plain, .. } => {
                    let is_bare = circumstances.is_bare && is_plain;
                    let proves = circumstances.proves && ask.leader_epoch >= 0;
                    let circumstances = Circumstances { is_bare, proves, ..circumstances };
                    self.nothing(&mut states, &ask, leader, circumstances);
                }
                other => self.odd(&mut states, &ask, other, is_throttled),
            }
        }
        // Reverse order, so that the first omitted partition becomes the first of the queue.
        for ask in omitted.into_iter().rev() {
            self.queue(&mut states, ask.line, Phase::Hot, true);
        }
    }

    /// Handles a failed request.
    pub(super) fn unanswered(self: &Arc<Self>, asks: Vec<PartitionFetch>, fault: Fault) {
        match fault {
            Fault::Passing(why) | Fault::Unknown(why) => {
                for ask in asks {
                    self.failed(ask.line, ask.generation, &why);
                }
            }
            Fault::Final(error) => {
                let mut states = self.states();
                for ask in asks {
                    if let Some(line) = states.line(ask.line, ask.generation) {
                        line.stop(Stop::Failed(error.clone()));
                    }
                }
            }
        }
    }

    fn nothing(
        self: &Arc<Self>,
        states: &mut PartitionStates,
        ask: &PartitionFetch,
        leader: Leader,
        about: Circumstances,
    ) {
        let Some(line) = states.line(ask.line, ask.generation) else { return };
        line.failures = 0;
        let now = Instant::now();
        let readable_end = self.readable_end(leader);
        let is_explained = line.explained.is_some_and(|(end, until)| end == readable_end && now < until);
        if ask.place.offset < readable_end && !is_explained {
            if about.is_bare {
                line.phase = Phase::Finding;
                return self.explain(ask.clone(), leader, about);
            }
            if !about.is_alone || about.is_throttled {
                let phase = line.patient_or(Phase::Alone);
                return self.queue(states, ask.line, phase, false);
            }
        }
        // Slightly less than the wait time. Otherwise every other response would arrive too early.
        let reported_for = self.config.wait_max.mul_f32(0.75);
        let is_news =
            line.reported.is_none_or(|(reported, at)| reported != leader || now - at >= reported_for);
        let is_lively = line.data_at.is_some_and(|at| now - at < self.config.wait_max);
        let stays_hot = is_lively && about.is_busy && ask.place.offset >= readable_end;
        if is_news {
            line.give(Raw::empty(ask.place, leader, false));
        }
        self.queue(states, ask.line, if stays_hot { Phase::Hot } else { Phase::Cold }, false);
    }

    /// Handles all results other than data and its absence.
    fn odd(
        self: &Arc<Self>,
        states: &mut PartitionStates,
        ask: &PartitionFetch,
        found: PartitionResult,
        is_throttled: bool,
    ) {
        let id = ask.line;
        let generation = ask.generation;
        let Some(line) = states.line(id, generation) else { return };
        let stop = match found {
            PartitionResult::Diverging(end) => Stop::Diverging { epoch: end.epoch, end: end.end },
            PartitionResult::OutOfRange => Stop::OutOfRange,
            PartitionResult::Refused(code) => {
                Stop::Failed(ClusterError::Refused { what: format!("Fetch of {}", ask.partition), code })
            }
            PartitionResult::Unusable(Unusable::Format { offset, magic }) => old_format(ask, offset, magic),
            PartitionResult::Unusable(Unusable::Damaged { offset, why }) => {
                tracing::warn!(partition = %ask.partition, offset, why, "received a damaged batch");
                line.phase = Phase::Finding;
                return self.damaged(states, id, offset);
            }
            PartitionResult::Unusable(Unusable::CutOff(length)) => return self.cut_off(states, ask, length),
            PartitionResult::Missing if is_throttled => {
                if line.withheld_since.get_or_insert_with(Instant::now).elapsed()
                    < FetchSizeLimit::STARVED_AFTER
                {
                    let phase = line.patient_or(Phase::Hot);
                    return self.queue(states, id, phase, true);
                }
                starved(&ask.partition)
            }
            PartitionResult::Missing => {
                return self.later(states, ask, "the response does not contain it".to_owned(), true);
            }
            PartitionResult::Moved(code) => {
                line.witness.doubt();
                return self.later(states, ask, describe(code), true);
            }
            PartitionResult::Passing(code) => {
                let counts = code != verbatim_protocol::ErrorCode::OffsetNotAvailable.number();
                return self.later(states, ask, describe(code), counts);
            }
            PartitionResult::Data { .. } | PartitionResult::Nothing { .. } => return,
        };
        line.stop(stop);
    }

    /// Requests a batch again with enough space, after a response that contained only a part of it.
    fn cut_off(self: &Arc<Self>, states: &mut PartitionStates, ask: &PartitionFetch, length: Option<usize>) {
        let Some(line) = states.line(ask.line, ask.generation) else { return };
        let wanted = length.unwrap_or(0).max(ask.bytes_max.saturating_mul(2));
        let most = self.cluster.config().client.answer_bytes_max;
        if wanted > most && ask.bytes_max >= most {
            let what =
                format!("the batch at {} of {} is cut off at {most} bytes", ask.place.offset, ask.partition);
            return line.stop(Stop::Failed(ClusterError::Refused { what, code: 10 }));
        }
        line.bytes_wanted = wanted.min(most);
        self.queue(states, ask.line, Phase::Alone, false);
    }

    /// Looks up the leader again after a pause, once the states are unlocked.
    fn later(
        self: &Arc<Self>,
        states: &mut PartitionStates,
        ask: &PartitionFetch,
        why: String,
        counts: bool,
    ) {
        let id = ask.line;
        let generation = ask.generation;
        if let Some(line) = states.line(id, generation) {
            line.phase = Phase::Finding;
        }
        let shared = Arc::clone(self);
        self.spawn(async move {
            if counts {
                shared.failed(id, generation, &why);
            } else {
                shared.find(id, generation, LATER, true);
            }
        });
    }
}

fn data(states: &mut PartitionStates, ask: &PartitionFetch, next: FetchPosition, piece: Raw) {
    let Some(line) = states.line(ask.line, ask.generation) else { return };
    line.failures = 0;
    line.bytes_wanted = 0;
    line.place = next;
    line.data_at = Some(Instant::now());
    line.phase = Phase::Full;
    line.give(piece);
}
