//! Checks what a wave needs beyond its own topics: from the first one on, all clients use both clusters.

use verbatim_mirror::mirror::create_placeholders;

use super::{permissions, security};
use crate::migration::clusters::{Clusters, named};
use crate::migration::config::{MigrationConfig, Part};
use crate::migration::leftovers;
use crate::migration::plan::{ChangeKind, Plan};
use crate::migration::roles::{self, Role};

pub(super) async fn check(
    config: &MigrationConfig,
    clusters: &Clusters,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    let Some(Part { movement, whole, .. }) = config.part.as_deref().filter(|part| !part.movement.is_done)
    else {
        return Ok(());
    };
    let roles = roles::find(&MigrationConfig { mirror: whole.clone(), ..config.clone() }, clusters).await?;
    if movement.is_last() && movement.topics.is_empty() {
        plan.left_behind = leftovers::find(clusters, &roles).await?;
    }
    let staying = |is_meant: fn(&Role) -> bool| {
        roles.names(|topic| movement.staying_topics.contains(topic.name()) && is_meant(&topic.role))
    };
    let absent = staying(|role| *role == Role::Absent);
    if !absent.is_empty() {
        let text = format!(
            "create empty placeholders of {}, so that groups there can commit for them",
            named(&absent)
        );
        plan.change_target(ChangeKind::Topic, text);
        let failures = clusters.source.with_address(create_placeholders(whole, &absent, true).await)?;
        plan.problems.extend(
            failures
                .into_iter()
                .map(|(topic, why)| format!("the wave needs a placeholder of {topic}: {why}")),
        );
    }
    if !movement.is_return() {
        let foreign = staying(|role| matches!(role, Role::OtherCopy | Role::Unrecorded));
        if movement.number == 1 && !foreign.is_empty() {
            plan.warn(format!(
                "{}: {} has another topic with this name, which can keep a later wave from moving; if it is left over from an earlier attempt, the plan of that wave says how to replace it",
                named(&foreign),
                plan.target
            ));
        }
        let own = staying(|role| matches!(role, Role::Absent | Role::DirectCopy(_) | Role::Replaced(_)));
        plan.secured =
            Some(own.into_iter().map(str::to_owned).chain(movement.topics.iter().cloned()).collect());
        security::check_wave(whole, clusters, plan).await;
    }
    let topics = &movement.staying_topics | &movement.topics;
    let acls = plan.additions.acls.clone();
    permissions::compare(config, clusters, (&roles, &topics), &acls, plan).await;
    Ok(())
}
