//! Measures the distance of both clusters, and the time that a byte takes at each step of a migration.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use verbatim_batch::{BatchBuilder, HEADER_LEN, NewRecord, frames};
use verbatim_client::cluster::{Cluster, Partition};
use verbatim_client::fetch::{FetchOnce, FetchPosition};
use verbatim_compression::{DEFAULT_LIMIT_BYTES, deflate, inflate};
use verbatim_mirror::direct::{STATE_TOPIC, bulk_connections, round_trip};
use verbatim_mirror::mirror::MirrorConfig;
use verbatim_net::client::Connection;
use verbatim_protocol::ApiKey;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{ProduceRequest, TopicName};

use crate::migration::clusters::Clusters;
use crate::migration::plan::Plan;

/// The number of partitions that are read, and the bytes of each.
const SAMPLES: usize = 8;
const SAMPLE_BYTES: usize = 2 << 20;
/// The size below which a transfer measures only latency, and not throughput.
const TELLING_BYTES: u64 = 1 << 20;
/// The best of this many measurements counts. The first one includes the slow start of TCP.
const ATTEMPTS: usize = 3;
/// The time after which a transfer is not repeated, and that after which it is given up.
const LONG: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(10);
/// The time for which records are compressed.
const RECODING: Duration = Duration::from_millis(30);
/// The size of copies above which the bandwidth to the target is measured, the size of each test request, and their
/// maximum number.
const UPLOAD_FROM: u64 = 64 << 20;
const UPLOAD_BYTES: usize = 1_000_000;
const UPLOADS_MAX: usize = 16;

/// The result of reading some partitions.
#[derive(Default)]
pub(super) struct Sample {
    pub(super) bytes: u64,
    pub(super) offsets: u64,
    /// The bytes for each offset, by topic.
    pub(super) offset_bytes: BTreeMap<String, f64>,
    time: Duration,
    responses: Vec<Bytes>,
}

/// The measurements, in seconds.
#[derive(Debug, Default)]
pub(super) struct Speeds {
    pub(super) source_round_trip: f64,
    pub(super) target_round_trip: f64,
    /// The times for a byte: from the source, to the target, in this machine's codecs, and under the rate limit.
    pub(super) reading: f64,
    pub(super) writing: Option<f64>,
    pub(super) recoding: f64,
    pub(super) limit: f64,
    /// The time for a new byte from the source, without the round trip.
    pub(super) following: f64,
    /// The number of the target's brokers.
    pub(super) brokers: usize,
}

impl Sample {
    /// Reads the first of these partitions from these offsets on.
    pub(super) async fn read(source: &Cluster, mut places: Vec<(Partition, i64)>) -> Self {
        places.truncate(SAMPLES);
        let mut sample = Self::read_once(source, &places).await;
        if sample.bytes >= TELLING_BYTES && sample.time < LONG {
            let again = Self::read_once(source, &places).await;
            if again.bytes >= sample.bytes && again.time < sample.time {
                sample = again;
            }
        }
        sample
    }

    async fn read_once(source: &Cluster, places: &[(Partition, i64)]) -> Self {
        let how = FetchOnce { wait: Duration::ZERO, bytes_max: SAMPLE_BYTES, read_committed: false };
        let mut reads = Vec::new();
        for (partition, from) in places {
            reads.push(async move {
                let epoch = source.partition(partition, false).await.ok()?.leader_epoch;
                let place = FetchPosition { offset: *from, last_epoch: -1 };
                let fetched = source.fetch_once(partition, place, epoch, how).await.ok()?;
                Some((&partition.topic, fetched.batches, fetched.next.offset.abs_diff(*from)))
            });
        }
        let begun = Instant::now();
        let mut sample = Self::default();
        for (topic, batches, offsets) in join_all(reads).await.into_iter().flatten() {
            sample
                .offset_bytes
                .extend((offsets > 0).then(|| (topic.clone(), batches.len() as f64 / offsets as f64)));
            sample.bytes = sample.bytes.saturating_add(batches.len() as u64);
            sample.offsets = sample.offsets.saturating_add(offsets);
            sample.responses.push(batches);
        }
        Self { time: begun.elapsed(), ..sample }
    }

    /// Returns the seconds for each byte beyond this wait; 0 if the sample is too small to tell.
    pub(super) fn reading(&self, waited: f64) -> f64 {
        if self.bytes < TELLING_BYTES {
            0.0
        } else {
            (self.time.as_secs_f64() - waited).max(0.0) / self.bytes as f64
        }
    }

    /// Returns the seconds in which one core decompresses a byte and compresses it again, as merging batches does.
    fn recoding(&self) -> f64 {
        let begun = Instant::now();
        let mut bytes = 1_usize;
        let all = self.responses.iter().flat_map(|response| frames(response));
        for frame in all.take_while(|_| begun.elapsed() < RECODING) {
            let (Some(header), Some(payload)) = (frame.header(), frame.bytes().get(HEADER_LEN..)) else {
                continue;
            };
            let plain = inflate(header.attributes, Bytes::copy_from_slice(payload), DEFAULT_LIMIT_BYTES);
            if let (Ok(codec), Ok(plain)) = (header.attributes.codec(), plain) {
                drop(std::hint::black_box(deflate(codec, &plain)));
            }
            bytes = bytes.saturating_add(frame.bytes().len());
        }
        begun.elapsed().as_secs_f64() / bytes as f64
    }
}

impl Speeds {
    pub(super) async fn measure(
        clusters: &Clusters,
        mirror: &MirrorConfig,
        sample: &Sample,
        plan: &Plan,
    ) -> Self {
        let source = &clusters.source.cluster;
        let target = &clusters.target.cluster;
        let (to_source, to_target) = tokio::join!(round_trip(source), round_trip(target));
        let nodes = Vec::from_iter(target.brokers().await.into_iter().flatten().map(|broker| broker.id));
        let mut speeds = Self {
            source_round_trip: to_source.as_secs_f64(),
            target_round_trip: to_target.as_secs_f64(),
            limit: mirror.bytes_per_second.map_or(0.0, |rate| 1.0 / rate.get() as f64),
            brokers: nodes.len(),
            ..Self::default()
        };
        speeds.reading = sample.reading(0.0);
        if plan.is_direct && plan.bytes >= UPLOAD_FROM {
            let partitions = plan.topics.iter().map(|topic| topic.partitions).sum::<usize>().max(1);
            speeds.recoding = sample.recoding()
                / std::thread::available_parallelism().map_or(1, usize::from).min(partitions) as f64;
            let count =
                bulk_connections(mirror.connections, to_target).saturating_mul(nodes.len()).min(partitions);
            let nodes = nodes.into_iter().cycle().take(count.min(UPLOADS_MAX));
            speeds.writing = writing(target, nodes.collect()).await;
        }
        speeds
    }
}

/// Returns the seconds for each byte that is sent to these brokers at the same time. They store nothing, because no topic has
/// the partition.
async fn writing(target: &Cluster, nodes: Vec<i32>) -> Option<f64> {
    let batch =
        BatchBuilder::new(0).record(NewRecord::new(0, 0).value(&vec![0; UPLOAD_BYTES])).build().ok()?;
    let nowhere = PartitionProduceData::default().with_index(i32::MAX).with_records(Some(batch.into()));
    let topic = TopicProduceData::default()
        .with_name(TopicName(STATE_TOPIC.into()))
        .with_partition_data(vec![nowhere]);
    let request = ProduceRequest::default().with_acks(-1).with_topic_data(vec![topic]);
    let connected = join_all(nodes.into_iter().map(|node| target.connect_to(node))).await;
    let connections = Vec::from_iter(connected.into_iter().flatten());
    let time = shortest(|| async {
        let sent = Vec::from_iter(connections.iter().map(|connection| upload(connection, request.clone())));
        !sent.is_empty() && join_all(sent).await.iter().all(Option::is_some)
    });
    Some(time.await?.as_secs_f64() / connections.len().saturating_mul(UPLOAD_BYTES) as f64)
}

async fn upload(connection: &Connection, request: ProduceRequest) -> Option<()> {
    // Later versions have topic ids instead of names.
    let version = connection.versions().highest(ApiKey::Produce, 3, 12).ok()?;
    connection.submit_produce(version, request).await.ok()?.await.ok()?;
    connection.until_unthrottled().await;
    Some(())
}

/// Returns the shortest time of several attempts, unless one fails.
async fn shortest<A: Future<Output = bool>>(attempt: impl Fn() -> A) -> Option<Duration> {
    let mut best = Duration::MAX;
    for _ in 0..ATTEMPTS {
        let begun = Instant::now();
        if timeout(PATIENCE, attempt()).await == Ok(false) {
            return None;
        } else if begun.elapsed() >= LONG {
            // Use the slow time, because earlier attempts may have been fast only until a quota applied.
            return Some(begun.elapsed());
        }
        best = best.min(begun.elapsed());
    }
    Some(best)
}
