//! Recognizes direct copies, and adds what their mirrors have recorded to the findings.

use std::collections::BTreeMap;

use verbatim_client::cluster::{Cluster, ClusterError, Partition};

use super::logs::{Feed as _, FilledStart, Logs, ReadError, Recorded};
use super::report::{Both, Difference, PartitionReport, Range, Verdict};
use super::shared::Shared;
use crate::direct::STATE_TOPIC;
use crate::direct::claims::Claims;
use crate::direct::records::{Checkpoint, Claim, Fillers, Origin, Stage};
use crate::identity::Side;

/// The topics that are compared record by record.
#[derive(Debug)]
pub(super) struct ByRecords {
    /// True if these are all topics, and not only the direct copies.
    is_for_all: bool,
    /// Clients that also read messages of the old formats.
    pub(super) clusters: Both<Cluster>,
    pub(super) claims: Claims,
    /// The direct copies by their names at the target, including the promoted ones.
    pub(super) copies: BTreeMap<String, Claim>,
    /// The reason why direct copies may not be recognized.
    pub(super) note: Option<String>,
}

impl ByRecords {
    /// Finds the direct copies among these topics of the target.
    pub(super) async fn find(
        shared: &Shared,
        target: &Cluster,
        topics: &[&str],
        is_for_all: bool,
    ) -> Result<Self, ClusterError> {
        let converting = |cluster: &Cluster| Cluster::converting(cluster.config().clone());
        let mut found = Self {
            is_for_all,
            clusters: Both { source: converting(&shared.source), target: converting(target) },
            claims: Claims::new(target.config()),
            copies: BTreeMap::new(),
            note: None,
        };
        if !found.claims.has_state_topic().await? {
            return Ok(found);
        }
        match found.claims.find(topics).await {
            Err(error) if error.is_unauthorized() => {
                found.note = Some(format!(
                    "direct copies are not recognized, because this user may not read {STATE_TOPIC} at the target"
                ));
            }
            copies => found.copies = copies?,
        }
        Ok(found)
    }

    /// Returns true for a topic of the target that is compared record by record.
    pub(super) fn includes(&self, topic: &str) -> bool {
        self.is_for_all || self.copies.contains_key(topic)
    }

    /// Returns the current facts about a partition of the target.
    pub(super) async fn recorded(&self, partition: &Partition) -> Result<Recorded, ClusterError> {
        let Some(claim) = self.copies.get(&partition.topic) else { return Ok(Recorded::default()) };
        let store = &self.claims.store;
        let index = Some(partition.index);
        store.sync().await?;
        let checkpoint: Checkpoint = store.get(claim, index)?.unwrap_or_default();
        let fillers_end = checkpoint.fillers_end(claim);
        let Checkpoint { end, spoiled, producer, filled_start, is_start_pending, .. } = checkpoint;
        let spoiled =
            spoiled.map(|why| Difference::new(end, format!("the mirror has stopped for good: {why}")));
        // No mirror updates the record after a promotion.
        let is_promoted = store.stage(claim)? != Stage::Copy;
        let fillers = store.get(claim, index)?.filter(|stage| !is_promoted || *stage == Fillers::Start);
        let start = FilledStart {
            end: fillers_end,
            producer,
            is_pending: is_start_pending && !is_promoted,
            is_young: fillers_end > filled_start
                && store.get::<Origin>(claim, None)?.is_none()
                && !store.held_configs(claim)?.is_compacted(),
            is_promoted,
        };
        Ok(Recorded { spoiled, fillers, start })
    }
}

impl Recorded {
    /// Returns the report of a partition whose records need not be read, because it has only fillers.
    pub(super) fn before_start(&self, report: &PartitionReport) -> Option<PartitionReport> {
        let reason = "the copy has only fillers, with which the mirror reaches the source's log start offset";
        (self.fillers == Some(Fillers::Start))
            .then(|| self.correct(report.clone().with_verdict(Verdict::Behind, reason), None))
    }

    /// Corrects the verdict of a comparison. `filler` is the offset of the first one that it has found.
    pub(super) fn correct(&self, mut report: PartitionReport, filler: Option<i64>) -> PartitionReport {
        match self.spoiled.clone() {
            Some(spoiled) if report.verdict == Verdict::Diverged => report.notes.push(spoiled.what),
            Some(spoiled) => {
                let reason = spoiled.what.clone();
                return PartitionReport { difference: Some(spoiled), ..report }
                    .with_verdict(Verdict::Diverged, reason);
            }
            None => {}
        }
        if self.fillers.is_none() && filler.is_none() {
            return report;
        }
        let from = filler.map(|offset| format!(" from offset {offset} on")).unwrap_or_default();
        let fillers = format!("consumers can see fillers{from}, until the target's cleaner has removed them");
        if report.verdict.state().is_success() {
            return report.with_verdict(Verdict::Behind, fillers);
        }
        report.notes.extend((self.fillers != Some(Fillers::Start)).then_some(fillers));
        report
    }
}

impl FilledStart {
    /// Adds the effects of these fillers to a report.
    pub(super) async fn examine<L: Logs>(self, logs: &L, mut report: PartitionReport) -> PartitionReport {
        let start = report.bounds.target.map_or(i64::MAX, |bounds| bounds.start);
        let end = self.end;
        report.notes.extend(self.is_young.then(|| format!(
            "release 0.3.0 gave the fillers below offset {end} the time of the copy: until their segment is deleted, searches by time \
             can skip records, and retention keeps records longer; if the topic is not promoted, copy it again"
        )));
        let visible = format!(
            "consumers can see the fillers below offset {end}, whose deletion a crash of the target has undone"
        );
        let (verdict, reason) = match self.are_visible(logs, start).await {
            Ok(true) if self.is_promoted => {
                let reason = format!(
                    "{visible}; delete the records below that offset with kafka-delete-records.sh. If cleanup.policy lacks delete, \
                     first set retention.ms=-1 and retention.bytes=-1, then add it, and afterwards remove it before you restore these"
                );
                report.difference.get_or_insert_with(|| Difference::new(start, reason.clone()));
                (Verdict::Diverged, reason)
            }
            Ok(true) => (Verdict::Behind, format!("{visible}; run the mirror, which deletes them again")),
            Ok(false) | Err(ReadError::Moved(_)) if self.is_pending => (
                Verdict::Behind,
                "the fillers before the log start are not gone for good yet; let the mirror run".to_owned(),
            ),
            Ok(false) | Err(ReadError::Moved(_)) => return report,
            Err(error) => (Verdict::Undecided, format!("the start of the target cannot be read: {error:?}")),
        };
        if report.verdict.state().is_success() || (verdict == Verdict::Diverged && report.verdict != verdict)
        {
            return report.with_verdict(verdict, reason);
        }
        report.notes.push(reason);
        report
    }

    /// Returns true if a log with this start has some of them. Without DeleteRecords, it has markers instead.
    async fn are_visible<L: Logs>(self, logs: &L, start: i64) -> Result<bool, ReadError> {
        if start >= self.end {
            return Ok(false);
        }
        let mut feed = logs.open(Side::Target, Range { from: start, to: start.saturating_add(1) }, self.end);
        feed.load().await?;
        let first = feed.head().map(|head| head.batch.header);
        Ok(first.is_some_and(|first| first.producer_id == self.producer && first.base_offset < self.end))
    }
}
