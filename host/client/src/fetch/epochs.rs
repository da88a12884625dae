//! Reads a leader's epoch history with OffsetForLeaderEpoch.
//!
//! The response to epoch q contains the largest epoch at or below q and the start of the next epoch. Below the
//! first entry, the response is q and the start of the first entry (R42). So the response to e - 1 contains the
//! start of epoch e. A response that repeats the requested epoch does not show whether this epoch is an entry.
//! The next request, for the epoch below, shows it, because the starts of entries strictly increase.
//!
//! Redpanda's epochs are the terms of Raft, and it always repeats the requested one. A term without records ends where
//! the previous one does, and a term that had no leader ends at the log start offset. Neither is an entry, and both look
//! like the responses below the first entry. The epoch of the log's first offset tells them apart.

use std::sync::Arc;
use std::time::Duration;

use verbatim_batch::frames;
use verbatim_protocol::messages::ListOffsetsRequest;
use verbatim_protocol::tag::EpochEntry;

use crate::cluster::link::Link;
use crate::cluster::tries::Fault;
use crate::cluster::types::{At, ClusterError, Partition};
use crate::cluster::{Cluster, ask};
use crate::exact_producer::EpochEnd;
use crate::fetch::{FetchOnce, FetchPosition, Stop};

/// The maximum number of requests for a history. Kafka's logs usually have only a few entries.
const REQUESTS_MAX: usize = 65_536;
/// Before this version of ListOffsets, some brokers report their current epoch for every offset.
const LISTED_EPOCHS_FROM: i16 = 7;

impl Cluster {
    /// Returns the entries above `above`, and the leader epoch under which all of them were read.
    pub(crate) async fn walk_epochs(
        &self,
        partition: &Partition,
        above: i32,
        refresh: bool,
    ) -> Result<(i32, Vec<EpochEntry>), Fault> {
        let (leader, link) = self.leader(partition, refresh).await?;
        let current = leader.leader_epoch;
        if current < 0 {
            return Ok((-1, Vec::new()));
        }
        let mut walk = Walk { cluster: self, partition, link, current, first: None, requests: 0 };
        Ok((current, walk.down(above).await?))
    }
}

struct Walk<'a> {
    cluster: &'a Cluster,
    partition: &'a Partition,
    link: Arc<Link>,
    current: i32,
    first: Option<First>,
    requests: usize,
}

/// The log start offset, and the epoch that the leader reports for it.
#[derive(Clone, Copy)]
struct First {
    offset: i64,
    epoch: i32,
    is_reliable: bool,
}

impl Walk<'_> {
    async fn down(&mut self, above: i32) -> Result<Vec<EpochEntry>, Fault> {
        let mut entries = Vec::new();
        let mut asked = self.current;
        let mut last = self.ask(asked).await?;
        while last.epoch > above {
            if last.epoch > asked {
                return Err(self.contradicted(asked, last));
            }
            let epoch = last.epoch;
            let repeats = last.epoch == asked;
            let below;
            (asked, below) = self.below(epoch).await?;
            // The current epoch is always an entry.
            let is_none = repeats && epoch != self.current && below.end >= last.end;
            if below.end < 0 || (is_none && !self.has_data_below(epoch).await?) {
                break;
            }
            entries.extend((!is_none).then_some(EpochEntry { epoch, start: below.end }));
            last = below;
        }
        entries.reverse();
        Ok(entries)
    }

    /// Returns the next lower epoch whose response contains the start of this one, with that response.
    async fn below(&mut self, mut epoch: i32) -> Result<(i32, EpochEnd), Fault> {
        loop {
            epoch = epoch.saturating_sub(1);
            if epoch < 0 {
                return Ok((epoch, EpochEnd { epoch: -1, end: self.first().await?.offset }));
            }
            let response = self.ask(epoch).await?;
            let had_no_leader = response.epoch == epoch
                && response.end <= self.first().await?.offset
                && self.has_data_below(epoch).await?;
            if !had_no_leader {
                return Ok((epoch, response));
            }
        }
    }

    async fn ask(&mut self, epoch: i32) -> Result<EpochEnd, Fault> {
        self.requests = self.requests.saturating_add(1);
        if self.requests > REQUESTS_MAX {
            let last = format!("there are more than {REQUESTS_MAX}");
            let what = format!("leader epochs of {}", self.partition);
            return Err(Fault::Final(ClusterError::Unavailable { what, attempts: 1, last }));
        }
        let request = ask::epoch_end(self.cluster, self.partition, self.current, epoch);
        let response = self.cluster.ask(&self.link, 0, &request).await?;
        let what = || format!("OffsetForLeaderEpoch of {}", self.partition);
        ask::ended(&response, self.partition).map_err(|code| ask::fault(&what(), code))
    }

    async fn first(&mut self) -> Result<First, Fault> {
        if let Some(first) = self.first {
            return Ok(first);
        }
        let (_, version) = self.cluster.reach::<ListOffsetsRequest>(&self.link, 0).await?;
        let request = ask::list_offsets(self.cluster, self.partition, self.current, At::Earliest, false);
        let response = self.cluster.ask(&self.link, 0, &request).await?;
        let what = || format!("ListOffsets of {}", self.partition);
        let start = ask::listed(response, self.partition).map_err(|code| ask::fault(&what(), code))?;
        let (offset, epoch) = start.map_or((0, -1), |start| (start.offset, start.leader_epoch));
        let is_reliable = epoch != self.current || version >= LISTED_EPOCHS_FROM;
        Ok(*self.first.insert(First { offset, epoch, is_reliable }))
    }

    /// Returns true if the log begins with a lower epoch than this one.
    async fn has_data_below(&mut self, epoch: i32) -> Result<bool, Fault> {
        let mut first = self.first().await?;
        if !first.is_reliable && epoch > 0 {
            first = First { epoch: self.batch_epoch(first.offset).await?, is_reliable: true, ..first };
            self.first = Some(first);
        }
        Ok((0..epoch).contains(&first.epoch))
    }

    /// Returns the epoch of the first batch from this offset on, or -1 if there is none that can be read.
    async fn batch_epoch(&self, offset: i64) -> Result<i32, Fault> {
        let how = FetchOnce { wait: Duration::ZERO, bytes_max: 1, read_committed: false };
        let place = FetchPosition { offset, last_epoch: -1 };
        match self.cluster.fetch_patiently(self.partition, place, self.current, how).await {
            Ok(fetched) => {
                Ok(frames(&fetched.batches).next().map_or(-1, |frame| frame.prefix().leader_epoch))
            }
            Err(Stop::Failed(error)) if error.is_temporary() => Err(Fault::Final(error)),
            Err(Stop::Failed(_) | Stop::Corrupt(_)) => Ok(-1),
            Err(_) => Err(Fault::Passing("the log has changed meanwhile".to_owned())),
        }
    }

    fn contradicted(&self, asked: i32, response: EpochEnd) -> Fault {
        let what = format!(
            "OffsetForLeaderEpoch of {}: epoch {} in the response to {asked}, expected at most {asked}",
            self.partition, response.epoch
        );
        Fault::Final(ClusterError::Contradictory(what))
    }
}
