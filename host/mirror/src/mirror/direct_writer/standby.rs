//! Waits until this mirror owns a partition, and meanwhile shows the progress of the mirror that does.

use std::time::Duration;

use tokio::time::timeout;
use verbatim_client::cluster::Partition;
use verbatim_client::exact_producer::SourcePosition;
use verbatim_client::membership::{Interest, Lease, Ownership};

use super::writer::check_not_promoted;
use super::{open_transaction, show_difference, spoiled};
use crate::direct::WRITE_LEASE;
use crate::direct::batcher::{Batcher, PartitionLeader, Request};
use crate::direct::records::{Checkpoint, Fillers};
use crate::mirror::partition_error::PartitionError;
use crate::mirror::state::State;
use crate::mirror::status::Amount;
use crate::mirror::target::{DirectTarget, of_target};
use crate::mirror::task::Task;

/// The interval between two looks at the other mirror's progress.
const INTERVAL: Duration = Duration::from_secs(1);

/// Returns the lease, or `None` if another mirror has copied everything that a mirror with `once` needs.
pub(super) async fn until_owned(
    task: &Task,
    direct: &DirectTarget,
    interest: &mut Interest,
) -> Result<Option<Lease>, PartitionError> {
    let mut goal = None;
    loop {
        match interest.ownership() {
            Ownership::Owned(lease) if lease.is_held() => {
                task.handle.enter(State::Aligning, None);
                return Ok(Some(lease));
            }
            Ownership::Failed(error) => return Err(of_target(error)),
            Ownership::Other => {
                if goal.is_none() {
                    task.context
                        .registry
                        .note(&task.topic.name, "another mirror copies some of its partitions");
                }
                match observe(task, direct).await? {
                    Some((end, source_end))
                        if *goal.get_or_insert(source_end) <= end && task.context.config.once =>
                    {
                        task.handle.complete();
                        return Ok(None);
                    }
                    Some(_) => {}
                    None => task.handle.enter(State::Aligning, None),
                }
            }
            _ => task.handle.enter(State::Aligning, None),
        }
        let _ = timeout(INTERVAL, interest.changed()).await;
    }
}

/// Shows the owner's last checkpoint. Returns its end and that of the source, unless the copy is not usable or not known to be.
async fn observe(task: &Task, direct: &DirectTarget) -> Result<Option<(i64, i64)>, PartitionError> {
    let store = &direct.claims.store;
    let index = Some(task.copy.index);
    let Some(configured) = task.topic.configured().filter(|_| store.is_newer_than(WRITE_LEASE)) else {
        return Ok(None);
    };
    check_not_promoted(store, &configured.claim)?;
    let Some(checkpoint) = store.get::<Checkpoint>(&configured.claim, index).map_err(of_target)? else {
        return Ok(None);
    };
    if let Some(reason) = &checkpoint.spoiled {
        return Err(spoiled(reason, checkpoint.end));
    } else if checkpoint.is_start_pending
        || store.get::<Fillers>(&configured.claim, index).map_err(of_target)?.is_some()
    {
        return Ok(None);
    }
    // The copy is asked first, so that it cannot be ahead of the source.
    let Some(ours) = ask(&direct.batcher, &task.copy, Request::End).await else { return Ok(None) };
    let source = (&direct.source_batcher, &task.partition);
    let (start, end) =
        tokio::join!(ask(source.0, source.1, Request::Start), ask(source.0, source.1, Request::Stable));
    let Some((start, end)) = start
        .zip(end)
        .filter(|(start, end)| *start <= checkpoint.end && (checkpoint.end..=*end).contains(&ours))
    else {
        return Ok(None);
    };
    let epoch =
        task.context.source.partition(&task.partition, false).await.map_or(-1, |info| info.leader_epoch);
    if !task.handle.is_copying() {
        task.handle.end(checkpoint.end);
        task.handle.source(SourcePosition { start, end, epoch });
        task.handle.enter(State::Mirroring, None);
    }
    task.handle.source(SourcePosition { start, end, epoch });
    let open = open_transaction(end, checkpoint.source_end)
        .filter(|_| task.context.config.once && checkpoint.end == end);
    show_difference(task, checkpoint.difference.or(open));
    task.handle.acknowledged(checkpoint.end, Amount::default());
    Ok(Some((checkpoint.end, end)))
}

/// Returns an offset, asking for the leader again if necessary. The monitor reports brokers that do not answer.
async fn ask(batcher: &Batcher, partition: &Partition, request: Request) -> Option<i64> {
    for refresh in [false, true] {
        let leader = PartitionLeader { epoch: -1, ..batcher.lead(partition, refresh).await.ok()? };
        if let Ok(offset) = batcher.send(&leader, request.clone(), None).await {
            return Some(offset);
        }
    }
    None
}
