//! The further actions of a live migration.

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use verbatim_client::cluster::Topics;
use verbatim_mirror::direct::Sealed;
use verbatim_switch::{CutOver, Scope};

use super::Actions;
use crate::migration::live;
use crate::migration::obstacles::Obstacle;
use crate::migration::readiness::LastLook;
use crate::offsets::{Ends, ends};

const NOTHING: &str = "nothing was promoted";

impl Actions<'_> {
    pub(super) async fn end_earlier_attempt(&self) -> anyhow::Result<()> {
        match &self.plan.cut_over {
            Some(cut_over) => cut_over.settle().await.map(drop),
            None => Ok(()),
        }
    }

    pub(in crate::migration) async fn call_roll(self, topics: BTreeSet<String>) -> anyhow::Result<()> {
        let ends = self.source_ends(&topics).await.context(NOTHING)?;
        let stable = ends.into_iter().map(|(partition, end)| (partition, end.stable)).collect();
        self.cut_over()?.call_roll(&self.scope(topics), stable).await.context(NOTHING)
    }

    pub(in crate::migration) async fn hold(self, topics: BTreeSet<String>) -> anyhow::Result<Ends> {
        self.cut_over()?.hold(&self.scope(topics.clone())).await.context(NOTHING)?;
        self.source_ends(&topics).await
    }

    async fn source_ends(&self, topics: &BTreeSet<String>) -> anyhow::Result<Ends> {
        let (source, names) = (&self.migration.clusters.source, Vec::from_iter(topics.clone()));
        let listed = source.with_address(source.cluster.topics(Topics::Named(&names)).await)?;
        source.with_address(ends(&source.cluster, &listed).await)
    }

    pub(in crate::migration) async fn seal_and_hand_over(
        self,
        source: Arc<LastLook>,
    ) -> anyhow::Result<Result<Option<Sealed>, Obstacle>> {
        let Some(cut_over) = &self.plan.cut_over else { return self.seal(source).await };
        let topics = source.topics().into_iter().map(str::to_owned).collect();
        let scope = live::scope(&self.migration.config, topics, source.groups.keys().cloned().collect());
        let (sealed, handed) = tokio::join!(self.seal(source), cut_over.hand_over(&scope));
        handed.and(sealed)
    }

    pub(in crate::migration) async fn announce(self) -> anyhow::Result<()> {
        self.cut_over()?.announce_promotion().await.context(NOTHING)
    }

    pub(in crate::migration) async fn switch(self) -> anyhow::Result<()> {
        ensure!(self.cut_over()?.settle().await?, "another command has switched the gateways since");
        Ok(())
    }

    /// Ends a hold, and describes where the clients are.
    pub(super) async fn release_clients(&self) -> Option<String> {
        Some(match self.plan.cut_over.as_ref()?.settle().await {
            Ok(false) => format!("the clients continue at {}", self.plan.source),
            Ok(true) => format!("the clients have moved to {}", self.plan.target),
            Err(error) => format!("the gateways end any hold as soon as they reach the clusters ({error:#})"),
        })
    }

    fn cut_over(&self) -> anyhow::Result<&CutOver> {
        self.plan.cut_over.as_ref().context("the plan has no gateways")
    }

    fn scope(&self, topics: BTreeSet<String>) -> Scope {
        live::scope(&self.migration.config, topics, self.plan.groups.iter().cloned().collect())
    }
}
