//! Compares Verbatim with MirrorMaker 2. Both copy a filled topic from one stock broker into another one, in turns. Verbatim is
//! `verbatim mirror` and a host that has joined the target, whose broker follows the host.
//!
//! Each copy is created empty before its clock starts. The clock stops when the target's broker has the last record. For Verbatim it
//! starts before the mirror's process. For MirrorMaker it starts when the first record has arrived, which excludes the start of
//! its connector. One worker runs all connectors, and the first rounds of each topic only let Java compile its code.
//!
//! The results are also written to `target/bench/mirrormaker.json`, which `plot.py` draws. `VERBATIM_BENCH_ROUNDS` sets the
//! number of measured rounds, and `VERBATIM_BENCH_PERCENT` scales the number of records.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, anyhow, ensure};
use serde::Serialize;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;
use verbatim_tests::bench::{self, Topic, median, megabytes};
use verbatim_tests::client::Client;
use verbatim_tests::exact::EXACT;
use verbatim_tests::host::{Home, Host, free_address};
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::load::setting;
use verbatim_tests::run::{cpu_seconds, measure};
use verbatim_tests::tools::{self, Tool};
use verbatim_tests::{BesideLog as _, programs, segments, wait_for, workspace};
use verbatim_wire::messages::metadata_request::MetadataRequestTopic;
use verbatim_wire::messages::{MetadataRequest, TopicName};

/// The last two are unfavourable for Verbatim: it keeps each small batch, and flushes each partition.
const TOPICS: [Topic; 4] = [
    Topic::UNCOMPRESSED,
    Topic::LZ4,
    Topic { name: "single", records: 1_000_000, record_bytes: 100, batch_bytes: 0, ..Topic::UNCOMPRESSED },
    Topic { name: "wide", partitions: 250, ..Topic::UNCOMPRESSED },
];

/// The settings of both brokers. The operating system chooses the sizes of socket buffers, and deleted copies are removed at once.
const BROKER: &[&str] = &[
    "socket.send.buffer.bytes=-1",
    "socket.receive.buffer.bytes=-1",
    "replica.socket.receive.buffer.bytes=-1",
    "log.initial.task.delay.ms=100",
    "log.segment.delete.delay.ms=100",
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
const PATIENCE: Duration = Duration::from_secs(240);

/// The cost of one copy.
#[derive(Debug, Serialize)]
struct Run {
    seconds: f64,
    /// The processor time of mirror and host, or of MirrorMaker's worker.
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

#[derive(Debug, Serialize)]
struct Case {
    topic: Topic,
    source_mb: f64,
    verbatim: Figures,
    mirrormaker: Figures,
}

/// The processes, which run during the whole benchmark.
struct Bench {
    source: Kafka,
    target: Kafka,
    host: Host,
    worker: Worker,
}

/// A filled topic of the source, with the end offset of each partition.
struct Filled {
    topic: Topic,
    bytes: u64,
    ends: Vec<i64>,
}

fn main() -> anyhow::Result<()> {
    bench::optimize_java("1g")?;
    let (rounds, percent) = (setting("VERBATIM_BENCH_ROUNDS", 3)?, setting("VERBATIM_BENCH_PERCENT", 100)?);
    ensure!(rounds > 0 && percent > 0, "VERBATIM_BENCH_ROUNDS and VERBATIM_BENCH_PERCENT must be at least 1");
    let Some(mirrormaker) = tools::find("mirrormaker")? else { return Ok(()) };
    let start = || Kafka::start_with(1, &[STEADY, BROKER].concat());
    let (Some(source), Some(target)) = (start()?, start()?) else { return Ok(()) };
    let home = Home::new()?.arguments(&["--join", &target.bootstrap(), "--node-id", "100"]);
    let bench = Bench { host: home.start()?, worker: Worker::start(&mirrormaker, &target)?, source, target };
    let mut cases = Vec::new();
    for topic in TOPICS {
        let records = u32::try_from(u64::from(topic.records).saturating_mul(percent) / 100)?;
        let case = bench.compare(Topic { records, ..topic }, rounds);
        let case = case.beside("the host", || home.log()).beside("MirrorMaker", || bench.worker.log())?;
        case.print();
        cases.push(case);
    }
    save(&cases, rounds)
}

impl Bench {
    fn compare(&self, topic: Topic, rounds: u64) -> anyhow::Result<Case> {
        let (bytes, source) = (topic.fill(&self.source)?, bench::client(&self.source)?);
        let ends =
            (0..i32::try_from(topic.partitions)?).map(|index| Ok(source.latest((topic.name, index))?.0));
        let filled = Filled { topic, bytes, ends: ends.collect::<anyhow::Result<_>>()? };
        ensure!(filled.ends.iter().sum::<i64>() == i64::from(topic.records), "the source lacks records");
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for round in 0..usize::try_from(rounds)?.saturating_add(WARM_UP) {
            ours.push(self.verbatim(&filled, &format!("verbatim-{round}"))?);
            theirs.push(self.mirrormaker(&filled, &format!("mirrormaker-{round}"))?);
        }
        let (verbatim, mirrormaker) =
            (filled.figures(ours.split_off(WARM_UP)), filled.figures(theirs.split_off(WARM_UP)));
        bench::delete_topic(&source, topic.name)?;
        Ok(Case { topic, source_mb: megabytes(bytes), verbatim, mirrormaker })
    }

    /// Copies a topic with Verbatim. Returns the cost and the size of the copy.
    fn verbatim(&self, filled: &Filled, prefix: &str) -> anyhow::Result<(Run, u64)> {
        let (topic, host) = (filled.topic, Client::connect(self.host.address())?);
        let copy = format!("{prefix}.{}", topic.name);
        self.host.create_topic(&copy, topic.partitions, &[EXACT])?;
        wait_until_in_sync(&host, &copy, 2)?;
        let mut mirror = Command::new(programs::verbatim()?);
        mirror.args(["mirror", "--source", &self.source.bootstrap(), "--target", &self.host.bootstrap()]);
        mirror.args(["--topics", topic.name, "--rename", &format!("{}={copy}", topic.name), "--once"]);
        // The host's flushes would otherwise compete with those of earlier runs.
        rustix::fs::sync();
        let (run, mirror) = thread::scope(|scope| {
            let mut running = None;
            let run = self.clock(self.host.process(), || {
                running = Some(scope.spawn(|| measure(&mut mirror)));
                // The high watermark counts only records that the broker has, as long as it is in sync.
                filled.wait_for_ends(&host, &copy)?;
                let bytes = topic.log_bytes(&self.target.data(), &copy)?;
                ensure!(bytes == filled.bytes, "the broker has {bytes} of {} bytes", filled.bytes);
                Ok(())
            });
            let mirror = running.context("no mirror")?.join().map_err(|_| anyhow!("a thread failed"))??.0;
            anyhow::Ok((run?, mirror))
        })?;
        let run = Run { cpu_seconds: run.cpu_seconds + mirror.cpu_seconds, ..run };
        Ok((run, self.check_and_delete(filled, &host, &copy)?))
    }

    /// Copies a topic with MirrorMaker. Returns the cost and the size of the copy.
    fn mirrormaker(&self, filled: &Filled, prefix: &str) -> anyhow::Result<(Run, u64)> {
        let (topic, target) = (filled.topic, bench::client(&self.target)?);
        let copy = format!("{prefix}.{}", topic.name);
        bench::create_topic(&target, &copy, topic.partitions)?;
        let files = (0..topic.partitions).map(|index| segments::log_files(&self.target.data(), &copy, index));
        let files = files.collect::<anyhow::Result<Vec<_>>>()?.concat();
        let (source_address, target_address) = (self.source.bootstrap(), self.target.bootstrap());
        let tasks = thread::available_parallelism()?.to_string();
        let own = [
            ("source.cluster.alias", prefix),
            ("source.cluster.bootstrap.servers", &source_address),
            ("target.cluster.bootstrap.servers", &target_address),
            ("topics", topic.name),
            ("tasks.max", &tasks),
            ("producer.override.compression.type", topic.codec),
        ];
        let settings = CONNECTOR.iter().chain(&own).map(|(key, value)| (*key, *value)).collect();
        rustix::fs::sync();
        self.worker.request("PUT", &format!("/connectors/{copy}/config"), &settings)?;
        let has_data = |file| fs::metadata(file).is_ok_and(|file| file.len() > 0);
        wait_for("first record", PATIENCE, || Ok(files.iter().any(has_data).then_some(())))?;
        let run = self.clock(self.worker.child.id(), || filled.wait_for_ends(&target, &copy))?;
        self.worker.request("DELETE", &format!("/connectors/{copy}"), &Value::Null)?;
        Ok((run, self.check_and_delete(filled, &target, &copy)?))
    }

    /// Measures the time of `work`, and the processor time of a process and the brokers meanwhile.
    fn clock(&self, process: u32, work: impl FnOnce() -> anyhow::Result<()>) -> anyhow::Result<Run> {
        let brokers =
            || anyhow::Ok(cpu_seconds(self.source.process(1)?)? + cpu_seconds(self.target.process(1)?)?);
        let (began, before) = (Instant::now(), (cpu_seconds(process)?, brokers()?));
        work()?;
        Ok(Run {
            seconds: began.elapsed().as_secs_f64(),
            cpu_seconds: cpu_seconds(process)? - before.0,
            brokers_cpu_seconds: brokers()? - before.1,
        })
    }

    /// Counts the records of a copy in the files of the target's broker, checks their checksums, and deletes the copy. Returns its size.
    fn check_and_delete(&self, filled: &Filled, leader: &Client, copy: &str) -> anyhow::Result<u64> {
        let data = self.target.data();
        for (index, end) in (0..).zip(&filled.ends) {
            let headers = segments::headers(&segments::log_bytes(&data, copy, index)?)?;
            let records: i64 = headers.iter().map(|header| i64::from(header.record_count)).sum();
            ensure!(records == *end, "{copy}-{index} has {records} records instead of {end}");
        }
        let bytes = filled.topic.log_bytes(&data, copy)?;
        bench::delete_topic(leader, copy)?;
        wait_for("removal of the copy", PATIENCE, || {
            let mut names = fs::read_dir(&data)?.flatten().map(|entry| entry.file_name());
            Ok(names.all(|name| !name.to_string_lossy().starts_with(copy)).then_some(()))
        })?;
        Ok(bytes)
    }
}

/// Waits until each partition of a topic has this number of replicas in sync.
fn wait_until_in_sync(client: &Client, topic: &str, replicas: usize) -> anyhow::Result<()> {
    let wanted = MetadataRequestTopic::default().with_name(Some(TopicName(topic.to_owned().into())));
    let request = MetadataRequest::default().with_topics(Some(vec![wanted]));
    wait_for("replicas in sync", PATIENCE, || {
        let partitions = client.call(&request)?.topics.pop().context("no topic in the answer")?.partitions;
        let in_sync = partitions.iter().all(|partition| partition.isr_nodes.len() == replicas);
        Ok((in_sync && !partitions.is_empty()).then_some(()))
    })
}

impl Filled {
    /// Waits until the high watermarks of a copy have reached the ends of the source.
    fn wait_for_ends(&self, leader: &Client, copy: &str) -> anyhow::Result<()> {
        (0..).zip(&self.ends).try_for_each(|(index, end)| {
            // A leader refuses the request while its epoch changes.
            let has_all = || leader.latest((copy, index)).is_ok_and(|(latest, _)| latest >= *end);
            wait_for(&format!("offset {end} in {copy}-{index}"), PATIENCE, || Ok(has_all().then_some(())))
        })
    }

    fn figures(&self, copies: Vec<(Run, u64)>) -> Figures {
        let (runs, sizes): (Vec<Run>, Vec<u64>) = copies.into_iter().unzip();
        let of = |value: fn(&Run) -> f64| median(runs.iter().map(value));
        let (seconds, source_mb) = (of(|run| run.seconds), megabytes(self.bytes));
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

impl Case {
    fn print(&self) {
        let Self { topic: Topic { name, records, record_bytes, partitions, .. }, source_mb, .. } = self;
        println!(
            "\n{name}: {records} records of {record_bytes} bytes in {partitions} partitions, {source_mb:.0} MB"
        );
        println!("{:<32} {:>10} {:>12} {:>6}", "medians", "Verbatim", "MirrorMaker", "ratio");
        let row = |name: &str, digits: usize, value: fn(&Figures) -> f64| {
            let (ours, theirs) = (value(&self.verbatim), value(&self.mirrormaker));
            println!("{name:<32} {ours:>10.digits$} {theirs:>12.digits$} {:>6.2}", ours / theirs);
        };
        row("MB/s", 0, |figures| figures.mb_per_second);
        row("records/s", 0, |figures| figures.records_per_second);
        row("processor seconds per GB", 1, |figures| figures.cpu_seconds_per_gb);
        row("the same of the stock brokers", 1, |figures| figures.brokers_cpu_seconds_per_gb);
        row("MB in the copy", 0, |figures| figures.copy_mb);
    }
}

/// Writes the results with the conditions of the run.
fn save(cases: &[Case], rounds: u64) -> anyhow::Result<()> {
    let processors = fs::read_to_string("/proc/cpuinfo")?;
    let processor = processors.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
    let results = json!({
        "processor": processor.map_or(std::env::consts::ARCH, |(_, name)| name),
        "cores": thread::available_parallelism()?,
        "profile": programs::profile_folder()?.file_name().map(|name| name.to_string_lossy()),
        "rounds": rounds,
        "cases": cases,
    });
    let file = workspace().join("target/bench/mirrormaker.json");
    fs::create_dir_all(file.parent().context("no folder")?)?;
    fs::write(&file, format!("{results:#}\n"))?;
    println!("\nThe results are in {}", file.display());
    Ok(())
}

/// A standalone worker of Kafka Connect, which is killed when it is dropped.
struct Worker {
    child: Child,
    address: SocketAddr,
    folder: TempDir,
}

impl Worker {
    /// Starts a worker that writes to this cluster, and waits until it accepts connectors.
    fn start(tool: &Tool, target: &Kafka) -> anyhow::Result<Self> {
        let (folder, address) = (tempfile::tempdir()?, free_address()?);
        let properties = format!(
            "bootstrap.servers={}\n\
             listeners=http://{address}\n\
             key.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
             value.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
             header.converter=org.apache.kafka.connect.converters.ByteArrayConverter\n\
             offset.storage.file.filename=offsets\n\
             plugin.discovery=service_load\n",
            target.bootstrap()
        );
        fs::write(folder.path().join("properties"), properties)?;
        let log = File::create(folder.path().join("log"))?;
        let mut command = Command::new(tool.program());
        // The command has its own options for Java, with a larger heap.
        command.arg("properties").current_dir(&folder).env_remove(bench::JAVA_OPTIONS);
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        let mut worker = Self { child, address, folder };
        wait_for("answer of MirrorMaker's worker", PATIENCE, || {
            ensure!(worker.child.try_wait()?.is_none(), "MirrorMaker's worker ended\n{}", worker.log());
            Ok(worker.request("GET", "/health", &Value::Null).ok())
        })?;
        Ok(worker)
    }

    /// Sends a request to the REST interface, and checks that it succeeds.
    fn request(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<()> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let headers = format!("content-type: application/json\r\ncontent-length: {}", body.len());
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        let succeeded = answer.split(' ').nth(1).is_some_and(|status| status.starts_with('2'));
        ensure!(succeeded, "{method} {path}: {answer}");
        Ok(())
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // The worker may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
