//! Writes many transactions of a partition without waiting for a response in between.
//!
//! A broker handles the requests of a connection one after the other. If a Produce with `acks=0` fails, it closes the connection
//! and discards the rest. So in a chain of such appends and of markers, no marker takes the offset of a refused record.
//!
//! Nothing stops an append after a refused marker. A [lowered](super::lowering) config removes the usual cause of this, and the
//! last append of a chain has a response, whose offset shows any other.

use std::time::Duration;

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::cluster::{ClusterError, Partition};
use verbatim_protocol::clock::now_ms;

use super::batcher::{Failure, Markers, Outcome, PartitionLeader, Request};
use super::gap_method::Clients;
use crate::committed::{self, Scan};

/// The number of gaps from which on a chain saves round trips, although a checkpoint precedes it.
pub(crate) const GAPS_MIN: usize = 3;
/// The limits of the number of appends in a chain, and the number in the first one.
const LENGTH_MIN: usize = 8;
const LENGTH_MAX: usize = 1_000;
const LENGTH_FIRST: usize = 32;
/// The factor by which a chain can be longer than the one before.
const GROWTH: usize = 4;
/// The time that a chain is meant to take. A promotion, and the other partitions on its connection, have to wait for it.
const TIME: Duration = Duration::from_secs(1);
/// The bytes that a chain may have for each append, and in all.
const LINK_BYTES: usize = 32 << 10;
const BYTES_MAX: usize = 4 << 20;

const KEPT_OPEN: &str = "the target goes on with a connection after it has refused a write with acks=0";

/// The size of the next chain of a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Length(usize);

impl Default for Length {
    fn default() -> Self {
        Self(LENGTH_FIRST)
    }
}

impl Length {
    pub(crate) const fn appends(self) -> usize {
        self.0
    }

    pub(crate) fn bytes(self) -> usize {
        self.0.saturating_mul(LINK_BYTES).min(BYTES_MAX)
    }

    /// Returns the size after a chain with this number of appends has taken this time.
    pub(crate) fn after(self, appends: usize, taken: Duration) -> Self {
        let fitting = TIME.as_micros().saturating_mul(appends as u128) / taken.as_micros().max(1);
        let fitting = usize::try_from(fitting).unwrap_or(usize::MAX);
        // A short chain is mostly its round trip, and says nothing against a longer one.
        let next = if taken < TIME { fitting.clamp(self.0, self.0.saturating_mul(GROWTH)) } else { fitting };
        Self(next.clamp(LENGTH_MIN, LENGTH_MAX))
    }
}

/// Returns the reason if a target that accepts markers is unfit for chains. Without a scratch partition, it writes nothing.
pub(crate) async fn probe(
    clients: Clients<'_>,
    scratch: Option<&Partition>,
) -> Result<Result<(), String>, ClusterError> {
    match scratch {
        Some(scratch) => probe_at(clients, scratch).await,
        None => probe_nowhere(clients).await,
    }
}

/// Sends a chain to a partition that does not exist.
async fn probe_nowhere(
    Clients { cluster, batcher, .. }: Clients<'_>,
) -> Result<Result<(), String>, ClusterError> {
    let nowhere = PartitionLeader::nowhere(cluster.brokers().await?.first().map_or(-1, |broker| broker.id));
    let markers = Markers { count: 0, ..Markers::one(0) };
    is_closed(batcher.send_alone(&nowhere, chain(markers, 0)?).await)
}

/// Writes a chain, and then one whose first append has the epoch before the fence.
async fn probe_at(
    Clients { cluster, batcher, coordinators }: Clients<'_>,
    scratch: &Partition,
) -> Result<Result<(), String>, ClusterError> {
    let producer = coordinators.new_producer().await?;
    let marker = Markers { epoch: 1, ..Markers::one(producer) };
    let leader = batcher.lead(scratch, true).await?;
    let start = batcher.send(&leader, Request::End, None).await.map_err(unavailable)?;
    if let Err(failure) = batcher.send_alone(&leader, chain(marker, 1)?).await {
        return match failure {
            Failure::NotSent(error) => Err(error),
            failure => Ok(Err(format!("a write with acks=0 and a marker: {failure}"))),
        };
    }
    if let kept @ Err(_) = is_closed(batcher.send_alone(&leader, chain(marker, 0)?).await)? {
        return Ok(kept);
    }
    let end = batcher.send(&leader, Request::End, None).await.map_err(unavailable)?;
    let mut scan = Scan::new(cluster, scratch, start..end);
    let mut are_markers = Vec::new();
    while let Some(batch) = scan.next().await.map_err(|stop| committed::failure(scratch, stop))? {
        // Other mirrors may write at the same time.
        if batch.header.producer_id == producer {
            are_markers.push(batch.header.attributes.is_control());
        }
    }
    Ok(match are_markers.as_slice() {
        [false, true, false] => Ok(()),
        _ => Err("the target does not store the requests of a connection in their order".to_owned()),
    })
}

/// Builds a chain of two records with this producer epoch, and these markers between them.
fn chain(markers: Markers, epoch: i16) -> Result<Vec<Request>, ClusterError> {
    let batch = |sequence| {
        let record = NewRecord::new(0, now_ms()).key(b"chain");
        let built = BatchBuilder::new(0).producer(markers.producer, epoch, sequence).record(record).build();
        built.map(Bytes::from).map_err(|error| ClusterError::Contradictory(error.to_string()))
    };
    Ok(vec![Request::Link(batch(0)?, markers), Request::Append(batch(1)?)])
}

fn is_closed(outcome: Outcome) -> Result<Result<(), String>, ClusterError> {
    match outcome {
        Err(Failure::Lost(_)) => Ok(Ok(())),
        Err(Failure::NotSent(error)) => Err(error),
        _ => Ok(Err(KEPT_OPEN.to_owned())),
    }
}

fn unavailable(failure: Failure) -> ClusterError {
    ClusterError::Unavailable { what: "a chain".to_owned(), attempts: 1, last: failure.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chains_grow_until_they_take_a_second() {
        let next = |now, appends, ms| Length(now).after(appends, Duration::from_millis(ms)).appends();
        assert_eq!(next(32, 32, 60), 128);
        assert_eq!(next(400, 400, 500), 800);
        assert_eq!(next(800, 800, 100), LENGTH_MAX);
        assert_eq!(next(800, 4, 200), 800);
        assert_eq!(next(800, 800, 4_000), 200);
        assert_eq!(next(800, 800, 400_000), LENGTH_MIN);
    }
}
