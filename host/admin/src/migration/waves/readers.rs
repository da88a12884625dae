//! Moves a wave without topics. It needs no mirror of its own and no promotion, so only the steps of the gateways remain.

use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use tokio::time::{Instant, sleep};
use verbatim_switch::{CutOver, Scope};

use super::{offsets, part, returned};
use crate::migration::plan::Plan;
use crate::migration::report::{Report, Stopped};
use crate::migration::status::Phase;
use crate::migration::{Migration, assessing, failing, live};

const TICK: Duration = Duration::from_millis(20);

pub(in crate::migration) async fn run(migration: &Migration, plan: &Plan) -> anyhow::Result<Report> {
    let Migration { config, clusters, stop, confirmed, .. } = migration;
    let mut report = Report::of(plan);
    let (cut_over, wave) =
        plan.cut_over.as_ref().zip(config.part.as_ref()).context("the plan has no wave")?;
    if !cut_over.settle().await? {
        show(migration, Phase::Waiting, None);
        stop.run_until_cancelled(confirmed.cancelled()).await.ok_or(Stopped)?;
        if let Err(error) = switch(migration, plan, cut_over).await {
            return Err(error.context(live::release_clients(cut_over, plan).await));
        }
        report.pause_ms =
            cut_over.hold_time().and_then(|time| time.start.elapsed().as_millis().try_into().ok());
    }
    show(migration, Phase::Finishing, None);
    let (arrived, problem) = tokio::join!(
        stop.run_until_cancelled(live::finish(cut_over, &mut report)),
        stop.run_until_cancelled(returned::resume_copies(config, clusters))
    );
    report.problems.extend(arrived.and(problem).unwrap_or_else(|| Some(live::UNFINISHED.to_owned())));
    returned::complete(config, cut_over, &mut report).await;
    failing::add_to_report((config, stop), cut_over, &mut report).await;
    report.groups.clone_from(&plan.groups);
    report.tasks = match wave.movement.is_last() {
        true => live::tasks(config, plan),
        false => part::tasks(&wave.movement, plan),
    };
    Ok(report)
}

async fn switch(migration: &Migration, plan: &Plan, cut_over: &CutOver) -> anyhow::Result<()> {
    let scope = live::scope(&migration.config, Default::default(), Default::default());
    tokio::select! {
        biased;
        error = watch(migration, cut_over) => Err(error),
        prepared = hold(migration, plan, cut_over, &scope) => prepared,
    }?;
    cut_over.announce_promotion().await?;
    ensure!(
        cut_over.switch(&migration.clusters.target.copies).await?,
        "the gateways or another command have ended this attempt"
    );
    Ok(())
}

async fn hold(migration: &Migration, plan: &Plan, cut_over: &CutOver, scope: &Scope) -> anyhow::Result<()> {
    failing::leave_arguments(&migration.config, cut_over).await?;
    cut_over.prepare_switch(scope).await?;
    assessing::await_gap(migration, plan, cut_over, scope).await?;
    cut_over.hold(scope, Default::default()).await?;
    loop {
        let copied = offsets::copy(&migration.config, &migration.clusters, cut_over, &scope.topics);
        let (copied, handed_over) = tokio::join!(copied, cut_over.hand_over(scope));
        let Err(error) = copied.and(handed_over) else { return Ok(()) };
        cut_over.set_waits_for(Some(format!("{error:#}")));
        sleep(2 * TICK).await;
    }
}

/// Shows what the cut-over waits for, until it must end.
async fn watch(migration: &Migration, cut_over: &CutOver) -> anyhow::Error {
    let begun = Instant::now();
    loop {
        let now = Instant::now();
        let obstacle = cut_over.waits_for();
        let why = || obstacle.clone().unwrap_or_else(|| "a cluster has not answered in time".to_owned());
        if migration.stop.is_cancelled() {
            return Stopped.into();
        } else if let Some(hold) = cut_over.hold_time().filter(|hold| hold.end < now) {
            return anyhow!("nothing has moved within the hold of {:?}: {}", hold.end - hold.start, why());
        } else if migration.config.timeout.is_some_and(|limit| begun.elapsed() > limit) {
            return anyhow!("nothing has moved within --timeout-ms: {}", why());
        }
        show(migration, Phase::CuttingOver, obstacle);
        sleep(TICK).await;
    }
}

fn show(migration: &Migration, phase: Phase, obstacle: Option<String>) {
    migration.status.send_modify(|status| {
        status.phase = phase;
        status.obstacle = obstacle;
        status.verified_percent = 100;
    });
}
