//! Notices a migration whose addresses may be swapped. Makes no request.

use verbatim_mirror::selection::Selection;

use crate::migration::clusters::named;
use crate::migration::config::MigrationConfig;
use crate::migration::plan::{MOVED, Plan};
use crate::migration::roles::{Role, Roles};
use crate::migration::security::choices;

pub(super) const SWAPPED: &str = "check whether --source and --target are swapped";

pub(super) fn check(config: &MigrationConfig, roles: &Roles, plan: &mut Plan) {
    check_patterns(config, roles, plan);
    let from = plan.source.clone();
    let to = plan.target.clone();
    if config.is_back && !plan.topics.is_empty() && plan.with(&MOVED).len() == plan.topics.len() {
        let text = format!(
            "nothing returns, because {} has moved from {from} to {to} already; {SWAPPED}: with --back, --source still names the old cluster",
            named(&roles.names(|_| true))
        );
        let mut moves = roles.topics.iter().map(|topic| choices(topic).map(|had| had.is_back));
        let has_standby = config.accepts_standby || roles.topics.iter().any(|topic| topic.has_standby);
        if moves.clone().all(|was_back| was_back == Some(false)) {
            plan.problems.push(text);
        } else if !has_standby && moves.all(|was_back| was_back != Some(true)) {
            plan.warn(text);
        }
    }
    let leaving = roles.names(|topic| {
        topic.role == Role::Absent || topic.has_returned && matches!(topic.role, Role::Replaced(_))
    });
    if config.is_back && !leaving.is_empty() && leaving.len() == roles.topics.len() {
        plan.warn(format!(
            "this moves {} to {to}, which does not seem to be its old cluster; {SWAPPED}",
            named(&leaving)
        ));
    }
    let returning = roles.names(|topic| matches!(topic.role, Role::Replaced(_)) && topic.copy.is_none());
    if !config.is_back && !returning.is_empty() {
        let text =
            format!("{} has come to {from} from {to}, and this moves it there again", named(&returning));
        plan.notes.push(format!("{text}; if you did not mean that, {SWAPPED}"));
    }
}

fn check_patterns(config: &MigrationConfig, roles: &Roles, plan: &mut Plan) {
    let ordinary =
        roles.at_target.iter().filter(|name| plan.left_behind.iter().all(|left| left.topic != **name));
    let there =
        Selection::new(&config.mirror.topics, &[]).select(ordinary.map(|name| (name.as_str(), false)));
    for pattern in &roles.unmatched {
        let remedy = match there.unmatched.contains(pattern) {
            true => {
                "a pattern must match the whole name, and this user needs Describe on the topic".to_owned()
            }
            false => format!(
                "one of {} does, so {SWAPPED}, and whether this user has Describe on the topic",
                plan.target
            ),
        };
        plan.problems.push(format!("no topic of {} matches {pattern}; {remedy}", plan.source));
    }
    if roles.topics.is_empty() && roles.unmatched.is_empty() {
        plan.problems.push("all matching topics are excluded; change --topics or --exclude".to_owned());
    }
}
