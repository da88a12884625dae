//! The state that the task of a partition keeps between attempts.

use verbatim_client::fetch::Stop;

use super::partition_error::{FatalError, PartitionError, Side};
use super::task::Task;
use super::tombstones::Tombstones;

/// Number of consecutive damaged batches after which the source is assumed to store them.
const DAMAGED_MAX: u32 = 3;

#[derive(Debug)]
pub(super) struct RetryState {
    /// The copy's end has moved in this attempt.
    pub(super) progress: bool,
    /// Number of consecutive damaged batches.
    pub(super) damaged: u32,
    /// True after the first attempt.
    pub(super) again: bool,
    pub(super) tombstones: Tombstones,
}

impl RetryState {
    /// Classifies the reason why the source is not read from `offset` on.
    pub(super) async fn stopped(&mut self, task: &Task, stop: Stop, offset: i64) -> PartitionError {
        match stop {
            Stop::Diverging { epoch, end } => PartitionError::Realign(format!(
                "the source's epoch {epoch} ends at {end}, below the current position"
            )),
            Stop::OutOfRange => PartitionError::Realign(format!("the source has no offset {offset}")),
            Stop::Gone(said) => task.gone(said.into(), true).await,
            Stop::Corrupt(offset) => {
                self.damaged = self.damaged.saturating_add(1);
                match self.damaged >= DAMAGED_MAX {
                    true => PartitionError::Fatal(FatalError::corrupt(&task.partition, offset)),
                    false => PartitionError::retriable(format!(
                        "the source sent a damaged batch at or after offset {offset}"
                    )),
                }
            }
            Stop::Failed(error) => match PartitionError::of_cluster(Side::Source, &error) {
                PartitionError::Retriable(pass) => task.gone(pass, false).await,
                partition_error => partition_error,
            },
            stop => PartitionError::of_stop(Side::Source, &task.partition, stop),
        }
    }
}
