//! Decides when refusals are more than a passing error, and when a success has ended them. Makes no request.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_protocol::clock::now_ms;
use verbatim_switch::{OpenRequest, Resource};

use super::causes::{Cause, Kind};
use super::responses::Outcome;
use crate::clusters::Role;
use crate::messages::api::{self, Api, Destination};

const APPLICATIONS_MAX: usize = 1_000;
const ENTRIES_MAX: usize = 32;
/// The topics or groups that an application has for one error. All further ones share an entry.
const NAMES_MAX: usize = 4;
const NAME_BYTES_MAX: usize = 255;
/// The time in which a client recovers from a doubtful error.
const RECOVERED_WITHIN: Duration = Duration::from_secs(10);
/// The time and the number of refusals after which a passing error lasts, and the longest time between two of them.
const LASTING: Duration = Duration::from_secs(30);
const LASTING_COUNT: u32 = 3;
const RETRIED_WITHIN: Duration = Duration::from_secs(40);
/// The limits of the time without a refusal after which a success counts.
const QUIET_MIN: Duration = Duration::from_secs(3);
const QUIET_MAX: Duration = Duration::from_secs(300);
/// The time for which a failure without a success remains. Many applications exit at their first error.
const KEPT: Duration = Duration::from_secs(24 * 3_600);

/// The era and the cluster of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) era: u16,
    pub(crate) role: Role,
}

/// What must succeed to end a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Goal {
    /// The API that stands for all with the same purpose.
    pub(crate) api: i16,
    /// `None` stands for any topic or group.
    pub(crate) name: Option<String>,
    pub(crate) place: Place,
}

/// Refusals with the same goal and cause, with the details of the first one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RefusedRequest {
    pub(crate) application: String,
    pub(crate) goal: Goal,
    pub(crate) cause: Cause,
    pub(crate) api: i16,
    pub(crate) subject: Option<(Resource, String)>,
    pub(crate) topic: Option<String>,
}

#[derive(Debug)]
struct Entry {
    refused: RefusedRequest,
    /// The only partition that counts for a passing error. The others may have healthy leaders.
    partition: Option<i32>,
    first: Instant,
    last: Instant,
    /// The time of the first refusal after the last success at another gateway. `None` until that refusal.
    open_ms: Option<i64>,
    count: u32,
    longest_gap: Duration,
    has_succeeded: bool,
    is_failure: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    entries: BTreeMap<String, Vec<Entry>>,
    /// The open requests of other gateways by application, each with true once it has succeeded here.
    watched: BTreeMap<String, Vec<(OpenRequest, Goal, bool)>>,
}

impl Goal {
    fn is_met(&self, api: i16, outcome: &Outcome<'_>, role: Role) -> bool {
        let has_name = self.name.as_deref().is_none_or(|name| Some(name) == lasting_name(outcome));
        let is_same = self.api == purpose(api) && has_name;
        self.place.role == role && (is_same || self.api == api::SASL_AUTHENTICATE && proves_login(api))
    }
}

impl RefusedRequest {
    pub(crate) const fn is_of_transaction(&self) -> bool {
        matches!(self.subject, Some((Resource::TransactionalId, _)))
    }
}

impl Entry {
    fn is_established(&self, now: Instant) -> bool {
        match self.refused.cause.kind() {
            Kind::Final | Kind::OfContent => true,
            Kind::Doubtful => now >= self.first + RECOVERED_WITHIN,
            Kind::Passing => self.last >= self.first + LASTING && self.count >= LASTING_COUNT,
        }
    }

    /// Returns true once a success is more than that of another instance or batch between two refusals.
    fn has_ended(&self, now: Instant) -> bool {
        let quiet = match self.refused.cause.kind() {
            Kind::OfContent => QUIET_MAX,
            _ => self.longest_gap.saturating_mul(2).clamp(QUIET_MIN, QUIET_MAX),
        };
        self.has_succeeded && now >= self.last + quiet
    }

    fn is_failing(&self, now: Instant) -> bool {
        self.is_failure && !self.has_ended(now)
    }

    fn is_outdated(&self, now: Instant) -> bool {
        let silence = now.saturating_duration_since(self.last);
        match self.refused.cause.kind() {
            // A relapse tells how long a success must last.
            Kind::Final | Kind::OfContent if self.has_succeeded => silence > QUIET_MAX,
            Kind::Doubtful | Kind::Passing if self.has_succeeded => !self.is_failure || self.has_ended(now),
            Kind::Passing if !self.is_established(now) => silence > RETRIED_WITHIN,
            _ => silence > KEPT,
        }
    }

    fn is_about(&self, outcome: &Outcome<'_>) -> bool {
        self.partition.is_none() || self.partition == outcome.partition
    }

    fn open_request(&self) -> Option<OpenRequest> {
        let RefusedRequest { application, goal, .. } = &self.refused;
        Some(OpenRequest {
            application: application.clone(),
            api: goal.api,
            name: goal.name.clone(),
            era: goal.place.era,
            refused_ms: self.open_ms?,
        })
    }
}

impl Ledger {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.watched.is_empty()
    }

    pub(super) fn has(&self, application: &str) -> bool {
        self.entries.contains_key(application) || self.watched.contains_key(application)
    }

    pub(crate) fn note_success(&mut self, application: &str, api: i16, outcome: &Outcome<'_>, role: Role) {
        for entry in self.entries.get_mut(application).into_iter().flatten() {
            entry.has_succeeded |= entry.refused.goal.is_met(api, outcome, role) && entry.is_about(outcome);
        }
        for (_, goal, has_succeeded) in self.watched.get_mut(application).into_iter().flatten() {
            *has_succeeded |= goal.is_met(api, outcome, role);
        }
    }

    pub(crate) fn note_refusal(
        &mut self,
        application: &str,
        (api, cause): (i16, Cause),
        outcome: &Outcome<'_>,
        place: Place,
        now: Instant,
    ) {
        if self.entries.len() >= APPLICATIONS_MAX && !self.entries.contains_key(application) {
            return;
        }
        let entries = self.entries.entry(application.to_owned()).or_default();
        entries.retain(|entry| !entry.is_outdated(now));
        let is_alike = |Entry { refused, .. }: &Entry| {
            (refused.cause, refused.goal.api, refused.goal.place) == (cause, purpose(api), place)
        };
        let has_name = |entry: &Entry, name| is_alike(entry) && entry.refused.goal.name.as_deref() == name;
        let has_room = entries.iter().filter(|entry| is_alike(entry)).count() < NAMES_MAX;
        let name = lasting_name(outcome);
        let name = name.filter(|_| has_room || entries.iter().any(|entry| has_name(entry, name)));
        if let Some(entry) = entries.iter_mut().find(|entry| has_name(entry, name)) {
            if entry.is_about(outcome) {
                entry.longest_gap = entry.longest_gap.max(now.saturating_duration_since(entry.last));
                entry.last = now;
                entry.open_ms.get_or_insert_with(now_ms);
                entry.count = entry.count.saturating_add(1);
                entry.has_succeeded = false;
            }
            return;
        }
        let is_passing = cause.kind() == Kind::Passing;
        // The errors of a switch itself must leave room for the others.
        if entries.len() >= if is_passing { ENTRIES_MAX / 2 } else { ENTRIES_MAX } {
            return;
        }
        let subject = outcome.subject.filter(|(_, name)| name.len() <= NAME_BYTES_MAX);
        let refused = RefusedRequest {
            application: application.to_owned(),
            goal: Goal { api: purpose(api), name: name.map(str::to_owned), place },
            cause,
            api,
            subject: subject.map(|(resource, name)| (resource, name.to_owned())),
            topic: outcome.topic.filter(|name| name.len() <= NAME_BYTES_MAX).map(str::to_owned),
        };
        entries.push(Entry {
            refused,
            partition: outcome.partition.filter(|_| is_passing),
            first: now,
            last: now,
            open_ms: Some(now_ms()),
            count: 1,
            longest_gap: Duration::ZERO,
            has_succeeded: false,
            is_failure: false,
        });
    }

    /// Forgets what is outdated, and returns the refusals that need a judgment.
    pub(crate) fn due(&mut self, now: Instant) -> Vec<RefusedRequest> {
        self.retain(|entry| !entry.is_outdated(now));
        let due = self.all().filter(|entry| !entry.is_failure && entry.is_established(now));
        due.map(|entry| entry.refused.clone()).collect()
    }

    /// Makes refusals a failure, or forgets them.
    pub(crate) fn judge(&mut self, refused: &RefusedRequest, is_failure: bool) {
        let Some(entries) = self.entries.get_mut(&refused.application) else { return };
        entries.retain_mut(|entry| {
            let is_meant = entry.refused == *refused;
            entry.is_failure |= is_meant && is_failure;
            !is_meant || is_failure
        });
    }

    /// Returns the present failures.
    pub(crate) fn failing(&self, now: Instant) -> Vec<RefusedRequest> {
        let failing = self.all().filter(|entry| entry.is_failing(now));
        failing.map(|entry| entry.refused.clone()).collect()
    }

    /// Returns the failures for whose success the other gateways must watch.
    pub(crate) fn open(&self, now: Instant) -> impl Iterator<Item = OpenRequest> {
        self.all().filter(move |entry| entry.is_failing(now)).filter_map(Entry::open_request)
    }

    /// Watches the open requests of other gateways, and returns those that have succeeded here.
    pub(crate) fn watch(&mut self, open: Vec<(OpenRequest, Place)>) -> Vec<OpenRequest> {
        let last = std::mem::take(&mut self.watched).into_values().flatten();
        let mut succeeded = Vec::from_iter(last.filter_map(|(request, _, has)| has.then_some(request)));
        succeeded.retain(|request| open.iter().any(|(other, _)| other == request));
        for (request, place) in open {
            let goal = Goal { api: request.api, name: request.name.clone(), place };
            let has_succeeded = succeeded.contains(&request);
            self.watched.entry(request.application.clone()).or_default().push((request, goal, has_succeeded));
        }
        succeeded
    }

    /// Notes that an open request has succeeded at another gateway.
    pub(crate) fn close(&mut self, request: &OpenRequest) {
        for entry in self.entries.get_mut(&request.application).into_iter().flatten() {
            if entry.open_request().as_ref() == Some(request) {
                entry.has_succeeded = true;
                entry.open_ms = None;
            }
        }
    }

    fn all(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().flatten()
    }

    fn retain(&mut self, is_kept: impl Fn(&Entry) -> bool) {
        self.entries.retain(|_, entries| {
            entries.retain(&is_kept);
            !entries.is_empty()
        });
    }
}

/// Returns the API that stands for all with the same purpose. A client that has recovered may not repeat the others.
const fn purpose(api: i16) -> i16 {
    match api {
        api::JOIN_GROUP | api::SYNC_GROUP | api::LEAVE_GROUP | api::CONSUMER_GROUP_HEARTBEAT => {
            api::HEARTBEAT
        }
        api::LIST_OFFSETS => api::FETCH,
        other => other,
    }
}

/// Returns false for requests such as Metadata, which the other cluster can answer between waves.
fn proves_login(key: i16) -> bool {
    Api::of(key).is_some_and(|api| matches!(api.destination, Destination::Leaders | Destination::Coordinator))
}

/// Returns the topic or the group. A restarted producer may have another transactional id.
fn lasting_name<'a>(outcome: &Outcome<'a>) -> Option<&'a str> {
    let (resource, name) = outcome.subject?;
    (resource != Resource::TransactionalId && name.len() <= NAME_BYTES_MAX).then_some(name)
}
