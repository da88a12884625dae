//! The part of a dry run that only direct copies need: what the target allows, and what the gaps of each topic cost.

use std::ops::Range;
use std::time::Duration;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, Partition, Topics};
use verbatim_client::fetch::Stop;

use super::types::{PlannedPartition, PlannedTopic, Step};
use crate::committed::Scan;
use crate::concurrently;
use crate::configs::Change;
use crate::direct::means::{Cost, Gaps, Means};
use crate::direct::permissions::{self, Operation};
use crate::direct::records::Checkpoint;
use crate::direct::{STATE_TOPIC, held};
use crate::mirror::partition_error::{FatalError, PartitionError, Side};
use crate::mirror::survey::{CLEANING, Survey, prefers_fillers};
use crate::mirror::target::{Direct, of_target};
use crate::requests::Denied;

/// Number of places at which a log is read, and the bytes at each one.
const SAMPLES: i64 = 6;
const SAMPLE_BYTES: usize = 100_000;
/// Number of partitions that are read at the same time.
const READING_MAX: usize = 16;

/// The abilities of the target that apply to all topics.
pub(super) struct Allowed {
    means: Result<Means, String>,
    /// The missing permissions without which nothing is copied.
    missing: Vec<String>,
    /// Another reason why the state topic is not usable.
    refusal: Option<String>,
}

impl Allowed {
    pub(super) async fn probe(direct: &Direct) -> Result<Self, PartitionError> {
        let claims = &direct.claims;
        let is_new = claims
            .cluster
            .topics(Topics::Named(&[STATE_TOPIC.to_owned()]))
            .await
            .map_err(of_target)?
            .is_empty();
        let denied = permissions::denied(claims, STATE_TOPIC, is_new).await.map_err(of_target)?;
        let mut missing = Vec::from_iter(required(&denied, STATE_TOPIC));
        let is_denied = permissions::is_group_denied(claims).await.map_err(of_target)?;
        missing.extend(is_denied.then(|| format!("Read on the group {STATE_TOPIC}")));
        let refusal = claims.prepare_state_topic(true).await.err().map(|denied| denied.to_string());
        Ok(Self { means: direct.means(true).await?, missing, refusal })
    }

    pub(super) fn note(&self) -> String {
        match &self.means {
            Ok(Means::Markers) => "the target lets this user fill gaps with markers".to_owned(),
            Ok(Means::Transactions) => {
                "the target lets this user fill gaps with empty transactions; markers are faster, but need Alter on the cluster".to_owned()
            }
            Err(reasons) => format!("the target does not let this user fill gaps: {reasons}"),
        }
    }

    /// Checks the permissions on a copy, and returns the operations that it can do without.
    pub(super) async fn check_topic(
        &self,
        direct: &Direct,
        planned: &mut PlannedTopic,
    ) -> Result<Vec<Operation>, PartitionError> {
        let (claims, name) = (&direct.claims, &planned.target_topic);
        let is_new = claims
            .cluster
            .topics(Topics::Named(std::slice::from_ref(name)))
            .await
            .unwrap_or_default()
            .is_empty();
        let denied = permissions::denied(claims, name, is_new).await.map_err(of_target)?;
        for (operation, consequence) in denied.iter().filter_map(|one| Some((one, one.consequence()?))) {
            planned.notes.push(format!("the target denies {operation:?} on the copy, so {consequence}"));
        }
        let missing: Vec<String> = required(&denied, name).into_iter().chain(self.missing.clone()).collect();
        if !missing.is_empty() {
            let reason = format!("at the target, this user lacks {}", missing.join(", and "));
            return Err(PartitionError::Fatal(FatalError {
                remedy: "Grant these permissions.",
                is_denied: true,
                ..FatalError::failed(reason)
            }));
        }
        self.refusal.as_ref().map_or(Ok(denied), |refusal| {
            Err(PartitionError::Fatal(FatalError::failed(format!("target: {refusal}"))))
        })
    }

    /// Notes the cost of a topic's gaps and returns their time, or the reason why they cannot be filled.
    pub(super) async fn check_gaps(
        &self,
        (source, direct): (&Cluster, &Direct),
        planned: &mut PlannedTopic,
        (is_compacted, denied): (bool, &[Operation]),
    ) -> Result<Duration, PartitionError> {
        let may_change = !denied.contains(&Operation::AlterConfigs);
        let may_delete = !denied.contains(&Operation::Delete) && (may_change || !is_compacted);
        let sampled = planned
            .partitions
            .iter()
            .map(|one| Box::pin(sample(source, &planned.topic, one)) as BoxFuture<'_, _>);
        let sampled = concurrently(READING_MAX, sampled.collect()).await;
        let (mut before_start, mut filled, mut marked) = (0_u64, Gaps::default(), Gaps::default());
        for (one, gaps) in planned.partitions.iter().zip(sampled) {
            let gaps: Gaps = gaps?;
            let offsets = u64::try_from(one.source_start.saturating_sub(one.end.max(0))).unwrap_or(0);
            if may_delete {
                before_start = before_start.saturating_add(offsets)
            } else {
                marked.add(offsets)
            }
            let has_fillers = is_compacted
                && may_change
                && gaps.offsets > 0
                && prefers_fillers(gaps, self.means.clone().ok(), direct);
            if has_fillers { filled.merge(gaps, 1) } else { marked.merge(gaps, 1) }
        }
        let (round_trip, mut notes, mut time) = (direct.batcher.round_trip(), Vec::new(), Duration::ZERO);
        if before_start > 0 {
            let cost = Cost::of_fillers(before_start, false, round_trip);
            time = cost.time;
            notes.push(format!(
                "{before_start} offsets before the start get fillers, which are deleted at once: {cost}"
            ));
        }
        if filled.offsets > 0 {
            let mut cost = Cost::of_fillers(filled.offsets, true, round_trip);
            cost.time = cost.time.saturating_add(CLEANING);
            time = time.saturating_add(cost.time);
            notes.push(format!(
                "about {} offsets in gaps get fillers, which the target's cleaner removes: {cost}",
                filled.offsets
            ));
        }
        if is_compacted && !notes.is_empty() && planned.step == Step::Create {
            notes.push("these fillers need a change of cleanup.policy, which a policy of the target may still refuse".to_owned());
        }
        planned.notes.append(&mut notes);
        if marked.offsets > 0 {
            let what = format!("about {} offsets in gaps", marked.offsets);
            let means = FatalError::check_gaps(&what, marked, self.means.clone(), direct)
                .map_err(PartitionError::Fatal)?;
            let cost = means.cost(marked, round_trip);
            time = time.saturating_add(cost.time);
            planned.notes.push(format!("{what} are filled with {}: {cost}", means.name()));
        } else if before_start == 0 && filled.offsets == 0 {
            planned.notes.push("no gaps were found".to_owned());
        }
        Ok(time)
    }
}

/// Returns the halt of a copy that has a spoiled partition.
pub(super) fn check_spoiled(direct: &Direct, planned: &PlannedTopic) -> Option<PartitionError> {
    let store = &direct.claims.store;
    let checkpoints = store.all::<Checkpoint>(&store.state(&planned.target_topic).ok()?.claim).ok()?;
    let (index, reason) = checkpoints.into_iter().find_map(|(index, one)| Some((index, one.spoiled?)))?;
    let remedy = "Save the records of other clients, which exist only there. Then delete the copy, so that the mirror creates it again.";
    Some(PartitionError::Fatal(FatalError {
        remedy,
        ..FatalError::failed(format!("partition {index} has stopped for good: {reason}"))
    }))
}

/// Returns the reason why a copy would not get a config.
pub(super) async fn refusal(
    direct: &Direct,
    planned: &PlannedTopic,
    change: &Change,
    denied: &[Operation],
) -> Option<String> {
    if planned.step != Step::Create {
        let checked = direct.claims.validate(&planned.target_topic, std::slice::from_ref(change)).await;
        return checked
            .err()
            .filter(|denied| !matches!(denied, Denied::Passing(_)))
            .map(|denied| denied.to_string());
    } else if held::is_about_timestamps(&change.0) {
        return denied
            .contains(&Operation::AlterConfigs)
            .then(|| "this user may not change it after the copy".to_owned());
    }
    // A new topic has all other configs that the target accepts.
    change.1.as_ref().map(|_| "it does not create a topic with this value".to_owned())
}

/// Describes the operations without which a copy is not possible, if there are any.
fn required(denied: &[Operation], topic: &str) -> Option<String> {
    let names: Vec<String> =
        denied.iter().filter(|one| one.consequence().is_none()).map(|one| format!("{one:?}")).collect();
    (!names.is_empty()).then(|| format!("{} on the topic {topic}", names.join(", ")))
}

/// Estimates the gaps in the part of a partition that remains to be copied.
async fn sample(source: &Cluster, topic: &str, planned: &PlannedPartition) -> Result<Gaps, PartitionError> {
    let partition = Partition { topic: topic.to_owned(), index: planned.partition };
    let end = planned.open_transactions.first().map_or(planned.source_end, |open| open.first_offset);
    let (mut from, mut gaps) = (planned.end.max(planned.source_start), Gaps::default());
    let stride = (end.saturating_sub(from) / SAMPLES).max(1);
    while from < end {
        let (read_to, found) = match read(source, &partition, from..end).await {
            // The source has deleted these offsets meanwhile.
            Err(Stop::OutOfRange) => (from.saturating_add(stride), Gaps::default()),
            read => read.map_err(|stop| PartitionError::of_stop(Side::Source, &partition, stop))?,
        };
        let read = read_to.saturating_sub(from).max(1);
        let times = (stride.min(end.saturating_sub(from)) / read).max(1);
        gaps.merge(found, times.unsigned_abs());
        from = from.saturating_add(read.saturating_mul(times));
    }
    Ok(gaps)
}

/// Reads the beginning of a range. Returns the offset after it, and its gaps.
async fn read(source: &Cluster, partition: &Partition, range: Range<i64>) -> Result<(i64, Gaps), Stop> {
    let (mut scan, mut survey, mut bytes) =
        (Scan::new(source, partition, range.clone()), Survey::new(range.start), 0_usize);
    while bytes < SAMPLE_BYTES {
        let Some(batch) = scan.next().await? else { return Ok((range.end, survey.gaps_until(range.end))) };
        bytes = bytes.saturating_add(batch.header.total_len().unwrap_or(0));
        survey.add(&batch);
    }
    Ok((survey.end, survey.gaps_until(survey.end)))
}
