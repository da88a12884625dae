//! The ACLs and quotas of topics that have moved, for which no mirror runs.
//!
//! They are copied once, if the migration is known to have left them out. Otherwise, the operator may have removed them on purpose.

use verbatim_client::cluster::Cluster;
use verbatim_mirror::direct::{Additions, Choices};
use verbatim_mirror::inventory::{Item, Kind, Note};
use verbatim_mirror::mirror::Inspector;

use super::clusters::Clusters;
use super::config::MigrationConfig;
use super::report::Report;
use super::roles::{AsFound, Role, Roles, Topic};

/// Returns the choices of a topic that has moved, if they are recorded.
pub(super) fn choices(topic: &Topic) -> Option<Choices> {
    topic.copy.as_ref()?.choices.filter(|_| matches!(topic.role, Role::Promoted(_) | Role::Promoting { .. }))
}

/// Copies what this migration asks for and an earlier one has left out, or only plans it. Returns the state of each entry.
pub(super) async fn catch_up(
    config: &MigrationConfig,
    clusters: (&Cluster, &Cluster),
    roles: &Roles,
    only_check: bool,
) -> (Vec<Item>, Additions) {
    let mut mirror = config.mirror.clone();
    let topics = roles.names(|topic| choices(topic).is_some_and(|had| !had.acls));
    mirror.acls &= !topics.is_empty();
    mirror.quotas &= roles.topics.iter().filter_map(choices).any(|had| !had.quotas);
    mirror.users = false;
    mirror.target_config.set_direct(Default::default());
    Inspector::security(&mirror, clusters, &topics, only_check).await
}

/// Catches up, and records that this is done.
pub(super) async fn copy(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    report: &mut Report,
) -> anyhow::Result<()> {
    let Clusters { source, target } = clusters;
    let due = Vec::from_iter(roles.topics.iter().filter_map(|topic| {
        let had = choices(topic)?;
        let now = Choices {
            acls: had.acls || config.mirror.acls,
            quotas: had.quotas || config.mirror.quotas,
            ..had
        };
        (now != had).then_some((topic.name(), now))
    }));
    if due.is_empty() {
        return Ok(());
    }
    let found = AsFound::new(config, clusters, roles, &Vec::from_iter(due.iter().map(|(topic, _)| *topic)));
    let (items, _) =
        catch_up(config, (&source.cluster, &target.cluster.with_permit(found)), roles, false).await;
    let failed = Note::all(items.iter().filter(|item| !item.state.is_success()));
    if !failed.is_empty() {
        report.problems.extend(failed.iter().map(|note| format!("{note}; then repeat the command")));
        return Ok(());
    }
    for (kind, name) in [(Kind::Acl, "ACLs"), (Kind::Quota, "quotas")] {
        let text = || format!("{} now has the {name} that an earlier run has left out", target.address());
        report.notes.extend(items.iter().any(|item| item.kind == kind).then(text));
    }
    target.with_address(target.copies.record_choices(due).await)
}

/// Returns the name under which the additions of this migration are recorded.
pub(super) async fn additions_name(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<String> {
    Ok(format!("{:016x}", clusters.digest(&config.whole().topics).await?))
}
