//! Receipts tell the offsets that a mirror has committed from those of consumers.
//!
//! A coordinator does not record who has committed an offset, and a mirror has no storage of its own. It therefore
//! commits each offset for a second group as well, whose id has [a prefix](RECEIPT_PREFIX). This works at any
//! coordinator, and a receipt is removed together with its topic.

use verbatim_client::cluster::{GroupOffset, Partition};
use verbatim_protocol::names::RECEIPT_PREFIX;

/// The record of a mirror's last commit for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Receipt {
    pub(crate) offset: i64,
    /// The offset that the commit replaces. It remains if the mirror stops between receipt and commit.
    pub(crate) before: Option<i64>,
}

impl Receipt {
    pub(crate) fn read(stored: &GroupOffset) -> Self {
        Self { offset: stored.offset, before: stored.metadata.parse().ok() }
    }

    pub(crate) fn stored(self, partition: Partition) -> GroupOffset {
        let metadata = self.before.map(|before| before.to_string()).unwrap_or_default();
        GroupOffset { partition, offset: self.offset, leader_epoch: -1, metadata }
    }

    /// Returns true if no consumer needs to have committed this offset. A second mirror may have committed one between
    /// both.
    pub(crate) fn covers(self, offset: i64) -> bool {
        offset == self.offset
            || self.before.is_some_and(|before| offset == before || (before..self.offset).contains(&offset))
    }
}

/// Returns the id of the group that holds the receipts of a group.
pub(crate) fn receipt_group(group: &str) -> String {
    format!("{RECEIPT_PREFIX}{group}")
}
