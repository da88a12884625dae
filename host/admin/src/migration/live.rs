//! The parts of a plan and of a report that concern the gateways and their running clients.

use std::collections::BTreeSet;

use anyhow::Context as _;
use verbatim_mirror::selection::Selection;
use verbatim_net::backoff::Patience;
use verbatim_protocol::names::{GATEWAYS_TOPIC, all_of};
use verbatim_switch::{Client, CutOver, Movement, Scope};

use super::config::{LiveOptions, MigrationConfig};
use super::order::Wave;
use super::plan::{Change, ChangeKind, GatewayClient, LivePlan, MOVED, Plan, Step};
use super::report::Report;
use super::roles::Roles;
use super::{WaveChoice, left_rules};

pub(super) const UNFINISHED: &str = "the groups were still moving; repeat the command";

pub(super) fn scope(
    config: &MigrationConfig,
    topics: BTreeSet<String>,
    mut readers: BTreeSet<String>,
) -> Scope {
    readers.extend(config.part.iter().flat_map(|part| part.readers.iter().cloned()));
    Scope {
        topics,
        readers,
        excluded: Selection::new(&config.whole().exclude, &[]),
        groups: Selection::new(&config.whole().groups, &[]),
    }
}

/// Keeps topics from counting as moved if a fail-over has given the target up since.
pub(super) async fn check_not_given_up(
    config: &MigrationConfig,
    roles: &Roles,
    plan: &Plan,
) -> anyhow::Result<()> {
    let moved = plan.with(&MOVED);
    if moved.is_empty() || !roles.unselected.contains(GATEWAYS_TOPIC) {
        return Ok(());
    }
    gateways(config).check_not_given_up(&moved).await
}

/// Keeps a migration that is not live from moving the topics of clients that wait for a switch.
pub(super) async fn check_unswitched(
    config: &MigrationConfig,
    roles: &Roles,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    let has_gateways = roles.unselected.contains(GATEWAYS_TOPIC);
    if config.live.is_some() || !has_gateways || plan.pending().is_empty() || config.is_standby {
        return Ok(());
    }
    let awaiting = gateways(config).awaiting_switch().await.context(
        "it is unknown whether clients of gateways use these topics; remove the cause, and repeat the command",
    )?;
    let used = Vec::from_iter(plan.pending().into_iter().filter(|topic| awaiting.contains(*topic)));
    anyhow::ensure!(
        used.is_empty(),
        "the clients of gateways would go on using {} at {}; add --direct --live, or stop the gateways",
        all_of(&used),
        plan.source
    );
    plan.warn(format!("without --live, any gateways of {} go on forwarding to it", plan.source));
    let left = gateways(config)
        .rules_left_behind()
        .await
        .context("the rules of the gateways cannot be read; remove the cause, and repeat the command")?;
    let found = left_rules::on(&left, &plan.pending());
    for (has_masks, text) in
        Vec::from_iter(found.into_iter().map(|rules| (rules.has_masks, rules.warning(&plan.target))))
    {
        if has_masks { plan.warn_of_danger(text) } else { plan.warn(text) }
    }
    Ok(())
}

/// Returns a view of the source's gateways that is not meant for a switch.
pub(super) fn gateways(config: &MigrationConfig) -> CutOver {
    CutOver::new(&config.mirror.source, &config.mirror.target, LiveOptions::default().hold)
}

pub(super) async fn check(config: &MigrationConfig, plan: &mut Plan) -> anyhow::Result<()> {
    let pending = BTreeSet::from_iter(plan.pending().into_iter().map(str::to_owned));
    let Some((options, cut_over)) = config.live.zip(plan.cut_over.take()) else { return Ok(()) };
    anyhow::ensure!(
        plan.is_direct && LiveOptions::HOLDS.contains(&options.hold),
        "a live migration needs direct copies, and a hold of 1 to 25 seconds"
    );
    if pending.is_empty() && !plan.problems.is_empty() {
        return Ok(());
    }
    // A topic with another problem is not missing from the selection.
    let refused = plan.with(&[Step::Refuse]).into_iter().map(str::to_owned);
    let scope =
        scope(config, pending.into_iter().chain(refused).collect(), plan.groups.iter().cloned().collect());
    let found = cut_over.plan(&scope).await?;
    let clients = found.clients.into_iter().map(|Client { principal, client_id, host }| GatewayClient {
        principal,
        client_id,
        host,
    });
    let clients = clients.collect();
    let pause_ms = found.pause.and_then(|pause| pause.as_millis().try_into().ok());
    plan.live = Some(LivePlan {
        gateways: found.gateways,
        clients,
        bypassing: found.bypassing,
        applications: Vec::new(),
        pause_ms,
        waves: found.waves.waves.into_iter().map(Wave::new).collect(),
        observed_ms: found.waves.observed_ms,
        wave: None,
    });
    // Keep only transactions that bypass the gateways: with event time, a healthy transaction can have old timestamps.
    plan.positions
        .hanging
        .retain(|(of, open)| found.foreign_transactions.contains(&(of.clone(), open.first_offset)));
    plan.problems.extend(found.problems);
    // Names cannot be added to the number of a wave.
    plan.refusals
        .extend(found.refusals.into_iter().filter(|_| matches!(config.wave, Some(WaveChoice::Named(_)))));
    plan.waits_for.extend(found.waits);
    plan.notes.extend(found.notes);
    plan.concerns.extend(found.concerns);
    found.dangers.into_iter().for_each(|text| plan.warn_of_danger(text));
    plan.cut_over = Some(cut_over);
    if !scope.topics.is_empty() || config.part.as_ref().is_some_and(|part| !part.movement.is_done) {
        add_changes(config, options, plan);
    }
    Ok(())
}

fn add_changes(config: &MigrationConfig, options: LiveOptions, plan: &mut Plan) {
    let movement = config.part.as_ref().map(|part| &part.movement);
    let text = format!(
        "hold the clients of {} for up to {:?}, switch them, and remove their members from the groups",
        if movement.is_some() { "this wave" } else { "the gateways" },
        options.hold
    );
    plan.changes.push(Change { cluster: plan.source.clone(), kind: ChangeKind::Switch, text });
    let further = match movement.is_none_or(Movement::moves_route) {
        true => format!("replace the rules in {GATEWAYS_TOPIC} by theirs"),
        false => "commit the offsets of their groups".to_owned(),
    };
    plan.change_target(
        ChangeKind::Switch,
        format!("take over the transactional ids of the clients, and {further}"),
    );
}

/// Ends a hold, and describes where the clients are.
pub(super) async fn release_clients(cut_over: &CutOver, plan: &Plan) -> String {
    match cut_over.settle().await {
        Ok(false) => format!("the clients continue at {}", plan.source),
        Ok(true) => format!("the clients have moved to {}", plan.target),
        Err(error) => format!("the gateways end any hold as soon as they reach the clusters ({error:#})"),
    }
}

/// Returns the operator's tasks once all applications have moved.
pub(super) fn tasks(config: &MigrationConfig, Plan { source, target, .. }: &Plan) -> Vec<String> {
    let mut tasks = vec![
        format!(
            "Restart each application with bootstrap.servers={target} whenever you like. The status page of any gateway shows who is left."
        ),
        format!(
            "Keep {source} running for ten minutes: gateways look there for the batches that producers repeat."
        ),
    ];
    tasks.extend(config.part.as_ref().map(|_| "Stop the mirror, if one runs.".to_owned()));
    tasks
}

/// Waits until the groups have arrived.
pub(super) async fn finish(cut_over: &CutOver, report: &mut Report) {
    let mut patience = Patience::default();
    let error = loop {
        match cut_over.follow_groups().await {
            Ok(problems) => return report.problems.extend(problems),
            Err(error) => {
                if let Err(error) = patience.wait(error).await {
                    break error;
                }
            }
        }
    };
    report
        .problems
        .push(format!("it is unknown whether all clients have moved: {error:#}; repeat the command"));
}
