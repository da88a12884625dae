//! Notes what a cluster has answered an application. A response without an error usually costs one look at its codes.

use tokio::time::Instant;
use verbatim_protocol::shape::fields::Fields;
use verbatim_switch::{Client, Era, Eras, Pass, Subject};

use super::{Cause, Failures, Outcome, Place, outcomes};
use crate::clusters::{Clusters, Role};
use crate::messages::api::{self, Api};
use crate::messages::errors;

#[derive(Clone, Copy)]
pub(crate) struct Outcomes<'a> {
    pub(crate) clusters: &'a Clusters,
    pub(crate) failures: &'a Failures,
}

impl Outcomes<'_> {
    /// Notes the response that a client gets to a request for the cluster of this era.
    pub(crate) fn note_exchanged(
        self,
        application: &str,
        api: &Api,
        (pass, era): (&Pass, &Era),
        response: &Fields,
    ) {
        if self.matters(application, response) {
            self.note(application, api, &pass.eras, Some(era), outcomes(api, &pass.subject.names, response));
        }
    }

    pub(crate) fn note_login(self, user: &str, client_id: &str, era: &Era, is_accepted: bool) {
        let client =
            Client { principal: user.to_owned(), client_id: client_id.to_owned(), ..Client::default() };
        let application = client.application();
        let outcome = Outcome::default();
        if !is_accepted {
            self.note_refusal(&application, (api::SASL_AUTHENTICATE, Cause::Login), &outcome, era);
        } else if self.failures.is_watching(&application) {
            let role = self.clusters.side(era).role;
            self.failures.with_ledger(|ledger| {
                ledger.note_success(&application, api::SASL_AUTHENTICATE, &outcome, role)
            });
        }
    }

    /// Notes that the cluster with this role lacks the version of a request.
    pub(crate) fn note_lacking(
        self,
        application: &str,
        (key, version): (i16, i16),
        (eras, subject): (&Eras, &Subject),
        role: Role,
    ) {
        let is_there = |era: &Era| self.clusters.side(era).role == role;
        let mut names = subject.names.iter().map(|(resource, name)| (*resource, name.as_str()));
        let subject = names.find(|(resource, name)| is_there(eras.of(*resource, name)));
        let own = subject
            .map_or_else(|| eras.of_application(application), |(resource, name)| eras.of(resource, name));
        if let Some(era) = [own].into_iter().chain(eras.all().rev()).find(|era| is_there(era)) {
            let outcome = Outcome { subject, ..Outcome::default() };
            self.note_refusal(application, (key, Cause::Version(version)), &outcome, era);
        }
    }

    fn note_refusal(self, application: &str, what: (i16, Cause), outcome: &Outcome<'_>, era: &Era) {
        if self.clusters.target.is_some() {
            let place = place(self.clusters, era);
            self.failures
                .with_ledger(|ledger| ledger.note_refusal(application, what, outcome, place, Instant::now()));
        }
    }

    /// Returns false for almost all responses. Without a second cluster, nothing could return.
    pub(crate) fn matters(self, application: &str, response: &Fields) -> bool {
        self.clusters.target.is_some()
            && (self.failures.is_watching(application)
                || errors(response).any(|code| Cause::of(code).is_some()))
    }

    /// Notes each outcome for the era of its name, or for `unnamed`.
    pub(crate) fn note<'a>(
        self,
        application: &str,
        api: &Api,
        eras: &Eras,
        unnamed: Option<&Era>,
        outcomes: impl IntoIterator<Item = Outcome<'a>>,
    ) {
        // Finding an era takes another lock.
        let placed = Vec::from_iter(outcomes.into_iter().filter_map(|outcome| {
            let era = outcome.subject.map(|(resource, name)| &**eras.of(resource, name)).or(unnamed)?;
            Some((outcome, place(self.clusters, era)))
        }));
        let now = Instant::now();
        self.failures.with_ledger(|ledger| {
            for (outcome, place) in placed.iter().filter(|(outcome, _)| outcome.code == 0) {
                ledger.note_success(application, api.key, outcome, place.role);
            }
            for (outcome, place) in &placed {
                if let Some(cause) = Cause::of(outcome.code) {
                    ledger.note_refusal(application, (api.key, cause), outcome, *place, now);
                }
            }
        });
    }
}

pub(super) fn place(clusters: &Clusters, era: &Era) -> Place {
    Place { era: era.number, role: clusters.side(era).role }
}
