//! The rules in force, and the lease that limits their age.
//!
//! A gateway forwards writes only for [`LEASE`] after it has found its rules to be current. A deployment waits until each gateway has confirmed
//! it, or for this time. Afterwards, not even a gateway that was paused or cut off judges a new request by the old rules.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use verbatim_modules::forwarded::{Refusal, Selection};
use verbatim_protocol::ErrorCode;

use crate::store::{Missing, TOPIC, Table};

/// Longer than the election of a new leader for the topic of the gateways.
pub(crate) const LEASE: Duration = Duration::from_secs(30);
/// The time for which a write waits for a new lease.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The minimum time between two lines in the log about the refusals of one topic.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Rules {
    pub(crate) topics: BTreeMap<String, TopicRules>,
}

pub(crate) struct TopicRules {
    /// The modules, or the error of all writes.
    pub(crate) selection: Result<Selection, Refusal>,
    logged: Mutex<Option<Instant>>,
}

impl Rules {
    pub(crate) fn new(table: &Table, missing: &BTreeMap<String, Missing>) -> Self {
        let select = |properties| {
            let selection = Selection::new(properties).map_err(Refusal::retriable)?;
            if let Some(name) = selection.names().find(|name| missing.contains_key(*name)) {
                return Err(Refusal::retriable(format!(
                    "the gateway has not loaded the deployed version of the module {name}"
                )));
            }
            Ok(selection)
        };
        let own = (
            TOPIC.to_owned(),
            Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, "only gateways write to this topic")),
        );
        let topics =
            table.topics().into_iter().map(|(topic, properties)| (topic, select(properties))).chain([own]);
        Self {
            topics: topics
                .map(|(topic, selection)| (topic, TopicRules { selection, logged: Mutex::default() }))
                .collect(),
        }
    }
}

impl TopicRules {
    /// Logs a refusal, because some clients do not show its text.
    pub(crate) fn log(&self, topic: &str, refusal: &Refusal) {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            return tracing::debug!(topic, reason = refusal.text, "refused a write");
        }
        *logged = Some(Instant::now());
        tracing::warn!(topic, reason = refusal.text, "refused a write");
    }
}

#[derive(Default)]
pub(crate) struct Leased(watch::Sender<Lease>);

#[derive(Default)]
struct Lease {
    rules: Arc<Rules>,
    /// The era whose cluster has given it.
    era: u16,
    ends: Option<Instant>,
}

impl Lease {
    fn left(&self) -> Duration {
        self.ends.map_or(Duration::ZERO, |ends| ends.saturating_duration_since(Instant::now()))
    }
}

impl Leased {
    pub(crate) fn replace(&self, rules: Rules) {
        self.0.send_modify(|lease| lease.rules = Arc::new(rules));
    }

    pub(crate) fn renew(&self, era: u16, from: Instant) {
        self.0.send_modify(|lease| (lease.era, lease.ends) = (era, Some(from + LEASE)));
    }

    pub(crate) fn era(&self) -> u16 {
        self.0.borrow().era
    }

    pub(crate) fn left(&self) -> Duration {
        self.0.borrow().left()
    }

    /// Returns the rules for a request that has arrived, unless the lease is not renewed in time.
    pub(crate) async fn current(&self, era: u16) -> Option<Arc<Rules>> {
        let mut leases = self.0.subscribe();
        let lease =
            timeout(WAIT_MAX, leases.wait_for(|lease| lease.era == era && !lease.left().is_zero())).await;
        Some(Arc::clone(&lease.ok()?.ok()?.rules))
    }
}
