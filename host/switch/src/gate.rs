//! Decides when a gateway may forward a request, and to which cluster.
//!
//! It does so only for [`LEASE`] after it has found its rules and its route to be current, and itself registered with both. A command
//! waits for each registered gateway, or for this time.
//!
//! A gateway that cannot register has a provisional lease instead, which needs only reads. No deployment waits for it, so it reads
//! again before each write. A switch waits for [`PROVISIONAL`] after its first step, from which on such a lease is not renewed.

use std::sync::{Arc, Mutex, Weak};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::era::Era;
use crate::lock;
use crate::mutant::Mutant;
use crate::route::{Route, Stage};
use crate::successors::Successors;

/// Longer than the election of a new leader for the topic of the gateways.
pub const LEASE: Duration = Duration::from_secs(30);
pub(crate) const PROVISIONAL: Duration = Duration::from_secs(3);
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
    era: Arc<Era>,
    step: u64,
    stage: Stage,
    /// The beginnings of the last reads that have given each kind of lease.
    registered: Option<Instant>,
    provisional: Option<Instant>,
    /// Counts the leases that did not follow another one without a break.
    lease: u64,
    /// Shared by the changes in flight that began in this step, and by those of earlier ones.
    in_flight: Arc<()>,
    earlier: Vec<Weak<()>>,
}

/// The permission to forward one request. The command waits until that for a change is dropped.
#[derive(Clone, Debug)]
pub struct Pass {
    pub era: Arc<Era>,
    stage: Stage,
    lease: u64,
    _in_flight: Option<Arc<()>>,
}

impl State {
    fn registered_left(&self) -> Duration {
        self.registered.map_or(Duration::ZERO, |from| LEASE.saturating_sub(from.elapsed()))
    }

    fn left(&self) -> Duration {
        let provisional = self.provisional.map(|from| PROVISIONAL.saturating_sub(from.elapsed()));
        self.registered_left().max(provisional.unwrap_or_default())
    }

    fn has_lease(&self) -> bool {
        !self.left().is_zero()
    }

    fn pass(&self, changes: bool) -> Pass {
        Pass {
            era: Arc::clone(&self.era),
            stage: self.stage,
            lease: self.lease,
            _in_flight: changes.then(|| Arc::clone(&self.in_flight)),
        }
    }
}

impl Gate {
    pub(crate) fn new(era: Arc<Era>) -> Self {
        let (step, stage, registered, provisional, lease, in_flight, earlier) = Default::default();
        let state = State { era, step, stage, registered, provisional, lease, in_flight, earlier };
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
    pub async fn enter(&self, changes: bool) -> Pass {
        let mut states = self.state.subscribe();
        loop {
            if let Ok(state) =
                states.wait_for(|state| state.stage < Stage::Holding && state.has_lease()).await
            {
                return state.pass(changes);
            }
        }
    }

    /// Does the same for a request that may begin a transaction. Only the coordinator knows if it does: producers use several gateways.
    pub async fn enter_transaction(&self, transactional_id: &str) -> Pass {
        let arrived = Instant::now();
        loop {
            let pass = self.enter(true).await;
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
        state.lease == pass.lease && state.has_lease() || Mutant::IgnoredLease.is_active()
    }

    pub fn era(&self) -> Arc<Era> {
        Arc::clone(&self.state.borrow().era)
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

    /// Waits for the end of an era.
    pub async fn after(&self, era: u16) {
        _ = self.state.subscribe().wait_for(|state| state.era.number != era).await;
    }

    pub(crate) fn begin(&self, era: Era) {
        self.state.send_modify(|state| {
            (state.era, state.registered, state.provisional) = (Arc::new(era), None, None)
        });
    }

    pub(crate) fn follow(&self, route: &Route) {
        self.state.send_if_modified(|state| {
            let is_new = (state.step, state.stage) != (route.step, route.stage);
            state.era.usage.renew_below(if route.stage == Stage::Serving { 0 } else { route.attempt.since });
            if is_new {
                lock(&self.successors).follow(route);
                state.earlier.retain(|changes| changes.strong_count() > 0);
                state.earlier.push(Arc::downgrade(&std::mem::take(&mut state.in_flight)));
                (state.step, state.stage) = (route.step, route.stage);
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
        self.state.borrow().earlier.iter().all(|changes| changes.strong_count() == 0)
            || Mutant::AlwaysDrained.is_active()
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
    async fn a_pass_ends_with_a_break_of_the_lease() {
        let gate = gate();
        gate.renew(Renewal::Registered(Instant::now()));
        let pass = gate.enter(true).await;
        advance(LEASE - PROVISIONAL / 2).await;
        gate.renew(Renewal::Provisional(Instant::now()));
        advance(PROVISIONAL / 3 * 2).await;
        assert!(gate.honors(&pass));
        advance(PROVISIONAL / 3).await;
        assert!(!gate.honors(&pass));
        gate.renew(Renewal::Registered(Instant::now()));
        assert!(gate.has_lease() && !gate.honors(&pass));
    }
}
