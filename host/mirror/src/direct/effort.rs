//! The time that the gaps of direct copies take, in the parts that the estimate of a migration needs.

use std::collections::BTreeMap;
use std::time::Duration;

use verbatim_client::cluster::Partition;

/// The time for the gaps of all partitions.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Effort {
    /// The time for each partition.
    pub partitions: BTreeMap<Partition, PartitionEffort>,
    /// The wait for the target to store log start offsets, during which records are copied.
    pub storing: Duration,
    /// The wait for its cleaner.
    pub cleaning: Duration,
    /// True if gaps are filled with transactions instead of markers.
    pub lacks_markers: bool,
}

/// The time for the gaps of one partition.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct PartitionEffort {
    /// The time for the offsets before its start, if no other partition is copied.
    pub start: Duration,
    /// The same for its other gaps.
    pub gaps: Duration,
    /// The part of `start` in which its leader is busy.
    pub start_work: Duration,
    /// The same of `gaps`.
    pub gaps_work: Duration,
    /// The time for the gaps that come with each new offset, judging by the latest sample.
    pub per_offset: Duration,
    /// True if many gaps share a round trip.
    pub has_chains: bool,
}

impl Effort {
    pub(crate) fn merge(&mut self, other: Self) {
        self.partitions.extend(other.partitions);
        self.storing = self.storing.max(other.storing);
        self.cleaning = self.cleaning.max(other.cleaning);
        self.lacks_markers |= other.lacks_markers;
    }

    /// Returns the time if one partition is filled after the other.
    pub(crate) fn sum(&self) -> Duration {
        self.partitions
            .values()
            .flat_map(|one| [one.start, one.gaps])
            .fold(self.cleaning, Duration::saturating_add)
    }
}
