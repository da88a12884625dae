//! The transitions of a live migration before and during the hold. During the hold, only the mirror is observed.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::types::State;
use super::{Action, Cause, Machine, Transition};
use crate::migration::obstacles::lasting;
use crate::migration::readiness::{Facts, LastLook};
use crate::offsets::Ends;

/// The copies are near enough for a hold if they catch up within this part of it.
const HOLD_PARTS: u32 = 8;
/// The number of times that they may need longer than a whole hold.
const TOO_SLOW_MAX: u32 = 3;

/// The times in which the copies have reached earlier ends of the source.
#[derive(Debug, Default)]
pub(super) struct CatchUps {
    last: Option<Duration>,
    too_slow: u32,
}

impl Machine {
    /// Lets the mirror copy configs, committed offsets and ACLs, unless an obstacle is known.
    pub(super) fn update(&mut self, facts: &Facts<'_>) -> Transition {
        if facts.hold.time.is_none() {
            self.obstacle = facts.are_ready().and_then(|()| facts.are_unhindered()).err();
            if self.obstacle.is_some() {
                return (State::Draining, None);
            }
        }
        match self.retry {
            Some(retry) if facts.now < retry => (State::Draining, None),
            _ => (State::Updating, Some(Action::Refresh)),
        }
    }

    /// Begins the hold once further catching up would not reduce what remains to be copied in it.
    pub(super) fn catch_up(&mut self, ends: Arc<Ends>, since: Instant, facts: &Facts<'_>) -> Transition {
        self.obstacle = facts.are_ready().and_then(|()| facts.are_unhindered()).err();
        if self.obstacle.is_some() {
            return (State::Draining, None);
        } else if facts.are_behind(&ends) {
            return (State::CatchingUp(ends, since), None);
        }
        let took = facts.now.saturating_duration_since(since);
        let hold = facts.hold.limit;
        let is_no_faster = self.catch_ups.last.replace(took).is_some_and(|last| took >= last);
        self.catch_ups.too_slow += u32::from(took > hold);
        if took <= hold / HOLD_PARTS || is_no_faster && took <= hold {
            self.failed = None;
            (State::Holding, Some(Action::Hold(ends)))
        } else if self.catch_ups.too_slow < TOO_SLOW_MAX {
            (State::AwaitingGap, Some(Action::AwaitGap))
        } else {
            self.undo(Cause::Blocked(lasting(format!(
                "the copies follow their source after {took:.1?}, which exceeds the hold of {hold:?}; raise --hold-ms, or cut over while less is written"
            ))))
        }
    }

    /// Stops the mirror once the target has everything of this look.
    pub(super) fn close(&mut self, look: Arc<LastLook>, facts: &Facts<'_>) -> Transition {
        if let Err(obstacle) = facts.are_not_ahead(&look.ends) {
            return self.undo(Cause::Blocked(obstacle));
        } else if let Err(obstacle) = facts.have_same_topics(&look) {
            return self.again(obstacle, facts);
        }
        self.obstacle = facts.have_records(&look.ends).err();
        if self.obstacle.is_some() {
            return (State::Closing(look), None);
        }
        match facts.have_offsets(&look) {
            Ok(()) => (State::Stopping(look), Some(Action::Stop)),
            Err(obstacle) => self.again(obstacle, facts),
        }
    }
}
