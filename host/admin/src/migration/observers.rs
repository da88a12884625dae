//! Watches both clusters while the topics are copied, and turns the last observations into facts and a status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Partition;
use verbatim_mirror::direct::Mandate;
use verbatim_mirror::inventory::Inventory;
use verbatim_mirror::mirror::state::Snapshot;
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_mirror::verify::Verifier;

use super::Migration;
use super::backlog::{Backlog, Lag};
use super::groups::Groups;
use super::plan::Plan;
use super::readiness::{Facts, Hold, KnownObstacles, OtherCommands};
use super::seen::Observations;
use super::source::Source;
use super::status::Status;
use super::target::{Target, TargetStatus};
use super::verification::{Verification, Verified};
use super::write_intervals::QuietPolicy;
use crate::offsets::Ends;

/// The interval between two looks at the decisions of other commands.
const OTHERS_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two looks for obstacles is a multiple of the time that one takes, within limits.
const OBSTACLES_PAUSE_MIN: Duration = Duration::from_secs(1);
const OBSTACLES_FACTOR: u32 = 3;
const OBSTACLES_PAUSE_MAX: Duration = Duration::from_secs(5);
/// A status shows the lag in multiples of this, so that it rarely changes.
const LAG_SECONDS: u64 = 5;

/// The last observations.
#[derive(Default)]
pub(super) struct Observers {
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) inventory: Arc<Inventory>,
    published: Arc<Published>,
    backlog: Backlog,
    verifier: Option<Verifier>,
}

#[derive(Default)]
struct Published {
    topics: watch::Sender<Observations<Ends>>,
    groups: watch::Sender<Observations<Groups>>,
    verified: watch::Sender<Verified>,
    target: watch::Sender<TargetStatus>,
    others: watch::Sender<OtherCommands>,
    lag: watch::Sender<Lag>,
    foreseen: watch::Sender<KnownObstacles>,
    hurry: Notify,
}

impl Observers {
    /// Returns a future that observes a mirror with this configuration, and never ends.
    pub(super) fn start<'a>(
        &mut self,
        migration: &'a Migration,
        plan: &'a Plan,
        config: &MirrorConfig,
    ) -> anyhow::Result<BoxFuture<'a, ()>> {
        let source = Source::new(&migration.clusters.source, config);
        let target = Target::new(&migration.clusters.target, config);
        let copies = plan.is_direct.then(|| target.client.copies.clone());
        let verification =
            Verification::new(config, plan.cut_over.is_some(), copies, plan.mandate.clone(), plan.clusters)?;
        self.verifier = Some(verification.verifier());
        let published = Arc::clone(&self.published);
        Ok(Box::pin(async move {
            let first = plan.pending();
            let status = || migration.status.subscribe();
            let are_near = || published.lag.borrow().obstacle.is_none();
            tokio::join!(
                source.watch_topics(&first, status(), &published.topics),
                source.watch_groups(&first, status(), &published.groups),
                verification.run(status(), &published.hurry, are_near, &published.verified),
                target.watch(status(), &published.target),
                watch_others(&plan.mandate, &published.others),
                watch_obstacles(migration, plan, &published.foreseen),
            );
        }))
    }

    pub(super) fn look_at(&mut self, mirror: &Mirror) {
        self.snapshot = Arc::new(mirror.snapshot());
        self.inventory = Arc::new(mirror.inventory());
        let lag = self.backlog.compare(Instant::now(), &self.published.topics.borrow().last, &self.snapshot);
        self.published.lag.send_replace(lag);
    }

    /// Ends the pause of the verification.
    pub(super) fn hurry(&self) {
        self.published.hurry.notify_one();
    }

    /// Returns true if the promotion of these topics was found to be possible.
    pub(super) fn have_passed(&self, topics: &[&str]) -> bool {
        let target = self.published.target.borrow();
        topics.iter().all(|topic| target.topics.contains(*topic))
    }

    pub(super) fn verified_ends(&self) -> BTreeMap<Partition, i64> {
        self.published.verified.borrow().ends.clone()
    }

    /// Returns the time at which the last write was seen.
    pub(super) fn last_write(&self) -> Option<Instant> {
        self.published
            .topics
            .borrow()
            .intervals
            .values()
            .filter(|writes| writes.has_changed)
            .map(|writes| writes.since)
            .max()
    }

    pub(super) fn with_facts<T>(
        &self,
        migration: &Migration,
        is_fenced: bool,
        hold: Hold,
        judge: impl FnOnce(&Facts<'_>) -> T,
    ) -> T {
        let Published { topics, groups, verified, target, others, lag, foreseen, .. } = &*self.published;
        judge(&Facts {
            now: Instant::now(),
            is_confirmed: migration.confirmed.is_cancelled(),
            is_stopped: migration.stop.is_cancelled(),
            is_strict: migration.config.is_strict,
            snapshot: &self.snapshot,
            inventory: &self.inventory,
            topics: &topics.borrow(),
            groups: &groups.borrow(),
            verified: &verified.borrow(),
            target: &target.borrow(),
            lag: &lag.borrow(),
            foreseen: &foreseen.borrow(),
            others: *others.borrow(),
            // A live migration needs no quiet period, because the gateways report when their clients have stopped.
            quiet: QuietPolicy {
                chosen: migration.config.quiet.or(migration.config.live.map(|_| Duration::ZERO)),
                is_fenced,
            },
            hold,
        })
    }

    pub(super) fn describe(&self, facts: &Facts<'_>, status: &mut Status) {
        status.written = facts.lately_written();
        status.active_groups = facts.active_groups(facts.now);
        status.verified_percent =
            self.verifier.as_ref().map_or(0, |verifier| facts.verified.percent(&self.snapshot, verifier));
        status.lag_seconds = facts.lag.time.as_secs() / LAG_SECONDS * LAG_SECONDS;
        status.waits_for = facts.foreseen().into_iter().flatten().map(|one| one.text.clone()).collect();
        status.replicas = facts.target.replicas;
        status.snapshot = Arc::clone(&self.snapshot);
        status.inventory = Arc::clone(&self.inventory);
    }
}

/// Lets a command end soon after another has decided. Its changes do not rely on this: each one checks the mandate itself.
async fn watch_others(mandate: &Mandate, published: &watch::Sender<OtherCommands>) {
    loop {
        if let Ok(overtaken) = mandate.overtaken().await {
            published.send_replace(OtherCommands { overtaken, has_sealed: mandate.has_sealed() });
        }
        sleep(OTHERS_INTERVAL).await;
    }
}

async fn watch_obstacles(migration: &Migration, plan: &Plan, published: &watch::Sender<KnownObstacles>) {
    let Migration { config, clusters, status, .. } = migration;
    if config.is_standby {
        published.send_replace(Some(Ok(Vec::new())));
        return;
    }
    loop {
        let begun = Instant::now();
        let snapshot = Arc::clone(&status.borrow().snapshot);
        let topics = BTreeSet::from_iter(
            snapshot.partitions.iter().map(|one| one.topic.as_str()).chain(plan.pending()),
        );
        let found = plan.positions.read(clusters, &config.mirror.groups, &Vec::from_iter(topics)).await;
        // The duration of a failure says nothing about the load.
        let pause =
            if found.is_ok() { begun.elapsed().saturating_mul(OBSTACLES_FACTOR) } else { Duration::ZERO };
        published.send_replace(Some(
            found.map(|positions| positions.obstacles()).map_err(|error| format!("{error:#}")),
        ));
        sleep(pause.clamp(OBSTACLES_PAUSE_MIN, OBSTACLES_PAUSE_MAX)).await;
    }
}
