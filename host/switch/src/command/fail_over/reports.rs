//! Waits until each gateway has either reported what its clients know of the lost cluster, or shown that it never left the survivor.
//!
//! The wait has a time limit. From the reports, it derives the latest rules and the waves that the survivor has.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::{Assurances, FailOver};
use crate::cluster::link::ClusterLink;
use crate::gateway::era::Era;
use crate::listed;
use crate::records::last_report::LastReport;
use crate::records::placement::Placement;
use crate::records::report::gateway_of;
use crate::records::route::{Route, Stage};
use crate::timings::timings;

const INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Reports {
    pub(super) reports: Vec<LastReport>,
    /// The names of the gateways that have not answered, or `None` if it is unknown which gateways exist.
    pub(super) silent: Option<Vec<String>>,
}

impl Reports {
    pub(super) async fn collect(command: &FailOver<'_>, route: &Route) -> anyhow::Result<Self> {
        let link = command.survivor;
        let begun = Instant::now();
        let is_held = route.stage == Stage::Promoting;
        let first = link.reports()?;
        // Each gateway has confirmed the step before the promotion.
        let in_hold = first.iter().filter(|(_, one)| is_held && one.step >= route.step.saturating_sub(1));
        let in_hold =
            BTreeMap::from_iter(in_hold.map(|(key, one)| (gateway_of(key).to_owned(), one.address.clone())));
        loop {
            let reports = command.last_reports(route);
            let mut silent = in_hold.clone();
            silent.extend(reports.iter().flat_map(|report| report.peers.clone()));
            reports.iter().for_each(|report| _ = silent.remove(&report.gateway));
            let now = link.reports()?;
            let staying = now.iter().filter(|(key, one)| is_held && first.get(*key) != Some(one));
            staying.for_each(|(key, _)| _ = silent.remove(gateway_of(key)));
            let is_known = !reports.is_empty() || !in_hold.is_empty();
            let collected = Self { reports, silent: is_known.then(|| silent.into_values().collect()) };
            if collected.is_complete() || begun.elapsed() > timings().lease + timings().last_report_max {
                return Ok(collected);
            }
            sleep(INTERVAL).await;
            link.store.sync().await?;
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.silent.as_ref().is_some_and(Vec::is_empty)
    }

    /// Returns the offsets that each partition may have lost beyond those in the reports.
    pub(super) fn unreported(&self, assurances: Assurances) -> i64 {
        assurances.lost_records_max.filter(|_| !self.is_complete()).unwrap_or(0).into()
    }

    /// Returns the rules that were in force last, if their copy is outdated. A silent gateway may have had and copied later ones.
    pub(super) fn newer_rules(&self) -> Option<BTreeMap<String, Bytes>> {
        let last = self.reports.iter().max_by_key(|report| report.revision).filter(|_| self.is_complete())?;
        Some(last.rules.clone()?.into_iter().map(|(key, value)| (key, value.into())).collect())
    }

    /// Returns the waves that the survivor has, if the route is lost. They are unknown if only gateways of release
    /// 0.6.0 have reported, or if a silent gateway may have followed a later switch.
    pub(super) fn surviving_waves(&self, survivor: &ClusterLink) -> Option<Placement> {
        let era = self.reports.iter().map(|report| report.era).max()?;
        if !self.is_complete() && era < survivor.era_of_other() {
            return None;
        }
        let latest = self.reports.iter().filter(|report| report.era == era);
        let mut each = latest.filter_map(|report| report.surviving_waves.as_ref());
        let mut all = each.next()?.clone();
        // A gateway may have missed the last claims.
        for theirs in each.flat_map(Placement::moved_sets) {
            all.moved_sets_mut().filter(|ours| ours.era == theirs.era).for_each(|ours| ours.add(theirs));
        }
        let has_handovers =
            all.moved_sets().all(|one| Era::handover_of(survivor, Some(&one.arrival)).is_ok());
        has_handovers.then_some(all)
    }

    pub(super) fn refusal(&self) -> String {
        let who = listed(self.silent.iter().flatten())
            .map_or_else(|| "no gateway has".to_owned(), |names| format!("gateway {names} has not"));
        format!(
            "{who} reported which offsets its clients know, so consumers could skip new records; let it reach the remaining cluster and repeat the command, or, if it was killed or restarted, add --lost-records-max with the most records that one partition can have lost"
        )
    }
}

impl FailOver<'_> {
    /// Returns the reports about the lost cluster since the survivor was last in use.
    pub(super) fn last_reports(&self, route: &Route) -> Vec<LastReport> {
        let mut reports = self.survivor.last_reports();
        let addresses = &self.lost.cluster.config().bootstrap;
        reports.retain(|report| match route.stage {
            Stage::Promoting | Stage::Left => {
                report.cluster == route.attempt.target && report.era >= route.attempt.era
            }
            _ => report.bootstrap.iter().any(|address| addresses.contains(address)),
        });
        reports
    }
}
