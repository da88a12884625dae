//! The actions of the state machine that change a cluster. None relies on how long ago it was decided.

mod gateways;
mod silence;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use tokio::time::timeout;
use verbatim_client::cluster::{Acl, ClusterError, Permit as _};
use verbatim_client::membership::Retained;
use verbatim_mirror::direct::{Choices, Overtaken, Sealed};
use verbatim_mirror::fence;
use verbatim_mirror::mirror::Mirror;
use verbatim_mirror::selection::Selection;
use verbatim_switch::Ignored as _;

use super::clusters::{Clusters, named};
use super::host::Host;
use super::machine::{Cause, Outcome};
use super::obstacles::{Obstacle, lasting};
use super::plan::{MOVED, Plan, Step};
use super::readiness::LastLook;
use super::report::Stopped;
use super::target::Target;
use super::{
    LiveOptions, Migration, Remedy, fencing, finish, last_look, rehearsing, renewal, strictness, trials,
};
use crate::migration::security::additions_name;
use crate::offsets::by_topic;

/// The time limit for the writes in flight when the mirror stops. A pause of the process uses up only one step.
const STOP_STEP: Duration = Duration::from_secs(5);
const STOP_STEPS: u32 = 4;
/// The time limit for the last requests of a migration that fails without a fence.
const UNDO_MAX: Duration = Duration::from_secs(5);
const INCOMPLETE: &str = "the promotion is not complete, and the same command continues it";

/// The circumstances of one action.
#[derive(Clone)]
pub(super) struct Actions<'a> {
    pub(super) migration: &'a Migration,
    pub(super) plan: &'a Plan,
    pub(super) target: Target,
}

/// What a migration that fails leaves behind.
pub(super) struct Undo {
    pub(super) cause: Cause,
    pub(super) unseals: bool,
    pub(super) lifts_fence: bool,
    pub(super) topics: BTreeSet<String>,
    pub(super) mirror: Option<Mirror>,
    pub(super) host: Option<Host>,
    /// Describes the steps of a hold.
    pub(super) hold: Option<String>,
}

impl Actions<'_> {
    pub(super) async fn rehearse(self) -> anyhow::Result<()> {
        let mut found = rehearsing::run(&self.migration.config, self.plan).await;
        trials::add_to(&mut found, self.plan).await;
        if self.migration.config.is_strict {
            found.problems.extend(found.dangers.iter().map(|danger| strictness::refusal(danger)));
        }
        found.notes.iter().for_each(|note| tracing::warn!(note, "rehearsal"));
        ensure!(found.problems.is_empty(), "the rehearsal has failed: {}", found.problems.join("; "));
        Ok(())
    }

    pub(super) async fn prepare(self) -> anyhow::Result<Option<Host>> {
        self.end_earlier_attempt().await?;
        let Migration { config, clusters, .. } = self.migration;
        let plan = self.plan;
        let target = &self.target.client;
        let host = match &plan.host_plan {
            Some(host_plan) => Some(host_plan.start(target).await?),
            None => None,
        };
        let name = additions_name(config, clusters).await?;
        target.with_address(plan.mandate.check().await)?;
        target.with_address(target.copies.record_additions(&name, plan.additions.clone()).await)?;
        renewal::replace(config, plan).await?;
        Ok(host)
    }

    pub(super) async fn resume(mut self) -> anyhow::Result<()> {
        let Migration { config, clusters, .. } = self.migration;
        fencing::keep(config, clusters, &self.plan.with(&MOVED)).await?;
        let begun = self.plan.with(&[Step::Promote]);
        if begun.is_empty() {
            return Ok(());
        } else if config.direct().is_none() {
            // They may be exact copies, although the other topics are continued as direct ones.
            self.target.host.get_or_insert_with(|| clusters.target.bootstrap.clone());
        }
        self.target.promote(&begun).await.context(INCOMPLETE)
    }

    pub(super) async fn unseal(self, topics: BTreeSet<String>) -> anyhow::Result<()> {
        let target = &self.target.client;
        target.with_address(self.plan.mandate.check().await)?;
        if self.plan.is_direct {
            target.with_address(target.copies.withdraw_promotions(&names(&topics)).await)?;
        }
        Ok(())
    }

    pub(super) async fn fence(self, topics: Vec<String>) -> anyhow::Result<()> {
        let source = &self.migration.clusters.source;
        source.with_address(
            fence::set(&source.cluster.with_permit(self.plan.mandate.clone()), &names(&topics)).await,
        )
    }

    /// Returns the permissions that the source had before, except those for other topics and groups.
    pub(super) async fn refresh(self, mirror: Option<Arc<Mirror>>) -> anyhow::Result<BTreeSet<Acl>> {
        let mut permissions = last_look::permissions(self.migration).await?;
        let mirror = mirror.context("no mirror runs")?;
        mirror.refresh().await;
        let copied = mirror.snapshot().partitions.into_iter().map(|one| one.topic);
        let topics = copied.chain(self.plan.secured.iter().flatten().cloned()).collect();
        let groups = Selection::new(&self.migration.config.whole().groups, &[]);
        permissions.retain(|acl| last_look::concerns(acl, &topics, &groups));
        Ok(permissions)
    }

    pub(super) async fn stop(self, mirror: Option<Mirror>) -> anyhow::Result<()> {
        let Some(mirror) = mirror else { return Ok(()) };
        let mut stopped = pin!(mirror.stop());
        for _ in 0..STOP_STEPS {
            if timeout(STOP_STEP, &mut stopped).await.is_ok() {
                return Ok(());
            }
        }
        bail!("{} does not answer the mirror's last requests", self.target.client.address())
    }

    /// Seals direct copies. Exact copies need no seal, because their host stops all mirrors itself.
    pub(super) async fn seal(
        self,
        source: Arc<LastLook>,
        have_passed: bool,
        retained: Option<Retained>,
    ) -> anyhow::Result<Result<Option<Sealed>, Obstacle>> {
        let target = &self.target.client;
        if !self.plan.is_direct {
            return Ok(Ok(None));
        }
        let promoter = target.copies.promoter();
        let topics = source.topics();
        let mandate = &self.plan.mandate;
        let records = Box::pin(self.record_source(&source));
        let sealed = promoter.seal_copies(&topics, mandate, have_passed, retained.as_ref(), records).await;
        let sealed = match target.with_address(sealed)? {
            Ok(sealed) => sealed,
            Err(refusal) if refusal.may_pass => {
                return Ok(Err(lasting(
                    "the source or the copies have changed while the mirror stopped".to_owned(),
                )));
            }
            Err(refusal) => return Ok(Err(lasting(refusal.text))),
        };
        if sealed.ends() != by_topic(&source.ends) {
            return Ok(Err(lasting("the copies have other partitions or ends than their source".to_owned())));
        }
        Ok(Ok(Some(sealed)))
    }

    /// Stores what a repetition of the command must know about the cut-over.
    async fn record_source(&self, source: &LastLook) -> Result<(), ClusterError> {
        let target = &self.target.client;
        let configs =
            source.configs.iter().map(|(topic, configs)| (topic.clone(), Some(configs.clone()))).collect();
        let config = &self.migration.config;
        let choices =
            Choices { is_back: config.is_back, acls: config.mirror.acls, quotas: config.mirror.quotas };
        let choices = source.topics().into_iter().map(|topic| (topic, choices)).collect();
        let (configs, choices) =
            tokio::join!(target.copies.record_source_configs(configs), target.copies.record_choices(choices));
        configs.and(choices)
    }

    pub(super) async fn promote(
        self,
        source: Arc<LastLook>,
        sealed: Option<Sealed>,
    ) -> anyhow::Result<Outcome> {
        let target = &self.target.client;
        let topics = source.topics();
        let Some(sealed) = sealed else { return self.target.promote(&topics).await.map(|()| Outcome::Done) };
        let other = if self.plan.cut_over.is_some() {
            "a gateway at the limit of the hold, or another command,"
        } else {
            "another command"
        };
        match target.with_address(target.copies.promoter().commit(sealed).await)? {
            0 => Ok(Outcome::Blocked(format!("{other} has changed the copies").into())),
            count if count == topics.len() => Ok(Outcome::Done),
            _ => bail!("{other} has changed some of the copies"),
        }
    }

    pub(super) async fn complete(self, source: Arc<LastLook>) -> anyhow::Result<()> {
        if self.plan.is_direct { self.target.promote(&source.topics()).await } else { Ok(()) }
    }

    /// Returns the error with which the migration ends.
    pub(super) async fn undo(self, undo: Undo) -> anyhow::Error {
        let Migration { config, clusters, .. } = self.migration;
        let topics = names(&undo.topics);
        let Clusters { source, target } = clusters;
        let (clients, cause) = tokio::join!(self.release_clients(), silence::explain(undo.cause, clusters));
        // Errors are ignored, because the next run stops and unseals again.
        self.clone().stop(undo.mirror).await.ignored("the mirror has not stopped cleanly");
        if undo.unseals {
            let unsealed = timeout(UNDO_MAX, self.clone().unseal(undo.topics.clone())).await;
            unsealed.map_err(Into::into).flatten().ignored("the copies may stay sealed until the next run");
        }
        let lifted =
            if undo.lifts_fence { fencing::lift(config, clusters, &topics).await } else { Ok(Vec::new()) };
        if let Some(host) = undo.host {
            host.stop().await;
        }
        let found = timeout(UNDO_MAX, async {
            tokio::join!(self.plan.mandate.overtaken(), target.copies.describe(&topics))
        })
        .await;
        let (overtaken, copies) = found
            .map(|(overtaken, copies)| (overtaken.ok().flatten(), copies.unwrap_or_default()))
            .unwrap_or_default();
        let rest = copies.iter().filter(|(_, copy)| copy.promoted_at.is_none() && !copy.is_aborted);
        let mut error = explain(cause, overtaken, &names(rest.map(|(topic, _)| topic)), undo.hold);
        if let Some(repeated) = finish::repeated(&copies, target) {
            error = error.context(repeated);
        }
        if let Some(clients) = clients {
            error = error.context(clients);
        }
        match lifted { Ok(fenced) if fenced.is_empty() => error,
            Ok(fenced) => error.context(format!("writes to {} remain denied at {}", named(&fenced), source.address())),
            Err(failure) => error.context(format!("the source may still be fenced ({failure:#}); --abort lifts the fence once both clusters answer")),
        }
    }
}

/// Describes the end of a migration. Once another command has decided, what this one knew is outdated. `rest` contains the
/// topics that are still copies.
fn explain(cause: Cause, overtaken: Option<Overtaken>, rest: &[&str], hold: Option<String>) -> anyhow::Error {
    let steps = hold.map(|steps| format!("; {steps}")).unwrap_or_default();
    match (cause, overtaken) {
        (Cause::Incomplete(error), None | Some(Overtaken::Promoted)) => error.context(INCOMPLETE),
        (_, Some(overtaken)) if !rest.is_empty() => {
            anyhow!("this leaves the copies of {}, which the same command continues", named(rest))
                .context(overtaken)
        }
        (Cause::Overtaken(overtaken), _) | (_, Some(overtaken)) => {
            anyhow::Error::new(Stopped).context(overtaken)
        }
        (Cause::Stopped, _) => Stopped.into(),
        (Cause::Failed(error), _) if steps.is_empty() => error,
        (Cause::Failed(error), _) => anyhow!("{error:#}{steps}"),
        (Cause::Blocked(obstacle), _) => anyhow!("nothing was promoted: {}{steps}", obstacle.text),
        (Cause::Late(obstacle), _) => anyhow!("nothing was promoted within --timeout-ms: {}", why(obstacle)),
        (Cause::HeldTooLong(limit, obstacle), _) => {
            let longer =
                limit.saturating_mul(2).clamp(*LiveOptions::HOLDS.start(), *LiveOptions::HOLDS.end());
            let text = format!(
                "nothing was promoted within the hold of {limit:?}: {}{steps}",
                why(obstacle).trim_end_matches('.')
            );
            match longer > limit {
                true => Remedy::Set("hold-ms", longer.as_millis().to_string()).with_text(text).into(),
                false => anyhow!(text),
            }
        }
    }
}

fn why(obstacle: Option<Obstacle>) -> String {
    obstacle
        .map_or_else(|| "the rest was still being copied and checked".to_owned(), |obstacle| obstacle.text)
}

fn names<'a>(topics: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    topics.into_iter().map(String::as_str).collect()
}
