//! Keeps a deployment from stopping writes at gateways of an earlier release.

use anyhow::ensure;
use verbatim_modules::Requester;

use super::{Deployments, confirmation};
use crate::clusters::table::Table;

impl Deployments {
    pub(super) async fn refuse_earlier(
        &self,
        (level, ability): verbatim_modules::site::Ability,
        dry_run: bool,
        requester: &dyn Requester,
    ) -> anyhow::Result<()> {
        let side = self.side();
        if !dry_run && !earlier(&*side.read_table().await?, level).is_empty() {
            // A killed gateway stays registered until it misses a revision. This record starts a new revision without
            // changing a rule.
            self.write(&[("rule/".to_owned(), None)]).await?;
            confirmation::wait(side, None, requester).await?;
        }
        let earlier = earlier(&*side.read_table().await?, level).join(", ");
        let if_killed = if dry_run { "; one that was killed is forgotten without --dry-run" } else { "" };
        ensure!(
            earlier.is_empty(),
            "these gateways run an earlier release, which cannot {ability}: {earlier}; upgrade them first{if_killed}"
        );
        Ok(())
    }
}

fn earlier(table: &Table, level: u8) -> Vec<String> {
    table
        .registrations()
        .filter(|one| one.report.format < level.into())
        .map(|one| one.report.address)
        .collect()
}
