//! A single fetch of one partition, for callers that need only one response.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::FetchRequest;

use super::exchange::{FetchParams, PartitionFetch, PartitionResult, exchange};
use super::frames::{Unusable, first_false};
use super::witness::Witness;
use super::{FetchPosition, Leader, Stop};
use crate::BoxFuture;
use crate::cluster::combinable::Combinable as _;
use crate::cluster::{Cluster, ClusterError, Fault, FetchSizeLimit, NO_DATA, Partition};
use crate::fetch::exchange::exchange_shared;

/// The sizes of fetches that may share a request. A smaller one would rarely get a whole batch there.
const SHARED_BYTES: std::ops::RangeInclusive<usize> = 16 << 10..=1 << 20;

/// The parameters of a single fetch.
#[derive(Debug, Clone, Copy)]
pub struct FetchOnce {
    /// The time for which the leader may wait for data.
    pub wait: Duration,
    /// Maximum size in bytes. A single larger batch is returned whole.
    pub bytes_max: usize,
    /// True to read only below the last stable offset, and to return the aborted transactions.
    pub read_committed: bool,
}

/// The result of a single fetch of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fetched {
    /// Whole batches, as in a [`FetchedBatches`](super::FetchedBatches).
    pub batches: Bytes,
    /// The position after them.
    pub next: FetchPosition,
    /// The state of the leader's log.
    pub leader: Leader,
    /// The same as in a [`FetchedBatches`](super::FetchedBatches), but data in remote storage is only excluded by
    /// [`Cluster::fetch_patiently`].
    pub proves_end: bool,
    /// The aborted transactions to which these batches belong, as producer ids and first offsets in the
    /// leader's order.
    pub aborted: Vec<(i64, i64)>,
}

impl Cluster {
    /// Fetches once from a partition's leader, under this leader epoch. Retries retriable errors. Uses the
    /// shared connection, which is blocked while the leader waits for data.
    ///
    /// # Errors
    /// As [`PartitionStream::next`](super::PartitionStream::next).
    pub fn fetch_once<'a>(
        &'a self,
        partition: &'a Partition,
        place: FetchPosition,
        leader_epoch: i32,
        how: FetchOnce,
    ) -> BoxFuture<'a, Result<Fetched, Stop>> {
        self.fetch_over(Via::Shared, partition, place, leader_epoch, how)
    }

    fn fetch_over<'a>(
        &'a self,
        via: Via,
        partition: &'a Partition,
        place: FetchPosition,
        leader_epoch: i32,
        mut how: FetchOnce,
    ) -> BoxFuture<'a, Result<Fetched, Stop>> {
        Box::pin(async move {
            let mut tries = self.tries(format!("Fetch of {partition}"));
            let mut damaged = None;
            let begun = Instant::now();
            loop {
                let found = self.fetch(via, partition, place, leader_epoch, how, !tries.is_first()).await;
                let fault = match found {
                    Ok(Once::Fetched(fetched)) => return Ok(fetched),
                    Ok(Once::Stop(stop)) => return Err(stop),
                    Ok(Once::Withheld(throttle)) if begun.elapsed() < FetchSizeLimit::STARVED_AFTER => {
                        sleep(throttle).await;
                        continue;
                    }
                    Ok(Once::Withheld(_)) => return Err(starved(partition)),
                    Ok(Once::CutOff(bytes)) if bytes > how.bytes_max => {
                        how.bytes_max = bytes;
                        continue;
                    }
                    Ok(Once::CutOff(bytes)) => Fault::Passing(format!("a batch is cut off at {bytes} bytes")),
                    Ok(Once::Damaged(offset)) if damaged == Some(offset) => {
                        return Err(Stop::Corrupt(offset));
                    }
                    Ok(Once::Damaged(offset)) => {
                        damaged = Some(offset);
                        Fault::Passing(format!("the batch at {offset} is damaged"))
                    }
                    Err(fault) => fault,
                };
                match tries.failed(fault).await {
                    Ok(()) => {}
                    Err(ClusterError::Unknown(what)) => return Err(Stop::Gone(what)),
                    Err(error) => return Err(Stop::Failed(error)),
                }
            }
        })
    }

    /// Does the same as [`Cluster::fetch_once`], but gives the leader more and more time if it returns no data below its
    /// end, which may be in remote storage. These requests use their own connections. A result without batches means that
    /// there are none up to that end.
    ///
    /// # Errors
    /// As [`Cluster::fetch_once`], or there is neither data nor evidence of a gap after half a minute.
    pub fn fetch_patiently<'a>(
        &'a self,
        partition: &'a Partition,
        place: FetchPosition,
        leader_epoch: i32,
        mut how: FetchOnce,
    ) -> BoxFuture<'a, Result<Fetched, Stop>> {
        Box::pin(async move {
            let mut tries = self.tries(format!("Fetch of {partition}"));
            let mut via = Via::Shared;
            loop {
                let fetched = self.fetch_over(via, partition, place, leader_epoch, how).await?;
                let Leader { high_watermark, last_stable_offset, .. } = fetched.leader;
                let end = if how.read_committed { last_stable_offset } else { high_watermark };
                if !fetched.batches.is_empty() || place.offset >= end {
                    return Ok(fetched);
                }
                match self.doubt_gap(partition, place.offset..end, how.wait).await.map_err(Stop::Failed)? {
                    Some(doubt) => {
                        via = Via::Own;
                        how.wait = doubt.next_wait(partition, how.wait).map_err(Stop::Failed)?;
                    }
                    // A cluster without leader epochs cannot prove more.
                    None if fetched.proves_end || leader_epoch < 0 => return Ok(fetched),
                    None => {
                        let fault = Fault::Passing(format!("{NO_DATA} {} on", place.offset));
                        tries.failed(fault).await.map_err(Stop::Failed)?;
                    }
                }
            }
        })
    }

    async fn fetch(
        &self,
        via: Via,
        partition: &Partition,
        place: FetchPosition,
        leader_epoch: i32,
        how: FetchOnce,
        refresh: bool,
    ) -> Result<Once, Fault> {
        let (info, link) = self.leader(partition, refresh).await?;
        let (connection, _) = self.reach::<FetchRequest>(&link, 0).await?;
        if info.leader_epoch > leader_epoch {
            return Ok(Once::Stop(Stop::NewEpoch { epoch: info.leader_epoch }));
        }
        let connection = match via {
            Via::Shared => connection,
            Via::Own => {
                let mut config = self.config().client.clone();
                config.answer_max = config.answer_max.saturating_add(how.wait);
                Arc::new(self.dial(info.leader, config).await?)
            }
        };
        let ask = PartitionFetch {
            line: 0,
            generation: 0,
            partition: partition.clone(),
            topic_id: info.topic_id,
            place,
            leader_epoch,
            bytes_max: how.bytes_max,
            witness: Witness::default(),
        };
        let terms = FetchParams {
            wait: how.wait,
            bytes_min: i32::from(!how.wait.is_zero()),
            bytes_max: how.bytes_max.min(self.allowance().bytes()),
            read_committed: how.read_committed,
            formats: self.formats(),
        };
        let may_share = matches!(via, Via::Shared)
            && SHARED_BYTES.contains(&how.bytes_max)
            && self.allowance().bytes() / how.bytes_max > FetchRequest::OTHERS_MAX;
        let response = match may_share {
            true => exchange_shared((&connection, &link.fetches), &ask, terms).await?,
            false => exchange(&connection, std::slice::from_ref(&ask), terms).await?,
        };
        self.allowance().answered(terms.bytes_max, response.bytes, response.throttle);
        if response.is_withheld() && matches!(response.found.first(), Some(PartitionResult::Missing)) {
            return Ok(Once::Withheld(response.throttle));
        }
        // If no data was read before, none can have been truncated.
        let is_sure = response.notices_truncation || (response.is_fenced && place.last_epoch < 0);
        let proves = is_sure && response.throttle.is_zero() && leader_epoch >= 0;
        let found = response.found.into_iter().next().unwrap_or(PartitionResult::Missing);
        once(found, &ask, proves && response.bytes == 0)
    }
}

/// The connection of a request. A broker answers the requests of a connection in order.
#[derive(Clone, Copy)]
enum Via {
    Shared,
    Own,
}

/// The result of one request.
enum Once {
    Fetched(Fetched),
    Stop(Stop),
    /// The number of bytes that are needed for the whole batch.
    CutOff(usize),
    Damaged(i64),
    /// A quota requires this pause.
    Withheld(Duration),
}

fn once(found: PartitionResult, ask: &PartitionFetch, proves: bool) -> Result<Once, Fault> {
    let what = || format!("Fetch of {}", ask.partition);
    Ok(match found {
        PartitionResult::Data { whole, leader, aborted } => match first_false(&whole.batches, ask.place) {
            Some((before, _, offset)) if before.is_empty() => Once::Damaged(offset),
            Some((batches, next, _)) => {
                Once::Fetched(Fetched { batches, next, leader, proves_end: false, aborted })
            }
            None => {
                let batches = whole.batches;
                let next = whole.next;
                Once::Fetched(Fetched { batches, next, leader, proves_end: false, aborted })
            }
        },
        PartitionResult::Nothing { leader, is_plain, aborted } => Once::Fetched(Fetched {
            batches: Bytes::new(),
            next: ask.place,
            leader,
            proves_end: proves && is_plain,
            aborted,
        }),
        PartitionResult::Unusable(Unusable::CutOff(length)) => {
            Once::CutOff(length.unwrap_or(0).max(ask.bytes_max.saturating_mul(2)))
        }
        PartitionResult::Unusable(Unusable::Damaged { offset, .. }) => Once::Damaged(offset),
        PartitionResult::Unusable(Unusable::Format { offset, magic }) => {
            Once::Stop(old_format(ask, offset, magic))
        }
        PartitionResult::Diverging(end) => Once::Stop(Stop::Diverging { epoch: end.epoch, end: end.end }),
        PartitionResult::OutOfRange => Once::Stop(Stop::OutOfRange),
        PartitionResult::Moved(code) | PartitionResult::Refused(code) => {
            return Err(Fault::of_code(&what(), code));
        }
        PartitionResult::Passing(code) => return Err(Fault::Passing(describe(code))),
        PartitionResult::Missing => {
            return Err(Fault::Passing("the response does not contain it".to_owned()));
        }
    })
}

/// Creates the stop for a quota that lets no data through.
pub(super) fn starved(partition: &Partition) -> Stop {
    let what = format!("Fetch of {partition}");
    let last = FetchSizeLimit::STARVED.to_owned();
    Stop::Failed(ClusterError::Unavailable { what, attempts: 1, last })
}

impl ClusterError {
    /// Returns true if a leader has answered fetches for a long time without the data that it has, for example because of a
    /// quota or of remote storage.
    pub fn is_stall(&self) -> bool {
        matches!(self, Self::Unavailable { last, .. } if last == FetchSizeLimit::STARVED || last.starts_with(NO_DATA))
    }
}

impl Stop {
    /// Returns true if the partition has stopped at a message of the formats 0 and 1.
    pub fn is_old_format(&self) -> bool {
        matches!(self, Self::Failed(ClusterError::Refused { code: OLD_FORMAT, .. }))
    }
}

/// UNSUPPORTED_FOR_MESSAGE_FORMAT.
const OLD_FORMAT: i16 = 43;

/// Creates the stop for messages in the format of Kafka before 0.11.
pub(super) fn old_format(ask: &PartitionFetch, offset: i64, magic: i8) -> Stop {
    let what = format!("message format at {offset} of {}: magic {magic}, expected 2", ask.partition);
    Stop::Failed(ClusterError::Refused { what, code: OLD_FORMAT })
}
