//! Refuses the copies whose promotion would lose or falsify records, and determines the ends of the others.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, Cluster, ClusterError, Partition};
use verbatim_protocol::promotion::Obstacle;

use super::{ASKED_MAX, NotPromoted, Open, PromotionOptions, Run, final_configs, report};
use crate::committed::{self, Scan};
use crate::concurrently;
use crate::direct::claims::{ByTopic, Claims};
use crate::direct::foreign::{self, offset};
use crate::direct::lowering;
use crate::direct::records::{Checkpoint, Claim, Fillers, Stage};
use crate::inventory::{Inventory, Note};
use crate::leaders::Leaders;
use crate::requests::PartitionAt;

const ALLOW_MISSING: &str = "--allow-missing-records or --force";
const ALLOW_WRONG: &str = "--allow-wrong-records or --force";
/// The time in which the last writes reach all in-sync replicas. Kafka drops a follower after 30 seconds.
const REPLICATION_MAX: Duration = Duration::from_secs(60);
const REPLICATION_PAUSE: Duration = Duration::from_millis(20);

/// A reason for a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Diverged,
    Fillers,
    Behind,
    Unreplicated,
    SourceUnknown,
    Incomplete,
}

/// The reasons of a partition or a topic, each with the first fact that shows it.
type Reasons = BTreeMap<Reason, String>;

impl Reason {
    fn token(self) -> &'static str {
        match self {
            Self::Diverged => "diverged",
            Self::Fillers => "fillers",
            Self::Behind => Obstacle::Behind.name(),
            Self::Unreplicated => "unreplicated",
            Self::SourceUnknown => Obstacle::SourceUnknown.name(),
            Self::Incomplete => "incomplete",
        }
    }

    fn is_accepted(self, options: &PromotionOptions) -> bool {
        if self <= Self::Fillers { options.allows_wrong_records } else { options.allows_missing_records }
    }

    fn remedy(self) -> String {
        match self {
            Self::Diverged => {
                format!(
                    "stop other producers, save their records, and mirror into a new copy, or accept wrong records with {ALLOW_WRONG}"
                )
            }
            Self::Fillers => format!("let the mirror remove them, or accept them with {ALLOW_WRONG}"),
            Self::Behind => format!(
                "end the open transactions at the source and let the mirror catch up, or accept missing records with {ALLOW_MISSING}"
            ),
            Self::Unreplicated => format!("restore the replicas, or accept this risk with {ALLOW_MISSING}"),
            Self::SourceUnknown | Self::Incomplete => {
                format!("let the mirror complete it, or accept this with {ALLOW_MISSING}")
            }
        }
    }
}

impl Run<'_> {
    /// Refuses copies before their promotion begins.
    pub(super) async fn check(&mut self) {
        let inspected = self.inspect(|open| open.state.stage == Stage::Copy, false).await;
        self.keep(inspected.into_iter().map(|ends| ends.map(drop)));
    }

    /// Checks the sealed copies after the last write of a mirror, and proposes their ends. Unseals those that it refuses.
    pub(super) async fn find_ends(&mut self) {
        let names = self.names();
        let configs = async {
            let real = self.claims.cluster.settings(None, &names).await.unwrap_or_default();
            (self.restore_min_insync(&real).await, real)
        };
        let (inspected, (restored, real)) =
            tokio::join!(self.inspect(|open| open.state.stage == Stage::Sealed, true), configs);
        let inspected = inspected.into_iter().zip(restored).map(|(ends, restored)| restored.and(ends));
        let mut results = Vec::new();
        for (open, ends) in self.open.iter_mut().zip(inspected) {
            let proposal = ends.and_then(|ends| {
                ends.map(|ends| promotion(self.claims, &open.state.claim, ends, &real)).transpose()
            });
            open.proposal = proposal.clone().unwrap_or(Some(Stage::Copy));
            results.push(proposal.map(drop));
        }
        // If this fails, the result shows that the promotion has begun.
        self.advance(|open| open.proposal.clone().filter(|stage| *stage == Stage::Copy)).await;
        // Another call may have promoted the topic, and producers may already write to it.
        let is_promoted: Vec<bool> = self.open.iter().map(|open| open.state.stage.ends().is_some()).collect();
        self.keep(
            results
                .into_iter()
                .zip(is_promoted)
                .map(|(result, is_promoted)| if is_promoted { Ok(()) } else { result }),
        );
    }

    /// Returns the ends of each copy that is due, or its refusal.
    async fn inspect(
        &self,
        is_due: fn(&Open) -> bool,
        is_final: bool,
    ) -> Vec<Result<Option<Vec<i64>>, NotPromoted>> {
        let claims = self.claims;
        let deadline = Instant::now() + REPLICATION_MAX;
        let due = self.open.iter().filter(|open| is_due(open));
        let partitions: Vec<(&Claim, Partition)> = due
            .flat_map(|open| {
                (0..open.partitions).map(|index| (&open.state.claim, partition(&open.state.claim, index)))
            })
            .collect();
        let leaders = Leaders::of(&claims.cluster, partitions.iter().map(|(_, of)| of).collect()).await;
        let (starts, replicated, written) =
            &tokio::join!(biased; leaders.starts(), leaders.ends(false), leaders.log_ends());
        let ends = partitions.iter().map(|(_, partition)| {
            Box::pin(async move {
                if let Some((start, end)) = starts.get(partition).zip(replicated.get(partition))
                    && written.get(partition) == Some(end)
                {
                    return Ok((*start, *end));
                }
                let start = offset(&claims.cluster, partition, At::Earliest, false);
                let deadline = is_final.then_some(deadline);
                tokio::try_join!(start, end(&claims.cluster, partition, deadline))
            }) as BoxFuture<'_, _>
        });
        let ends = concurrently(ASKED_MAX, ends.collect()).await;
        let is_closed_at = |((claim, of), ends): (&(&Claim, Partition), &Result<(i64, i64), _>)| {
            let checkpoint = claims.store.get::<Checkpoint>(claim, Some(of.index)).ok().flatten();
            checkpoint
                .zip(ends.as_ref().ok())
                .is_some_and(|(last, (_, end))| !last.is_open && last.end == *end)
        };
        // Read the state topic again, unless its checkpoints already cover all writes below the ends.
        let are_covered =
            is_final && !self.has_awaited_mirrors && partitions.iter().zip(&ends).all(is_closed_at);
        let synced = &if are_covered { Ok(()) } else { claims.store.sync().await };
        let found = partitions.iter().zip(ends).map(|((claim, partition), end)| {
            Box::pin(async move {
                let (start, end) = synced.clone().and(end)?;
                Ok((end, reasons(claims, claim, partition, start..end).await?))
            }) as BoxFuture<'_, Result<_, ClusterError>>
        });
        let mut found = concurrently(ASKED_MAX, found.collect()).await.into_iter();
        let judged = self.open.iter().map(|open| {
            let count = usize::try_from(open.partitions).unwrap_or(0);
            is_due(open)
                .then(|| self.judge(&open.state.claim, found.by_ref().take(count).collect(), is_final))
                .transpose()
        });
        judged.collect()
    }

    fn judge(
        &self,
        claim: &Claim,
        partitions: Vec<Result<(i64, Reasons), ClusterError>>,
        is_final: bool,
    ) -> Result<Vec<i64>, NotPromoted> {
        let failed = |error: ClusterError| NotPromoted::failed(&claim.topic, &error.explained());
        let mut ends = Vec::new();
        let mut all = Reasons::new();
        for partition in partitions {
            let (end, found) = partition.map_err(failed)?;
            ends.push(end);
            found.into_iter().for_each(|(reason, fact)| _ = all.entry(reason).or_insert(fact));
        }
        // Mirrors report the promotion itself once it has begun.
        if !is_final && !self.options.ignores_report {
            all.extend(
                missing(&report(self.claims, claim).map_err(failed)?).map(|fact| (Reason::Incomplete, fact)),
            );
        }
        all.retain(|reason, _| !reason.is_accepted(self.options));
        if all.is_empty() {
            return Ok(ends);
        }
        let texts = all.iter().map(|(reason, fact)| format!("{fact}; {}", reason.remedy()));
        let text = format!(
            "the topic cannot be promoted: {}, topic=`{}`",
            Vec::from_iter(texts).join("; also, "),
            claim.topic
        );
        let may_pass = all.keys().all(|reason| ![Reason::Diverged, Reason::Incomplete].contains(reason));
        Err(NotPromoted {
            text,
            reasons: all.into_keys().map(Reason::token).collect(),
            may_pass,
            has_begun: false,
        })
    }
}

/// Returns the stage of a copy that is promoted with these ends and its present configs.
fn promotion(claims: &Claims, claim: &Claim, ends: Vec<i64>, real: &ByTopic) -> Result<Stage, NotPromoted> {
    let configs = final_configs(claims, claim)
        .map_err(|error| NotPromoted::failed(&claim.topic, &error.explained()))?;
    let others = real.get(&claim.topic).and_then(|real| real.as_ref().ok()).map(|real| {
        let overrides = real.all.iter().filter(|(name, one)| one.is_override && !configs.holds(name));
        overrides.filter_map(|(name, one)| Some((name.clone(), one.value.clone()?))).collect()
    });
    Ok(Stage::Promoted { ends, configs, others, is_complete: false })
}

fn partition(claim: &Claim, index: i32) -> Partition {
    Partition { topic: claim.topic.clone(), index }
}

/// Describes what a copy with this report lacks.
fn missing(report: &str) -> Option<String> {
    let Some(report) = Inventory::from_report(report) else {
        return Some("the mirror's report is damaged or from a later release".to_owned());
    };
    let first = Note::all(report.missing()).into_iter().max_by_key(|note| note.state)?;
    Some(format!("its copy is incomplete: {}", first.to_string().trim_end_matches('.')))
}

/// Returns the high watermark. With a deadline, it waits until this is the log end offset.
async fn end(
    cluster: &Cluster,
    partition: &Partition,
    deadline: Option<Instant>,
) -> Result<i64, ClusterError> {
    loop {
        let replicated = offset(cluster, partition, At::Latest, false).await?;
        let Some(deadline) = deadline else { return Ok(replicated) };
        // The current epoch ends at the log end offset. An outdated one ends earlier.
        let mut epoch = cluster.partition(partition, false).await?.leader_epoch;
        let mut written = -1;
        while epoch >= 0 {
            written = cluster.epoch_end(partition, epoch).await?.end;
            let current = cluster.partition(partition, false).await?.leader_epoch;
            epoch = if current > epoch { current } else { -1 };
        }
        if written <= replicated {
            return Ok(replicated);
        } else if Instant::now() > deadline {
            let last = format!("the offsets {replicated} to {written} of {partition} are not replicated");
            return Err(ClusterError::Unavailable { what: partition.to_string(), attempts: 1, last });
        }
        sleep(REPLICATION_PAUSE).await;
    }
}

/// Returns the reasons against the promotion of a partition with these offsets.
async fn reasons(
    claims: &Claims,
    claim: &Claim,
    partition: &Partition,
    Range { start, end }: Range<i64>,
) -> Result<Reasons, ClusterError> {
    let index = partition.index;
    let mut found = Reasons::new();
    let checkpoint = claims.store.get::<Checkpoint>(claim, Some(index))?;
    if checkpoint.as_ref().is_none_or(|known| known.source_seen_ms == 0) {
        found.insert(
            Reason::SourceUnknown,
            format!("no mirror has reported the end of the source of partition {index}"),
        );
    }
    if claims.store.get::<Fillers>(claim, Some(index))?.is_some() {
        found.insert(Reason::Fillers, format!("consumers can see fillers in partition {index}"));
    }
    let Some(checkpoint) = checkpoint else {
        found.extend(
            (end > 0).then(|| {
                (Reason::Diverged, format!("no mirror has checked the records of partition {index}"))
            }),
        );
        return Ok(found);
    };
    if has_start_fillers(
        &claims.cluster,
        partition,
        start..end.min(checkpoint.fillers_end(claim)),
        &checkpoint,
    )
    .await?
    {
        found
            .insert(Reason::Fillers, format!("the target has brought back the fillers of partition {index}"));
    } else if checkpoint.is_start_pending {
        let fact = format!("a crash of the target could still bring back the fillers of partition {index}");
        found.entry(Reason::Fillers).or_insert(fact);
    }
    if end < checkpoint.source_end {
        let fact =
            format!("partition {index} ends at offset {end}, and its source at {}", checkpoint.source_end);
        found.insert(Reason::Behind, fact);
    }
    // A mirror records a difference that it accepts.
    if start > checkpoint.source_start
        && checkpoint.difference.is_none()
        && !found.contains_key(&Reason::Fillers)
    {
        let fact = format!(
            "partition {index} begins at offset {start}, and its source at {}",
            checkpoint.source_start
        );
        found.insert(Reason::Incomplete, fact);
    }
    found.extend(unconfirmed(claims, claim, partition, &checkpoint, end).await?);
    Ok(found)
}

/// Returns the reason against the offsets from a checkpoint to `end`, which no mirror has confirmed.
async fn unconfirmed(
    claims: &Claims,
    claim: &Claim,
    partition: &Partition,
    checkpoint: &Checkpoint,
    end: i64,
) -> Result<Option<(Reason, String)>, ClusterError> {
    let diverged = |why: &str| {
        (Reason::Diverged, format!("partition {} differs from its source: {why}", partition.index))
    };
    if checkpoint.spoiled.is_some() || end <= checkpoint.end {
        return Ok(checkpoint.spoiled.as_deref().map(diverged));
    }
    let cluster = &claims.cluster;
    if let Some(found) = foreign::after(PartitionAt { cluster, partition }, checkpoint, end, true).await? {
        return Ok(Some(diverged(&found.to_string())));
    }
    let shortage = lowering::check(cluster, partition, lowering::min_insync(&claims.store, claim)).await?;
    Ok(shortage.map(|fact| (Reason::Unreplicated, fact)))
}

/// Returns true if these offsets before the first record have fillers, and not the markers of a user who may not delete.
async fn has_start_fillers(
    cluster: &Cluster,
    partition: &Partition,
    offsets: Range<i64>,
    checkpoint: &Checkpoint,
) -> Result<bool, ClusterError> {
    if offsets.start < checkpoint.filled_start {
        return Ok(true);
    }
    let first = Scan::new(cluster, partition, offsets)
        .next()
        .await
        .map_err(|stop| committed::failure(partition, stop))?;
    Ok(first.is_some_and(|batch| {
        batch.header.producer_id == checkpoint.producer && !batch.header.attributes.is_control()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_report_is_incomplete() {
        assert_eq!(missing(""), None);
        assert!(missing("[{").is_some());
    }
}
