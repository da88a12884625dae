//! Checks everything that a migration needs, and collects all problems.

mod existing;

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;
use verbatim_client::cluster::ClusterError;
use verbatim_mirror::fence;
use verbatim_mirror::inventory::{Kind, Note, State};
use verbatim_mirror::mirror::{MirrorError, Preview, preview};
use verbatim_mirror::selection::Selection;
use verbatim_protocol::error::ErrorCode;

use super::clusters::{Clusters, named};
use super::config::MigrationConfig;
use super::plan::{Plan, PlannedTopic, Step};
use super::roles::{self, AsFound, Role, Roles};
use super::{estimate, groups, host};
use crate::connect::connect;

/// The beginnings of the notes about differences that consumers can notice, and about permissions that a copy can do without.
const SHOWN: [&str; 2] = ["at the copy,", "the target denies"];

pub(super) async fn check(config: &MigrationConfig, clusters: &Clusters) -> Plan {
    let Clusters { source, target } = clusters;
    let (from, to) = (source.address().to_owned(), target.address().to_owned());
    let mut plan = Plan { source: from, target: to, is_direct: config.direct().is_some(), ..Plan::default() };
    let connected: [_; 2] = tokio::join!(connect(&source.bootstrap), connect(&target.bootstrap)).into();
    plan.problems.extend(connected.iter().filter_map(|one| Some(format!("{:#}", one.as_ref().err()?))));
    if !config.mirror.rename.is_empty() || !config.mirror.paused.is_empty() {
        plan.problems.push("a migration can neither rename nor pause topics; use a mirror".to_owned());
    }
    if !plan.problems.is_empty() {
        return plan;
    }
    match roles::find(config, clusters).await {
        Ok(roles) => check_topics(config, clusters, &roles, &mut plan).await,
        Err(error) => plan.problems.push(format!("{error:#}")),
    }
    let mut known = BTreeSet::new();
    plan.problems.retain(|problem| known.insert(problem.clone()));
    plan
}

async fn check_topics(config: &MigrationConfig, clusters: &Clusters, roles: &Roles, plan: &mut Plan) {
    let steps = existing::steps(config, clusters, roles, plan).await;
    let planned = |(topic, step): (&roles::Topic, Step)| PlannedTopic {
        topic: topic.source.name.clone(),
        partitions: topic.source.partitions.len(),
        step,
    };
    plan.topics = roles.topics.iter().zip(steps).map(planned).collect();
    let unmatched = roles.unmatched.iter();
    plan.problems.extend(unmatched.map(|pattern| {
        format!("no topic of {} matches {pattern}; a pattern must match the whole name, and this user needs Describe on the topic", plan.source)
    }));
    if roles.topics.is_empty() && roles.unmatched.is_empty() {
        plan.problems.push("all matching topics are excluded; change --topics or --exclude".to_owned());
    }
    choose_kind(roles, plan);
    if plan.is_direct {
        plan.mandate = roles.mandate.clone();
    }
    let replaced = plan.with(&[Step::Replace]);
    plan.replaced = (!replaced.is_empty()).then(|| AsFound::new(config, clusters, roles, &replaced));
    if !plan.is_direct && !roles.is_host && (roles.has_records || !plan.pending().is_empty()) {
        match host::derive(config, clusters).await {
            Ok(derived) => {
                plan.problems.extend(derived.check().await.err().map(|error| format!("{error:#}")));
                (plan.host, plan.derived) = (Some(derived.describe()), Some(derived));
            }
            Err(error) => plan.problems.push(format!("{error:#}")),
        }
    }
    check_mirror(config, roles, plan).await;
    let of_groups = check_groups(config, clusters, plan).await;
    let of_fence = check_fence(config, clusters, plan).await;
    let of_room = estimate::estimate(config, clusters, roles, plan).await;
    plan.problems.extend(
        [of_groups, of_fence, of_room].into_iter().filter_map(|one| Some(format!("{:#}", one.err()?))),
    );
}

/// Decides between exact and direct copies. An existing topic can only be continued as a direct one.
fn choose_kind(roles: &Roles, plan: &mut Plan) {
    let having = |is_meant: &dyn Fn(&Role, Step) -> bool| -> Vec<String> {
        let meant = roles
            .topics
            .iter()
            .zip(&plan.topics)
            .filter(|(topic, planned)| is_meant(&topic.role, planned.step));
        meant.map(|(_, planned)| planned.topic.clone()).collect()
    };
    let exact = having(&|role, _| *role == Role::ExactCopy);
    let begun = having(&|role, _| *role == Role::DirectCopy(false));
    let continued = having(&|role, step| *role == Role::DirectCopy(true) || step == Step::Continue);
    let new = having(&|_, step| matches!(step, Step::Create | Step::Replace));
    if plan.is_direct {
        plan.problems.extend((!exact.is_empty()).then(|| {
            format!(
                "{} has exact copies of {}; omit --direct and --back, or --abort that migration",
                plan.target,
                named(&exact)
            )
        }));
    } else if !begun.is_empty() {
        plan.problems.push(format!(
            "{} has direct copies of {}; add --direct, or --abort that migration",
            plan.target,
            named(&begun)
        ));
    } else if !continued.is_empty() && exact.len() + new.len() > 0 {
        plan.problems.push(format!(
            "{} can only be continued as direct copies; add --direct for all topics, or move these separately",
            named(&continued)
        ));
    } else if !continued.is_empty() {
        plan.is_direct = true;
        plan.notes
            .push("the target has these topics already, so they are continued as direct copies".to_owned());
    }
}

/// Runs the dry run of the mirror for the topics that it can judge now.
async fn check_mirror(config: &MigrationConfig, roles: &Roles, plan: &mut Plan) {
    let will_join = !plan.is_direct && !roles.is_host;
    let mut left_out = vec![Step::Replace, Step::Promote, Step::Done, Step::Refuse];
    left_out.extend([Step::Resume, Step::Continue].into_iter().filter(|_| will_join));
    if plan.with(&left_out).len() == plan.topics.len() {
        return;
    }
    let Preview { plan: planned, inventory, filling, additions, .. } =
        match preview(&plan.mirror(config, &left_out), will_join).await {
            Ok(preview) => preview,
            Err(MirrorError::NoTopic { .. }) => return,
            Err(error) => return plan.problems.push(error.to_string()),
        };
    // A copy reaches the offsets of a running group later. Patterns are checked for all topics. The cluster may still list a
    // host that was killed, and the mirror asks again once it is back.
    let missing = inventory.missing().filter(|item| {
        item.state != State::Pending
            && (item.kind, item.state) != (Kind::Topic, State::Unmatched)
            && !(item.state == State::Unknown && will_join && roles.has_records)
    });
    plan.problems.extend(Note::all(missing).iter().map(ToString::to_string));
    let mut shown: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for topic in &planned.topics {
        topic
            .notes
            .iter()
            .filter(|note| SHOWN.iter().any(|beginning| note.starts_with(beginning)))
            .for_each(|note| shown.entry(note).or_default().push(&topic.topic));
    }
    plan.notes.extend(shown.iter().map(|(note, topics)| format!("{}: {note}", topics.join(", "))));
    plan.notes.extend(
        Note::all(inventory.items.iter().filter(|item| item.state == State::Different))
            .iter()
            .map(ToString::to_string),
    );
    plan.notes.extend(
        planned
            .notes
            .into_iter()
            .filter(|note| note.starts_with("warning") && !note.starts_with("warning: --exclude")),
    );
    let mut open: Vec<&str> = Vec::new();
    open.extend(
        planned
            .topics
            .iter()
            .filter(|topic| topic.partitions.iter().any(is_abandoned))
            .map(|topic| topic.topic.as_str()),
    );
    plan.notes.extend((!open.is_empty()).then(|| {
        format!("{}: a transaction has been open for more than 15 minutes, and the cut-over waits for its end; see kafka-transactions.sh find-hanging", named(&open))
    }));
    (plan.seconds, plan.additions) = (filling.as_secs(), additions);
}

fn is_abandoned(partition: &verbatim_mirror::mirror::PlannedPartition) -> bool {
    let now = verbatim_protocol::clock::now_ms();
    let is_old = |ms: i64| ms >= 0 && now.saturating_sub(ms) > 15 * 60_000;
    partition.open_transactions.iter().any(|open| is_old(open.last_timestamp))
}

/// Finds the groups that would be split between the clusters, or left behind.
async fn check_groups(
    config: &MigrationConfig,
    Clusters { source, .. }: &Clusters,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    let patterns = &config.mirror.groups;
    // Groups that are not selected may be hidden from this user.
    let all = match groups::read(&source.cluster, &[Regex::new(".*")?], false).await {
        Ok(all) => all,
        Err(_) => source.asked(groups::read(&source.cluster, patterns, false).await)?,
    };
    let (names, pending) = (plan.names(), BTreeSet::from_iter(plan.pending()));
    let selected = Selection::new(patterns, &[]).select(all.keys().map(|id| (id.as_str(), false))).topics;
    let (mut moving, mut others, mut split) =
        (Vec::new(), Vec::new(), BTreeMap::<Vec<&str>, Vec<&str>>::new());
    for (id, group) in all.iter().filter(|(_, group)| group.reads(|topic| names.contains(topic))) {
        if selected.contains(id) { &mut moving } else { &mut others }.push(id.clone());
        let outside: BTreeSet<&str> = group
            .offsets
            .iter()
            .map(|one| one.partition.topic.as_str())
            .filter(|topic| !names.contains(topic))
            .collect();
        if selected.contains(id) && !outside.is_empty() && group.reads(|topic| pending.contains(topic)) {
            split.entry(outside.into_iter().collect()).or_default().push(id);
        }
    }
    for (topics, groups) in split {
        let text =
            format!("the selection lacks {}, which the group {} also reads", named(&topics), named(&groups));
        match config.allows_split_groups {
            true => plan.notes.push(text),
            false => plan
                .problems
                .push(format!("{text}; add these topics, or accept this with --allow-split-groups")),
        }
    }
    plan.notes.extend(
        (!others.is_empty())
            .then(|| format!("--groups leaves out {}, with offsets for these topics", named(&others))),
    );
    (plan.groups, plan.other_groups) = (moving, others);
    Ok(())
}

async fn check_fence(
    config: &MigrationConfig,
    Clusters { source, .. }: &Clusters,
    plan: &Plan,
) -> anyhow::Result<()> {
    let (pending, address) = (Vec::from_iter(plan.names()), source.address());
    if !config.fences || pending.is_empty() {
        return Ok(());
    }
    let open = match fence::check(&source.cluster, &pending).await {
        Err(ClusterError::Refused { code, .. }) if code == ErrorCode::SecurityDisabled.number() => {
            anyhow::bail!(
                "--fence needs an authorizer, and {address} has none; omit it, and stop the producers yourself"
            )
        }
        Err(error) if error.is_unauthorized() => anyhow::bail!(
            "--fence needs Describe and Alter on the cluster of {address}; grant them, or omit it"
        ),
        checked => source.asked(checked)?,
    };
    anyhow::ensure!(
        open.is_empty(),
        "no ACL applies to {}, so --fence would also lock out readers if {address} has allow.everyone.if.no.acl.found; allow its clients \
         with ACLs first, or omit it",
        named(&open)
    );
    Ok(())
}
