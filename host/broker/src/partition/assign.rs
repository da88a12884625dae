//! Roles and replication on the append thread: changes of the leader, and responses that wait for followers.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::Notify;
use verbatim_contract::SourcePosition;
use verbatim_log::{Commit, Log};
use verbatim_protocol::error::ErrorCode;

use super::append::report;
use super::leadership::{Assignment, Leadership};
use super::reader::not_leader;
use super::role::Role;
use super::worker::Worker;
use crate::catalogue::PartitionId;
use crate::errors::ApiError;

impl Worker {
    /// Applies a change of a partition in the cluster. `None` means that this host does not lead it. `hurry` wakes the
    /// task that sends requests to the controller.
    pub(crate) fn assign(
        &mut self,
        id: PartitionId,
        assignment: Option<Assignment>,
        hurry: &Arc<Notify>,
    ) -> Result<(), ApiError> {
        let Some(partition) = self.partitions.get_mut(&id) else { return Ok(()) };
        let Some(assignment) = assignment else {
            partition.set_role(Role::NotLeader);
            partition.forget_source_start();
            partition.reader().set_source_known(false);
            let error = not_leader(&partition.topic().name, id.index);
            let waiting = self.waiting.remove(&id).unwrap_or_default();
            waiting.into_iter().for_each(|one| one.refuse(error.clone()));
            return Ok(());
        };
        if let Role::Leader(leadership) = partition.role()
            && leadership.epoch() == assignment.leader_epoch
        {
            leadership.assign(assignment);
            self.advance(id);
            return Ok(());
        }
        // Truncate before anybody is served under the new epoch, so that consumers notice it.
        let cut = match partition.role() {
            Role::Leader(before) => before.truncation().filter(|to| *to < partition.log().end()),
            Role::Standalone { .. } | Role::NotLeader => None,
        };
        let takes_over = matches!(partition.role(), Role::NotLeader);
        let log = partition.log_mut();
        let prepared = match cut {
            Some(_) => log.apply(&Commit { cut, ..Commit::default() }),
            None => Ok(()),
        };
        if cut.is_some() || takes_over {
            forget_source_end(log);
            partition.reader().set_source_known(false);
        }
        prepared.map_err(|error| report(partition.topic(), id, &error))?;
        let end = partition.log().end();
        let waiting = self.waiting.entry(id).or_default();
        for one in waiting.extract_if(.., |one| one.end > end) {
            let text = "the data was removed, because the source has truncated its log";
            one.refuse(ApiError::new(ErrorCode::NotLeaderOrFollower, text));
        }
        partition.flush().map_err(|error| report(partition.topic(), id, &error))?;
        let log = partition.log();
        let known = log.view().high_watermark;
        let epoch = assignment.leader_epoch;
        let node = self.setup.node;
        let leadership = Leadership::new(node, assignment, log.end(), known, Arc::clone(hurry));
        if let Role::Leader(before) = partition.role() {
            leadership.succeed(before);
        }
        partition.observe_leader_epoch(epoch);
        partition.set_role(Role::Leader(Arc::new(leadership)));
        tracing::debug!(topic = partition.topic().name, partition = id.index, epoch, "leading a partition");
        self.advance(id);
        Ok(())
    }

    /// Requests a new leader epoch by a truncation that removes nothing. Stock followers that have given up the partition then continue.
    pub(crate) fn renew_epoch(&mut self, id: PartitionId) {
        let Some(partition) = self.partitions.get(&id).filter(|partition| !partition.is_sealed()) else {
            return;
        };
        if let Role::Leader(leadership) = partition.role()
            && leadership.truncation().is_none()
            && leadership.delays_truncation(partition.log().end())
        {
            let topic = &partition.topic().name;
            tracing::info!(
                topic,
                partition = id.index,
                "a follower has stopped fetching; raising the leader epoch"
            );
        }
    }

    /// Moves the high watermark as far as the followers allow, and sends the responses that waited for it.
    pub(crate) fn advance(&mut self, id: PartitionId) {
        let Some(partition) = self.partitions.get_mut(&id) else { return };
        partition.advance();
        if let Err(error) = partition.follow_source_start() {
            report(partition.topic(), id, &error);
        }
        partition.reader().wake();
        let reached = partition.log().view().high_watermark;
        let Some(waiting) = self.waiting.get_mut(&id) else { return };
        for one in waiting.extract_if(.., |one| one.end <= reached) {
            // The connection may be closed.
            let _ = one.response.send(one.outcome);
        }
        if waiting.is_empty() {
            self.waiting.remove(&id);
        }
    }

    /// Refuses requests whose time limit has passed. The data remains in the log, so a retry may find it there. Returns the moment since which the oldest request
    /// has waited.
    pub(crate) fn expire_waiting(&mut self) -> Option<Instant> {
        let now = Instant::now();
        let oldest = self.waiting.values().flatten().map(|one| one.since).min();
        for one in
            self.waiting.values_mut().flat_map(|waiting| waiting.extract_if(.., |one| one.until <= now))
        {
            let text = "not all in-sync replicas have the data within the time limit";
            one.refuse(ApiError::new(ErrorCode::RequestTimedOut, text));
        }
        self.waiting.retain(|_, waiting| !waiting.is_empty());
        oldest
    }
}

/// Marks an end of the source above that of the log as unknown, until a mirror reports it again. The source, or another leader, may have
/// truncated what lies between them. Consumers that have read it must notice this.
fn forget_source_end(log: &mut Log) {
    let end = log.end();
    let Some(known) = log.source().filter(|source| source.end > end) else { return };
    let source = SourcePosition { start: known.start.min(end), end: -1, ..known };
    if let Err(error) = log.declare_source(source) {
        tracing::warn!(%error, "the source's position is kept in memory only");
    }
}
