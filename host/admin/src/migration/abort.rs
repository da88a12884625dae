//! Undoes a migration whose copies are not promoted.
//!
//! It lifts the fence, decides that the direct copies are never promoted, and deletes last. The roles of the topics
//! show each step, so that a repetition continues.

mod checks;
mod traces;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, anyhow, bail, ensure};
use traces::CachedPermit;
use verbatim_client::cluster::{Cluster, ClusterConfig, Permit as _, TopicInfo};
use verbatim_mirror::direct::Overtaken;
use verbatim_mirror::fence;
use verbatim_mirror::mutant::Mutant;
use verbatim_mirror::selection::Selection;
use verbatim_net::backoff::Patience;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use super::clusters::{Client, Clusters, named};
use super::config::MigrationConfig;
use super::groups::Groups;
use super::report::{MovedTopic, Report};
use super::roles::{self, AsFound, Home, Role, Roles};
use super::{deletion, fencing, finish, host, leftovers, live, renewal};
use crate::migration::security::additions_name;
use crate::offsets::{Ends, ends};

/// The copies before anything was changed.
struct Examined {
    /// The ends up to which the direct copies were searched for records of other clients.
    ends: Ends,
    /// The copies that must remain, each with the reason.
    kept: BTreeMap<String, String>,
    groups: Groups,
}

pub(super) async fn abort(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<Report> {
    let mut roles = roles::find(config, clusters).await?;
    anyhow::ensure!(
        !roles.unselected.contains(GATEWAYS_TOPIC) || !live::gateways(config).has_waves_at_target().await?,
        "applications have moved to {} in waves, and their groups have commits for its copies; return them first, with --live --back --wave 1",
        clusters.target.address()
    );
    if config.direct().is_some() && !renewal::interrupted(clusters).await?.is_empty() {
        renewal::complete_interrupted(config, clusters).await?;
        roles = roles::find(config, clusters).await?;
    }
    let mut left_behind = leftovers::find(clusters, &roles).await?;
    // A copy without a source may be the last one of its records, so no wildcard selects it.
    let spelled = BTreeSet::from_iter(Selection::new(&config.mirror.topics, &config.mirror.exclude).names());
    let deleted = left_behind
        .extract_if(.., |left| !left.has_source && spelled.contains(&left.topic))
        .map(|left| left.source)
        .collect();
    let config = &MigrationConfig { deleted, ..config.clone() };
    if !config.deleted.is_empty() {
        roles = roles::find(config, clusters).await?;
    }
    checks::check_patterns(config, &roles, &left_behind)?;
    checks::check_roles(config, &roles).await?;
    checks::check_clusters(config, clusters, &roles).await?;
    let host = match roles.has_records && !roles.is_host {
        true => {
            let plan = host::derive(config, clusters).await?;
            checks::check_host(config, &clusters.target, &roles, plan.describe().node_id).await?;
            Some(plan.start(&clusters.target).await?)
        }
        false => None,
    };
    let address = host.as_ref().map(|host| vec![host.address.clone()]);
    let mut hosts = ClusterConfig { only_bootstrap: true, ..config.mirror.target.clone() };
    hosts.bootstrap = address.unwrap_or(hosts.bootstrap);
    let undone = undo(config, clusters, &roles, &Cluster::new(hosts)).await;
    match (host, undone.is_ok()) {
        (Some(host), true) => host.leave(std::future::pending()).await?,
        (Some(host), false) => host.stop().await,
        (None, _) => {}
    }
    let mut report = Report { left_behind, ..undone? };
    for client in [&clusters.target].into_iter().chain(config.accepts_standby.then_some(&clusters.source)) {
        let failure = client.with_address(client.copies.remove_scratch_topics().await).err();
        report
            .notes
            .extend(failure.map(|error| format!("scratch topics of a rehearsal may remain: {error:#}")));
    }
    Ok(report)
}

async fn undo(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    hosts: &Cluster,
) -> anyhow::Result<Report> {
    let Clusters { source, target } = clusters;
    checks::check_sources(config, target, hosts, roles).await?;
    checks::await_mirrors(target, &having(roles, |role| matches!(role, Role::DirectCopy(_)))).await?;
    let created = having(roles, |role| {
        matches!(role, Role::ExactCopy | Role::DirectCopy(false) | Role::Aborted(false))
    });
    let groups = traces::idle_groups(config, target, &created).await?;
    // Lift the fence first, so that the applications need not wait for copies that are large or cannot be read.
    target.with_address(roles.mandate.check().await)?;
    lift_fence(config, clusters, &roles.names(|_| true)).await?;
    let examined = examine(target, roles, groups)
        .await
        .with_context(|| format!("applications can use {} again, but the copies remain", source.address()))?;
    let direct = roles.topics.iter().filter(|topic| {
        matches!(topic.role, Role::DirectCopy(_)) && !examined.kept.contains_key(topic.name())
    });
    let direct: Vec<_> = direct.filter_map(|topic| Some((topic.target.as_ref()?, topic.source.id))).collect();
    target.with_address(target.copies.abort(&direct, &roles.mandate).await)?;
    let fenced = lift_fence(config, clusters, &roles.names(|_| true)).await?;
    let mut report = Report {
        is_aborted: true,
        source: source.address().to_owned(),
        target: target.address().to_owned(),
        ..Report::default()
    };
    let now = roles::find_again(config, clusters).await?;
    let changed = now.names(|topic| {
        matches!(topic.role, Role::DirectCopy(_)) && !examined.kept.contains_key(topic.name())
            || roles.get(topic.name()).is_some_and(|before| before.home == Home::Source)
                && topic.home == Home::Target
    });
    ensure!(
        changed.is_empty(),
        "another command has migrated {} meanwhile; stop it, and repeat this one",
        named(&changed)
    );
    remove_copies(config, clusters, &now, &examined, &mut report).await?;
    if let Some((topic, why)) = examined.kept.first_key_value() {
        let kept = Vec::from_iter(examined.kept.keys().map(String::as_str));
        target.with_address(target.copies.end_lowering(&kept).await)?;
        bail!(
            "applications can use {} again, but {} keeps {}: {topic}, {why}",
            source.address(),
            target.address(),
            named(&kept)
        );
    }
    remove_additions(config, clusters, &now, &mut report).await?;
    check_not_overtaken(config, target, &now).await?;
    let others = having(roles, |role| matches!(role, Role::Unrecorded | Role::OtherCopy));
    report.notes.extend((!others.is_empty()).then(|| {
        format!("{} keeps {}, which is no copy of this migration", target.address(), named(&others))
    }));
    report.notes.extend((!fenced.is_empty()).then(|| {
        format!(
            "writes to {} remain denied at {}, because it may have moved",
            named(&fenced),
            source.address()
        )
    }));
    report.tasks.push(format!("Start stopped applications with bootstrap.servers={}.", source.address()));
    Ok(report)
}

/// Returns the topics that remain fenced. A source without an authorizer has none.
async fn lift_fence(
    config: &MigrationConfig,
    clusters: &Clusters,
    topics: &[&str],
) -> anyhow::Result<Vec<String>> {
    match fence::fenced(&clusters.source.cluster).await {
        Err(error) if !error.is_temporary() => Ok(Vec::new()),
        _ => fencing::lift(config, clusters, topics).await,
    }
}

/// Lifts the fence of a topic at the target, unless the topic has moved from there to the source.
async fn lift_fence_at_target(
    config: &MigrationConfig,
    Clusters { source, target }: &Clusters,
    topic: &str,
) -> anyhow::Result<()> {
    let reversed = Clusters { source: target.clone(), target: source.clone() };
    let mut config = MigrationConfig { deleted: Vec::new(), ..config.clone() };
    // Only direct copies continue a fenced topic, and their roles need no super user.
    config.mirror.target_config.set_direct(Default::default());
    lift_fence(&config, &reversed, &[topic]).await.map(drop)
}

async fn examine(target: &Client, roles: &Roles, groups: Groups) -> anyhow::Result<Examined> {
    let created = roles
        .topics
        .iter()
        .filter(|topic| matches!(topic.role, Role::DirectCopy(false) | Role::Aborted(false)));
    let created: Vec<TopicInfo> = created.filter_map(|topic| topic.target.clone()).collect();
    let ends = target.with_address(ends(&target.cluster, &created).await)?;
    let mut kept = BTreeMap::new();
    if !Mutant::BlindAbort.is_active() {
        for (topic, found) in target.with_address(target.copies.foreign_records(&created).await)? {
            kept.insert(topic, format!("{found}; these records exist nowhere else, so find their producer, and save them with a consumer"));
        }
    }
    for topic in having(roles, |role| *role == Role::DirectCopy(true)) {
        kept.extend(
            target.copies.check_releasable(topic).err().map(|error| (topic.to_owned(), error.to_string())),
        );
    }
    Ok(Examined { ends, kept, groups })
}

/// Deletes the copies that a mirror has created, and releases the topics that it has continued.
async fn remove_copies(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    examined: &Examined,
    report: &mut Report,
) -> anyhow::Result<()> {
    let target = &clusters.target;
    let mut created = having(roles, |role| matches!(role, Role::ExactCopy | Role::Aborted(false)));
    created.retain(|topic| !examined.kept.contains_key(*topic));
    let continued = having(roles, |role| *role == Role::Aborted(true));
    let found = AsFound::new(config, clusters, roles, &created);
    // The mandate is much faster to check, but knows nothing of exact copies.
    let cluster = match config.direct() {
        Some(_) => target.cluster.with_permit(roles.mandate.clone()),
        None => target.cluster.with_permit(CachedPermit::new(&found)),
    };
    traces::delete_groups(&Client { cluster, ..target.clone() }, &examined.groups, &created, report).await?;
    if let Err(error) = deletion::delete_topics(&found, &examined.ends).await {
        if error.is::<deletion::Refused>() {
            target.with_address(target.copies.revive(&created).await)?;
            target.with_address(target.copies.end_lowering(&created).await)?;
        }
        return Err(error);
    }
    release(config, clusters, roles, &continued).await?;
    report.notes.extend((!continued.is_empty()).then(|| {
        format!(
            "{} keeps the records and offsets that were copied into {}",
            target.address(),
            named(&continued)
        )
    }));
    let undone = created.iter().chain(&continued);
    report.topics = undone
        .map(|topic| MovedTopic { topic: (*topic).to_owned(), ends: Vec::new(), records: 0, bytes: 0 })
        .collect();
    target.with_address(target.copies.forget(&roles.names(|topic| topic.home == Home::Source)).await)
}

/// Turns continued copies back into ordinary topics. This restores their fences, which is wrong once they are promoted.
async fn release(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    topics: &[&str],
) -> anyhow::Result<()> {
    let target = &clusters.target;
    for topic in topics {
        let released = target.with_address(target.copies.release(topic).await);
        if let Some(why) = overtaken(target, roles).await? {
            lift_fence_at_target(config, clusters, topic)
                .await
                .with_context(|| format!("{why}, and {} may deny writes to {topic}", target.address()))?;
            return Err(outdated(why));
        }
        released?;
    }
    Ok(())
}

/// Returns what another command has decided about the topics since they had these roles.
async fn overtaken(target: &Client, roles: &Roles) -> anyhow::Result<Option<Overtaken>> {
    let mut patience = Patience::default();
    loop {
        match target.with_address(roles.mandate.overtaken().await) {
            Ok(why) => return Ok(why),
            Err(error) => patience.wait(error).await?,
        }
    }
}

/// Fails if the report would be outdated. An abort of exact copies has deleted the state topic, which knows nothing of them.
async fn check_not_overtaken(config: &MigrationConfig, target: &Client, roles: &Roles) -> anyhow::Result<()> {
    if config.direct().is_none() {
        return Ok(());
    }
    overtaken(target, roles).await?.map_or(Ok(()), |why| Err(outdated(why)))
}

fn outdated(why: Overtaken) -> anyhow::Error {
    anyhow!("{why} meanwhile; follow its instructions")
}

async fn remove_additions(
    config: &MigrationConfig,
    clusters: &Clusters,
    before: &Roles,
    report: &mut Report,
) -> anyhow::Result<()> {
    let target = &clusters.target;
    let additions =
        target.with_address(target.copies.additions(&additions_name(config, clusters).await?).await)?;
    // Excluded topics may have been promoted, and still need the copied ACLs and quotas.
    if config.mirror.exclude.is_empty() {
        let topics =
            having(before, |role| matches!(role, Role::Absent | Role::ExactCopy | Role::Aborted(false)));
        traces::delete_additions(&AsFound::new(config, clusters, before, &topics), additions).await?;
    } else if config.mirror.acls || config.mirror.quotas {
        report
            .notes
            .push(format!("{} keeps the copied ACLs and quotas, because of --exclude", target.address()));
    }
    report.notes.extend(finish::remove_state(config, clusters).await.err().map(|error| format!("{error:#}")));
    Ok(())
}

fn having(roles: &Roles, is_meant: impl Fn(&Role) -> bool) -> Vec<&str> {
    roles.names(|topic| is_meant(&topic.role))
}
