//! Finds out why a partition that was fetched alone has returned no data below its end.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::exchange::PartitionFetch;
use super::settle::{Circumstances, LATER};
use super::shared::Shared;
use super::states::{FollowedPartition, Phase, Raw, ReadWait};
use super::{FetchPosition, Leader, Stop};
use crate::cluster::ClusterError;
use crate::exact_producer::EpochEnd;

/// The interval at which missing data is explained again while its reader remains before it, without and with
/// requests that wait.
const AGAIN: Duration = Duration::from_secs(1);
const AGAIN_AFTER_WAIT: Duration = Duration::from_secs(30);

/// The reason for missing data.
enum Absence {
    /// The log has none up to its end.
    Gap,
    /// The leader may need more time.
    Slow(ReadWait),
    /// The leader had enough time, but nothing shows that there is a gap.
    Unexplained(ClusterError),
    /// The log was truncated below the position. It has this epoch instead.
    Truncated(EpochEnd),
    /// The leader has another epoch now.
    Moved,
}

impl Shared {
    /// Explains an empty response with further requests, and continues accordingly.
    pub(super) fn explain(self: &Arc<Self>, ask: PartitionFetch, leader: Leader, about: Circumstances) {
        let shared = Arc::clone(self);
        self.spawn(async move {
            let end = shared.readable_end(leader);
            let absence = shared.absence(&ask, end, about).await;
            let mut states = shared.states();
            let Some(line) = states.line(ask.line, ask.generation) else { return };
            let again = if about.waited.is_zero() { AGAIN } else { AGAIN_AFTER_WAIT };
            match absence {
                Ok(Absence::Slow(patience)) => {
                    line.patience = Some(patience);
                    shared.queue(&mut states, ask.line, Phase::Patient, false);
                }
                // Only a reader that stores the batches needs to know. Others wait for the next batch.
                Ok(Absence::Unexplained(error)) if line.incarnation.is_some() => {
                    line.stop(Stop::Failed(error))
                }
                Ok(Absence::Unexplained(_)) => line.explained(ask.place, leader, end, again, false),
                Ok(Absence::Gap) => line.explained(ask.place, leader, end, again, about.proves),
                Ok(Absence::Truncated(end)) if end.epoch < 0 => line.stop(Stop::OutOfRange),
                Ok(Absence::Truncated(EpochEnd { epoch, end })) => line.stop(Stop::Diverging { epoch, end }),
                Ok(Absence::Moved) => shared.find(ask.line, ask.generation, LATER, true),
                Err(error) => line.stop(Stop::Failed(error)),
            }
        });
    }

    async fn absence(
        &self,
        ask: &PartitionFetch,
        end: i64,
        about: Circumstances,
    ) -> Result<Absence, ClusterError> {
        let FetchPosition { offset, last_epoch } = ask.place;
        if let Some(doubt) = self.cluster.doubt_gap(&ask.partition, offset..end, about.waited).await? {
            let until = doubt.until;
            let wait = doubt.next_wait(&ask.partition, about.waited);
            return Ok(wait.map_or_else(Absence::Unexplained, |wait| Absence::Slow(ReadWait { wait, until })));
        }
        if !about.proves || about.notices_truncation || last_epoch < 0 {
            return Ok(Absence::Gap);
        }
        Ok(match self.cluster.epoch_end_under(&ask.partition, ask.leader_epoch, last_epoch).await? {
            Some(end) if end.epoch < last_epoch || end.end < offset => Absence::Truncated(end),
            Some(_) => Absence::Gap,
            None => Absence::Moved,
        })
    }
}

impl FollowedPartition {
    /// Records that the missing data up to an end needs no further requests for some time, and tells the reader.
    fn explained(&mut self, place: FetchPosition, leader: Leader, end: i64, time: Duration, is_proved: bool) {
        self.explained = Some((end, Instant::now() + time));
        self.patience = None;
        self.phase = Phase::Full;
        self.give(Raw::empty(place, leader, is_proved));
    }
}
