//! Watches the source of a promoted partition. Records that reach it now exist only there.

use std::ops::Range;
use std::time::Duration;

use tokio::time::sleep;
use verbatim_client::cluster::{At, Cluster, ClusterError, Partition};
use verbatim_client::exact_producer::SourcePosition;
use verbatim_net::backoff::Patience;

use super::partition_error::{FatalError, PartitionError, Side};
use super::state::State;
use super::target::Target;
use super::task::Task;
use crate::requests::PartitionAt;

/// The interval between two checks.
const INTERVAL: Duration = Duration::from_secs(2);

/// The end of a copy and the leader epoch of its source, as a mirror saw them last. An unknown epoch is -1.
#[derive(Clone, Copy)]
pub(super) struct LastSeen {
    pub(super) end: i64,
    pub(super) epoch: i32,
}

/// Runs until this future is dropped or, with `once`, checks the source one time.
pub(super) async fn watch(task: &Task) {
    let known = task.handle.status();
    let mut promoted_at = None;
    let mut patience = Patience::default();
    if known.source_end >= 0 && !task.handle.is_promoted() {
        task.handle.promoted(known.end, None);
    }
    loop {
        match check(task, LastSeen { end: known.end, epoch: known.source_epoch }, &mut promoted_at).await {
            Ok(()) => {}
            Err(_) if task.handle.is_promoted() && task.handle.state() == State::Diverged => {}
            // The old topic is deleted sooner or later.
            Err(ClusterError::Unknown(_)) => task.handle.promoted(promoted_at.unwrap_or(known.end), None),
            Err(error) if task.context.config.once => {
                if error.is_temporary() && patience.waits().await {
                    continue;
                }
                task.handle.fatal(FatalError::failed(error.cause()));
            }
            // A source that is down gets no records.
            Err(error) if task.handle.is_promoted() && !error.is_unauthorized() => {}
            Err(error) => match PartitionError::of_cluster(Side::Source, &error) {
                PartitionError::Retriable(pass) => task.handle.wait(pass),
                _ => task.handle.wait(error.cause().into()),
            },
        }
        if task.context.config.once {
            return;
        }
        sleep(INTERVAL).await;
    }
}

/// Compares the end of the source with that at the promotion.
async fn check(task: &Task, known: LastSeen, promoted_at: &mut Option<i64>) -> Result<(), ClusterError> {
    let source = &task.context.source;
    let target = &task.context.target;
    let start = offset(source, &task.partition, At::Earliest).await?;
    let end = offset(source, &task.partition, At::Latest).await?;
    let info = source.partition(&task.partition, false).await?;
    let at = match *promoted_at {
        // A client has created the topic again.
        _ if info.topic_id != task.topic.id && !task.topic.id.is_nil() => 0,
        Some(at) => at,
        None => *promoted_at.insert(
            end_at_promotion(
                PartitionAt { cluster: source, partition: &task.partition },
                PartitionAt { cluster: target, partition: &task.copy },
                &task.context.admin,
                known,
            )
            .await?,
        ),
    };
    task.handle.source(SourcePosition { start, end, epoch: info.leader_epoch });
    let mut has_stranded = is_stranded(at, start..end);
    if let Some(direct) = task.context.admin.direct().filter(|_| has_stranded) {
        // A state that cannot be read must not hide stranded records.
        has_stranded =
            !direct.is_reversed((&task.topic.name, info.topic_id), &task.copy).await.unwrap_or(false);
    }
    task.handle.promoted(at, has_stranded.then(|| FatalError::stranded(at)));
    Ok(())
}

/// Returns whether records have reached a source with these offsets after a promotion `at` an offset, even if they have
/// been deleted since. An empty copy does not show where its source ended.
pub(super) fn is_stranded(at: i64, source: Range<i64>) -> bool {
    source.end > at && (at > 0 || !source.is_empty())
}

/// Returns the offset at which the source's records end in a promoted partition. Later ones have a higher leader epoch.
pub(super) async fn end_at_promotion(
    PartitionAt { cluster: source, partition }: PartitionAt<'_>,
    PartitionAt { cluster: target, partition: copy }: PartitionAt<'_>,
    admin: &Target,
    LastSeen { end: known_end, epoch: known_epoch }: LastSeen,
) -> Result<i64, ClusterError> {
    if let Some(direct) = admin.direct() {
        return direct.end_at_promotion(copy).await;
    }
    let (epoch, at_least) = if known_epoch >= 0 {
        (known_epoch, known_end)
    } else {
        let end = offset(source, partition, At::Latest).await?;
        let (_, entries) = source.epochs(partition, -1).await?;
        let Some(last) = entries.into_iter().rfind(|entry| entry.start < end) else { return Ok(end) };
        (last.epoch, 0)
    };
    match target.epoch_end(copy, epoch).await {
        Ok(ended) => Ok(ended.end.max(at_least)),
        // The partition was added after the promotion.
        Err(ClusterError::Unknown(_)) => Ok(at_least),
        Err(error) => Err(error),
    }
}

async fn offset(cluster: &Cluster, partition: &Partition, at: At) -> Result<i64, ClusterError> {
    Ok(cluster.list_offset(partition, at, false).await?.map_or(0, |listed| listed.offset))
}
