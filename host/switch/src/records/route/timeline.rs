//! The time that an attempt to switch has spent in each stage. It travels in the route, so every gateway knows it, also after a restart.
//!
//! It also gives the status page the last switch and the last attempt, with their outcomes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Arrival, Route, Stage};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timeline {
    /// The times of the first step and of the last one, by the clocks of those who took them. They are 0 before the first.
    begun_ms: i64,
    changed_ms: i64,
    stages: BTreeMap<Stage, u64>,
}

/// A switch or an attempt, as the status page shows it.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Summary {
    outcome: Outcome,
    begun_ms: i64,
    /// The time in which clients were delayed.
    hold_ms: u64,
    steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Outcome {
    Running,
    /// It has ended before the hold.
    Cancelled,
    FellBack,
    Switched,
    FailedOver,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Step {
    stage: Stage,
    ms: u64,
}

impl Timeline {
    /// Returns the timeline after a step that ends this stage.
    pub(crate) fn after(&self, stage: Stage, now_ms: i64) -> Self {
        let mut next = Self { changed_ms: now_ms, ..self.clone() };
        if self.begun_ms == 0 {
            next.begun_ms = now_ms;
        } else if (Stage::Preparing..Stage::Left).contains(&stage) {
            let time = next.stages.entry(stage).or_default();
            *time = time.saturating_add(now_ms.saturating_sub(self.changed_ms).try_into().unwrap_or(0));
        }
        next
    }

    fn summary(&self, outcome: Outcome) -> Option<Summary> {
        (self.begun_ms != 0).then(|| Summary {
            outcome,
            begun_ms: self.begun_ms,
            hold_ms: self.stages.range(Stage::Draining..).fold(0, |all, (_, ms)| ms.saturating_add(all)),
            steps: self.stages.iter().map(|(stage, ms)| Step { stage: *stage, ms: *ms }).collect(),
        })
    }
}

impl Route {
    /// Describes the last switch, which has this arrival. Earlier releases have not timed theirs.
    pub(crate) fn last_switch(&self, arrival: Option<&Arrival>) -> Option<Summary> {
        let is_forced = arrival.is_some_and(|arrival| arrival.is_forced);
        self.switched.summary(if is_forced { Outcome::FailedOver } else { Outcome::Switched })
    }

    /// Describes the last attempt to end this era.
    pub fn last_attempt(&self, now_ms: i64) -> Option<Summary> {
        let timeline = &self.attempt.timeline;
        match self.stage {
            _ if timeline.begun_ms == 0 => None,
            Stage::Serving if timeline.stages.range(Stage::Draining..).next().is_none() => {
                timeline.summary(Outcome::Cancelled)
            }
            Stage::Serving => timeline.summary(Outcome::FellBack),
            Stage::Left => timeline.summary(Outcome::Switched),
            stage => timeline.after(stage, now_ms).summary(Outcome::Running),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_times_of_a_repeated_stage_add_up_and_no_clock_makes_one_negative() {
        let mut route = Route::default();
        let mut outcomes = Vec::new();
        let steps = [
            (Stage::Preparing, 1_000),
            (Stage::Draining, 4_000),
            (Stage::Holding, 4_100),
            (Stage::Draining, 4_150),
            (Stage::Holding, 4_350),
            (Stage::Serving, 2_000),
        ];
        for (stage, now_ms) in steps {
            route.attempt.timeline = route.attempt.timeline.after(route.stage, now_ms);
            route.stage = stage;
            outcomes.extend(route.last_attempt(now_ms + 7).map(|found| (found.outcome, found.hold_ms)));
        }
        let running = [0, 7, 107, 157, 357].map(|hold_ms| (Outcome::Running, hold_ms));
        assert_eq!(outcomes, [&running[..], &[(Outcome::FellBack, 350)]].concat());
        assert_eq!((route.last_switch(None), Route::default().last_attempt(1)), (None, None));
    }
}
