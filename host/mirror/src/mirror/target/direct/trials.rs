//! Tries the configs that a copy needs later, while a mirror runs. A validation does not show what the target stores.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Partition, TopicSettings};

use super::{DirectTarget, of_target, retriable};
use crate::configs::{Change, is_same, overrides};
use crate::direct::configuring::{Cause, Configuring, UnappliedChange};
use crate::direct::held::{CLEANUP_POLICY, is_for_cleaning};
use crate::direct::mandate::changed;
use crate::direct::records::{Claim, CopyState, Fillers, HeldConfigs, Stage, Unstored};
use crate::direct::scratch::{LIFE_MS, Scratch, Template};
use crate::mirror::partition_error::{FatalError, PartitionError, RetriableError};
use crate::mirror::topic::Topic;
use crate::requests::Denied;

/// The time within which all brokers apply a config.
const SPREADING: Duration = Duration::from_millis(1_500);

/// Changes, with the cleanup policy that they start from.
type Question = (Vec<Change>, Option<String>);

/// The results so far. Locked during a trial.
#[derive(Debug, Default)]
pub(super) struct Trials {
    finals: BTreeMap<Question, Option<UnappliedChange>>,
    cleaning: BTreeMap<Question, bool>,
    cleaning_by_copy: BTreeMap<Uuid, bool>,
}

impl DirectTarget {
    /// Checks that a copy with the configs `real` can get these values at its promotion.
    pub(super) async fn check_finals(
        &self,
        claim: &Claim,
        configs: &HeldConfigs,
        real: &TopicSettings,
        mut changes: Vec<Change>,
    ) -> Result<(), Denied> {
        // The copy keeps the final value that it has, not the held one.
        let refusal = |change: &Change, cause| {
            let shown = configs.value(&change.0).map(str::to_owned);
            Err(Denied::Unsupported(UnappliedChange { change: change.clone(), cause, shown }.explained()))
        };
        changes.retain(|change| configs.has_effect(change, real));
        match (self.claims.validate_steps(&claim.topic, real, &changes).await, changes.as_slice()) {
            (Err(denied @ Denied::Refused { .. }), [change]) if !denied.is_unauthorized() => {
                return refusal(change, Cause::Refused(denied));
            }
            (checked, _) => checked?,
        }
        let Unstored(unstored) = self.claims.store.get(claim, None)?.unwrap_or_default();
        let is_known = |(name, value): &&Change| {
            value.is_some() && (unstored.get(name) == value.as_ref() || real.value(name).is_none())
        };
        if let Some(change) = changes.iter().find(is_known) {
            return refusal(change, Cause::NotStored);
        }
        changes.retain(|(name, value)| {
            value
                .as_deref()
                .is_some_and(|value| !configs.value(name).is_some_and(|known| is_same(known, value)))
        });
        match self.try_finals(&claim.topic, real, changes).await {
            Some(unmet) => {
                let kept = configs.value(&unmet.change.0);
                Err(Denied::Unsupported(unmet.keeping(kept).explained()))
            }
            None => Ok(()),
        }
    }

    /// Returns a change that a scratch topic does not get. Without one, only the promotion can find out.
    async fn try_finals(
        &self,
        copy: &str,
        real: &TopicSettings,
        changes: Vec<Change>,
    ) -> Option<UnappliedChange> {
        if changes.is_empty() {
            return None;
        }
        let mut trials = self.trials.lock().await;
        let question = question(changes, real);
        if let Some(known) = trials.finals.get(&question) {
            return known.clone();
        }
        let changes = &question.0;
        let unmet = self
            .on_scratch(copy, real, |mut topic| Box::pin(async move { topic.apply(changes.clone()).await }))
            .await?;
        trials.finals.entry(question).or_insert(unmet.into_iter().find(|one| !one.is_same_value())).clone()
    }

    /// Returns true if the target stores the configs with which its cleaner removes fillers.
    pub(in crate::mirror) fn may_clean<'a>(
        &'a self,
        topic: &'a Topic,
    ) -> BoxFuture<'a, Result<bool, PartitionError>> {
        Box::pin(async move {
            let state = self.state_of(topic).await?;
            let claim = &state.claim;
            let mut trials = self.trials.lock().await;
            let (configs, fillers) = self.stored(claim).map_err(of_target)?;
            if fillers.iter().any(|stage| *stage != Fillers::Start) {
                return Ok(true);
            } else if let Some(known) = trials.cleaning_by_copy.get(&claim.copy_id) {
                return Ok(*known);
            }
            let real = self.claims.real_configs(&claim.topic).await.map_err(of_target)?;
            let mut changes = configs.to_hold(&real, &[Fillers::Rolling, Fillers::Cleaning]);
            changes.retain(|(name, _)| is_for_cleaning(name));
            let question = question(changes, &real);
            let known = trials.cleaning.get(&question).copied();
            let may_clean = match (self.claims.validate_steps(&claim.topic, &real, &question.0).await, known)
            {
                (Err(passing @ Denied::Passing(_)), _) => return Err(retriable(passing)),
                (Err(_), _) => false,
                (Ok(()), Some(known)) => known,
                (Ok(()), None) => {
                    let found = self.try_cleaning(topic, &state, &configs, real).await?;
                    *trials.cleaning.entry(question).or_insert(found)
                }
            };
            Ok(*trials.cleaning_by_copy.entry(claim.copy_id).or_insert(may_clean))
        })
    }

    /// Tries them on a scratch topic, or else on the copy, where other partitions may begin needless segments meanwhile.
    async fn try_cleaning(
        &self,
        topic: &Topic,
        state: &Arc<CopyState>,
        configs: &HeldConfigs,
        real: TopicSettings,
    ) -> Result<bool, PartitionError> {
        let tried = self.on_scratch(&topic.copy, &real, |mut scratch| {
            Box::pin(async move { self.try_fillers(&mut scratch, configs).await })
        });
        let result = match tried.await {
            Some(result) => result,
            None if state.stage != Stage::Copy => return Err(of_target(changed(&topic.copy))),
            None => {
                let turn = topic.changing.lock().await;
                topic.doubt_held();
                let tried = Configuring::copy(&self.claims, &self.ignored, state, real).clean(configs).await;
                drop(turn);
                self.hold(topic).await?;
                sleep(SPREADING).await;
                tried.map_err(retriable)?
            }
        };
        Ok(result
            .inspect_err(|reason| tracing::info!(topic = topic.copy, reason, "gaps get no fillers"))
            .is_ok())
    }

    /// Tries fillers in gaps and their configs on a scratch topic. Returns the reason if the target does not allow them.
    pub(in crate::mirror) async fn try_fillers(
        &self,
        scratch: &mut Configuring<'_>,
        configs: &HeldConfigs,
    ) -> Result<Result<(), String>, Denied> {
        if let refused @ Err(_) = scratch.clean(configs).await? {
            return Ok(refused);
        }
        match self.probe_fillers(&Partition { topic: scratch.topic.clone(), index: 0 }).await {
            Err(PartitionError::Fatal(fatal)) => Ok(Err(fatal.reason)),
            probed => Ok(probed?),
        }
    }

    /// Does some work on a scratch topic that is like this copy, if there can be one.
    async fn on_scratch<'a, T>(
        &'a self,
        copy: &str,
        real: &TopicSettings,
        work: impl Fn(Configuring<'a>) -> BoxFuture<'a, Result<T, Denied>>,
    ) -> Option<T> {
        let log = |denied: &Denied| tracing::debug!(topic = copy, %denied, "configs are not tried on a scratch topic");
        let scratch = self.scratch().await.inspect_err(log).ok()?;
        let template =
            Template { replicas: self.claims.cluster.replication_factor(copy), overrides: overrides(real) };
        // A mirror that stops waits for the deletion.
        let _change = self.claims.changes.begin().await;
        let (result, kept) = scratch.with_topic(&template, work).await;
        if let Some(error) = kept.or(scratch.close(LIFE_MS).await.err()) {
            tracing::warn!(%error, "a scratch topic remains");
        }
        result.inspect_err(log).ok()
    }

    pub(in crate::mirror) fn scratch(&self) -> BoxFuture<'_, Result<Scratch<'_>, Denied>> {
        Box::pin(Scratch::open(&self.claims, &self.ignored))
    }
}

/// Turns a failure on a scratch topic into a reason for another attempt.
impl From<PartitionError> for Denied {
    fn from(error: PartitionError) -> Self {
        let (PartitionError::Fatal(FatalError { reason, .. })
        | PartitionError::Retriable(RetriableError { reason, .. })
        | PartitionError::Realign(reason)) = error;
        Self::Passing(reason)
    }
}

fn question(changes: Vec<Change>, real: &TopicSettings) -> Question {
    (changes, real.value(CLEANUP_POLICY).map(str::to_owned))
}
