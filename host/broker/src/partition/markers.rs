//! Transaction markers written by the host, which has no transaction coordinator.

use verbatim_batch::{BatchBuilder, ControlType, HEADER_LEN, place};
use verbatim_log::{ApplyError, Commit, Log, Placed};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::error::ErrorCode;

use super::{LocalPartition, Worker, report};
use crate::catalogue::PartitionId;
use crate::errors::ApiError;

/// The end of a producer's transaction, as decided by a transaction coordinator or an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) kind: ControlType,
    pub(crate) coordinator_epoch: i32,
}

/// Ends each open transaction durably with an ABORT marker under this leader epoch, and returns their
/// number. After a failure, the next call aborts the remaining transactions.
pub(super) fn abort_open(log: &mut Log, epoch: i32) -> Result<usize, ApplyError> {
    let open = log.open_transactions();
    for (_, producer_id) in &open {
        let state = log.producer(*producer_id);
        let (producer_epoch, coordinator_epoch) =
            state.map_or((0, 0), |state| (state.producer_epoch, state.coordinator_epoch.max(0)));
        let producer_id = *producer_id;
        let kind = ControlType::Abort;
        write(log, Marker { producer_id, producer_epoch, kind, coordinator_epoch }, epoch)?;
    }
    if !open.is_empty() {
        flush(log)?;
    }
    Ok(open.len())
}

impl Worker {
    /// Ends transactions of a normal partition durably and returns a result for each marker.
    ///
    /// A marker is written only if the transaction is open, so a repeated request has no effect.
    pub(crate) fn end_transactions(
        &mut self,
        id: PartitionId,
        markers: &[Marker],
    ) -> Result<Vec<ErrorCode>, ApiError> {
        let partition = self.online(id)?;
        check_topic(partition)?;
        let ended = end_all(partition.log_mut(), markers);
        let ended = ended.map_err(|error| report(partition.topic(), id, &error));
        partition.advance();
        partition.reader().wake();
        ended
    }
}

fn check_topic(partition: &LocalPartition) -> Result<(), ApiError> {
    let topic = &partition.topic().name;
    partition.reader().check_leads()?;
    if partition.is_sealed() {
        let text = format!("the topic is being promoted, try again, topic=`{topic}`");
        return Err(ApiError::new(ErrorCode::NotLeaderOrFollower, text));
    }
    if partition.topic().is_exact_on_disk() {
        let text = format!(
            "the topic is a copy, whose transactions end when the mirror copies the markers of the source: end them at the \
             source, or promote the copy if the source is lost, topic=`{topic}`"
        );
        // A coordinator omits the partition after this error. After any other one, its transaction would never end.
        let is_member = partition.reader().leadership().is_some();
        let code =
            if is_member { ErrorCode::UnsupportedForMessageFormat } else { ErrorCode::PolicyViolation };
        return Err(ApiError::new(code, text));
    }
    Ok(())
}

fn end_all(log: &mut Log, markers: &[Marker]) -> Result<Vec<ErrorCode>, ApplyError> {
    let mut codes = Vec::with_capacity(markers.len());
    let mut written = false;
    for marker in markers {
        let is_open = ends_open_transaction(log, marker);
        if is_open == Ok(true) {
            write(log, *marker, log.position().shown_epoch)?;
            written = true;
        }
        codes.push(is_open.err().unwrap_or(ErrorCode::None));
    }
    if written {
        flush(log)?;
    }
    Ok(codes)
}

/// Returns true if the producer has an open transaction. Like Apache Kafka, refuses epochs below the known
/// ones.
fn ends_open_transaction(log: &Log, marker: &Marker) -> Result<bool, ErrorCode> {
    let Some(known) = log.producer(marker.producer_id) else { return Ok(false) };
    if marker.producer_epoch < known.producer_epoch {
        return Err(ErrorCode::InvalidProducerEpoch);
    }
    if marker.coordinator_epoch < known.coordinator_epoch {
        return Err(ErrorCode::TransactionCoordinatorFenced);
    }
    Ok(known.open_transaction.is_some())
}

fn write(log: &mut Log, marker: Marker, epoch: i32) -> Result<(), ApplyError> {
    let now = now_ms();
    let position = log.position();
    let producer = (marker.producer_id, marker.producer_epoch);
    let built = BatchBuilder::marker(position.end, producer, now, marker.kind, marker.coordinator_epoch);
    // Building and placing such a small batch cannot fail.
    let Ok(mut batch) = built else { return Ok(()) };
    if place(&mut batch, position.end, epoch).is_err() {
        return Ok(());
    }
    let (head, payload) = batch.split_at_checked(HEADER_LEN).unwrap_or_default();
    let batches = [Placed { head, payload, received: None }];
    log.apply(&Commit { batches: &batches, now_ms: Some(now), ..Commit::default() })
}

fn flush(log: &mut Log) -> Result<(), ApplyError> {
    log.flush().map_err(|source| ApplyError::Failed { cut: None, source })
}
