//! The state that the task of a partition keeps between attempts.

use super::task::Task;
use super::tombstones::Tombstones;
use super::trouble::{Halt, Side, Trouble};
use crate::fetch::Stop;

/// Number of consecutive damaged batches after which the source is assumed to store them.
const DAMAGED_MAX: u32 = 3;

#[derive(Debug)]
pub(super) struct Tries {
    /// The copy's end has moved in this attempt.
    pub(super) progress: bool,
    /// Number of consecutive damaged batches.
    pub(super) damaged: u32,
    /// True after the first attempt.
    pub(super) again: bool,
    pub(super) tombstones: Tombstones,
}

impl Tries {
    /// Classifies the reason why the source is not read from `offset` on.
    pub(super) async fn stopped(&mut self, task: &Task, stop: Stop, offset: i64) -> Trouble {
        match stop {
            Stop::Diverging { epoch, end } => Trouble::Realign(format!(
                "the source's epoch {epoch} ends at {end}, below the current position"
            )),
            Stop::OutOfRange => Trouble::Realign(format!("the source has no offset {offset}")),
            Stop::Gone(said) => task.gone(said.into(), true).await,
            Stop::Corrupt(offset) => {
                self.damaged = self.damaged.saturating_add(1);
                match self.damaged >= DAMAGED_MAX {
                    true => Trouble::Halt(Halt::corrupt(&task.partition, offset)),
                    false => Trouble::Pass(
                        format!("the source sent a damaged batch at or after offset {offset}").into(),
                    ),
                }
            }
            Stop::Failed(error) => match Trouble::of_cluster(Side::Source, &error) {
                Trouble::Pass(pass) => task.gone(pass, false).await,
                trouble => trouble,
            },
            stop => Trouble::of_stop(Side::Source, &task.partition, stop),
        }
    }
}
