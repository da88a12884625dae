//! Measures the throughput of mirroring: `verbatim mirror` from Kafka into a host, compared with a consumer-producer
//! pipeline from Kafka into a second Kafka. Both copy the same topics on one machine, alternating three times; the
//! medians and their ratio are printed. The mirror also reads over TLS, compared with a Java consumer that only
//! reads, with and without TLS.
//!
//! The pipeline, `tests/tools/kafka/Pipeline.java`, does the same as mirrors that copy records, without their
//! framework, and is configured for throughput. It replaces MirrorMaker 2, whose artifact connect-mirror was not
//! available. All Java programs use the optimizing compiler and a heap of 1 GiB.
//!
//! The durability of acknowledged data differs: Kafka acknowledges data that it has passed to the operating system, a
//! host with `flush = always` data that is on disk. Therefore, the mirror is measured with both settings.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::Kafka;
use verbatim_tests::kafka::secured::{STORE_PASSWORD, Secured};
use verbatim_tests::run::{Cost, measure};
use verbatim_tests::{programs, random::Random, segments, tools, workspace};

const RECORDS: u32 = 524_288;
const RECORD_BYTES: usize = 1_024;
const PARTITIONS: u32 = 8;
const CODECS: [&str; 2] = ["none", "lz4"];
/// The number of threads in the pipeline, each with a consumer and a producer.
const PIPELINE_THREADS: u32 = 1;
const ROUNDS: usize = 3;
/// Options for the Java virtual machine that override its command line, because the test tools disable the optimizing
/// compiler.
const JAVA: (&str, &str) = ("_JAVA_OPTIONS", "-XX:TieredStopAtLevel=4 -Xms1g -Xmx1g");

/// The program that copies or reads the topic.
#[derive(Debug, Clone, Copy)]
enum Way {
    /// The mirror into a host with this value of `flush`.
    Mirror {
        protocol: &'static str,
        flush: &'static str,
    },
    Pipeline,
    Consumer {
        protocol: &'static str,
    },
}

const WAYS: [(&str, Way); 6] = [
    ("verbatim mirror, host with flush = always", Way::Mirror { protocol: "PLAINTEXT", flush: "always" }),
    ("verbatim mirror, host with flush = never", Way::Mirror { protocol: "PLAINTEXT", flush: "never" }),
    ("the same over TLS", Way::Mirror { protocol: "SSL", flush: "never" }),
    ("pipeline, Kafka", Way::Pipeline),
    ("Java consumer", Way::Consumer { protocol: "PLAINTEXT" }),
    ("Java consumer over TLS", Way::Consumer { protocol: "SSL" }),
];

fn main() -> anyhow::Result<()> {
    if std::env::var_os(JAVA.0).is_none() {
        let status = Command::new(std::env::current_exe()?).env(JAVA.0, JAVA.1).status()?;
        ensure!(status.success(), "{status}");
        return Ok(());
    }
    let (Some(source), Some(target)) = (Secured::start()?, Kafka::start()?) else { return Ok(()) };
    println!(
        "{RECORDS} records of {RECORD_BYTES} bytes in {PARTITIONS} partitions, written by Kafka's producer with its defaults; \
         medians of {ROUNDS} runs"
    );
    for codec in CODECS {
        fill(&source.kafka, codec)?;
        compare(&source, &target, codec)?;
    }
    Ok(())
}

fn compare(source: &Secured, target: &Kafka, codec: &str) -> anyhow::Result<()> {
    let bytes = log_bytes(&source.kafka.data(), codec)?;
    let mut runs = WAYS.map(|_| Vec::new());
    for round in 1..=ROUNDS {
        for ((_, way), runs) in WAYS.iter().zip(&mut runs) {
            runs.push(match way {
                Way::Mirror { protocol, flush } => mirrored(source, codec, (protocol, flush), bytes)?,
                Way::Pipeline => piped(&source.kafka, target, codec, round)?,
                Way::Consumer { protocol } => consumed(source, codec, protocol)?,
            });
        }
    }
    let megabytes = megabytes(bytes);
    println!(
        "\n{codec}: {megabytes:.0} MB in the source's log\n{:<44} {:>8} {:>12} {:>8}",
        "", "MB/s", "records/s", "CPU s"
    );
    let mut seconds = Vec::new();
    for ((name, _), runs) in WAYS.iter().zip(&mut runs) {
        runs.sort_by(|one, other| one.seconds.total_cmp(&other.seconds));
        let run = runs.get(runs.len() / 2).context("no runs")?;
        let rates = (megabytes / run.seconds, f64::from(RECORDS) / run.seconds);
        println!("{name:<44} {:>8.1} {:>12.0} {:>8.2}", rates.0, rates.1, run.cpu_seconds);
        seconds.push(run.seconds);
    }
    let [always, never, encrypted, pipeline, consumer, encrypted_consumer] = seconds[..] else {
        return Ok(());
    };
    println!(
        "mirror to pipeline: {:.2} (flush = always), {:.2} (flush = never)",
        pipeline / always,
        pipeline / never
    );
    println!(
        "TLS to plaintext: {:.2} (mirror), {:.2} (consumer); mirror to consumer over TLS: {:.2}",
        never / encrypted,
        consumer / encrypted_consumer,
        encrypted_consumer / encrypted
    );
    Ok(())
}

/// Writes the topic, which is named after its codec.
fn fill(source: &Kafka, codec: &str) -> anyhow::Result<()> {
    let producer = tools::find("kafka-producer-perf-test")?.context("no kafka-producer-perf-test")?;
    let folder = tempfile::tempdir()?;
    let payloads = folder.path().join("payloads");
    fs::write(&payloads, texts()?)?;
    client(source)?.create_topic(codec, i32::try_from(PARTITIONS)?, &[])?;
    let (bootstrap, records) = (source.bootstrap(), RECORDS.to_string());
    let codec_property = format!("compression.type={codec}");
    producer.succeed(&[
        "--topic",
        codec,
        "--num-records",
        &records,
        "--throughput",
        "-1",
        "--payload-file",
        &payloads.display().to_string(),
        "--bootstrap-server",
        &bootstrap,
        "--command-property",
        &codec_property,
    ])?;
    Ok(())
}

/// Creates lines of JSON for the records, which codecs compress to about half the size.
fn texts() -> anyhow::Result<String> {
    let mut random = Random::seeded(1);
    let mut text = String::new();
    for _ in 0..5_000 {
        let mut line = String::from("{");
        while line.len() < RECORD_BYTES - 60 {
            let (field, number) = (random.below(40), random.number());
            line += &format!("\"field_{field}\":\"{number:x}\",");
        }
        let rest = RECORD_BYTES.saturating_sub(line.len() + 2);
        text += &format!("{line}{}}}\n", " ".repeat(rest + 1));
    }
    Ok(text)
}

/// Runs the mirror into an empty host.
fn mirrored(source: &Secured, topic: &str, way: (&str, &str), bytes: u64) -> anyhow::Result<Cost> {
    let (protocol, flush) = way;
    let home = Home::new()?.arguments(&["--flush", flush]);
    let host = home.start()?;
    let mut command = Command::new(programs::verbatim()?);
    command.args(["mirror", "--source", &source.address(protocol), "--target", &host.bootstrap()]);
    command.args(["--source-command-config", &properties(source, protocol)?]);
    let run = measure(command.args(["--topics", topic, "--once"]))?.0;
    ensure!(log_bytes(&home.data(), topic)? == bytes, "the size of the copy differs from its source");
    host.stop()?;
    Ok(run)
}

/// Runs a consumer that discards the records. Like the pipeline, the program measures its own time.
fn consumed(source: &Secured, topic: &str, protocol: &str) -> anyhow::Result<Cost> {
    let (partitions, properties) = (PARTITIONS.to_string(), properties(source, protocol)?);
    java(&["Consume", &source.address(protocol), topic, &partitions, &properties])
}

/// Writes a file of client properties for Java and for the mirror.
fn properties(source: &Secured, protocol: &str) -> anyhow::Result<String> {
    let file = source.file(&format!("{protocol}.properties"));
    let store = |name: &str, file: &str| {
        let path = source.file(file);
        format!("ssl.{name}.location={}\nssl.{name}.password={STORE_PASSWORD}\n", path.display())
    };
    let stores = match protocol {
        "SSL" => store("truststore", "trust.p12") + &store("keystore", "client.p12"),
        _ => String::new(),
    };
    fs::write(&file, format!("security.protocol={protocol}\n{stores}"))?;
    Ok(file.display().to_string())
}

/// Runs the pipeline into a new topic. The program measures its own time, which excludes the start of the virtual
/// machine.
fn piped(source: &Kafka, target: &Kafka, topic: &str, round: usize) -> anyhow::Result<Cost> {
    // The pipeline keeps the name of the topic, so the copy of the previous round must be deleted.
    let client = client(target)?;
    let partitions = PARTITIONS.to_string();
    if round > 1 {
        let topics = tools::find("kafka-topics")?.context("no kafka-topics")?;
        topics.succeed(&["--bootstrap-server", &target.bootstrap(), "--delete", "--topic", topic])?;
        let gone = || Ok(client.latest((topic, 0)).is_err().then_some(()));
        verbatim_tests::wait_for("end of the topic", Duration::from_secs(30), gone)?;
    }
    client.create_topic(topic, i32::try_from(PARTITIONS)?, &[])?;
    let threads = PIPELINE_THREADS.to_string();
    java(&["Pipeline", &source.bootstrap(), &target.bootstrap(), topic, &partitions, &threads, topic])
}

/// Runs a program of `tests/tools/kafka` that prints its number of records and its time.
fn java(arguments: &[&str]) -> anyhow::Result<Cost> {
    let kafka = workspace().join("target/tools/kafka");
    let classes = format!("{}/libs/*", kafka.display());
    let mut command = Command::new("java");
    let (run, output) = measure(command.args(["-cp", &classes]).args(arguments))?;
    let printed: serde_json::Value = serde_json::from_str(output.trim()).with_context(|| output.clone())?;
    let number = |field| printed.get(field).and_then(serde_json::Value::as_f64);
    ensure!(number("records") == Some(f64::from(RECORDS)), "{output}");
    let millis = number("ms").context("no time")?;
    Ok(Cost { seconds: millis / 1_000.0, ..run })
}

fn client(kafka: &Kafka) -> anyhow::Result<Client> {
    let address: SocketAddr = *kafka.addresses().first().context("no broker")?;
    Client::connect(address)
}

/// Returns the size of the logs of a topic.
fn log_bytes(data: &Path, topic: &str) -> anyhow::Result<u64> {
    let mut bytes = 0_u64;
    for partition in 0..PARTITIONS {
        for file in segments::log_files(data, topic, partition)? {
            bytes = bytes.saturating_add(fs::metadata(file)?.len());
        }
    }
    Ok(bytes)
}

/// Converts a size to megabytes, rounded down to kilobytes.
fn megabytes(bytes: u64) -> f64 {
    f64::from(u32::try_from(bytes / 1_000).unwrap_or(u32::MAX)) / 1_000.0
}
