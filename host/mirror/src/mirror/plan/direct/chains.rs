//! Foresees whether the gaps of a topic are written in chains.

use verbatim_client::cluster::TopicSettings;

use super::super::types::{PlannedTopic, Step};
use super::TargetAbilities;
use super::policy::refuses;
use crate::configs::MIN_INSYNC;
use crate::direct::chains;
use crate::direct::held::{LOWERED, is_lowered, restamps};
use crate::direct::permissions::{self, Operation};
use crate::direct::records::Stage;
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::{DirectTarget, of_target};
use crate::requests;

const NOT_RENEWABLE: &str =
    "the target's topic has records of its own, so it could not be renewed after a wrong chain";
const RESTAMPS: &str = "the topic has message.timestamp.type=LogAppendTime";
const NOT_LOWERED: &str = "the target does not let this user lower min.insync.replicas during the copy";

const LOWERING: &str = "until its promotion, the copy can have min.insync.replicas=1, so that many transactions share a round trip; \
    its records count as copied only with the final number of replicas";

/// The prospect of chains for a topic.
#[derive(Debug, Default)]
pub(super) enum Chains {
    /// It needs no markers, or the target refuses them.
    #[default]
    Irrelevant,
    Possible {
        needs_lowering: bool,
    },
    Impossible(String),
}

impl Chains {
    pub(super) const fn are_possible(&self) -> bool {
        matches!(self, Self::Possible { .. })
    }

    /// Returns what an operator should know.
    pub(super) fn note(&self) -> Option<String> {
        match self {
            Self::Possible { needs_lowering: true } => Some(LOWERING.to_owned()),
            Self::Impossible(why) => Some(format!("each transaction takes two round trips, because {why}")),
            _ => None,
        }
    }
}

impl TargetAbilities {
    /// Returns how the copy of a topic with these configs gets its markers.
    pub(super) async fn foresee_chains(
        &self,
        direct: &DirectTarget,
        planned: &PlannedTopic,
        topic: &TopicSettings,
    ) -> Result<Chains, PartitionError> {
        let claims = &direct.claims;
        let name = &planned.target_topic;
        if planned.step != Step::Create && !is_renewable(direct, planned) {
            return Ok(Chains::Impossible(NOT_RENEWABLE.to_owned()));
        }
        let created = claims.create(vec![requests::topic(name, 1, None, [])], true).await.pop();
        let at_target = match created {
            Some(Ok(Some((defaults, _)))) => defaults,
            _ => claims.real_configs(name).await.unwrap_or_default(),
        };
        let topic = &direct.with_chosen(topic.clone());
        if restamps(topic) || restamps(&at_target) {
            return Ok(Chains::Impossible(RESTAMPS.to_owned()));
        }
        let needs_lowering = !is_lowered(topic) || !is_lowered(&at_target);
        if needs_lowering {
            let denied =
                permissions::denied(claims, name, planned.step == Step::Create).await.map_err(of_target)?;
            let ask = || refuses(claims, name, &[], &[(MIN_INSYNC, LOWERED)]);
            if denied.contains(&Operation::AlterConfigs) || *self.refuses_lowering.get_or_init(ask).await {
                return Ok(Chains::Impossible(NOT_LOWERED.to_owned()));
            }
        }
        let probe = self
            .unfit_for_chains
            .get_or_try_init(async || Ok(chains::probe(direct.clients(), None).await?.err()));
        let obstacle = probe.await.map_err(of_target)?;
        Ok(obstacle.clone().map_or(Chains::Possible { needs_lowering }, Chains::Impossible))
    }
}

/// Returns false if an existing topic has records that no mirror has written into it as a new copy.
fn is_renewable(direct: &DirectTarget, planned: &PlannedTopic) -> bool {
    match direct.claims.store.state(&planned.target_topic) {
        Ok(state) if state.stage == Stage::Copy => direct.is_renewable(&state.claim),
        _ => planned.partitions.iter().all(|one| one.end <= 0),
    }
}
