//! Reads the route, and takes its steps by compare-and-set.

use crate::cluster::link::ClusterLink;
use crate::cluster::store::Pace;
use crate::records::route::{Route, Stage, Stored};

const REGISTER: &str = "switch/route/";

impl ClusterLink {
    /// Returns the route as it was read last.
    pub fn route(&self) -> anyhow::Result<Route> {
        Ok(match self.store.current(REGISTER)?.map(|current| current.value) {
            Some(
                Stored::ByOwner { by_owner: route }
                | Stored::InWaves { in_waves: route }
                | Stored::Whole(route),
            ) => route,
            None => Route::default(),
        })
    }

    pub async fn read_route(&self) -> anyhow::Result<Route> {
        self.store.sync().await?;
        self.route()
    }

    /// Describes the clients that a gateway could not serve with this cluster alone.
    pub async fn moved_clients(&self) -> anyhow::Result<Option<String>> {
        if self.store.is_missing().await? {
            return Ok(None);
        }
        let route = self.read_route().await?;
        let from = self.address();
        if route.stage == Stage::Left {
            return Ok(Some(format!("the clients of {from} have moved to {}", route.attempt.address)));
        }
        let has_waves = self.placement(&route)?.division.is_some();
        Ok(has_waves.then(|| format!("waves of {from} have moved to another cluster")))
    }

    /// Returns false if someone else has changed the route first.
    pub(crate) async fn propose(&self, next: &Route) -> anyhow::Result<bool> {
        let has_waves =
            next.placed.is_some() || next.stage != Stage::Serving && !next.attempt.moving_set.is_everyone();
        let is_by_owner =
            next.placed.as_ref().map_or(next.attempt.moving_set.is_by_owner(), |placed| placed.is_by_owner);
        let stored = if is_by_owner {
            Stored::ByOwner { by_owner: next.clone() }
        } else if has_waves {
            Stored::InWaves { in_waves: next.clone() }
        } else {
            Stored::Whole(next.clone())
        };
        let last = self.route().unwrap_or_default();
        let has_won = self.store.propose(REGISTER, next.step, &stored).await?;
        self.log_step(&last, next, has_won);
        Ok(has_won)
    }

    fn log_step(&self, last: &Route, next: &Route, has_won: bool) {
        let cluster = self.address();
        let step = next.step;
        // The step that ends a switch has forgotten its attempt.
        let ended = (last.stage == Stage::Promoting).then_some(&last.attempt.id);
        let attempt = Some(&next.attempt.id).filter(|id| !id.is_empty()).or(ended);
        // A preparation repeats its stage every few seconds.
        let is_repeated =
            next.stage == Stage::Preparing && last.stage == next.stage && last.attempt.id == next.attempt.id;
        if !has_won {
            tracing::info!(cluster, step, attempt, "another process has taken this step of the route");
        } else if !is_repeated {
            let stage = next.stage.name();
            tracing::info!(
                cluster,
                stage,
                step,
                switches = next.latest_era(),
                attempt,
                moves = (next.stage == Stage::Preparing)
                    .then(|| tracing::field::display(&next.attempt.moving_set)),
                "the route has taken a step"
            );
        }
    }
}

impl Stage {
    pub(crate) fn pace(self) -> Pace {
        if self <= Self::Preparing { Pace::Usual } else { Pace::Hurried }
    }
}
