//! Checks before the move that the source's topics can become copies afterwards.

use std::collections::BTreeMap;

use verbatim_client::cluster::ClusterError;
use verbatim_mirror::mirror::Inspector;
use verbatim_protocol::ApiKey;
use verbatim_protocol::names::all_of;

use crate::migration::clusters::Clusters;
use crate::migration::config::MigrationConfig;
use crate::migration::plan::Plan;

pub(super) async fn check(
    config: &MigrationConfig,
    Clusters { source, .. }: &Clusters,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    let from = source.address();
    let has_pending = !plan.pending().is_empty();
    if !config.accepts_standby {
        // The user of the source may only need to read, so nothing but its version is asked.
        let broker =
            source.with_address(source.cluster.brokers().await)?.first().map_or(-1, |broker| broker.id);
        let version = source.cluster.version_of(broker, ApiKey::IncrementalAlterConfigs).await;
        if has_pending && matches!(version, Err(ClusterError::Unsupported(_))) {
            plan.notes.push(format!(
                "{from} lacks IncrementalAlterConfigs (Kafka 2.3), so before a return you must give its topics CreateTime and the configs that the new ones have by then"
            ));
        }
        return Ok(());
    }
    let mut found = BTreeMap::<(bool, String), Vec<String>>::new();
    let topics = Vec::from_iter(plan.names());
    for item in source.with_address(Inspector::reversal(&config.mirror, &topics, &plan.groups).await)? {
        found.entry((item.state.is_success(), item.reason.unwrap_or_default())).or_default().push(item.name);
    }
    for ((is_possible, reason), topics) in found {
        let text =
            format!("{from} cannot keep a standby of {}: {reason}, or omit --keep-standby", all_of(&topics));
        match is_possible {
            true => {
                plan.note_danger(format!("the standby of {} at {from} is limited: {reason}", all_of(&topics)))
            }
            false if has_pending => plan.problems.push(text),
            // A promotion that has begun must still be completed.
            false => plan.note_danger(text),
        }
    }
    Ok(())
}
