//! Measures the throughput of `verbatim mirror` from Kafka into a standalone host, with and without flushes, and with TLS to the
//! source. The references are a Java consumer that only reads, and the loops of `support/relay.rs`. All of them take turns five
//! times, and the medians are printed.
//!
//! The mirror's processor time includes that of the host. Its time includes its start, the consumer's does not.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use std::fs;
use std::process::Command;
use verbatim_tests::bench::{self, Topic, median, megabytes};
use verbatim_tests::host::Home;
use verbatim_tests::kafka::secured::{STORE_PASSWORD, Secured};
use verbatim_tests::relay::FetchLoop;
use verbatim_tests::run::{Cost, cpu_seconds, measure};
use verbatim_tests::{programs, workspace};

const ROUNDS: usize = 5;

/// The program that copies or reads the topic.
#[derive(Debug, Clone, Copy)]
enum Way {
    /// The mirror into a host with this value of `flush`.
    Mirror {
        protocol: &'static str,
        flush: &'static str,
    },
    Consumer {
        protocol: &'static str,
    },
    Relay,
    Discard,
}

const WAYS: [(&str, Way); 7] = [
    ("verbatim mirror, host with flush = always", Way::Mirror { protocol: "PLAINTEXT", flush: "always" }),
    ("verbatim mirror, host with flush = never", Way::Mirror { protocol: "PLAINTEXT", flush: "never" }),
    ("the same over TLS", Way::Mirror { protocol: "SSL", flush: "never" }),
    ("Java consumer", Way::Consumer { protocol: "PLAINTEXT" }),
    ("Java consumer over TLS", Way::Consumer { protocol: "SSL" }),
    ("bare relay", Way::Relay),
    ("loop that fetches and discards", Way::Discard),
];

fn main() -> anyhow::Result<()> {
    bench::optimize_java("1g")?;
    let Some(source) = Secured::start()? else { return Ok(()) };
    [Topic::UNCOMPRESSED, Topic::LZ4].iter().try_for_each(|topic| compare(&source, topic))
}

fn compare(source: &Secured, topic: &Topic) -> anyhow::Result<()> {
    let bytes = topic.fill(&source.kafka)?;
    let address = source.address("PLAINTEXT").parse()?;
    let fetch_loop = || FetchLoop::connect(address, topic.name, topic.partitions);
    let mut runs = WAYS.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        for ((_, way), runs) in WAYS.iter().zip(&mut runs) {
            rustix::fs::sync();
            runs.push(match way {
                Way::Mirror { protocol, flush } => mirrored(source, topic, (protocol, flush), bytes)?,
                Way::Consumer { protocol } => consumed(source, topic, protocol)?,
                Way::Relay => fetch_loop()?.relay(topic.records)?,
                Way::Discard => fetch_loop()?.discard(topic.records)?,
            });
        }
    }
    let Topic { name, records, record_bytes, partitions, .. } = topic;
    let megabytes = megabytes(bytes);
    println!(
        "\n{name}: {records} records of {record_bytes} bytes in {partitions} partitions, {megabytes:.0} MB"
    );
    println!("{:<44} {:>8} {:>12} {:>8}", "medians", "MB/s", "records/s", "CPU s/GB");
    let seconds = runs.each_ref().map(|runs| median(runs.iter().map(|run| run.seconds)));
    for (((name, _), runs), seconds) in WAYS.iter().zip(&runs).zip(seconds) {
        let cpu_seconds = median(runs.iter().map(|run| run.cpu_seconds)) * 1e3 / megabytes;
        let rates = (megabytes / seconds, f64::from(*records) / seconds);
        println!("{name:<44} {:>8.1} {:>12.0} {cpu_seconds:>8.2}", rates.0, rates.1);
    }
    let [_, never, encrypted, consumer, encrypted_consumer, ..] = seconds;
    println!(
        "TLS to plaintext: {:.2} (mirror), {:.2} (consumer); mirror to consumer over TLS: {:.2}",
        never / encrypted,
        consumer / encrypted_consumer,
        encrypted_consumer / encrypted
    );
    Ok(())
}

/// Runs the mirror into an empty host.
fn mirrored(source: &Secured, topic: &Topic, way: (&str, &str), bytes: u64) -> anyhow::Result<Cost> {
    let (protocol, flush) = way;
    let home = Home::new()?.arguments(&["--flush", flush]);
    let host = home.start()?;
    let mut command = Command::new(programs::verbatim()?);
    command.args(["mirror", "--source", &source.address(protocol), "--target", &host.bootstrap()]);
    command.args(["--source-command-config", &properties(source, protocol)?]);
    let before = cpu_seconds(host.process())?;
    let mut run = measure(command.args(["--topics", topic.name, "--once"]))?.0;
    run.cpu_seconds += cpu_seconds(host.process())? - before;
    ensure!(
        topic.log_bytes(&home.data(), topic.name)? == bytes,
        "the size of the copy differs from its source"
    );
    host.stop()?;
    Ok(run)
}

/// Runs a consumer that discards the records. It prints their number and its own time.
fn consumed(source: &Secured, topic: &Topic, protocol: &str) -> anyhow::Result<Cost> {
    let mut command = Command::new("java");
    command.arg("-cp").arg(workspace().join("target/tools/kafka/libs/*"));
    command.args(["Consume", &source.address(protocol), topic.name, &topic.partitions.to_string()]);
    let (run, output) = measure(command.arg(properties(source, protocol)?))?;
    let printed: serde_json::Value = serde_json::from_str(output.trim()).with_context(|| output.clone())?;
    let number = |field| printed.get(field).and_then(serde_json::Value::as_f64);
    ensure!(number("records") == Some(f64::from(topic.records)), "{output}");
    Ok(Cost { seconds: number("ms").context("no time")? / 1_000.0, ..run })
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
