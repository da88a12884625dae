//! Plans the ACLs, quotas and users, including those of topics that the mirror's dry run leaves out.

use std::collections::BTreeSet;

use verbatim_client::cluster::Acl;
use verbatim_mirror::inventory::{Item, Kind, Note, State};
use verbatim_mirror::mirror::{Inspector, MirrorConfig};

use crate::migration::clusters::{Clusters, named};
use crate::migration::config::MigrationConfig;
use crate::migration::plan::{ChangeKind, MOVED, Plan};
use crate::migration::roles::{Role, Roles};
use crate::migration::security::catch_up;

/// Returns the ACLs that the migration creates.
pub(super) async fn check(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    plan: &mut Plan,
) -> BTreeSet<Acl> {
    let both = (&clusters.source.cluster, &clusters.target.cluster);
    let mirror = plan.mirror(config, &MOVED);
    let mut items = Vec::new();
    let moved = BTreeSet::from_iter(plan.with(&MOVED));
    let others = roles.names(|topic| !moved.contains(topic.name()));
    // The ACLs of a standby include its protection.
    let standby =
        roles.names(|topic| moved.contains(topic.name()) && matches!(topic.role, Role::SourceIsCopy(_)));
    let moved =
        roles.names(|topic| moved.contains(topic.name()) && !matches!(topic.role, Role::SourceIsCopy(_)));
    if !others.is_empty() {
        (items, plan.additions) = Inspector::security(&mirror, both, &others, true).await;
    }
    let (late_items, late) = catch_up(config, both, roles, true).await;
    items.extend(late_items);
    let mut known = BTreeSet::new();
    items.retain(|item| known.insert((item.kind, item.name.clone())));
    let is_host_away = plan.host.is_some() && roles.has_records;
    plan.problems
        .extend(described(&items, |state| !(state.is_success() || state == State::Unknown && is_host_away)));
    plan.notes.extend(described(&items, |state| matches!(state, State::Different | State::Excluded)));
    add_changes(&items, plan);
    if moved.len() + standby.len() > 0 {
        let (mut rest, _) = Inspector::security(&mirror, both, &moved, true).await;
        rest.retain(|item| !known.contains(&(item.kind, item.name.clone())));
        remind(&rest, plan);
    }
    if mirror.acls && !standby.is_empty() {
        plan.notes.push(format!(
            "warning: --acls has no effect on {}, which has moved and has a standby",
            named(&standby)
        ));
    }
    &plan.additions.acls | &late.acls
}

/// Does the same for the placeholders of a wave, and for all selected groups.
pub(super) async fn check_wave(
    whole: &MirrorConfig,
    Clusters { source, target }: &Clusters,
    plan: &mut Plan,
) {
    let topics = Vec::from_iter(plan.secured.iter().flatten().map(String::as_str));
    let (items, additions) =
        Inspector::security(whole, (&source.cluster, &target.cluster), &topics, true).await;
    let mut with_quotas = whole.clone();
    with_quotas.acls = false;
    with_quotas.quotas = true;
    if !whole.quotas
        && !Inspector::security(&with_quotas, (&source.cluster, &target.cluster), &topics, true)
            .await
            .1
            .quotas
            .is_empty()
    {
        plan.warn_of_danger(format!(
            "{} lacks quotas of {}, so they will not apply to what moves; --quotas copies them",
            plan.target, plan.source
        ));
    }
    plan.additions = additions;
    plan.problems.extend(described(&items, |state| !state.is_success()));
    plan.changes.retain(|change| !matches!(change.kind, ChangeKind::Acl | ChangeKind::Quota));
    add_changes(&items, plan);
}

fn add_changes(items: &[Item], plan: &mut Plan) {
    for item in items.iter().filter(|item| item.state == State::Planned) {
        let kind = if item.kind == Kind::Acl { ChangeKind::Acl } else { ChangeKind::Quota };
        plan.change_target(kind, format!("create {}", entry(item)));
    }
}

/// Names what the topics that have moved lack, although this run does not copy it.
fn remind(items: &[Item], plan: &mut Plan) {
    let lacking = Vec::from_iter(items.iter().filter(|item| item.state == State::Planned).map(entry));
    if !lacking.is_empty() {
        plan.warn(format!(
            "{} lacks {}; they are not copied for topics that have moved, because they may have been removed on purpose; \
             create those that you need with kafka-acls.sh or kafka-configs.sh",
            plan.target,
            lacking.join(", ")
        ));
    }
    described(items, |state| !state.is_success()).into_iter().for_each(|text| plan.warn(text));
}

fn entry(item: &Item) -> String {
    format!("the {} `{}`", if item.kind == Kind::Acl { "ACL" } else { item.kind.name() }, item.name)
}

fn described(items: &[Item], is_meant: impl Fn(State) -> bool) -> Vec<String> {
    Note::complete(items.iter().filter(|item| is_meant(item.state))).iter().map(ToString::to_string).collect()
}
