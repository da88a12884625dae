//! Undoes a migration whose copies are not promoted.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{bail, ensure};
use regex::Regex;
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError, Outcome, id_text};
use verbatim_mirror::direct::Role as DirectRole;
use verbatim_mirror::fence;
use verbatim_mirror::mirror::stranded::Finder;
use verbatim_protocol::topic_properties::SOURCE_TOPIC_ID;

use super::clusters::{Client, Clusters, named};
use super::config::MigrationConfig;
use super::report::{MovedTopic, Report};
use super::roles::{self, Role, Roles};
use super::{finish, groups, host};

/// The time in which the session of a killed mirror expires, and the pause between two questions.
const SESSION_MAX: Duration = Duration::from_secs(15);
const SESSION_PAUSE: Duration = Duration::from_millis(250);
/// The maximum number of ACLs in one request.
const CHANGES_MAX: usize = 500;

pub(super) async fn abort(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<Report> {
    let roles = roles::find(config, clusters).await?;
    ensure!(
        roles.unmatched.is_empty(),
        "nothing was changed: no topic matches {}",
        roles.unmatched.join(", ")
    );
    let mut promoted = having(&roles, |role| {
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
        named(&promoted)
    );
    let exact = having(&roles, |role| *role == Role::ExactCopy);
    ensure!(
        exact.is_empty() || config.direct().is_none(),
        "nothing was changed: {} has exact copies; omit --direct and --back",
        named(&exact)
    );
    let host = match roles.has_records && !roles.is_host {
        true => Some(host::derive(config, clusters).await?.start(&clusters.target).await?),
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
    undone
}

fn having(roles: &Roles, is_meant: impl Fn(&Role) -> bool) -> Vec<&str> {
    roles
        .topics
        .iter()
        .filter(|topic| is_meant(&topic.role))
        .map(|topic| topic.source.name.as_str())
        .collect()
}

async fn undo(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    hosts: &Cluster,
) -> anyhow::Result<Report> {
    let Clusters { source, target } = clusters;
    let (created, continued) = (
        having(roles, |role| matches!(role, Role::ExactCopy | Role::DirectCopy(false))),
        having(roles, |role| *role == Role::DirectCopy(true)),
    );
    check_sources((target, hosts), roles).await?;
    await_mirrors(target, &having(roles, |role| matches!(role, Role::DirectCopy(_)))).await?;
    let mut report = Report {
        is_aborted: true,
        source: source.address().to_owned(),
        target: target.address().to_owned(),
        ..Report::default()
    };
    delete_groups(config, target, &created, &mut report).await?;
    // The fence of a topic that has moved must remain.
    let unmoved = [&created[..], &continued, &having(roles, |role| *role == Role::Absent)].concat();
    match fence::fenced(&source.cluster).await {
        Ok(fenced) if unmoved.iter().any(|topic| fenced.contains(*topic)) => {
            source.asked(fence::lift(&source.cluster, &unmoved).await)?
        }
        Err(error) if config.fences && error.is_temporary() => source.asked(Err(error))?,
        _ => {}
    }
    target.delete(&created).await?;
    for topic in &continued {
        target.asked(target.copies.release(topic).await)?;
    }
    if !continued.is_empty() {
        report.notes.push(format!(
            "{} keeps the records and offsets that were copied into {}",
            target.address(),
            named(&continued)
        ));
    }
    target.asked(target.copies.forget(&unmoved).await)?;
    // Excluded topics may have been promoted, and need them.
    if config.mirror.exclude.is_empty() {
        delete_additions(target, &finish::name(config, clusters).await?).await?;
    } else if config.mirror.acls || config.mirror.quotas {
        report
            .notes
            .push(format!("{} keeps the copied ACLs and quotas, because of --exclude", target.address()));
    }
    if let Err(error) = finish::remove_state(config, clusters).await {
        report.notes.push(format!("{error:#}"));
    }
    let others = having(roles, |role| matches!(role, Role::Unrecorded | Role::OtherCopy));
    report.notes.extend((!others.is_empty()).then(|| {
        format!("{} keeps {}, which is no copy of this migration", target.address(), named(&others))
    }));
    let undone = created.iter().chain(&continued);
    report.topics = undone
        .map(|topic| MovedTopic { topic: (*topic).to_owned(), ends: Vec::new(), records: 0, bytes: 0 })
        .collect();
    report.tasks.push(format!("Start stopped applications with bootstrap.servers={}.", source.address()));
    Ok(report)
}

/// Checks that the exact copies belong to these topics of the source.
async fn check_sources((target, hosts): (&Client, &Cluster), roles: &Roles) -> anyhow::Result<()> {
    let names = having(roles, |role| *role == Role::ExactCopy);
    let settings = target.asked(hosts.settings(None, &names).await)?;
    for topic in roles.topics.iter().filter(|topic| topic.role == Role::ExactCopy) {
        let found = settings.get(&topic.source.name).and_then(|found| found.as_ref().ok());
        let recorded = found.and_then(|found| Some(id_text(found.recorded?.source_topic_id)));
        ensure!(
            recorded.as_deref().or(found.and_then(|found| found.value(SOURCE_TOPIC_ID)))
                == Some(&id_text(topic.source.id)),
            "nothing was changed: {} is not known to be a copy of this source; exclude it, or delete it with kafka-topics.sh",
            topic.source.name
        );
    }
    Ok(())
}

/// Waits until no mirror writes to these direct copies.
async fn await_mirrors(target: &Client, topics: &[&str]) -> anyhow::Result<()> {
    let (promoter, begun) = (target.copies.promoter(), Instant::now());
    while !topics.is_empty() {
        let roles = target.asked(promoter.roles(topics).await)?;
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

/// Deletes the groups that exist only because of these copies.
async fn delete_groups(
    config: &MigrationConfig,
    target: &Client,
    copies: &[&str],
    report: &mut Report,
) -> anyhow::Result<()> {
    let copies: BTreeSet<&str> = copies.iter().copied().collect();
    let mut all = target.asked(groups::read(&target.cluster, &config.mirror.groups, true).await)?;
    all.retain(|_, group| group.reads(|topic| copies.contains(topic)));
    // Groups that are not selected may be hidden from this user.
    let others = groups::read(&target.cluster, &[Regex::new(".*")?], false).await.unwrap_or_default();
    let readers = others
        .iter()
        .filter(|(id, group)| !all.contains_key(*id) && group.reads(|topic| copies.contains(topic)));
    let active: Vec<&String> =
        all.iter().chain(readers).filter(|(_, group)| group.has_members).map(|(id, _)| id).collect();
    ensure!(
        active.is_empty(),
        "nothing was changed: consumers of {} read the copies; stop them first",
        named(&active)
    );
    for (id, group) in &all {
        if group.is_used {
            report.tasks.push(format!(
                "Group {id} has been used at {}: set its offsets at the source, or it reads records again.",
                target.address()
            ));
        } else if !group.reads(|topic| !copies.contains(topic)) {
            match target.cluster.delete_group(group.coordinator, id).await {
                // It expires, because its offsets end with their topics.
                Err(error) if error.is_unauthorized() => {}
                deleted => target.asked(deleted)?,
            }
        }
    }
    Ok(())
}

/// Deletes the ACLs and quotas that the migration has created.
async fn delete_additions(target: &Client, name: &str) -> anyhow::Result<()> {
    let additions = target.asked(target.copies.additions(name).await)?;
    let check = |outcomes: Result<Vec<Outcome>, ClusterError>| match target
        .asked(outcomes)?
        .into_iter()
        .find_map(Result::err)
    {
        Some(reason) => {
            bail!("{} keeps a copied ACL or quota: {reason}; repeat the command", target.address())
        }
        None => Ok(()),
    };
    for acls in Vec::from_iter(additions.acls).chunks(CHANGES_MAX) {
        check(target.cluster.delete_acls(acls).await)?;
    }
    for quota in additions.quotas {
        check(target.cluster.alter_quotas(&[(quota, None)], false).await)?;
    }
    Ok(())
}
