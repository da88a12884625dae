//! The states of a migration, and the actions between them. It makes no request and reads no clock.
//!
//! At most one action runs at a time. All before [`State::Promoting`] can be taken back. Every run begins at the start,
//! because its [`Route`] tells how far the clusters have come.

mod live;
#[cfg(test)]
mod tests;
mod types;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::obstacles::Obstacle;
use super::readiness::{Facts, LastLook};
use super::status::Phase;
use super::write_intervals::later;
use crate::offsets::Ends;
use live::CatchUps;
use types::State;
pub(super) use types::{Action, Cause, Outcome, Route};

/// The time before the end of the quiet period at which the last offsets are copied and the last records verified.
const HEAD_START: Duration = Duration::from_millis(800);
/// The pause after an attempt that has failed although the source was quiet.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// The time after which a confirmed migration ends at an obstacle that needs the operator.
const LASTING_MAX: Duration = Duration::from_secs(10);
/// The time for which the cut-over stays on offer despite a temporary obstacle, such as a leader change.
const OBSTACLE_MAX: Duration = Duration::from_secs(3);
/// The interval at which the fence is checked. Another command lifts it when it fails.
const FENCE_INTERVAL: Duration = Duration::from_secs(5);
/// The time after which the seal of another command counts as abandoned.
const SEALED_MAX: Duration = Duration::from_secs(20);
/// The number of times that the target may refuse sealed copies.
const REFUSALS_MAX: u32 = 3;

/// A migration between two decisions.
#[derive(Debug)]
pub(super) struct Machine {
    route: Route,
    state: State,
    /// The reason for which it waits.
    pub(super) obstacle: Option<Obstacle>,
    /// The time at which the cut-over began, and that since which an obstacle has needed the operator.
    begun: Option<Instant>,
    lasting: Option<Instant>,
    /// The time since which another command has sealed a copy.
    sealed: Option<Instant>,
    /// The topics that were fenced last, and that time.
    fenced: Option<(BTreeSet<String>, Instant)>,
    /// The earliest time of the next attempt, once one has failed.
    retry: Option<Instant>,
    refusals: u32,
    catch_ups: CatchUps,
    /// The reason why the last attempt has failed.
    failed: Option<Obstacle>,
}

/// The next state, and the action that replaces the one that runs.
type Transition = (State, Option<Action>);

impl Machine {
    /// Returns a migration and its first action.
    pub(super) fn start(route: Route) -> (Self, Action) {
        let (state, action) = if route.rehearses {
            (State::Rehearsing, Action::Rehearse)
        } else {
            (State::Preparing, Action::Prepare)
        };
        (
            Self {
                route,
                state,
                obstacle: None,
                begun: None,
                lasting: None,
                sealed: None,
                fenced: None,
                retry: None,
                refusals: 0,
                catch_ups: CatchUps::default(),
                failed: None,
            },
            action,
        )
    }

    /// Moves on, given the facts and the outcome of an action that has just ended.
    pub(super) fn next(&mut self, facts: &Facts<'_>, outcome: Option<Outcome>) -> Option<Action> {
        let state = self.state.clone();
        let interruption = self.interruption(facts).filter(|_| state.may_end(outcome.is_some()));
        let (state, action) = match (outcome, interruption) {
            (_, Some(cause)) => self.undo(cause),
            (Some(outcome), None) => self.after(state, outcome, facts),
            (None, None) => self.meanwhile(state, facts),
        };
        self.lasting = match &self.obstacle {
            Some(obstacle) if obstacle.is_lasting && facts.is_confirmed => self.lasting.or(Some(facts.now)),
            // Keep the timer during an attempt, which reports its obstacle only at its end.
            obstacle => self.lasting.filter(|_| obstacle.is_none() && self.begun.is_some()),
        };
        self.sealed = self.sealed.or(Some(facts.now)).filter(|_| facts.others.has_sealed && state.is_idle());
        self.state = state;
        action
    }

    /// Returns the phase that the operator sees, unless it remains the last one.
    pub(super) fn phase(&self) -> Option<Phase> {
        Some(match self.state {
            State::Undoing { was_cutting_over: false } => return None,
            State::Resuming if self.route.has_begun_promotions => Phase::Promoting,
            State::Rehearsing | State::Preparing | State::Resuming => Phase::Preparing,
            State::Ready { .. } => Phase::Waiting,
            State::Promoting | State::Switching | State::Completing => Phase::Promoting,
            State::Finishing => Phase::Finishing,
            _ if self.begun.is_some() => Phase::CuttingOver,
            _ => Phase::Copying,
        })
    }

    pub(super) const fn is_fenced(&self) -> bool {
        self.fenced.is_some()
    }

    /// Returns true if the applications wait for the comparison of the last records.
    pub(super) const fn awaits_verification(&self) -> bool {
        matches!(self.state, State::Refreshing(_) | State::Verifying(_))
    }

    /// Returns true if the clients of gateways wait for their copy.
    pub(super) const fn awaits_last_records(&self) -> bool {
        matches!(self.state, State::Closing(_))
    }

    /// Returns a reason to end without a promotion.
    fn interruption(&self, facts: &Facts<'_>) -> Option<Cause> {
        let deadline = self.begun.zip(self.route.timeout).map(|(begun, time)| later(begun, time));
        let lasting = self.obstacle.as_ref().filter(|obstacle| obstacle.is_lasting);
        if let Some(overtaken) = facts.overtaken() {
            Some(Cause::Overtaken(overtaken))
        } else if facts.is_stopped {
            Some(Cause::Stopped)
        } else if let Some(hold) = facts.hold.time.as_ref().filter(|hold| hold.end < facts.now) {
            Some(Cause::HeldTooLong(hold.end - hold.start, self.obstacle.clone().or(self.failed.clone())))
        } else if deadline.is_some_and(|deadline| deadline < facts.now) {
            Some(Cause::Late(self.obstacle.clone()))
        } else {
            lasting.filter(|_| facts.has_passed(LASTING_MAX, self.lasting)).cloned().map(Cause::Blocked)
        }
    }

    /// Decides at the end of an action.
    fn after(&mut self, state: State, outcome: Outcome, facts: &Facts<'_>) -> Transition {
        match (state, outcome) {
            (State::Promoting | State::Switching | State::Completing, Outcome::Failed(error)) => {
                self.undo(Cause::Incomplete(error))
            }
            (_, Outcome::Failed(error)) => self.undo(Cause::Failed(error)),
            (State::Sealing(_), Outcome::Blocked(obstacle)) if obstacle.is_lasting => {
                self.refusals = self.refusals.saturating_add(1);
                if self.refusals < REFUSALS_MAX {
                    self.again(obstacle, facts)
                } else {
                    self.undo(Cause::Blocked(obstacle))
                }
            }
            (_, Outcome::Blocked(obstacle)) => self.again(obstacle, facts),
            (State::Rehearsing, _) => (State::Preparing, Some(Action::Prepare)),
            (State::Preparing, _) => (State::Resuming, Some(Action::Resume)),
            (State::Resuming, _) if self.route.has_pending => {
                self.open("the copies are being created".into())
            }
            (State::Resuming | State::Completing, _) => (State::Finishing, Some(Action::Finish)),
            (State::Opening, _) if self.begun.is_none() => (State::Copying, None),
            (State::Opening, _) => (State::Draining, None),
            (State::PreparingSwitch, _) => self.drain(facts),
            (State::Updating, _) if facts.hold.time.is_none() => (State::AwaitingGap, Some(Action::AwaitGap)),
            (State::AwaitingGap, Outcome::Gap(ends)) => self.catch_up(ends, facts.now, facts),
            (State::Updating | State::Holding, _) => (State::CopyingRest, Some(Action::CopyRest)),
            (State::CopyingRest, Outcome::Looked(look)) => self.close(look, facts),
            (State::Fencing(topics), _) => {
                self.fenced = Some((topics, facts.now));
                self.drain(facts)
            }
            (State::Refreshing(ends), _) => self.meanwhile(State::Verifying(ends), facts),
            (State::Confirming(ends), Outcome::Looked(look)) => match self.judge(&ends, &look, facts) {
                Ok(()) => (State::Stopping(look), Some(Action::Stop)),
                Err(obstacle) => self.again(obstacle, facts),
            },
            (State::Stopping(look), _) => (State::Sealing(look.clone()), Some(Action::Seal(look))),
            (State::Sealing(look), _) if self.route.is_live => {
                (State::Announcing(look), Some(Action::Announce))
            }
            (State::Sealing(look), _) => (State::Rechecking(look), Some(Action::Look)),
            (State::Rechecking(first), Outcome::Looked(look)) => {
                match self.judge(&first.ends, &look, facts) {
                    Ok(()) if first.configs != look.configs => {
                        self.again("configs have changed at the source".into(), facts)
                    }
                    Ok(()) => (State::Promoting, Some(Action::Promote(look))),
                    Err(obstacle) => self.again(obstacle, facts),
                }
            }
            (State::Announcing(look), _) => (State::Promoting, Some(Action::Promote(look))),
            (State::Promoting, _) if self.route.is_live => (State::Switching, Some(Action::Switch)),
            (State::Promoting | State::Switching, _) => (State::Completing, Some(Action::Complete)),
            (state, _) => (state, None),
        }
    }

    /// Decides while no action runs, or before one has ended.
    fn meanwhile(&mut self, state: State, facts: &Facts<'_>) -> Transition {
        match &state {
            State::Copying | State::Draining if facts.has_passed(SEALED_MAX, self.sealed) => {
                self.open("another command has left its promotion unfinished".into())
            }
            State::Copying | State::Ready { .. } => self.offer(&state, facts),
            State::Draining => self.drain(facts),
            State::CatchingUp(ends, since) => self.catch_up(Arc::clone(ends), *since, facts),
            State::Closing(look) => self.close(Arc::clone(look), facts),
            State::PreparingSwitch | State::AwaitingGap | State::Holding => {
                self.obstacle = facts.hold.waits_for.clone().map(Into::into);
                (state, None)
            }
            State::Fencing(_) => {
                self.obstacle = match facts.are_healthy().err() {
                    Some(cause) if !self.is_fenced() => {
                        Some(format!("the fence is not set yet: {}", cause.text).into())
                    }
                    cause => cause.or(self.obstacle.take()),
                };
                (state, None)
            }
            State::Refreshing(ends) | State::Verifying(ends) | State::Confirming(ends) => {
                match facts.are_quiet(HEAD_START).and_then(|()| facts.have_ends(ends)) {
                    Err(obstacle) => self.again(obstacle, facts),
                    Ok(()) if matches!(state, State::Verifying(_)) && facts.are_settled(ends) => {
                        (State::Confirming(ends.clone()), Some(Action::Look))
                    }
                    Ok(()) => (state, None),
                }
            }
            _ => (state, None),
        }
    }

    /// Offers the cut-over, withdraws the offer, or begins.
    fn offer(&mut self, state: &State, facts: &Facts<'_>) -> Transition {
        self.obstacle = None;
        match (facts.are_ready(), state) {
            (Ok(()), _) if facts.is_confirmed => {
                self.begun = Some(facts.now);
                if self.route.is_live {
                    (State::PreparingSwitch, Some(Action::PrepareSwitch))
                } else {
                    self.drain(facts)
                }
            }
            (Ok(()), _) => (State::Ready { obstacle_since: None }, None),
            (Err(obstacle), State::Ready { obstacle_since })
                if !(obstacle.is_lasting
                    || facts.is_confirmed
                    || facts.has_passed(OBSTACLE_MAX, *obstacle_since)) =>
            {
                (State::Ready { obstacle_since: obstacle_since.or(Some(facts.now)) }, None)
            }
            (Err(obstacle), _) => {
                self.obstacle = Some(obstacle);
                (State::Copying, None)
            }
        }
    }

    /// Fences the source unless an obstacle is known, and begins an attempt when it is about to be quiet.
    fn drain(&mut self, facts: &Facts<'_>) -> Transition {
        if self.route.is_live {
            return self.update(facts);
        }
        let topics = || facts.topics.intervals.keys();
        let is_fenced = self.fenced.as_ref().is_some_and(|(fenced, at)| {
            topics().all(|topic| fenced.contains(topic)) && !facts.has_passed(FENCE_INTERVAL, Some(*at))
        });
        let hindrance = facts.are_unhindered().err();
        // Once the fence is set, it is maintained despite obstacles.
        let may_fence =
            self.route.fences && (hindrance.is_none() || self.is_fenced() || self.route.inherits_fence);
        if may_fence && !is_fenced && facts.topics.are_current(facts.now).is_ok() {
            return (
                State::Fencing(topics().cloned().collect()),
                Some(Action::Fence(topics().cloned().collect())),
            );
        } else if hindrance.is_some() {
            self.obstacle = facts.are_healthy().err().or(hindrance);
            return (State::Draining, None);
        } else if self.retry.is_some_and(|retry| facts.now < retry) {
            return (State::Draining, None);
        }
        // After an attempt that was too early, the next one waits for the whole quiet period.
        self.obstacle = facts.are_quiet(if self.retry.is_some() { Duration::ZERO } else { HEAD_START }).err();
        match self.obstacle {
            Some(_) => (State::Draining, None),
            None => (State::Refreshing(facts.topics.last.clone()), Some(Action::Refresh)),
        }
    }

    /// Checks that a source with these ends can be left now.
    fn judge(&mut self, ends: &Ends, look: &LastLook, facts: &Facts<'_>) -> Result<(), Obstacle> {
        if look.lacks_fence {
            self.fenced = None;
            return Err("the fence is being set again".into());
        }
        facts.are_complete(ends, look)
    }

    /// Gives up an attempt.
    fn again(&mut self, obstacle: Obstacle, facts: &Facts<'_>) -> Transition {
        if self.route.is_live && self.state.has_stopped_mirror() {
            // The clients must not wait for a new mirror.
            return self.undo(Cause::Blocked(obstacle));
        }
        self.retry = Some(facts.now + if self.route.is_live { RETRY_PAUSE / 10 } else { RETRY_PAUSE });
        self.failed = Some(obstacle.clone());
        if self.state.has_stopped_mirror() {
            return self.open(obstacle);
        }
        self.obstacle = Some(obstacle);
        (State::Draining, Some(Action::Wait))
    }

    fn open(&mut self, obstacle: Obstacle) -> Transition {
        self.obstacle = Some(obstacle);
        (State::Opening, Some(Action::Open))
    }

    fn undo(&mut self, cause: Cause) -> Transition {
        // A host may carry out a promotion whose request has failed.
        let is_final = match self.state {
            State::Promoting => !self.route.is_direct,
            State::Switching | State::Completing => true,
            _ => false,
        };
        let fence = if self.route.fences && !is_final {
            ", and lifts the fence if both clusters show that nothing has moved"
        } else {
            ""
        };
        self.obstacle = Some(format!("the command is ending{fence}").into());
        let unseals = self.route.is_direct && self.state.has_stopped_mirror();
        (
            State::Undoing { was_cutting_over: self.phase() == Some(Phase::CuttingOver) },
            Some(Action::Undo { cause, unseals, lifts_fence: self.route.fences && !is_final }),
        )
    }
}
