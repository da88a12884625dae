//! A gateway's part in the topic that it shares with the others, and in switches.
//!
//! Runs the tasks for that, and explains why a gateway has no lease. The tasks in this file end an attempt that exceeds its time limit,
//! notice lost records or an unsafe cleanup policy of the topic, start the move of groups, and delete outdated records.

mod arrival;
mod asking;
mod between_waves;
mod checks;
mod conversion;
mod following;
mod holds;
mod learning;
mod login;
mod outage;
mod outlook;
mod refusals;
mod registration;
mod releasing;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use self::arrival::have_arrived;
pub use self::following::ApplyRules;
use self::following::Following;
pub use self::holds::Holds;
pub use self::login::Login;
use self::outlook::Outlook;
pub use self::refusals::Refusal;
pub use self::registration::Applied;
use super::usage::Usage;
use crate::applications::Client;
use crate::cluster::link::ClusterLink;
use crate::cluster::settlement;
use crate::gateway::directory::Directory;
use crate::gateway::era::Era;
use crate::gateway::gate::Gate;
use crate::gateway::groups::{self, Seat};
use crate::gateway::spares::Spares;
use crate::ignored::Ignored as _;
use crate::mutant::Mutant;
use crate::records::failures::FailureReport;
use crate::records::handover::Handover;
use crate::records::report::{Aliases, Checked, Peer};
use crate::records::route::{Route, Stage};
use crate::timings::timings;

/// The intervals between two looks at a route: usually, around a switch, and while clients wait.
const USUAL_INTERVAL: Duration = Duration::from_millis(500);
const SWITCH_INTERVAL: Duration = Duration::from_millis(50);
const HOLD_INTERVAL: Duration = Duration::from_millis(15);
/// The time in which clusters that answer let a gateway end an attempt.
const SETTLED_WITHIN: Duration = Duration::from_secs(5);
const FORGETTING_INTERVAL: Duration = Duration::from_secs(600);
/// The interval between two looks at the topic of the gateways itself.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Participant {
    pub gate: Gate,
    pub usage: Usage,
    pub directory: Directory,
    /// Differs for each start.
    id: Uuid,
    address: String,
    first: Arc<ClusterLink>,
    second: Option<Arc<ClusterLink>>,
    has_served: AtomicBool,
    has_released: AtomicBool,
    presence: Mutex<Presence>,
    failures: Mutex<FailureReport>,
    checked: Mutex<Option<Checked>>,
    task_errors: Mutex<TaskErrors>,
    holds: Mutex<Holds>,
    outlook: Mutex<Option<Outlook>>,
    seats: Spares<Seat>,
}

/// What only the gateway itself knows.
#[derive(Clone, Debug, Default)]
pub struct Presence {
    /// The era to which `here` and `there` of the logins refer.
    pub era: u16,
    pub clients: Vec<Client>,
    pub fragile_applications: BTreeSet<String>,
    pub connections: u64,
    /// True while it opens the connections that its clients will need after a switch.
    pub is_connecting: bool,
    pub logins: Vec<Login>,
    pub aliases: Aliases,
    /// Its own reasons against a switch, each with the remedy.
    pub problems: Vec<String>,
}

/// The error of the last try of each task.
#[derive(Clone, Debug, Default)]
pub struct TaskErrors {
    /// Reading the topic, and applying it. The lease is not renewed meanwhile.
    pub failure: Option<String>,
    /// Writing the registration to the topic.
    pub unregistered: Option<String>,
    /// Ending an attempt to switch.
    pub unsettled: Option<String>,
    /// Checking the topic's cleanup policy.
    pub unsafe_topic: Option<String>,
    /// Reading the handover of a wave. Its requests wait meanwhile.
    pub unserved_wave: Option<String>,
    /// Creating or growing placeholders. The text begins with the names of the topics.
    pub placeholders: Option<String>,
}

impl Participant {
    /// Creates a closed gate for the gateway that messages call `address`. The clusters need [`ClusterLink::prepare`].
    pub fn new(address: String, first: Arc<ClusterLink>, second: Option<Arc<ClusterLink>>) -> Self {
        let gate = Gate::new(Arc::new(Era::new(&first, 0, Handover::default())));
        Self {
            gate,
            usage: Usage::new(Arc::clone(&first)),
            directory: Directory::default(),
            id: Uuid::new_v4(),
            address,
            first,
            second,
            has_served: AtomicBool::new(false),
            has_released: AtomicBool::new(false),
            presence: Mutex::default(),
            failures: Mutex::default(),
            checked: Mutex::default(),
            task_errors: Mutex::default(),
            holds: Mutex::default(),
            outlook: Mutex::default(),
            seats: Spares::default(),
        }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Returns true if the clients use the second cluster in this era.
    pub fn is_second(&self, era: &Era) -> bool {
        !Arc::ptr_eq(&era.link, &self.first)
    }

    /// Returns the cluster that the clients have left at the beginning of this era.
    pub async fn former(&self, era: &Era) -> anyhow::Result<&ClusterLink> {
        let other = if self.is_second(era) { Some(&self.first) } else { self.second.as_ref() };
        let unknown = "the gateway does not know the former cluster";
        // Producers may still repeat a write from before the switch.
        let other = other.filter(|_| !self.has_released() || era.is_recent()).context(unknown)?;
        ensure!(Some(other.id().await?) == era.source.as_ref(), unknown);
        Ok(other)
    }

    pub fn describe(&self, presence: Presence) {
        *self.presence.lock() = presence;
    }

    pub fn peers(&self) -> Vec<Peer> {
        self.gate.era().link.peers_of(&self.id.simple().to_string())
    }

    pub fn task_errors(&self) -> TaskErrors {
        TaskErrors { unserved_wave: self.gate.eras().failure.clone(), ..self.task_errors.lock().clone() }
    }

    pub fn holds(&self) -> Holds {
        self.holds.lock().clone()
    }

    /// Returns the reason why the gateway has no lease.
    pub fn obstacle(&self) -> Option<String> {
        if self.gate.has_lease() {
            return None;
        }
        let TaskErrors { failure, unregistered, .. } = self.task_errors();
        let in_switch = unregistered.filter(|_| self.gate.stage() != Stage::Serving);
        let in_switch =
            in_switch.map(|why| format!("a switch has begun, and the gateway cannot confirm it: {why}"));
        let link = Arc::clone(&self.gate.era().link);
        let waiting =
            || match link.store.content().read_at.is_some_and(|at| at.elapsed() < 4 * USUAL_INTERVAL) {
                true => "the gateway is still loading its rules".to_owned(),
                false => format!("{} has not answered a read of the topic {GATEWAYS_TOPIC}", link.address()),
            };
        Some(failure.or(in_switch).unwrap_or_else(waiting))
    }

    /// Returns the reasons against a switch.
    pub fn problems(&self) -> Vec<String> {
        self.checked.lock().iter().flat_map(|checked| checked.problems.clone()).collect()
    }

    /// Follows the route from cluster to cluster.
    pub fn run<'a>(&'a self, apply_rules: &'a mut ApplyRules<'a>) -> BoxFuture<'a, !> {
        Box::pin(async {
            let (mut here, Some(mut there)) = (&self.first, self.second.as_ref()) else {
                self.serve(&self.first, None, apply_rules).await
            };
            loop {
                tokio::select! {
                    biased;
                    () = self.until_arrival(here, there) => std::mem::swap(&mut here, &mut there),
                    () = self.until_released(here) => break,
                    never = self.serve(here, Some(there), apply_rules) => return never,
                }
            }
            self.serve(here, None, apply_rules).await
        })
    }

    /// Brings the copy of the rules at the other cluster up to date. Skips a silent former cluster, which may be gone
    /// for good.
    pub async fn copy_rules(&self) -> anyhow::Result<()> {
        let Some(second) = self.second.as_ref().filter(|_| self.gate.has_lease()) else { return Ok(()) };
        match self.is_second(&self.gate.era()) {
            false => self.first.copy_rules_to(second).await,
            true if self.first.answers() => second.copy_rules_to(&self.first).await,
            true => Ok(()),
        }
    }

    async fn until_arrival(&self, here: &ClusterLink, there: &ClusterLink) {
        while !have_arrived(here, there) {
            let eras = self.gate.eras();
            // The groups of a wave record their progress at its own cluster.
            let is_awaited = eras.away.is_some() && (eras.failure.is_some() || eras.are_settling());
            sleep(match self.gate.stage() {
                Stage::Serving if !is_awaited => USUAL_INTERVAL,
                Stage::Serving | Stage::Preparing | Stage::Draining | Stage::Holding => SWITCH_INTERVAL,
                _ => HOLD_INTERVAL,
            })
            .await;
            // `keep_checking` reports the errors of that cluster.
            if there.store.sync_in(self.gate.stage().pace()).await.is_ok()
                && self.gate.eras().failure.is_some()
            {
                self.gate.wants_read.notify_one();
            }
        }
    }

    async fn serve(
        &self,
        here: &Arc<ClusterLink>,
        other: Option<&Arc<ClusterLink>>,
        apply_rules: &mut ApplyRules<'_>,
    ) -> ! {
        let there = other.map(AsRef::as_ref);
        *self.checked.lock() = None;
        *self.task_errors.lock() = TaskErrors::default();
        let (due, registrations) = watch::channel(None);
        let following =
            Following { own: self, here, there: other, apply_rules, due, unregistered_since: None };
        tokio::select! {
            biased;
            never = following.run() => never,
            never = self.keep_registering(here, registrations) => never,
            never = self.limit_attempts(here, there) => never,
            never = self.keep_checking(here, there) => never,
            never = self.keep_watching(here) => never,
            never = self.keep_connecting(there) => never,
            never = self.keep_seating(here, there) => never,
            never = self.keep_guarding(here, there) => never,
            never = self.keep_learning_ends() => never,
            never = self.keep_completing_placeholders() => never,
            never = self.keep_saving_commits() => never,
            never = self.follow_up_switches() => never,
        }
    }

    /// Follows the leader of the topic, and notices if someone deletes its records or lets them expire.
    async fn keep_watching(&self, here: &ClusterLink) -> ! {
        loop {
            sleep(WATCH_INTERVAL).await;
            here.store.find_leader().await;
            // A failed read is reported anyway.
            if here
                .record_loss()
                .await
                .ignored("it is unknown whether the gateways' topic has lost records")
                .is_some()
                && let Ok(defect) = here.store.defect().await
            {
                self.task_errors.lock().unsafe_topic = defect;
            }
        }
    }

    /// Keeps the connection open over which the gateway registers at the target while its clients wait.
    async fn keep_connecting(&self, there: Option<&ClusterLink>) -> ! {
        loop {
            sleep(USUAL_INTERVAL).await;
            if let Some(there) = there.filter(|_| self.gate.stage() == Stage::Preparing) {
                there.store.connect_for_writes().await;
            }
        }
    }

    /// Opens the connections of stand-ins before each hold.
    async fn keep_seating(&self, here: &ClusterLink, there: Option<&ClusterLink>) -> ! {
        let Some(there) = there else { std::future::pending().await };
        loop {
            // The command reports a cluster that does not describe its groups.
            let seats = || {
                Box::pin(async {
                    Seat::of_attempt(here, there)
                        .await
                        .ignored("the connections for moving groups are not opened before the hold")
                        .unwrap_or_default()
                }) as BoxFuture<'_, _>
            };
            self.seats.provide(&self.gate, seats).await;
        }
    }

    /// Ends each attempt that takes too long.
    async fn limit_attempts(&self, here: &ClusterLink, there: Option<&ClusterLink>) -> ! {
        let mut timed = None;
        let mut since = Instant::now();
        let mut is_logged = false;
        loop {
            sleep(2 * SWITCH_INTERVAL).await;
            let route = here.route().unwrap_or_default();
            // A command that waits for transactions keeps taking steps.
            let phase =
                Some((route.attempt.id.clone(), (route.stage <= Stage::Preparing).then_some(route.step)));
            if phase != timed {
                timed = phase;
                is_logged = false;
                since = Instant::now();
            }
            let limit = if route.stage > Stage::Preparing {
                Duration::from_millis(route.attempt.hold_ms)
            } else {
                timings().preparing_max
            };
            let mut failure = None;
            if since.elapsed() > limit && !Mutant::EndlessHold.is_active() {
                if !std::mem::replace(&mut is_logged, true) {
                    log_expiry(&route, limit);
                }
                let settled = tokio::select! {
                    biased;
                    settled = settlement::settle(here, there, &route) => settled,
                    () = self.until_replaced(here, &route) => Ok(()),
                };
                failure = settled.err().map(|error| format!("the cut-over has not ended: {error:#}"));
            }
            self.task_errors.lock().unsettled = failure;
        }
    }

    /// Reports an attempt that does not end, because requests to a frozen cluster can take minutes to fail.
    async fn until_replaced(&self, here: &ClusterLink, route: &Route) {
        let cluster =
            if route.stage == Stage::Promoting { route.attempt.address.clone() } else { here.address() };
        loop {
            sleep(SETTLED_WITHIN).await;
            if here.route().is_ok_and(|now| now.step != route.step) {
                return;
            }
            let late = || format!("the cut-over has not ended: {cluster} does not answer");
            self.task_errors.lock().unsettled.get_or_insert_with(late);
        }
    }

    /// Moves the groups after each switch, and then keeps deleting what is outdated.
    async fn follow_up_switches(&self) -> ! {
        loop {
            let eras = self.gate.eras();
            let id = self.id.simple().to_string();
            let era = &eras.rest;
            let work = async {
                join_all(Vec::from_iter(eras.all().map(|era| groups::settle_all(era, &id, &self.seats))))
                    .await;
                sleep(FORGETTING_INTERVAL).await;
                eras.all().for_each(|era| era.ends.forget_old());
                // The next round tries again.
                era.link.forget_old_uses().await.ignored("old uses are not deleted yet");
                if let Some(source) = &era.source {
                    let outdated = [era.link.without_standby(source), era.link.without_last_reports(source)];
                    era.link
                        .store
                        .write(&outdated.concat())
                        .await
                        .ignored("the records about the former cluster are not deleted yet");
                }
            };
            tokio::select! {
                biased;
                () = self.gate.after_change(&eras) => {}
                () = work => {}
                never = self.keep_listing(era) => return never,
            }
        }
    }

    async fn keep_listing(&self, era: &Era) -> ! {
        loop {
            sleep(WATCH_INTERVAL).await;
            if era.number > 0
                && let Ok(former) = self.former(era).await
            {
                // Without that cluster, the last list stays.
                era.stayed
                    .refresh(&era.link, former)
                    .await
                    .ignored("the list of the topics at the former cluster may be outdated");
            }
            sleep(timings().listing_interval).await;
        }
    }
}

fn log_expiry(route: &Route, limit: Duration) {
    let attempt = route.attempt.id.as_str();
    match route.stage {
        Stage::Serving | Stage::Left => {}
        // A command that waits long for its copies begins another one.
        Stage::Preparing => tracing::info!(
            attempt,
            ?limit,
            "a preparation has taken no step for long, so the gateway ends it"
        ),
        _ => {
            tracing::warn!(attempt, ?limit, "an attempt has exceeded its time limit, so the gateway ends it")
        }
    }
}
