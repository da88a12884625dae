//! Changes the real configs of a copy, and takes a change back if it has arrived after the promotion.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Permit as _, TopicSettings};
use verbatim_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::claims::{Claims, Verdicts};
use super::held::is_temporary;
use super::mandate::StatePermit;
use super::records::{CopyState, Stage};
use crate::configs::{Change, is_same, words};
use crate::mutant::Mutant;
use crate::requests::{self, Denied, incomplete, judge};

/// The maximum number of rounds for undoing a late change. Each round can itself overwrite a change of the operator.
const REPAIRS_MAX: usize = 3;
/// The time in which the brokers learn of a change.
const SPREAD: Duration = Duration::from_millis(500);

/// The changes of a copy, with the state and the configs on which they are based.
pub(super) struct Alteration<'a> {
    pub(super) state: &'a Arc<CopyState>,
    pub(super) known: &'a TopicSettings,
    pub(super) changes: Vec<Change>,
}

impl Alteration<'_> {
    pub(super) fn topic(&self) -> &str {
        &self.state.claim.topic
    }
}

impl Claims {
    /// Checks whether the cluster would make these changes. Concurrent callers share a request.
    pub(crate) async fn validate(&self, topic: &str, changes: &[Change]) -> Result<(), Denied> {
        if changes.is_empty() {
            return Ok(());
        }
        let question = (topic.to_owned(), changes.to_vec());
        let all = self.shared.changes.ask(question, &|all| Box::pin(self.validate_all(all))).await;
        Result::as_ref(&all).map_err(Clone::clone)?.get(topic).cloned().ok_or_else(incomplete)?
    }

    async fn validate_all(&self, all: Vec<(String, Vec<Change>)>) -> Verdicts {
        let resources = all.iter().flat_map(|(topic, changes)| requests::alter(topic, changes).resources);
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
        self.send_changes(request.with_validate_only(true)).await.map(verdicts)
    }

    /// Changes a scratch topic, which no late request can harm.
    pub(super) async fn alter_scratch(&self, topic: &str, changes: &[Change]) -> Result<(), Denied> {
        if changes.is_empty() {
            return Ok(());
        }
        result(self.send_changes(requests::alter(topic, changes)).await?)
    }

    async fn send_changes(
        &self,
        request: IncrementalAlterConfigsRequest,
    ) -> Result<IncrementalAlterConfigsResponse, Denied> {
        let cluster = self.cluster.without_permit();
        Ok(cluster.call_controller("IncrementalAlterConfigs", 0, &request, |_| 0).await?)
    }

    /// Makes these changes atomically, unless the copy no longer has this state and therefore perhaps not the configs `known`.
    pub(crate) fn alter<'a>(
        &'a self,
        state: &'a Arc<CopyState>,
        known: &'a TopicSettings,
        changes: &'a [Change],
    ) -> BoxFuture<'a, Result<(), Denied>> {
        Box::pin(async move {
            if changes.is_empty() {
                return Ok(());
            }
            self.alter_all(&[Alteration { state, known, changes: changes.to_vec() }], Box::pin(async {}))
                .await
        })
    }

    /// Does the same for several copies with one request. Fails unless all have changed. `next` runs after the response,
    /// while this checks whether the request has come too late.
    pub(super) async fn alter_all(
        &self,
        all: &[Alteration<'_>],
        next: BoxFuture<'_, ()>,
    ) -> Result<(), Denied> {
        let resources = all.iter().flat_map(|one| requests::alter(one.topic(), &one.changes).resources);
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
        if Mutant::StaleConfigs.is_active() {
            return result(self.cluster.without_permit().swap_all_settings(&request).await?.1);
        }
        let _change = self.changes.begin().await;
        let (mut replaced, response) =
            self.cluster.with_permit(self.permit(all)).swap_all_settings(&request).await?;
        let mut verdicts = verdicts(response);
        let mut checks: Vec<BoxFuture<'_, _>> = Vec::new();
        for one in all {
            let verdict = verdicts.remove(one.topic()).ok_or_else(incomplete).flatten();
            let replaced = replaced.remove(one.topic()).and_then(Result::ok);
            checks.push(Box::pin(async move {
                verdict?;
                self.take_back_if_late(one, replaced).await
            }));
        }
        tokio::join!(biased; join_all(checks), next).0.into_iter().collect()
    }

    async fn take_back_if_late(
        &self,
        made: &Alteration<'_>,
        replaced: Option<TopicSettings>,
    ) -> Result<(), Denied> {
        let Err(error) = self.permit(std::slice::from_ref(made)).check().await else { return Ok(()) };
        // The checks of a sealed copy may have missed the change.
        let topic = made.topic();
        let now = self.store.state(made.topic())?;
        if now.stage == Stage::Sealed {
            self.store.advance(&now.then(Stage::Copy)).await?;
        }
        if let Some(replaced) =
            replaced.filter(|_| self.store.state(topic).is_ok_and(|now| now.stage.ends().is_some()))
        {
            let mut present = self.real_configs(topic).await?;
            if present == replaced {
                sleep(SPREAD).await;
                present = self.real_configs(topic).await?;
            }
            let repairs =
                repairs(&made.changes, [made.known, &replaced, &present], &self.store.state(topic)?.stage);
            self.repair(topic, repairs, &present).await?;
        }
        Err(error.into())
    }

    fn permit(&self, all: &[Alteration<'_>]) -> StatePermit {
        StatePermit(self.store.clone(), all.iter().map(|one| Arc::clone(one.state)).collect())
    }

    /// Changes a topic with the configs `present`, and restores any value that the operator has set just before.
    async fn repair(
        &self,
        topic: &str,
        mut repairs: Vec<Change>,
        present: &TopicSettings,
    ) -> Result<(), Denied> {
        let mut expected: BTreeMap<_, _> =
            repairs.iter().map(|(name, _)| (name.clone(), own(present, name))).collect();
        for _ in 0..REPAIRS_MAX {
            if repairs.is_empty() {
                break;
            }
            tracing::warn!(
                topic,
                configs = words(&repairs),
                "a change has arrived after the promotion, and is taken back"
            );
            let (replaced, response) =
                self.cluster.without_permit().swap_settings(topic, &requests::alter(topic, &repairs)).await?;
            result(response)?;
            let theirs = |(name, ours): Change| {
                let theirs = own(replaced.as_ref()?, &name);
                let before = expected.insert(name.clone(), ours.clone())?;
                // A broker that lags shows the value that is being repaired.
                [before, ours, own(present, &name)]
                    .iter()
                    .all(|known| !same(known, &theirs))
                    .then_some((name, theirs))
            };
            repairs = repairs.into_iter().filter_map(theirs).collect();
        }
        Ok(())
    }
}

fn verdicts(response: IncrementalAlterConfigsResponse) -> BTreeMap<String, Result<(), Denied>> {
    let all = response.responses.into_iter();
    all.map(|one| (one.resource_name.to_string(), judge((one.error_code, one.error_message)))).collect()
}

fn result(response: IncrementalAlterConfigsResponse) -> Result<(), Denied> {
    let result = response.responses.into_iter().next().ok_or_else(incomplete)?;
    judge((result.error_code, result.error_message))
}

/// Returns the changes that undo `ours`, given the configs on which they were based, those that they have replaced, the present
/// ones, and those of the promotion.
fn repairs(ours: &[Change], [known, replaced, present]: [&TopicSettings; 3], stage: &Stage) -> Vec<Change> {
    let Stage::Promoted { configs, others, .. } = stage else { return Vec::new() };
    let repair = |(name, ours): &Change| {
        let own = |all| own(all, name);
        let theirs = own(replaced);
        let is_operators =
            !same(&theirs, &own(known)) && !theirs.as_ref().is_some_and(|value| is_temporary(name, value));
        let promoted = if configs.holds(name) { Some(&configs.overrides) } else { others.as_ref() };
        let right = if is_operators { theirs } else { promoted?.get(name).cloned() };
        (same(&own(present), ours) && !same(&right, ours)).then(|| (name.clone(), right))
    };
    ours.iter().filter_map(repair).collect()
}

/// Returns the override of a config.
fn own(all: &TopicSettings, name: &str) -> Option<String> {
    all.all.get(name).filter(|one| one.is_override)?.value.clone()
}

fn same(one: &Option<String>, other: &Option<String>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => is_same(one, other),
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use verbatim_client::cluster::Setting;

    use super::*;
    use crate::direct::records::HeldConfigs;

    #[test]
    fn a_late_change_gives_way_to_the_promotion_and_to_the_operator() {
        const NAME: &str = "retention.ms";
        let repair = |ours: &str, values: [&str; 3]| {
            let [known, replaced, present] = values.map(|value| {
                let mut all = TopicSettings::default();
                all.all.insert(NAME.to_owned(), Setting::new(Some(value), None));
                all
            });
            let configs = HeldConfigs {
                overrides: [(NAME.to_owned(), "1".to_owned())].into(),
                ..HeldConfigs::default()
            };
            let promoted = Stage::Promoted { ends: Vec::new(), configs, others: None, is_complete: true };
            let ours = [(NAME.to_owned(), Some(ours.to_owned()))];
            repairs(&ours, [&known, &replaced, &present], &promoted).pop().and_then(|(_, value)| value)
        };
        assert_eq!(repair("1", ["-1", "-1", "1"]), None);
        assert_eq!(repair("1", ["-1", "30", "1"]).as_deref(), Some("30"));
        assert_eq!(repair("1", ["-1", "30", "40"]), None);
        assert_eq!(repair("-1", ["1", "1", "-1"]).as_deref(), Some("1"));
        assert_eq!(repair("-1", ["1", "-1", "1"]), None);
    }
}
