//! Produces the records of a file as an idempotent producer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use serde::Serialize;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::cluster::{Cluster, ClusterError, Partition, PartitionInfo, Topics};
use verbatim_mirror::direct::Copies;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse, TopicName};

use super::file::RecordFile;
use super::line::{Data, Line};
use crate::connect::{Bootstrap, check, connect};
use crate::topics::may_write;

/// The size up to which records share a batch, which is the default of Kafka's producer, and an allowance for each record.
const BATCH_BYTES: usize = 16 * 1024;
const RECORD_BYTES: usize = 16;
const TIMEOUT_MS: i32 = 20_000;

/// The records that a partition has got.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Replayed {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The number of records.
    pub records: i32,
}

/// Appends the records of a file to their partitions, with their keys, values, headers and timestamps. They get new offsets.
///
/// # Errors
/// Nothing was written if the file is invalid, or a partition is missing or a copy. Other errors name the last written line.
pub async fn replay(bootstrap: &Bootstrap, file: &Path) -> anyhow::Result<Vec<Replayed>> {
    let (records, cluster) = open(bootstrap, file).await?;
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let producer = cluster.call_any("InitProducerId", 0, &request, |response| response.error_code).await?;
    check(producer.error_code, None).context("the cluster assigns no producer id")?;
    let mut written = BTreeMap::<Partition, i32>::new();
    let mut rest = records.lines()?.peekable();
    while let Some(first) = rest.next() {
        let (number, first) =
            first.context("the file cannot be read again; the lines before this one were written")?;
        let partition = place(&first);
        let mut bytes = size(&first);
        let mut batch = vec![first];
        let mut fits = |line: &Line| {
            bytes = bytes.saturating_add(size(line));
            (&line.topic, line.partition) == (&partition.topic, partition.index) && bytes <= BATCH_BYTES
        };
        while let Some(Ok((_, line))) = rest.next_if(|next| next.as_ref().is_ok_and(|(_, line)| fits(line))) {
            batch.push(line);
        }
        let sequence = written.entry(partition.clone()).or_default();
        let builder =
            BatchBuilder::new(0).producer(producer.producer_id.0, producer.producer_epoch, *sequence);
        let built = (0..)
            .zip(&batch)
            .fold(builder, |builder, (delta, line)| builder.record(record(delta, line)))
            .build()?;
        produce(&cluster, &partition, built.into()).await.map_err(|error| {
            anyhow!(
                "{}; the lines before line {number} were written, so remove them before you repeat this",
                error.cause()
            )
        })?;
        *sequence = sequence.saturating_add(i32::try_from(batch.len())?);
    }
    Ok(by_partition(written))
}

/// Makes the checks of [`replay`], and returns the records that it would write.
#[doc(hidden)]
pub async fn check_replay(bootstrap: &Bootstrap, file: &Path) -> anyhow::Result<Vec<Replayed>> {
    let (records, _) = open(bootstrap, file).await?;
    let mut counts = BTreeMap::<Partition, i32>::new();
    for line in records.lines()? {
        let count = counts.entry(place(&line?.1)).or_default();
        *count = count.saturating_add(1);
    }
    let broker = connect(bootstrap).await?;
    for topic in BTreeSet::from_iter(counts.keys().map(|partition| &partition.topic)) {
        ensure!(may_write(&broker, topic).await?, "this user lacks Write on the topic, topic=`{topic}`");
    }
    Ok(by_partition(counts))
}

/// Checks all lines of a file, and the partitions that they name.
async fn open<'a>(bootstrap: &Bootstrap, file: &'a Path) -> anyhow::Result<(RecordFile<'a>, Cluster)> {
    let records = RecordFile::open(file)?;
    let mut first_lines = BTreeMap::new();
    for line in records.lines()? {
        let (number, line) = line?;
        first_lines.entry(place(&line)).or_insert(number);
    }
    ensure!(!first_lines.is_empty(), "the file has no records, file=`{}`", file.display());
    connect(bootstrap).await?;
    let cluster = Cluster::new(bootstrap.cluster());
    check_partitions(&cluster, &first_lines).await?;
    Ok((records, cluster))
}

fn by_partition(counts: BTreeMap<Partition, i32>) -> Vec<Replayed> {
    let replayed = |(Partition { topic, index }, records)| Replayed { topic, partition: index, records };
    counts.into_iter().map(replayed).collect()
}

async fn check_partitions(cluster: &Cluster, first_lines: &BTreeMap<Partition, usize>) -> anyhow::Result<()> {
    let names =
        Vec::from_iter(first_lines.keys().map(|partition| partition.topic.as_str()).collect::<BTreeSet<_>>());
    let listed = cluster.topics(Topics::All).await?;
    let counts: BTreeMap<&str, usize> =
        listed.iter().map(|topic| (topic.name.as_str(), topic.partitions.len())).collect();
    for (partition, number) in first_lines {
        let exists = usize::try_from(partition.index)
            .ok()
            .zip(counts.get(&*partition.topic))
            .is_some_and(|(index, count)| index < *count);
        ensure!(
            exists,
            "nothing was written: there is no partition {:.300}; create it, or correct line {number}",
            partition.to_string()
        );
    }
    let copies = Copies::new(cluster.config()).describe(&names).await?;
    let copy = copies.iter().find(|(_, copy)| !copy.is_promoted);
    copy.map_or(Ok(()), |(topic, _)| {
        Err(anyhow!(
            "nothing was written: {topic} is a copy; write to its source, or complete its migration first"
        ))
    })
}

fn place(line: &Line) -> Partition {
    Partition { topic: line.topic.clone(), index: line.partition }
}

fn bytes(data: Option<&Data>) -> Option<&[u8]> {
    data.map(|data| data.0.as_slice())
}

fn size(line: &Line) -> usize {
    let headers = line.headers.iter().flat_map(|header| [Some(&header.key), header.value.as_ref()]);
    let all = headers.chain([line.key.as_ref(), line.value.as_ref()]);
    all.map(|data| bytes(data).map_or(0, <[u8]>::len).saturating_add(RECORD_BYTES))
        .fold(0, usize::saturating_add)
}

fn record(delta: i32, line: &Line) -> NewRecord<'_> {
    let record = NewRecord {
        key: bytes(line.key.as_ref()),
        value: bytes(line.value.as_ref()),
        ..NewRecord::new(delta, line.timestamp)
    };
    line.headers
        .iter()
        .fold(record, |record, header| record.header(&header.key.0, bytes(header.value.as_ref())))
}

async fn produce(cluster: &Cluster, partition: &Partition, batch: Bytes) -> Result<(), ClusterError> {
    let build = |leader: &PartitionInfo, _| {
        let data =
            PartitionProduceData::default().with_index(partition.index).with_records(Some(batch.clone()));
        let topic = TopicProduceData::default()
            .with_name(TopicName(partition.topic.clone().into()))
            .with_topic_id(leader.topic_id);
        ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_data(vec![topic.with_partition_data(vec![data])])
    };
    let read = |response: ProduceResponse| {
        let code = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partition_responses)
            .map(|one| one.error_code)
            .next();
        match code.unwrap_or(ErrorCode::RequestTimedOut.number()) {
            0 => Ok(()),
            code => Err(code),
        }
    };
    cluster.call_leader(&format!("Produce to {partition}"), partition, 3, build, read).await
}
