//! Waits for the other replicas of copies in a cluster, so that a finished copy survives the loss of the host.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;
use verbatim_admin::connect::Bootstrap;
use verbatim_admin::status::{CopyStatus, Kind, State, Status, status_now};
use verbatim_mirror::mirror::state::Snapshot;

use super::super::Usage;

/// The pause between two checks.
const INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval between two messages about missing replicas.
const SHOWN_EVERY: Duration = Duration::from_secs(5);
/// The time after which replicas that make no progress are given up.
const PATIENCE: Duration = Duration::from_secs(60);
/// The time for which stopped brokers are awaited if they are not needed.
const RETURN_MAX: Duration = Duration::from_secs(10);

/// Waits until all replicas of these copies are in sync. A standalone host has no other replicas.
///
/// # Errors
/// Some replicas have made no progress for a minute. Those that stopped brokers have yet to get only count if the user
/// `has_chosen` their number.
pub(super) async fn in_sync(target: &Bootstrap, snapshot: &Snapshot, has_chosen: bool) -> anyhow::Result<()> {
    let topics: BTreeSet<&str> =
        snapshot.partitions.iter().map(|status| status.target_topic.as_str()).collect();
    let (mut before, mut progressed) = (Vec::new(), Instant::now());
    let mut shown: Option<(String, Instant)> = None;
    loop {
        let status = status_now(target).await;
        let is_enough =
            !has_chosen && status.as_ref().is_ok_and(|status| lacks_only_stopped(status, &topics));
        let missing = match status {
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
        if is_enough && progressed.elapsed() >= RETURN_MAX {
            tracing::warn!(
                reason = first,
                "the copies get their other replicas when the stopped brokers return; pass --replication-factor to fail instead"
            );
            return Ok(());
        }
        ensure!(
            progressed.elapsed() < PATIENCE,
            "everything is copied, but the other replicas make no progress; {first}; see `verbatim cluster status`"
        );
        before = missing;
        sleep(INTERVAL).await;
    }
}

/// Returns true if brokers are stopped, but these copies have their replicas on all others as far as requested, all in sync.
fn lacks_only_stopped(status: &Status, topics: &BTreeSet<&str>) -> bool {
    let has = |state| status.brokers.iter().any(|broker| broker.state == state);
    let running =
        status.brokers.iter().filter(|broker| broker.kind == Kind::Kafka && broker.state == State::Running);
    let running: BTreeSet<i32> = running.map(|broker| broker.id).collect();
    let is_replicated = |copy: &CopyStatus| {
        let stock = copy.replicas.iter().filter(|replica| running.contains(&replica.broker)).count();
        copy.leader >= 0
            && copy.replicas.iter().all(|replica| replica.in_sync)
            && stock >= copy.requested.min(running.len()).max(1)
    };
    has(State::Fenced)
        && !has(State::Unreachable)
        && status.copies.iter().filter(|copy| topics.contains(copy.topic.as_str())).all(is_replicated)
}
