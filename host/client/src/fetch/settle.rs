//! Updates the partitions after an answer or a failed request.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_wire::error::describe;

use super::board::{Board, Phase, Raw};
use super::exchange::{Answer, Ask, Found, Terms};
use super::frames::Unusable;
use super::holder::Sent;
use super::once::{old_format, starved};
use super::room::Reserved;
use super::shared::Shared;
use super::{Leader, Place, Stop};
use crate::cluster::{Allowance, ClusterError, Fault};

/// The pause before the next fetch of a partition that the answer omitted, or whose leader answered
/// OFFSET_NOT_AVAILABLE.
pub(super) const LATER: Duration = Duration::from_millis(100);

/// Properties of the whole answer.
#[derive(Debug, Clone, Copy)]
pub(super) struct Circumstances {
    /// The request was for a single partition, and the leader gave no reason for sending no data.
    is_bare: bool,
    /// The answer can be part of a proof that there is no data.
    pub(super) proves: bool,
    /// The leader would have reported a truncation.
    pub(super) notices_truncation: bool,
    /// The time for which the leader could wait.
    pub(super) waited: Duration,
    /// The answer may have had no space for other partitions than the first one.
    is_full: bool,
    is_throttled: bool,
    is_alone: bool,
}

impl Shared {
    /// Processes an answer.
    pub(super) fn settle(
        self: &Arc<Self>,
        sent: Sent,
        asks: Vec<Ask>,
        answer: Answer,
        room: Reserved,
        Terms { bytes_max, wait, .. }: Terms,
        is_alone: bool,
    ) {
        self.cluster.allowance().answered(bytes_max, answer.bytes, answer.throttle);
        let is_throttled = !answer.throttle.is_zero();
        let full_from = bytes_max.saturating_sub(self.config.partition_bytes_max.min(bytes_max / 2));
        let circumstances = Circumstances {
            is_bare: is_alone && asks.len() == 1 && !is_throttled && answer.bytes == 0,
            proves: answer.is_fenced && !self.read_committed,
            waited: wait,
            notices_truncation: answer.notices_truncation,
            is_full: answer.bytes >= full_from,
            is_throttled,
            is_alone,
        };
        let batches = |found: &Found| match found {
            Found::Data { whole, .. } => Some(whole.batches.clone()),
            _ => None,
        };
        let mut pieces = room.deal(answer.found.iter().filter_map(batches).collect()).into_iter();
        let mut omitted = Vec::new();
        let mut board = self.board();
        board.throttle(sent.node, answer.throttle);
        for (index, (ask, found)) in asks.into_iter().zip(answer.found).enumerate() {
            let piece = if matches!(found, Found::Data { .. }) { pieces.next() } else { None };
            let Some(line) = board.line(ask.line, ask.generation) else { continue };
            let tells_of_log = matches!(found, Found::Data { .. } | Found::Nothing { .. });
            if tells_of_log {
                line.withheld_since = None;
                if let Some(stop) = line.refusal(sent, answer.examined.get(&index).copied()) {
                    line.stop(stop);
                    continue;
                }
            }
            let starves = circumstances.is_full && index > 0;
            match found {
                Found::Data { whole, leader, aborted } => {
                    let (batches, room) = piece.unwrap_or_default();
                    let from = ask.place;
                    let raw = Raw { batches, from, leader, proves_end: false, aborted, room };
                    data(&mut board, &ask, whole.next, raw);
                }
                Found::Nothing { leader, .. } if starves && ask.place.offset < self.readable_end(leader) => {
                    omitted.push(ask);
                }
                Found::Nothing { leader, is_plain, .. } => {
                    let is_bare = circumstances.is_bare && is_plain;
                    let proves = circumstances.proves && ask.leader_epoch >= 0;
                    self.nothing(
                        &mut board,
                        &ask,
                        leader,
                        Circumstances { is_bare, proves, ..circumstances },
                    );
                }
                other => self.odd(&mut board, &ask, other, is_throttled),
            }
        }
        // Reverse order, so that the first omitted partition becomes the first of the queue.
        for ask in omitted.into_iter().rev() {
            self.queue(&mut board, ask.line, Phase::Hot, true);
        }
    }

    /// Handles a failed request.
    pub(super) fn unanswered(self: &Arc<Self>, asks: Vec<Ask>, fault: Fault) {
        match fault {
            Fault::Passing(why) | Fault::Unknown(why) => {
                for ask in asks {
                    self.failed(ask.line, ask.generation, &why);
                }
            }
            Fault::Final(error) => {
                let mut board = self.board();
                for ask in asks {
                    if let Some(line) = board.line(ask.line, ask.generation) {
                        line.stop(Stop::Failed(error.clone()));
                    }
                }
            }
        }
    }

    fn nothing(self: &Arc<Self>, board: &mut Board, ask: &Ask, leader: Leader, about: Circumstances) {
        let Some(line) = board.line(ask.line, ask.generation) else { return };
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
                return self.queue(board, ask.line, phase, false);
            }
        }
        // Slightly less than the wait time. Otherwise every other answer would arrive too early.
        let reported_for = self.config.wait_max.mul_f32(0.75);
        let is_news =
            line.reported.is_none_or(|(reported, at)| reported != leader || now - at >= reported_for);
        if is_news {
            line.give(Raw::empty(ask.place, leader, false));
        }
        self.queue(board, ask.line, Phase::Cold, false);
    }

    /// Handles all results other than data and its absence.
    fn odd(self: &Arc<Self>, board: &mut Board, ask: &Ask, found: Found, is_throttled: bool) {
        let (id, generation) = (ask.line, ask.generation);
        let Some(line) = board.line(id, generation) else { return };
        let stop = match found {
            Found::Diverging(end) => Stop::Diverging { epoch: end.epoch, end: end.end },
            Found::OutOfRange => Stop::OutOfRange,
            Found::Refused(code) => {
                Stop::Failed(ClusterError::Refused { what: format!("Fetch of {}", ask.partition), code })
            }
            Found::Unusable(Unusable::Format { offset, magic }) => old_format(ask, offset, magic),
            Found::Unusable(Unusable::Damaged { offset, why }) => {
                tracing::warn!(partition = %ask.partition, offset, why, "received a damaged batch");
                line.phase = Phase::Finding;
                return self.damaged(board, id, offset);
            }
            Found::Unusable(Unusable::CutOff(length)) => return self.cut_off(board, ask, length),
            Found::Missing if is_throttled => {
                if line.withheld_since.get_or_insert_with(Instant::now).elapsed() < Allowance::STARVED_AFTER {
                    let phase = line.patient_or(Phase::Hot);
                    return self.queue(board, id, phase, true);
                }
                starved(&ask.partition)
            }
            Found::Missing => {
                return self.later(board, ask, "the answer does not contain it".to_owned(), true);
            }
            Found::Moved(code) => {
                line.witness.doubt();
                return self.later(board, ask, describe(code), true);
            }
            Found::Passing(code) => {
                let counts = code != verbatim_wire::ErrorCode::OffsetNotAvailable.number();
                return self.later(board, ask, describe(code), counts);
            }
            Found::Data { .. } | Found::Nothing { .. } => return,
        };
        line.stop(stop);
    }

    /// Requests a batch again with enough space, after an answer that contained only a part of it.
    fn cut_off(self: &Arc<Self>, board: &mut Board, ask: &Ask, length: Option<usize>) {
        let Some(line) = board.line(ask.line, ask.generation) else { return };
        let wanted = length.unwrap_or(0).max(ask.bytes_max.saturating_mul(2));
        let most = self.cluster.config().client.answer_bytes_max;
        if wanted > most && ask.bytes_max >= most {
            let what =
                format!("the batch at {} of {} is cut off at {most} bytes", ask.place.offset, ask.partition);
            return line.stop(Stop::Failed(ClusterError::Refused { what, code: 10 }));
        }
        line.bytes_wanted = wanted.min(most);
        self.queue(board, ask.line, Phase::Alone, false);
    }

    /// Looks up the leader again after a pause, once the board is unlocked.
    fn later(self: &Arc<Self>, board: &mut Board, ask: &Ask, why: String, counts: bool) {
        let (id, generation) = (ask.line, ask.generation);
        if let Some(line) = board.line(id, generation) {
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

fn data(board: &mut Board, ask: &Ask, next: Place, piece: Raw) {
    let Some(line) = board.line(ask.line, ask.generation) else { return };
    (line.failures, line.bytes_wanted) = (0, 0);
    line.place = next;
    line.phase = Phase::Full;
    line.give(piece);
}
