//! Leaves the transactional producers out of a switch from or to a cluster that cannot describe transactions.
//!
//! It refuses the switch while such producers run, or if a cluster cannot describe producers at all.

use std::collections::BTreeSet;

use anyhow::ensure;

use super::CutOver;
use crate::listed;
use crate::records::accesses::{Observation, Operation};
use crate::records::report::Report;
use crate::records::route::Route;
use crate::records::usage::Resource;
use crate::verdicts::{Concern, Verdict};

impl CutOver {
    /// Fails if a cluster allows no switch. Returns a note if it allows none for transactions.
    pub(super) async fn check_versions(&self) -> anyhow::Result<Option<String>> {
        let found: [_; 2] = tokio::try_join!(self.source.shortcoming(), self.target.shortcoming())?.into();
        let worst = found.into_iter().flatten().max_by_key(|one| one.prevents_switch);
        self.adoption.lock().impossible = worst.as_ref().map(|one| one.text.clone());
        let Some(worst) = worst else { return Ok(None) };
        ensure!(!worst.prevents_switch, worst.text);
        Ok(Some(match listed(self.used(Resource::TransactionalId, 0)) {
            Some(ids) => {
                format!("warning: {}; stop those of {ids}, and start them again afterwards", worst.text)
            }
            None => format!("{}; the gateways have seen none", worst.text),
        }))
    }

    /// Returns the transactional ids that the switch hands over.
    pub(super) fn moving_ids(&self) -> Vec<String> {
        if self.adoption.lock().impossible.is_some() {
            return Vec::new();
        }
        Vec::from_iter(self.used(Resource::TransactionalId, 0))
    }

    /// Names the applications that still run, although their transactional producers cannot move.
    pub(super) fn concerns_of_transactions(
        &self,
        observation: &Observation,
        reports: &[Report],
    ) -> Vec<Concern> {
        let Some(reason) = self.adoption.lock().impossible.clone() else { return Vec::new() };
        let ids = self.used(Resource::TransactionalId, 0);
        let uses = observation
            .accesses
            .iter()
            .filter(|one| one.operation == Operation::Transaction && ids.contains(&one.name));
        let mut applications = BTreeSet::from_iter(uses.map(|one| &one.application));
        if reports.iter().all(|report| report.omitted_clients == 0) {
            let clients = reports.iter().flat_map(|report| &report.clients);
            let connected = BTreeSet::from_iter(clients.map(|client| client.application()));
            applications.retain(|application| connected.contains(*application));
        }
        let each = applications.into_iter().map(|application| Concern {
            application: application.clone(),
            verdict: Verdict::WillFail,
            reason: reason.clone(),
            remedy: "stop it before the cut-over, and start it again afterwards".to_owned(),
        });
        each.collect()
    }

    /// Names the producers that have not stopped, although they cannot move.
    pub(super) fn immovable_producers(&self, route: &Route) -> Option<String> {
        let reason = self.adoption.lock().impossible.clone()?;
        Some(format!("{reason}; stop those of {}", listed(self.active_ids(route))?))
    }
}
