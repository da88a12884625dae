//! Copies the ACLs and quotas of the whole migration before a wave, because coordinators check the permissions on placeholders.

use anyhow::ensure;
use verbatim_mirror::inventory::Note;
use verbatim_mirror::mirror::Inspector;

use crate::migration::clusters::Clusters;
use crate::migration::security::additions_name;
use crate::migration::{Migration, Plan};

pub(in crate::migration) async fn copy(
    Migration { config, clusters, .. }: &Migration,
    plan: &Plan,
) -> anyhow::Result<()> {
    let Clusters { source, target } = clusters;
    let whole = config.whole();
    let Some(topics) = plan.secured.as_ref().filter(|_| whole.acls || whole.quotas) else { return Ok(()) };
    let name = additions_name(config, clusters).await?;
    target.with_address(target.copies.record_additions(&name, plan.additions.clone()).await)?;
    let topics = Vec::from_iter(topics.iter().map(String::as_str));
    let permitted = target.cluster.with_permit(plan.mandate.clone());
    let (items, _) = Inspector::security(whole, (&source.cluster, &permitted), &topics, false).await;
    let failed = Note::complete(items.iter().filter(|item| !item.state.is_success()));
    ensure!(
        failed.is_empty(),
        "{}; then repeat the command",
        Vec::from_iter(failed.iter().map(ToString::to_string)).join("; ")
    );
    Ok(())
}
