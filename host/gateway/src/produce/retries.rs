//! Recognizes the retry of a stored batch where its leader cannot: the batch is in the former cluster, or a newer rule refuses it.
//!
//! Its producer must learn that it is stored, or it would write the records again. DescribeProducers shows only the last sequence, which a
//! batch with new records can have too, so the proof is the batch in the log.

mod search;

use std::time::Duration;

use verbatim_batch::{Header, frames};
use verbatim_client::cluster::{At, Cluster, ClusterError, Partition};
use verbatim_client::committed::failure;
use verbatim_client::fetch::{FetchOnce, FetchPosition};
use verbatim_client::table::offset;

pub(crate) use self::search::{Found, Search, distance};
use super::log_ends::{self, End, POLL};

/// The time for finding out which batches of a request are stored, and the usual limit of the bytes that are read for each.
pub(crate) const LOOK_MAX: Duration = Duration::from_secs(10);
pub(crate) const SEARCH_BYTES_MAX: usize = 64 << 20;
/// The search goes backwards in steps of offsets. Each step must be read completely, so steps grow only while they have
/// few bytes.
const FIRST_STEP: i64 = 16;
const STEP_BYTES: usize = 2 << 20;
const FETCH: FetchOnce = FetchOnce { wait: Duration::ZERO, bytes_max: 1 << 20, read_committed: false };

/// The batches of a producer in one cluster's partition.
pub(crate) struct Log<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) partition: &'a Partition,
    pub(crate) producer_id: i64,
}

impl Log<'_> {
    /// Returns the stored batch that this one repeats, once all in-sync replicas have it. The caller limits the time.
    pub(super) async fn original_of(&self, batch: &Header) -> Result<Option<Header>, ClusterError> {
        let producers = self.cluster.producers(self.partition).await?;
        let own = (self.producer_id, batch.producer_epoch.into());
        let Some(producer) =
            producers.iter().find(|one| (one.id, one.epoch) == own && one.last_sequence >= 0)
        else {
            return Ok(None);
        };
        let mut search = Search::new(batch, producer.last_sequence, SEARCH_BYTES_MAX);
        self.search(&mut search, None).await?;
        Ok(search.found().and_then(Found::original))
    }

    /// Goes backwards from the end in growing steps, until the search has ended or has reached the last sequence of an earlier log.
    pub(crate) async fn search(&self, search: &mut Search, earlier: Option<i32>) -> Result<(), ClusterError> {
        if !search.continues_after(earlier) {
            return Ok(());
        }
        // All further answers must come from one leader.
        let epoch = self.cluster.partition(self.partition, true).await?.leader_epoch;
        let mut end = log_ends::of(self.cluster, self.partition, epoch, End::Log).await?;
        let mut step = FIRST_STEP;
        while log_ends::of(self.cluster, self.partition, epoch, End::HighWatermark).await? < end {
            tokio::time::sleep(POLL).await;
        }
        let start = offset(self.cluster, self.partition, At::Earliest).await?;
        while end > start && search.continues_after(earlier) {
            let from = end.saturating_sub(step).max(start);
            let mut own = Vec::new();
            let mut bytes = 0;
            let mut next = FetchPosition { offset: from, last_epoch: -1 };
            while next.offset < end && search.continues_after(earlier) {
                let fetched = self.cluster.fetch_once(self.partition, next, epoch, FETCH).await;
                let fetched = fetched.map_err(|stop| failure(self.partition, stop))?;
                for frame in frames(&fetched.batches) {
                    let Some(header) = frame.header().filter(|header| header.base_offset < end) else {
                        break;
                    };
                    own.extend((header.producer_id == self.producer_id).then_some(header));
                    bytes += frame.bytes().len();
                    search.count(frame.bytes().len());
                }
                next.offset = if fetched.batches.is_empty() { end } else { fetched.next.offset };
            }
            own.iter().rev().for_each(|header| search.look_at(header));
            end = from;
            step = if bytes < STEP_BYTES { step.saturating_mul(4) } else { (step / 2).max(1) };
        }
        Ok(())
    }
}
