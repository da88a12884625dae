//! Checks everything that a migration needs, and collects all problems.

mod applications;
mod associations;
mod changes;
mod direction;
mod existing;
mod logs;
mod orphans;
mod outdated;
mod permissions;
mod security;
mod wave;
mod way_back;

use std::collections::BTreeSet;

use verbatim_client::cluster::{ClusterError, Partition};
use verbatim_mirror::fence;
use verbatim_mirror::inventory::{Item, Kind, Note, State};
use verbatim_mirror::mirror::{MirrorError, OnDataLost, Preview, preview};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::names::all_of;
use verbatim_switch::Ignored as _;
use verbatim_switch::Remedy;

use super::clusters::Clusters;
use super::config::MigrationConfig;
use super::plan::{ChangeKind, Plan, PlannedTopic, Step};
use super::roles::{self, AsFound, Role, Roles};
use super::waves::part;
use super::{assessing, enforcement, estimate, host, leftovers, live, rehearsing, renewal, strictness};
use crate::connect::connect;

/// The remedies of a migration where those of a mirror are missing or do not apply.
const NO_RENAME: &str = "Exclude the topic, or add --continue-existing --replace with its name: the plan then lists the records that only the target has.";
const SKIP: &str = "Add --on-data-lost skip to go on from the source's start, which also deletes the older records at the target.";
/// The age from which an open transaction seems abandoned: the default of `transaction.max.timeout.ms`.
const HANGING_MS: i64 = 15 * 60_000;

pub(super) async fn check(config: &MigrationConfig, clusters: &Clusters) -> Plan {
    let Clusters { source, target } = clusters;
    let from = source.address().to_owned();
    let to = target.address().to_owned();
    let mut plan = Plan { source: from, target: to, is_direct: config.direct().is_some(), ..Plan::default() };
    let connected: [_; 2] = tokio::join!(connect(&source.bootstrap), connect(&target.bootstrap)).into();
    plan.problems.extend(connected.iter().filter_map(|one| Some(format!("{:#}", one.as_ref().err()?))));
    if !config.mirror.rename.is_empty() || !config.mirror.paused.is_empty() {
        plan.problems.push("a migration can neither rename nor pause topics; use a mirror".to_owned());
    }
    if !plan.problems.is_empty() {
        return plan;
    }
    let mut narrowed = None;
    match config.live {
        Some(options) => match part::choose(config, clusters, options).await {
            Ok((cut_over, own)) => {
                plan.cut_over = Some(cut_over);
                narrowed = own;
            }
            Err(error) => plan.problems.push(format!("{error:#}")),
        },
        None => {
            plan.problems.extend(config.wave.as_ref().map(|_| "only a live migration has waves".to_owned()))
        }
    }
    if config.wave.is_none() || plan.problems.is_empty() {
        check_selection(narrowed.as_ref().unwrap_or(config), clusters, &mut plan).await;
    }
    if !plan.problems.is_empty() {
        plan.own_permission_commands = permissions::lacking(config, clusters, &plan).await;
    }
    super::failing::add_to_plan(&mut plan).await;
    plan.narrowed = narrowed.map(Box::new);
    let mut known = BTreeSet::new();
    plan.problems.retain(|problem| known.insert(problem.clone()));
    plan.notes.retain(|note| known.insert(note.clone()));
    let mut known = BTreeSet::new();
    plan.dangers.retain(|danger| known.insert(danger.clone()));
    strictness::judge_plan(config, &mut plan);
    plan
}

async fn check_selection(config: &MigrationConfig, clusters: &Clusters, plan: &mut Plan) {
    let movement = config.part.as_ref().map(|part| &part.movement);
    if movement.is_some_and(|wave| wave.topics.is_empty()) {
        or_problem(live::check(config, plan).await, plan);
    } else if let Some(roles) = or_problem(roles::find(config, clusters).await.map(Some), plan) {
        check_topics(config, clusters, &roles, plan).await;
    }
    movement.inspect(|movement| part::describe(movement, plan));
    or_problem(wave::check(config, clusters, plan).await, plan);
    or_problem(orphans::check(config, clusters, plan).await, plan);
    if plan.is_direct {
        // Other checks report a cluster that does not answer.
        for topic in renewal::interrupted(clusters)
            .await
            .ignored("it is unknown whether a renewal was interrupted")
            .unwrap_or_default()
        {
            let text = format!("restore the commits for {topic} that an interrupted command has saved");
            plan.change_target(ChangeKind::Group, text);
        }
    }
    assessing::add(config, plan).await;
}

async fn check_topics(config: &MigrationConfig, clusters: &Clusters, roles: &Roles, plan: &mut Plan) {
    let logs = or_problem(logs::read(clusters, roles).await, plan);
    match leftovers::find(clusters, roles).await {
        Ok(found) => plan.left_behind = found,
        Err(error) => plan.unknown.push(format!("whether earlier runs have left copies behind: {error:#}")),
    }
    let steps = existing::steps(config, clusters, roles, &logs, plan).await;
    let planned = |(topic, step): (&roles::Topic, Step)| PlannedTopic {
        topic: topic.source.name.clone(),
        partitions: topic.source.partitions.len(),
        step,
    };
    plan.topics = roles.topics.iter().zip(steps).map(planned).collect();
    direction::check(config, roles, plan);
    plan.notes.extend(roles.warnings.clone());
    choose_kind(roles, plan);
    outdated::check(config, clusters, roles, plan).await;
    logs::explain(&logs, roles, plan);
    if plan.is_direct {
        plan.mandate = roles.mandate.clone();
        plan.clusters = or_problem(clusters.digest(&[]).await, plan);
    }
    let replaced = plan.with(&[Step::Replace]);
    plan.replaced = (!replaced.is_empty()).then(|| AsFound::new(config, clusters, roles, &replaced));
    if !plan.is_direct && !roles.is_host && (roles.has_records || !plan.pending().is_empty()) {
        match host::derive(config, clusters).await {
            Ok(host_plan) => {
                plan.problems.extend(host_plan.check().await.err().map(|error| format!("{error:#}")));
                plan.host = Some(host_plan.describe());
                plan.host_plan = Some(host_plan);
            }
            Err(error) => plan.problems.push(format!("{error:#}")),
        }
    }
    let baseline = estimate::Baseline::read(&clusters.source.cluster, roles, plan).await;
    check_mirror(config, roles, plan).await;
    let acls = security::check(config, clusters, roles, plan).await;
    or_problem(applications::check(config, clusters, roles, plan).await, plan);
    associations::check(config, clusters, roles, plan).await;
    if config.part.is_none() {
        let topics = plan.names().into_iter().map(str::to_owned).collect();
        permissions::compare(config, clusters, (roles, &topics), &acls, plan).await;
    }
    or_problem(live::check_not_given_up(config, roles, plan).await, plan);
    or_problem(live::check_unswitched(config, roles, plan).await, plan);
    or_problem(live::check(config, plan).await, plan);
    if let Some(cut_over) = plan.cut_over.as_ref().filter(|_| plan.replaced.is_some()) {
        or_problem(cut_over.check_renewable().await, plan);
    }
    or_problem(applications::check_positions(config, clusters, roles, plan).await, plan);
    or_problem(check_fence(config, clusters, plan).await, plan);
    or_problem(way_back::check(config, clusters, plan).await, plan);
    or_problem(estimate::estimate(config, clusters, roles, &baseline, plan).await, plan);
    rehearsing::foresee(config, plan);
    changes::list(config, clusters, roles, plan).await;
    enforcement::check(config, clusters, plan).await;
}

/// Lets the other checks go on after one has failed.
fn or_problem<T: Default>(result: anyhow::Result<T>, plan: &mut Plan) -> T {
    result.map_err(|error| plan.problems.push(format!("{error:#}"))).unwrap_or_default()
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
                all_of(&exact)
            )
        }));
    } else if !begun.is_empty() {
        plan.problems.push(format!(
            "{} has direct copies of {}; add --direct, or --abort that migration",
            plan.target,
            all_of(&begun)
        ));
    } else if !continued.is_empty() && exact.len() + new.len() > 0 {
        plan.problems.push(format!(
            "{} can only be continued as direct copies; add --direct for all topics, or move these separately",
            all_of(&continued)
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
    let mut left_out = vec![Step::Promote, Step::Done, Step::Refuse];
    left_out.extend((!plan.is_direct).then_some(Step::Replace));
    left_out.extend([Step::Resume, Step::Continue].into_iter().filter(|_| will_join));
    // No plan can name the losses of a standby, or of exact copies whose host is not running.
    let unjudged = if config.is_standby { plan.pending() } else { plan.with(&left_out) };
    plan.named_losses.extend(Vec::from_iter(unjudged.into_iter().map(str::to_owned)));
    if plan.with(&left_out).len() == plan.topics.len() {
        return;
    }
    let mut mirror = plan.mirror(config, &left_out);
    mirror.target_config.set_named_losses(plan.names().into_iter().map(str::to_owned).collect());
    let replaced = BTreeSet::from_iter(plan.with(&[Step::Replace]).into_iter().map(str::to_owned));
    if let Some(mut direct) = mirror.target_config.direct().cloned() {
        direct.replaced.clone_from(&replaced);
        mirror.target_config.set_direct(direct);
    }
    // `security::check` covers these, for all topics.
    mirror.acls = false;
    mirror.quotas = false;
    mirror.users = false;
    let Preview { plan: planned, mut inventory, effort, dangers, caveats, group_warnings, .. } =
        match preview(&mirror, will_join).await {
            Ok(preview) => preview,
            Err(MirrorError::NoTopic { .. }) => return,
            Err(error) => return plan.problems.push(error.to_string()),
        };
    // Kafka deletes the offsets of a topic with it.
    let dropped = plan.replaced_with_commits();
    let is_replaced =
        |item: &Item| item.offset_topic.as_deref().is_some_and(|topic| dropped.contains(&topic));
    inventory.items.retain(|item| item.state != State::Failed || !is_replaced(item));
    let lost = note_partitions(&planned.topics, plan);
    let is_lost = |item: &Item| item.kind == Kind::Partition && lost.contains(&item.name);
    let may_skip = mirror.on_data_lost == OnDataLost::Stop;
    for item in &mut inventory.items {
        if is_lost(item) {
            item.remedy = may_skip.then(|| SKIP.to_owned());
        } else if item.advises_rename() {
            item.remedy = Some(NO_RENAME.to_owned());
        }
        item.remedy = item
            .remedy
            .take()
            .map(|remedy| at_target(&remedy, plan).replace("start the mirror again", "repeat the command"));
    }
    // The obstacles decide about pending groups. Patterns are checked for all topics. The cluster may still list a
    // host that was killed, and the mirror asks again once it is back.
    let missing = inventory.missing().filter(|item| {
        item.state != State::Pending
            && (item.kind, item.state) != (Kind::Topic, State::Unmatched)
            && !(item.state == State::Unknown && will_join && roles.has_records)
    });
    let (skippable, others): (Vec<_>, Vec<_>) = missing.partition(|item| may_skip && is_lost(item));
    plan.problems.extend(with_remedies(others));
    for problem in with_remedies(skippable) {
        plan.refuse(problem, Remedy::Set("on-data-lost", "skip".to_owned()));
    }
    plan.notes.extend(caveats.iter().map(|(note, topics)| format!("{}: {note}", topics.join(", "))));
    let different = Note::all(inventory.items.iter().filter(|item| item.state == State::Different));
    plan.notes.extend(different.iter().map(ToString::to_string).chain(group_warnings));
    plan.dangers.extend(dangers);
    changes::add_existing(&planned.topics, plan);
    plan.effort = effort;
}

/// Names the target by its address, because with --back, the option --target names the other cluster.
fn at_target(remedy: &str, plan: &Plan) -> String {
    remedy.replace("at the target", &format!("at {}", plan.target))
}

/// Describes these items. Some have a sentence of their own, which omits the remedy.
fn with_remedies(items: Vec<&Item>) -> Vec<String> {
    let mut whole = Vec::new();
    let mut texts = Vec::new();
    for item in items {
        match item.remedy.as_ref().filter(|remedy| !item.to_string().contains(*remedy)) {
            Some(remedy) => texts.push(format!("{item}; remedy: {remedy}")),
            None => whole.push(item),
        }
    }
    Note::complete(whole).iter().map(ToString::to_string).chain(texts).collect()
}

/// Remembers the transactions that seem abandoned. Returns the partitions whose source begins after the end of their copy.
fn note_partitions(topics: &[verbatim_mirror::mirror::PlannedTopic], plan: &mut Plan) -> BTreeSet<String> {
    let old = 0..verbatim_protocol::clock::now_ms().saturating_sub(HANGING_MS);
    let mut lost = BTreeSet::new();
    for topic in topics {
        for one in &topic.partitions {
            let partition = Partition { topic: topic.topic.clone(), index: one.partition };
            if (1..one.source_start).contains(&one.end) {
                lost.insert(partition.to_string());
                plan.named_losses.insert(topic.topic.clone());
            }
            let open = one.open_transactions.iter().filter(|open| old.contains(&open.last_timestamp));
            plan.positions.hanging.extend(open.map(|open| (partition.clone(), *open)));
        }
    }
    lost
}

async fn check_fence(
    config: &MigrationConfig,
    Clusters { source, .. }: &Clusters,
    plan: &Plan,
) -> anyhow::Result<()> {
    let pending = Vec::from_iter(plan.names());
    let address = source.address();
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
        checked => source.with_address(checked)?,
    };
    anyhow::ensure!(
        open.is_empty(),
        "no ACL applies to {}, so --fence would also lock out readers if {address} has allow.everyone.if.no.acl.found; allow its clients \
         with ACLs first, or omit it",
        all_of(&open)
    );
    Ok(())
}
