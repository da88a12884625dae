//! Verifies partitions again and again while they grow, each from an offset of its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterError, Partition};

use super::direct::ByRecords;
use super::error::VerifyError;
use super::logs::LogStatus;
use super::pair::Pair;
use super::partition::{self, Job};
use super::planned::Permits;
use super::report::{Both, PartitionReport, Verdict};
use super::{Options, Verifier};
use crate::identity::Side;

/// A verification of single partitions. It keeps its connections, and what it has learnt about their topics.
#[derive(Debug)]
pub struct Incremental {
    verifier: Verifier,
    by_records: Option<Arc<ByRecords>>,
    permits: BTreeMap<String, Permits>,
    promoted: BTreeMap<Partition, i64>,
}

impl Incremental {
    /// Creates it without connecting yet. The topics and groups of the options have no effect.
    ///
    /// # Errors
    /// As [`Verifier::new`].
    pub fn new(options: Options) -> Result<Self, VerifyError> {
        Ok(Self {
            verifier: Verifier::new(options)?,
            by_records: None,
            permits: BTreeMap::new(),
            promoted: BTreeMap::new(),
        })
    }

    /// Compares only the records below the ends at which these copies were promoted, as far as the target still has them.
    #[doc(hidden)]
    pub fn set_promoted(&mut self, ends: BTreeMap<Partition, i64>) {
        self.promoted = ends;
    }

    /// Returns a handle for the [progress](Verifier::progress) of all calls together.
    pub fn verifier(&self) -> Verifier {
        self.verifier.clone()
    }

    /// Compares these partitions of the source with their copies, each from its offset or else from its start.
    ///
    /// # Errors
    /// The target does not answer.
    pub fn verify(
        &mut self,
        from: BTreeMap<Partition, Option<i64>>,
    ) -> BoxFuture<'_, Result<Vec<PartitionReport>, ClusterError>> {
        Box::pin(async move {
            let Some(target) = self.verifier.shared.target.clone() else { return Ok(Vec::new()) };
            let by_records = self.learn(from.keys()).await?;
            let known = self.statuses(&target, from.keys().collect()).await;
            let work = from.into_iter().zip(known).map(|((partition, from), known)| {
                let shared = Arc::clone(&self.verifier.shared);
                let target = target.clone();
                let by_records = by_records.clone();
                let permits = self.permits.get(&partition.topic).cloned().unwrap_or_default();
                let promoted_at = self.promoted.get(&partition).copied();
                (partition.clone(), async move {
                    // With an offset, only the records of a direct copy are compared.
                    let from = from.or(shared.options.from_offset).or(Some(0));
                    let pair = Pair::new(&shared, &target, &partition);
                    let pair = match &by_records {
                        Some(by_records) => pair.among(by_records),
                        None => pair,
                    };
                    let stood = async {
                        if let Some(known) = known {
                            return Ok(known);
                        }
                        let target = LogStatus::of(&pair, Side::Target).await?;
                        Ok::<_, ClusterError>(Both {
                            source: LogStatus::of(&pair, Side::Source).await?,
                            target,
                        })
                    };
                    match stood.await {
                        Ok(stood) => {
                            partition::compare(
                                &shared,
                                &pair,
                                Job { partition, stood, permits, saved: None, from, promoted_at },
                            )
                            .await
                        }
                        Err(error) => PartitionReport::new(&partition.topic, partition.index)
                            .with_verdict(Verdict::Undecided, error.cause()),
                    }
                })
            });
            let shared = &self.verifier.shared;
            let reports = shared.run_all(shared.options.concurrency, Box::new(work)).await;
            // Forget what the configs of these topics permit, because the configs may have changed.
            for report in reports
                .iter()
                .filter(|report| matches!(report.verdict, Verdict::Diverged | Verdict::Undecided))
            {
                self.permits.remove(&report.topic);
            }
            Ok(reports)
        })
    }

    /// Requests the bounds of all partitions together. The target is always asked first, because it follows the source.
    async fn statuses(&self, target: &Cluster, partitions: Vec<&Partition>) -> Vec<Option<Both<LogStatus>>> {
        let shared = &self.verifier.shared;
        let copies = Vec::from_iter(partitions.iter().map(|one| shared.options.rename.target(one)));
        let at_target = LogStatus::of_many(target, copies.iter().collect()).await;
        let at_source = LogStatus::of_many(&shared.source, partitions.clone()).await;
        let both = |(one, copy)| Some(Both { source: *at_source.get(one)?, target: *at_target.get(copy)? });
        partitions.into_iter().zip(&copies).map(both).collect()
    }

    /// Requests the facts about topics that are new.
    async fn learn(
        &mut self,
        partitions: impl Iterator<Item = &Partition>,
    ) -> Result<Option<Arc<ByRecords>>, ClusterError> {
        let mut new: Vec<String> = partitions
            .map(|one| one.topic.clone())
            .filter(|topic| !self.permits.contains_key(topic))
            .collect();
        new.dedup();
        let shared = &self.verifier.shared;
        if let Some(target) = shared.target.as_ref().filter(|_| !new.is_empty()) {
            let copy_of = |topic: &String| shared.options.rename.target_name(topic).into_owned();
            let copies: Vec<String> = self.permits.keys().chain(&new).map(copy_of).collect();
            let by_records =
                ByRecords::find(shared, target, &Vec::from_iter(copies.iter().map(String::as_str)), false)
                    .await?;
            self.permits.extend(Permits::of_topics(shared, target, new, &by_records).await);
            self.by_records = Some(Arc::new(by_records));
        }
        Ok(self.by_records.clone())
    }
}
