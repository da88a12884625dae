//! Appends batches to a direct copy, and checks the offset of each.

use std::ops::Range;

use tokio::time::Instant;
use verbatim_protocol::error::ErrorCode;

use super::pipeline::Pipeline;
use super::rebatch::Append;
use super::writer::{Writer, failed, moved, now};
use super::{SessionEnd, spoiled};
use crate::direct::batcher::{Failure, Outcome, RESTAMPED, Request};
use crate::direct::records::{Fillers, Repeated, Stage};
use crate::mirror::audit::unreadable;
use crate::mirror::partition_error::{PartitionError, RetriableError};
use crate::mirror::status::Amount;

const TOO_LARGE: [ErrorCode; 2] = [ErrorCode::MessageTooLarge, ErrorCode::RecordListTooLarge];
/// The refusals that have nothing to do with the batches of a partition.
const OF_BROKERS: [ErrorCode; 3] =
    [ErrorCode::NotLeaderOrFollower, ErrorCode::NotEnoughReplicas, ErrorCode::RequestTimedOut];
/// Sequence numbers begin at 0 again after the largest one.
const SEQUENCES: i32 = i32::MAX;
/// The size from which on a batch indicates a backlog, which can saturate the network.
const BACKLOG_BYTES: usize = 512 << 10;

impl Writer<'_> {
    /// Returns the rule for further appends, unless each one must wait for the response to the previous one.
    pub(super) async fn pipeline(&self) -> Option<Pipeline> {
        let acknowledged_ms = self.acknowledged_ms.filter(|_| !self.configured.may_restamp)?;
        let expiration = self.direct.expirations.of(&self.task.context.target, self.leader.node);
        Pipeline::new(self.task.stop.run_until_cancelled(expiration).await??, acknowledged_ms, now())
    }

    pub(super) async fn append(&mut self, append: &Append) -> Result<(), SessionEnd> {
        self.append_all(std::slice::from_ref(append)).await
    }

    /// Appends consecutive batches, which a [`Pipeline`] must have admitted.
    pub(super) async fn append_all(&mut self, appends: &[Append]) -> Result<(), SessionEnd> {
        let may_queue = appends.len() > 1 || appends.iter().any(|one| one.bytes() >= BACKLOG_BYTES);
        if may_queue && !std::mem::replace(&mut self.at.may_queue, true) {
            self.save().await?;
        }
        let direct = self.direct;
        let requests = self.requests(appends).map_err(unreadable)?;
        direct.keep_timestamps(&self.task.topic, self.leader.node).await?;
        let _change = direct.claims.changes.begin().await;
        let outcomes = self.write_all(requests).await?;
        self.queued_at = may_queue.then(Instant::now).or(self.queued_at);
        let misplaced = misplaced(self.at.end, appends, &outcomes);
        let acknowledged = appends.iter().zip(outcomes).try_for_each(|(append, outcome)| match outcome {
            Ok(base) => self.acknowledge(append, base),
            // The next alignment compares whatever the leader has stored of the rest.
            Err(failure) => Err(self.not_appended(failure, append.bytes(), append.count)),
        });
        if let Some(offsets) = misplaced {
            self.report_if_late(offsets).await;
        }
        acknowledged?;
        self.save_if_due().await
    }

    fn requests(&self, appends: &[Append]) -> Result<Vec<Request>, String> {
        let request = if self.fillers == Some(Fillers::Start) { Request::Fill } else { Request::Append };
        let mut sequence = self.at.sequence;
        let requests = appends.iter().map(|append| {
            let batch = append.by(self.at.producer, self.at.epoch, sequence)?;
            sequence = sequence_after(sequence, append);
            Ok(request(batch))
        });
        requests.collect()
    }

    pub(super) fn acknowledge(&mut self, append: &Append, base: i64) -> Result<(), SessionEnd> {
        let from = self.at.end;
        let count = i64::from(append.count);
        if base != from {
            let range =
                format!("the records of offsets {from} to {}", from.saturating_add(count).saturating_sub(1));
            let reason = match base {
                RESTAMPED => format!(
                    "{range} got new timestamps, because the topic has message.timestamp.type=LogAppendTime"
                ),
                _ => format!(
                    "{range} were stored from offset {base} on, because something else was written to the copy"
                ),
            };
            return Err(spoiled(self.at.spoiled.insert(reason), from).into());
        }
        self.acknowledged_ms = Some(append.max_timestamp);
        self.at.sequence = sequence_after(self.at.sequence, append);
        self.at.first_record = self.at.first_record.or(append.real.map(|(first, _)| first));
        self.at.last_record = append.real.map(|(_, last)| last).or(self.at.last_record);
        self.at.segment_ms.get_or_insert(append.max_timestamp);
        self.at.last_filler = append.last_filler.or(self.at.last_filler);
        let amount = Amount {
            batches: 1,
            records: append.records,
            bytes: append.bytes() as u64,
            last_ms: append.max_timestamp,
        };
        self.advance(count, if append.records > 0 { amount } else { Amount::default() });
        Ok(())
    }

    /// Reports misplaced records that no alignment will find. A broker that has forgotten the producer cannot refuse them.
    pub(super) async fn report_if_late(&self, offsets: Range<i64>) {
        let store = &self.direct.claims.store;
        let copy = &self.task.copy;
        let state = store.sync().await.and_then(|()| store.state(&copy.topic));
        if !state.as_ref().is_ok_and(|state| state.stage == Stage::Copy) {
            tracing::error!(partition = %copy, ?offsets, "a late write has stored records a second time");
            // Without a topic id, it may have reached a later copy.
            let claim = state.as_ref().map_or(&self.configured.claim, |state| &state.claim);
            let _ = store.put(claim, Some(copy.index), Some(&Repeated(offsets))).await;
        }
    }

    fn not_appended(&mut self, failure: Failure, bytes: usize, records: i32) -> SessionEnd {
        let Failure::Refused { code, .. } = failure else { return failed(failure).into() };
        let code = ErrorCode::from_number(code);
        if code.is_some_and(|code| !OF_BROKERS.contains(&code)) {
            self.carry_over.append_refused_at = Some(Instant::now());
        }
        match code {
            Some(code) if TOO_LARGE.contains(&code) && records > 1 => {
                self.carry_over.bytes_max =
                    Some(bytes.min(self.carry_over.bytes_max.unwrap_or(self.configured.merge_max)) / 2);
                SessionEnd::Again
            }
            Some(code) if TOO_LARGE.contains(&code) => {
                let reason =
                    format!("target: the record at offset {} needs {bytes} bytes: {failure}", self.at.end);
                let remedy = "Raise max.message.bytes and segment.bytes of the source's topic, or grant this user AlterConfigs on the copy.";
                PartitionError::Retriable(RetriableError { remedy: Some(remedy.to_owned()), ..reason.into() })
                    .into()
            }
            code => {
                self.carry_over.doubts_sequence = matches!(
                    code,
                    Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch)
                );
                moved(failure)
            }
        }
    }
}

pub(super) const fn sequence_after(sequence: i32, append: &Append) -> i32 {
    sequence.wrapping_add(append.count) & SEQUENCES
}

/// Returns the offsets from the first to the last record that was stored elsewhere, if the appends belong at `end`.
fn misplaced(mut end: i64, appends: &[Append], outcomes: &[Outcome]) -> Option<Range<i64>> {
    let ranges = appends.iter().zip(outcomes).filter_map(|(append, outcome)| {
        let expected = end;
        end = end.saturating_add(append.count.into());
        let base = *outcome.as_ref().ok().filter(|base| ![expected, RESTAMPED].contains(base))?;
        Some(base..base.saturating_add(append.count.into()))
    });
    ranges.reduce(|all, one| all.start..one.end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_misplaced_batches_of_a_pipeline_are_found() -> Result<(), String> {
        let appends = vec![Append::before_start(10, usize::MAX, 0)?; 3];
        assert_eq!(misplaced(0, &appends, &[Ok(0), Ok(10), Ok(20)]), None);
        assert_eq!(misplaced(0, &appends, &[Err(Failure::Withheld), Ok(50), Ok(65)]), Some(50..75));
        assert_eq!(misplaced(0, &appends, &[Ok(0), Ok(50), Ok(RESTAMPED)]), Some(50..60));
        Ok(())
    }
}
