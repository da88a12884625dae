//! Compares Verbatim with MirrorMaker 2. Both copy a filled topic from one stock broker into another one, in turns.
//!
//! The clock stops when the target's broker has the last record. For MirrorMaker it starts when the first record has arrived, which
//! excludes the start of its connector. One worker runs all connectors, and the first rounds of each topic only let Java compile its
//! code. `VERBATIM_BENCH_ROUNDS` sets the number of measured rounds, and `VERBATIM_BENCH_PERCENT` scales the number of records.

use crate::bench::{self, Topic, median, megabytes};
use crate::client::Client;
use crate::connect::Worker;
use crate::distance::Line;
use crate::kafka::{Kafka, STEADY};
use crate::load::setting;
use crate::run::{Cost, cpu_seconds, measure};
use crate::{BesideLog as _, programs, segments, tools, wait_for, workspace};
use anyhow::{Context as _, anyhow, ensure};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{fmt, fs, thread};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{ListOffsetsRequest, TopicName};

/// The settings of both brokers. The operating system chooses the sizes of socket buffers, and deleted copies are removed at once.
pub const BROKER: &[&str] = &[
    "socket.send.buffer.bytes=-1",
    "socket.receive.buffer.bytes=-1",
    "replica.socket.receive.buffer.bytes=-1",
    "log.initial.task.delay.ms=100",
    "log.segment.delete.delay.ms=100",
    "log.flush.start.offset.checkpoint.interval.ms=1000",
];

/// The settings of MirrorMaker's connector, which copies records and does nothing else.
const CONNECTOR: &[(&str, &str)] = &[
    ("connector.class", "org.apache.kafka.connect.mirror.MirrorSourceConnector"),
    ("target.cluster.alias", "target"),
    ("emit.offset-syncs.enabled", "false"),
    ("refresh.topics.enabled", "false"),
    ("sync.topic.acls.enabled", "false"),
    ("sync.topic.configs.enabled", "false"),
    ("source.consumer.max.partition.fetch.bytes", "4194304"),
    ("source.consumer.isolation.level", "read_committed"),
    ("source.consumer.max.poll.records", "10000"),
    ("source.consumer.receive.buffer.bytes", "-1"),
    ("producer.override.batch.size", "1000000"),
    ("producer.override.buffer.memory", "268435456"),
    ("producer.override.linger.ms", "100"),
    ("producer.override.max.request.size", "8388608"),
    ("producer.override.send.buffer.bytes", "-1"),
    // Kafka Connect sends one request at a time by default. Idempotence keeps the order with more.
    ("producer.override.enable.idempotence", "true"),
    ("producer.override.max.in.flight.requests.per.connection", "5"),
];

/// The number of rounds that are not measured.
const WARM_UP: usize = 2;
/// The time limit for each step.
pub const PATIENCE: Duration = Duration::from_secs(240);

/// The settings of MirrorMaker's standalone worker.
const WORKER: &str = "\
    key.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
    value.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
    header.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
    offset.storage.file.filename=offsets";

/// The round-trip time to a distant broker.
const ROUND_TRIP: Duration = Duration::from_millis(30);
/// The time from which on a copy of Verbatim is measured only once.
const LONG_SECONDS: f64 = 20.0;

/// The broker that both programs reach through a long line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Distant {
    /// Both are on loopback.
    Neither,
    /// The source.
    Source,
    /// The target.
    Target,
}

/// The cost of one copy.
#[derive(Debug, Serialize)]
pub struct Run {
    seconds: f64,
    /// The processor time of Verbatim's processes, or of MirrorMaker's worker.
    cpu_seconds: f64,
    /// The processor time of the two stock brokers.
    brokers_cpu_seconds: f64,
}

/// The medians of one program's runs. Bytes are those of the source's log.
#[derive(Debug, Serialize)]
struct Figures {
    mb_per_second: f64,
    records_per_second: f64,
    cpu_seconds_per_gb: f64,
    brokers_cpu_seconds_per_gb: f64,
    /// The size of the copy at the target's broker.
    copy_mb: f64,
    runs: Vec<Run>,
}

/// The results for one topic.
#[derive(Debug, Serialize)]
pub struct Case {
    topic: Topic,
    distant: Distant,
    source_mb: f64,
    verbatim: Figures,
    mirrormaker: Figures,
}

/// The processes, which run during the whole benchmark.
#[derive(Debug)]
pub struct Comparison {
    /// The source's broker.
    pub source: Kafka,
    /// The target's broker.
    pub target: Kafka,
    worker: Worker,
    /// The lines to source and target.
    lines: [Line; 2],
    rounds: u64,
    percent: u64,
}

/// A filled topic of the source.
#[derive(Debug)]
pub struct Filled {
    /// The topic.
    pub topic: Topic,
    /// The size of its logs.
    pub bytes: u64,
    /// The seconds that its producer has taken, if it has transactions.
    pub producer_seconds: Option<f64>,
    /// The end offset of each partition, and its number of records.
    ends: Vec<i64>,
    records: Vec<i64>,
}

impl Comparison {
    /// Starts both brokers and the worker. Returns `None` if one of them is missing. A host can only join a target
    /// that has no line.
    ///
    /// # Errors
    /// Fails if a process does not start.
    pub fn start(has_lines: bool) -> anyhow::Result<Option<Self>> {
        bench::optimize_java("1g")?;
        let rounds = setting("VERBATIM_BENCH_ROUNDS", 3)?;
        let percent = setting("VERBATIM_BENCH_PERCENT", 100)?;
        ensure!(
            rounds > 0 && percent > 0,
            "VERBATIM_BENCH_ROUNDS and VERBATIM_BENCH_PERCENT must be at least 1"
        );
        let Some(mirrormaker) = tools::find("mirrormaker")? else { return Ok(None) };
        let lines = [Line::bind(ROUND_TRIP)?, Line::bind(ROUND_TRIP)?];
        let settings = [STEADY, BROKER].concat();
        let start = |line: &Line| {
            if has_lines { line.start_broker(&settings) } else { Kafka::start_with(1, &settings) }
        };
        let (Some(source), Some(target)) = (start(&lines[0])?, start(&lines[1])?) else { return Ok(None) };
        let worker = Worker::start(&mirrormaker, &target, tempfile::tempdir()?, WORKER)?;
        Ok(Some(Self { worker, source, target, lines, rounds, percent }))
    }

    /// Returns the addresses of source and target.
    pub fn addresses(&self, distant: Distant) -> [String; 2] {
        let [source, target] = self.lines.each_ref().map(|line| line.address().to_string());
        match distant {
            Distant::Neither => [self.source.bootstrap(), self.target.bootstrap()],
            Distant::Source => [source, self.target.bootstrap()],
            Distant::Target => [self.source.bootstrap(), target],
        }
    }

    /// Scales a size by `VERBATIM_BENCH_PERCENT`.
    pub fn scaled(&self, size: u32) -> u32 {
        u32::try_from(u64::from(size).saturating_mul(self.percent).div_ceil(100)).unwrap_or(u32::MAX)
    }

    /// Creates a topic at the source, with the scaled number of records.
    ///
    /// # Errors
    /// Fails if the producer fails.
    pub fn fill(&self, topic: Topic) -> anyhow::Result<Filled> {
        let topic = Topic { records: self.scaled(topic.records), start: self.scaled(topic.start), ..topic };
        let (bytes, producer_seconds) = topic.fill_timed(&self.source)?;
        let source = bench::client(&self.source)?;
        let ends = (0..i32::try_from(topic.partitions)?).map(|index| {
            wait_for("the last marker", PATIENCE, || {
                let stable = source.stable((topic.name, index))?;
                Ok((source.latest((topic.name, index))?.0 == stable).then_some(stable))
            })
        });
        let ends = ends.collect::<anyhow::Result<_>>()?;
        let filled = Filled {
            topic,
            bytes,
            producer_seconds,
            ends,
            records: records(&self.source, topic, topic.name)?,
        };
        ensure!(filled.records.iter().sum::<i64>() == i64::from(topic.records), "the source lacks records");
        Ok(filled)
    }

    /// Lets both programs copy a topic in turns. `verbatim` gets the name of the copy, and returns the cost and the size of the copy.
    ///
    /// # Errors
    /// Fails if a copy fails.
    pub fn compare(
        &self,
        filled: &Filled,
        distant: Distant,
        mut verbatim: impl FnMut(&str) -> anyhow::Result<(Run, u64)>,
    ) -> anyhow::Result<Case> {
        let mut ours = Vec::<(Run, u64)>::new();
        let mut theirs = Vec::new();
        for round in 0..usize::try_from(self.rounds)?.saturating_add(WARM_UP) {
            if ours.first().is_none_or(|(run, _)| run.seconds < LONG_SECONDS) {
                ours.push(verbatim(&format!("verbatim-{distant:?}-{round}.{}", filled.topic.name))?);
            }
            let copied = self.mirrormaker(filled, distant, &format!("mirrormaker-{distant:?}-{round}"));
            theirs.push(copied.beside("MirrorMaker", || self.worker.log())?);
        }
        let [verbatim, mirrormaker] = [ours, theirs]
            .map(|mut runs| filled.figures(runs.split_off(WARM_UP.min(runs.len().saturating_sub(1)))));
        Ok(Case { topic: filled.topic, distant, source_mb: megabytes(filled.bytes), verbatim, mirrormaker })
    }

    /// Runs `verbatim mirror --once` with these further arguments, while `timed` waits for the copy. Returns the result of
    /// `timed` with the processor time of the whole process added, and the cost of the process.
    ///
    /// # Errors
    /// Fails if the mirror or `timed` fails.
    pub fn verbatim(
        &self,
        (topic, copy): (&str, &str),
        arguments: &[&str],
        timed: impl FnOnce() -> anyhow::Result<Run>,
    ) -> anyhow::Result<(Run, Cost)> {
        let mut mirror = Command::new(programs::verbatim()?);
        mirror.args(["mirror", "--once", "--topics", topic]);
        mirror.args(["--rename", &format!("{topic}={copy}")]).args(arguments);
        // Flushes would otherwise compete with those of earlier runs.
        rustix::fs::sync();
        thread::scope(|scope| {
            let running = scope.spawn(|| measure(&mut mirror));
            let run = timed();
            let (cost, _) = running.join().map_err(|_| anyhow!("a thread failed"))??;
            run.map(|run| (Run { cpu_seconds: run.cpu_seconds + cost.cpu_seconds, ..run }, cost))
        })
    }

    /// Copies a topic with MirrorMaker. Returns the cost and the size of the copy.
    fn mirrormaker(&self, filled: &Filled, distant: Distant, prefix: &str) -> anyhow::Result<(Run, u64)> {
        let topic = filled.topic;
        let target = bench::client(&self.target)?;
        let copy = format!("{prefix}.{}", topic.name);
        bench::create_topic(&target, &copy, topic.partitions)?;
        let [source_address, target_address] = self.addresses(distant);
        // Its copy has no gaps.
        let filled = &Filled {
            topic: Topic { start: 0, ..topic },
            ends: filled.records.clone(),
            records: filled.records.clone(),
            ..*filled
        };
        let tasks = thread::available_parallelism()?.to_string();
        let own = [
            ("source.cluster.alias", prefix),
            ("source.cluster.bootstrap.servers", &source_address),
            ("target.cluster.bootstrap.servers", &target_address),
            ("producer.override.bootstrap.servers", &target_address),
            ("topics", topic.name),
            ("tasks.max", &tasks),
            ("producer.override.compression.type", topic.codec),
        ];
        let settings = CONNECTOR.iter().chain(&own).map(|(key, value)| (*key, *value)).collect();
        rustix::fs::sync();
        self.worker.request("PUT", &format!("/connectors/{copy}/config"), &settings)?;
        self.wait_for_first_record(filled, &copy)?;
        let run = self.clock(Some(self.worker.process()), || filled.wait_for_ends(&target, &copy))?;
        self.worker.request("DELETE", &format!("/connectors/{copy}"), &Value::Null)?;
        Ok((run, self.check_and_delete(filled, &target, &copy)?))
    }

    /// Waits until the target's broker has a record of a copy.
    ///
    /// # Errors
    /// Fails if this takes too long.
    pub fn wait_for_first_record(&self, filled: &Filled, copy: &str) -> anyhow::Result<()> {
        let file = |index| self.target.data().join(format!("{copy}-{index}/{:020}.log", 0));
        let has_data = |index| fs::metadata(file(index)).is_ok_and(|file| file.len() > 0);
        wait_for("first record", PATIENCE, || Ok((0..filled.topic.partitions).any(has_data).then_some(())))
    }

    /// Measures the time of `work`, and the processor time of the brokers and of another process meanwhile.
    ///
    /// # Errors
    /// Returns the error of `work`.
    pub fn clock(
        &self,
        process: Option<u32>,
        work: impl FnOnce() -> anyhow::Result<()>,
    ) -> anyhow::Result<Run> {
        let own = || process.map_or(Ok(0.0), cpu_seconds);
        let brokers =
            || anyhow::Ok(cpu_seconds(self.source.process(1)?)? + cpu_seconds(self.target.process(1)?)?);
        let began = Instant::now();
        let before = (own()?, brokers()?);
        work()?;
        Ok(Run {
            seconds: began.elapsed().as_secs_f64(),
            cpu_seconds: own()? - before.0,
            brokers_cpu_seconds: brokers()? - before.1,
        })
    }

    /// Writes results with the conditions of the run to `target/bench/NAME.json`, and returns this path.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn save(&self, name: &str, cases: &[Case], more: &[(&str, Value)]) -> anyhow::Result<PathBuf> {
        let processors = fs::read_to_string("/proc/cpuinfo")?;
        let processor = processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
        let mut results = json!({
            "processor": processor.map_or(std::env::consts::ARCH, |(_, name)| name),
            "cores": thread::available_parallelism()?,
            "profile": programs::verbatim()?.parent().and_then(Path::file_name).map(|name| name.to_string_lossy()),
            "rounds": self.rounds,
            "cases": cases,
        });
        let fields = results.as_object_mut().context("no object")?;
        fields.extend(more.iter().map(|(key, value)| ((*key).to_owned(), value.clone())));
        let file = workspace().join(format!("target/bench/{name}.json"));
        fs::create_dir_all(file.parent().context("no folder")?)?;
        fs::write(&file, format!("{results:#}\n"))?;
        Ok(file)
    }

    /// Counts the records of a copy in the files of the target's broker, checks their checksums, and deletes the copy. Returns its size.
    ///
    /// # Errors
    /// Fails if the copy has too few or too many records.
    pub fn check_and_delete(&self, filled: &Filled, leader: &Client, copy: &str) -> anyhow::Result<u64> {
        let data = self.target.data();
        let found = records(&self.target, filled.topic, copy)?;
        ensure!(found == filled.records, "{copy} has {found:?} records instead of {:?}", filled.records);
        let bytes = filled.topic.log_bytes(&data, copy)?;
        bench::delete_topic(leader, copy)?;
        wait_for("removal of the copy", PATIENCE, || {
            let mut names = fs::read_dir(&data)?.flatten().map(|entry| entry.file_name());
            Ok(names.all(|name| !name.to_string_lossy().starts_with(copy)).then_some(()))
        })?;
        Ok(bytes)
    }
}

/// Counts the records in the files of each partition from its start on, and checks their checksums.
fn records(kafka: &Kafka, topic: Topic, name: &str) -> anyhow::Result<Vec<i64>> {
    let counts = (0..topic.partitions).map(|index| {
        let headers = segments::headers(&segments::log_bytes(&kafka.data(), name, index)?)?;
        let counted = headers
            .iter()
            .filter(|one| !one.attributes.is_control() && one.base_offset >= topic.start.into());
        Ok(counted.map(|one| i64::from(one.record_count)).sum())
    });
    counts.collect()
}

impl Filled {
    /// Waits until the high watermarks of a copy have reached the ends of the source.
    ///
    /// # Errors
    /// Fails if this takes too long.
    pub fn wait_for_ends(&self, leader: &Client, copy: &str) -> anyhow::Result<()> {
        // With a request for each partition, asking a wide topic would add to the measured time.
        Vec::from_iter((0..).zip(&self.ends)).chunks(100).try_for_each(|ends| {
            let asked = ends.iter().map(|(index, _)| {
                ListOffsetsPartition::default().with_partition_index(*index).with_timestamp(-1)
            });
            let topic = ListOffsetsTopic::default()
                .with_name(TopicName(copy.to_owned().into()))
                .with_partitions(asked.collect());
            let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
            let mut missing = BTreeMap::from_iter(ends.iter().copied());
            wait_for(&format!("the last records of {copy}"), PATIENCE, || {
                for one in leader.call(&request)?.topics.iter().flat_map(|topic| &topic.partitions) {
                    // A leader refuses the request while its epoch changes.
                    if one.error_code == 0 && missing.get(&one.partition_index) <= Some(&&one.offset) {
                        missing.remove(&one.partition_index);
                    }
                }
                Ok(missing.is_empty().then_some(()))
            })
        })
    }

    fn figures(&self, copies: Vec<(Run, u64)>) -> Figures {
        let (runs, sizes): (Vec<Run>, Vec<u64>) = copies.into_iter().unzip();
        let of = |value: fn(&Run) -> f64| median(runs.iter().map(value));
        let seconds = of(|run| run.seconds);
        let source_mb = megabytes(self.bytes);
        Figures {
            mb_per_second: source_mb / seconds,
            records_per_second: f64::from(self.topic.records) / seconds,
            cpu_seconds_per_gb: of(|run| run.cpu_seconds) * 1e3 / source_mb,
            brokers_cpu_seconds_per_gb: of(|run| run.brokers_cpu_seconds) * 1e3 / source_mb,
            copy_mb: median(sizes.into_iter().map(megabytes)),
            runs,
        }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic: Topic { name, records, record_bytes, partitions, .. }, source_mb, .. } = self;
        writeln!(
            out,
            "{name}: {records} records of {record_bytes} bytes in {partitions} partitions, {source_mb:.0} MB, distant: {:?}",
            self.distant
        )?;
        writeln!(out, "{:<32} {:>10} {:>12} {:>6}", "medians", "Verbatim", "MirrorMaker", "ratio")?;
        let mut row = |name: &str, digits: usize, value: fn(&Figures) -> f64| {
            let ours = value(&self.verbatim);
            let theirs = value(&self.mirrormaker);
            writeln!(out, "{name:<32} {ours:>10.digits$} {theirs:>12.digits$} {:>6.3}", ours / theirs)
        };
        row("MB/s", 1, |figures| figures.mb_per_second)?;
        row("records/s", 0, |figures| figures.records_per_second)?;
        row("processor seconds per GB", 1, |figures| figures.cpu_seconds_per_gb)?;
        row("the same of the stock brokers", 1, |figures| figures.brokers_cpu_seconds_per_gb)?;
        row("MB in the copy", 0, |figures| figures.copy_mb)
    }
}
