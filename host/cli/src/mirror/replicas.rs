//! Waits for the other replicas of copies in a cluster, so that a finished copy survives the loss of the host.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;
use verbatim_admin::connect::Bootstrap;
use verbatim_admin::status::status_now;
use verbatim_mirror::mirror::state::Snapshot;

use super::super::Usage;

/// The pause between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval between two messages about missing replicas.
const SHOWN_EVERY: Duration = Duration::from_secs(5);
/// The time after which replicas that make no progress are given up.
const PATIENCE: Duration = Duration::from_secs(60);

/// Waits until all replicas of these copies are in sync. A standalone host has no other replicas.
///
/// # Errors
/// Some replicas have made no progress for a minute, including those that a stopped broker has yet to get.
pub(super) async fn in_sync(target: &Bootstrap, snapshot: &Snapshot) -> anyhow::Result<()> {
    let topics: BTreeSet<&str> =
        snapshot.partitions.iter().map(|status| status.target_topic.as_str()).collect();
    let mut before = Vec::new();
    let mut progressed = Instant::now();
    let mut shown: Option<(String, Instant)> = None;
    loop {
        let missing = match status_now(target).await {
            Ok(status) => status.problems_of(|topic| topics.contains(topic)),
            Err(error) if error.is::<Usage>() => anyhow::bail!("everything is copied, but {error}"),
            Err(error) => vec![format!("cannot check the replicas: {error:#}")],
        };
        let Some(first) = missing.first() else { return Ok(()) };
        if missing != before {
            progressed = Instant::now();
        }
        if shown.as_ref().is_none_or(|(reason, at)| reason != first && at.elapsed() >= SHOWN_EVERY) {
            tracing::info!(
                partitions = missing.len(),
                reason = first,
                "waiting until all replicas are in sync"
            );
            shown = Some((first.clone(), Instant::now()));
        }
        ensure!(
            progressed.elapsed() < PATIENCE,
            "everything is copied, but the other replicas make no progress; {first}; see `verbatim cluster status`"
        );
        before = missing;
        sleep(INTERVAL).await;
    }
}
