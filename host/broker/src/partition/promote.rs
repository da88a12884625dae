//! The steps of a promotion that run on the append thread. The others are in `topics/promotion`.

use verbatim_batch::{BatchBuilder, HEADER_LEN};
use verbatim_log::{ApplyError, Commit, Log, Placed};

use super::append::report;
use super::local::LocalPartition;
use super::markers;
use super::worker::Worker;
use crate::catalogue::PartitionId;
use crate::errors::ApiError;

/// The producer ids from this one on are never reached by a Kafka cluster. Standalone hosts assign such ids.
const UNREACHED_IDS: i64 = 1 << 32;

/// A partition in a cluster whose last batch has been written.
pub(crate) struct Completed {
    /// The followers that have all batches.
    pub(crate) replicas: Vec<i32>,
    pub(crate) highest_producer_id: Option<i64>,
}

/// The obstacles to the promotion of a sealed partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Obstacles {
    /// The producers with an open transaction, each with its first offset.
    pub(crate) open: Vec<(i64, i64)>,
    /// The mirrored producer ids with this host's prefix.
    pub(crate) own_ids: Vec<i64>,
    /// The highest producer id that a Kafka cluster could assign.
    pub(crate) highest_producer_id: Option<i64>,
    /// The highest leader epoch.
    pub(crate) epoch: i32,
    /// The end of the log.
    pub(crate) end: i64,
    /// The number of offsets after the last batch, if other brokers must continue the log.
    pub(crate) gap: i64,
    /// The number of offsets between the end of the copy and the last declared end of the source, or `None`
    /// if no mirror has declared it.
    pub(crate) behind: Option<i64>,
}

impl Worker {
    /// Returns the obstacles to a promotion. With `seals`, the partition refuses writes from now on.
    pub(crate) fn obstacles(
        &mut self,
        id: PartitionId,
        own_prefix: u32,
        seals: bool,
    ) -> Result<Obstacles, ApiError> {
        let partition = self.online(id)?;
        partition.reader().check_leads()?;
        check_no_truncation(partition)?;
        if seals {
            partition.set_sealed(true);
        }
        let log = partition.log();
        let open = log.open_transactions().into_iter().map(|(first, producer)| (producer, first)).collect();
        let own = |producer: &i64| producer >> 32 == i64::from(own_prefix);
        let own_ids = log.producers().map(|(producer, _)| producer).filter(own).collect();
        let position = log.position();
        let behind = log.source().map(|source| source.end.saturating_sub(position.end).max(0));
        let is_member = partition.reader().leadership().is_some();
        let behind = behind.filter(|_| !is_member || partition.reader().is_source_known());
        let gap = if is_member { position.end.saturating_sub(log.view().batches_end) } else { 0 };
        Ok(Obstacles {
            open,
            own_ids,
            highest_producer_id: highest_producer_id(log),
            epoch: position.shown_epoch,
            end: position.end,
            gap,
            behind,
        })
    }

    /// Writes the last batches of a copy in a cluster, so that stock brokers can continue it: empty ones up to its end, which is
    /// at least `end`, and ABORT markers under a leader epoch of at least `epoch`. Repeating this has no effect.
    pub(crate) fn complete(
        &mut self,
        id: PartitionId,
        epoch: i32,
        end: Option<i64>,
    ) -> Result<Completed, ApiError> {
        let partition = self.online(id)?;
        let leadership = partition.reader().leadership().filter(|leadership| leadership.epoch() >= epoch);
        let leadership = leadership.ok_or_else(|| partition.reader().not_leader())?;
        check_no_truncation(partition)?;
        partition.set_sealed(true);
        let log = partition.log_mut();
        let before = log.view().batches_end;
        let end = log.end().max(end.unwrap_or(0));
        let written = fill(log, end).and_then(|()| markers::abort_open(log, leadership.epoch()));
        let aborted = written.map_err(|error| report(partition.topic(), id, &error))?;
        if partition.log().end() > before {
            partition.flush().map_err(|error| report(partition.topic(), id, &error))?;
            partition.reader().wake();
            tracing::info!(
                topic = partition.topic().name,
                partition = id.index,
                end,
                aborted,
                "last batches of a copy written"
            );
        }
        let log = partition.log();
        Ok(Completed {
            replicas: leadership.followers_at(log.end()),
            highest_producer_id: highest_producer_id(log),
        })
    }

    /// Returns the highest producer id of all partitions that a Kafka cluster could assign.
    pub(crate) fn highest_producer_id(&self) -> Option<i64> {
        self.partitions.values().filter_map(|partition| highest_producer_id(partition.log())).max()
    }

    /// Accepts writes again.
    pub(crate) fn unseal(&mut self, id: PartitionId) {
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.set_sealed(false);
        }
    }

    /// Turns an exact partition into a normal one with a leader epoch above `epoch_floor`, and aborts its
    /// open transactions. Returns the new epoch and the number of aborted transactions.
    pub(crate) fn promote(&mut self, id: PartitionId, epoch_floor: i32) -> Result<(i32, usize), ApiError> {
        let partition = self.online(id)?;
        let log = partition.log_mut();
        let promoted =
            log.promote(epoch_floor).and_then(|epoch| Ok((epoch, markers::abort_open(log, epoch)?)));
        let promoted = promoted.map_err(|error| report(partition.topic(), id, &error));
        partition.advance();
        partition.reader().wake();
        promoted
    }
}

/// Checks that no truncation waits. It changes what the copy lacks, and which transactions are open.
fn check_no_truncation(partition: &LocalPartition) -> Result<(), ApiError> {
    let Some(to) = partition.reader().leadership().and_then(|leadership| leadership.truncation()) else {
        return Ok(());
    };
    let topic = &partition.topic().name;
    let index = partition.policy().partition;
    Err(ApiError::storage(format!(
        "the copy has yet to follow a truncation of its source, try again when its leader epoch has been raised, topic=`{topic}`, \
         partition=`{index}`, cut=`{to}`"
    )))
}

/// Returns the highest producer id of a log that a Kafka cluster could assign.
pub(super) fn highest_producer_id(log: &Log) -> Option<i64> {
    log.producers().map(|(id, _)| id).filter(|id| *id < UNREACHED_IDS).max()
}

/// Covers the offsets from the last batch to `end` with empty batches, as Kafka's log cleaner does. Each offset keeps its epoch.
fn fill(log: &mut Log, end: i64) -> Result<(), ApplyError> {
    let view = log.view();
    let mut base = view.batches_end;
    let mut empty = Vec::new();
    while base < end {
        let later = view.epochs.entries().iter().map(|entry| entry.start).find(|start| *start > base);
        let count = i32::try_from(later.unwrap_or(end).min(end).saturating_sub(base)).unwrap_or(i32::MAX);
        let batch = BatchBuilder::new(base).leader_epoch(view.epochs.at(base).unwrap_or(0));
        let batch = batch.base_timestamp(-1).max_timestamp(-1).last_offset_delta(count.saturating_sub(1));
        empty.push(batch.build().map_err(|error| ApplyError::Invalid { detail: error.to_string() })?);
        base = base.saturating_add(i64::from(count));
    }
    let parts = empty.iter().filter_map(|batch| batch.split_at_checked(HEADER_LEN));
    let batches: Vec<_> = parts.map(|(head, payload)| Placed { head, payload, received: None }).collect();
    if batches.is_empty() {
        return Ok(());
    }
    let cut = Some(view.batches_end).filter(|cut| *cut < view.end);
    log.apply(&Commit { cut, batches: &batches, ..Commit::default() })
}
