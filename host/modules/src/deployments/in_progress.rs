//! A swap in progress, which ends early if its client disconnects or a rollback takes precedence.
//!
//! It runs the shadow period, and has its time limits. `swap::findings` judges the result.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;
use verbatim_engine::{Bound, Failure, Module, Shadow, ShadowError, ShadowReport, Slot};
use verbatim_protocol::clock::now_ms;

use super::store::described;

/// The maximum number of live requests that wait for a candidate. Further ones are skipped and counted.
const SHADOW_QUEUE: usize = 1024;
/// The interval between checks whether the client is still connected.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum duration of a shadow period.
pub const SHADOW_TIME_MAX: Duration = Duration::from_secs(60 * 60);
/// The time limit for receiving a number of live requests.
pub const SHADOW_REQUESTS_WAIT: Duration = Duration::from_secs(10 * 60);

/// The client that requested a swap or rollback.
pub trait Requester {
    /// Reports a step that has begun or is complete.
    fn report(&self, step: String);
    /// Reports a warning that is no danger, so that a strict deployment goes on.
    #[doc(hidden)]
    fn advise(&self, text: &str) {
        self.report(format!("warning: {text}"));
    }
    /// Returns true if the client has disconnected. A swap that has changed nothing yet is then abandoned.
    fn is_disconnected(&self) -> bool;
}

/// A program that needs no reports and waits for the result.
impl Requester for () {
    fn report(&self, _: String) {}

    fn is_disconnected(&self) -> bool {
        false
    }
}

/// The swap in progress under one name, if there is one.
#[derive(Default)]
pub(crate) struct InProgress(Mutex<State>);

#[derive(Default)]
struct State {
    /// True if there is a swap that can still be abandoned.
    is_open: bool,
    is_overtaken: bool,
    candidate: Option<Arc<Candidate>>,
}

/// A module that judges live requests in parallel with the one in service.
struct Candidate {
    module: Module,
    since_ms: u64,
    shadow: Shadow,
}

/// The status of a candidate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CandidateStatus {
    /// The name and version in the module's description.
    pub described: String,
    /// The SHA-256 digest of its file.
    pub sha256: String,
    /// The start of the shadow period in milliseconds since 1970.
    pub since_ms: u64,
    /// The number of live requests that it has judged so far.
    pub judged: u64,
    /// The number of verdicts that differ from those of the module in service.
    pub different: u64,
}

/// The result of a shadow period.
pub(crate) struct Findings {
    pub(crate) report: ShadowReport,
    /// The number of requests on which the candidate failed, and its first failure.
    pub(crate) failures: Option<(u64, Failure)>,
}

/// Marks a swap as in progress until it is dropped.
pub(crate) struct Running<'a>(&'a InProgress);

impl InProgress {
    /// Begins a swap. The caller ensures that there is only one at a time.
    pub(crate) fn begin(&self) -> Running<'_> {
        *self.0.lock() = State { is_open: true, ..State::default() };
        Running(self)
    }

    /// Requests the end of the swap in progress. Returns false if there is none that can still be abandoned.
    pub(crate) fn overtake(&self) -> bool {
        let mut state = self.0.lock();
        state.is_overtaken = state.is_open;
        state.is_open
    }

    /// Returns the status of the candidate during a shadow period.
    pub(crate) fn candidate(&self) -> Option<CandidateStatus> {
        let candidate = self.0.lock().candidate.clone()?;
        let report = candidate.shadow.report();
        Some(CandidateStatus {
            described: described(&candidate.module),
            sha256: candidate.module.digest().to_string(),
            since_ms: candidate.since_ms,
            judged: report.judged,
            different: report.different,
        })
    }
}

impl Running<'_> {
    pub(crate) fn is_overtaken(&self) -> bool {
        self.0.0.lock().is_overtaken
    }

    /// Returns true if the swap takes place. Later rollbacks apply to its result.
    pub(crate) fn decide(&self) -> bool {
        let mut state = self.0.0.lock();
        state.is_open = false;
        !state.is_overtaken
    }

    /// Lets the module judge live requests until the bound is reached, the time limit for receiving a number of
    /// requests expires, or `check`, which is called regularly, fails. Blocks the thread.
    pub(crate) fn judge_in_shadow<E: From<ShadowError>>(
        &self,
        slot: &Slot,
        module: &Module,
        bound: Bound,
        wait: Duration,
        check: impl Fn() -> Result<(), E>,
    ) -> Result<Findings, E> {
        let shadow = slot.begin_shadow(module.clone(), bound, SHADOW_QUEUE)?;
        let since_ms = u64::try_from(now_ms()).unwrap_or_default();
        let candidate = Arc::new(Candidate { module: module.clone(), since_ms, shadow });
        self.0.0.lock().candidate = Some(Arc::clone(&candidate));
        let shadow = &candidate.shadow;
        let until = Instant::now().checked_add(wait).filter(|_| matches!(bound, Bound::Requests(_)));
        let mut wanted = Ok(());
        while wanted.is_ok() && !shadow.wait_for(CHECK_INTERVAL) {
            wanted = check();
            if wanted.is_err() || until.is_some_and(|until| Instant::now() >= until) {
                shadow.stop();
            }
        }
        let report = shadow.wait();
        self.0.0.lock().candidate = None;
        wanted.map(|()| Findings { report, failures: shadow.failures() })
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = State::default();
    }
}
