//! The clients that were not let in.

use std::collections::VecDeque;
use std::net::IpAddr;

use parking_lot::Mutex;
use serde::Serialize;
use verbatim_protocol::clock::now_ms;

/// Anyone can cause a refusal, so the oldest entries are dropped beyond this number.
const REFUSALS_MAX: usize = 200;
const REASON_CHARS_MAX: usize = 500;
/// A refusal is shown for a day, so that the operator also sees those of a nightly job.
const SHOWN_MS: u64 = 24 * 3_600_000;

#[derive(Clone, Serialize)]
pub(crate) struct RefusedClient {
    /// `None` if the client has not got as far as naming one.
    user: Option<String>,
    host: IpAddr,
    reason: String,
    count: u64,
    last_ms: i64,
}

/// The latest comes first.
#[derive(Default)]
pub(crate) struct RefusedClients(Mutex<VecDeque<RefusedClient>>);

impl RefusedClients {
    pub(crate) fn add(&self, user: Option<&str>, host: IpAddr, reason: &str) {
        let mut all = self.0.lock();
        let earlier = all.iter().position(|one| one.is_of(user, host)).and_then(|at| all.remove(at));
        all.truncate(REFUSALS_MAX - 1);
        all.push_front(RefusedClient {
            user: user.map(str::to_owned),
            host,
            reason: reason.chars().take(REASON_CHARS_MAX).collect(),
            count: earlier.map_or(1, |one| one.count + 1),
            last_ms: now_ms(),
        });
    }

    pub(crate) fn end(&self, user: &str, host: IpAddr) {
        self.0.lock().retain(|one| !one.is_of(Some(user), host));
    }

    pub(crate) fn all(&self) -> Vec<RefusedClient> {
        self.0.lock().iter().filter(|one| now_ms().abs_diff(one.last_ms) < SHOWN_MS).cloned().collect()
    }
}

impl RefusedClient {
    fn is_of(&self, user: Option<&str>, host: IpAddr) -> bool {
        (self.user.as_deref(), self.host) == (user, host)
    }
}
