//! Tells commands which rules and which step of the route a gateway follows. No request of a client waits for this write.
//!
//! A registration is two records in one batch, one for deployments and one for switches. The keys include the revision
//! or step, so a command that deletes a silent gateway's registration cannot delete a newer one.

use bytes::Bytes;
use tokio::sync::watch;
use uuid::Uuid;
use verbatim_protocol::clock::now_ms;

use super::Participant;
use crate::cluster::link::ClusterLink;
use crate::cluster::store::{Entry, REGISTRATIONS};
use crate::records::encoding::entry;
use crate::records::report::{REPORTS, Report};
use crate::timings::timings;

/// The rules that a gateway has in force.
#[derive(Clone, Debug)]
pub struct Applied {
    pub revision: i64,
    /// What deployments need to know about them.
    pub report: Bytes,
}

#[derive(Clone, Debug)]
pub(super) struct Registration {
    pub(super) gateway: Uuid,
    pub(super) rules: Applied,
    pub(super) report: Report,
}

impl Registration {
    fn keys(&self) -> [String; 2] {
        let [of_rules, of_route] = prefixes(self.gateway);
        [format!("{of_rules}{}", self.rules.revision), format!("{of_route}{}", self.report.step)]
    }

    /// Returns true if each later command finds the gateway, and waits for it.
    pub(super) fn is_stored(&self, link: &ClusterLink) -> bool {
        self.keys().iter().all(|key| link.store.age(key).is_some())
    }

    /// Returns the records that are due.
    fn changes(self, link: &ClusterLink) -> Vec<Entry> {
        let keys @ [of_rules, of_route] = &self.keys();
        let mut changes = withdrawal(self.gateway, link);
        changes.retain(|(key, _)| !keys.contains(key));
        if link.store.under(of_rules).get(of_rules) != Some(&self.rules.report) {
            changes.push((of_rules.clone(), Some(self.rules.report)));
        }
        let is_same = |stored: Report| {
            Report { at_ms: 0, connections: self.report.connections, unused_below: 0, ..stored }
                == self.report
        };
        if link.store.age(of_route) > Some(timings().report_interval)
            || !link.store.get(of_route).is_some_and(is_same)
        {
            let report = Report { at_ms: now_ms(), unused_below: link.unused_below(), ..self.report };
            changes.push(entry(of_route.clone(), &report));
        }
        changes
    }
}

impl Participant {
    pub(super) async fn keep_registering(
        &self,
        here: &ClusterLink,
        mut due: watch::Receiver<Option<Registration>>,
    ) -> ! {
        while due.changed().await.is_ok() {
            let Some(registration) = due.borrow_and_update().clone() else { continue };
            let was_stored = registration.is_stored(here);
            let written = async {
                // Store the usage records first, so that the command has all of them once the gateway reports that it
                // is drained.
                self.usage.flush().await?;
                here.store.write(&registration.changes(here)).await
            };
            let failure = written.await.err().map(|error| format!("{error:#}"));
            if failure.is_none() && !was_stored {
                self.gate.wants_read.notify_one();
            }
            self.task_errors.lock().unregistered = failure;
        }
        std::future::pending().await
    }

    /// Tells commands that they need not wait for this gateway, which no longer serves.
    pub async fn leave(&self) -> anyhow::Result<()> {
        let era = self.gate.era();
        self.usage.end_needs();
        self.usage.flush().await?;
        era.link.store.sync().await?;
        era.link.store.write(&withdrawal(self.id, &era.link)).await
    }
}

fn prefixes(gateway: Uuid) -> [String; 2] {
    [format!("{REGISTRATIONS}{gateway}/"), format!("{REPORTS}{}/", gateway.simple())]
}

fn withdrawal(gateway: Uuid, link: &ClusterLink) -> Vec<Entry> {
    let own = prefixes(gateway).map(|prefix| link.store.under(&prefix));
    own.into_iter().flatten().map(|(key, _)| (key, None)).collect()
}
