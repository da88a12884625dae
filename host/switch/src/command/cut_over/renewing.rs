//! Marks the placeholders that the command renews, and waits until the gateways have read the marks. The gateways then let the groups of
//! the target wait for their commits.

use std::time::Duration;

use anyhow::{anyhow, bail};
use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;

use super::CutOver;
use crate::cluster::stored::renewals::{ABANDONED_AFTER, marks, without_marks};
use crate::listed;
use crate::records::report::Report;
use crate::timings::timings;

/// The time in which the commits that a gateway has forwarded before it has read a mark are answered. The command also gives
/// up this long before its marks count as abandoned.
const NOTICE: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(100);
const REPEAT_INTERVAL: Duration = Duration::from_millis(500);

impl CutOver {
    /// Returns true if both clusters own something.
    pub const fn is_between_waves(&self) -> bool {
        self.placement.division.is_some()
    }

    /// Fails if a gateway would let groups see a placeholder without its commits.
    pub async fn check_renewable(&self) -> anyhow::Result<()> {
        if !self.is_between_waves() {
            return Ok(());
        }
        let reports = self.recent_reports().await?;
        let earlier = reports.iter().filter(|report| report.renewals.is_none());
        if let Some(names) = listed(earlier.map(|report| &report.address)) {
            bail!(
                "gateway {names} runs an earlier release, so groups could lose their position while a placeholder is renewed; upgrade it, and repeat the command"
            );
        }
        Ok(())
    }

    /// Does some work while no group reads or changes its commits for the target's placeholders of these topics. If it
    /// fails, the gateways restore what it has saved.
    pub async fn while_commits_wait<T>(
        &self,
        topics: &[&str],
        work: BoxFuture<'_, anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        if !self.is_between_waves() {
            return work.await;
        }
        self.check_renewable().await?;
        let begun = Instant::now();
        self.home.store.write(&marks(topics)).await?;
        let noticed = async {
            self.until_noticed(topics.len()).await?;
            sleep(NOTICE).await;
            work.await
        };
        let result = tokio::select! {
            biased;
            error = self.keep_marking(topics, begun) => return Err(error),
            result = noticed => result?,
        };
        self.home.store.write(&without_marks(topics)).await.map(|()| result)
    }

    /// Waits until each gateway has read this many marks, or has lost its lease.
    async fn until_noticed(&self, marks: usize) -> anyhow::Result<()> {
        let expiry = Instant::now() + timings().lease_expiry();
        while Instant::now() < expiry
            && self.recent_reports().await?.iter().any(|report| report.renewals < Some(marks))
        {
            sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }

    async fn recent_reports(&self) -> anyhow::Result<Vec<Report>> {
        let mut reports = self.reports(&self.home.read_route().await?)?;
        // A restarted gateway leaves its former report behind.
        reports.sort_by_key(|report| (report.address.clone(), std::cmp::Reverse(report.at_ms)));
        reports.dedup_by_key(|report| report.address.clone());
        reports.retain(Report::is_recent);
        Ok(reports)
    }

    /// Ends before any gateway can take the renewal for abandoned.
    async fn keep_marking(&self, topics: &[&str], mut marked: Instant) -> anyhow::Error {
        let marks = marks(topics);
        loop {
            let repeated = async {
                sleep(REPEAT_INTERVAL).await;
                let begun = Instant::now();
                self.home.store.write(&marks).await.map(|()| begun)
            };
            marked = tokio::select! {
                biased;
                () = tokio::time::sleep_until(marked + ABANDONED_AFTER - NOTICE) => {
                    return anyhow!("{} has not answered in time", self.home.address());
                }
                written = repeated => written.unwrap_or(marked),
            };
        }
    }
}
