//! Reads the reports of the gateways, and tells from them which gateways run.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use crate::cluster::link::ClusterLink;
use crate::cluster::store::{ANNOUNCED, REGISTRATIONS};
use crate::records::encoding::decode;
use crate::records::failures::FailureReport;
use crate::records::report::{Peer, REPORTS, Report, gateway_of};
use crate::timings::timings;

const WATCH_INTERVAL: Duration = Duration::from_millis(500);

impl ClusterLink {
    /// Returns the names of the gateways that seemed to run when the last report was written, by their ids.
    pub(crate) fn latest_gateways(&self, era: u16) -> anyhow::Result<BTreeMap<String, String>> {
        let reports = self.reports()?;
        let last_ms = reports.values().map(|report| report.at_ms).max().unwrap_or(0);
        let running =
            reports.into_iter().filter(|(_, report)| report.era == era && report.was_recent(last_ms));
        Ok(running.map(|(key, report)| (gateway_of(&key).to_owned(), report.address)).collect())
    }

    /// Returns the gateways that seem to run, except for the one with this id.
    pub(crate) fn peers_of(&self, id: &str) -> Vec<Peer> {
        let others = self.reports().unwrap_or_default().into_iter().filter(|(key, _)| gateway_of(key) != id);
        let running =
            others.filter(|(key, report)| report.is_recent() || self.store.age(key) < Some(timings().lease));
        running
            .map(|(_, Report { address, clients, omitted_clients, .. })| Peer {
                address,
                clients,
                omitted_clients,
            })
            .collect()
    }

    /// Returns the reports by their keys.
    pub(crate) fn reports(&self) -> anyhow::Result<BTreeMap<String, Report>> {
        self.store
            .under(REPORTS)
            .into_iter()
            .map(|(key, value)| decode(&key, &value).map(|report| (key, report)))
            .collect()
    }

    /// Returns what the running gateways have reported since this switch, by the keys of their reports.
    pub(crate) fn failure_reports(&self, switches: u16) -> impl Iterator<Item = (String, FailureReport)> {
        let running = self.reports().unwrap_or_default().into_iter().filter(|(_, report)| report.is_recent());
        running.map(|(key, report)| (key, report.failures)).filter(move |(_, one)| one.switches == switches)
    }

    /// Returns the keys of the gateways that have not arrived, and may still serve waves on a lease from the other cluster.
    pub(crate) fn announced_gateways(&self) -> Vec<String> {
        self.store.under(REGISTRATIONS).into_keys().filter(|key| key.ends_with(ANNOUNCED)).collect()
    }

    /// Returns true if a gateway with such a report runs. One that seems old is watched for the time of a lease.
    pub(crate) async fn has_running(&self, is_meant: impl Fn(&Report) -> bool) -> anyhow::Result<bool> {
        let first = self.reports()?;
        loop {
            let mut meant = self.reports()?;
            meant.retain(|_, report| is_meant(report));
            if meant.iter().any(|(key, report)| report.is_recent() || first.get(key) != Some(report)) {
                return Ok(true);
            } else if meant.keys().all(|key| self.store.age(key).is_none_or(|age| age > timings().lease)) {
                return Ok(false);
            }
            sleep(WATCH_INTERVAL).await;
            self.store.sync().await?;
        }
    }
}
