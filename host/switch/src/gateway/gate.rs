//! Decides when a gateway may forward a request, and to which cluster. A switch holds the requests for all that moves, and delays new
//! transactions before that. `host/gateway/src/connection/forwarding/at_gate.rs` limits the wait.
//!
//! A gateway forwards only while it has a lease. Each read of the topic renews the lease if it shows that the gateway's
//! rules and route are current and registered. A command waits until each registered gateway confirms a change, or its
//! lease expires.
//!
//! A gateway that cannot register gets a short provisional lease, which needs only reads. Deployments do not wait for
//! such a gateway, so it reads the topic again before each write. The first step of a switch stops the renewal of
//! provisional leases, and the command waits until they have expired.

mod in_flight;

use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use self::in_flight::{InFlight, Ticket};
use crate::gateway::era::Era;
use crate::gateway::eras::Eras;
use crate::gateway::successors::Successors;
use crate::mutant::Mutant;
use crate::records::moving_set::{Location, MovingSet};
use crate::records::route::{Route, Stage};
use crate::records::usage::Resource;
use crate::timings::timings;

/// The interval at which a delayed request finds out whether another one has begun its transaction.
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct Gate {
    state: watch::Sender<State>,
    /// Wakes the reader of the gateways' topic early.
    pub(crate) wants_read: Notify,
    successors: Mutex<Successors>,
}

/// The result of a read that began at this time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Renewal {
    Registered(Instant),
    Provisional(Instant),
}

#[derive(Debug)]
struct State {
    eras: Arc<Eras>,
    step: u64,
    stage: Stage,
    /// What the latest attempt moves.
    moving_set: MovingSet,
    /// The beginnings of the last reads that have given each kind of lease.
    registered: Option<Instant>,
    provisional: Option<Instant>,
    /// Rises whenever a lease begins after a time without one, which invalidates earlier passes.
    lease: u64,
    in_flight: InFlight,
}

/// What a request does to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Asks for leaders or coordinators. Clients cope with an outdated answer, so no wave holds it.
    Locates,
    Reads,
    Changes,
}

/// What the gate knows of a request.
#[derive(Debug)]
pub struct Subject {
    pub application: Arc<str>,
    pub effect: Effect,
    /// Its topics, groups and transactional ids.
    pub names: Vec<(Resource, String)>,
}

/// The permission to forward one request. A switch waits until all passes with [`Effect::Changes`] for moving names are
/// dropped.
#[derive(Clone, Debug)]
pub struct Pass {
    pub eras: Arc<Eras>,
    pub subject: Arc<Subject>,
    pub admitted: Instant,
    stage: Stage,
    lease: u64,
    _in_flight: Option<Ticket>,
}

impl Subject {
    /// Returns the era of each name.
    pub fn eras<'a>(&'a self, eras: &'a Eras) -> impl Iterator<Item = &'a Arc<Era>> {
        self.names.iter().map(|(resource, name)| eras.of(*resource, name))
    }

    /// Returns true if a switch between these two states has moved anything that the request names.
    pub fn has_moved(&self, before: &Arc<Eras>, after: &Arc<Eras>) -> bool {
        let number = |era: &Arc<Era>| era.number;
        !Arc::ptr_eq(before, after)
            && (!before.overlap(after) || self.eras(before).map(number).ne(self.eras(after).map(number)))
    }
}

impl Pass {
    /// Returns true while a switch is prepared that will hold such requests.
    pub fn awaits_switch(&self) -> bool {
        self.stage == Stage::Preparing
    }
}

impl State {
    fn registered_left(&self) -> Duration {
        self.registered.map_or(Duration::ZERO, |from| timings().lease.saturating_sub(from.elapsed()))
    }

    fn left(&self) -> Duration {
        let provisional =
            self.provisional.map(|from| timings().provisional_lease.saturating_sub(from.elapsed()));
        self.registered_left().max(provisional.unwrap_or_default())
    }

    fn has_lease(&self) -> bool {
        !self.left().is_zero()
    }

    /// Returns true if the latest attempt holds this request. Unclaimed names are held too, because other gateways
    /// could claim them after the switch.
    fn holds(&self, Subject { application, effect, names }: &Subject) -> bool {
        let moving_set = &self.moving_set;
        let eras = &self.eras;
        let is_held = |(resource, name): &(Resource, String)| {
            *resource == Resource::TransactionalId && moving_set.has(application)
                || !eras.is_known(*resource, name)
                || eras.rest.link.is_taken(moving_set, (*resource, name), eras.owner(*resource, name))
        };
        match effect {
            _ if !moving_set.is_by_owner() => true,
            _ if Mutant::UnheldStranger.is_active() => moving_set.has(application),
            Effect::Locates => false,
            Effect::Changes if names.is_empty() => moving_set.moves_route(),
            Effect::Reads | Effect::Changes => names.iter().any(is_held),
        }
    }

    fn pass(&self, subject: &Arc<Subject>) -> Option<Pass> {
        let stage =
            if self.stage != Stage::Serving && self.holds(subject) { self.stage } else { Stage::Serving };
        let unread = &self.eras.unread;
        let lacks_era = !unread.is_empty()
            && subject.effect != Effect::Locates
            && subject.eras(&self.eras).any(|era| unread.contains(&era.number));
        (stage < Stage::Holding && self.has_lease() && !lacks_era).then(|| Pass {
            eras: Arc::clone(&self.eras),
            subject: Arc::clone(subject),
            admitted: Instant::now(),
            stage,
            lease: self.lease,
            _in_flight: (subject.effect == Effect::Changes).then(|| self.in_flight.add(subject)),
        })
    }
}

impl Gate {
    pub(crate) fn new(era: Arc<Era>) -> Self {
        let state = State {
            eras: Arc::new(Eras::new(era)),
            step: 0,
            stage: Stage::Serving,
            moving_set: MovingSet::default(),
            registered: None,
            provisional: None,
            lease: 0,
            in_flight: InFlight::default(),
        };
        Self { state: watch::Sender::new(state), wants_read: Notify::new(), successors: Mutex::default() }
    }

    /// Waits until the rules in force include each deployment that has succeeded before this call.
    pub async fn until_current(&self) {
        if self.state.borrow().registered_left().is_zero() {
            let asked = Some(Instant::now());
            self.wants_read.notify_one();
            let is_current = |state: &State| !state.registered_left().is_zero() || state.provisional >= asked;
            _ = self.state.subscribe().wait_for(is_current).await;
        }
    }

    /// Waits until a request may be forwarded. Reads wait too, because the client may have seen later offsets through another gateway.
    pub async fn enter(&self, subject: &Arc<Subject>) -> Pass {
        let mut states = self.state.subscribe();
        loop {
            if let Some(pass) = states.borrow_and_update().pass(subject) {
                return pass;
            }
            // This cannot fail, because `self` owns the sender.
            _ = states.changed().await;
        }
    }

    /// Works like [`Self::enter`], but also delays the start of a transaction before a hold. Asks the coordinator
    /// whether one is open, because a producer may use several gateways.
    pub async fn enter_transaction(&self, subject: &Arc<Subject>, transactional_id: &str) -> Pass {
        let arrived = Instant::now();
        loop {
            let pass = self.enter(subject).await;
            let stage = pass.stage;
            let waits = stage == Stage::Draining
                || stage == Stage::Preparing
                    && arrived.elapsed() < self.successors.lock().delay(transactional_id);
            if !waits
                || Box::pin(
                    pass.eras
                        .of(Resource::TransactionalId, transactional_id)
                        .link
                        .is_ongoing(transactional_id),
                )
                .await
            {
                self.successors.lock().admit(transactional_id);
                return pass;
            }
            drop(pass);
            _ = timeout(DRAIN_INTERVAL, self.state.subscribe().wait_for(|state| state.stage != stage)).await;
        }
    }

    /// Returns false if the command may have gone on without this gateway. Neither the request nor its response may pass then.
    pub fn honors(&self, pass: &Pass) -> bool {
        let state = self.state.borrow();
        let is_same_era = !pass.subject.has_moved(&pass.eras, &state.eras);
        is_same_era && state.lease == pass.lease && state.has_lease() || Mutant::IgnoredLease.is_active()
    }

    pub fn eras(&self) -> Arc<Eras> {
        Arc::clone(&self.state.borrow().eras)
    }

    /// Returns the era of all that is in no moved set. Its cluster has the route and the rules.
    pub fn era(&self) -> Arc<Era> {
        Arc::clone(&self.state.borrow().eras.rest)
    }

    pub fn stage(&self) -> Stage {
        self.state.borrow().stage
    }

    pub fn has_lease(&self) -> bool {
        self.state.borrow().has_lease()
    }

    /// Returns the time for which requests pass without a further read.
    pub fn lease_left(&self) -> Duration {
        self.state.borrow().left()
    }

    /// Waits until a switch has moved anything that the request names.
    pub async fn after(&self, pass: &Pass) {
        _ = self.state.subscribe().wait_for(|state| pass.subject.has_moved(&pass.eras, &state.eras)).await;
    }

    /// Returns where the cluster is now that lacks the route after the present attempt, if clients use both clusters now
    /// or then.
    pub fn next_away(&self) -> Option<Location> {
        let state = self.state.borrow();
        let is_expected = state.stage != Stage::Serving && state.moving_set.is_by_owner();
        let loses_route = state.eras.away.is_none() && state.moving_set.moves_route();
        let location = if loses_route { Location::Home } else { Location::Away };
        (state.eras.away.is_some() || is_expected).then_some(location)
    }

    pub(crate) async fn until_preparing(&self, is_preparing: bool) {
        _ = self.state.subscribe().wait_for(|state| (state.stage == Stage::Preparing) == is_preparing).await;
    }

    pub async fn after_change(&self, eras: &Arc<Eras>) {
        _ = self.state.subscribe().wait_for(|state| !Arc::ptr_eq(&state.eras, eras)).await;
    }

    /// Installs the eras after a switch. The lease ends, unless some names have kept their era.
    pub(crate) fn begin(&self, eras: Eras) {
        self.state.send_modify(|state| {
            if !state.eras.overlap(&eras) {
                state.registered = None;
                state.provisional = None;
            }
            state.eras = Arc::new(eras);
        });
    }

    pub(crate) fn follow(&self, route: &Route) {
        self.state.send_if_modified(|state| {
            let is_new = (state.step, state.stage) != (route.step, route.stage);
            if is_new {
                self.successors.lock().follow(route);
                state.in_flight.begin_step();
                state.step = route.step;
                state.stage = route.stage;
                state.moving_set = route.attempt.moving_set.clone();
            }
            is_new
        });
    }

    pub(crate) fn renew(&self, renewal: Renewal) {
        self.state.send_if_modified(|state| {
            let is_awaited = state.registered_left().is_zero();
            state.lease += u64::from(!state.has_lease());
            match renewal {
                Renewal::Registered(from) => state.registered = Some(from),
                Renewal::Provisional(from) => state.provisional = Some(from),
            }
            is_awaited
        });
    }

    /// Ends the lease at once.
    pub(crate) fn close(&self) {
        self.state.send_modify(|state| (state.registered, state.provisional) = (None, None));
    }

    pub(crate) fn is_drained(&self) -> bool {
        let state = self.state.borrow();
        !state.in_flight.has_earlier(|subject| state.holds(subject)) || Mutant::AlwaysDrained.is_active()
    }
}

/// Polls `work` only while `is_allowed` is true, and otherwise returns `None`. The check precedes each poll, so it also
/// covers a paused process.
pub async fn only_while<T>(is_allowed: impl Fn() -> bool, work: impl Future<Output = T>) -> Option<T> {
    let mut work = std::pin::pin!(work);
    std::future::poll_fn(
        |context| if is_allowed() { work.as_mut().poll(context).map(Some) } else { Poll::Ready(None) },
    )
    .await
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;
    use verbatim_client::cluster::ClusterConfig;

    use super::*;
    use crate::cluster::link::ClusterLink;
    use crate::records::handover::Handover;
    use crate::records::moving_set::Share;

    fn gate() -> Gate {
        let link = Arc::new(ClusterLink::new(&ClusterConfig::new(["127.0.0.1:1"])));
        Gate::new(Arc::new(Era::new(&link, 0, Handover::default())))
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_under_a_provisional_lease_needs_a_later_read() {
        let gate = gate();
        let earlier = Instant::now();
        let moment = Duration::from_millis(10);
        gate.renew(Renewal::Provisional(earlier));
        advance(moment).await;
        let mut write = std::pin::pin!(gate.until_current());
        assert!(timeout(moment, &mut write).await.is_err() && gate.has_lease());
        assert!(timeout(moment, gate.wants_read.notified()).await.is_ok());
        gate.renew(Renewal::Provisional(earlier));
        assert!(timeout(moment, &mut write).await.is_err());
        gate.renew(Renewal::Provisional(Instant::now()));
        assert!(timeout(moment, &mut write).await.is_ok());
        gate.renew(Renewal::Registered(earlier));
        assert!(timeout(moment, gate.until_current()).await.is_ok());
    }

    fn subject(effect: Effect, topics: &[&str]) -> Arc<Subject> {
        let names = topics.iter().map(|topic| (Resource::Topic, (*topic).to_owned())).collect();
        Arc::new(Subject { application: "shop".into(), effect, names })
    }

    #[tokio::test(start_paused = true)]
    async fn a_wave_holds_and_awaits_only_its_names_and_new_ones() {
        let gate = gate();
        let mut eras = Eras::new(gate.era());
        eras.placement.division.get_or_insert_default().home =
            ["orders", "letters"].map(str::to_owned).into();
        gate.begin(eras);
        gate.renew(Renewal::Registered(Instant::now()));
        let _other = gate.enter(&subject(Effect::Changes, &["letters"])).await;
        let earlier = gate.enter(&subject(Effect::Changes, &["orders"])).await;
        let mut route = Route { step: 1, stage: Stage::Holding, ..Route::default() };
        route.attempt.moving_set =
            MovingSet::Wave(Share { topics: ["orders".to_owned()].into(), ..Share::default() });
        gate.follow(&route);
        assert!(!gate.is_drained());
        drop(earlier);
        assert!(gate.is_drained());
        for (subject, passes) in [
            (subject(Effect::Reads, &["orders"]), false),
            (subject(Effect::Changes, &["letters", "orders"]), false),
            (subject(Effect::Changes, &["new"]), false),
            (subject(Effect::Changes, &["letters"]), true),
            (subject(Effect::Changes, &[]), true),
            (subject(Effect::Locates, &["orders"]), true),
        ] {
            assert_eq!(
                timeout(Duration::from_millis(1), gate.enter(&subject)).await.is_ok(),
                passes,
                "{subject:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_ends_with_a_break_of_the_lease() {
        let gate = gate();
        gate.renew(Renewal::Registered(Instant::now()));
        let pass = gate.enter(&subject(Effect::Changes, &[])).await;
        advance(timings().lease - timings().provisional_lease / 2).await;
        gate.renew(Renewal::Provisional(Instant::now()));
        advance(timings().provisional_lease / 3 * 2).await;
        assert!(gate.honors(&pass));
        advance(timings().provisional_lease / 3).await;
        assert!(!gate.honors(&pass));
        gate.renew(Renewal::Registered(Instant::now()));
        assert!(gate.has_lease() && !gate.honors(&pass));
    }
}
