//! A gateway's part in switches.

mod arrival;
mod checks;

use std::convert::Infallible;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::ClusterConfig;
use verbatim_protocol::clock::now_ms;

use self::arrival::{check_not_left, have_arrived};
pub use self::checks::Login;
use crate::era::Era;
use crate::gate::Gate;
use crate::handover::Handover;
use crate::mutant::Mutant;
use crate::report::{Checked, Client, REPEATED_MS, REPORTS, Report};
use crate::route::Stage;
use crate::site::Site;
use crate::store::{PREFIX, entry};
use crate::{groups, lock, settlement};

/// The intervals between two looks at the route: usually, around a switch, and while clients wait.
const SLOW: Duration = Duration::from_millis(500);
const BRISK: Duration = Duration::from_millis(50);
const FAST: Duration = Duration::from_millis(15);
/// The time after which the preparation of an attempt counts as abandoned.
const PREPARING_MAX: Duration = Duration::from_secs(180);
/// The time for which a gateway waits for the other cluster at its start and at a switch.
const FIRST_LOOK_MAX: Duration = Duration::from_secs(5);
const FORGETTING_INTERVAL: Duration = Duration::from_secs(600);
/// A report is one record.
const CLIENTS_MAX: usize = 500;

#[derive(Debug)]
pub struct Participant {
    pub gate: Gate,
    /// Differs for each start.
    id: String,
    address: String,
    first: Arc<Site>,
    second: Option<Arc<Site>>,
    has_served: AtomicBool,
    presence: Mutex<Presence>,
    checked: Mutex<Option<Checked>>,
    /// The last errors in following the route, and in ending an attempt.
    failure: Mutex<Option<String>>,
    unsettled: Mutex<Option<String>>,
}

/// What only the gateway itself knows.
#[derive(Clone, Debug, Default)]
pub struct Presence {
    /// The era in which the logins have their places.
    pub era: u16,
    pub clients: Vec<Client>,
    pub logins: Vec<Login>,
    /// Its own reasons against a switch, each with the remedy.
    pub problems: Vec<String>,
}

impl Participant {
    /// Creates a closed gate for the gateway that messages call `address`. Both clusters need the topic of the gateways.
    pub fn new(address: String, first: &ClusterConfig, second: Option<&ClusterConfig>) -> Self {
        let site = |config| Arc::new(Site::new(config, PREFIX));
        let (first, second) = (site(first), second.map(site));
        let (presence, checked, failure, unsettled) = Default::default();
        let gate = Gate::new(Arc::new(Era::new(&first, 0, Handover::default())));
        Self {
            gate,
            id: Uuid::new_v4().simple().to_string(),
            address,
            first,
            second,
            has_served: AtomicBool::new(false),
            presence,
            checked,
            failure,
            unsettled,
        }
    }

    /// Returns true if the clients use the second cluster in this era.
    pub fn is_second(&self, era: &Era) -> bool {
        !Arc::ptr_eq(&era.site, &self.first)
    }

    /// Returns the cluster that the clients have left at the beginning of this era.
    pub async fn former(&self, era: &Era) -> anyhow::Result<&Site> {
        let other = if self.is_second(era) { Some(&self.first) } else { self.second.as_ref() };
        let unknown = "the gateway does not know the former cluster";
        let other = other.context(unknown)?;
        ensure!(Some(other.id().await?) == era.source.as_ref(), unknown);
        Ok(other)
    }

    pub fn describe(&self, presence: Presence) {
        *lock(&self.presence) = presence;
    }

    /// Returns the reason why clients wait, or soon will.
    pub fn failure(&self) -> Option<String> {
        lock(&self.failure).clone().or_else(|| lock(&self.unsettled).clone())
    }

    /// Returns the reasons against a switch.
    pub fn problems(&self) -> Vec<String> {
        lock(&self.checked).iter().flat_map(|checked| checked.problems.clone()).collect()
    }

    /// Follows the route from cluster to cluster.
    pub fn run(&self) -> BoxFuture<'_, Infallible> {
        Box::pin(async {
            let (mut here, Some(mut there)) = (&self.first, self.second.as_ref()) else {
                return self.serve(&self.first, None).await;
            };
            // The first cluster may have lost its route.
            _ = timeout(FIRST_LOOK_MAX, async {
                tokio::join!(here.id(), here.store.sync(), there.store.sync())
            })
            .await;
            loop {
                tokio::select! {
                    biased;
                    () = self.until_arrival(here, there) => (here, there) = (there, here),
                    never = self.serve(here, Some(there)) => return never,
                }
            }
        })
    }

    /// Tells the command that it need not wait for this gateway, which no longer serves.
    pub async fn leave(&self) -> anyhow::Result<()> {
        let era = self.gate.era();
        era.usage.flush().await?;
        era.site.store.sync().await?;
        era.site
            .store
            .write(&Vec::from_iter(era.site.store.under(&self.key()).into_keys().map(|key| (key, None))))
            .await
    }

    async fn until_arrival(&self, here: &Site, there: &Site) {
        while !have_arrived(here, there) {
            sleep(match self.gate.stage() {
                Stage::Serving | Stage::Preparing => SLOW,
                Stage::Draining | Stage::Holding => BRISK,
                _ => FAST,
            })
            .await;
            // The checks report its errors.
            _ = there.store.sync().await;
        }
    }

    async fn serve(&self, here: &Arc<Site>, there: Option<&Site>) -> Infallible {
        *lock(&self.checked) = None;
        tokio::select! {
            biased;
            never = self.keep_following(here, there) => never,
            never = self.limit_attempts(here, there) => never,
            never = self.keep_checking(here, there) => never,
            never = self.tend_eras() => never,
        }
    }

    async fn keep_following(&self, here: &Arc<Site>, there: Option<&Site>) -> Infallible {
        loop {
            let failure = self.follow(here, there).await.err().map(|error| format!("{error:#}"));
            let pause = match self.gate.stage() {
                _ if failure.is_some() => SLOW,
                Stage::Serving if self.gate.has_lease() && self.gate.era().unsettled().is_empty() => SLOW,
                Stage::Draining => FAST,
                _ => BRISK,
            };
            *lock(&self.failure) = failure;
            sleep(pause).await;
        }
    }

    /// Applies the route, reports this, and renews the lease.
    async fn follow(&self, here: &Arc<Site>, there: Option<&Site>) -> anyhow::Result<()> {
        let (begun, route) = (Instant::now(), here.read_route().await?);
        there.map_or(Ok(()), |there| check_not_left(here, there))?;
        if route.era != self.gate.era().number && route.stage != Stage::Left {
            self.gate.begin(Era { is_witnessed: self.has_served.load(Relaxed), ..Era::of(here, &route)? });
            tracing::info!(
                cluster = here.address(),
                switches = route.era,
                "the clients now use this cluster"
            );
        }
        self.gate.follow(&route);
        if route.stage == Stage::Left && there.is_some() {
            // In a normal switch, the arrival at the other cluster ends this.
            sleep(FIRST_LOOK_MAX).await;
        }
        let remedy = if there.is_some() {
            "check that the gateway can reach it"
        } else {
            "name it in --bootstrap-server or --target"
        };
        ensure!(
            route.stage != Stage::Left,
            "the clients of {} have moved to {}: {remedy}",
            here.address(),
            route.attempt.address
        );
        let (is_drained, key) = (self.gate.is_drained(), format!("{}{}", self.key(), route.step));
        // A change is noted before it counts as answered, so the command sees the uses of a drained gateway.
        self.gate.era().usage.flush().await?;
        let due = Report {
            address: self.address.clone(),
            bootstrap: here.cluster.config().bootstrap.clone(),
            era: route.era,
            step: route.step,
            is_drained,
            checked: lock(&self.checked).clone(),
            clients: lock(&self.presence).clients.iter().take(CLIENTS_MAX).cloned().collect(),
            at_ms: now_ms(),
        };
        let is_same = |stored: Report| {
            (0..REPEATED_MS).contains(&due.at_ms.saturating_sub(stored.at_ms))
                && Report { at_ms: due.at_ms, ..stored } == due
        };
        if !here.store.get(&key).is_some_and(is_same) {
            let outdated = here
                .store
                .under(&self.key())
                .into_keys()
                .filter(|other| *other != key)
                .map(|other| (other, None));
            here.store.write(&Vec::from_iter(outdated.chain([entry(key.clone(), &due)]))).await?;
        }
        // The report precedes the next step, so whoever writes that one finds it.
        if here.route()?.step == route.step {
            self.gate.renew(begun);
            self.has_served.store(true, Relaxed);
        }
        Ok(())
    }

    /// Ends each attempt that takes too long.
    async fn limit_attempts(&self, here: &Site, there: Option<&Site>) -> Infallible {
        let (mut timed, mut since) = (None, Instant::now());
        loop {
            sleep(2 * BRISK).await;
            let route = here.route().unwrap_or_default();
            let phase = Some((route.attempt.id.clone(), route.stage > Stage::Preparing));
            if phase != timed {
                (timed, since) = (phase, Instant::now());
            }
            let limit = if route.stage > Stage::Preparing {
                Duration::from_millis(route.attempt.hold_ms)
            } else {
                PREPARING_MAX
            };
            let mut failure = None;
            if since.elapsed() > limit && !Mutant::EndlessHold.is_active() {
                failure = settlement::settle(here, there, &route)
                    .await
                    .err()
                    .map(|error| format!("the cut-over has not ended: {error:#}"));
            }
            *lock(&self.unsettled) = failure;
        }
    }

    async fn tend_eras(&self) -> Infallible {
        loop {
            let era = self.gate.era();
            let tending = async {
                groups::settle_all(&era, &self.id).await;
                sleep(FORGETTING_INTERVAL).await;
                // The next round tries again.
                _ = era.site.forget_old_uses().await;
            };
            tokio::select! {
                biased;
                () = self.gate.after(era.number) => {}
                () = tending => {}
            }
        }
    }

    fn key(&self) -> String {
        format!("{REPORTS}{}/", self.id)
    }
}
