//! The logs of a partition at two clusters.

use std::sync::Arc;

use tokio::sync::SemaphorePermit;
use verbatim_client::cluster::{At, Cluster, ClusterError, ListedOffset, Partition, PartitionInfo, Producer};
use verbatim_client::exact_producer::EpochEnd;
use verbatim_protocol::tag::EpochEntry;

use super::direct::ByRecords;
use super::feed::{Log, LogFeed};
use super::logs::{Logs, Recorded};
use super::pool::Place;
use super::report::{Both, PartitionReport, Range, Verdict};
use super::shared::Shared;
use crate::identity::Side;
use crate::old_formats;

/// One partition at both clusters.
#[derive(Debug, Clone)]
pub(super) struct Pair<'a> {
    shared: &'a Shared,
    clusters: Both<&'a Cluster>,
    /// The partitions. The topic may have another name at the target.
    partition: Both<Partition>,
    /// Present if its records are compared instead of its batches.
    by_records: Option<&'a ByRecords>,
    /// Present if it is one of many that are verified at the same time.
    place: Option<Place<'a>>,
}

impl<'a> Pair<'a> {
    /// Creates the pair of a source partition and its copy.
    pub(super) fn new(shared: &'a Shared, target: &'a Cluster, partition: &Partition) -> Self {
        let copy = shared.options.rename.target(partition);
        let partition = Both { source: partition.clone(), target: copy };
        Self {
            shared,
            clusters: Both { source: &shared.source, target },
            partition,
            by_records: None,
            place: None,
        }
    }

    /// Lets the pair read old formats and the state topic, if its topic is one of these.
    pub(super) fn among(self, topics: &'a ByRecords) -> Self {
        if !topics.includes(&self.partition.target.topic) {
            return self;
        }
        let Both { source, target } = &topics.clusters;
        Self { clusters: Both { source, target }, by_records: Some(topics), ..self }
    }

    /// Lets the pair share requests and memory with the others of a pool.
    pub(super) fn at(self, place: Place<'a>) -> Self {
        Self { place: Some(place), ..self }
    }

    /// Creates a pair for a single cluster, whose partition then represents both sides.
    pub(super) fn alone(shared: &'a Shared, partition: &Partition) -> Self {
        Self::new(shared, &shared.source, partition)
    }

    /// Returns the reason why a request to a side failed: the broker's own reason if the partition is
    /// offline, otherwise `why`.
    pub(super) async fn explained(&self, side: Side, why: String) -> String {
        match self.clusters.of(side).offline(self.partition.of(side)).await {
            Some(said) => format!("the {side}'s broker reports: {said}"),
            None => why,
        }
    }

    /// Adds the reason to the report of a partition that could not be read, if a side reports it as offline, and to
    /// that of a copy that begins later than its source.
    pub(super) async fn with_cause(&self, mut report: PartitionReport) -> PartitionReport {
        if report.verdict == Verdict::Undecided {
            for side in [Side::Source, Side::Target] {
                report.reason = self.explained(side, report.reason).await;
            }
        } else if let (Verdict::Diverged, Both { source: Some(source), target: Some(target) }) =
            (report.verdict, &report.bounds)
        {
            let from = self.shared.options.from_offset.map_or(source.start, |from| from.max(source.start));
            let lacking = from..target.start.min(source.end);
            let end = old_formats::end(self.clusters.source, &self.partition.source, lacking).await;
            if let Some(end) = end.ok().filter(|end| *end > from) {
                let reason = &report.reason;
                let old = old_formats::describe(from..end);
                report.reason =
                    format!("{reason}; {old} and cannot be copied; --from-offset {end} verifies the rest");
            }
        }
        report
    }
}

impl Logs for Pair<'_> {
    type Feed = LogFeed;

    fn open(&self, side: Side, range: Range, stable: i64) -> LogFeed {
        let log = Log {
            cluster: (*self.clusters.of(side)).clone(),
            partition: self.partition.of(side).clone(),
            stable,
            fetch_bytes_max: self.place.map_or(self.shared.options.fetch_bytes_max, Place::fetch_bytes_max),
            pace: Arc::clone(&self.shared.pace),
        };
        log.feed(range)
    }

    async fn leader(&self, side: Side) -> Result<PartitionInfo, ClusterError> {
        self.clusters.of(side).partition(self.partition.of(side), true).await
    }

    async fn offset(
        &self,
        side: Side,
        at: At,
        read_committed: bool,
    ) -> Result<Option<ListedOffset>, ClusterError> {
        self.clusters.of(side).list_offset(self.partition.of(side), at, read_committed).await
    }

    async fn epochs(&self, side: Side) -> Result<Vec<EpochEntry>, ClusterError> {
        Ok(self.clusters.of(side).epochs(self.partition.of(side), -1).await?.1)
    }

    async fn epoch_end(&self, side: Side, epoch: i32) -> Result<EpochEnd, ClusterError> {
        self.clusters.of(side).epoch_end(self.partition.of(side), epoch).await
    }

    async fn producers(&self, side: Side) -> Result<Vec<Producer>, ClusterError> {
        let cluster = self.clusters.of(side);
        let partition = self.partition.of(side);
        match self.place {
            Some(place) => place.producers().of(side).of(cluster, partition).await,
            None => cluster.producers(partition).await,
        }
    }

    async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.place?.turn().await
    }

    async fn recorded(&self) -> Result<Recorded, ClusterError> {
        let Some(topics) = self.by_records else { return Ok(Recorded::default()) };
        topics.recorded(&self.partition.target).await
    }
}
