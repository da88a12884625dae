//! Cleans up after the promotion, checks that the target has everything that the selection matches now, and writes the report.

mod configs;
mod late_commits;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::future::OptionFuture;
pub(super) use records::repeated;
use tokio::time::{Instant, sleep_until};
use verbatim_client::cluster::{Acl, Partition};
use verbatim_mirror::direct::STATE_TOPIC;
use verbatim_mirror::fence;
use verbatim_mirror::inventory::{Inventory, Kind, Note, State};
use verbatim_mirror::mirror::state::Snapshot;
use verbatim_protocol::names::all_of;
use verbatim_switch::Ignored as _;

use super::clusters::{Client, Clusters};
use super::config::MigrationConfig;
use super::host::Host;
use super::plan::Plan;
use super::readiness::LastLook;
use super::report::Report;
use super::roles::{self, Role, Roles, Topic};
use super::waves::{part, returned};
use super::write_intervals::{QUIET_UNKNOWN, later};
use super::{Migration, deletion, failing, fencing, live, security, verification};
use crate::migration::security::additions_name;

/// A promotion by this run.
pub(super) struct Promoted {
    /// The state of the source that the copies have, and that of their mirror.
    pub(super) source: Arc<LastLook>,
    pub(super) permissions: Arc<BTreeSet<Acl>>,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) inventory: Arc<Inventory>,
    /// The offsets below which the copies were compared.
    pub(super) verified: BTreeMap<Partition, i64>,
    /// The time at which the last write was seen.
    pub(super) last_write: Option<Instant>,
}

/// The topics that have moved, as they are now.
struct Moved<'a> {
    config: &'a MigrationConfig,
    clusters: &'a Clusters,
    topics: Vec<&'a Topic>,
    promoted: Option<&'a Promoted>,
}

pub(super) async fn finish(
    migration: &Migration,
    plan: &Plan,
    promoted: Option<Promoted>,
    host: Option<Host>,
) -> Report {
    let Migration { config, clusters, stop, .. } = migration;
    let at = Instant::now();
    let mut report = Report::of(plan);
    let mut topics = plan.names();
    topics.extend(promoted.iter().flat_map(|promoted| promoted.source.topics()));
    if let Some(host) = host
        && let Err(error) = host.leave(stop.cancelled()).await
    {
        report.problems.push(format!("the host has not left the cluster: {error:#}; repeat the command"));
    }
    if let Err(error) = remove_state(config, clusters).await {
        report.notes.push(format!("{error:#}"));
    }

    if let Some(cut_over) = &plan.cut_over {
        let rest = promoted
            .as_ref()
            .map(|promoted| verification::rest(&config.mirror, &promoted.verified, &promoted.source.ends));
        let (arrived, compared, problem) = tokio::join!(
            stop.run_until_cancelled(live::finish(cut_over, &mut report)),
            stop.run_until_cancelled(OptionFuture::from(rest)),
            stop.run_until_cancelled(returned::resume_copies(config, clusters))
        );
        report.problems.extend(arrived.and(problem).unwrap_or_else(|| Some(live::UNFINISHED.to_owned())));
        let stopped =
            || Some(Err(anyhow::anyhow!("the last records were copied, but not compared with their source")));
        report
            .problems
            .extend(compared.unwrap_or_else(stopped).and_then(Result::err).map(|error| format!("{error:#}")));
    }
    if let Some(promoted) = &promoted {
        report.pause_ms = plan
            .cut_over
            .as_ref()
            .and_then(|cut_over| Some(cut_over.hold_time()?.start))
            .or(promoted.last_write)
            .and_then(|last| at.duration_since(last).as_millis().try_into().ok());
        add_notes(promoted, &mut report);
        // A slow producer may have been missed.
        stop.run_until_cancelled(sleep_until(later(at, config.quiet.unwrap_or(QUIET_UNKNOWN)))).await;
    }
    add_tasks(migration, plan, &topics, &mut report).await;
    if let Err(error) = check(migration, &topics, promoted.as_ref(), &mut report).await {
        report.problems.push(format!("the topics are promoted, but it is unknown whether the source has changed since: {error:#}; repeat the command"));
    }
    if let Some(part) = &config.part {
        report.groups = Vec::from_iter(&part.movement.groups | &report.groups.drain(..).collect());
    }
    let early = plan.positions.early_groups();
    report.problems.extend((!early.is_empty()).then(|| format!(
        "{} began to read at {} before it had its offsets, and may have got records twice, or fillers that look like tombstones; check or rebuild what it has stored",
        early.join(", "), plan.target
    )));
    if let Some(cut_over) = &plan.cut_over {
        returned::complete(config, cut_over, &mut report).await;
        failing::add_to_report((config, stop), cut_over, &mut report).await;
    }
    report
}

/// Forgets the additions of this migration. Exact copies have needed the state topic only for those.
pub(super) async fn remove_state(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<()> {
    let target = &clusters.target;
    let name = additions_name(config, clusters).await?;
    let removed = async {
        target.with_address(target.copies.additions(&name).await)?;
        target.with_address(target.copies.forget_additions(&name).await)?;
        if config.direct().is_none() { deletion::delete_state_topic(target).await } else { Ok(()) }
    };
    removed.await.with_context(|| format!("the topic {STATE_TOPIC} remains"))
}

/// Compares both clusters once more. `expected` contains the topics that this run has moved, or has found moved.
async fn check(
    migration: &Migration,
    expected: &BTreeSet<&str>,
    promoted: Option<&Promoted>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let Migration { config, clusters, .. } = migration;
    fencing::keep(config, clusters, &Vec::from_iter(expected.iter().copied())).await?;
    let mut roles = roles::find_again(config, clusters).await?;
    let standbys = |roles: &Roles| roles.names(|topic| topic.has_standby).len();
    loop {
        let mut draft = report.clone();
        let compared = compare(migration, &roles, expected, promoted, &mut draft).await;
        // A mirror that has begun to copy a returned topic meanwhile looks like a forgotten application.
        if draft.problems.len() > report.problems.len()
            && config.is_live_return()
            && let Ok(later) = roles::find_again(config, clusters).await
            && standbys(&later) > standbys(&roles)
        {
            roles = later;
        } else {
            *report = draft;
            return compared;
        }
    }
}

async fn compare(
    Migration { config, clusters, .. }: &Migration,
    roles: &Roles,
    expected: &BTreeSet<&str>,
    promoted: Option<&Promoted>,
    report: &mut Report,
) -> anyhow::Result<()> {
    let has_moved = |topic: &Topic| match topic.role {
        Role::Promoted(_) => true,
        Role::Unrecorded => expected.contains(topic.name()) && topic.copy.is_none(),
        _ => topic.has_standby,
    };
    let returned = roles.names(|topic| {
        !has_moved(topic) && matches!(topic.role, Role::Replaced(_) | Role::SourceIsCopy(true))
    });
    if !returned.is_empty() {
        report.tasks.clear();
        report.problems.push(format!(
            "another command has since begun to move {} back to {}; follow its instructions",
            all_of(&returned),
            report.source
        ));
        return Ok(());
    }
    let moved = Moved {
        config,
        clusters,
        topics: roles.topics.iter().filter(|topic| has_moved(topic)).collect(),
        promoted,
    };
    let ends = moved.check_records(report).await?;
    moved.move_late_commits(&ends, &roles.mandate, report).await?;
    security::copy(config, clusters, roles, report).await?;
    moved.check_configs(report).await?;
    note_denials(&clusters.target, roles.names(has_moved), report).await;
    let lacking = roles.names(|topic| !has_moved(topic));
    report.problems.extend((!lacking.is_empty()).then(|| {
        format!(
            "the selection now also matches {}, which has not moved; repeat the command",
            all_of(&lacking)
        )
    }));
    Ok(())
}

/// Warns of moved topics to which no application can write. That is no problem, because they may have moved on from the target.
async fn note_denials(target: &Client, mut topics: Vec<&str>, report: &mut Report) {
    let Ok(acls) = target.cluster.acls().await else { return };
    topics.retain(|topic| fence::denies(&acls, topic));
    report.notes.extend((!topics.is_empty()).then(|| format!(
        "warning: an ACL denies all writes to {} at {}; unless you or a later migration have set it, remove the denials of Write for User:* and {}",
        all_of(&topics), target.address(), fence::MARKER
    )));
}

fn add_notes(Promoted { snapshot, inventory, .. }: &Promoted, report: &mut Report) {
    let is_notable = |state, kind| state == State::Different || (state, kind) == (State::Excluded, Kind::Acl);
    let differences = Note::all(inventory.items.iter().filter(|item| is_notable(item.state, item.kind)));
    report.notes.extend(differences.iter().map(ToString::to_string));
    let ahead = snapshot.groups.iter().filter(|one| (0..one.offset).contains(&one.source_offset));
    let mut ahead = Vec::from_iter(ahead.map(|one| &one.group));
    ahead.dedup();
    report.notes.extend((!ahead.is_empty()).then(|| {
        format!(
            "{} has read further at {} than at the source, and continues there",
            all_of(&ahead),
            report.target
        )
    }));
}

async fn add_tasks(
    Migration { config, clusters, .. }: &Migration,
    plan: &Plan,
    topics: &BTreeSet<&str>,
    report: &mut Report,
) {
    let from = &plan.source;
    let to = &plan.target;
    let tasks = &mut report.tasks;
    if let Some(part) = config.part.as_ref().filter(|part| !part.movement.is_last()) {
        return tasks.extend(part::tasks(&part.movement, plan));
    }
    tasks.extend(match config.live {
        Some(_) => live::tasks(config, plan),
        None => vec![format!("Start producers and consumers with bootstrap.servers={to}.")],
    });
    tasks.push(match plan.is_direct {
        true => {
            "Applications that store offsets themselves must drop the leader epochs that they have stored."
                .to_owned()
        }
        false => {
            "Restart producers that used the target before, and give them new transactional ids.".to_owned()
        }
    });
    tasks.extend((!plan.other_groups.is_empty()).then(|| {
        format!(
            "To move {} too, stop the consumers, and repeat the command with --groups.",
            all_of(&plan.other_groups)
        )
    }));
    let fenced = match fence::fenced(&clusters.source.cluster).await {
        // The source has no authorizer, or hides its ACLs.
        Err(error) if !error.is_temporary() => None,
        read => read.ignored("the report does not mention the source's ACLs"),
    };
    if fenced.is_some() && !config.mirror.acls && !config.is_back {
        tasks.push(format!("Check that the applications have ACLs at {to}: none were copied."));
    }
    if fenced.is_some_and(|fenced| topics.iter().any(|topic| fenced.contains(*topic))) {
        report.notes.push(format!("writes remain denied at {from}, until a migration back lifts the fence"));
    }
    let option = if config.is_back { "without" } else { "with" };
    tasks.push(format!(
        "Keep the topics at {from} as long as you may want to return, by the same command {option} --back."
    ));
    tasks.push("Then end the migration: repeat this command with --finish.".to_owned());
}
