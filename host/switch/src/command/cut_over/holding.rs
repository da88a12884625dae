//! Takes the steps that make the gateways stop the clients between their transactions and rebalances, and waits until all are drained.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Partition;

use super::{CutOver, Scope, findings};
use crate::command::leaving::Leaving;
use crate::command::survey;
use crate::named;
use crate::records::route::{Route, Stage};

const INTERVAL: Duration = Duration::from_millis(15);
/// The time after which the cause of a request in flight is looked for.
const SLOW: Duration = Duration::from_millis(500);

impl CutOver {
    /// Ends when no client can change the source. The caller ends it at the limit of [`Self::hold_time`].
    ///
    /// `ends` has the last stable offset that each selected partition had just before.
    pub fn hold<'a>(
        &'a self,
        scope: &'a Scope,
        ends: BTreeMap<Partition, i64>,
    ) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            let route = self.home.route()?;
            let leaving = self.leaving(&route)?;
            let mut since = Instant::now();
            self.progress.lock().ends.extend(ends);
            self.progress.lock().held = Some(since);
            self.advance(if self.active_ids(&route).is_empty() { Stage::Holding } else { Stage::Draining })
                .await?;
            loop {
                sleep(INTERVAL).await;
                let route = self.own_route().await?;
                let busy = self.busy(&route)?;
                let is_due = busy.is_none() || since.elapsed() > SLOW;
                let unfinished = if is_due {
                    unfinished_work(&leaving, scope, &self.active_ids(&route)).await
                } else {
                    None
                };
                self.set_waits_for(
                    [busy.clone().filter(|_| is_due), unfinished.clone()]
                        .into_iter()
                        .flatten()
                        .reduce(|one, other| format!("{one}, and {other}")),
                );
                let next = match (route.stage, busy, unfinished) {
                    (Stage::Holding, None, None) => return Ok(()),
                    // A transaction or rebalance began just before the hold, and needs further requests to end.
                    (Stage::Holding, _, Some(_)) => Stage::Draining,
                    (_, None, None) => Stage::Holding,
                    _ => continue,
                };
                self.advance(next).await?;
                since = Instant::now();
            }
        })
    }

    pub(super) fn busy(&self, route: &Route) -> anyhow::Result<Option<String>> {
        let (following, silent): (Vec<_>, Vec<_>) =
            self.reports(route)?.into_iter().partition(|report| report.step == route.step);
        let silent = named(silent.iter().map(|report| &report.address))
            .map(|silent| format!("gateway {silent} has not answered"));
        let waiting =
            named(following.iter().filter(|report| !report.is_drained).map(|report| &report.address));
        let waiting = waiting.map(|waiting| {
            // Reading the needs takes time, which a quick hold should not spend.
            let cause = (self.time_in_step() > SLOW).then(|| self.throttled().describe()).flatten();
            let cause = cause.map(|cause| format!(", where {cause}")).unwrap_or_default();
            format!("gateway {waiting} waits for a response of the source{cause}")
        });
        Ok(silent.or(waiting))
    }
}

/// Describes an open transaction or a rebalance.
async fn unfinished_work(
    leaving: &Leaving<'_>,
    scope: &Scope,
    transactional_ids: &[String],
) -> Option<String> {
    match tokio::try_join!(
        leaving.source.transactions(transactional_ids),
        survey::groups(leaving, &scope.readers)
    ) {
        Ok((transactions, (groups, _))) => {
            findings::open_transactions(&transactions).or_else(|| findings::rebalances(&groups))
        }
        Err(error) => Some(format!("{error:#}")),
    }
}
