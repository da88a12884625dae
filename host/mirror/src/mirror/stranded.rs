//! Finds the records of a former source that its promoted copy lacks, for example after a disaster.

mod outdated;

#[doc(hidden)]
pub use outdated::{Existing, Logs};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError, Partition, TopicInfo};

use super::audit::{Audit, stable};
use super::overlap::Candidate;
use super::partition_error::{PartitionError, Side};
use super::peek::question;
use crate::committed::Visible;
use crate::concurrently;
use crate::direct::Copies;
use crate::direct::claims::Claims;
use crate::rename::Renames;
use crate::requests::PartitionAt;
use crate::verify::Both;

/// Number of partitions that are compared at the same time.
const COMPARING_MAX: usize = 16;

/// Two clusters with topics of the same names.
#[derive(Debug, Clone)]
pub struct Finder {
    former: Cluster,
    current: Cluster,
    at_former: Copies,
}

/// The result for a topic.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Compared {
    /// True if both topics are known to have a common history, or if the former one is empty.
    pub is_related: bool,
    /// True if the current topic is known to be a promoted copy: by its last batches or, for an empty one, by its leader epochs.
    pub is_promoted: bool,
    /// The partitions of the former topic that are no prefix of the current one.
    pub stranded: Vec<Stranded>,
    has_offsets: bool,
}

/// The end of a partition that the current topic does not have.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Stranded {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The first offset that differs.
    pub from: i64,
    /// The log end offset.
    pub to: i64,
    /// The number of committed records, once [`Finder::read`] has counted them.
    pub records: Option<u64>,
}

/// A record as a consumer sees it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StrandedRecord<'a> {
    /// Its offset.
    pub offset: i64,
    /// Its time in milliseconds since 1970.
    pub timestamp: i64,
    /// Its key, value and headers.
    pub record: verbatim_batch::Record<'a>,
}

/// A receiver of records. Its error ends the reading.
pub type Receiver<'a> = &'a mut (dyn FnMut(StrandedRecord<'_>) -> Result<(), String> + Send);

impl Finder {
    /// Creates the clients. It does not connect yet.
    pub fn new(former: &ClusterConfig, current: &ClusterConfig) -> Self {
        let former = Cluster::converting(former.clone());
        let current = Cluster::converting(current.clone());
        Self { at_former: Copies::of(&Claims::of(former.clone())), former, current }
    }

    /// Compares the former topic with the current one. `promoted_at` contains the ends at the promotion of a direct copy.
    ///
    /// # Errors
    /// A cluster does not answer, or the former topic is still written to.
    pub fn compare<'a>(
        &'a self,
        (former, current): (&'a TopicInfo, &'a TopicInfo),
        promoted_at: Option<&'a [i64]>,
    ) -> BoxFuture<'a, Result<Compared, String>> {
        Box::pin(async move {
            let configs =
                question(Side::Source, self.current.topic_configs(&current.name)).await.map_err(reason)?;
            let policy = configs.get("cleanup.policy").and_then(|policy| policy.value.as_deref());
            let is_compacted = policy.is_some_and(|policy| policy.contains("compact"));
            let rename = &Renames::default();
            let ends = self.at_former.common_ends((former, current.id), promoted_at);
            let ends = question(Side::Target, ends).await.map_err(reason)?;
            let compared = former.partitions.iter().enumerate().map(|(place, info)| {
                let partition = Partition { topic: former.name.clone(), index: info.index };
                let common_end = ends.as_ref().map(|ends| ends.get(place).copied().unwrap_or(0));
                let clusters = Both { source: &self.current, target: &self.former };
                let candidate = Candidate { clusters, rename, partition, is_compacted, common_end };
                Box::pin(self.compare_one(candidate, place < current.partitions.len()))
                    as BoxFuture<'_, Result<Compared, PartitionError>>
            });
            let mut all = Compared::default();
            for one in concurrently(COMPARING_MAX, compared.collect()).await {
                let one = one.map_err(reason)?;
                all.stranded.extend(one.stranded);
                all.is_related |= one.is_related;
                all.is_promoted |= one.is_promoted;
                all.has_offsets |= one.has_offsets;
            }
            let mut pairs = former.partitions.iter().zip(&current.partitions);
            all.is_promoted |=
                !all.has_offsets && pairs.all(|(old, new)| new.leader_epoch > old.leader_epoch);
            Ok(Compared { is_related: all.is_related || !all.has_offsets, ..all })
        })
    }

    async fn compare_one(&self, candidate: Candidate<'_>, exists: bool) -> Result<Compared, PartitionError> {
        let Partition { topic, index } = candidate.partition.clone();
        let stranded = |from, to| Stranded { topic, partition: index, from, to, records: None };
        if !exists {
            let ours = stable(Side::Target, &self.former, &candidate.partition).await?;
            let stranded = vec![stranded(ours.start, ours.end)];
            let has_offsets = !ours.is_empty();
            return Ok(Compared { stranded, has_offsets, ..Compared::default() });
        }
        let found = candidate.compare().await?;
        let stranded = found.difference.map(|(from, _)| stranded(from.max(found.ours.start), found.ours.end));
        Ok(Compared {
            is_related: found.has_match || found.was_source,
            is_promoted: found.was_source,
            stranded: stranded.into_iter().collect(),
            has_offsets: !found.ours.is_empty(),
        })
    }

    /// Passes on the committed records that the current topic lacks at their offsets, and counts them.
    ///
    /// # Errors
    /// A cluster does not answer, or the error of the receiver.
    pub fn read<'a>(
        &'a self,
        stranded: &'a mut Stranded,
        receiver: Receiver<'a>,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let partition = Partition { topic: stranded.topic.clone(), index: stranded.partition };
            let stable = match self.current.partition(&partition, true).await {
                Err(ClusterError::Unknown(_)) => 0..0,
                _ => stable(Side::Source, &self.current, &partition).await.map_err(reason)?,
            };
            let source = PartitionAt { cluster: &self.current, partition: &partition };
            let copy = PartitionAt { cluster: &self.former, partition: &partition };
            let audit = Audit { source, copy, stable, is_compacted: false, rewriting: None, producer: None };
            let mut records = 0_u64;
            let mut each = |one: Visible| {
                records = records.saturating_add(1);
                let record = one.record().ok_or("a record cannot be read")?;
                receiver(StrandedRecord { offset: one.offset, timestamp: one.timestamp, record })
            };
            audit.only_in_copy(stranded.from..stranded.to, &mut each).await.map_err(reason)?;
            stranded.records = Some(records);
            Ok(())
        })
    }
}

fn reason(partition_error: PartitionError) -> String {
    match partition_error {
        PartitionError::Fatal(fatal) => fatal.reason,
        PartitionError::Retriable(pass) => pass.reason,
        PartitionError::Realign(reason) => reason,
    }
}
