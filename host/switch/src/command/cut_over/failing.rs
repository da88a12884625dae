//! Reads which applications fail after their switch, as the gateways report it, and stores the command's options for their way back.

use std::collections::BTreeMap;

use super::CutOver;
use crate::cluster::link::ClusterLink;
use crate::records::encoding::entry;
use crate::records::failures::{Failure, INVOCATION, Invocation};
use crate::records::route::Stage;

impl CutOver {
    /// Stores the options with which the gateways complete the command that returns an application.
    pub async fn leave_arguments(&self, is_back: bool, arguments: Vec<String>) -> anyhow::Result<()> {
        let old = if is_back { &self.target } else { &self.source };
        let invocation = Invocation { old_cluster: old.id().await?.clone(), arguments };
        self.home.store.write(&[entry(INVOCATION.to_owned(), &invocation)]).await
    }

    /// Returns the failures that any gateway reports, each with true if it is at the target.
    pub async fn failures(&self) -> anyhow::Result<Vec<(Failure, bool)>> {
        let mut home: &ClusterLink = &self.home;
        let mut route = home.read_route().await?;
        if route.stage == Stage::Left {
            home = self.other();
            route = home.read_route().await?;
        }
        let mut all = BTreeMap::new();
        for failure in home.failure_reports(route.latest_era()).flat_map(|(_, one)| one.failures) {
            let key = (failure.application.clone(), failure.cluster_id.clone());
            let known = all.entry(key).or_insert_with(|| failure.clone());
            known.causes.extend(failure.causes);
            known.causes.sort();
            known.causes.dedup();
        }
        let target = self.target.id().await?;
        Ok(all.into_iter().map(|((_, cluster), failure)| (failure, cluster == *target)).collect())
    }
}
