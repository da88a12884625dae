//! Estimates the size and the duration of a migration, and checks that the disks have room for it.

mod forecast;
mod room;
mod speeds;

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};
use verbatim_client::cluster::{Cluster, Partition, TopicInfo};
use verbatim_switch::Ignored as _;

use super::clusters::Clusters;
use super::config::MigrationConfig;
use super::plan::{Plan, Step};
use super::roles::Roles;
use crate::migration::estimate::room::NeededBytes;
use crate::offsets::{Ends, ends, starts};
use forecast::{Forecast, Workload};
use speeds::{Sample, Speeds};

/// The times after which a source that has not grown counts as idle, and over which its growth is measured otherwise.
const IDLE: Duration = Duration::from_millis(300);
const GROWING: Duration = Duration::from_secs(2);

/// The offsets of a partition that remain to be copied, and all that it has.
struct RemainingOffsets {
    partition: Partition,
    from: i64,
    offsets: u64,
    all: u64,
}

/// The ends of the source at one moment.
pub(super) struct Baseline {
    at: Instant,
    ends: Ends,
}

impl Baseline {
    /// Reads the end offsets, ignoring errors. Other checks report a cluster that does not answer.
    pub(super) async fn read(source: &Cluster, roles: &Roles, plan: &Plan) -> Self {
        Self {
            at: Instant::now(),
            ends: ends(source, &pending(roles, plan))
                .await
                .ignored("the growth of the topics is unknown")
                .unwrap_or_default(),
        }
    }

    /// Reads the end offsets again, late enough to show how the source grows.
    async fn later(&self, source: &Cluster, roles: &Roles, plan: &Plan) -> Self {
        sleep_until(self.at + IDLE).await;
        let later = Self::read(source, roles, plan).await;
        if later.ends == self.ends || later.at >= self.at + GROWING {
            return later;
        }
        sleep_until(self.at + GROWING).await;
        Self::read(source, roles, plan).await
    }

    /// Reads the new records of the partitions that have grown most. Old ones may be compacted, or slow to read.
    async fn sample_growth(&self, later: &Self, source: &Cluster) -> Sample {
        let rates =
            self.ends.iter().map(|(of, end)| (self.offsets_per_second(later, of), (of.clone(), end.written)));
        let mut grown = Vec::from_iter(rates.filter(|(rate, _)| *rate > 0.0));
        grown.sort_by(|one, other| other.0.total_cmp(&one.0));
        Sample::read(source, grown.into_iter().map(|(_, place)| place).collect()).await
    }

    fn offsets_per_second(&self, later: &Self, partition: &Partition) -> f64 {
        let both = self.ends.get(partition).zip(later.ends.get(partition));
        let added = both.map_or(0, |(before, after)| after.written.saturating_sub(before.written).max(0));
        added as f64 / later.at.duration_since(self.at).max(IDLE).as_secs_f64()
    }
}

/// Adds the estimates to the plan. Returns an error if a disk is too small.
pub(super) async fn estimate(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    baseline: &Baseline,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    // Other checks report clusters that do not answer.
    let Some(mut rests) = rests(clusters, roles, plan).await.filter(|rests| !rests.is_empty()) else {
        return Ok(());
    };
    let source = &clusters.source.cluster;
    rests.sort_by_key(|rest| std::cmp::Reverse(rest.offsets));
    let places = rests.iter().filter(|rest| rest.offsets > 0).map(|rest| (rest.partition.clone(), rest.from));
    let sample = Sample::read(source, places.collect()).await;
    let partitions: Vec<Partition> = rests.iter().map(|rest| rest.partition.clone()).collect();
    let sizes =
        source.log_sizes(&partitions).await.ignored("the sizes of the logs are unknown").unwrap_or_default();
    let brokers = clusters.target.cluster.brokers().await.map_or(1, |brokers| brokers.len());
    let later = baseline.later(source, roles, plan).await;
    let growth = baseline.sample_growth(&later, source).await;
    let mut workloads = Vec::new();
    let mut replicated = 0_u64;
    for RemainingOffsets { partition, offsets, all, .. } in rests {
        let (size, per) = sizes.get(&partition).map_or((sample.bytes, sample.offsets), |size| (*size, all));
        let bytes = scaled(size, offsets, per);
        let factor =
            config.mirror.replication_factor.or(source.replication_factor(&partition.topic)).unwrap_or(1);
        plan.bytes = plan.bytes.saturating_add(bytes);
        replicated = replicated
            .saturating_add(bytes.saturating_mul(u64::from(factor.unsigned_abs()).min(brokers as u64)));
        let offsets_per_second = baseline.offsets_per_second(&later, &partition);
        let bytes_per_second = offsets_per_second
            * growth.offset_bytes.get(&partition.topic).copied().unwrap_or(size as f64 / per.max(1) as f64);
        workloads.push(Workload { partition, bytes: bytes as f64, offsets_per_second, bytes_per_second });
    }
    let mut speeds = Speeds::measure(clusters, &config.mirror, &sample, plan).await;
    speeds.following = growth.reading(speeds.source_round_trip);
    let Forecast { time, warning } = Forecast::of(&workloads, &plan.effort, &speeds);
    plan.seconds = time.saturating_add(Duration::from_millis(500)).as_secs();
    plan.falls_behind = warning.is_some();
    plan.notes.splice(..0, warning);
    room::check(&clusters.target, NeededBytes { one_replica: plan.bytes, all_replicas: replicated }, plan)
        .await
}

fn pending(roles: &Roles, plan: &Plan) -> Vec<TopicInfo> {
    let names = BTreeSet::from_iter(plan.pending());
    roles
        .topics
        .iter()
        .map(|topic| &topic.source)
        .filter(|info| names.contains(&*info.name))
        .cloned()
        .collect()
}

async fn rests(
    Clusters { source, target }: &Clusters,
    roles: &Roles,
    plan: &Plan,
) -> Option<Vec<RemainingOffsets>> {
    let topics = pending(roles, plan);
    let begun = BTreeSet::from_iter(plan.with(&[Step::Resume, Step::Continue]));
    let copies: Vec<TopicInfo> = roles
        .topics
        .iter()
        .filter_map(|topic| topic.target.clone())
        .filter(|info| begun.contains(&*info.name))
        .collect();
    // The leader of an exact copy may have been killed a moment ago.
    let copied = tokio::time::timeout(Duration::from_secs(2), ends(&target.cluster, &copies)).await;
    let copied = copied.ok().and_then(Result::ok).unwrap_or_default();
    let starts = starts(&source.cluster, &topics).await.ok()?;
    let ends = ends(&source.cluster, &topics).await.ok()?;
    let rest = |((partition, start), end): ((Partition, i64), i64)| {
        let from = copied.get(&partition).map_or(start, |copy| copy.stable.max(start));
        let after = |offset: i64| u64::try_from(end.saturating_sub(offset)).unwrap_or(0);
        RemainingOffsets { offsets: after(from), all: after(start), partition, from }
    };
    Some(starts.into_iter().zip(ends.into_values().map(|end| end.stable)).map(rest).collect())
}

/// Returns `value * times / per`, or 0 if `per` is 0.
fn scaled(value: u64, times: u64, per: u64) -> u64 {
    let scaled = (u128::from(value) * u128::from(times)).checked_div(per.into()).unwrap_or(0);
    u64::try_from(scaled).unwrap_or(u64::MAX)
}
