//! Measures how long each hold delays the clients of this gateway, and logs each stage. Makes no request.

use std::time::Duration;

use tokio::time::Instant;

use crate::records::route::{Route, Stage};

/// The holds since the start of the gateway.
#[derive(Clone, Debug, Default)]
pub struct Holds {
    stage: Stage,
    /// The beginning of the present hold, and its era.
    begun: Option<(Instant, u16)>,
    /// The length of the last hold that has ended.
    pub last: Option<Duration>,
    pub switched: u64,
    pub fell_back: u64,
}

impl Holds {
    /// Returns the time for which clients have been delayed, if they are.
    pub fn present(&self) -> Option<Duration> {
        self.begun.map(|(at, _)| at.elapsed())
    }

    /// Notes the route that the gateway follows. A hold lasts until it has a lease again.
    pub(super) fn follow(&mut self, route: &Route, has_lease: bool) {
        if std::mem::replace(&mut self.stage, route.stage) != route.stage {
            let stage = route.stage.name();
            let target = route.attempt.address.as_str();
            let attempt = route.attempt.id.as_str();
            tracing::info!(
                stage,
                target = (!target.is_empty()).then_some(target),
                attempt = (!attempt.is_empty()).then_some(attempt),
                moves = (route.stage == Stage::Preparing)
                    .then(|| tracing::field::display(&route.attempt.moving_set)),
                "{}",
                meaning(route.stage)
            );
        }
        match route.stage {
            Stage::Draining | Stage::Holding | Stage::Promoting => {
                self.begun.get_or_insert_with(|| (Instant::now(), route.latest_era()));
            }
            Stage::Serving | Stage::Preparing if has_lease => self.end(route.latest_era()),
            _ => {}
        }
    }

    fn end(&mut self, era: u16) {
        let Some((begun, held_era)) = self.begun.take() else { return };
        let time = begun.elapsed();
        self.last = Some(time);
        let hold_ms = time.as_millis();
        if era == held_era {
            self.fell_back += 1;
            tracing::warn!(hold_ms, "the switch has fallen back: the clients continue at the same cluster");
        } else {
            self.switched += 1;
            tracing::info!(hold_ms, "the switch is complete: the clients continue at the other cluster");
        }
    }
}

const fn meaning(stage: Stage) -> &'static str {
    match stage {
        Stage::Serving => "no switch is under way",
        Stage::Preparing => "a switch is being prepared",
        Stage::Draining => "a switch delays new transactions",
        Stage::Holding => "a switch holds the requests for all that moves",
        Stage::Promoting => "a switch holds the requests for all that moves until the copies are promoted",
        Stage::Left => "the clients have left this cluster",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_hold_lasts_until_the_gateway_forwards_again() {
        let mut holds = Holds::default();
        let steps = [
            (0, Stage::Preparing, true),
            (0, Stage::Serving, true),
            (0, Stage::Draining, true),
            (0, Stage::Preparing, true),
            (0, Stage::Holding, true),
            (0, Stage::Left, true),
            (1, Stage::Serving, false),
            (1, Stage::Serving, true),
        ];
        for (era, stage, has_lease) in steps {
            holds.follow(&Route { era, stage, ..Route::default() }, has_lease);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
        assert_eq!((holds.fell_back, holds.switched, holds.present()), (1, 1, None));
        assert_eq!(holds.last, Some(Duration::from_secs(3)));
    }
}
