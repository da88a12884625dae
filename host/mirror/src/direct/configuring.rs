//! Changes the configs of a copy or a scratch topic, and reads each change back. A target may refuse a config, but also
//! accept it and store another value or none.

mod steps;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::TopicSettings;

use super::claims::Claims;
use super::held::{ROLLING, is_for_cleaning};
use super::records::{CopyState, Fillers, HeldConfigs};
use crate::configs::{Change, MIN_INSYNC};
use crate::requests::Denied;
pub(crate) use steps::{Cause, UnappliedChange, first_step};
use steps::{Steps, detour, is_shown};

/// The time in which a broker reports a change, and the time that suffices if there is reason not to expect it.
const SPREAD_MAX: Duration = Duration::from_secs(5);
const SPREAD_MIN: Duration = Duration::from_millis(300);
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// The changes that a target has accepted but not made. They are tried again, with a shorter wait.
#[derive(Debug, Default)]
pub(crate) struct IgnoredChanges(Mutex<BTreeSet<Change>>);

/// A topic whose configs are being changed. Its methods fail only with temporary errors.
#[derive(Debug)]
pub(crate) struct Configuring<'a> {
    pub(crate) claims: &'a Claims,
    pub(crate) ignored: &'a IgnoredChanges,
    pub(crate) topic: String,
    /// The state in which a copy may be changed; `None` for a scratch topic.
    pub(crate) state: Option<Arc<CopyState>>,
    /// The configs that the target has reported last.
    pub(crate) real: TopicSettings,
}

impl<'a> Configuring<'a> {
    pub(crate) fn copy(
        claims: &'a Claims,
        ignored: &'a IgnoredChanges,
        state: &Arc<CopyState>,
        real: TopicSettings,
    ) -> Self {
        Self { claims, ignored, topic: state.claim.topic.clone(), state: Some(Arc::clone(state)), real }
    }

    /// Sets the temporary configs of a copy whose partitions have these fillers.
    pub(crate) async fn hold(
        &mut self,
        configs: &HeldConfigs,
        fillers: &[Fillers],
    ) -> Result<Vec<UnappliedChange>, Denied> {
        let unmet = self.apply(configs.to_hold(&self.real, fillers)).await?;
        if !fillers.contains(&Fillers::Rolling) && self.real.value(ROLLING.0) == Some(ROLLING.1) {
            // The target has refused an unlimited `segment.ms`. Use the final value, or each write would roll a
            // segment.
            let mut own = configs.to_promote(&self.real);
            own.retain(|(name, _)| name == ROLLING.0);
            self.apply(own).await?;
        }
        Ok(unmet)
    }

    /// Sets the configs with which the cleaner removes fillers. Returns the reason if the target does not apply them.
    pub(crate) async fn clean(&mut self, configs: &HeldConfigs) -> Result<Result<(), String>, Denied> {
        if self.real.value(ROLLING.0).is_none() {
            return Ok(Err(format!("the target has no config {}", ROLLING.0)));
        }
        let unmet = self.hold(configs, &[Fillers::Rolling, Fillers::Cleaning]).await?;
        Ok(unmet.iter().find(|one| is_for_cleaning(&one.change.0)).map_or(Ok(()), |one| Err(one.to_string())))
    }

    /// Sets the final configs. A value counts whether it is an override or the default.
    pub(crate) async fn promote(&mut self, configs: &HeldConfigs) -> Result<Vec<UnappliedChange>, Denied> {
        let mut unmet = self.apply(configs.to_promote(&self.real)).await?;
        unmet.retain(|one| configs.has_effect(&one.change, &self.real));
        Ok(unmet)
    }

    /// Makes as many of these changes as the target allows, and returns the others.
    pub(crate) fn apply(
        &mut self,
        changes: Vec<Change>,
    ) -> BoxFuture<'_, Result<Vec<UnappliedChange>, Denied>> {
        Box::pin(async move {
            let steps = Steps::of(changes, &self.real);
            let mut unmet = self.step(&steps.first).await?;
            match steps.obstacle(&unmet) {
                None => unmet.extend(self.step(&steps.second).await?),
                Some(name) => unmet.extend(
                    steps
                        .second
                        .iter()
                        .map(|change| UnappliedChange::new(change, Cause::Needs(name), &self.real)),
                ),
            }
            Ok(unmet)
        })
    }

    async fn step(&mut self, changes: &[Change]) -> Result<Vec<UnappliedChange>, Denied> {
        let refused = match self.send(changes).await? {
            None => Vec::new(),
            Some(denied) if denied.is_unauthorized() => {
                changes.iter().map(|change| (change, denied.clone())).collect()
            }
            Some(_) => self.send_each(changes).await?,
        };
        let accepted = changes.iter().filter(|change| refused.iter().all(|(other, _)| other != change));
        let accepted: Vec<&Change> = accepted.collect();
        self.read_back(&accepted).await?;
        let ignored = accepted.into_iter().filter(|change| !is_shown(change, &self.real));
        let causes = refused.into_iter().map(|(change, denied)| (change, Cause::Refused(denied)));
        let causes = causes.chain(ignored.map(|change| (change, Cause::NotStored)));
        Ok(causes.map(|(change, cause)| UnappliedChange::new(change, cause, &self.real)).collect())
    }

    /// Sends single changes, and returns the refusals. A change may need another one first, as a minimum needs its maximum.
    async fn send_each<'c>(&mut self, changes: &'c [Change]) -> Result<Vec<(&'c Change, Denied)>, Denied> {
        let mut open = Vec::from_iter(changes);
        loop {
            let mut refused = Vec::new();
            let count = open.len();
            for change in open {
                let mut refusal = self.send(std::slice::from_ref(change)).await?;
                if refusal.is_some()
                    && let Some(between) = detour(change, &self.real)
                    && self.send(std::slice::from_ref(&between)).await?.is_none()
                {
                    self.read_back(&[&between]).await?;
                    // Let the change spread, because another broker may validate the next one.
                    sleep(SPREAD_MIN).await;
                    refusal = self.send(std::slice::from_ref(change)).await?;
                }
                refused.extend(refusal.map(|denied| (change, denied)));
            }
            if refused.len() == count {
                return Ok(refused);
            }
            open = refused.into_iter().map(|(change, _)| change).collect();
        }
    }

    /// Sends one request, and returns its refusal.
    async fn send(&self, changes: &[Change]) -> Result<Option<Denied>, Denied> {
        let sent = match &self.state {
            Some(state) => self.claims.alter(state, &self.real, changes).await,
            None => self.claims.alter_scratch(&self.topic, changes).await,
        };
        match sent {
            Err(passing @ Denied::Passing(_)) => Err(passing),
            sent => Ok(sent.err()),
        }
    }

    /// Polls the configs until they show these changes, or the wait is over. A pause of the process does not count as
    /// waiting.
    async fn read_back(&mut self, changes: &[&Change]) -> Result<(), Denied> {
        let before = self.real.clone();
        let mut waited = Duration::ZERO;
        while !changes.is_empty() {
            self.real = self
                .claims
                .real_configs(&self.topic)
                .await
                .map_err(|error| Denied::Passing(error.explained()))?;
            if self.ignored.is_settled(changes, &before, &self.real, waited) {
                break;
            }
            let pause = waited.clamp(PAUSE_MIN, SPREAD_MIN);
            sleep(pause).await;
            waited = waited.saturating_add(pause);
        }
        Ok(())
    }
}

impl IgnoredChanges {
    /// Returns true if there is nothing more to wait for, and then remembers the changes that are missing.
    fn is_settled(
        &self,
        changes: &[&Change],
        before: &TopicSettings,
        now: &TopicSettings,
        waited: Duration,
    ) -> bool {
        let mut known = self.0.lock();
        let (shown, missing): (Vec<&Change>, Vec<&Change>) = changes
            .iter()
            .copied()
            .partition(|change| is_shown(change, now) || !now.all.contains_key(&change.0));
        let has_arrived = changes.iter().any(|(name, _)| before.all.get(name) != now.all.get(name));
        let is_expected =
            |change: &&Change| !known.contains(*change) && change.1.as_deref() != now.value(&change.0);
        let patience = if !has_arrived && missing.iter().any(is_expected) { SPREAD_MAX } else { SPREAD_MIN };
        let is_settled = missing.is_empty() || waited >= patience;
        if is_settled {
            known.retain(|change| !shown.contains(&change));
            known.extend(missing.into_iter().cloned());
        }
        is_settled
    }
}

impl Claims {
    /// Gives a [lowered](super::lowering) copy its final `min.insync.replicas`. `real` has its configs, if they are known.
    pub(super) async fn end_lowering(
        &self,
        state: &Arc<CopyState>,
        ignored: &IgnoredChanges,
        real: Option<TopicSettings>,
    ) -> Result<(), Denied> {
        let configs = self.store.held_configs(&state.claim)?;
        if !configs.holds(MIN_INSYNC) {
            return Ok(());
        }
        let real = match real {
            Some(real) => real,
            None => self.real_configs(&state.claim.topic).await?,
        };
        let mut changes = configs.to_promote(&real);
        changes.retain(|(name, _)| name == MIN_INSYNC);
        let unmet = Configuring::copy(self, ignored, state, real).apply(changes).await?;
        unmet.first().map_or(Ok(()), |unmet| Err(Denied::Unsupported(unmet.to_string())))
    }

    /// Checks whether the target would let [`Configuring::apply`] make these changes, as far as it tells in advance.
    pub(crate) async fn validate_steps(
        &self,
        topic: &str,
        real: &TopicSettings,
        changes: &[Change],
    ) -> Result<(), Denied> {
        let around = Vec::from_iter(
            changes.iter().map(|change| detour(change, real).unwrap_or_else(|| change.clone())),
        );
        match self.validate(topic, changes).await {
            Err(Denied::Refused { .. }) if around != changes => self.validate(topic, &around).await,
            checked => checked,
        }
    }
}
