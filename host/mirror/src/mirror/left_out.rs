//! Lets a copy begin after the messages of the old formats 0 and 1, if the operator accepts this.

use std::ops::Range;

use verbatim_client::exact_producer::{CopyState, SourcePosition};

use super::lineage;
use super::partition_error::{FatalError, PartitionError, Side};
use super::state::Skipped;
use super::task::Task;
use crate::old_formats;

/// Returns the offset from which on the source can be copied, and records the offsets that are left out.
pub(super) async fn start(
    task: &Task,
    copy: CopyState,
    source: SourcePosition,
) -> Result<i64, PartitionError> {
    let may_skip = copy.start == copy.end && task.context.config.target_config.skips_old_formats();
    // Without the option, only a copy that has already skipped them continues after them.
    let last = if may_skip { source.end } else { copy.start.min(source.end) };
    let start = end(task, source.start..last).await?;
    let reason = (start > source.start).then(|| describe(source.start..start));
    if task.topic.leave_out(&task.partition, reason.clone())
        && let Some(reason) = reason
    {
        task.note_difference(Some(&reason));
        task.handle.skipped(Skipped { from: source.start, to: start, reason });
    }
    Ok(start)
}

/// Decides about old messages at the beginning of a range that is to be copied.
pub(super) async fn met(task: &Task, range: Range<i64>, is_copy_empty: bool) -> PartitionError {
    if let Err(partition_error) = lineage::check(task).await {
        return partition_error;
    } else if is_copy_empty && task.context.config.target_config.skips_old_formats() {
        return PartitionError::Realign("the source has further messages in an old format".to_owned());
    }
    match end(task, range.clone()).await {
        Ok(end) => PartitionError::Fatal(FatalError::old_format(range.start..end, is_copy_empty)),
        Err(partition_error) => partition_error,
    }
}

/// Describes old messages that the copy lacks.
pub(super) fn describe(range: Range<i64>) -> String {
    format!(
        "{}; all these offsets are left out of the copy, even newer records between old ones",
        old_formats::describe(range)
    )
}

async fn end(task: &Task, range: Range<i64>) -> Result<i64, PartitionError> {
    let end = old_formats::end(&task.context.source, &task.partition, range).await;
    end.map_err(|stop| PartitionError::of_stop(Side::Source, &task.partition, stop))
}

impl FatalError {
    /// Describes old messages that stop a partition.
    pub(super) fn old_format(range: Range<i64>, is_at_start: bool) -> Self {
        let remedy = match is_at_start {
            true => {
                "Use --on-old-format skip to begin the copy after them, without any newer records between them, or wait until \
                 the source has deleted them. If the topic still has a message.format.version below 0.11, raise it first."
            }
            false => {
                "They follow newer records. Raise the topic's message.format.version. Once the source has deleted them, delete \
                 the copy and start the mirror again."
            }
        };
        Self { remedy, ..Self::failed(old_formats::describe(range)) }
    }
}
