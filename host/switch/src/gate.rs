//! Decides when a gateway may forward a request, and to which cluster.
//!
//! It does so only for the time of a lease after it has found its rules and its route to be current, and itself registered with both. A command
//! waits for each registered gateway, or for this time.
//!
//! A gateway that cannot register has a provisional lease instead, which needs only reads. No deployment waits for it, so it reads
//! again before each write. A switch waits for its time after its first step, from which on such a lease is not renewed.

mod in_flight;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use self::in_flight::{InFlight, Ticket};
use crate::era::Era;
use crate::eras::Eras;
use crate::lock;
use crate::mutant::Mutant;
use crate::party::Party;
use crate::route::{Route, Stage};
use crate::split::Split;
use crate::successors::Successors;
use crate::timings::timings;

/// The interval at which a delayed request finds out whether another one has begun its transaction.
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct Gate {
    state: watch::Sender<State>,
    /// Asks for the next read of the topic before its time.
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
    /// The applications that the last attempt holds, and the topics that no other one may change meanwhile.
    party: Party,
    topics: BTreeSet<String>,
    /// The beginnings of the last reads that have given each kind of lease.
    registered: Option<Instant>,
    provisional: Option<Instant>,
    /// Counts the leases that did not follow another one without a break.
    lease: u64,
    in_flight: InFlight,
}

/// What a request does to the cluster.
#[derive(Clone, Copy, Debug)]
pub enum Effect<'a> {
    Reads,
    /// Writes records to these topics.
    Writes(&'a [&'a str]),
    /// Changes the configs or partitions of topics, or deletes them or their records.
    ChangesTopics,
    /// Changes anything else, such as a group.
    Changes,
}

/// The permission to forward one request. A switch waits until the pass of each change is dropped.
#[derive(Clone, Debug)]
pub struct Pass {
    pub era: Arc<Era>,
    /// It exists while the applications use both clusters.
    pub split: Option<Arc<Split>>,
    pub application: Arc<str>,
    stage: Stage,
    lease: u64,
    _in_flight: Option<Ticket>,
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

    /// Returns the stage as a request feels it.
    fn stage_for(&self, application: &str, effect: Effect<'_>) -> Stage {
        let is_held = self.party.has(application)
            || match effect {
                _ if Mutant::UnheldStranger.is_active() => false,
                Effect::Writes(topics) => topics.iter().any(|topic| self.topics.contains(*topic)),
                Effect::ChangesTopics => !self.topics.is_empty(),
                Effect::Reads | Effect::Changes => false,
            };
        if is_held { self.stage } else { Stage::Serving }
    }

    fn pass(&self, application: &Arc<str>, effect: Effect<'_>) -> Option<Pass> {
        let stage = self.stage_for(application, effect);
        let era = self.eras.of(application).filter(|_| stage < Stage::Holding && self.has_lease())?;
        let ticket = match effect {
            Effect::Reads => None,
            Effect::Changes => Some(self.in_flight.add(application, false)),
            Effect::Writes(_) | Effect::ChangesTopics => Some(self.in_flight.add(application, true)),
        };
        Some(Pass {
            era: Arc::clone(era),
            split: self.eras.split.clone(),
            application: Arc::clone(application),
            stage,
            lease: self.lease,
            _in_flight: ticket,
        })
    }
}

impl Gate {
    pub(crate) fn new(era: Arc<Era>) -> Self {
        let (step, stage, party, topics, registered, provisional, lease, in_flight) = Default::default();
        let eras = Arc::new(Eras::new(era));
        let state = State { eras, step, stage, party, topics, registered, provisional, lease, in_flight };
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
    pub async fn enter(&self, application: &Arc<str>, effect: Effect<'_>) -> Pass {
        let mut states = self.state.subscribe();
        loop {
            if let Some(pass) = states.borrow_and_update().pass(application, effect) {
                return pass;
            }
            // The gate has the sender.
            _ = states.changed().await;
        }
    }

    /// Does the same for a request that may begin a transaction. Only the coordinator knows if it does: producers use several gateways.
    pub async fn enter_transaction(
        &self,
        application: &Arc<str>,
        effect: Effect<'_>,
        transactional_id: &str,
    ) -> Pass {
        let arrived = Instant::now();
        loop {
            let pass = self.enter(application, effect).await;
            let stage = pass.stage;
            let waits = stage == Stage::Draining
                || stage == Stage::Preparing
                    && arrived.elapsed() < lock(&self.successors).delay(transactional_id);
            if !waits || Box::pin(pass.era.site.is_ongoing(transactional_id)).await {
                lock(&self.successors).admit(transactional_id);
                return pass;
            }
            drop(pass);
            _ = timeout(DRAIN_INTERVAL, self.state.subscribe().wait_for(|state| state.stage != stage)).await;
        }
    }

    /// Returns false if the command may have gone on without this gateway. Neither the request nor its response may pass then.
    pub fn honors(&self, pass: &Pass) -> bool {
        let state = self.state.borrow();
        let is_same_era = state.eras.number_of(&pass.application) == pass.era.number;
        is_same_era && state.lease == pass.lease && state.has_lease() || Mutant::IgnoredLease.is_active()
    }

    pub fn eras(&self) -> Arc<Eras> {
        Arc::clone(&self.state.borrow().eras)
    }

    /// Returns the era of the applications that are in no cohort. Its cluster has the route and the rules.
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

    /// Waits until an application has left this era.
    pub async fn after(&self, application: &str, era: u16) {
        _ = self.state.subscribe().wait_for(|state| state.eras.number_of(application) != era).await;
    }

    pub(crate) async fn after_change(&self, eras: &Arc<Eras>) {
        _ = self.state.subscribe().wait_for(|state| !Arc::ptr_eq(&state.eras, eras)).await;
    }

    /// Begins the eras after a switch. The lease goes on only for the sake of applications that have not switched.
    pub(crate) fn begin(&self, eras: Eras) {
        self.state.send_modify(|state| {
            if !state.eras.overlap(&eras) {
                (state.registered, state.provisional) = (None, None);
            }
            state.eras = Arc::new(eras);
        });
    }

    pub(crate) fn follow(&self, route: &Route) {
        self.state.send_if_modified(|state| {
            let is_new = (state.step, state.stage) != (route.step, route.stage);
            if is_new {
                lock(&self.successors).follow(route);
                state.in_flight.begin_step();
                (state.step, state.stage) = (route.step, route.stage);
                (state.party, state.topics) = (route.attempt.party.clone(), route.attempt.topics.clone());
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
        let State { in_flight, party, topics, .. } = &*self.state.borrow();
        let matters =
            |application: &str, of_topics| party.has(application) || of_topics && !topics.is_empty();
        !in_flight.has_earlier(matters) || Mutant::AlwaysDrained.is_active()
    }
}

/// Lets work take each of its steps only if it is still allowed, however long the process was paused before.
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
    use crate::handover::Handover;
    use crate::site::Site;

    fn gate() -> Gate {
        let site = Arc::new(Site::new(&ClusterConfig::new(["127.0.0.1:1"])));
        Gate::new(Arc::new(Era::new(&site, 0, Handover::default())))
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_under_a_provisional_lease_needs_a_later_read() {
        let (gate, earlier, moment) = (gate(), Instant::now(), Duration::from_millis(10));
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

    #[tokio::test(start_paused = true)]
    async fn a_wave_holds_and_awaits_only_its_applications_and_its_topics() {
        let (gate, [shop, mail]) = (gate(), ["shop", "mail"].map(Arc::<str>::from));
        gate.renew(Renewal::Registered(Instant::now()));
        let _join = gate.enter(&mail, Effect::Changes).await;
        let earlier =
            [gate.enter(&shop, Effect::Changes).await, gate.enter(&mail, Effect::Writes(&["x"])).await];
        let mut route = Route { step: 1, stage: Stage::Holding, ..Route::default() };
        (route.attempt.party, route.attempt.topics) =
            (Party::Only(["shop".to_owned()].into()), ["orders".to_owned()].into());
        gate.follow(&route);
        for pass in earlier {
            assert!(!gate.is_drained());
            drop(pass);
        }
        assert!(gate.is_drained());
        for (application, effect, passes) in [
            (&shop, Effect::Reads, false),
            (&mail, Effect::Writes(&["letters", "orders"]), false),
            (&mail, Effect::ChangesTopics, false),
            (&mail, Effect::Writes(&["letters"]), true),
            (&mail, Effect::Changes, true),
        ] {
            let entered = timeout(Duration::from_millis(1), gate.enter(application, effect)).await;
            assert_eq!(entered.is_ok(), passes, "{application} {effect:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_pass_ends_with_a_break_of_the_lease() {
        let gate = gate();
        gate.renew(Renewal::Registered(Instant::now()));
        let pass = gate.enter(&"shop".into(), Effect::Changes).await;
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
