//! Slots: named places for modules.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};

use arc_swap::{ArcSwap, Cache};
use parking_lot::Mutex;

use super::shadow::{Bound, Meter, Shadow, ShadowError, Tap};
use super::{Cause, Generation, RollbackReason, SlotJudge, Stamp, Witness};
use crate::{Digest, Module, Partition};

/// The maximum number of generations that a slot remembers, including the one in service.
pub const MAX_HISTORY: usize = 16;

/// A named place for a module that can be swapped while it serves. Cheap to clone; all clones refer to the
/// same slot.
///
/// Threads judge with a [`SlotJudge`] of the slot. Exactly one generation judges a call: the one in service
/// when the call starts. After [`Self::switch`] has returned, the new generation judges every call that
/// starts. A swap waits for nothing; running calls end with the generation with which they started.
#[derive(Clone)]
pub struct Slot {
    shared: Arc<Shared>,
}

struct Shared {
    name: String,
    settings: SlotSettings,
    service: Arc<ArcSwap<Service>>,
    /// Locked by operations that change the module in service, never by judging threads.
    history: Mutex<VecDeque<Arc<Generation>>>,
    rolls_back: AtomicBool,
}

/// The state that slot judges see. It is replaced as a whole.
pub(super) struct Service {
    pub(super) generation: Arc<Generation>,
    pub(super) previous: Option<Arc<Generation>>,
    pub(super) tap: Option<Arc<Tap>>,
}

/// The initial settings of a slot.
#[derive(Clone)]
pub struct SlotSettings {
    /// The number of the first generation. A host that stores its generations continues its own numbering.
    pub first: u64,
    /// The swap that put the first generation into service, if it happened before a restart of the host.
    /// Automatic rollback then remains possible until [`ROLLBACK_WINDOW`](super::ROLLBACK_WINDOW) after that
    /// swap. `None` if the slot starts without a previous generation.
    pub before: Option<Before>,
    /// The clock for [`ROLLBACK_WINDOW`](super::ROLLBACK_WINDOW).
    pub clock: Arc<dyn Fn() -> Instant + Send + Sync>,
    /// A function that receives events. It is called on the thread where the event happens, which may be a
    /// judging thread, so it must not block.
    pub observer: Arc<dyn Fn(&Event) + Send + Sync>,
}

/// A swap that happened in an earlier process.
#[derive(Clone, Debug)]
pub struct Before {
    /// The module that was in service before the swap.
    pub module: Module,
    /// The time since the swap.
    pub elapsed: Duration,
}

/// An event of a slot.
#[derive(Clone, Debug)]
pub enum Event {
    /// Another generation has been put into service. Its cause says why.
    Switched {
        /// The slot's name.
        slot: String,
        /// The previous generation.
        from: Arc<Generation>,
        /// The generation in service.
        to: Arc<Generation>,
    },
    /// A generation failed on a request on which the previous one does not fail.
    Evidence {
        /// The slot's name.
        slot: String,
        /// The generation that failed.
        generation: Arc<Generation>,
        /// The request and the failure.
        witness: Witness,
    },
}

/// The reason why a slot cannot be rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoRollback {
    /// There is no previous generation.
    #[error("there is no previous generation")]
    NoPrevious,
    /// The previous generation was rolled back itself.
    #[error("the previous generation {number} was rolled back itself")]
    WasRolledBack {
        /// The number of the previous generation.
        number: u64,
    },
}

impl Default for SlotSettings {
    fn default() -> Self {
        Self { first: 1, before: None, clock: Arc::new(Instant::now), observer: Arc::new(|_| ()) }
    }
}

impl SlotSettings {
    /// Returns the time `elapsed` ago by both clocks, limited by the clocks' ranges.
    fn past(&self, elapsed: Duration) -> (SystemTime, Instant) {
        let wall = SystemTime::now();
        let own = (self.clock)();
        (wall.checked_sub(elapsed).unwrap_or(wall), own.checked_sub(elapsed).unwrap_or(own))
    }
}

impl Slot {
    /// Creates a slot with this module in service.
    #[must_use]
    pub fn new(name: impl Into<String>, module: Module) -> Self {
        Self::with(name, module, SlotSettings::default())
    }

    /// Creates a slot with the given settings.
    #[must_use]
    pub fn with(name: impl Into<String>, module: Module, mut settings: SlotSettings) -> Self {
        // Taken out of the settings, because they live as long as the slot, and the module need not.
        let before = settings.before.take();
        let (cause, elapsed) = match &before {
            Some(before) => (Cause::Swap, before.elapsed),
            None => (Cause::Start, Duration::ZERO),
        };
        let previous = before.map(|before| {
            let number = settings.first.saturating_sub(1);
            Arc::new(Generation::new(number, before.module, Cause::Start, settings.past(elapsed)))
        });
        let generation = Arc::new(Generation::new(settings.first, module, cause, settings.past(elapsed)));
        let history = previous.iter().chain([&generation]).map(Arc::clone).collect();
        let service = Service { generation, previous, tap: None };
        Self {
            shared: Arc::new(Shared {
                name: name.into(),
                settings,
                service: Arc::new(ArcSwap::from_pointee(service)),
                history: Mutex::new(history),
                rolls_back: AtomicBool::new(true),
            }),
        }
    }

    /// Returns the slot's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the generation in service.
    #[must_use]
    pub fn current(&self) -> Arc<Generation> {
        Arc::clone(&self.shared.service.load().generation)
    }

    /// Returns the previous generation.
    #[must_use]
    pub fn previous(&self) -> Option<Arc<Generation>> {
        self.shared.service.load().previous.clone()
    }

    /// Returns the last [`MAX_HISTORY`] generations, oldest first. The last one is in service.
    #[must_use]
    pub fn history(&self) -> Vec<Arc<Generation>> {
        self.shared.history.lock().iter().cloned().collect()
    }

    /// Creates a judge that always uses the generation in service. Each judging thread needs its own.
    #[must_use]
    pub fn follower<P: Partition>(&self) -> SlotJudge<P> {
        SlotJudge::new(self.clone())
    }

    /// Puts a module into service, replacing the current one. When this function returns, the new module
    /// judges every call that starts. Ends a running shadow run. The module is not checked beyond
    /// [`Module::load`].
    ///
    /// [`Cause::Rollback`] marks the replaced generation as rolled back.
    pub fn switch(&self, module: Module, cause: Cause) -> Arc<Generation> {
        let switched = self.replace(|_| Some((module, cause)));
        // The closure above always returns a module.
        switched.unwrap_or_else(|| self.current())
    }

    /// Puts the previous generation's module back into service, as a new generation.
    ///
    /// # Errors
    /// Fails if there is no previous generation or if it was rolled back itself.
    pub fn roll_back(&self, reason: impl Into<String>) -> Result<Arc<Generation>, NoRollback> {
        let mut refused = NoRollback::NoPrevious;
        let switched = self.replace(|service| {
            let previous = service.previous.as_ref()?;
            if previous.rolled_back().is_some() {
                refused = NoRollback::WasRolledBack { number: previous.number() };
                return None;
            }
            let why = RollbackReason::Asked { reason: reason.into() };
            Some((previous.module().clone(), Cause::Rollback(why)))
        });
        switched.ok_or(refused)
    }

    /// Allows or forbids automatic rollbacks. Forbid them if several hosts must have the same module.
    pub fn allow_automatic_rollback(&self, is_allowed: bool) {
        self.shared.rolls_back.store(is_allowed, Relaxed);
    }

    /// Starts a shadow run: `candidate` judges recorded live calls on its own thread, and differing verdicts
    /// are counted. Judging threads never wait for it. At most `queue` calls are queued; further ones are
    /// dropped and counted.
    ///
    /// # Errors
    /// Fails if the slot already has a shadow run, if the candidate does not start, or if no thread can be
    /// created.
    pub fn begin_shadow(&self, candidate: Module, bound: Bound, queue: usize) -> Result<Shadow, ShadowError> {
        Shadow::begin(self, candidate, bound, queue)
    }

    /// Puts the module of `to` back into service if `from` is still in service.
    pub(super) fn roll_back_from(&self, from: &Generation, to: &Generation, why: RollbackReason) {
        self.replace(|service| {
            let still = service.generation.number() == from.number();
            still.then(|| (to.module().clone(), Cause::Rollback(why)))
        });
    }

    /// Returns the generation that judges again if the one in service fails: the previous one, if it has
    /// another module, was not rolled back itself, and the rollback window is still open. A module that
    /// rewrites records is never replaced by one that does not. Otherwise data would be stored unredacted,
    /// and a writer could force this by sending batches on which the module is slow.
    pub(super) fn fallback(&self, service: &Service) -> Option<Arc<Generation>> {
        let failing = &service.generation;
        let elapsed = (self.shared.settings.clock)().saturating_duration_since(failing.began());
        let previous = service.previous.as_ref().filter(|previous| previous.digest() != failing.digest())?;
        let open = *failing.cause() == Cause::Swap && elapsed < super::ROLLBACK_WINDOW;
        let open =
            open && (previous.rewrites() || !failing.rewrites()) && self.shared.rolls_back.load(Relaxed);
        (open && !self.was_rolled_back(previous.digest())).then(|| Arc::clone(previous))
    }

    /// Starts recording live calls and returns the stamp of the generation that judges them. `None` if calls
    /// are already being recorded.
    pub(super) fn set_tap(&self, tap: &Arc<Tap>) -> Option<Stamp> {
        let _locked = self.shared.history.lock();
        let service = self.shared.service.load_full();
        if service.tap.is_some() {
            return None;
        }
        self.publish(service.with(Some(Arc::clone(tap))));
        Some(service.generation.stamp())
    }

    /// Removes the tap with this meter if it is still installed.
    pub(super) fn take_tap(&self, meter: &Arc<Meter>) {
        let _locked = self.shared.history.lock();
        let service = self.shared.service.load_full();
        if let Some(tap) = service.tap.as_ref().filter(|tap| Arc::ptr_eq(tap.meter(), meter)) {
            tap.close();
            self.publish(service.with(None));
        }
    }

    pub(super) fn tell(&self, event: &Event) {
        (self.shared.settings.observer)(event);
    }

    pub(super) fn watch(&self) -> Cache<Arc<ArcSwap<Service>>, Arc<Service>> {
        Cache::new(Arc::clone(&self.shared.service))
    }

    pub(super) fn downgrade(&self) -> WeakSlot {
        WeakSlot(Arc::downgrade(&self.shared))
    }

    /// Replaces the generation in service. All changes use this function. `choose` receives the current state
    /// and returns the new module, if there is to be one.
    fn replace(&self, choose: impl FnOnce(&Service) -> Option<(Module, Cause)>) -> Option<Arc<Generation>> {
        let mut history = self.shared.history.lock();
        let service = self.shared.service.load_full();
        let (module, cause) = choose(&service)?;
        let from = Arc::clone(&service.generation);
        if let Cause::Rollback(why) = &cause {
            from.set_rolled_back(why.clone());
        }
        let now = self.shared.settings.past(Duration::ZERO);
        let to = Arc::new(Generation::new(from.number().saturating_add(1), module, cause, now));
        if history.len() >= MAX_HISTORY {
            history.pop_front();
        }
        history.push_back(Arc::clone(&to));
        self.publish(Service { generation: Arc::clone(&to), previous: Some(Arc::clone(&from)), tap: None });
        drop(history);
        if let Some(tap) = &service.tap {
            tap.close();
        }
        self.tell(&Event::Switched { slot: self.name().to_owned(), from, to: Arc::clone(&to) });
        Some(to)
    }

    fn publish(&self, service: Service) {
        self.shared.service.store(Arc::new(service));
    }

    /// Returns true if a remembered generation of this module was rolled back.
    fn was_rolled_back(&self, digest: Digest) -> bool {
        self.shared.history.lock().iter().any(|one| one.digest() == digest && one.rolled_back().is_some())
    }
}

impl Service {
    /// Returns the same service with this tap.
    fn with(&self, tap: Option<Arc<Tap>>) -> Self {
        Self { generation: Arc::clone(&self.generation), previous: self.previous.clone(), tap }
    }
}

/// A weak reference to a slot.
#[derive(Clone)]
pub(super) struct WeakSlot(Weak<Shared>);

impl WeakSlot {
    pub(super) fn upgrade(&self) -> Option<Slot> {
        self.0.upgrade().map(|shared| Slot { shared })
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = formatter.debug_struct("Slot");
        shown.field("name", &self.name()).field("current", &self.current()).finish_non_exhaustive()
    }
}

impl fmt::Debug for SlotSettings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("SlotSettings").field("first", &self.first).finish_non_exhaustive()
    }
}
