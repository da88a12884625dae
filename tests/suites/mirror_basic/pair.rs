//! Two hosts with a mirror between them, and functions that write to the source.

use anyhow::{Context, ensure};
use regex::Regex;
use std::time::Duration;
use tokio::runtime::Runtime;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::state::{PartitionStatus, Snapshot, State};
use verbatim_mirror::mirror::{Mirror, MirrorConfig};
use verbatim_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use verbatim_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use verbatim_protocol::messages::{
    DeleteRecordsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::tag::{EpochEntry, Marked, RequestTag};
use verbatim_tests::client::{Client, Response};
use verbatim_tests::exact::{batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::segments;

/// The time limit for each step of a mirror.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The config that makes a topic exact.
pub(crate) const EXACT: &[(&str, &str)] = &[("produce.at.offset", "true")];

/// A source and a target.
pub(crate) struct Pair {
    pub(crate) from: (Home, Host),
    pub(crate) to: (Home, Host),
    pub(crate) source: Client,
    pub(crate) copy: Client,
}

impl Pair {
    pub(crate) fn new() -> anyhow::Result<Self> {
        Self::of(Home::new()?, Home::new()?)
    }

    /// Starts hosts in these data folders.
    pub(crate) fn of(from: Home, to: Home) -> anyhow::Result<Self> {
        let source = from.start()?;
        let copy = to.start()?;
        let clients = (Client::connect(source.address())?, Client::connect(copy.address())?);
        Ok(Self { from: (from, source), to: (to, copy), source: clients.0, copy: clients.1 })
    }

    /// Returns the configuration of a mirror for these topics that checks for changes frequently.
    pub(crate) fn config(&self, topics: &[&str]) -> anyhow::Result<MirrorConfig> {
        let source = ClusterConfig::new([self.from.1.bootstrap()]);
        let target = ClusterConfig::new([self.to.1.bootstrap()]);
        let topics = topics.iter().map(|topic| Regex::new(topic)).collect::<Result<_, _>>()?;
        let refresh = Duration::from_millis(100);
        Ok(MirrorConfig { topics, refresh, ..MirrorConfig::new(source, target) })
    }

    /// Mirrors these topics until all partitions have caught up or stopped.
    pub(crate) fn once(&self, topics: &[&str]) -> anyhow::Result<Snapshot> {
        once(self.config(topics)?)
    }

    /// Checks that both sides have equal data from the first batch of the copy on, and give equal responses about
    /// offsets and epochs.
    pub(crate) fn check_same(&self, topic: &str, partition: u32) -> anyhow::Result<()> {
        self.check_copy((topic, partition), topic)
    }

    /// Checks a copy with a different name in the same way.
    pub(crate) fn check_copy(&self, (topic, partition): (&str, u32), name: &str) -> anyhow::Result<()> {
        let source = segments::log_bytes(&self.from.0.data(), topic, partition)?;
        let copy = segments::log_bytes(&self.to.0.data(), name, partition)?;
        ensure!(source.ends_with(&copy), "{topic}-{partition}: {} and {} bytes", source.len(), copy.len());
        let partition = i32::try_from(partition)?;
        let responses = |client: &Client, name: &str| -> anyhow::Result<_> {
            let id = (name, partition);
            let start = client.earliest(id)?;
            let end = client.latest(id)?;
            let epochs = (-1..=end.1 + 1).map(|epoch| client.epoch_end(id, epoch));
            Ok((start, end, epochs.collect::<Result<Vec<_>, _>>()?))
        };
        let source = responses(&self.source, topic)?;
        let copy = responses(&self.copy, name)?;
        ensure!(source == copy, "{topic}-{partition}: source {source:?}, copy {copy:?}");
        Ok(())
    }

    /// Checks that the copy has all bytes of the source.
    pub(crate) fn check_whole(&self, topic: &str, partition: u32) -> anyhow::Result<()> {
        self.check_same(topic, partition)?;
        let source = segments::log_bytes(&self.from.0.data(), topic, partition)?;
        ensure!(source == segments::log_bytes(&self.to.0.data(), topic, partition)?, "a part of {topic}");
        Ok(())
    }

    pub(crate) fn stop(self) -> anyhow::Result<()> {
        drop((self.source, self.copy));
        self.from.1.stop()?;
        self.to.1.stop()
    }
}

/// Runs a mirror until it ends.
pub(crate) fn once(config: MirrorConfig) -> anyhow::Result<Snapshot> {
    let runtime = Runtime::new()?;
    runtime.block_on(async {
        let mut mirror = Mirror::start(MirrorConfig { once: true, ..config });
        let ended = tokio::time::timeout(PATIENCE, mirror.ended()).await;
        let said = ended.with_context(|| format!("the mirror did not end: {:#?}", mirror.snapshot()))?;
        said.map_err(Into::into)
    })
}

/// A running mirror.
pub(crate) struct Running {
    runtime: Runtime,
    mirror: Mirror,
}

impl Running {
    pub(crate) fn start(config: MirrorConfig) -> anyhow::Result<Self> {
        let runtime = Runtime::new()?;
        let mirror = runtime.block_on(async { Mirror::start(config) });
        Ok(Self { runtime, mirror })
    }

    /// Waits until the snapshot of the mirror meets a condition.
    pub(crate) fn until(&self, what: &str, wanted: impl Fn(&Snapshot) -> bool) -> anyhow::Result<Snapshot> {
        let found = verbatim_tests::wait_for(what, PATIENCE, || {
            let snapshot = self.mirror.snapshot();
            Ok(wanted(&snapshot).then_some(snapshot))
        });
        found.with_context(|| format!("{:#?}", self.mirror.snapshot()))
    }

    /// Waits until a partition is in this state.
    pub(crate) fn until_state(&self, id: (&str, i32), state: State) -> anyhow::Result<PartitionStatus> {
        let is_so = |found: &PartitionStatus| found.state == state;
        let what = format!("{state:?} of {id:?}");
        let snapshot = self.until(&what, |snapshot| status(snapshot, id).is_some_and(is_so))?;
        status(&snapshot, id).cloned().context("the partition disappeared")
    }

    /// Waits until the copy of a partition ends at this offset.
    pub(crate) fn until_end(&self, id: (&str, i32), end: i64) -> anyhow::Result<()> {
        let is_so = |found: &PartitionStatus| found.end == end && found.state == State::CaughtUp;
        let what = format!("end {end} of {id:?}");
        self.until(&what, |snapshot| status(snapshot, id).is_some_and(is_so)).map(drop)
    }

    pub(crate) fn stop(self) -> Snapshot {
        self.runtime.block_on(self.mirror.stop())
    }
}

/// Returns the status of a partition in a snapshot.
pub(crate) fn status<'a>(
    snapshot: &'a Snapshot,
    (topic, partition): (&str, i32),
) -> Option<&'a PartitionStatus> {
    snapshot.partitions.iter().find(|found| found.topic == topic && found.partition == partition)
}

/// Returns the states of all partitions, by topic and index.
pub(crate) fn states(snapshot: &Snapshot) -> Vec<(&str, i32, State)> {
    snapshot.partitions.iter().map(|found| (found.topic.as_str(), found.partition, found.state)).collect()
}

/// Returns the status of the only partition in a snapshot.
pub(crate) fn only(snapshot: &Snapshot) -> anyhow::Result<&PartitionStatus> {
    ensure!(snapshot.partitions.len() == 1, "{snapshot:#?}");
    snapshot.partitions.first().context("none")
}

/// Writes this number of ordinary batches.
pub(crate) fn produce(client: &Client, id: (&str, i32), batches: i32) -> anyhow::Result<()> {
    for number in 0..batches {
        let value = format!("value {number}");
        let response = client.produce(id, None, &batch(0, 0, &[&value, "b", &value])?)?;
        ensure!(response.error_code == 0, "{response:?}");
    }
    Ok(())
}

/// The changes of one exact request: batches with base offset, epoch and records, epoch entries, and the end.
#[derive(Default)]
pub(crate) struct Step<'a> {
    pub(crate) at: (i64, i32),
    pub(crate) batches: &'a [(i64, i32, &'a [&'a str])],
    pub(crate) entries: &'a [(i32, i64)],
    pub(crate) end_to: Option<i64>,
    pub(crate) truncate_to: Option<i64>,
    pub(crate) epoch: i32,
    pub(crate) start: i64,
    pub(crate) end: i64,
}

/// Applies these changes to an exact source topic.
pub(crate) fn write(client: &Client, id: (&str, i32), step: &Step<'_>) -> anyhow::Result<()> {
    let batches: Vec<Vec<u8>> = step
        .batches
        .iter()
        .map(|(base, epoch, values)| batch(*base, *epoch, values))
        .collect::<Result<_, _>>()?;
    let tag = RequestTag {
        entries: step.entries.iter().map(|&(epoch, start)| EpochEntry { epoch, start }).collect(),
        end_to: step.end_to,
        truncate_to: step.truncate_to,
        ..order(step.at, (step.start, step.end), step.epoch)
    };
    let response: Response = client.produce(id, Some(&tag), &batches.concat())?;
    ensure!(response.error_code == 0, "{response:?}");
    Ok(())
}

pub(crate) fn delete_records(
    client: &Client,
    topic: &str,
    partition: i32,
    before: i64,
) -> anyhow::Result<()> {
    let partition = DeleteRecordsPartition::default().with_partition_index(partition).with_offset(before);
    let topic = DeleteRecordsTopic::default().with_name(name(topic)).with_partitions(vec![partition]);
    let response =
        client.call(&DeleteRecordsRequest::default().with_timeout_ms(30_000).with_topics(vec![topic]))?;
    let codes: Vec<i16> =
        response.topics.iter().flat_map(|topic| &topic.partitions).map(|one| one.error_code).collect();
    ensure!(codes == [0], "DeleteRecords answered {codes:?}");
    Ok(())
}

pub(crate) fn delete_topic(client: &Client, topic: &str) -> anyhow::Result<()> {
    let request = DeleteTopicsRequest::default()
        .with_timeout_ms(30_000)
        .with_topic_names(vec![name(topic)])
        .with_topics(vec![
            verbatim_protocol::messages::delete_topics_request::DeleteTopicState::default()
                .with_name(Some(name(topic))),
        ]);
    let response = client.call(&request)?;
    let codes: Vec<i16> = response.responses.iter().map(|one| one.error_code).collect();
    ensure!(codes == [0], "DeleteTopics answered {codes:?}");
    Ok(())
}

/// Sets a config, or removes it if there is no value, either as an ordinary client or with the tag of a mirror.
pub(crate) fn alter(
    client: &Client,
    topic: &str,
    change: (&str, Option<&str>),
    marked: bool,
) -> anyhow::Result<()> {
    let config = AlterableConfig::default()
        .with_name(text(change.0))
        .with_config_operation(if change.1.is_some() { 0 } else { 1 })
        .with_value(change.1.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_configs(vec![config]);
    let mut request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    if marked {
        request.set_mark();
    }
    let response = client.call(&request)?;
    let answered = response.responses.first().context("no response")?;
    ensure!(answered.error_code == 0, "{answered:?}");
    Ok(())
}

pub(crate) fn name(text: &str) -> TopicName {
    TopicName(self::text(text))
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
