//! Estimates the size and the duration of a migration, and checks that the disks have room for it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;
use verbatim_client::cluster::{Cluster, Partition, TopicInfo};
use verbatim_client::fetch::{FetchOnce, FetchPosition};
use verbatim_protocol::messages::DescribeLogDirsRequest;

use super::clusters::{Client, Clusters};
use super::config::MigrationConfig;
use super::plan::{Plan, Step};
use super::roles::Roles;
use crate::offsets::{ends, starts};

/// The number of partitions that are read, and the bytes of each.
const SAMPLES: usize = 8;
const SAMPLE_BYTES: usize = 2 << 20;
/// The records are read from the source twice and from the target once, and are written once.
const TRANSFERS: u64 = 4;
/// The time for joining a cluster or a group, and the partitions that are set up in a second.
const START_SECONDS: u64 = 5;
const PARTITIONS_PER_SECOND: u64 = 40;
/// The first version of DescribeLogDirs with the free space.
const WITH_SPACE: i16 = 4;

/// The offsets of a partition that remain to be copied, and all that it has.
struct Rest {
    partition: Partition,
    from: i64,
    offsets: u64,
    all: u64,
}

/// The result of reading some partitions.
#[derive(Default)]
struct Sample {
    bytes: u64,
    offsets: u64,
    time: Duration,
}

/// Adds the estimates to the plan. Returns an error if a disk is too small.
pub(super) async fn estimate(
    config: &MigrationConfig,
    clusters: &Clusters,
    roles: &Roles,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    // Other checks report clusters that do not answer.
    let Some(mut rests) = rests(clusters, roles, plan).await.filter(|rests| !rests.is_empty()) else {
        return Ok(());
    };
    let source = &clusters.source.cluster;
    rests.sort_by_key(|rest| std::cmp::Reverse(rest.offsets));
    let sample = sample(source, &rests).await;
    let partitions: Vec<Partition> = rests.iter().map(|rest| rest.partition.clone()).collect();
    let sizes = source.log_sizes(&partitions).await.unwrap_or_default();
    let (mut all, mut replicated) = (0_u64, 0_u64);
    let brokers = clusters.target.cluster.brokers().await.map_or(1, |brokers| brokers.len());
    for rest in &rests {
        let (bytes, offsets) =
            sizes.get(&rest.partition).map_or((sample.bytes, sample.offsets), |size| (*size, rest.all));
        let bytes = scaled(bytes, rest.offsets, offsets);
        let factor = config
            .mirror
            .replication_factor
            .or(source.replication_factor(&rest.partition.topic))
            .unwrap_or(1);
        all = all.saturating_add(bytes);
        replicated = replicated
            .saturating_add(bytes.saturating_mul(u64::from(factor.unsigned_abs()).min(brokers as u64)));
    }
    let ms = u64::try_from(sample.time.as_millis()).unwrap_or(u64::MAX).saturating_mul(TRANSFERS);
    let limited = config.mirror.bytes_per_second.map_or(0, |rate| scaled(all, 2, rate.get()));
    let setting_up = START_SECONDS.saturating_add(rests.len() as u64 / PARTITIONS_PER_SECOND);
    plan.bytes = all;
    plan.seconds = (scaled(all, ms, sample.bytes) / 1_000)
        .max(limited)
        .saturating_add(setting_up)
        .saturating_add(plan.seconds);
    check_room(&clusters.target, (all, replicated), plan).await
}

async fn rests(Clusters { source, target }: &Clusters, roles: &Roles, plan: &Plan) -> Option<Vec<Rest>> {
    let (pending, begun) = (
        BTreeSet::from_iter(plan.pending()),
        BTreeSet::from_iter(plan.with(&[Step::Resume, Step::Continue])),
    );
    let topics: Vec<TopicInfo> = roles
        .topics
        .iter()
        .map(|topic| topic.source.clone())
        .filter(|info| pending.contains(&*info.name))
        .collect();
    let copies: Vec<TopicInfo> = roles
        .topics
        .iter()
        .filter_map(|topic| topic.target.clone())
        .filter(|info| begun.contains(&*info.name))
        .collect();
    // The leader of an exact copy may have been killed a moment ago.
    let copied = tokio::time::timeout(Duration::from_secs(2), ends(&target.cluster, &copies)).await;
    let copied = copied.ok().and_then(Result::ok).unwrap_or_default();
    let (starts, ends) =
        (starts(&source.cluster, &topics).await.ok()?, ends(&source.cluster, &topics).await.ok()?);
    let rest = |((partition, start), end): ((Partition, i64), i64)| {
        let from = copied.get(&partition).map_or(start, |copy| copy.stable.max(start));
        let after = |offset: i64| u64::try_from(end.saturating_sub(offset)).unwrap_or(0);
        Rest { offsets: after(from), all: after(start), partition, from }
    };
    Some(starts.into_iter().zip(ends.into_values().map(|end| end.stable)).map(rest).collect())
}

async fn sample(source: &Cluster, rests: &[Rest]) -> Sample {
    let how = FetchOnce { wait: Duration::ZERO, bytes_max: SAMPLE_BYTES, read_committed: false };
    let mut reads = Vec::new();
    for Rest { partition, from, .. } in rests.iter().filter(|rest| rest.offsets > 0).take(SAMPLES) {
        reads.push(async move {
            let epoch = source.partition(partition, false).await.ok()?.leader_epoch;
            let fetched = source
                .fetch_once(partition, FetchPosition { offset: *from, last_epoch: -1 }, epoch, how)
                .await
                .ok()?;
            Some((fetched.batches.len() as u64, fetched.next.offset.abs_diff(*from)))
        });
    }
    let (begun, mut sample) = (Instant::now(), Sample::default());
    for (bytes, offsets) in join_all(reads).await.into_iter().flatten() {
        (sample.bytes, sample.offsets) =
            (sample.bytes.saturating_add(bytes), sample.offsets.saturating_add(offsets));
    }
    Sample { time: begun.elapsed(), ..sample }
}

/// Checks the room for one replica at the host, and for all others at the brokers.
async fn check_room(target: &Client, (one, all): (u64, u64), plan: &mut Plan) -> anyhow::Result<()> {
    let megabytes = |bytes: u64| bytes / 1_000_000;
    if let Some((folder, free)) =
        plan.derived.as_ref().and_then(|host| host.free_bytes()).filter(|(_, free)| *free < one)
    {
        plan.problems.push(format!(
            "the host needs about {} MB in {}, which has {} MB free; choose another folder with --data, or add --direct",
            megabytes(one),
            folder.display(),
            megabytes(free)
        ));
    }
    match free_bytes(&target.cluster, plan.host.as_ref().map(|host| host.node_id)).await {
        Some(free) => anyhow::ensure!(
            free >= all,
            "the replicas need about {} MB, and the brokers of {} have {} MB free; add disks, or move fewer topics",
            megabytes(all),
            target.address(),
            megabytes(free)
        ),
        None => plan.notes.push(format!(
            "{} does not report its free disk space; the replicas need about {} MB",
            target.address(),
            megabytes(all).max(1)
        )),
    }
    Ok(())
}

/// Returns the free space of all brokers except this one, if all report it.
async fn free_bytes(cluster: &Cluster, except: Option<i32>) -> Option<u64> {
    let (request, mut free) = (DescribeLogDirsRequest::default().with_topics(Some(Vec::new())), 0_u64);
    for broker in cluster.brokers().await.ok()?.into_iter().filter(|broker| Some(broker.id) != except) {
        let response =
            cluster.call_broker(broker.id, "DescribeLogDirs", WITH_SPACE, &request, |_| 0).await.ok()?;
        // Folders on the same disk report the same sizes.
        let disks: BTreeMap<_, _> = response
            .results
            .iter()
            .map(|one| ((one.total_bytes, one.usable_bytes), one.usable_bytes))
            .collect();
        let own = disks
            .into_values()
            .map(|bytes| u64::try_from(bytes).ok())
            .reduce(|sum, more| sum?.checked_add(more?));
        free = free.saturating_add(own??);
    }
    Some(free)
}

/// Returns `value * times / per`, or 0 if `per` is 0.
fn scaled(value: u64, times: u64, per: u64) -> u64 {
    let scaled = (u128::from(value) * u128::from(times)).checked_div(per.into()).unwrap_or(0);
    u64::try_from(scaled).unwrap_or(u64::MAX)
}
