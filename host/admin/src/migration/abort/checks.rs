//! The reasons for which an abort changes nothing.

use std::time::Duration;

use anyhow::ensure;
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{Cluster, id_text};
use verbatim_mirror::direct::Role as DirectRole;
use verbatim_mirror::mirror::stranded::Finder;
use verbatim_mirror::selection::Selection;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_protocol::names::all_of;
use verbatim_protocol::topic_properties::SOURCE_TOPIC_ID;

use super::having;
use crate::migration::clusters::{Client, Clusters};
use crate::migration::config::MigrationConfig;
use crate::migration::leftovers::LeftBehind;
use crate::migration::roles::{Role, Roles, Topic};

/// The time in which the session of a killed mirror expires and its group rebalances, and the pause between two questions.
const SESSION_MAX: Duration = Duration::from_secs(30);
const SESSION_PAUSE: Duration = Duration::from_millis(250);

/// Checks that each pattern matches a topic.
pub(super) fn check_patterns(
    config: &MigrationConfig,
    roles: &Roles,
    left_behind: &[LeftBehind],
) -> anyhow::Result<()> {
    let names = left_behind.iter().filter(|left| !left.has_source).map(|left| (left.topic.as_str(), false));
    let names =
        Vec::from_iter(Selection::new(&config.mirror.topics, &config.mirror.exclude).select(names).topics);
    let copies = (!names.is_empty()).then(|| {
        format!("; the copy of {} may be the last one of its records, and is only deleted if --topics has its name", names.join(", "))
    });
    ensure!(
        roles.unmatched.is_empty(),
        "nothing was changed: no topic matches {}{}",
        roles.unmatched.join(", "),
        copies.unwrap_or_default()
    );
    Ok(())
}

/// Checks that no topic has moved.
pub(super) async fn check_roles(config: &MigrationConfig, roles: &Roles) -> anyhow::Result<()> {
    let copies = roles.names(|topic| topic.role == Role::SourceIsCopy(true) && topic.copy.is_none());
    ensure!(
        copies.is_empty(),
        "nothing was changed: {} is being copied in the other direction; check whether --source and --target are swapped. If that copy is a standby, the promotion cannot be undone; return with --back",
        all_of(&copies)
    );
    let mut promoted = having(roles, |role| {
        matches!(role, Role::Promoting { .. } | Role::Promoted(_) | Role::SourceIsCopy(true))
    });
    // No record shows the promotion of an exact copy.
    let finder = Finder::new(&config.mirror.source, &config.mirror.target);
    for topic in roles.topics.iter().filter(|topic| topic.role == Role::Unrecorded) {
        let compared =
            finder.compare((&topic.source, topic.target.as_ref().unwrap_or(&topic.source)), None).await;
        let is_unrelated =
            compared.is_ok_and(|one| !one.is_promoted && (one.stranded.is_empty() || !one.is_related));
        promoted.extend((!is_unrelated && !config.is_back).then_some(topic.source.name.as_str()));
    }
    ensure!(
        promoted.is_empty(),
        "nothing was changed: the promotion of {} cannot be undone; complete the migration and return with --back, or exclude these topics",
        all_of(&promoted)
    );
    let exact = having(roles, |role| *role == Role::ExactCopy);
    ensure!(
        exact.is_empty() || config.direct().is_none(),
        "nothing was changed: {} has exact copies; omit --direct and --back",
        all_of(&exact)
    );
    Ok(())
}

/// Checks that the direct copies come from this cluster, where the id of their source cannot show that.
pub(super) async fn check_clusters(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
) -> anyhow::Result<()> {
    let own = clusters.digest(&[]).await?;
    let recorded = |topic: &Topic| {
        let is_doubtful = topic.source.id.is_nil() || config.deleted.contains(&topic.source);
        let is_copy = matches!(topic.role, Role::DirectCopy(_) | Role::Aborted(_));
        topic.copy.as_ref().filter(|_| is_doubtful && is_copy).map(|copy| copy.clusters)
    };
    let foreign = roles.names(|topic| recorded(topic).flatten().is_some_and(|digest| digest != own));
    ensure!(
        foreign.is_empty(),
        "nothing was changed: {} is a copy from another cluster than {}; correct --source, or exclude it",
        all_of(&foreign),
        clusters.source.address()
    );
    let unknown = roles.names(|topic| recorded(topic) == Some(None));
    ensure!(
        unknown.is_empty() || !config.is_strict,
        "nothing was changed: --strict stops at this: the mirror of {} has not recorded its source cluster; check --source, and omit --strict",
        all_of(&unknown)
    );
    Ok(())
}

/// Checks that the exact copies without a source were made by the host with this id, which both clusters determine.
pub(super) async fn check_host(
    config: &MigrationConfig,
    target: &Client,
    roles: &Roles,
    node_id: i32,
) -> anyhow::Result<()> {
    let mut foreign =
        roles.names(|topic| topic.role == Role::ExactCopy && config.deleted.contains(&topic.source));
    if foreign.is_empty() {
        return Ok(());
    }
    let request = MetadataRequest::default().with_topics(None);
    for topic in target.with_address(target.cluster.call_any("Metadata", 1, &request, |_| 0).await)?.topics {
        if topic.partitions.iter().flat_map(|one| &one.replica_nodes).any(|id| id.0 == node_id) {
            foreign.retain(|name| topic.name.as_ref().is_none_or(|own| own.as_str() != *name));
        }
    }
    ensure!(
        foreign.is_empty(),
        "nothing was changed: {} was copied by another host than node {node_id}, and so from another source; correct --source, or repeat the migration's --node-id",
        all_of(&foreign)
    );
    Ok(())
}

/// Checks that the exact copies belong to these topics of the source.
pub(super) async fn check_sources(
    config: &MigrationConfig,
    target: &Client,
    hosts: &Cluster,
    roles: &Roles,
) -> anyhow::Result<()> {
    let names = having(roles, |role| *role == Role::ExactCopy);
    let settings = target.with_address(hosts.settings(None, &names).await)?;
    for topic in roles
        .topics
        .iter()
        .filter(|topic| topic.role == Role::ExactCopy && !config.deleted.contains(&topic.source))
    {
        let found = settings.get(&topic.source.name).and_then(|found| found.as_ref().ok());
        let recorded = found.and_then(|found| Some(id_text(found.recorded?.source_topic_id)));
        ensure!(
            recorded.as_deref().or(found.and_then(|found| found.value(SOURCE_TOPIC_ID)))
                == Some(&id_text(topic.source.id)),
            "nothing was changed: {} is not known to be a copy of this source; exclude it",
            topic.source.name
        );
    }
    Ok(())
}

/// Waits until no mirror writes to these direct copies.
pub(super) async fn await_mirrors(target: &Client, topics: &[&str]) -> anyhow::Result<()> {
    let promoter = target.copies.promoter();
    let begun = Instant::now();
    while !topics.is_empty() {
        let roles = target.with_address(promoter.roles(topics).await)?;
        if !roles.values().any(|role| matches!(role, DirectRole::Copy(copy) if copy.is_observed)) {
            break;
        }
        ensure!(
            begun.elapsed() < SESSION_MAX,
            "nothing was changed: a migration or a mirror still writes to {}; stop it first",
            target.address()
        );
        sleep(SESSION_PAUSE).await;
    }
    Ok(())
}
