//! The steps of a migration in their order.

use anyhow::{Context as _, ensure};
use tokio::time::Instant;
use verbatim_client::cluster::Topics;
use verbatim_mirror::fence;
use verbatim_mirror::selection::Selection;

use super::Migration;
use super::clusters::Clusters;
use super::cut_over::{self, Reached};
use super::finish::{self, Promoted};
use super::host::Host;
use super::plan::{Plan, Step};
use super::report::{Report, Stopped};
use super::source::Source;
use super::status::Phase;
use super::target::Target;
use crate::connect::Bootstrap;
use crate::offsets::ends;

/// The steps of topics that no mirror copies.
const MOVED: [Step; 2] = [Step::Promote, Step::Done];

pub(super) async fn run(migration: &Migration, plan: Plan) -> anyhow::Result<Report> {
    ensure!(plan.problems.is_empty(), "nothing was changed: {}", plan.problems.join("; "));
    migration.enter(
        Phase::Preparing,
        Some(if plan.host.is_some() { "the host joins the cluster" } else { "the target is being prepared" }),
    );
    let prepared = migration.stop.run_until_cancelled(prepare(migration, &plan)).await;
    let host = match prepared.unwrap_or_else(|| Err(Stopped.into())) {
        Ok(host) => host,
        Err(error) => return Err(lift_fence(migration, &plan, error).await),
    };
    let failed = async {
        match &host {
            Some(host) => host.failed().await,
            None => std::future::pending().await,
        }
    };
    let promoted = tokio::select! {
        promoted = copy_and_promote(migration, &plan, host.as_ref()) => promoted,
        failure = failed => Err(failure),
    };
    match (promoted, host) {
        (Ok(promoted), host) => {
            migration.enter(Phase::Finishing, None);
            Ok(finish::finish(migration, &plan, promoted, host).await)
        }
        (Err(error), host) => {
            let error = lift_fence(migration, &plan, error).await;
            if let Some(host) = host {
                host.stop().await;
            }
            Err(error)
        }
    }
}

/// Starts the host, removes what would stop the mirror, and fences the topics that have moved.
async fn prepare(
    Migration { config, clusters, .. }: &Migration,
    plan: &Plan,
) -> anyhow::Result<Option<Host>> {
    let (target, replaced) = (&clusters.target, plan.with(&[Step::Replace]));
    let host = match &plan.derived {
        Some(derived) => Some(derived.start(target).await?),
        None => None,
    };
    let name = finish::name(config, clusters).await?;
    target.asked(target.copies.record_additions(&name, plan.additions.clone()).await)?;
    if !replaced.is_empty() {
        let names = Vec::from_iter(replaced.iter().map(|name| (*name).to_owned()));
        let listed = target.asked(target.cluster.topics(Topics::Named(&names)).await)?;
        for (partition, end) in target.asked(ends(&target.cluster, &listed).await)? {
            ensure!(
                plan.saved_ends.get(&partition) == Some(&end),
                "nothing was deleted: {partition} is still written to at {}; stop its producers, and repeat the command",
                target.address()
            );
        }
        target.delete(&replaced).await?;
    }
    let moved = plan.with(&MOVED);
    if config.fences && !config.accepts_standby && !moved.is_empty() {
        clusters.source.asked(fence::set(&clusters.source.cluster, &moved).await)?;
    }
    if plan.is_direct && !plan.with(&[Step::Resume]).is_empty() {
        target.asked(target.copies.withdraw_promotions(&plan.with(&[Step::Resume])).await)?;
    }
    Ok(host)
}

async fn copy_and_promote(
    migration: &Migration,
    plan: &Plan,
    host: Option<&Host>,
) -> anyhow::Result<Option<Promoted>> {
    let (Clusters { source, target: client }, mut config) =
        (&migration.clusters, plan.mirror(&migration.config, &MOVED));
    host.iter().for_each(|host| config.target.bootstrap = vec![host.address.clone()]);
    let exact = Some(Bootstrap::of(&config.target, client.bootstrap.side));
    let target = Target { client: client.clone(), host: exact.clone().filter(|_| !plan.is_direct) };
    let begun = plan.with(&[Step::Promote]);
    if !begun.is_empty() {
        // The command for hosts also completes the promotions of direct copies.
        promote(migration, &Target { host: exact, ..target.clone() }, &begun).await?;
    }
    let pending = plan.pending();
    let watched = Source {
        client: source.clone(),
        topics: Selection::new(&config.topics, &config.exclude),
        groups: Vec::new(),
    };
    while !pending.is_empty() {
        let reached = cut_over::reach(migration, config.clone(), &target, &pending).await?;
        if source.asked(watched.ends(Topics::All).await)? == reached.ends {
            promote(migration, &target, &topics(&reached)).await?;
            return Ok(Some(Promoted { reached, at: Instant::now() }));
        }
    }
    Ok(None)
}

async fn promote(migration: &Migration, target: &Target, topics: &[&str]) -> anyhow::Result<()> {
    migration.enter(Phase::Promoting, None);
    let promoted = target.promote(topics, &|step| tracing::debug!(step, "promotion")).await;
    promoted.context("the promotion is not complete, and the same command continues it")
}

fn topics(reached: &Reached) -> Vec<&str> {
    let mut topics: Vec<&str> = reached.ends.keys().map(|partition| partition.topic.as_str()).collect();
    topics.dedup();
    topics
}

/// Lets producers write to the source again, unless a promotion may have begun. Adds the result to the error.
async fn lift_fence(migration: &Migration, plan: &Plan, error: anyhow::Error) -> anyhow::Error {
    let (source, status) = (&migration.clusters.source, migration.status.borrow().clone());
    if !migration.config.fences || status.phase == Phase::Promoting {
        return error;
    }
    let mut topics: Vec<&str> =
        status.snapshot.partitions.iter().map(|one| one.topic.as_str()).chain(plan.pending()).collect();
    topics.sort_unstable();
    topics.dedup();
    // Another command may have promoted them.
    let promoted = status.snapshot.partitions.iter().any(|one| one.is_promoted());
    match source.asked(if promoted { Ok(()) } else { fence::lift(&source.cluster, &topics).await }) {
        Ok(()) => error,
        Err(failure) => error.context(format!("the source may still be fenced ({failure:#})")),
    }
}

impl Migration {
    fn enter(&self, phase: Phase, obstacle: Option<&str>) {
        self.status
            .send_modify(|status| (status.phase, status.obstacle) = (phase, obstacle.map(str::to_owned)));
    }
}
