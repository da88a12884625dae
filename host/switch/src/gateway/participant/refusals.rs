//! Reports failing applications, and remembers what each cluster has refused, so that no gateway blames a switch for an
//! earlier error.

use verbatim_protocol::clock::now_ms;

use super::Participant;
use crate::cluster::link::ClusterLink;
use crate::gateway::era::Era;
use crate::records::failures::FailureReport;
use crate::records::report::gateway_of;
use crate::records::usage::{Resource, Use};

/// Limits the records, because a refused client can choose any names.
const REFUSALS_MAX: usize = 10_000;

/// A kind of request that a cluster has refused.
#[derive(Clone, Copy, Debug)]
pub struct Refusal<'a> {
    pub application: &'a str,
    pub api: i16,
    pub code: i16,
    /// Its topic or group. `None` stands for all of them.
    pub name: Option<&'a str>,
}

impl Refusal<'_> {
    fn stored(&self, cluster: &str) -> String {
        let Self { application, api, code, name } = self;
        format!("{application}\t{cluster}\t{api}\t{code}\t{}", name.unwrap_or_default())
    }
}

impl Participant {
    pub fn failures(&self) -> FailureReport {
        self.failures.lock().clone()
    }

    pub fn failures_of_peers(&self) -> Vec<FailureReport> {
        let eras = self.gate.eras();
        let own = self.id.simple().to_string();
        let all = eras.rest.link.failure_reports(eras.latest());
        all.filter(|(key, _)| gateway_of(key) != own).map(|(_, report)| report).collect()
    }

    /// Stores a change at once, because the command that has switched the clients ends soon.
    pub fn report_failures(&self, report: &FailureReport) {
        if std::mem::replace(&mut *self.failures.lock(), report.clone()) != *report {
            self.gate.wants_read.notify_one();
        }
    }

    pub fn note_refusals(&self, all: &[(&ClusterLink, Refusal<'_>)]) {
        let era = self.gate.era();
        let prefix = Resource::Refusal.key("");
        if all.is_empty() || era.link.store.content().under(&prefix).nth(REFUSALS_MAX).is_some() {
            return;
        }
        for stored in all.iter().filter_map(|(link, refusal)| Some(refusal.stored(link.id.get()?))) {
            self.usage.note(Resource::Refusal, &stored);
        }
    }

    /// Returns the id of the era's cluster, if a command can return its clients to the gateway's other one.
    pub fn returnable<'a>(&self, era: &'a Era) -> Option<&'a String> {
        let other = if self.is_second(era) { &self.first } else { self.second.as_ref()? };
        let has_left_other = era.source.as_ref() == Some(other.id.get()?);
        era.link.id.get().filter(|_| has_left_other && !era.is_forced)
    }

    /// Returns true if the cluster that the clients of an era have left has refused the same.
    pub fn was_refused_before(&self, era: &Era, refusal: Refusal<'_>) -> bool {
        let Some(former) = &era.source else { return false };
        let keys = [refusal, Refusal { name: None, ..refusal }];
        let keys = keys.map(|refusal| Resource::Refusal.key(&refusal.stored(former)));
        // A record from the last moment before the switch may not have been copied.
        let mut links = [&self.first].into_iter().chain(&self.second);
        links.any(|link| keys.iter().any(|key| link.store.age(key).is_some()))
    }

    /// Returns true if a wave has named an application, or if it has used anything before an era began.
    pub fn has_known_before(&self, era: &Era, application: &str) -> bool {
        let eras = self.gate.eras();
        let prefix = Resource::Access.key(&format!("{application}\t"));
        let content = eras.rest.link.store.content();
        let mut uses = content
            .under(&prefix)
            .filter_map(|(_, record)| serde_json::from_slice::<Use>(&record.value).ok());
        eras.placement.moved_set_of(application).is_some()
            || uses.any(|used| used.first_ms.is_none_or(|first_ms| first_ms <= era.handover.at_ms))
    }
}

impl Era {
    /// Returns true while the gateways remember what their clients did before this era.
    pub fn is_comparable(&self) -> bool {
        now_ms().saturating_sub(self.handover.at_ms) < Resource::Access.kept_ms()
    }
}
