//! Keeps a gateway ready for a switch to its other cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use tokio::time::{Instant, sleep, timeout};
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_switch::{Aliases, Era, Login, Presence, Stage, TaskErrors, timings};

use crate::config::Role;
use crate::shared::Shared;
use crate::side::Side;

const INTERVAL: Duration = Duration::from_millis(500);
/// The time after which a starting gateway goes on without a cluster that does not answer.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The subjects of the problems that end with the migration.
const OTHER_CLUSTER: &str = "other cluster";
const LIVE_MIGRATION: &str = "live migration";

/// Prepares the topic of the gateways. With two clusters, one may be missing: the new one before a migration, or the old one after it.
pub(crate) async fn prepare(shared: &Shared) -> anyhow::Result<()> {
    let Some(target) = &shared.target else { return shared.bootstrap.link.prepare().await };
    let unless_silent = async |side: &Side| {
        timeout(SILENCE_MAX, side.cluster.brokers()).await.ok()?.ok()?;
        look_at(shared, side).await.ok()
    };
    if tokio::join!(unless_silent(&shared.bootstrap), unless_silent(target)) != (None, None) {
        return Ok(());
    }
    look_at_both(shared, target).await
}

async fn look_at_both(shared: &Shared, target: &Side) -> anyhow::Result<()> {
    let (first, second) = tokio::join!(look_at(shared, &shared.bootstrap), look_at(shared, target));
    second.or(first)
}

/// Waits until the gateway knows where the clients belong, and has loaded its rules.
pub(crate) async fn until_routed(shared: &Shared) -> anyhow::Result<()> {
    let begun = Instant::now();
    let mut prepared = Instant::now();
    let mut limit = timings().start_max;
    while !shared.switch.gate.has_lease() {
        // A conversion waits for the lease of each gateway that was killed.
        let converts = shared.sides().any(|side| {
            side.link.route().is_ok_and(|route| route.needs_conversion() && route.stage != Stage::Left)
        });
        if converts {
            limit = timings().start_max + timings().lease_expiry();
        }
        match (shared.switch.task_errors().failure, &shared.target) {
            (Some(failure), target)
                if target.is_none() && limit == timings().start_max || begun.elapsed() > limit =>
            {
                bail!(failure)
            }
            // A cluster that was missing at the start may lack the topic.
            (Some(_), Some(target)) if prepared.elapsed() > 4 * INTERVAL => {
                _ = timeout(timings().start_max / 3, look_at_both(shared, target)).await;
                prepared = Instant::now();
            }
            _ => sleep(INTERVAL / 20).await,
        }
    }
    // Only the other cluster may have been examined so far.
    shared.active().link.prepare().await
}

/// Learns the brokers and the versions of a cluster.
async fn look_at(shared: &Shared, side: &Side) -> anyhow::Result<()> {
    let looked = async {
        let running = side.cluster.brokers().await.map_err(|error| anyhow!(error.cause()))?;
        shared.brokers.update(side.role, running);
        side.versions.ask_any(&side.cluster).await.map_err(|error| anyhow!(error.cause()))?;
        if side.role == Role::Bootstrap
            && !*shared.is_serving.borrow()
            && timeout(SILENCE_MAX, shared.switch.is_first_cleared()).await.unwrap_or(false)
        {
            return Ok(());
        }
        side.link.prepare().await
    };
    looked.await.with_context(|| format!("cannot use {}", side.address()))
}

pub(crate) async fn keep_looking(shared: Arc<Shared>) {
    while let Some(other) = shared.other_side(&shared.switch.gate.era()) {
        // The cluster in use may have been down at the start, and its versions are needed as soon as the clients have left it.
        let active = shared.active();
        if active.versions.last().is_none() {
            _ = timeout(SILENCE_MAX, active.versions.ask_any(&active.cluster)).await;
        }
        let looked = async {
            look_at(&shared, other).await?;
            shared
                .switch
                .copy_rules()
                .await
                .context("the copy of the rules at the other cluster is not current")
        };
        let problem = looked.await.err();
        if problem.is_none() {
            _ = timeout(SILENCE_MAX, shared.switch.renew_outlook()).await;
        }
        let remedy = match shared.switch.gate.eras().away {
            None if shared.active().role == Role::Target => {
                "Clients do not need it, but a return does. Restore it, or end the migration: repeat its `verbatim migrate` with --finish."
            }
            Some(_) => {
                "The waves that have moved need it. Restore it, or run `verbatim gateway --fail-over-from` with its address."
            }
            None => {
                "Clients do not need it, but a live migration does. Correct its options, or restart the gateway with only the cluster in use, once all SCRAM clients have their passwords of that cluster."
            }
        };
        shared.problems.set(OTHER_CLUSTER, problem.filter(|_| !shared.switch.has_released()), remedy);
        sleep(4 * INTERVAL).await;
    }
}

/// Keeps telling the `Participant` about the gateway's clients, and shows its problems on the status page.
pub(crate) async fn keep_describing(shared: Arc<Shared>) {
    let mut switches = 0;
    let mut served = Instant::now();
    loop {
        if shared.switch.gate.has_lease() {
            served = Instant::now();
        }
        report_task_errors(&shared, served.elapsed());

        let eras = shared.switch.gate.eras();
        let era = &eras.rest;
        if std::mem::replace(&mut switches, eras.latest()) != switches {
            shared.continued.keep_only(&eras);
            crate::misplaced::forget(&shared);
        }
        shared.switch.usage.review_needs();
        shared.switch.describe(presence(&shared, era));
        if shared.switch.has_released() {
            shared.problems.set(OTHER_CLUSTER, None::<&str>, "");
            shared.problems.set(LIVE_MIGRATION, None::<&str>, "");
        } else if shared.target.is_some() {
            let problems = shared.switch.problems().into_iter().reduce(|all, one| format!("{all}; {one}"));
            let remedy = match era.number == 0
                || eras.away.is_some()
                || shared.switch.gate.stage() != Stage::Serving
            {
                true => "Correct this before the cut-over. The gateway checks it again by itself.",
                false if shared.active().role == Role::Target => {
                    "Only a return needs this. If none is planned, end the migration: repeat its `verbatim migrate` with --finish."
                }
                false => {
                    "Only a further switch needs this. If none is planned, restart the gateway with only the cluster in use, once all SCRAM clients have their passwords of that cluster."
                }
            };
            shared.problems.set(LIVE_MIGRATION, problems, remedy);
        }
        sleep(INTERVAL).await;
    }
}

fn report_task_errors(shared: &Shared, without_lease: Duration) {
    let problems = &shared.problems;
    let TaskErrors { failure, unregistered, unsettled, unsafe_topic, unserved_wave, placeholders } =
        shared.switch.task_errors();
    // In each switch, a gateway is between two leases for a moment.
    let may_be_switching = shared.target.is_some() && failure.is_none() && without_lease < SILENCE_MAX;
    let obstacle = shared.switch.obstacle().filter(|_| *shared.is_serving.borrow() && !may_be_switching);
    let remedy = format!(
        "Restore the gateway's access to the topic {GATEWAYS_TOPIC} and, during a cut-over, to the copies. After 30 seconds without it, all writes stop."
    );
    let if_lost =
        " If one of the two clusters is lost, run `verbatim gateway --fail-over-from` with its address.";
    let if_lost = if shared.target.is_some() && !shared.switch.has_released() { if_lost } else { "" };
    problems.set("route", failure.filter(|_| obstacle.is_none()).or(unsettled), &(remedy + if_lost));
    problems.set(
        "writes",
        obstacle.map(|why| shared.stopped(&why)),
        &format!("Remove the cause. The gateway keeps trying.{if_lost}"),
    );
    problems.set(
        "waves",
        unserved_wave.map(|why| format!("the requests for moved topics and groups are not forwarded: {why}")),
        "Restore the gateway's access to the cluster that they use. The gateway keeps trying.",
    );
    problems.set("placeholders", placeholders.map(|why| format!("groups in the other cluster may not be able to use {why}")), "Check that both clusters answer, and that the gateway's own user has Create and Alter on their topics. The gateway keeps trying.");
    problems.set( "registration",
        unregistered.map(|why| format!("the gateway cannot write, so deployments and switches may fail: {why}")),
        "Clients do not need this. Restore the in-sync replicas of the topic, or raise the quota of the gateway's own user.",
    );
    problems.set(
        "cleanup.policy",
        unsafe_topic,
        "Correct it directly at the cluster, before records expire.",
    );
}

fn presence(shared: &Shared, era: &Era) -> Presence {
    let of_clients = Presence {
        era: era.number,
        clients: shared.clients.all(),
        fragile_applications: shared.clients.fragile_applications(),
        connections: shared.counters.connections(),
        is_connecting: shared.spares.is_awaited(),
        ..Presence::default()
    };
    let Some(there) = shared.other_side(era) else { return of_clients };
    let here = shared.side(era);
    let connected = shared.clients.identities();
    let names = BTreeSet::from_iter(here.logins.names().into_iter().chain(connected.keys().cloned()));
    let logins = names.into_iter().map(|principal| {
        let [here, there] = [here, there]
            .map(|side| side.logins.of(&principal, connected.get(&principal).map(AsRef::as_ref)));
        Login { principal, here, there }
    });
    Presence {
        logins: logins.collect(),
        aliases: match shared.switch.gate.eras().away {
            None => shared.brokers.foresee_aliases(there.role, &shared.listener),
            Some(_) => Aliases::default(),
        },
        problems: Vec::from_iter(
            shared.brokers.open_ports(there.role).err().map(|error| format!("{error:#}")),
        ),
        ..of_clients
    }
}
