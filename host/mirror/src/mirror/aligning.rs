//! Determines where to continue a copy: compares both sides, and handles differences.

use tokio::time::Instant;
use verbatim_client::cluster::At;
use verbatim_client::exact_producer::{
    AlignError, Aligned as Common, CopyState, EpochEnd, ExactError, ExactPartition, Histories,
    SourcePosition, Target, TargetState, Truncate, align as agree,
};
use verbatim_protocol::tag::EpochEntry;

use super::comparing::{Copied, compare};
use super::config::OnDivergence;
use super::partition_error::{FatalError, PartitionError, Side};
use super::peek::{batch_at, offset, question};
use super::task::Task;
use super::tombstones::Tombstones;
use super::{left_out, lineage};

/// The offset to which the source was truncated, and the batch boundary of the copy at or below it.
#[derive(Clone, Copy)]
struct Truncation {
    to: i64,
    boundary: i64,
}

/// The position at which a copy continues.
#[derive(Debug)]
pub(super) struct Aligned {
    /// The writer of the copy, ready for writes at its end.
    pub(super) writer: ExactPartition,
    /// The end of the copy.
    pub(super) end: i64,
    /// The copy's last leader epoch; -1 if there is none.
    pub(super) last_epoch: i32,
    /// The leader epoch of offset `end` - 1; -1 if the copy has no data there.
    pub(super) epoch_before: i32,
    /// True if the copy contains no batch. The first batch may then begin below its end (R25).
    pub(super) empty: bool,
    /// The offset at which reading continues: the end of the copy, or the source's log start offset if it is
    /// larger.
    pub(super) read_from: i64,
    /// The state of the source. Its start is after the messages that are left out.
    pub(super) source: SourcePosition,
    /// True if the source has messages below that start.
    pub(super) leaves_out: bool,
    /// The source was verified to contain the copy's data, with requests sent at or after this time.
    pub(super) compared: Instant,
}

/// The state of both logs.
#[derive(Debug, Clone, Copy)]
struct Logs {
    copy: CopyState,
    source: SourcePosition,
    /// The source's own log start offset, including messages that are left out.
    log_start: i64,
}

/// Compares both sides until they agree or an operator must decide. Returns `None` if the source has no data
/// and no leader epoch.
pub(super) async fn align(
    task: &Task,
    again: bool,
    tombstones: &mut Tombstones,
) -> Result<Option<Aligned>, PartitionError> {
    // The semaphore is closed only when the whole mirror is dropped.
    let turn = task.context.aligning.acquire().await;
    let compared = Instant::now();
    let target = Target {
        topic: task.copy.topic.clone(),
        partition: task.copy.index,
        source_topic_id: task.topic.id.into_bytes(),
    };
    let writer = task.writers.open(target).await?;
    let found = writer.found();
    let mut source = source_state(task, again).await?;
    if source.epoch < 0 && source.end > 0 {
        // The known leader may be older than the first batch.
        source = source_state(task, true).await?;
    }
    task.handle.end(found.end);
    if source.epoch < 0 {
        return if source.end == 0 { Ok(None) } else { Err(PartitionError::Fatal(FatalError::no_epochs())) };
    }
    let copy = copy_state(task, found).await?;
    let log_start = source.start;
    tombstones.compared(lineage::check(task).await?);
    source.start = left_out::start(task, copy, source).await?;
    let logs = Logs { copy, source, log_start };
    check_start(logs, task.topic.lacks_id())?;
    let mut both = EpochQueries(task);
    match agree(&mut both, logs.copy).await? {
        Common::Continue { .. } => {
            let mut aligned = resume(task, writer, logs, compared).await?;
            // The response waits for the writes of other partitions, which must not delay further alignments.
            drop(turn);
            aligned.writer.resume_at(aligned.end, aligned.epoch_before).await?;
            Ok(Some(aligned))
        }
        Common::Truncate { to } => Err(truncated(task, writer, logs, to).await),
        Common::Stop { why } => {
            Err(PartitionError::Fatal(FatalError::apart(why, found.end, found.last_epoch)))
        }
    }
}

/// Checks that the source has no records below a copy without batches and epochs, as after an unclean election that has lowered its
/// log start. Nothing shows whether they are the records that it had deleted. Without a topic id, epochs do not show it either.
fn check_start(Logs { copy, source, .. }: Logs, has_no_id: bool) -> Result<(), PartitionError> {
    if (copy.last_epoch >= 0 && !has_no_id) || copy.start < copy.end || source.start >= copy.start {
        return Ok(());
    }
    let reason = format!(
        "the log start of the source has fallen to {}, below the empty copy at {}, so it may have records that the copy cannot store",
        source.start, copy.start
    );
    if has_no_id && copy.last_epoch >= 0 {
        return Err(PartitionError::Fatal(FatalError::replaced(&reason)));
    }
    Err(PartitionError::Fatal(FatalError {
        reason,
        ..FatalError::apart(AlignError::NothingInCommon, copy.end, copy.last_epoch)
    }))
}

/// Requires a new alignment if the source has records below an empty copy without a topic id.
pub(super) async fn check_empty(task: &Task, copy: CopyState) -> Result<(), PartitionError> {
    if !task.topic.lacks_id() || copy.start < copy.end {
        return Ok(());
    }
    let source = source_state(task, false).await?;
    match source.start < copy.start && left_out::start(task, copy, source).await? < copy.start {
        true => Err(PartitionError::Realign("the log start of the source has fallen".to_owned())),
        false => Ok(()),
    }
}

async fn resume(
    task: &Task,
    writer: ExactPartition,
    logs: Logs,
    compared: Instant,
) -> Result<Aligned, PartitionError> {
    let Logs { copy, source, log_start } = logs;
    let never_written = copy.end == 0 && copy.last_epoch < 0;
    if log_start > copy.end && !never_written {
        task.data_lost(copy.end, log_start)?;
    }
    let epoch_before = epoch_of(same(task, copy, source.start).await?);
    if epoch_before < copy.last_epoch && begins_later(task, logs).await? {
        return Err(truncated(task, writer, logs, copy.end).await);
    }
    Ok(Aligned {
        writer,
        end: copy.end,
        last_epoch: copy.last_epoch,
        epoch_before,
        empty: copy.start == copy.end,
        read_from: copy.end.max(source.start),
        source,
        leaves_out: source.start > log_start,
        compared,
    })
}

/// Verifies by the data itself, in addition to the leader epochs, that the source contains the end of the
/// copy. Returns the copy's last leader epoch with data.
pub(super) async fn same(
    task: &Task,
    copy: CopyState,
    source_start: i64,
) -> Result<Option<EpochEntry>, PartitionError> {
    let last = entry_before(task, copy).await?;
    compare(task, Copied { start: copy.start.max(source_start), end: copy.end, last }).await?;
    Ok(last)
}

/// Returns true if the copy's last leader epoch, which has no data, begins at a larger offset at the source.
/// The data before that offset could not be written.
async fn begins_later(task: &Task, Logs { copy, source, .. }: Logs) -> Result<bool, PartitionError> {
    let cluster = &task.context.source;
    let epoch = copy.last_epoch;
    let below = question(Side::Source, cluster.epoch_end(&task.partition, epoch.saturating_sub(1))).await?;
    if below.end <= copy.end.max(source.start) {
        return Ok(false);
    }
    let leader = question(Side::Source, cluster.partition(&task.partition, true)).await?;
    // A copy reports an epoch before it has its data.
    if leader.leader_epoch <= epoch && !task.topic.is_copy() {
        return Err(PartitionError::Fatal(FatalError::epochs_restarted(epoch, copy.end, below.end)));
    }
    Ok(leader.leader_epoch > epoch)
}

/// Handles a source that was truncated below the copy's end, or that lost a leader epoch without data. If no
/// batch of the copy is affected, no decision is needed.
async fn truncated(task: &Task, writer: ExactPartition, logs: Logs, to: i64) -> PartitionError {
    let done = async {
        let batch = batch_at(Side::Target, &task.context.target, &task.copy, to).await?;
        match (batch, task.context.config.on_divergence) {
            (None, _) => cut_without_data(task, writer, logs, to).await,
            (Some(_), OnDivergence::Stop) => says_where(task, logs.copy, to).await,
            (Some(batch), OnDivergence::Follow) => {
                task.context.topic_sync().allow_rewind(&task.topic).await?;
                cut(task, writer, logs, Truncation { to, boundary: batch.base_offset.min(to) }).await
            }
        }
    };
    done.await.unwrap_or_else(|partition_error| partition_error)
}

async fn says_where(task: &Task, copy: CopyState, to: i64) -> Result<PartitionError, PartitionError> {
    let epoch_end = task.context.source.epoch_end(&task.partition, copy.last_epoch);
    let source = question(Side::Source, epoch_end).await?;
    Ok(PartitionError::Fatal(FatalError::truncated(to, copy.end, copy.last_epoch, source)))
}

/// Removes offsets and leader epochs without data. The topic allows truncation only during this change.
async fn cut_without_data(
    task: &Task,
    writer: ExactPartition,
    logs: Logs,
    to: i64,
) -> Result<PartitionError, PartitionError> {
    let topic_sync = task.context.topic_sync();
    let topic = &task.topic;
    // Other partitions may still need the permission, so only one at a time changes it.
    let _turn = task.topic.changing.lock().await;
    let restores = topic_sync.allow_rewind(topic).await?;
    let done = cut(task, writer, logs, Truncation { to, boundary: to }).await;
    if let Some(restores) = restores {
        topic_sync.set_rewind(topic, restores).await?;
    }
    done
}

/// Truncates the copy to a batch boundary at or below `to`, then starts the comparison again.
async fn cut(
    task: &Task,
    mut writer: ExactPartition,
    logs: Logs,
    Truncation { to, boundary }: Truncation,
) -> Result<PartitionError, PartitionError> {
    let Logs { copy, source, .. } = logs;
    // The truncated data must be older than the leader epoch of the truncation, so request the current epoch.
    let leader = question(Side::Source, task.context.source.partition(&task.partition, true)).await?;
    // OffsetForLeaderEpoch names the topic, so its response may have come from a new one.
    if task.topic.is_other(leader.topic_id) {
        return Err(PartitionError::Fatal(FatalError::recreated(task.topic.id, leader.topic_id)));
    }
    lineage::check(task).await?;
    let source = SourcePosition { epoch: leader.leader_epoch.max(source.epoch), ..source };
    let before = epoch_of(entry_before(task, copy).await?);
    let left = epoch_of(history_before(task, boundary).await?);
    writer.resume_at(copy.end, before).await?;
    let truncate = Truncate { from: copy.end, to: boundary, epoch_before: left, source };
    writer.truncate(truncate).await?.await.map_err(|error| match error {
        // Another mirror has revoked the permission that it had granted.
        ExactError::PolicyViolation { message } => PartitionError::retriable(format!("target: {message}")),
        error => error.into(),
    })?;
    task.handle.end(boundary);
    let text = format!(
        "partition {}: truncated from {} to {boundary}, because the source was truncated to {to}",
        task.partition.index, copy.end
    );
    task.context.registry.done(&task.topic.name, text);
    Ok(PartitionError::Realign("the copy was truncated".to_owned()))
}

pub(super) async fn copy_state(task: &Task, found: TargetState) -> Result<CopyState, PartitionError> {
    let start = match found.end {
        0 => 0,
        _ => offset(Side::Target, &task.context.target, &task.copy, At::Earliest).await?,
    };
    Ok(CopyState { start, end: found.end, last_epoch: found.last_epoch })
}

async fn source_state(task: &Task, again: bool) -> Result<SourcePosition, PartitionError> {
    let source = &task.context.source;
    let info = task.source_leader(again).await?;
    let start = offset(Side::Source, source, &task.partition, At::Earliest).await?;
    let end = offset(Side::Source, source, &task.partition, At::Latest).await?;
    let source = SourcePosition { start, end: end.max(start), epoch: info.leader_epoch };
    task.handle.source(source);
    Ok(source)
}

/// Returns the copy's leader epoch just below its end, with its start. The source has the same one, because
/// both sides agree up to there.
async fn entry_before(task: &Task, copy: CopyState) -> Result<Option<EpochEntry>, PartitionError> {
    if copy.start == copy.end || copy.last_epoch < 0 {
        return Ok(None);
    }
    let last = |start| Some(EpochEntry { epoch: copy.last_epoch, start });
    let asked = copy.last_epoch.saturating_sub(1);
    if asked < 0 {
        return Ok(last(copy.start));
    }
    // The last epoch begins where the one below it ends.
    let below = question(Side::Target, task.context.target.epoch_end(&task.copy, asked)).await?;
    if below.end < copy.end { Ok(last(below.end)) } else { history_before(task, copy.end).await }
}

fn epoch_of(entry: Option<EpochEntry>) -> i32 {
    entry.map_or(-1, |entry| entry.epoch)
}

/// Returns the entry of the copy's epoch history just below an offset.
async fn history_before(task: &Task, offset: i64) -> Result<Option<EpochEntry>, PartitionError> {
    let target = &task.context.target;
    // The copy reports no leader epoch until the mirror writes one, and the cached metadata is not updated by
    // that, so refresh it.
    question(Side::Target, target.partition(&task.copy, true)).await?;
    let (_, entries) = question(Side::Target, target.epochs(&task.copy, -1)).await?;
    Ok(entries.into_iter().rev().find(|entry| entry.start < offset))
}

/// Sends OffsetForLeaderEpoch to both sides.
struct EpochQueries<'a>(&'a Task);

impl Histories for EpochQueries<'_> {
    type Error = PartitionError;

    async fn source_epoch_end(&mut self, epoch: i32) -> Result<EpochEnd, PartitionError> {
        question(Side::Source, self.0.context.source.epoch_end(&self.0.partition, epoch)).await
    }

    async fn copy_epoch_end(&mut self, epoch: i32) -> Result<EpochEnd, PartitionError> {
        question(Side::Target, self.0.context.target.epoch_end(&self.0.copy, epoch)).await
    }
}
