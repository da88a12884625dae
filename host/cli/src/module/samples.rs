//! The author's own records for `verbatim module test` and `bench`, from a file or from a topic.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use clap::{Args, value_parser};
use serde::Serialize;
use verbatim_admin::connect::{Bootstrap, connect};
use verbatim_client::cluster::{At, Cluster, Partition, Topics};
use verbatim_client::reader::{Isolation, Position, Reader, ReaderConfig, Record, Seek};
use verbatim_engine::{Failure, Judge, Memory, Module};
use verbatim_harness::{Fate, Observer, Sample, Subject};
use verbatim_protocol::files::read_text_within;

use super::super::{Usage, block_on, values};
use super::Broker;
use super::schema::SchemaFile;

/// The number of the latest offsets of a topic that are read by default.
const TOPIC_RECORDS: u32 = 1_000;
/// The maximum size of a file with records in MiB.
const FILE_MIB_MAX: u32 = 256;
/// The time limit for the next record of a topic.
const READ_MAX: Duration = Duration::from_secs(60);
/// The interval at which the reader's position is compared with the end, which it may reach without a record.
const POLL: Duration = Duration::from_millis(100);
/// The maximum number of records of each verdict that the text lists.
const LISTED_MAX: usize = 20;
/// The maximum number of characters that it shows of a value.
const VALUE_CHARS_MAX: usize = 60;

#[derive(Debug, Args)]
pub(super) struct Samples {
    /// File with sample records, one value in each line
    #[arg(long, value_name = "FILE", conflicts_with = "topic", visible_alias = "records-file")]
    records: Option<PathBuf>,
    /// Topic of any Kafka cluster whose latest records are the samples; see --bootstrap-server
    #[arg(long, alias = "topics", value_name = "NAME")]
    topic: Option<String>,
    /// Number of the latest offsets to read from that topic, divided among its partitions [default: 1000]
    #[arg(long, value_name = "N", requires = "topic", value_parser = value_parser!(u32).range(1..=1_000_000))]
    latest: Option<u32>,
    /// Key of the module, as a topic would have it; can be repeated
    #[arg(long, value_parser = values::property, value_name = "KEY=VALUE")]
    config: Vec<(String, String)>,
    #[command(flatten)]
    schema: SchemaFile,
    /// File with the login at the schema registry that rules ask, in the properties of Confluent's clients
    #[arg(long, value_name = "FILE")]
    pub(super) registry_config: Option<PathBuf>,
}

/// A sample and its place, such as `line 3` or `orders-0 offset 17`.
pub(super) type PlacedSample = (String, Sample);

/// The sample records. Those of a file are created one at a time, because short lines would take many times its size.
#[derive(Default)]
pub(super) struct Found {
    of_file: String,
    of_topic: Vec<PlacedSample>,
}

impl Found {
    pub(super) fn iter(&self) -> impl Iterator<Item = PlacedSample> {
        let lines = self.of_file.lines().flat_map(|line| line.trim_end_matches('\r').split('\r'));
        let values = (1_u64..).zip(lines).filter(|(_, line)| !line.trim().is_empty());
        let of_file = values.map(|(number, line)| (format!("line {number}"), Sample::new(Some(line.into()))));
        of_file.chain(self.of_topic.iter().cloned())
    }
}

/// The verdicts on the samples.
#[derive(Default, Serialize)]
pub(super) struct Verdicts {
    accepted: usize,
    refused: usize,
    changed: usize,
    dropped: usize,
    pub(super) failed: usize,
    /// The records that are not stored as they are.
    records: Vec<Verdict>,
    /// The other records, if the module has logged a line about them.
    accepted_with_log: Vec<Verdict>,
    #[serde(skip)]
    pub(super) warnings: Vec<String>,
}

#[derive(Serialize)]
struct Verdict {
    place: String,
    verdict: &'static str,
    /// The message of a refusal or failure, or the changed value.
    detail: String,
    /// The lines that the module has logged.
    log: Vec<String>,
    #[serde(skip)]
    value: String,
}

impl Samples {
    /// Returns the module with the given keys, which it must accept if there are samples or keys.
    pub(super) fn subject(&self, module: &Module) -> Result<Subject, Usage> {
        let prefix = format!("{}.", module.inspect().description.name);
        let keys = self.schema.keys(&self.config)?;
        if let Some((key, _)) = keys.iter().find(|(key, _)| !key.starts_with(&prefix)) {
            return Err(Usage(format!("the keys of this module begin with `{prefix}`, key=`{key}`")));
        }
        let subject = Subject::module(module)
            .with_keys(keys.iter().map(|(key, value)| (key.clone(), value.trim().to_owned())));
        if self.records.is_some() || self.topic.is_some() || !keys.is_empty() {
            subject.check_keys().map_err(|error| Usage(format!("the module refuses its keys: {error}")))?;
        }
        if self.topic.is_some() {
            module.check_registry(&keys).map_err(Usage)?;
        }
        Ok(subject)
    }

    /// Creates a judge for the samples, which knows their topic.
    pub(super) fn judge(&self, subject: &Subject) -> Result<Box<dyn Judge<Memory>>, Failure> {
        subject.judge_of(self.topic.as_deref().map(str::trim))
    }

    /// Works like [`Self::judge`], for a test that shows the module's log lines.
    pub(super) fn observer<'a>(&'a self, subject: &'a Subject) -> Result<Observer<'a>, Failure> {
        Observer::new(subject, self.topic.as_deref().map(str::trim))
    }

    /// Returns the records, or `None` if none were requested.
    pub(super) fn read(&self, broker: Broker<'_>) -> anyhow::Result<Option<Found>> {
        let found = match (&self.records, &self.topic) {
            (Some(file), _) => Found { of_file: of_file(file)?, ..Found::default() },
            (_, Some(topic)) => {
                let of_topic =
                    block_on(of_topic(&broker()?, topic.trim(), self.latest.unwrap_or(TOPIC_RECORDS)))?;
                Found { of_topic, ..Found::default() }
            }
            (None, None) => return Ok(None),
        };
        ensure!(
            found.iter().next().is_some(),
            Usage("there are no sample records in the file or at the end of the topic".to_owned())
        );
        Ok(Some(found))
    }
}

fn of_file(file: &Path) -> Result<String, Usage> {
    read_text_within(file, FILE_MIB_MAX)
        .map_err(|error| Usage(format!("cannot read the records, records=`{}`: {error}", file.display())))
}

async fn of_topic(broker: &Bootstrap, topic: &str, count: u32) -> anyhow::Result<Vec<PlacedSample>> {
    // This explains a wrong address at once.
    connect(broker).await?;
    let cluster = Cluster::converting(broker.cluster());
    let found = cluster.topics(Topics::Named(&[topic.to_owned()])).await?.pop();
    let found = found.ok_or_else(|| Usage(format!("there is no such topic, topic=`{topic}`")))?;
    let share = count.div_ceil(u32::try_from(found.partitions.len())?.max(1));
    let mut samples = Vec::new();
    for index in found.partitions.iter().map(|partition| partition.index) {
        let partition = Partition { topic: topic.to_owned(), index };
        let records =
            latest(&cluster, &partition, share).await.with_context(|| format!("cannot read {partition}"))?;
        samples.extend(
            records.iter().map(|record| (format!("{partition} offset {}", record.offset), sample(record))),
        );
    }
    Ok(samples)
}

/// Returns the committed records at the last offsets of a partition.
async fn latest(cluster: &Cluster, partition: &Partition, offsets: u32) -> anyhow::Result<Vec<Record>> {
    let offset = async |at| {
        anyhow::Ok(cluster.list_offset(partition, at, true).await?.map_or(0, |listed| listed.offset))
    };
    let start = offset(At::Earliest).await?;
    let end = offset(At::Latest).await?;
    let mut reader = Reader::new(
        cluster.clone(),
        ReaderConfig { isolation: Isolation::ReadCommitted, ..ReaderConfig::default() },
    );
    let from = start.max(end.saturating_sub(offsets.into()));
    reader.assign(partition, Seek::To(Position::new(from, None)));
    let mut records = Vec::new();
    let mut waited = Duration::ZERO;
    while reader.position(partition).map_or(from, |position| position.offset) < end {
        let more = reader.poll(POLL).await?;
        waited = if more.is_empty() { waited + POLL } else { Duration::ZERO };
        ensure!(waited < READ_MAX, "no record has arrived for {} s", READ_MAX.as_secs());
        records.extend(more.into_iter().filter(|record| record.offset < end));
    }
    Ok(records)
}

fn sample(record: &Record) -> Sample {
    let mut sample = Sample::new(record.value.as_deref().map(Vec::from));
    sample.key = record.key.as_deref().map(Vec::from);
    sample.timestamp = record.timestamp;
    sample.headers =
        record.headers().map(|header| (header.key.into(), header.value.map(Vec::from))).collect();
    sample
}

impl Verdicts {
    pub(super) fn of(samples: &Found, mut observer: Observer<'_>) -> anyhow::Result<Self> {
        let mut all = Self::default();
        let value = |sample: &Sample| {
            sample.value.as_deref().map_or("null".into(), String::from_utf8_lossy).into_owned()
        };
        for (place, sample) in samples.iter() {
            let (fate, log) = observer.fate(&sample);
            let (count, detail) = match &fate {
                Fate::Refused(text) if observer.judge().awaited().is_some() => {
                    bail!("{place} has no verdict: {text}")
                }
                Fate::Refused(text) => (&mut all.refused, text.clone()),
                Fate::Changed(changed) => (&mut all.changed, value(changed)),
                Fate::Dropped => (&mut all.dropped, String::new()),
                Fate::Failed(text) => (&mut all.failed, text.clone()),
                _ => (&mut all.accepted, String::new()),
            };
            *count += 1;
            let list = match fate {
                Fate::Accepted if log.is_empty() => continue,
                Fate::Accepted => &mut all.accepted_with_log,
                _ => &mut all.records,
            };
            // A topic has real data, and the output may reach the log of a build.
            let is_hidden = matches!(fate, Fate::Changed(_) | Fate::Dropped) && !samples.of_topic.is_empty();
            let value = if is_hidden { "its value".to_owned() } else { short(&value(&sample)) };
            list.push(Verdict { place, verdict: fate.name(), detail, log, value });
        }
        all.warnings = observer.warnings().to_vec();
        Ok(all)
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for verdict in ["fail", "refuse", "drop", "change", "accept"] {
            let all = self.records.iter().chain(&self.accepted_with_log);
            let mut records = all.filter(|record| record.verdict == verdict);
            for Verdict { place, detail, log, value, .. } in records.by_ref().take(LISTED_MAX) {
                lines.push(match verdict {
                    "drop" | "accept" => format!("{place}: {verdict} {value}"),
                    "change" => format!("{place}: {verdict} {value} to {}", short(detail)),
                    _ => format!("{place}: {verdict} {value}: {}", detail.lines().next().unwrap_or_default()),
                });
                if verdict == "fail" {
                    lines.extend(detail.lines().skip(1).map(|frame| format!("    {frame}")));
                }
                lines.extend(log.iter().map(|line| format!("    log: {line}")));
            }
            let more = records.count();
            lines.extend((more > 0).then(|| format!("{verdict}: {more} more, which --output json lists")));
        }
        let Self { accepted, refused, changed, dropped, failed, .. } = self;
        lines.push(format!("sample records: {accepted} accepted, {refused} refused, {changed} changed, {dropped} dropped, {failed} failed"));
        lines
    }
}

/// Returns the beginning of a value in one line.
fn short(value: &str) -> String {
    let shown: String = value.chars().take(VALUE_CHARS_MAX).collect();
    let cut = if shown.len() < value.len() { "…" } else { "" };
    format!("`{}{cut}`", shown.replace(char::is_control, "\u{fffd}"))
}
