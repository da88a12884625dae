//! Lets only one gateway rebuild each classic group, and limits how many groups it rebuilds at a time.
//!
//! If the tries keep failing, the group is dissolved, and its members join again.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{MovedGroup, Seat, Settled, State, stand_ins};
use crate::gateway::gate::only_while;
use crate::gateway::spares::Spares;

/// The number of groups that one gateway rebuilds at a time. Each member takes a connection.
pub(super) const REBUILT_MAX: usize = 50;
/// The ages at which a claim is renewed, at which its gateway stops, and at which another one takes over.
const RENEWED: Duration = Duration::from_secs(2);
const VALID: Duration = Duration::from_secs(8);
const ABANDONED: Duration = Duration::from_secs(10);
/// Commits wait during the rebuild. Those that have waited for the switch pass first, so that the two pauses do not add up.
const HEAD_START: Duration = Duration::from_secs(2);
/// The time limits of one try, and for beginning another.
const TRY_MAX: Duration = Duration::from_secs(40);
const TRIES_MAX: Duration = Duration::from_secs(60);
const LOST: &str = "another gateway has taken over";
const EXPIRED: &str = "the cluster has not stored the progress in time, so the gateway begins again";

impl MovedGroup<'_> {
    /// Rebuilds the group, unless another gateway does.
    pub(super) async fn rebuild(
        self,
        gateway: &str,
        turns: &Semaphore,
        seats: &Spares<Seat>,
    ) -> anyhow::Result<()> {
        sleep_until(self.era.begun + HEAD_START).await;
        let _turn = turns.acquire().await?;
        let claim = State::Claimed(gateway.to_owned());
        let renewed = Mutex::new(Instant::now());
        let step = match self.state()? {
            None => 0,
            Some(last)
                if last.value == claim || matches!(last.value, State::Claimed(_)) && last.age > ABANDONED =>
            {
                last.step
            }
            Some(_) => return Ok(()),
        };
        if !self.propose(step.saturating_add(1), &claim).await? {
            return Ok(());
        }
        let settled = tokio::select! {
            settled = only_while(|| renewed.lock().elapsed() < VALID, self.keep_trying(seats)) => settled.context(EXPIRED)?,
            lost = self.keep_claim(&claim, &renewed) => return lost,
        };
        let settled = State::Settled(settled);
        // Retry, because a cancelled renewal of the claim may still win the step.
        while !self.propose(self.step_after(&claim)?, &settled).await? {}
        Ok(())
    }

    async fn keep_claim(self, claim: &State, renewed: &Mutex<Instant>) -> anyhow::Result<()> {
        loop {
            let due = *renewed.lock() + RENEWED;
            sleep_until(due).await;
            let begun = Instant::now();
            ensure!(self.propose(self.step_after(claim)?, claim).await?, LOST);
            *renewed.lock() = begun;
        }
    }

    fn step_after(self, claim: &State) -> anyhow::Result<u64> {
        Ok(self.state()?.filter(|last| last.value == *claim).context(LOST)?.step.saturating_add(1))
    }

    async fn keep_trying(self, seats: &Spares<Seat>) -> Settled {
        let link = &self.era.link;
        let begun = Instant::now();
        loop {
            match timeout(TRY_MAX, stand_ins::rebuild(link, self.group, seats))
                .await
                .context("its coordinator does not answer")
                .flatten()
            {
                Ok(settled) => return settled,
                Err(error) if begun.elapsed() > TRIES_MAX => {
                    return Settled::Dissolved { problem: Some(format!("{error:#}")) };
                }
                Err(error) => tracing::info!(
                    group = self.group.id,
                    error = format!("{error:#}"),
                    "rebuilding the group again"
                ),
            }
            sleep(RENEWED / 4).await;
        }
    }
}
