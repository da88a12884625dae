//! Cleans up after the promotion, checks that nothing has reached the source since, and writes the report.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use tokio::time::{Instant, sleep_until};
use verbatim_client::cluster::{GroupOffset, TopicInfo, Topics};
use verbatim_mirror::direct::STATE_TOPIC;
use verbatim_mirror::fence;
use verbatim_mirror::inventory::{Kind, Note, State};
use verbatim_mirror::mirror::state::Snapshot;
use verbatim_mirror::mirror::stranded::Finder;
use verbatim_protocol::names::RECEIPT_PREFIX;

use super::clusters::{Client, Clusters, named};
use super::config::MigrationConfig;
use super::cut_over::Reached;
use super::host::Host;
use super::plan::Plan;
use super::report::{MovedTopic, Report};
use super::rhythm::{QUIET_UNKNOWN, later};
use super::{Migration, groups};
use crate::offsets::{Ends, ends};

/// A promotion by this run.
pub(super) struct Promoted {
    pub(super) reached: Reached,
    pub(super) at: Instant,
}

/// Returns the name under which the additions of this migration are recorded.
pub(super) async fn name(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<String> {
    Ok(format!("{:016x}", clusters.digest(&config.mirror.topics).await?))
}

pub(super) async fn finish(
    migration: &Migration,
    plan: &Plan,
    promoted: Option<Promoted>,
    host: Option<Host>,
) -> Report {
    let Migration { config, clusters, stop, .. } = migration;
    let mut report = Report { source: plan.source.clone(), target: plan.target.clone(), ..Report::default() };
    if let Some(host) = host
        && let Err(error) = host.leave(stop.cancelled()).await
    {
        report.problems.push(format!("the host has not left the cluster: {error:#}; repeat the command"));
    }
    if let Err(error) = remove_state(config, clusters).await {
        report.notes.push(format!("{error:#}"));
    }
    let mut topics: BTreeSet<String> = plan.names().into_iter().map(str::to_owned).collect();
    if let Some(Promoted { reached, at }) = &promoted {
        topics.extend(reached.ends.keys().map(|partition| partition.topic.clone()));
        report.pause_ms =
            reached.last_write.and_then(|last| at.duration_since(last).as_millis().try_into().ok());
        let is_notable =
            |state, kind| state == State::Different || (state, kind) == (State::Excluded, Kind::Acl);
        let differences =
            Note::all(reached.inventory.items.iter().filter(|item| is_notable(item.state, item.kind)));
        report.notes.extend(differences.iter().map(ToString::to_string));
        let mut ahead = Vec::from_iter(
            reached
                .snapshot
                .groups
                .iter()
                .filter(|one| (0..one.offset).contains(&one.source_offset))
                .map(|one| &one.group),
        );
        ahead.dedup();
        report.notes.extend((!ahead.is_empty()).then(|| {
            format!(
                "{} has read further at {} than at the source, and continues there",
                named(&ahead),
                plan.target
            )
        }));
        // A slow producer may have been missed.
        stop.run_until_cancelled(sleep_until(later(*at, config.quiet.unwrap_or(QUIET_UNKNOWN)))).await;
    }
    let checked = async {
        let ends =
            check_source(clusters, (&topics, config.accepts_standby), promoted.as_ref(), &mut report).await?;
        let copied = promoted.as_ref().map(|promoted| &promoted.reached.snapshot);
        move_late_groups(config, clusters, (&ends, copied), &mut report).await
    };
    if let Err(error) = checked.await {
        report.problems.push(format!("the topics are promoted, but it is unknown whether the source has changed since: {error:#}; repeat the command"));
    }
    add_tasks(migration, plan, &topics, &mut report).await;
    report
}

/// Forgets the additions of this migration, and deletes the state topic if nothing else is recorded there.
pub(super) async fn remove_state(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<()> {
    let (target, name) = (&clusters.target, name(config, clusters).await?);
    let removed = async {
        target.asked(target.copies.additions(&name).await)?;
        target.asked(target.copies.forget_additions(&name).await)?;
        if target.asked(target.copies.is_unused().await)? {
            target.delete(&[STATE_TOPIC]).await?;
            // A group without members and offsets also expires by itself.
            if let Ok(node) = target.cluster.coordinator(STATE_TOPIC).await {
                let _ = target.cluster.delete_group(node, STATE_TOPIC).await;
            }
        }
        anyhow::Ok(())
    };
    removed.await.with_context(|| format!("the topic {STATE_TOPIC} remains"))
}

/// Lists the topics with the ends of the source, and reports records that the target lacks.
async fn check_source(
    Clusters { source, target }: &Clusters,
    (topics, has_standby): (&BTreeSet<String>, bool),
    promoted: Option<&Promoted>,
    report: &mut Report,
) -> anyhow::Result<Ends> {
    let (names, borrowed) =
        (Vec::from_iter(topics.iter().cloned()), Vec::from_iter(topics.iter().map(String::as_str)));
    let listed = source.asked(source.cluster.topics(Topics::Named(&names)).await)?;
    let (now, mut copies) = (
        source.asked(ends(&source.cluster, &listed).await)?,
        target.asked(target.copies.describe(&borrowed).await)?,
    );
    let standby =
        if has_standby { source.asked(source.copies.describe(&borrowed).await)? } else { BTreeMap::new() };
    let (mut moved, mut stranded) = (BTreeMap::<&str, MovedTopic>::new(), Vec::new());
    for (partition, end) in &now {
        let new = || MovedTopic { topic: partition.topic.clone(), ends: Vec::new(), records: 0, bytes: 0 };
        moved.entry(&partition.topic).or_insert_with(new).ends.push(end.written);
        let reached = promoted.and_then(|promoted| promoted.reached.ends.get(partition));
        stranded.extend(
            reached
                .filter(|reached| end.written > reached.written)
                .map(|reached| format!("{partition} from offset {} on", reached.written)),
        );
    }
    let copied: BTreeSet<&str> = promoted
        .iter()
        .flat_map(|promoted| promoted.reached.ends.keys())
        .map(|of| of.topic.as_str())
        .collect();
    for one in promoted.iter().flat_map(|promoted| &promoted.reached.snapshot.partitions) {
        if let Some(topic) = moved.get_mut(one.topic.as_str()) {
            (topic.records, topic.bytes) =
                (topic.records.saturating_add(one.records), topic.bytes.saturating_add(one.bytes));
        }
    }
    for info in listed.iter().filter(|info| standby.get(&info.name).is_none_or(|copy| copy.is_promoted)) {
        let (promoted_at, ends) = (
            copies.remove(&info.name).and_then(|copy| copy.promoted_at),
            moved.get(&*info.name).map(|topic| &topic.ends),
        );
        let count = promoted
            .iter()
            .flat_map(|promoted| &promoted.reached.snapshot.partitions)
            .filter(|one| one.topic == info.name)
            .count();
        if !(copied.contains(&*info.name) && count == info.partitions.len()) && promoted_at.as_ref() != ends {
            stranded.extend(find_stranded((source, target), info, promoted_at.as_deref()).await?);
        }
    }
    stranded.dedup();
    if !stranded.is_empty() {
        report.problems.push(format!(
            "records have reached {} after the cut-over, and exist only there: {}; stop their producers, save the records with --back \
             --dry-run --save-stranded FILE, and produce them with `verbatim replay`",
            source.address(),
            named(&stranded)
        ));
    }
    report.topics = moved.into_values().collect();
    Ok(now)
}

/// Describes the partitions of the source whose last records a promoted topic lacks.
async fn find_stranded(
    (source, target): (&Client, &Client),
    info: &TopicInfo,
    promoted_at: Option<&[i64]>,
) -> anyhow::Result<Vec<String>> {
    let current =
        target.asked(target.cluster.topics(Topics::Named(std::slice::from_ref(&info.name))).await)?.pop();
    let current = current.with_context(|| format!("{} has no topic {}", target.address(), info.name))?;
    let finder = Finder::new(source.cluster.config(), target.cluster.config());
    let compared = finder.compare((info, &current), promoted_at).await.map_err(anyhow::Error::msg)?;
    let stranded = compared.stranded.iter().filter(|one| one.from < one.to);
    Ok(stranded.map(|one| format!("{}-{} from offset {} on", one.topic, one.partition, one.from)).collect())
}

/// Copies the commits that groups have made at the source after the cut-over, unless they are used at the target.
async fn move_late_groups(
    config: &MigrationConfig,
    Clusters { source, target }: &Clusters,
    (ends, copied): (&Ends, Option<&Snapshot>),
    report: &mut Report,
) -> anyhow::Result<()> {
    let copied = copied.iter().flat_map(|snapshot| &snapshot.groups);
    let copied: BTreeMap<_, _> =
        copied.map(|one| ((&one.group, &one.topic, one.partition), one.source_offset)).collect();
    let patterns = &config.mirror.groups;
    let (ours, theirs) = (
        source.asked(groups::read(&source.cluster, patterns, false).await)?,
        target.asked(groups::read(&target.cluster, patterns, true).await)?,
    );
    let (mut active, mut behind) = (Vec::new(), Vec::new());
    for (id, group) in &ours {
        let offsets: Vec<&GroupOffset> =
            group.offsets.iter().filter(|one| ends.contains_key(&one.partition)).collect();
        let there = theirs.get(id).cloned().unwrap_or_default();
        let present: BTreeMap<_, _> = there.offsets.iter().map(|one| (&one.partition, one.offset)).collect();
        let receipts =
            theirs.get(&format!("{RECEIPT_PREFIX}{id}")).into_iter().flat_map(|group| &group.offsets);
        let receipts: BTreeMap<_, _> = receipts.map(|one| (&one.partition, one.offset)).collect();
        let late = offsets.iter().filter(|one| {
            let at_cut_over = copied.get(&(id, &one.partition.topic, one.partition.index));
            // If the offset was copied, a lower one at the target is a reset.
            let is_lacking = present.get(&one.partition).is_none_or(|offset| *offset < one.offset);
            at_cut_over.is_some_and(|offset| *offset < one.offset)
                || is_lacking && receipts.get(&one.partition) != Some(&one.offset)
        });
        let late: Vec<GroupOffset> =
            late.map(|one| GroupOffset { leader_epoch: -1, ..(*one).clone() }).collect();
        if offsets.is_empty() {
            continue;
        } else if group.has_members
            && !group
                .reads(|topic| report.topics.binary_search_by(|one| one.topic.as_str().cmp(topic)).is_err())
        {
            active.push(id);
        } else if !late.is_empty() && (there.is_used || !report.problems.is_empty()) {
            behind.push(id);
        } else if !late.is_empty() {
            let node = target.asked(target.cluster.coordinator(id).await)?;
            let codes = target.asked(target.cluster.commit_group_offsets(node, id, &late).await)?;
            behind.extend(codes.iter().any(|code| *code != 0).then_some(id));
        }
        report.groups.push(id.clone());
    }
    let (from, to) = (source.address(), target.address());
    report.problems.extend((!active.is_empty()).then(|| {
        format!(
            "consumers are still active at {from} in {}; stop them, and repeat the command",
            named(&active)
        )
    }));
    report.problems.extend((!behind.is_empty()).then(|| {
        format!("{} has read on at {from} after the cut-over, so records are read twice; check its offsets at {to} with kafka-consumer-groups.sh", named(&behind))
    }));
    Ok(())
}

async fn add_tasks(
    Migration { config, clusters, .. }: &Migration,
    plan: &Plan,
    topics: &BTreeSet<String>,
    report: &mut Report,
) {
    let (from, to, tasks) = (&plan.source, &plan.target, &mut report.tasks);
    tasks.push(format!("Start producers and consumers with bootstrap.servers={to}."));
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
            named(&plan.other_groups)
        )
    }));
    let fenced = fence::fenced(&clusters.source.cluster).await.ok();
    if fenced.is_some() && !config.mirror.acls && !config.is_back {
        tasks.push(format!("Check that the applications have ACLs at {to}: none were copied."));
    }
    if fenced.is_some_and(|fenced| !fenced.is_disjoint(topics)) {
        report.notes.push(format!("writes remain denied at {from}, until a migration back lifts the fence"));
    }
    let option = if config.is_back { "without" } else { "with" };
    tasks.push(format!(
        "Keep the topics at {from} as long as you may want to return, by the same command {option} --back."
    ));
}
