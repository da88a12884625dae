//! Decides which of the planned actions start now.
//!
//! A topic has one kind of step in progress at a time. Topics with the same kind share a batch, and batches run side by side. If a
//! plan repeats the actions that have just run, they have had no effect. They then wait for a growing time, in which the topic's other
//! steps have their turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::action::{Action, Kind, Resource};
use crate::errors::{ApiError, Failures};

/// The first and the longest pause before actions are repeated. A stopped host cannot register for a session timeout after each request
/// that names it.
const PAUSES: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(30));
/// The longest pause for the steps that usually wait, as those of a promotion do.
const SHORT_PAUSE_MAX: Duration = Duration::from_millis(400);
/// The number of batches of one kind that run at the same time.
const BATCHES_MAX: usize = 4;
/// The sum by which a batch raises leader epochs. The next one can start after about a second.
pub(super) const RAISES_MAX: i32 = 20_000;
/// The time without other steps after which those in the background start.
const QUIET: Duration = Duration::from_secs(3);

/// Actions of one kind that run together.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) kind: Kind,
    pub(super) actions: Vec<Action>,
}

/// The last attempt of a topic's steps of one kind.
struct Attempt {
    actions: Vec<Action>,
    /// The pause after it.
    pause: Duration,
    /// The end of this pause, or `None` while it runs.
    until: Option<Instant>,
    failure: Option<ApiError>,
}

/// The steps in progress, and those that wait for another attempt.
pub(super) struct Schedule {
    attempts: BTreeMap<(Uuid, Kind), Attempt>,
    running: Vec<Kind>,
    /// The last moment at which a new step was started, except in the background.
    active: Instant,
    /// The topics of the last batch in the background. Their roles change because of it.
    background: BTreeSet<Uuid>,
    /// The moment of the last round.
    now: Instant,
}

impl Schedule {
    pub(super) fn new(now: Instant) -> Self {
        Self { attempts: BTreeMap::new(), running: Vec::new(), active: now, background: BTreeSet::new(), now }
    }

    /// Returns the batches that start now. A topic's actions are in the order of their urgency.
    pub(super) fn start(&mut self, actions: Vec<Action>, now: Instant) -> Vec<Batch> {
        self.now = now;
        let mut order = Vec::new();
        let mut planned = BTreeMap::<(Uuid, Kind), Vec<Action>>::new();
        for action in actions {
            let key = (action.topic, action.kind());
            planned
                .entry(key)
                .or_insert_with(|| {
                    order.push(key);
                    Vec::new()
                })
                .push(action);
        }
        self.attempts.retain(|key, attempt| attempt.until.is_none() || planned.contains_key(key));
        let turn = |(topic, kind): (Uuid, Kind)| (topic, kind.resource == Resource::Roles);
        let in_progress = self.attempts.iter().filter(|(_, attempt)| attempt.until.is_none());
        let mut taken: BTreeSet<_> = in_progress.map(|(key, _)| turn(*key)).collect();
        let mut due: BTreeMap<Kind, Vec<Vec<Action>>> = BTreeMap::new();
        for key in order {
            let Some(actions) = planned.remove(&key) else { continue };
            let last = self.attempts.get(&key).filter(|last| last.actions == actions);
            if last.is_none_or(|last| last.until <= Some(now))
                && self.is_free(key.1)
                && taken.insert(turn(key))
            {
                due.entry(key.1).or_default().push(actions);
            }
        }
        let mut due: Vec<_> = due.into_iter().collect();
        due.sort_by_key(|(kind, _)| kind.resource);
        due.into_iter().filter_map(|(kind, topics)| self.batch(kind, topics)).collect()
    }

    /// Returns true if a batch of this kind can start.
    fn is_free(&self, kind: Kind) -> bool {
        let is_spare_free = || self.running.iter().all(|other| other.resource < Resource::Spare);
        match kind.resource {
            Resource::Roles | Resource::Topic | Resource::Lock => {
                self.running.iter().filter(|other| **other == kind).count() < BATCHES_MAX
            }
            Resource::Spare => is_spare_free(),
            Resource::Background => is_spare_free() && self.now >= self.active + QUIET,
        }
    }

    /// Forms a batch from the actions of these topics. Small raises of leader epochs do not wait for large ones.
    fn batch(&mut self, kind: Kind, mut topics: Vec<Vec<Action>>) -> Option<Batch> {
        if !self.is_free(kind) {
            return None;
        }
        topics.sort_by_cached_key(|actions| actions.iter().map(Action::raises).fold(0, i32::saturating_add));
        let mut batch = Batch { kind, actions: Vec::new() };
        let mut raises = 0_i32;
        for actions in topics {
            let Some(topic) = actions.first().filter(|_| raises < RAISES_MAX).map(|first| first.topic) else {
                break;
            };
            batch.actions.extend(actions.iter().cloned().take_while(|action| {
                let fits = raises < RAISES_MAX;
                raises = raises.saturating_add(action.raises());
                fits
            }));
            self.begin(topic, kind, actions);
        }
        if kind.resource == Resource::Background {
            self.background = batch.actions.iter().map(|action| action.topic).collect();
        }
        self.running.push(kind);
        Some(batch)
    }

    fn begin(&mut self, topic: Uuid, kind: Kind, actions: Vec<Action>) {
        let last = self.attempts.remove(&(topic, kind));
        let longest = if kind.may_wait { SHORT_PAUSE_MAX } else { PAUSES.1 };
        let repeated = last.as_ref().filter(|last| last.actions == actions);
        let pause = repeated.map(|last| last.pause.saturating_mul(2).min(longest));
        let is_background = kind.resource == Resource::Background
            || kind.resource == Resource::Roles && self.background.contains(&topic);
        if pause.is_none() && !is_background {
            self.active = self.now;
        }
        let pause = pause.unwrap_or(PAUSES.0);
        let failure = last.and_then(|last| last.failure);
        self.attempts.insert((topic, kind), Attempt { actions, pause, until: None, failure });
    }

    /// Notes the end of a batch. Returns the failures that its last attempt did not have.
    pub(super) fn finish(&mut self, batch: &Batch, mut failures: Failures, now: Instant) -> Failures {
        if let Some(place) = self.running.iter().position(|kind| *kind == batch.kind) {
            self.running.swap_remove(place);
        }
        for topic in batch.actions.iter().map(|action| action.topic).collect::<BTreeSet<_>>() {
            let Some(attempt) = self.attempts.get_mut(&(topic, batch.kind)) else { continue };
            attempt.until = Some(now + attempt.pause);
            let failure = failures.get(&topic).cloned();
            if std::mem::replace(&mut attempt.failure, failure) == attempt.failure {
                failures.remove(&topic);
            }
        }
        failures
    }

    /// Ends all pauses, because a broker has started or stopped.
    pub(super) fn hurry(&mut self) {
        for attempt in self.attempts.values_mut() {
            attempt.pause = PAUSES.0;
            attempt.until = attempt.until.min(Some(self.now));
        }
    }

    /// Returns the end of the next pause.
    pub(super) fn next_attempt(&self) -> Option<Instant> {
        self.attempts.values().filter_map(|attempt| attempt.until).filter(|until| *until > self.now).min()
    }
}

/// Returns the actions of a batch that newer facts still require, as they are now.
pub(super) fn still_due(batch: &Batch, mut planned: Vec<Action>) -> Vec<Action> {
    let started: BTreeSet<_> = batch.actions.iter().map(|action| (action.topic, action.index)).collect();
    planned.retain(|action| action.kind() == batch.kind && started.contains(&(action.topic, action.index)));
    planned
}
