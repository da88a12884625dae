//! Tells for each application of a live migration whether it will work at the target.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::sleep;
use verbatim_mirror::permissions::PermissionDifference;
use verbatim_switch::{self as switch, CutOver, Scope};

use super::config::MigrationConfig;
use super::plan::Plan;
use super::status::Phase;
use super::verdicts::{Assessment, Verdict};
use super::{Migration, strictness};

/// The interval at which a migration assesses the applications again before its cut-over.
const INTERVAL: Duration = Duration::from_secs(5);

/// Adds the verdicts to a plan that has all concerns of the other checks.
pub(super) async fn add(config: &MigrationConfig, plan: &mut Plan) {
    let has_clients = plan.live.as_ref().is_some_and(|live| !live.gateways.is_empty());
    let Some(cut_over) = plan.cut_over.as_ref().filter(|_| has_clients) else { return };
    let all = assess(config, cut_over, plan).await;
    let mut new = dangers(&all);
    new.retain(|danger| !plan.dangers.contains(danger));
    new.into_iter().for_each(|danger| plan.warn_of_danger(danger));
    let refusals = all.iter().filter(|one| one.verdict != Verdict::WillFail).filter_map(|one| {
        let lost = losses(plan, &one.application).find(|lost| stops_cut_over(lost))?;
        Some(format!(
            "{lost}, so the gateways refuse the cut-over if their clients use it; add --acls, or grant it"
        ))
    });
    Vec::from_iter(refusals).into_iter().for_each(|danger| plan.warn_of_danger(danger));
    plan.live.get_or_insert_default().applications = all;
}

/// Keeps the verdicts of the status current while the copies are made, which may take days.
pub(super) async fn keep_assessing(migration: &Migration, plan: &Plan) -> ! {
    show(migration, plan, planned(plan).to_vec());
    loop {
        sleep(INTERVAL).await;
        let is_early = migration.status.borrow().phase < Phase::CuttingOver;
        if let Some(cut_over) = plan.cut_over.as_ref().filter(|_| is_early) {
            show(migration, plan, assess(&migration.config, cut_over, plan).await);
        }
    }
}

/// Waits for a moment for the hold, and assesses the applications then. Fails if one will fail and the migration is strict.
pub(super) async fn await_gap(
    migration: &Migration,
    plan: &Plan,
    cut_over: &CutOver,
    scope: &Scope,
) -> anyhow::Result<()> {
    // This takes requests, for which the gap may be too short.
    let of_permissions = cut_over.check_permissions(&plan.additions.acls).await;
    cut_over.await_gap(scope).await?;
    let all = combine(&migration.config, cut_over, plan, &of_permissions);
    let failing = dangers(&all);
    show(migration, plan, all);
    ensure!(failing.is_empty() || !migration.config.is_strict, strictness::refusal(&failing.join("; ")));
    late_dangers(migration, plan).iter().for_each(|danger| tracing::warn!("{danger}"));
    Ok(())
}

/// Returns the dangers that have appeared since the plan.
pub(super) fn late_dangers(migration: &Migration, plan: &Plan) -> Vec<String> {
    migration
        .status
        .borrow()
        .dangers
        .iter()
        .filter(|danger| !plan.dangers.contains(danger))
        .cloned()
        .collect()
}

async fn assess(config: &MigrationConfig, cut_over: &CutOver, plan: &Plan) -> Vec<Assessment> {
    let (of_permissions, ()) =
        tokio::join!(cut_over.check_permissions(&plan.additions.acls), cut_over.learn_limits());
    combine(config, cut_over, plan, &of_permissions)
}

fn combine(
    config: &MigrationConfig,
    cut_over: &CutOver,
    plan: &Plan,
    of_permissions: &[switch::Concern],
) -> Vec<Assessment> {
    let chosen = config.mirror.target_config.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
    let found = cut_over.assess(chosen.collect());
    let mut all = BTreeMap::from_iter(found.into_iter().map(|one| (one.application.clone(), one)));
    for concern in of_permissions.iter().chain(&plan.concerns) {
        let new = || switch::Assessment { application: concern.application.clone(), ..Default::default() };
        all.entry(concern.application.clone()).or_insert_with(new).add(concern.clone());
    }
    for one in all.values_mut().filter(|one| one.verdict == switch::Verdict::Works) {
        let Some(lost) = losses(plan, &one.application).next() else { continue };
        one.add(switch::Concern {
            application: one.application.clone(),
            verdict: switch::Verdict::Unknown,
            reason: lost.to_string(),
            remedy: "add --acls, or grant it at the target".to_owned(),
        });
    }
    let mut all = Vec::from_iter(all.into_values().map(Assessment::new));
    all.sort_by_key(|one| Reverse(one.verdict));
    all
}

/// Returns the permissions that the user of an application loses, whether or not a gateway has seen it use them.
fn losses<'a>(plan: &'a Plan, application: &'a str) -> impl Iterator<Item = &'a PermissionDifference> {
    plan.permissions
        .iter()
        .filter(move |one| !one.is_gained && one.principal.strip_prefix("User:") == Some(application))
}

/// Returns true for a kind of loss that the gateways look for before the hold.
fn stops_cut_over(lost: &PermissionDifference) -> bool {
    let is_checked = lost.operations.iter().any(|name| ["Read", "Describe"].contains(&name.as_str()));
    is_checked && lost.resource != "cluster" && !lost.names.is_empty() && lost.condition.is_none()
}

fn planned(plan: &Plan) -> &[Assessment] {
    plan.live.as_ref().map_or(&[], |live| &live.applications)
}

fn dangers(all: &[Assessment]) -> Vec<String> {
    all.iter().filter_map(Assessment::danger).collect()
}

/// Replaces the plan's verdicts and their dangers in the status.
fn show(migration: &Migration, plan: &Plan, all: Vec<Assessment>) {
    let outdated = dangers(planned(plan));
    let others = plan.dangers.iter().filter(|danger| !outdated.contains(danger)).cloned();
    migration.status.send_modify(|status| {
        status.dangers = others.chain(dangers(&all)).collect();
        status.applications = all.into();
    });
}
