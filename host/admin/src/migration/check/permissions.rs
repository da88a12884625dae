//! Names the permissions that users lose or gain, and those that the migration itself lacks.

use std::collections::BTreeSet;

use verbatim_client::cluster::{Acl, ClusterError};
use verbatim_mirror::permissions::Operation::{
    Alter, AlterConfigs, Create, Describe, DescribeConfigs, Read, Write,
};
use verbatim_mirror::permissions::{self, Comparison, Needs, Operation, PermissionDifference, Scope};
use verbatim_mirror::selection::Selection;
use verbatim_protocol::names::{GATEWAYS_TOPIC, STATE_TOPIC, all_of};
use verbatim_switch::Ignored as _;

use crate::migration::clusters::Clusters;
use crate::migration::config::MigrationConfig;
use crate::migration::plan::Plan;
use crate::migration::roles::Roles;

const EVERYONE: &str = "User:*";
const ON_SOURCES: &[Operation] = &[Read, DescribeConfigs];
const ON_COPIES: &[Operation] = &[Create, Read, Write, DescribeConfigs, AlterConfigs];
const ON_OWN_TOPICS: &[Operation] = &[Create, Read, Write, DescribeConfigs];

pub(super) async fn compare(
    config: &MigrationConfig,
    clusters: &Clusters,
    (roles, topics): (&Roles, &BTreeSet<String>),
    planned: &BTreeSet<Acl>,
    plan: &mut Plan,
) {
    let topics = BTreeSet::from_iter(topics.iter().map(String::as_str));
    if topics.is_empty() || config.is_standby {
        return;
    }
    let scope = Scope {
        other_topics: roles
            .unselected
            .union(&roles.at_target)
            .map(String::as_str)
            .filter(|name| !topics.contains(name))
            .collect(),
        groups: plan.groups.iter().map(String::as_str).collect(),
        has_gateways: config.live.is_some(),
        topics: topics.clone(),
    };
    let found =
        match permissions::compare((&clusters.source.cluster, &clusters.target.cluster), &scope, planned)
            .await
        {
            Ok(found) => found,
            Err((address, error)) => {
                let remedy = match error {
                    ClusterError::Refused { .. } if error.is_unauthorized() => {
                        "grant Describe on the cluster, or compare them yourself"
                    }
                    _ => "compare them yourself",
                };
                return plan.notes.push(format!(
                    "it is unknown whether the users keep their permissions: {address}: {}; {remedy}",
                    error.cause()
                ));
            }
        };
    report(config, found, &topics, plan);
}

fn report(config: &MigrationConfig, found: Comparison, topics: &BTreeSet<&str>, plan: &mut Plan) {
    plan.notes.extend(found.notes);
    found.dangers.into_iter().for_each(|text| plan.warn_of_danger(text));
    let own = config.mirror.source.client.security.user().map(|user| format!("User:{user}"));
    // In a live migration, the verdicts name the applications that lose something.
    let is_danger = |one: &PermissionDifference| match one.is_gained {
        true => one.principal == EVERYONE,
        false => config.live.is_none() && one.principal != EVERYONE && Some(&one.principal) != own.as_ref(),
    };
    let dangers = BTreeSet::from_iter(
        found
            .differences
            .iter()
            .filter(|one| is_danger(one) && affects_records(one, topics))
            .map(|one| one.is_gained),
    );
    for (is_gained, verb) in [(false, "lose"), (true, "gain")] {
        let meant = || found.differences.iter().filter(move |one| one.is_gained == is_gained);
        let users = BTreeSet::from_iter(meant().map(|one| &one.principal));
        if !users.is_empty() {
            let may = if meant().all(|one| one.condition.is_some()) { "may " } else { "" };
            let option = if config.mirror.acls || is_gained { "" } else { "; --acls copies the ACLs" };
            let warn = if dangers.contains(&is_gained) { Plan::warn_of_danger } else { Plan::warn };
            warn(
                plan,
                format!(
                    "these users {may}{verb} permissions at {}, as the plan lists: {}{option}",
                    plan.target,
                    all_of(users)
                ),
            );
        }
    }
    plan.permissions = found.differences;
    plan.permission_commands = found.commands;
}

/// Returns true if it certainly changes who reads or writes one of these topics.
fn affects_records(one: &PermissionDifference, topics: &BTreeSet<&str>) -> bool {
    let is_meant = |topic: &&str| {
        one.names.iter().any(|name| name == topic)
            || one.prefixes.iter().any(|prefix| topic.starts_with(prefix))
    };
    one.condition.is_none()
        && one.resource == Acl::resource_name(Acl::TOPIC)
        && one.operations.iter().any(|operation| ["Read", "Write"].contains(&operation.as_str()))
        && topics.iter().any(is_meant)
}

/// Returns the commands that grant what the migration's own users lack. For exact copies, that of the target must be a super user.
pub(super) async fn lacking(
    config: &MigrationConfig,
    Clusters { source, target }: &Clusters,
    plan: &Plan,
) -> Vec<String> {
    let mirror = &config.mirror;
    let is_live = config.live.is_some();
    let named = Vec::from_iter(Selection::new(&mirror.topics, &mirror.exclude).names());
    let topics = |operations| {
        plan.names().into_iter().chain(named.iter().map(String::as_str)).map(move |name| (name, operations))
    };
    let groups = || plan.groups.iter().map(String::as_str);
    let gateways = is_live.then_some((GATEWAYS_TOPIC, ON_OWN_TOPICS));
    let chosen = |all: [(bool, Operation); 3]| {
        all.into_iter().filter_map(|(is_needed, one)| is_needed.then_some(one)).collect()
    };
    let at_source = Needs {
        topics: topics(ON_SOURCES).chain(gateways).collect(),
        groups: groups().filter(|_| is_live).collect(),
        cluster: chosen([
            (mirror.acls || mirror.users, Describe),
            (mirror.quotas, DescribeConfigs),
            (config.fences, Alter),
        ]),
    };
    let at_target = Needs {
        topics: topics(ON_COPIES).chain(gateways).chain([(STATE_TOPIC, ON_OWN_TOPICS)]).collect(),
        groups: groups().chain([STATE_TOPIC]).collect(),
        cluster: chosen([(mirror.users, Describe), (mirror.quotas, AlterConfigs), (mirror.acls, Alter)]),
    };
    // The problems already name a cluster that does not answer.
    let mut all = at_source
        .commands(&source.cluster)
        .await
        .ignored("the commands that grant the permissions are unknown")
        .unwrap_or_default();
    if plan.is_direct {
        all.extend(
            at_target
                .commands(&target.cluster)
                .await
                .ignored("the commands that grant the permissions are unknown")
                .unwrap_or_default(),
        );
    }
    all
}
