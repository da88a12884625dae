//! Keeps a gateway in line with the deployments, the brokers and the files of logins.

mod loader;

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use tokio::time::{Instant, sleep};

use self::loader::Loader;
use crate::rules::{LEASE, Rules};
use crate::shared::Shared;
use crate::store::{Missing, Registration, Report, TOPIC, Table};

const DEPLOYMENTS_INTERVAL: Duration = Duration::from_millis(250);
const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Follower {
    shared: Arc<Shared>,
    loader: Loader,
    /// The era in whose cluster the following is stored.
    era: u16,
    /// Describes the rules in force.
    applied: Option<Registration>,
    /// The revision that was registered last, and a time at which it was the latest one.
    registered: Option<(i64, Instant)>,
}

impl Follower {
    /// Loads the deployed modules, and gets the first lease.
    pub(crate) async fn start(shared: Arc<Shared>) -> anyhow::Result<Self> {
        let mut follower =
            Self { shared, loader: Loader::default(), era: 0, applied: None, registered: None };
        while follower.shared.rules.left().is_zero() {
            if let Err(error) = follower.step().await {
                // It may be registered without being able to read that.
                _ = follower
                    .shared
                    .active()
                    .store
                    .write(&Vec::from_iter(follower.applied.iter().map(Registration::deleted)))
                    .await;
                return Err(error);
            }
            sleep(DEPLOYMENTS_INTERVAL / 5).await;
        }
        Ok(follower)
    }

    pub(crate) async fn run(mut self) {
        loop {
            let (shared, era) = (Arc::clone(&self.shared), self.shared.switch.gate.era().number);
            // After a switch, writes wait for the first lease of the other cluster.
            let pause =
                if shared.rules.era() == era { DEPLOYMENTS_INTERVAL } else { DEPLOYMENTS_INTERVAL / 25 };
            let error = tokio::select! {
                stepped = async { sleep(pause).await; self.step().await } => stepped.err(),
                () = shared.switch.gate.after(era) => continue,
            };
            self.shared.problems.set(
                "deployments",
                error,
                "Restore the gateway's access to the topic. After 30 seconds without it, all writes stop. If it was deleted, restart all gateways, and deploy the rules again.",
            );
        }
    }

    async fn step(&mut self) -> anyhow::Result<()> {
        let (shared, begun) = (&*self.shared, Instant::now());
        let era = shared.switch.gate.era();
        if self.era != era.number {
            (self.era, self.applied, self.registered) = (era.number, None, None);
        }
        let store = &shared.side(&era).store;
        let table = store.sync().await?;
        let missing = self.loader.advance(&shared.modules, &table).await;
        // While a new version is compiled, the old one serves on the rest of the lease.
        let can_wait =
            |applied: &Registration| applied.revision != table.revision && shared.rules.left() > LEASE / 3;
        if missing.values().any(|state| *state == Missing::Loading)
            && self.applied.as_ref().is_none_or(can_wait)
        {
            return Ok(());
        }
        let failed = missing.iter().find_map(|(name, state)| match state {
            Missing::Failed(error) => {
                Some(format!("the topics of {name} accept no writes, because it cannot be loaded: {error}"))
            }
            Missing::Loading => None,
        });
        shared.problems.set(
            "modules",
            failed,
            "Deploy it again, deploy another version, or raise this gateway's budgets.",
        );
        let due = Registration {
            gateway: shared.id,
            revision: table.revision,
            report: Report { address: shared.address.clone(), missing },
        };
        if self.applied.as_ref() != Some(&due) {
            shared.rules.replace(Rules::new(&table, &due.report.missing));
            self.applied = Some(due.clone());
        }
        loader::remove_withdrawn(&shared.modules, &table).map_err(|error| anyhow!(error))?;
        let mut own = Vec::from_iter(table.registrations().filter(|one| one.gateway == shared.id));
        if own.iter().any(|one| one.revision == due.revision) {
            self.registered = Some((due.revision, begun));
        }
        // Deployments wait only for gateways that they find in the table.
        if let Some((_, latest)) =
            self.registered.filter(|(revision, _)| own.iter().any(|one| one.revision == *revision))
        {
            shared.rules.renew(era.number, latest);
        }
        if own != std::slice::from_ref(&due) {
            own.retain(|one| one.revision != due.revision);
            store.write(&Vec::from_iter(own.iter().map(Registration::deleted).chain([due.stored()]))).await?;
            self.registered = Some((due.revision, begun));
        }
        Ok(())
    }
}

/// Tells later commands that they need not wait for this gateway, which no longer serves.
pub(crate) async fn leave(shared: &Shared) -> anyhow::Result<()> {
    let store = &shared.active().store;
    let table = store.sync().await?;
    let own =
        Vec::from_iter(table.registrations().filter(|one| one.gateway == shared.id).map(|one| one.deleted()));
    tokio::try_join!(store.write(&own), shared.switch.leave()).map(drop)
}

/// Gives each broker of the cluster its port.
pub(crate) async fn follow_brokers(shared: &Shared) -> anyhow::Result<()> {
    let side = shared.active();
    let running = side
        .cluster
        .brokers()
        .await
        .map_err(|error| anyhow!("the cluster does not name its brokers: {}", error.cause()))?;
    shared.brokers.update(side.role, running.clone());
    // Just after a switch, the table is that of an earlier era.
    if shared.target.is_some() {
        side.store.sync().await?;
    }
    let changes = |table: &Table| table.changing_slots(&shared.brokers.assign(&table.slots()));
    let is_stored = changes(&side.store.table()).is_empty();
    let few = side.store.too_few_replicas(running.len());
    let few = few.map(|replicas| format!("the topic {TOPIC} has a replication factor of {replicas}, and all writes stop while it is offline"));
    shared.problems.set("replicas", few, "Add replicas with kafka-reassign-partitions.sh.");
    shared.brokers.open_ports()?;
    if is_stored {
        return Ok(());
    }
    // Another gateway may have been faster.
    side.store.write(&changes(&*side.store.sync().await?)).await
}

pub(crate) async fn keep_following_brokers(shared: Arc<Shared>) {
    loop {
        sleep(INTERVAL).await;
        let (followed, ()) = tokio::join!(follow_brokers(&shared), shared.active().store.find_leader());
        shared.problems.set(
            "brokers",
            followed.err(),
            "Check that the cluster runs, and that the ports are free. The gateway keeps trying.",
        );
    }
}

pub(crate) async fn keep_reading_logins(shared: Arc<Shared>) {
    let mut last = None;
    loop {
        sleep(INTERVAL).await;
        let reader = Arc::clone(&shared);
        let Ok(read) = tokio::task::spawn_blocking(move || {
            Vec::from_iter(reader.sides().map(|side| side.logins.refresh()))
        })
        .await
        else {
            return;
        };
        let problem = read.into_iter().find_map(Result::err).map(|error| format!("{error:#}"));
        if last.is_some() && problem.is_some() && last != problem {
            tracing::warn!(problem, "the invalid logins have changed");
        }
        shared.problems.set("logins", problem.as_ref(), "Correct it. The gateway reads it again by itself.");
        last = problem;
    }
}
