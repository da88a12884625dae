//! The further actions of a live migration.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use verbatim_client::cluster::Topics;
use verbatim_client::membership::Retained;
use verbatim_mirror::direct::Sealed;
use verbatim_mirror::mirror::Mirror;
use verbatim_switch::{CutOver, Scope};

use super::Actions;
use crate::migration::groups::offsets;
use crate::migration::machine::Outcome;
use crate::migration::obstacles::{Obstacle, lasting};
use crate::migration::readiness::{LastLook, is_unchanged};
use crate::migration::source::Source;
use crate::migration::{Migration, assessing, failing, live, waves};
use crate::offsets::{Ends, ends};

const NOTHING: &str = "nothing was promoted";

impl Actions<'_> {
    pub(super) async fn end_earlier_attempt(&self) -> anyhow::Result<()> {
        match &self.plan.cut_over {
            Some(cut_over) => cut_over.settle().await.map(drop),
            None => Ok(()),
        }
    }

    pub(in crate::migration) async fn prepare_switch(self, scope: Scope) -> anyhow::Result<()> {
        failing::leave_arguments(&self.migration.config, self.cut_over()?).await.context(NOTHING)?;
        self.cut_over()?.prepare_switch(&scope).await.context(NOTHING)
    }

    pub(in crate::migration) async fn await_gap(self, scope: Scope) -> anyhow::Result<Outcome> {
        assessing::await_gap(self.migration, self.plan, self.cut_over()?, &scope).await.context(NOTHING)?;
        Ok(match self.source_ends(&scope.topics).await {
            Ok(ends) => Outcome::Gap(Arc::new(ends)),
            Err(error) => Outcome::Blocked(format!("{error:#}").into()),
        })
    }

    pub(in crate::migration) async fn hold(self, scope: Scope, ends: Arc<Ends>) -> anyhow::Result<()> {
        let stable = ends.iter().map(|(partition, end)| (partition.clone(), end.stable)).collect();
        self.cut_over()?.hold(&scope, stable).await.context(NOTHING)
    }

    pub(in crate::migration) async fn copy_rest(
        self,
        scope: Scope,
        mirror: Option<Arc<Mirror>>,
        look: impl Future<Output = anyhow::Result<LastLook>>,
    ) -> anyhow::Result<Outcome> {
        let cut_over = self.cut_over()?;
        let mirror = mirror.context("no mirror runs")?;
        let handed_over = async {
            let ends = self.source_ends(&scope.topics).await?;
            cut_over.hand_over(&scope).await.map(|()| ends)
        };
        let Migration { config, clusters, .. } = self.migration;
        let of_wave = waves::offsets::copy(config, clusters, cut_over, &scope.topics);
        let ((), held, look, of_wave) =
            tokio::join!(biased; mirror.copy_offsets(), handed_over, look, of_wave);
        let held = held?;
        let look = look?;
        let () = of_wave?;
        Ok(is_unchanged(&held, &look.ends)
            .map_or_else(Outcome::Blocked, |()| Outcome::Looked(Arc::new(look))))
    }

    async fn source_ends(&self, topics: &BTreeSet<String>) -> anyhow::Result<Ends> {
        let source = &self.migration.clusters.source;
        let names = Vec::from_iter(topics.clone());
        let listed = source.with_address(source.cluster.topics(Topics::Named(&names)).await)?;
        source.with_address(ends(&source.cluster, &listed).await)
    }

    /// Seals the copies, and checks meanwhile that nothing has reached the source since the handover began.
    pub(in crate::migration) async fn seal_in_hold(
        self,
        source: Source,
        look: Arc<LastLook>,
        have_passed: bool,
        retained: Option<Retained>,
    ) -> anyhow::Result<Result<Option<Sealed>, Obstacle>> {
        let topics = look.topics().into_iter().map(str::to_owned).collect();
        let now = async { tokio::try_join!(biased; source.ends(Topics::All), source.groups(&topics)) };
        let (sealed, now) = tokio::join!(self.seal(Arc::clone(&look), have_passed, retained), now);
        let (ends, groups) = source.client.with_address(now)?;
        let moved = groups.keys().find(|id| offsets(&groups, id) != offsets(&look.groups, id));
        let moved = moved.map(|id| format!("a consumer has committed for the group {id} without a gateway; give it a gateway's address, or stop it"));
        match is_unchanged(&look.ends, &ends).err().or(moved.map(lasting)) {
            Some(obstacle) => Ok(Err(obstacle)),
            None => sealed,
        }
    }

    pub(in crate::migration) async fn announce(self) -> anyhow::Result<()> {
        self.cut_over()?.announce_promotion().await.context(NOTHING)
    }

    pub(in crate::migration) async fn switch(self) -> anyhow::Result<()> {
        ensure!(
            self.cut_over()?.switch(&self.target.client.copies).await?,
            "another command has switched the gateways since, or a fail-over has given the target up"
        );
        Ok(())
    }

    /// Ends a hold, and describes where the clients are.
    pub(super) async fn release_clients(&self) -> Option<String> {
        Some(live::release_clients(self.plan.cut_over.as_ref()?, self.plan).await)
    }

    fn cut_over(&self) -> anyhow::Result<&CutOver> {
        self.plan.cut_over.as_ref().context("the plan has no gateways")
    }
}
