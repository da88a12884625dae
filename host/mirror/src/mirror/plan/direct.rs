//! The part of a dry run that only direct copies need: what the target allows, and what the gaps of each topic cost.

mod chains;
mod gaps;
mod policy;
mod rehearsal;
mod services;

use std::time::Duration;

use tokio::sync::OnceCell;
use verbatim_client::cluster::Topics;

use super::types::{DirectNote, PlannedTopic, Step};
use crate::configs::Change;
use crate::direct::configuring::{Cause, UnappliedChange};
use crate::direct::gap_method::{GapMethod, MethodRefusal};
use crate::direct::permissions::{self, Operation};
use crate::direct::records::Checkpoint;
use crate::direct::{STATE_TOPIC, held, round_trip};
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::target::{DirectTarget, of_target};
use crate::requests::Denied;
pub use rehearsal::{Rehearsal, rehearse};

/// The abilities of the target that apply to all topics.
pub(super) struct TargetAbilities {
    gap_method: Result<GapMethod, MethodRefusal>,
    round_trip: Duration,
    /// The missing permissions without which nothing is copied.
    missing: Vec<String>,
    /// Another reason why the state topic is not usable.
    refusal: Option<String>,
    /// True if the target refuses the configs for fillers in gaps. Asked once, because it counts against the controller's quota.
    refuses_cleaning: OnceCell<bool>,
    /// The reason why the target is unfit for chains, and true if it refuses their config. Asked for the first topic with gaps.
    unfit_for_chains: OnceCell<Option<String>>,
    refuses_lowering: OnceCell<bool>,
}

impl TargetAbilities {
    pub(super) async fn probe(direct: &DirectTarget) -> Result<Self, PartitionError> {
        let claims = &direct.claims;
        let is_new = claims
            .cluster
            .topics(Topics::Named(&[STATE_TOPIC.to_owned()]))
            .await
            .map_err(of_target)?
            .is_empty();
        let denied = permissions::denied(claims, STATE_TOPIC, is_new).await.map_err(of_target)?;
        let mut missing = Vec::from_iter(required(&denied, STATE_TOPIC));
        let is_denied = permissions::is_group_denied(claims).await.map_err(of_target)?;
        missing.extend(is_denied.then(|| format!("Read on the group {STATE_TOPIC}")));
        let refusal = claims.prepare_state_topic(true).await.err().map(|denied| denied.to_string());
        let gap_method = direct.gap_method(true).await?;
        let round_trip = round_trip(&claims.cluster).await;
        Ok(Self {
            gap_method,
            round_trip,
            missing,
            refusal,
            refuses_cleaning: OnceCell::new(),
            unfit_for_chains: OnceCell::new(),
            refuses_lowering: OnceCell::new(),
        })
    }

    pub(super) fn note(&self) -> String {
        match &self.gap_method {
            Ok(GapMethod::Markers) => "the target lets this user fill gaps with markers".to_owned(),
            Ok(GapMethod::Transactions) => {
                "the target lets this user fill gaps with empty transactions; markers are faster, but need Alter on the cluster; a dry run cannot measure whether each transaction takes one offset".to_owned()
            }
            Err(reasons) => format!("the target does not let this user fill gaps: {reasons}"),
        }
    }

    /// Checks the permissions on a copy, and returns the operations that it can do without.
    pub(super) async fn check_topic(
        &self,
        direct: &DirectTarget,
        planned: &PlannedTopic,
        notes: &mut Vec<DirectNote>,
    ) -> Result<Vec<Operation>, PartitionError> {
        let claims = &direct.claims;
        let name = &planned.target_topic;
        let is_new = claims
            .cluster
            .topics(Topics::Named(std::slice::from_ref(name)))
            .await
            .unwrap_or_default()
            .is_empty();
        let denied = permissions::denied(claims, name, is_new || direct.config.replaced.contains(name))
            .await
            .map_err(of_target)?;
        for (operation, consequence) in denied.iter().filter_map(|one| Some((one, one.consequence()?))) {
            let text = format!("the target denies {operation:?} on the copy, so {consequence}");
            notes.push(match operation {
                // Retention can then delete records that the source still has.
                Operation::AlterConfigs => DirectNote::Danger(text),
                _ => DirectNote::Caveat(text),
            });
        }
        notes.extend(services::protection(&claims.cluster, name, &denied).await);
        let missing: Vec<String> = required(&denied, name).into_iter().chain(self.missing.clone()).collect();
        if !missing.is_empty() {
            let reason = format!("at the target, this user lacks {}", missing.join(", and "));
            return Err(PartitionError::Fatal(FatalError {
                remedy: "Grant these permissions.",
                is_denied: true,
                ..FatalError::failed(reason)
            }));
        }
        self.refusal.as_ref().map_or(Ok(denied), |refusal| {
            Err(PartitionError::Fatal(FatalError::failed(format!("target: {refusal}"))))
        })
    }
}

/// Returns the halt of a copy that has a spoiled partition.
pub(super) fn check_spoiled(direct: &DirectTarget, planned: &PlannedTopic) -> Option<PartitionError> {
    let store = &direct.claims.store;
    let checkpoints = store.all::<Checkpoint>(&store.state(&planned.target_topic).ok()?.claim).ok()?;
    let (index, reason) = checkpoints.into_iter().find_map(|(index, one)| Some((index, one.spoiled?)))?;
    let remedy = "Save the records of other clients, which exist only there. Then delete the copy, so that the mirror creates it again.";
    Some(PartitionError::failed(format!("partition {index} has stopped for good: {reason}"), remedy))
}

/// Returns true if a partition was stopped on its way to the source's log start offset, and so has missed no record.
pub(super) fn is_before_start(direct: &DirectTarget, copy: &str, index: i32) -> bool {
    let store = &direct.claims.store;
    let checkpoint = store.state(copy).and_then(|state| store.get::<Checkpoint>(&state.claim, Some(index)));
    matches!(checkpoint, Ok(Some(checkpoint)) if !checkpoint.has_begun)
}

/// Returns the reason why a copy would not get a config.
pub(super) async fn refusal(
    direct: &DirectTarget,
    planned: &PlannedTopic,
    change: &Change,
    denied: &[Operation],
) -> Option<String> {
    let claims = &direct.claims;
    let topic = &planned.target_topic;
    let unmet = if planned.step != Step::Create {
        let real = claims.real_configs(topic).await.ok()?;
        let changes = std::slice::from_ref(change);
        let denied = claims.validate_steps(topic, &real, changes).await.err();
        let cause = Cause::Refused(denied.filter(|denied| !matches!(denied, Denied::Passing(_)))?);
        if UnappliedChange::new(change, cause.clone(), &real).is_same_value() {
            return None;
        }
        let finals = claims.configs(&[topic]).await.ok().and_then(|mut all| all.remove(topic)?.ok());
        UnappliedChange::new(change, cause, &finals.unwrap_or(real))
    } else {
        match direct.not_created(topic, &change.0) {
            // A limit of timestamps is created with its held value, which the target may shorten.
            Some(unmet) if unmet.change == *change || unmet.cause != Cause::NotStored => {
                UnappliedChange { change: change.clone(), ..unmet }
            }
            _ if held::is_about_timestamps(&change.0) => {
                return denied
                    .contains(&Operation::AlterConfigs)
                    .then(|| "this user may not change it after the copy".to_owned());
            }
            _ => return None,
        }
    };
    (!unmet.is_same_value()).then(|| unmet.explained())
}

/// Describes the operations without which a copy is not possible, if there are any.
fn required(denied: &[Operation], topic: &str) -> Option<String> {
    let names: Vec<String> =
        denied.iter().filter(|one| one.consequence().is_none()).map(|one| format!("{one:?}")).collect();
    (!names.is_empty()).then(|| format!("{} on the topic {topic}", names.join(", ")))
}
