//! Keeps a gateway ready for a switch to its other cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use tokio::time::{Instant, sleep};
use verbatim_switch::{Era, Login, Presence};

use crate::shared::Shared;
use crate::side::Side;
use crate::store::TOPIC;

const INTERVAL: Duration = Duration::from_millis(500);
/// The time in which a starting gateway must find out which of two clusters the clients use.
const START_MAX: Duration = Duration::from_secs(30);

/// Prepares the topic of the gateways. With two clusters, one may be missing: the new one before a migration, or the old one after it.
pub(crate) async fn prepare(shared: &Shared) -> anyhow::Result<()> {
    let Some(target) = &shared.target else { return shared.bootstrap.store.prepare().await };
    match tokio::join!(look_at(shared, &shared.bootstrap), look_at(shared, target)) {
        (Err(error), Err(_)) => Err(error),
        _ => Ok(()),
    }
}

/// Waits until the gateway knows where the clients belong.
pub(crate) async fn until_routed(shared: &Shared) -> anyhow::Result<()> {
    let (begun, mut prepared) = (Instant::now(), Instant::now());
    while !shared.switch.gate.has_lease() {
        if let Some(failure) =
            shared.switch.failure().filter(|_| shared.target.is_none() || begun.elapsed() > START_MAX)
        {
            bail!(failure);
        }
        // A cluster that was missing at the start may lack the topic.
        if shared.target.is_some() && shared.switch.failure().is_some() && prepared.elapsed() > 4 * INTERVAL {
            _ = prepare(shared).await;
            prepared = Instant::now();
        }
        sleep(INTERVAL / 20).await;
    }
    Ok(())
}

/// Learns the brokers and the versions of a cluster.
async fn look_at(shared: &Shared, side: &Side) -> anyhow::Result<()> {
    let looked = async {
        let running = side.cluster.brokers().await.map_err(|error| anyhow!(error.cause()))?;
        shared.brokers.update(side.role, running);
        side.versions.ask_any(&side.cluster).await.map_err(|error| anyhow!(error.cause()))?;
        side.store.prepare().await
    };
    looked.await.with_context(|| format!("cannot use {}", side.address()))
}

pub(crate) async fn keep_looking(shared: Arc<Shared>) {
    while let Some(other) = shared.other_side(&shared.switch.gate.era()) {
        let remedy = "Clients do not need it, but a live migration does. Correct its options, or restart the gateway with only the cluster in use.";
        shared.problems.set("other cluster", look_at(&shared, other).await.err(), remedy);
        sleep(4 * INTERVAL).await;
    }
}

/// Passes on what the switch must know of the gateway, and the other way round.
pub(crate) async fn keep_describing(shared: Arc<Shared>) {
    loop {
        let remedy = format!(
            "Restore the gateway's access to the topic {TOPIC} and, during a cut-over, to the copies."
        );
        shared.problems.set("route", shared.switch.failure(), &remedy);
        let era = shared.switch.gate.era();
        if let Some(there) = shared.other_side(&era) {
            shared.switch.describe(presence(&shared, &era, there));
            let problems = shared.switch.problems().into_iter().reduce(|all, one| format!("{all}; {one}"));
            shared.problems.set(
                "live migration",
                problems,
                "Correct this before the cut-over. The gateway checks it again by itself.",
            );
        }
        sleep(INTERVAL).await;
    }
}

fn presence(shared: &Shared, era: &Era, there: &Side) -> Presence {
    let here = shared.side(era);
    let connected = shared.clients.identities();
    let names = BTreeSet::from_iter(here.logins.names().into_iter().chain(connected.keys().cloned()));
    let logins = names.into_iter().map(|principal| {
        let [here, there] = [here, there]
            .map(|side| side.logins.of(&principal, connected.get(&principal).map(AsRef::as_ref)));
        Login { principal, here, there }
    });
    let unfit = there.versions.was_missed().then(|| {
        format!("it has offered versions to clients before it knew those of {}; restart it", there.address())
    });
    Presence {
        era: era.number,
        clients: shared.clients.all(),
        logins: logins.collect(),
        problems: Vec::from_iter(unfit),
    }
}
