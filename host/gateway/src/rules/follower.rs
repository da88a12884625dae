//! Keeps a gateway in line with the deployments.
//!
//! While a new version is compiled, the earlier rules stay in force as long as enough of the lease is left. A module that cannot be loaded
//! is shown as a problem.

use std::sync::Arc;

use anyhow::anyhow;
use tokio::sync::watch;
use verbatim_modules::Modules;
use verbatim_switch::{Applied, timings};

use super::in_force::Rules;
use super::loader::{self, Loader};
use crate::clusters::Clusters;
use crate::clusters::table::{LEVEL, Missing, Report};
use crate::reports::Problems;

pub(crate) struct Follower<'a> {
    clusters: &'a Clusters,
    modules: &'a Arc<Modules>,
    in_force: &'a watch::Sender<Arc<Rules>>,
    problems: &'a Problems,
    loader: Loader,
    /// The era and the revision of the rules in force, and what deployments are told about them.
    applied: Option<(u16, i64, Report)>,
}

impl<'a> Follower<'a> {
    pub(crate) fn new(
        clusters: &'a Clusters,
        modules: &'a Arc<Modules>,
        in_force: &'a watch::Sender<Arc<Rules>>,
        problems: &'a Problems,
    ) -> Self {
        Self { clusters, modules, in_force, problems, loader: Loader::default(), applied: None }
    }

    /// Puts the rules that were read last into force, unless their modules are being compiled. Returns those in force.
    pub(crate) fn apply(&mut self) -> anyhow::Result<Option<Applied>> {
        let era = self.clusters.switch.gate.era();
        let table = self.clusters.side(&era).known_table()?;
        let missing = self.loader.advance(self.modules, &table);
        let is_loading = missing.values().any(|state| *state == Missing::Loading);
        let can_wait = |(_, revision, _): &(_, i64, _)| {
            *revision != table.revision && self.clusters.switch.gate.lease_left() > timings().lease / 3
        };
        if !(is_loading && self.applied.as_ref().is_none_or(can_wait)) {
            let report =
                Report { address: self.clusters.switch.address().to_owned(), missing, format: LEVEL };
            let due = (era.number, table.revision, report);
            if self.applied.as_ref() != Some(&due) {
                self.in_force.send_replace(Arc::new(Rules::new(
                    &table,
                    &due.2.missing,
                    self.modules.described_names(),
                )));
                self.applied = Some(due);
            }
            self.applied.iter().for_each(|(.., report)| {
                report_failure(self.problems, &self.in_force.borrow().clone(), report)
            });
            loader::remove_withdrawn(self.modules, &table).map_err(|error| anyhow!(error))?;
        }
        let Some((_, revision, report)) = &self.applied else { return Ok(None) };
        Ok(Some(Applied { revision: *revision, report: serde_json::to_vec(report)?.into() }))
    }
}

fn report_failure(problems: &Problems, rules: &Rules, report: &Report) {
    let failures = report.missing.iter().filter_map(|(name, state)| match state {
        Missing::Failed(error) => Some((rules.unloadable.contains(name), name, error)),
        Missing::Loading => None,
    });
    let failed = failures.max_by_key(|(is_enforced, ..)| *is_enforced).map(|(is_enforced, name, error)| {
        match is_enforced {
            true => format!(
                "the topics that enforce {name} accept no writes, because it cannot be loaded: {error}"
            ),
            false => format!("{name} watches no records, because it cannot be loaded: {error}"),
        }
    });
    problems.set(
        "modules",
        failed,
        "Deploy it again, deploy another version, or raise this gateway's budgets.",
    );
}
