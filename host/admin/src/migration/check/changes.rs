//! Lists the changes to topics, groups and write permissions that follow from a plan.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_mirror::direct::STATE_TOPIC;
use verbatim_mirror::fence;
use verbatim_mirror::mirror::PlannedTopic;
use verbatim_protocol::names::{HOSTS_TOPIC, RECEIPT_PREFIX};

use crate::migration::clusters::{Clusters, named};
use crate::migration::config::MigrationConfig;
use crate::migration::plan::{Change, ChangeKind, Plan, Renewal, Step};
use crate::migration::roles::Roles;

const SCRATCH: &str = "create and delete scratch topics for the rehearsal";

pub(super) async fn list(config: &MigrationConfig, clusters: &Clusters, roles: &Roles, plan: &mut Plan) {
    let (ours, theirs) = tokio::join!(
        async { if config.fences { fence::fenced(&clusters.source.cluster).await.ok() } else { None } },
        fence::fenced(&clusters.target.cluster)
    );
    let at_target = of_topics(plan, theirs.ok().as_ref()).into_iter().chain(of_own(roles, plan));
    at_target.for_each(|(kind, text)| plan.change_target(kind, text));
    let ours = ours.unwrap_or_default();
    note_unwritable(&ours, plan);
    for (kind, text) in of_source(config, plan, &ours) {
        plan.changes.push(Change { cluster: plan.source.clone(), kind, text });
    }
    plan.changes.sort_by_key(|change| change.kind);
}

/// Warns of the topics that an earlier run has left unwritable in both clusters, with the remedy.
fn note_unwritable(fenced: &BTreeSet<String>, plan: &mut Plan) {
    let (closed, open): (Vec<_>, Vec<_>) =
        plan.pending().into_iter().partition(|topic| fenced.contains(*topic));
    let begun = plan.with(&[Step::Promote]);
    let warnings = [
        (!closed.is_empty()).then(|| format!(
            "warning: an earlier run has fenced {} at {}, so producers cannot write until the migration is completed or aborted",
            named(&closed), plan.source
        )),
        (!begun.is_empty() && begun.len() < plan.topics.len()).then(|| format!(
            "warning: producers wait for promotions that have begun; if other topics hold them up, repeat the command with only --topics {}",
            begun.join(",")
        )),
    ];
    plan.inherits_fence = open.is_empty();
    plan.notes.extend(warnings.into_iter().flatten());
}

/// Names all of these topics or groups, unless the plan has the same list.
fn listed(names: &[&str], plan: &Plan) -> String {
    let is_known = plan.topics.iter().map(|one| &one.topic).eq(names) || plan.groups == names;
    if is_known { named(names) } else { names.join(", ") }
}

/// Adds the configs and partitions that the mirror's dry run would give to existing topics.
pub(super) fn add_existing(topics: &[PlannedTopic], plan: &mut Plan) {
    let mut same = BTreeMap::<String, Vec<&str>>::new();
    for (topic, copy) in topics.iter().filter_map(|topic| Some((topic, topic.copy?))) {
        for (name, value) in &topic.settings {
            let text = value
                .as_ref()
                .map_or_else(|| format!("remove {name} from"), |value| format!("set {name}={value} for"));
            same.entry(text).or_default().push(&topic.topic);
        }
        let name = &topic.topic;
        let had = copy.partitions;
        let gets = topic.partitions.len();
        if had < gets {
            plan.change_target(
                ChangeKind::Topic,
                format!("raise the partitions of {name} from {had} to {gets}"),
            );
        }
    }
    same.into_iter().for_each(|(text, topics)| {
        plan.change_target(ChangeKind::Config, format!("{text} {}", topics.join(", ")))
    });
}

/// Lists the changes to the target's topics. `fenced` contains the fenced topics of the target, if this user can see
/// its ACLs.
fn of_topics(plan: &Plan, fenced: Option<&BTreeSet<String>>) -> Vec<(ChangeKind, String)> {
    let pending = plan.pending();
    let replaced = plan.replaced_with_commits();
    let has_wave = plan.cut_over.as_ref().is_some_and(|cut_over| cut_over.is_between_waves());
    let except = if has_wave { ", except those of the groups that this cluster owns" } else { "" };
    let promoted = [pending.clone(), plan.with(&[Step::Promote])].concat();
    let lifted = Vec::from_iter(
        promoted.iter().copied().filter(|topic| fenced.is_some_and(|all| all.contains(*topic))),
    );
    let groups = Vec::from_iter(plan.groups.iter().map(String::as_str));
    let mut all = Vec::from_iter(replaced.iter().map(|topic| {
        (ChangeKind::Topic, format!("delete {topic} with all its records and committed offsets{except}"))
    }));
    all.extend(plan.renewals.iter().map(|Renewal { topic, reason, .. }| {
        (ChangeKind::Topic, format!("renew {topic}: delete it, and keep the commits of all groups; {reason}"))
    }));
    let mut add = |kind, before: &str, names: &[&str], after: &str| {
        all.extend((!names.is_empty()).then(|| (kind, format!("{before} {}{after}", listed(names, plan)))));
    };
    let held = ", with temporary configs until the promotion";
    add(ChangeKind::Topic, "create", &plan.with(&[Step::Create, Step::Replace]), held);
    add(ChangeKind::Topic, "append to", &plan.with(&[Step::Continue, Step::Resume]), held);
    add(
        ChangeKind::Group,
        "commit the offsets of",
        &groups,
        &format!(", and their receipts as {RECEIPT_PREFIX}GROUP"),
    );
    if fenced.is_some() {
        add(
            ChangeKind::Protection,
            "deny other users to write to",
            &pending,
            " until the promotion, where ACLs can",
        );
    }
    add(ChangeKind::Promotion, "promote", &promoted, ", which cannot be undone");
    add(ChangeKind::Fence, "lift the fence of", &lifted, "");
    all
}

/// Returns what the migration needs for itself.
fn of_own(roles: &Roles, plan: &Plan) -> Vec<(ChangeKind, String)> {
    let host = plan.host.as_ref().map(|host| {
        format!("add the broker {}, its spare broker and the topic {HOSTS_TOPIC} until the end", host.node_id)
    });
    let verb = if roles.at_target.contains(STATE_TOPIC) { "write to" } else { "create" };
    let state = match plan.is_direct {
        true => (!plan.pending().is_empty())
            .then(|| format!("{verb} the topic and the group {STATE_TOPIC}, and transactional ids with this prefix if gaps need them")),
        false => (plan.additions != Default::default())
            .then(|| format!("{verb} the topic {STATE_TOPIC}, to record ACLs and quotas")),
    };
    let scratch = plan.rehearses_target.then(|| SCRATCH.to_owned());
    [scratch, host, state].into_iter().flatten().map(|text| (ChangeKind::Auxiliary, text)).collect()
}

fn of_source(config: &MigrationConfig, plan: &Plan, fenced: &BTreeSet<String>) -> Vec<(ChangeKind, String)> {
    let all = Vec::from_iter(plan.names());
    let mut open = if config.accepts_standby { plan.pending() } else { all.clone() };
    open.retain(|topic| config.fences && !fenced.contains(*topic));
    let fence =
        format!("fence {}: deny Write to User:* and {}, until a return", listed(&open, plan), fence::MARKER);
    let standby = format!(
        "keep {} as a standby: deny other users to write, follow the records, deletions, configs and offsets of {}, and write to the topic {STATE_TOPIC}",
        named(&all),
        plan.target
    );
    let changes = [
        plan.rehearses_source.then(|| (ChangeKind::Auxiliary, SCRATCH.to_owned())),
        (!open.is_empty()).then_some((ChangeKind::Fence, fence)),
        (config.accepts_standby && !all.is_empty()).then_some((ChangeKind::Standby, standby)),
    ];
    changes.into_iter().flatten().collect()
}
