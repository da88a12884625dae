//! The state of one partition, without a connection: its queued and unacknowledged pieces, and the reactions
//! to responses.
//!
//! ```text
//!             open, resume                    position agrees
//!   Halted ----------------> Checking --------------------------> Running
//!      ^                      |    ^                               |    ^
//!      |     fatal error      |    | retriable error or lost       |    | the end results
//!      +----------------------+    | connection; after a pause     |    | from these pieces
//!      |                           +-----------------+     error 1 |    |
//!      |                                             |             v    |
//!      +--- fatal error, or the end does not match --+--------- Draining
//! ```
//!
//! *Draining* waits for the responses to all pieces in flight before any of them is repeated, so that no piece
//! is in flight twice on one connection. An error halts the queue: all later pieces fail with the same error.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use uuid::Uuid;
use verbatim_protocol::tag::AnswerTag;

use super::check::{Checked, Verdict};
use super::failure::{Class, TargetState, class};
use super::request::{self, Due, Kind, PartitionRequest, Position};
use super::write::{Call, Target, Write, Written};
use super::{Config, ExactError};

/// The purpose of checking the target.
#[derive(Debug)]
pub(super) enum Purpose {
    Open(oneshot::Sender<Result<TargetState, ExactError>>),
    Resume { end: i64, epoch_before: i32, reply: oneshot::Sender<Result<(), ExactError>> },
    Continue,
}

/// The pause after which the target must be checked, if a check is needed.
pub(super) type CheckDelay = Option<Duration>;

#[derive(Debug)]
enum State {
    Halted(ExactError),
    Checking(Purpose),
    Running,
    Draining(Why),
    /// The first piece is compared with the stored data to find the first difference.
    Comparing(TargetState),
}

#[derive(Debug)]
enum Why {
    Position(TargetState),
    Passing(String),
}

/// A partition.
#[derive(Debug)]
pub(super) struct PartitionQueue {
    pub(super) target: Target,
    /// The topic id when the partition was opened; nil before that, or if the broker does not return it.
    pub(super) topic_id: Uuid,
    /// True once the handle was dropped.
    pub(super) closed: bool,
    state: State,
    /// The position after all acknowledged pieces.
    base: Position,
    /// The position after all queued pieces.
    tail: Position,
    queue: VecDeque<PartitionRequest>,
    sent: VecDeque<PartitionRequest>,
    redo: VecDeque<PartitionRequest>,
    /// The piece for the comparison, until it is sent.
    comparison: Option<PartitionRequest>,
    /// Number of consecutive failures.
    attempts: u32,
    /// The position at which the pieces were sent again after error 1. A second attempt at the same position
    /// would not help.
    strike: Option<TargetState>,
    /// The error of a call that could not be queued. No later call may be queued.
    refusing: Option<ExactError>,
    /// The next action once all pieces are settled.
    resume: Option<Purpose>,
}

impl PartitionQueue {
    pub(super) fn open(target: Target, reply: oneshot::Sender<Result<TargetState, ExactError>>) -> Self {
        let nowhere = Position { end: 0, epoch_before: -1, last_epoch: -1 };
        Self {
            target,
            topic_id: Uuid::nil(),
            closed: false,
            state: State::Checking(Purpose::Open(reply)),
            base: nowhere,
            tail: nowhere,
            queue: VecDeque::new(),
            sent: VecDeque::new(),
            redo: VecDeque::new(),
            comparison: None,
            attempts: 0,
            strike: None,
            refusing: None,
            resume: None,
        }
    }

    /// Returns true if there are unsettled pieces.
    pub(super) fn has_work(&self) -> bool {
        !(self.queue.is_empty() && self.sent.is_empty() && self.redo.is_empty())
    }

    pub(super) fn is_checking(&self) -> bool {
        matches!(self.state, State::Checking(_))
    }

    /// Returns true if it cannot continue without a connection.
    pub(super) fn needs_connection(&self) -> bool {
        match &self.state {
            State::Checking(Purpose::Continue) => self.has_work(),
            State::Checking(_) => true,
            _ => false,
        }
    }

    /// Queues a call, or settles it immediately with an error.
    pub(super) fn call(&mut self, call: Call, due: Due, config: &Config) {
        let stopped = match &self.state {
            State::Halted(error) => Some(error),
            _ => self.refusing.as_ref(),
        };
        if let Some(error) = stopped {
            return settle(due, Err(error.clone()));
        }
        let pieces = match call {
            Call::Write(write) => request::split(&write, self.tail, &self.target, config.request_bytes_max),
            Call::Truncate(cut) => request::truncation(&cut, self.tail, &self.target).map(|cut| vec![cut]),
            Call::Source(source) => {
                let nothing = Write {
                    from: self.tail.end,
                    batches: Bytes::new(),
                    entries: Vec::new(),
                    end_to: None,
                    source,
                };
                request::split(&nothing, self.tail, &self.target, config.request_bytes_max)
            }
        };
        match pieces {
            Ok(mut pieces) => {
                if let Some(last) = pieces.last_mut() {
                    last.due = Some(due);
                    self.tail = last.end;
                }
                self.queue.extend(pieces);
            }
            Err(message) => {
                let error = ExactError::InvalidWrite { message };
                settle(due, Err(error.clone()));
                self.refusing = Some(error);
                if !self.has_work() {
                    self.idle();
                }
            }
        }
    }

    /// Requests a new position once all pieces are settled. Returns true if a check is needed now.
    pub(super) fn resume(&mut self, purpose: Purpose) -> bool {
        self.resume = Some(purpose);
        let begun = matches!(self.state, State::Checking(Purpose::Open(_) | Purpose::Resume { .. }));
        !self.has_work() && !begun && self.idle()
    }

    /// Returns the size of the piece that can be sent now.
    pub(super) fn ready(&self) -> Option<usize> {
        match self.state {
            State::Running => {
                let head = self.queue.front()?;
                let alone = |last: &PartitionRequest| last.kind.is_alone() || head.kind.is_alone();
                (!self.sent.back().is_some_and(alone)).then(|| head.bytes())
            }
            State::Comparing(_) => self.comparison.as_ref().map(PartitionRequest::bytes),
            _ => None,
        }
    }

    /// Marks this piece as sent.
    pub(super) fn send(&mut self, serial: u64) -> Option<&PartitionRequest> {
        self.ready()?;
        let mut piece = match self.comparison.take() {
            Some(comparison) => comparison,
            None => self.queue.pop_front()?,
        };
        piece.serial = serial;
        self.sent.push_back(piece);
        self.sent.back()
    }

    /// Processes a response. Ignores a response to a piece that was given up.
    pub(super) fn response(&mut self, serial: u64, verdict: &Verdict, config: &Config) -> CheckDelay {
        let piece = self.sent.pop_front_if(|piece| piece.serial == serial)?;
        if let State::Comparing(found) = self.state {
            return self.compared(found, verdict, config);
        }
        match (verdict.code, verdict.tag) {
            (0, Some(tag)) if tag.end >= piece.end.end => self.acknowledge(piece, tag),
            (0, _) => {
                let message = match verdict.tag {
                    None => "a response with error 0 and without the tag".to_owned(),
                    Some(tag) => format!("an end {} after a write to {}", tag.end, piece.end.end),
                };
                self.redo.push_back(piece);
                self.halt(ExactError::NotExact { message });
            }
            _ => self.refuse(piece, verdict),
        }
        self.proceed(config)
    }

    /// Handles a lost connection. Its remaining responses are lost as well.
    pub(super) fn lose(&mut self, reason: &str, config: &Config) {
        if matches!(self.state, State::Halted(_)) {
            return;
        }
        if let State::Comparing(_) = self.state {
            self.sent.clear();
        }
        self.comparison = None;
        self.redo.append(&mut self.sent);
        if !self.is_checking() {
            self.state = State::Checking(Purpose::Continue);
        }
        if self.needs_connection() {
            self.fail_once(reason, config);
        }
        // If a check is needed now, it follows with the next connection.
        let _ = self.after_halt();
    }

    /// Processes the result of a check. Returns the pause before the next one, if one is needed.
    pub(super) fn checked(&mut self, checked: Checked, config: &Config) -> CheckDelay {
        let recreated = |id: &Uuid| !self.topic_id.is_nil() && !id.is_nil() && *id != self.topic_id;
        let (topic_id, found) = match checked {
            Checked::Sound { topic_id, .. } if recreated(&topic_id) => {
                let message = format!("topic {} was re-created, its id is {topic_id}", self.target.topic);
                self.fail(ExactError::UnknownPartition { message });
                return self.after_halt();
            }
            Checked::Sound { topic_id, found } => (topic_id, found),
            Checked::Passing(message) => {
                self.fail_once(&message, config);
                return if self.is_checking() {
                    Some(config.retry.pause(self.attempts))
                } else {
                    self.after_halt()
                };
            }
            Checked::Fatal(error) => {
                self.fail(error);
                return self.after_halt();
            }
        };
        let state = std::mem::replace(&mut self.state, State::Halted(ExactError::Realign { found }));
        let State::Checking(purpose) = state else {
            self.state = state;
            return None;
        };
        match purpose {
            Purpose::Open(reply) => {
                self.attempts = 0;
                self.topic_id = topic_id;
                // The caller may have been cancelled.
                self.closed |= reply.send(Ok(found)).is_err();
            }
            Purpose::Resume { end, epoch_before, reply } => {
                self.attempts = 0;
                let agrees = end == found.end && epoch_before <= found.last_epoch;
                if agrees {
                    self.base = Position { end, epoch_before, last_epoch: found.last_epoch };
                    self.tail = self.base;
                    self.refusing = None;
                    self.strike = None;
                    self.state = State::Running;
                }
                let response = if agrees { Ok(()) } else { Err(ExactError::Realign { found }) };
                // The caller may have been cancelled.
                let _ = reply.send(response);
            }
            Purpose::Continue => self.realign(found),
        }
        self.after_halt()
    }

    /// Stops the queue with an error.
    pub(super) fn fail(&mut self, error: ExactError) {
        match std::mem::replace(&mut self.state, State::Halted(error.clone())) {
            State::Checking(Purpose::Open(reply)) => {
                let _ = reply.send(Err(error));
                self.closed = true;
            }
            State::Checking(Purpose::Resume { reply, .. }) => {
                let _ = reply.send(Err(error));
            }
            _ => self.halt(error),
        }
    }

    fn acknowledge(&mut self, piece: PartitionRequest, tag: AnswerTag) {
        self.attempts = 0;
        self.strike = None;
        // A source's position may be repeated after later pieces were acknowledged. It must not move the base
        // back.
        if piece.end.end >= self.base.end || piece.kind == Kind::Truncate {
            self.base = piece.end;
        }
        let written = Written { end: piece.end.end, shown_epoch: tag.shown_epoch };
        if let Some(due) = piece.due {
            settle(due, Ok(written));
        }
    }

    fn refuse(&mut self, piece: PartitionRequest, verdict: &Verdict) {
        let diverged = verdict.tag.and_then(|tag| tag.diverged);
        let class = class(verdict.code, &verdict.message, diverged);
        // Ignore refusals after a piece that must be repeated: these pieces expected a position that was
        // never reached.
        let first = self.redo.is_empty();
        self.redo.push_back(piece);
        match (class, verdict.tag) {
            (Class::Position, Some(tag)) => {
                if !matches!(self.state, State::Draining(Why::Passing(_))) {
                    self.state = State::Draining(Why::Position(TargetState::from(tag)));
                }
            }
            (Class::Position, None) => {
                self.halt(ExactError::NotExact {
                    message: "a response with error 1 and without the tag".to_owned(),
                });
            }
            (Class::Passing, _) => self.state = State::Draining(Why::Passing(verdict.message.clone())),
            (Class::Fatal(error), _) if first => self.halt(error),
            (Class::Fatal(_), _) => {}
        }
    }

    /// Determines the next action after a response. Once no piece is in flight, continues from the host's
    /// position.
    fn proceed(&mut self, config: &Config) -> CheckDelay {
        if self.sent.is_empty() {
            match std::mem::replace(&mut self.state, State::Running) {
                State::Draining(Why::Position(found)) => {
                    self.strike_or_realign(found);
                }
                State::Draining(Why::Passing(message)) => {
                    self.state = State::Checking(Purpose::Continue);
                    self.fail_once(&message, config);
                    if self.is_checking() {
                        return Some(config.retry.pause(self.attempts));
                    }
                }
                state => self.state = state,
            }
        }
        self.after_halt()
    }

    /// Reacts to error 1: sends the pieces again once. If this leads to the same position, further attempts
    /// do not help.
    fn strike_or_realign(&mut self, found: TargetState) {
        if self.strike.replace(found) != Some(found) {
            return self.realign(found);
        }
        let first = self.redo.front().filter(|first| first.kind == Kind::Data && found.end > first.begin.end);
        let place = self.place(found).map(|(_, position)| position);
        let (Some(first), Some(place)) = (first, place) else {
            return self.halt(ExactError::Realign { found });
        };
        // The end matches, but the stored data below it does not match the piece. Ask the host for the first
        // difference.
        self.comparison = Some(request::comparison(first, &self.target, place));
        self.state = State::Comparing(found);
    }

    fn compared(&mut self, found: TargetState, verdict: &Verdict, config: &Config) -> CheckDelay {
        let diverged = verdict.tag.and_then(|tag| tag.diverged);
        match class(verdict.code, &verdict.message, diverged) {
            Class::Passing => {
                self.state = State::Draining(Why::Passing(verdict.message.clone()));
                return self.proceed(config);
            }
            Class::Fatal(error @ ExactError::Diverged { .. }) => self.halt(error),
            _ => self.halt(ExactError::Realign { found }),
        }
        self.after_halt()
    }

    /// Continues from the host's position if the pieces that may have been received result in it.
    fn realign(&mut self, found: TargetState) {
        // Requeued pieces may have been sent before, and may still be executed late by an old connection.
        while let Some(piece) = self.queue.pop_front_if(|piece| piece.serial > 0) {
            self.redo.push_back(piece);
        }
        if self.place(found).is_none() {
            return self.halt(ExactError::Realign { found });
        }
        self.requeue_from(found.end);
        self.state = State::Running;
    }

    /// Returns the index of the piece that contains the host's end, and the position there.
    fn place(&self, found: TargetState) -> Option<(usize, Position)> {
        let at_base = (found.end == self.base.end).then_some((0, self.base));
        let place = at_base.or_else(|| {
            let mut inside = self.redo.iter().enumerate();
            inside.find_map(|(index, piece)| Some((index, piece.boundary(found.end)?)))
        })?;
        // After a crash, the host may have an epoch without the batch that introduced it.
        let declared = self.redo.iter().skip(place.0).any(|piece| piece.knows_epoch(found.last_epoch));
        (found.last_epoch == place.1.last_epoch || declared).then_some(place)
    }

    /// Moves the pieces to be repeated to the front of the queue, except for those that are obsolete at this
    /// end.
    fn requeue_from(&mut self, end: i64) {
        let redo = std::mem::take(&mut self.redo);
        let mut again = VecDeque::new();
        for piece in redo {
            let passed = match piece.kind {
                Kind::Source => piece.begin.end < end,
                Kind::Advance => piece.end.end < end,
                Kind::Data | Kind::Declare | Kind::Truncate => false,
            };
            if !passed {
                again.push_back(piece);
            } else if let Some(due) = piece.due {
                // The end is beyond this piece, so a later one was executed, which contains a newer position
                // of the source.
                let written = Written { end: piece.end.end, shown_epoch: piece.tag.source_epoch };
                settle(due, Ok(written));
            }
        }
        again.append(&mut self.queue);
        self.queue = again;
    }

    /// Counts a failure. Halts after too many consecutive ones.
    fn fail_once(&mut self, message: &str, config: &Config) {
        self.attempts = self.attempts.saturating_add(1);
        if self.attempts > config.retry.attempts_max {
            let attempts = std::mem::take(&mut self.attempts);
            self.fail(ExactError::Unavailable { attempts, message: message.to_owned() });
        }
    }

    fn halt(&mut self, error: ExactError) {
        let pieces = self.redo.drain(..).chain(self.sent.drain(..)).chain(self.queue.drain(..));
        for due in pieces.filter_map(|piece| piece.due) {
            settle(due, Err(error.clone()));
        }
        self.state = State::Halted(error);
    }

    /// Starts a resumption that waited for the pieces to be settled.
    fn after_halt(&mut self) -> CheckDelay {
        (!self.has_work() && !self.is_checking() && self.idle()).then_some(Duration::ZERO)
    }

    /// Starts the resumption or refusal that waited until all pieces were settled. Returns true if a check is
    /// needed.
    fn idle(&mut self) -> bool {
        if let Some(purpose) = self.resume.take() {
            self.state = State::Checking(purpose);
            return true;
        }
        if let (Some(error), State::Running) = (&self.refusing, &self.state) {
            self.state = State::Halted(error.clone());
        }
        false
    }
}

/// Sends the result to the caller and releases the bytes. The caller may have dropped the receipt.
fn settle(due: Due, result: Result<Written, ExactError>) {
    drop(due.room);
    let _ = due.receipt.send(result);
}
