//! The complete result of a verification.

use super::report::{GroupReport, PartitionReport, Report};
use crate::inventory::{Inventory, Item, Kind, State};

/// The report of a verification, and the state of everything that was requested.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Verification {
    /// The reports on partitions and committed offsets, and the notes.
    pub report: Report,
    /// The offsets of groups that have read further at the target. They are no difference, whatever their verdict, and
    /// are not in the report.
    pub moved: Vec<GroupReport>,
    /// All items.
    pub inventory: Inventory,
}

impl Verification {
    /// Returns the exit code: 0 if nothing is missing, 1 if there is a difference, and 2 if something could not be
    /// compared.
    pub fn exit_code(&self) -> u8 {
        let differs = |item: &Item| {
            matches!(item.state, State::Pending | State::Failed | State::Stranded | State::Unsupported)
        };
        match self.inventory.missing().any(differs) {
            true => 1,
            false if self.inventory.is_complete() => 0,
            false => 2,
        }
    }
}

/// Returns the item of a partition.
pub(super) fn item(report: &PartitionReport) -> Item {
    let item =
        Item::new(Kind::Partition, format!("{}-{}", report.topic, report.partition), report.verdict.state())
            .of(&report.topic);
    if report.reason.is_empty() {
        item
    } else {
        item.because(format!("{}: {}", report.verdict_name(), report.reason))
    }
}
