//! Decides about each topic, above all about those that the target has already.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::anyhow;
use futures_util::StreamExt as _;
use futures_util::stream::iter;
use verbatim_client::BoxFuture;
use verbatim_mirror::mirror::stranded::{Finder, Stranded};
use verbatim_mirror::selection::Selection;
use verbatim_protocol::names::all_of;
use verbatim_switch::Ignored as _;
use verbatim_switch::Remedy;

use super::direction::SWAPPED;
use super::logs::{ByTopic, Logs};
use crate::migration::clusters::Clusters;
use crate::migration::config::MigrationConfig;
use crate::migration::plan::{Plan, Step};
use crate::migration::roles::{Role, Roles, Topic};
use crate::offsets::ends;
use crate::stranded::save;

/// Number of topics that are compared at the same time.
const COMPARING_MAX: usize = 8;
/// In a cluster, the leader epochs of an exact copy are at least this far above those of its source.
const EPOCHS_AHEAD: i32 = 100;

/// The searches for records that only the target has, and for those that only the source has.
#[derive(Clone, Copy)]
struct Finders<'a> {
    back: &'a Finder,
    forward: &'a Finder,
}

/// The decision about a topic.
enum Decision {
    Step(Step),
    /// The end of a sentence about the topic.
    Problem(String),
    Stranded(Vec<Stranded>),
}

/// Returns the step of each topic, and adds the problems and the stranded records to the plan.
pub(super) async fn steps(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    logs: &ByTopic,
    plan: &mut Plan,
) -> Vec<Step> {
    let source = clusters.source.cluster.config();
    let target = clusters.target.cluster.config();
    let back = Finder::new(target, source);
    let forward = Finder::new(source, target);
    if !config.replace.is_empty() {
        let existing: Vec<_> = roles.topics.iter().filter_map(|topic| topic.target.clone()).collect();
        plan.saved_ends = ends(&clusters.target.cluster, &existing)
            .await
            .ignored("the ends of the existing topics are unknown")
            .unwrap_or_default();
    }
    let mut deciding: Vec<BoxFuture<'_, Decision>> = Vec::new();
    for topic in &roles.topics {
        deciding.push(Box::pin(decide(config, clusters, Finders { back: &back, forward: &forward }, topic)));
    }
    let mut decided = iter(deciding).buffered(COMPARING_MAX);
    let mut topics = roles.topics.iter();
    let replace = Selection::new(&config.replace, &[]);
    let replaced = replace.select(topics.clone().map(|topic| (topic.name(), false))).topics;
    let spelled = BTreeSet::from_iter(replace.names());
    let mut steps = Vec::new();
    let mut problems = BTreeMap::<String, Vec<&str>>::new();
    let mut kept = Vec::new();
    while let Some((decision, topic)) = decided.next().await.zip(topics.next()) {
        let name = topic.name();
        let logs = logs.get(topic.name());
        let decision = match decision {
            // A topic that could be continued is replaced only if --replace names it literally.
            Decision::Step(Step::Continue)
                if spelled.contains(name) && logs.is_some_and(Logs::is_worth_replacing) =>
            {
                Decision::Step(Step::Replace)
            }
            // Its source is gone, so it may be the last copy of its records.
            Decision::Problem(_) if topic.role == Role::OtherCopy && spelled.contains(name) => {
                Decision::Step(Step::Replace)
            }
            Decision::Stranded(_) if config.is_back || config.stranded_file.is_some() => decision,
            Decision::Step(Step::Done) if roles.is_host || has_raised_epochs(topic) => decision,
            _ if topic.role == Role::Unrecorded && logs.is_some_and(Logs::is_only_at_target) => {
                Decision::Problem(format!(
                    "it is empty at {}, and has records at {}; {SWAPPED}, or else exclude it",
                    plan.source, plan.target
                ))
            }
            decision => decision,
        };
        steps.push(match decision {
            Decision::Step(step) => step,
            Decision::Problem(text) => {
                problems.entry(text).or_default().push(name);
                Step::Refuse
            }
            Decision::Stranded(stranded) => {
                plan.stranded.extend(stranded);
                kept.extend((!replaced.contains(name)).then_some(name));
                if replaced.contains(name) { Step::Replace } else { Step::Refuse }
            }
        });
    }
    problems.iter().for_each(|(text, names)| refuse(roles, names, text, plan));
    if let Err(error) = save(&back, &mut plan.stranded, config.stranded_file.as_deref()).await {
        plan.problems.push(format!("{error:#}"));
    }
    warn_of_longer(roles, logs, &steps, plan);
    explain(config, &kept, plan);
    steps
}

/// Adds one problem for the topics that have the same one.
fn refuse(roles: &Roles, names: &[&str], text: &str, plan: &mut Plan) {
    let text = format!("{}: {text}", all_of(names));
    match *names {
        [name] if roles.get(name).is_some_and(|topic| topic.role == Role::OtherCopy) => {
            plan.refuse(text, Remedy::Add("replace", vec![name.to_owned()]));
        }
        _ => plan.problems.push(text),
    }
}

/// Warns of conflicting topics that are longer at the target, because applications may be using those.
fn warn_of_longer(roles: &Roles, logs: &ByTopic, steps: &[Step], plan: &mut Plan) {
    let longer = roles.topics.iter().zip(steps).filter(|(topic, step)| {
        matches!((&topic.role, step), (Role::Unrecorded, Step::Refuse | Step::Replace))
            && logs.get(topic.name()).is_some_and(Logs::is_longer_at_target)
    });
    let longer = Vec::from_iter(longer.map(|(topic, _)| topic.name()));
    if !longer.is_empty() {
        plan.note_danger(format!(
            "{} ends later at {} than at {}; before you delete anything, {SWAPPED}",
            all_of(&longer),
            plan.target,
            plan.source
        ));
    }
}

/// Returns true if the target's leader epochs are higher than a few restarts make them.
fn has_raised_epochs(topic: &Topic) -> bool {
    let mut pairs = topic.source.partitions.iter().zip(topic.target.iter().flat_map(|info| &info.partitions));
    pairs.all(|(old, new)| new.leader_epoch >= old.leader_epoch.saturating_add(EPOCHS_AHEAD))
}

/// Describes what the operator must decide about stranded records. `kept` contains the topics that may not be replaced.
fn explain(config: &MigrationConfig, kept: &[&str], plan: &mut Plan) {
    let is_unsaved = config.stranded_file.is_none() && plan.stranded.iter().any(|one| one.records != Some(0));
    let save = if is_unsaved { "save the records with --save-stranded FILE, and " } else { "" };
    let surplus = if plan.stranded.iter().all(|one| one.from == one.to) { "partitions" } else { "offsets" };
    if !kept.is_empty() {
        let text = format!(
            "{}: {} has {surplus} that {} never got, and cannot be continued; only if applications are to use it again, {save}add --replace {} to delete the topic there and copy it again",
            all_of(kept),
            plan.target,
            plan.source,
            if kept.len() > 3 { "PATTERN".to_owned() } else { kept.join(",") }
        );
        let topics = kept.iter().map(|topic| (*topic).to_owned()).collect();
        plan.refuse(
            text,
            if is_unsaved { Remedy::SaveAndReplace(topics) } else { Remedy::Add("replace", topics) },
        );
    } else if is_unsaved {
        let text =
            "--replace would delete records that exist nowhere else; save them with --save-stranded FILE";
        plan.refuse(text.to_owned(), Remedy::SaveAndReplace(Vec::new()));
    }
    if let Some(file) =
        config.stranded_file.as_ref().filter(|_| plan.stranded.iter().any(|one| one.records > Some(0)))
    {
        plan.notes.push(format!(
            "the stranded records are saved in {}; `verbatim replay` produces them again",
            file.display()
        ));
    }
}

async fn decide(
    config: &MigrationConfig,
    Clusters { source, target }: &Clusters,
    Finders { back, forward }: Finders<'_>,
    topic: &Topic,
) -> Decision {
    let from = source.address();
    let to = target.address();
    let continues = config.direct().is_some_and(|direct| direct.continues_existing);
    let decided = match &topic.role {
        Role::Absent => Ok(Decision::Step(Step::Create)),
        Role::ExactCopy | Role::DirectCopy(_) => Ok(Decision::Step(Step::Resume)),
        Role::Promoting { .. } => Ok(Decision::Step(Step::Promote)),
        Role::Promoted(_) => Ok(Decision::Step(Step::Done)),
        Role::SourceIsCopy(true) if topic.has_standby => Ok(Decision::Step(Step::Done)),
        Role::SourceIsCopy(true) => Err(anyhow!(
            "{from} has a copy from {to}, so this would close the loop {to} -> {from} -> {to}; complete or --abort the migration in the other direction"
        )),
        Role::SourceIsCopy(false) => Err(anyhow!(
            "{from} has a copy that is not promoted, so this could close a loop of mirrors; complete or --abort its migration, or promote it"
        )),
        Role::Aborted(_) => Err(anyhow!("an abort was interrupted; repeat the command with --abort first")),
        Role::OtherCopy => Err(anyhow!(
            "{to} has a copy of another topic with this name, which may be the last one of its records; exclude the topic, or add --replace {} to delete that copy",
            topic.name()
        )),
        Role::Replaced(ends) => continued(back, topic, Some(ends)).await,
        Role::Unrecorded if config.is_back || continues => continued(back, topic, None).await,
        Role::Unrecorded => moved(forward, topic, to).await,
    };
    decided.unwrap_or_else(|error| Decision::Problem(format!("{error:#}")))
}

/// Decides about a topic of the target that should have a prefix of the source's records.
async fn continued(back: &Finder, topic: &Topic, promoted_at: Option<&[i64]>) -> anyhow::Result<Decision> {
    let former = topic.target.as_ref().unwrap_or(&topic.source);
    let compared = back.compare((former, &topic.source), promoted_at).await.map_err(anyhow::Error::msg)?;
    Ok(if compared.stranded.is_empty() {
        Decision::Step(Step::Continue)
    } else {
        Decision::Stranded(compared.stranded)
    })
}

/// Decides about an ordinary topic of the target, which may be a promoted exact copy.
async fn moved(forward: &Finder, topic: &Topic, to: &str) -> anyhow::Result<Decision> {
    let current = topic.target.as_ref().unwrap_or(&topic.source);
    let remedy = "add --direct --continue-existing if it has only the first records";
    let compared = forward.compare((&topic.source, current), None).await;
    let compared = compared.map_err(|error| {
        anyhow!("{to} has a topic with this name, which cannot be compared: {error}; {remedy}")
    })?;
    match (compared.is_related, compared.stranded.is_empty()) {
        (true, true) if compared.is_promoted => Ok(Decision::Step(Step::Done)),
        (true, false) => Err(anyhow!(
            "{to} has this topic, but lacks its last records; if it was promoted, --back --dry-run shows them; otherwise, {remedy}"
        )),
        _ if topic.copy.is_some() => Err(anyhow!(
            "{to} has a topic with this name already, which was copied from an earlier one or from another cluster; exclude it, or add --direct --continue-existing to see what --replace would delete"
        )),
        _ => Err(anyhow!("{to} has a topic with this name already; exclude it, or {remedy}")),
    }
}
