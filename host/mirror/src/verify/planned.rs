//! The partitions to compare, with the differences that their topics permit.

use super::logs::LogStatus;
use super::report::Both;
use crate::identity::Side;
use std::collections::BTreeMap;
use verbatim_client::cluster::Partition;

/// A partition that both sides have.
#[derive(Debug, Clone)]
pub(super) struct Planned {
    pub(super) partition: Partition,
    pub(super) stood: Both<LogStatus>,
    pub(super) permits: Permits,
}

/// Determines whether compaction can explain missing records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Cleanup {
    /// Neither side is compacted.
    #[default]
    Keeps,
    /// A side is compacted.
    Compacts,
    /// Only the copy has this policy. It is not compacted before its promotion, so only the source can lack records.
    OnlyCopySays,
    /// This side does not report its policy, and the other one is not compacted.
    Unreported(Side),
}

/// The differences that the topics' configs permit.
#[derive(Debug, Clone, Default)]
pub(super) struct Permits {
    pub(super) cleanup: Cleanup,
    /// The module that may have rewritten records of the target; `None` if the topic does not permit it.
    pub(super) rewriting_by: Option<String>,
    /// The id of the topic from which the target was copied, as reported by the target.
    pub(super) copy_of: Option<String>,
    /// True if batches may differ, and only their records must be equal.
    pub(super) by_records: bool,
    /// The ends of the target's partitions before they became direct copies.
    pub(super) continued_at: BTreeMap<i32, i64>,
}
