//! Lets the target's cleaner remove the fillers in the gaps of a compacted topic.
//!
//! The cleaner omits the active segment, so the first write after the fillers must begin a new one. The copy then waits, so that
//! the cleaner does not compact records that the source has not compacted.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{FetchRequest, MetadataRequest, TopicName};

use super::Break;
use super::shape::Step;
use super::writer::{Writer, now};
use crate::committed::{self, Batch, Scan};
use crate::direct::records::Fillers;
use crate::mirror::audit::unreadable;
use crate::mirror::partition_error::{PartitionError, Side};
use crate::mirror::state::State;
use crate::mirror::target::of_target;
use crate::requests::text;

/// The time within which the brokers apply a config, and other mirrors learn of a stage.
const SETTLING: Duration = Duration::from_millis(1_500);
/// The time for which a partition waits while another one begins a segment, and its pause between two checks.
const ROLLING_MAX: Duration = Duration::from_secs(30);
const ROLLING_PAUSE: Duration = Duration::from_millis(100);
/// The times after which the copy continues although its fillers remain, and after which it begins another segment.
const CLEANING_MAX: Duration = Duration::from_secs(120);
const ROLL_AGAIN: Duration = Duration::from_secs(300);
/// The first version of Fetch that followers answer to consumers (KIP-392).
const FETCH_FROM: i16 = 11;
/// The first version of Metadata that can forbid the creation of topics.
const METADATA_FROM: i16 = 4;

impl Writer<'_> {
    /// Enters a stage, and gives the topic its configs.
    pub(super) async fn enter(&mut self, fillers: Option<Fillers>) -> Result<(), Break> {
        if fillers == Some(Fillers::Writing) {
            self.task.handle.enter(State::Aligning, Some("filling the gaps of a compacted topic".to_owned()));
        }
        if fillers != self.fillers {
            self.set_fillers(fillers).await?;
            if fillers != Some(Fillers::Writing) {
                self.direct.hold(&self.task.topic).await?;
            }
        }
        Ok(())
    }

    /// Returns true if the next write after the fillers must begin a segment.
    pub(super) fn needs_roll(&mut self) -> bool {
        self.fillers.is_some() && self.cleaning_time().is_none_or(|time| time >= ROLL_AGAIN)
    }

    /// Returns true if nothing is written because the cleaner is about to run.
    pub(super) fn waits_for_cleaner(&mut self) -> bool {
        self.cleaning_time().is_some_and(|time| time < CLEANING_MAX)
    }

    fn cleaning_time(&mut self) -> Option<Duration> {
        let is_cleaning = self.fillers == Some(Fillers::Cleaning);
        is_cleaning.then(|| self.memory.rolled_at.get_or_insert_with(Instant::now).elapsed())
    }

    /// Writes the beginning of a step into a new segment.
    pub(super) async fn roll(&mut self, step: &Step) -> Result<(), Break> {
        self.enter(Some(Fillers::Rolling)).await?;
        sleep(SETTLING).await;
        // Another mirror may have restored the config at the same time.
        self.direct.hold(&self.task.topic).await?;
        self.at.segment_ms = None;
        let written = match step {
            Step::Gap(_) => self.fill(self.at.end.saturating_add(1)).await,
            Step::Append(append) => self.append(append).await,
        };
        self.memory.rolled_at = Some(Instant::now());
        if written.is_err() {
            self.at.segment_ms = Some(now());
            self.set_fillers(Some(Fillers::Writing)).await?;
            self.direct.hold(&self.task.topic).await?;
            return written;
        }
        self.enter(Some(Fillers::Cleaning)).await
    }

    /// Waits while another partition begins a segment. Each write would begin one here as well.
    pub(super) async fn wait_for_rolls(&mut self) -> Result<(), Break> {
        loop {
            let stages = self.direct.claims.store.all::<Fillers>(&self.held.claim).map_err(of_target)?;
            let (is_rolling, now) = (stages.values().any(|stage| *stage == Fillers::Rolling), Instant::now());
            let seen = &mut self.memory.rolls_seen;
            *seen = match *seen {
                _ if is_rolling => Some((seen.map_or(now, |(first, _)| first), now)),
                seen => seen.filter(|(_, last)| last.elapsed() < SETTLING),
            };
            if seen.is_none_or(|(first, _)| first.elapsed() >= ROLLING_MAX) {
                return Ok(());
            }
            sleep(ROLLING_PAUSE).await;
            self.ready().await?;
        }
    }

    /// Ends the stages if no replica has a filler.
    pub(super) async fn check_cleaned(&mut self) -> Result<(), Break> {
        while let Some(last) = self.at.last_filler.filter(|last| *last >= self.start) {
            for node in self.replicas().await? {
                let asked = self.task.stop.run_until_cancelled(self.is_cleaned_at(node, last)).await;
                if !asked.ok_or(Break::Done)?? {
                    let reason = format!(
                        "waiting until broker {node} of the target has cleaned the fillers in the gaps"
                    );
                    self.task.handle.enter(State::Aligning, Some(reason));
                    return Ok(());
                }
            }
            // The cleaner works in order, but keeps a filler whose record the source had replaced before it was copied.
            self.at.last_filler = self.find_filler(last).await?;
        }
        self.memory.rolled_at = None;
        self.enter(None).await
    }

    async fn replicas(&self) -> Result<Vec<i32>, PartitionError> {
        let copy = &self.task.copy;
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(&copy.topic))));
        let request =
            MetadataRequest::default().with_allow_auto_topic_creation(false).with_topics(Some(vec![topic]));
        let response = self
            .task
            .context
            .target
            .call_any("Metadata", METADATA_FROM, &request, |_| 0)
            .await
            .map_err(of_target)?;
        let mut partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
        let found = partitions.find(|one| one.partition_index == copy.index && !one.replica_nodes.is_empty());
        let found = found.ok_or_else(|| {
            PartitionError::Retriable(format!("target: the replicas of {copy} are unknown").into())
        })?;
        Ok(found.replica_nodes.into_iter().map(|node| node.0).collect())
    }

    /// Returns true if a replica has records after this offset, and no filler there. Each one has its own cleaner.
    async fn is_cleaned_at(&self, node: i32, offset: i64) -> Result<bool, PartitionError> {
        let copy = &self.task.copy;
        let partition = FetchPartition::default()
            .with_partition(copy.index)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1);
        let topic = FetchTopic::default()
            .with_topic(TopicName(text(&copy.topic)))
            .with_topic_id(self.held.claim.topic_id);
        let request = FetchRequest::default()
            .with_max_bytes(1)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let response =
            match self.task.context.target.call_broker(node, "Fetch", FETCH_FROM, &request, |_| 0).await {
                Err(error) if error.is_temporary() => return Ok(false),
                response => response.map_err(of_target)?,
            };
        let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let records =
            partitions.find(|one| one.error_code == 0).and_then(|one| one.records).unwrap_or_default();
        let Some(batch) = committed::batches(&records, &[]).pop_front() else { return Ok(false) };
        Ok(last_filler(&batch)?.is_none_or(|last| last < offset))
    }

    /// Returns the last filler below an offset at the leader.
    async fn find_filler(&self, below: i64) -> Result<Option<i64>, Break> {
        let copy = &self.task.copy;
        let (mut scan, mut found) = (Scan::new(&self.task.context.target, copy, self.start..below), None);
        while let Some(batch) =
            scan.next().await.map_err(|stop| PartitionError::of_stop(Side::Target, copy, stop))?
        {
            found = last_filler(&batch)?.or(found);
            if self.task.stop.is_cancelled() {
                return Err(Break::Done);
            }
        }
        Ok(found)
    }
}

fn last_filler(batch: &Batch) -> Result<Option<i64>, PartitionError> {
    let mut last = None;
    for record in batch.records().map_err(unreadable)? {
        last = Some(record.map_err(unreadable)?)
            .filter(|record| record.is_filler())
            .map(|record| record.offset)
            .or(last);
    }
    Ok(last)
}
