//! Reads the topic of the gateways, applies its route and its rules, and renews the lease.
//!
//! It decides whether the lease is registered or provisional, and puts together the report that `registration` stores for commands.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{anyhow, bail};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::arrival::check_first_start;
use super::registration::{Applied, Registration};
use super::{HOLD_INTERVAL, Participant, SWITCH_INTERVAL, USUAL_INTERVAL};
use crate::cluster::link::ClusterLink;
use crate::cluster::store::Pace;
use crate::gateway::eras::Links;
use crate::gateway::gate::Renewal;
use crate::ignored::Ignored as _;
use crate::records::report::{LEVEL, Report};
use crate::records::route::{Route, Stage};

/// The time for which a gateway waits for the other cluster at a switch.
const ARRIVAL_MAX: Duration = Duration::from_secs(5);
/// The time for which a gateway waits for its registration, before it serves without one.
const REGISTRATION_MAX: Duration = Duration::from_secs(1);
/// Limits the clients in a report, which must fit into one record.
const CLIENTS_MAX: usize = 500;

/// Puts the rules that were read last into force, as far as they are loaded. Returns `None` before the first ones are.
pub type ApplyRules<'a> = dyn FnMut() -> anyhow::Result<Option<Applied>> + Send + Sync + 'a;

pub(super) struct Following<'a, 'b> {
    pub(super) own: &'a Participant,
    pub(super) here: &'a Arc<ClusterLink>,
    pub(super) there: Option<&'a Arc<ClusterLink>>,
    pub(super) apply_rules: &'a mut ApplyRules<'b>,
    pub(super) due: watch::Sender<Option<Registration>>,
    /// The time of the first read in a row that has not found the gateway registered.
    pub(super) unregistered_since: Option<Instant>,
}

impl Following<'_, '_> {
    pub(super) async fn run(mut self) -> ! {
        let gate = &self.own.gate;
        // At a switch, the read that has shown the arrival serves as the first one.
        let mut read_since = self.here.store.content().as_of.filter(|_| self.own.has_served.load(Relaxed));
        loop {
            let failure = self.follow(read_since.take()).await.err().map(|error| format!("{error:#}"));
            let has_failed = failure.is_some();
            self.own.task_errors.lock().failure = failure;
            if has_failed {
                sleep(USUAL_INTERVAL).await;
                continue;
            }
            let pause = match gate.stage() {
                Stage::Serving if gate.has_lease() && !gate.eras().are_settling() => USUAL_INTERVAL / 2,
                Stage::Draining => HOLD_INTERVAL,
                _ => SWITCH_INTERVAL,
            };
            _ = timeout(pause, gate.wants_read.notified()).await;
        }
    }

    async fn follow(&mut self, read_since: Option<Instant>) -> anyhow::Result<()> {
        let (begun, read) = match read_since.filter(|begun| begun.elapsed() < REGISTRATION_MAX) {
            Some(begun) => (begun, Ok(())),
            None => {
                let pace = if self.unregistered_since.is_some_and(|since| since.elapsed() < REGISTRATION_MAX)
                {
                    Pace::Hurried
                } else {
                    self.own.gate.stage().pace()
                };
                (Instant::now(), self.here.store.sync_in(pace).await)
            }
        };
        if let Some(loss) = self.here.loss() {
            self.own.gate.close();
            bail!(loss);
        }
        read?;
        let is_lagging = self.here.store.content().is_lagging;
        let route = self.here.route()?;
        if route.needs_conversion() && route.stage != Stage::Left {
            self.own.gate.close();
            return super::conversion::convert(self.here, &route).await;
        }
        self.follow_route(&route)?;
        if !self.here.renewals().is_empty() {
            self.own.directory.expect_new_ids();
        }
        if route.stage == Stage::Left {
            return tokio::select! {
                biased;
                () = until_changed(self.here, &route) => Ok(()),
                error = self.explain_absence(&route) => Err(error),
            };
        }
        if !self.own.has_served.load(Relaxed)
            && let Some(cluster) = self.here.rules_to_adopt()?
        {
            return self.here.adopt_rules(&cluster).await;
        }
        let revision = self.here.store.content().revision;
        let Some(rules) = (self.apply_rules)()? else { return Ok(()) };
        let registration = Registration { gateway: self.own.id, rules, report: self.report(&route) };
        let is_registered = registration.is_stored(self.here) && !is_lagging;
        self.unregistered_since = self.unregistered_since.or(Some(begun)).filter(|_| !is_registered);
        let renewal = match self.unregistered_since {
            // While a new version is compiled, the old one serves on the rest of the lease.
            _ if registration.rules.revision != revision => None,
            // Do not renew: commands at the target wait only one lease for the gateways that the handover announces.
            _ if route.stage >= Stage::Holding && route.attempt.moving_set.moves_route_past_others() => None,
            None => Some(Renewal::Registered(begun)),
            Some(since) if route.stage == Stage::Serving && since.elapsed() > REGISTRATION_MAX => {
                Some(Renewal::Provisional(begun))
            }
            Some(_) => None,
        };
        if let Some(renewal) = renewal {
            self.own.gate.renew(renewal);
            self.own.holds.lock().follow(&route, true);
            if !self.own.has_served.swap(true, Relaxed) && !self.here.copied_clusters()?.is_empty() {
                tracing::warn!(
                    cluster = self.here.address(),
                    "the gateways of another cluster have copied their rules to this one, and these are not in force: deploy any that you need"
                );
            }
        }
        self.due.send_replace(Some(registration));
        Ok(())
    }

    fn follow_route(&self, route: &Route) -> anyhow::Result<()> {
        let here = self.here;
        let gate = &self.own.gate;
        self.there.map_or(Ok(()), |there| check_first_start(here, there))?;
        let last = gate.eras();
        let links = Links { home: here, other: self.there, has_served: self.own.has_served.load(Relaxed) };
        if route.stage != Stage::Left
            && let Some(next) = last.following(route, links)?
        {
            let switches = route.latest_era();
            if next.rest.number != last.rest.number {
                self.own.usage.move_to(Arc::clone(here));
                tracing::info!(cluster = here.address(), switches, "the clients now use this cluster");
            }
            if let Some(away) = next.away.as_ref().filter(|_| switches != last.latest()) {
                tracing::info!(
                    cluster = away.address(),
                    waves = next.waves_away(),
                    "these waves use the other cluster"
                );
            }
            gate.begin(next);
        }
        self.own.usage.renew_below(if route.stage == Stage::Serving { 0 } else { route.attempt.since });
        gate.follow(route);
        self.own.holds.lock().follow(route, gate.has_lease());
        Ok(())
    }

    /// Returns the reason why the gateway has not followed its clients to the other cluster.
    async fn explain_absence(&self, route: &Route) -> anyhow::Error {
        let remedy = match self.there {
            None => "name it in --bootstrap-server or --target".to_owned(),
            Some(there) => {
                // In a normal switch, this future is dropped during the sleep, when the gateway finds the other
                // cluster's route.
                sleep(ARRIVAL_MAX).await;
                let lost = there
                    .check_arrival(route)
                    .await
                    .ignored("it is unknown whether the other cluster has the route")
                    .flatten();
                lost.unwrap_or_else(|| "check that the gateway can reach it".to_owned())
            }
        };
        anyhow!("the clients of {} have moved to {}: {remedy}", self.here.address(), route.attempt.address)
    }

    fn report(&self, route: &Route) -> Report {
        let own = self.own;
        let presence = self.own.presence.lock();
        Report {
            address: own.address.clone(),
            bootstrap: self.here.cluster.config().bootstrap.clone(),
            era: route.era,
            step: route.step,
            is_drained: own.gate.is_drained(),
            checked: own.checked.lock().clone(),
            clients: presence.clients.iter().take(CLIENTS_MAX).cloned().collect(),
            omitted_clients: presence.clients.len().saturating_sub(CLIENTS_MAX),
            fragile_applications: presence.fragile_applications.iter().take(CLIENTS_MAX).cloned().collect(),
            level: LEVEL,
            can_release: own.can_release(self.here),
            renewals: Some(self.here.renewals().len()),
            aliases: presence.aliases.clone(),
            lacks_wave: own.gate.eras().failure.is_some(),
            is_connecting: presence.is_connecting || own.seats.is_awaited(),
            connections: presence.connections,
            failures: own.failures(),
            ..Report::default()
        }
    }
}

/// Notices a fail-over back to this cluster, while a request to the lost one takes its time to fail.
async fn until_changed(here: &ClusterLink, route: &Route) {
    loop {
        sleep(USUAL_INTERVAL).await;
        if here.read_route().await.is_ok_and(|now| now != *route) {
            return;
        }
    }
}
