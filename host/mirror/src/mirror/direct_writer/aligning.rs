//! Finds out what a direct copy has, and checks that the source has the same.
//!
//! A write without a response may still arrive, and one that is not replicated may disappear. The end of the copy counts only
//! when neither is possible. Everything between the last checkpoint and that end is then compared with the source.

use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use verbatim_client::cluster::{At, ClusterError};
use verbatim_client::exact_producer::{AlignError, SourcePosition};
use verbatim_client::membership::Lease;

use super::writer::{Aligned, check_not_promoted, failed};
use super::{DirectTask, SessionCarryOver, spoiled};
use crate::direct::batcher::{PartitionLeader, Request};
use crate::direct::held::ConfiguredCopy;
use crate::direct::layout::Layout;
use crate::direct::lowering;
use crate::direct::records::{Checkpoint, Fillers};
use crate::mirror::audit::{Audit, stable};
use crate::mirror::lineage;
use crate::mirror::partition_error::{FatalError, PartitionError, Side};
use crate::mirror::peek::{offset, question};
use crate::mirror::target::{DirectTarget, of_target};
use crate::mirror::task::Task;
use crate::requests::PartitionAt;

/// The time for which a leader must have answered before a write that is on its way counts as lost.
const QUIET: Duration = Duration::from_secs(1);
/// The time for which the replicas may lack the last write, and the pause between two questions.
const REPLICATION_MAX: Duration = Duration::from_secs(10);
const REPLICATION_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn align(
    job: DirectTask<'_>,
    lease: &Lease,
    carry_over: &mut SessionCarryOver,
    again: bool,
) -> Result<Aligned, PartitionError> {
    let DirectTask { task, direct } = job;
    let configured = task
        .topic
        .configured()
        .ok_or_else(|| PartitionError::retriable("target: the topic is not a copy yet"))?;
    let (mut checkpoint, fillers) = recall(task, direct, &configured, carry_over).await?;
    let leader = lead(task, direct, &configured, &checkpoint, again).await?;
    // The semaphore is closed only when the whole mirror is dropped.
    let _turn = task.context.aligning.acquire().await;
    let end = settled_end(task, direct, &leader).await?;
    check_replicas(job, &configured, checkpoint.end..end).await?;
    let start = direct.batcher.send(&leader, Request::Start, None).await.map_err(failed)?;
    task.handle.end(checkpoint.end.min(end));
    if end < checkpoint.end {
        // An unclean election at the target has lost records, which can be copied again.
        let last_record = checkpoint.last_record.filter(|last| *last < end);
        checkpoint = Checkpoint { end: start, last_record, source_epoch: None, ..checkpoint };
    }
    let compared = Instant::now();
    checkpoint.source_end = Box::pin(high_watermark(task, end, again)).await?;
    let (source, epoch_before) = Box::pin(check_source(task, &checkpoint, end)).await?;
    Box::pin(check_records(job, lease, &configured, &mut checkpoint, start..end, source)).await?;
    checkpoint.source_epoch = epoch_before.map(|epoch| (epoch, end));
    if std::mem::take(&mut carry_over.doubts_sequence) {
        let producers = task.context.target.producers(&task.copy).await.unwrap_or_default();
        if let Some(own) = producers.iter().find(|producer| producer.id == checkpoint.producer) {
            checkpoint.epoch = own.epoch.try_into().unwrap_or(checkpoint.epoch);
            checkpoint.sequence = own.last_sequence.checked_add(1).unwrap_or(0);
        }
    }
    task.handle.end(end);
    Ok(Aligned { configured, leader, checkpoint, fillers, start, source, compared })
}

/// Returns the last known state of the partition.
async fn recall(
    task: &Task,
    direct: &DirectTarget,
    configured: &ConfiguredCopy,
    carry_over: &SessionCarryOver,
) -> Result<(Checkpoint, Option<Fillers>), PartitionError> {
    let store = &direct.claims.store;
    let claim = &configured.claim;
    let index = Some(task.copy.index);
    store.sync().await.map_err(of_target)?;
    check_not_promoted(store, claim)?;
    let checkpoint = match (store.get::<Checkpoint>(claim, index).map_err(of_target)?, &carry_over.checkpoint)
    {
        (Some(Checkpoint { spoiled: Some(reason), end, .. }), _) => return Err(spoiled(&reason, end)),
        (Some(stored), Some((id, own))) if (*id, own.generation) == (claim.copy_id, stored.generation) => {
            own.clone()
        }
        (Some(stored), _) => stored,
        (None, _) => {
            let (producer, marker_producer) = match configured.claim.producers {
                Some(agreed) => agreed,
                None => Box::pin(direct.producers()).await?,
            };
            Checkpoint { producer, marker_producer, ..Checkpoint::default() }
        }
    };
    Ok((checkpoint, store.get(claim, index).map_err(of_target)?))
}

/// Returns the leader of the copy, once the writes of an earlier session have had their time.
async fn lead(
    task: &Task,
    direct: &DirectTarget,
    configured: &ConfiguredCopy,
    checkpoint: &Checkpoint,
    again: bool,
) -> Result<PartitionLeader, PartitionError> {
    let target = &task.context.target;
    if again || checkpoint.is_open {
        offset(Side::Target, target, &task.copy, At::Latest).await?;
    }
    if question(Side::Target, target.partition(&task.copy, again)).await?.topic_id
        != configured.claim.topic_id
    {
        let reason = format!("the target's topic {} was replaced by another one", task.copy.topic);
        return Err(PartitionError::Fatal(FatalError { may_heal: true, ..FatalError::not_exact(reason) }));
    }
    let leader = direct.batcher.lead(&task.copy, false).await.map_err(of_target)?;
    if checkpoint.is_open {
        let ids: Vec<String> = (0..checkpoint.transactional_ids)
            .map(|lane| configured.claim.transactional_id(task.copy.index, lane))
            .collect();
        try_join_all(ids.iter().map(|id| direct.coordinators.init(leader.node, id)))
            .await
            .map_err(of_target)?;
        if checkpoint.has_chain {
            wait_for_chain(task, direct, &leader).await?;
        } else {
            direct.batcher.send(&leader, Request::End, None).await.map_err(failed)?;
            sleep(QUIET).await;
        }
    }
    Ok(leader)
}

/// Waits until the end of the copy stands still. A chain goes on although its mirror has given it up.
async fn wait_for_chain(
    task: &Task,
    direct: &DirectTarget,
    leader: &PartitionLeader,
) -> Result<(), PartitionError> {
    let mut end = settled_end(task, direct, leader).await?;
    loop {
        sleep(QUIET).await;
        let earlier = std::mem::replace(&mut end, settled_end(task, direct, leader).await?);
        if end == earlier {
            return Ok(());
        }
    }
}

/// Checks that enough replicas have these unconfirmed offsets. The leader of a lowered copy does not.
async fn check_replicas(
    DirectTask { task, direct }: DirectTask<'_>,
    configured: &ConfiguredCopy,
    unconfirmed: Range<i64>,
) -> Result<(), PartitionError> {
    if unconfirmed.is_empty() {
        return Ok(());
    }
    let needed = lowering::min_insync(&direct.claims.store, &configured.claim);
    let shortage = lowering::check(&task.context.target, &task.copy, needed).await.map_err(of_target)?;
    shortage.map_or(Ok(()), |fact| Err(PartitionError::retriable(format!("target: {fact}"))))
}

/// Returns the log end offset once all in-sync replicas have reached it. ListOffsets alone shows only the high watermark.
async fn settled_end(
    task: &Task,
    direct: &DirectTarget,
    leader: &PartitionLeader,
) -> Result<i64, PartitionError> {
    let begun = Instant::now();
    loop {
        let log_end = match task.context.target.epoch_end(&task.copy, leader.epoch.max(0)).await {
            Err(ClusterError::Unsupported(_)) => -1,
            ended => ended.map_err(of_target)?.end,
        };
        let end = direct.batcher.send(leader, Request::End, None).await.map_err(failed)?;
        if end >= log_end {
            return Ok(end);
        } else if begun.elapsed() > REPLICATION_MAX {
            return Err(PartitionError::retriable("target: the in-sync replicas lack the last write"));
        }
        sleep(REPLICATION_PAUSE).await;
    }
}

/// Returns the source's high watermark, unless it is below the end of the copy for a moment. Before Kafka 2.2, a new leader
/// reports such a one.
async fn high_watermark(task: &Task, end: i64, again: bool) -> Result<i64, PartitionError> {
    let source = &task.context.source;
    let epoch = task.source_leader(again).await?.leader_epoch;
    let high_watermark = offset(Side::Source, source, &task.partition, At::Latest).await?;
    if high_watermark < end && source.epoch_end(&task.partition, epoch).await.is_ok_and(|log| log.end >= end)
    {
        return Err(PartitionError::retriable("source: the leader has not confirmed the copied records yet"));
    }
    Ok(high_watermark)
}

/// Checks by its id and its leader epochs that the source still has what was copied. Returns its state, and its leader epoch
/// just below `end`.
async fn check_source(
    task: &Task,
    checkpoint: &Checkpoint,
    end: i64,
) -> Result<(SourcePosition, Option<i32>), PartitionError> {
    let source = &task.context.source;
    let partition = &task.partition;
    let info = task.source_leader(false).await?;
    let known = checkpoint.source_epoch.map(|(epoch, _)| epoch);
    // The history comes first. A later truncation then shows when the source is read under this leader epoch.
    let (epoch, entries) = match end > 0 && info.leader_epoch >= 0 {
        true => match source.epochs(partition, known.unwrap_or(-1)).await {
            Err(ClusterError::Unsupported(_)) => (info.leader_epoch, None),
            learnt => {
                learnt.map(|(epoch, entries)| (epoch, Some(entries))).map_err(PartitionError::of_source)?
            }
        },
        false => (info.leader_epoch, None),
    };
    let Range { start, end: stable_end } = stable(Side::Source, source, partition).await?;
    let position = SourcePosition { start, end: stable_end, epoch };
    task.handle.source(position);
    let Some(entries) = entries.filter(|_| end >= start) else { return Ok((position, None)) };
    if let Some((known, reached)) = checkpoint.source_epoch {
        let ended = question(Side::Source, source.epoch_end(partition, known)).await?;
        if ended.end < 0 {
            return Err(PartitionError::Fatal(FatalError::apart(AlignError::UnknownToSource, end, known)));
        } else if ended.end < reached || (ended.epoch < known && reached > start) {
            return Err(truncated(FatalError::truncated(ended.end.min(reached), end, known, ended).reason));
        }
    }
    let before = entries.iter().rfind(|entry| entry.start < end).map(|entry| entry.epoch).or(known);
    Ok((position, before.filter(|_| end > start)))
}

/// Compares the last record of the checkpoint and everything after it, and moves the checkpoint to the end of the copy.
async fn check_records(
    DirectTask { task, direct }: DirectTask<'_>,
    lease: &Lease,
    configured: &ConfiguredCopy,
    checkpoint: &mut Checkpoint,
    ours: Range<i64>,
    source: SourcePosition,
) -> Result<(), PartitionError> {
    let context = &task.context;
    let remote = configured.remote((&task.partition.topic, &task.copy), ours.end, source);
    let mut audit = Audit {
        source: PartitionAt { cluster: &context.source, partition: &task.partition },
        copy: PartitionAt { cluster: &context.target, partition: &task.copy },
        stable: source.start..source.end,
        is_compacted: configured.is_cleaned || task.topic.tombstone_retention().is_some(),
        rewriting: direct.config.rewriting(remote),
        producer: None,
    };
    if checkpoint.source_end < checkpoint.end {
        let theirs = checkpoint.source_end;
        let ours = checkpoint.end;
        return Err(truncated(format!("the source was truncated: it ends at {theirs}, the copy at {ours}")));
    }
    let last = checkpoint
        .last_record
        .filter(|last| ours.contains(last))
        .map_or(0..0, |last| last..last.saturating_add(1));
    let known = audit.compare(last).await?;
    if let Some((_, difference)) = known.difference {
        let remedy = "The source was restored from a backup, or its topic was replaced. Save the records that only the copy has; then delete it to copy the topic again.";
        return Err(PartitionError::Fatal(FatalError { remedy, ..FatalError::replaced(&difference) }));
    } else if !known.has_match && task.topic.lacks_id() {
        lineage::is_recognized((&context.source, &context.topic_sync()), &task.topic).await?;
    }
    audit.producer = Some(checkpoint.producer);
    let found = audit.compare(checkpoint.end.max(ours.start)..ours.end).await?;
    if !lease.is_held() {
        return Err(PartitionError::Realign("another mirror may have written meanwhile".to_owned()));
    } else if let Some((offset, difference)) = found.difference {
        let end = offset.clamp(checkpoint.end, ours.end);
        let wrong = Checkpoint { end, spoiled: Some(difference.clone()), ..checkpoint.clone() };
        direct
            .claims
            .store
            .put(&configured.claim, Some(task.copy.index), Some(&wrong))
            .await
            .map_err(of_target)?;
        return Err(spoiled(&difference, end));
    } else if ours.end > source.end {
        return Err(spoiled(
            &format!("the copy has used up offsets to {}, which the source has not reached", ours.end),
            source.end,
        ));
    }
    checkpoint.end = ours.end;
    checkpoint.chain = Layout::default();
    (checkpoint.epoch, checkpoint.sequence) =
        found.sequence.unwrap_or((checkpoint.epoch, checkpoint.sequence));
    if let Some(fence) = found.marker_epoch.filter(|epoch| *epoch > checkpoint.epoch) {
        checkpoint.epoch = fence;
        checkpoint.sequence = 0;
    }
    checkpoint.first_record = checkpoint.first_record.or(found.first_record);
    checkpoint.last_record = found.last_record.or(checkpoint.last_record);
    // The active segment of a continued topic is taken to be no later than its last record.
    checkpoint.segment_ms = checkpoint.segment_ms.or(known.first_ms).or(found.first_ms);
    checkpoint.last_filler = found.last_filler.or(checkpoint.last_filler);
    Ok(())
}

fn truncated(reason: String) -> PartitionError {
    let remedy = "The copy may have the only remaining copy of records that the source lost: save those that you need. A client \
        cannot truncate a log, so then delete the copy and start the mirror again.";
    PartitionError::Fatal(FatalError {
        state: crate::mirror::state::State::SourceTruncated,
        remedy,
        ..FatalError::failed(reason)
    })
}
