//! The role of this host for a partition, which determines the leader epoch, the high watermark and the in-sync
//! replicas.

use std::sync::Arc;

use verbatim_contract::Replica;
use verbatim_log::{ApplyError, Log};

use super::leadership::Leadership;
use crate::config::FlushPolicy;

/// The role of this host for a partition.
#[derive(Clone, Debug)]
pub(crate) enum Role {
    /// Leads the partition of a standalone host, which is its only replica.
    Standalone {
        /// This node's id.
        node: i32,
        /// Determines which part of the log this replica acknowledges.
        flush: FlushPolicy,
    },
    /// Leads the partition in a cluster.
    Leader(Arc<Leadership>),
    /// Does not lead the partition.
    NotLeader,
}

impl Role {
    /// Begins to lead a partition. A normal one gets a new leader epoch, which is durable before the first write.
    /// An exact one keeps the epochs of its source.
    pub(crate) fn lead(log: &mut Log, node: i32, flush: FlushPolicy) -> Result<Self, ApplyError> {
        if !log.is_exact() {
            log.begin_epoch(None)?;
        }
        let role = Self::Standalone { node, flush };
        role.advance(log);
        Ok(role)
    }

    /// Moves the high watermark to the lowest position that all in-sync replicas have acknowledged.
    pub(crate) fn advance(&self, log: &mut Log) {
        let reached = match self {
            Self::Standalone { flush: FlushPolicy::Always, .. } => log.durable_end(),
            Self::Standalone { flush: FlushPolicy::Interval | FlushPolicy::Never, .. } => log.end(),
            Self::Leader(leadership) => leadership.advance(log.durable_end()),
            Self::NotLeader => return,
        };
        log.set_high_watermark(reached);
    }

    /// Returns the replicas of the partition.
    pub(crate) fn replicas(&self, log: &Log) -> Vec<Replica> {
        match self {
            Self::Standalone { node, .. } => {
                vec![Replica { id: *node, in_sync: true, online: log.offline().is_none() }]
            }
            Self::Leader(leadership) => leadership.replicas(),
            Self::NotLeader => Vec::new(),
        }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use verbatim_batch::BatchBuilder;
    use verbatim_batch::HEADER_LEN;
    use verbatim_log::{Commit, Config, Placed};
    use verbatim_test_disk::SimDisk;

    use super::*;

    #[test]
    fn the_high_watermark_follows_the_flush_policy() {
        let policies = [(FlushPolicy::Always, 0), (FlushPolicy::Interval, 5), (FlushPolicy::Never, 5)];
        for (flush, before) in policies {
            let config = Config { exact: true, ..Config::default() };
            let mut log = Log::create(Path::new("/data"), config, Arc::new(SimDisk::default())).unwrap();
            let role = Role::lead(&mut log, 1, flush).unwrap();
            let batch = BatchBuilder::new(0).leader_epoch(3).last_offset_delta(4).build().unwrap();
            let (head, payload) = batch.split_at(HEADER_LEN);
            let batches = [Placed { head, payload, received: None }];
            log.apply(&Commit { batches: &batches, ..Commit::default() }).unwrap();
            role.advance(&mut log);
            assert_eq!(log.view().high_watermark, before, "{flush:?}");
            log.flush().unwrap();
            role.advance(&mut log);
            assert_eq!(log.view().high_watermark, 5, "{flush:?}");
        }
    }
}
