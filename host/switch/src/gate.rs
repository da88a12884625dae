//! Decides when a gateway may forward a request, and to which cluster.
//!
//! It does so only for [`LEASE`] after it has found its route to be current. The command waits for each gateway, or for this time.

use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::era::Era;
use crate::mutant::Mutant;
use crate::route::{Route, Stage};

/// Longer than the election of a new leader for the topic of the gateways.
pub(crate) const LEASE: Duration = Duration::from_secs(30);
/// The interval at which a delayed request finds out whether another one has begun its transaction.
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub struct Gate(watch::Sender<State>);

#[derive(Debug)]
struct State {
    era: Arc<Era>,
    step: u64,
    stage: Stage,
    lease_end: Option<Instant>,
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
    fn has_lease(&self) -> bool {
        self.lease_end.is_some_and(|end| Instant::now() < end)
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
        let (step, stage, lease_end, lease, in_flight, earlier) = Default::default();
        Self(watch::Sender::new(State { era, step, stage, lease_end, lease, in_flight, earlier }))
    }

    /// Waits until a request may be forwarded. Reads wait too, because the client may have seen later offsets through another gateway.
    pub async fn enter(&self, changes: bool) -> Pass {
        let mut states = self.0.subscribe();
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
        loop {
            let pass = self.enter(true).await;
            if pass.stage != Stage::Draining || Box::pin(pass.era.site.is_ongoing(transactional_id)).await {
                return pass;
            }
            drop(pass);
            _ = timeout(DRAIN_INTERVAL, self.0.subscribe().wait_for(|state| state.stage != Stage::Draining))
                .await;
        }
    }

    /// Returns false if the command may have gone on without this gateway. Neither the request nor its response may pass then.
    pub fn honors(&self, pass: &Pass) -> bool {
        let state = self.0.borrow();
        state.lease == pass.lease && state.has_lease() || Mutant::IgnoredLease.is_active()
    }

    pub fn era(&self) -> Arc<Era> {
        Arc::clone(&self.0.borrow().era)
    }

    pub fn stage(&self) -> Stage {
        self.0.borrow().stage
    }

    pub fn has_lease(&self) -> bool {
        self.0.borrow().has_lease()
    }

    /// Waits for the end of an era.
    pub async fn after(&self, era: u16) {
        _ = self.0.subscribe().wait_for(|state| state.era.number != era).await;
    }

    pub(crate) fn begin(&self, era: Era) {
        self.0.send_modify(|state| (state.era, state.lease_end) = (Arc::new(era), None));
    }

    pub(crate) fn follow(&self, route: &Route) {
        self.0.send_if_modified(|state| {
            let is_new = (state.step, state.stage) != (route.step, route.stage);
            if is_new {
                state.earlier.retain(|changes| changes.strong_count() > 0);
                state.earlier.push(Arc::downgrade(&std::mem::take(&mut state.in_flight)));
                (state.step, state.stage) = (route.step, route.stage);
            }
            is_new
        });
    }

    pub(crate) fn renew(&self, from: Instant) {
        self.0.send_if_modified(|state| {
            let is_new = !state.has_lease();
            (state.lease, state.lease_end) = (state.lease + u64::from(is_new), Some(from + LEASE));
            is_new
        });
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.0.borrow().earlier.iter().all(|changes| changes.strong_count() == 0)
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
