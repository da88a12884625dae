//! Measures how much later a consumer gets a record from a copy than from its source, while Kafka's producer writes 10,000 records
//! per second. The source is Kafka, and the copy is in a standalone host, with and without flushes. A record that arrives from the copy
//! first has a lag of 0.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, anyhow, ensure};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use verbatim_batch::frames;
use verbatim_tests::bench::{self, Topic};
use verbatim_tests::client::Client;
use verbatim_tests::host::Home;
use verbatim_tests::kafka::{Kafka, STEADY};
use verbatim_tests::load::Times;
use verbatim_tests::relay::FetchLoop;
use verbatim_tests::{programs, wait_for};

const RECORDS_PER_SECOND: u32 = 10_000;
const TOPIC: Topic = Topic { records: 35 * RECORDS_PER_SECOND, record_bytes: 200, ..Topic::UNCOMPRESSED };
/// The time in which Java compiles its code. It is not measured.
const WARM_UP: Duration = Duration::from_secs(15);
const PATIENCE: Duration = Duration::from_secs(120);

/// The time of arrival and the number of records of each batch, by partition and offset.
type Arrivals = HashMap<(usize, i64), (Instant, usize)>;

fn main() -> anyhow::Result<()> {
    bench::optimize_java("1g")?;
    let Some(source) = Kafka::start_with(1, STEADY)? else { return Ok(()) };
    println!("{:<24} {:>8} {:>8} {:>8}", "lag in ms", "median", "p99", "p99.9");
    for flush in ["always", "never"] {
        let lags = lags(&source, flush)?;
        let [median, high, highest] = [0.5, 0.99, 0.999].map(|share| lags.percentile(share));
        println!("{:<24} {median:>8.1} {high:>8.1} {highest:>8.1}", format!("host with --flush {flush}"));
    }
    Ok(())
}

fn lags(source: &Kafka, flush: &'static str) -> anyhow::Result<Times> {
    let topic = Topic { name: flush, ..TOPIC };
    bench::create_topic(&bench::client(source)?, topic.name, topic.partitions)?;
    let home = Home::new()?.arguments(&["--flush", flush]);
    let host = home.start()?;
    let mut mirror = Command::new(programs::verbatim()?);
    mirror.args([
        "mirror",
        "--source",
        &source.bootstrap(),
        "--target",
        &host.bootstrap(),
        "--topics",
        topic.name,
    ]);
    let mut mirror = mirror.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let observed = observe(source, host.address(), &topic);
    mirror.kill().and_then(|()| mirror.wait())?;
    let (original, copy) = observed?;
    let from = original.values().map(|(at, _)| *at).min().context("no batch")? + WARM_UP;
    let mut lags = Vec::new();
    for (batch, (at, records)) in original.iter().filter(|(_, (at, _))| *at >= from) {
        let lag = copy.get(batch).context("the copy lacks a batch")?.0.saturating_duration_since(*at);
        lags.extend(std::iter::repeat_n(lag.as_secs_f64() * 1e3, *records));
    }
    Ok(lags.into_iter().collect())
}

/// Produces the records, and returns their arrivals from the source and from the copy.
fn observe(source: &Kafka, host: SocketAddr, topic: &Topic) -> anyhow::Result<(Arrivals, Arrivals)> {
    let client = Client::connect(host)?;
    for index in 0..i32::try_from(topic.partitions)? {
        wait_for("copy", PATIENCE, || Ok(client.latest((topic.name, index)).ok()))?;
    }
    let broker = *source.addresses().first().context("no broker")?;
    thread::scope(|scope| {
        let [original, copy] = [broker, host].map(|address| scope.spawn(move || arrivals(address, topic)));
        topic.produce(&source.bootstrap(), Some(RECORDS_PER_SECOND))?;
        let failed = |_| anyhow!("a consumer failed");
        Ok((original.join().map_err(failed)??, copy.join().map_err(failed)??))
    })
}

fn arrivals(address: SocketAddr, topic: &Topic) -> anyhow::Result<Arrivals> {
    let mut consumer = FetchLoop::connect(address, topic.name, topic.partitions)?;
    let began = Instant::now();
    let mut arrivals = Arrivals::with_capacity(100_000);
    while consumer.records() < i64::from(topic.records) {
        ensure!(began.elapsed() < PATIENCE, "only {} records have arrived", consumer.records());
        consumer.fetch(|partition, batches| {
            let now = Instant::now();
            for header in frames(batches).filter_map(|frame| frame.header()) {
                arrivals
                    .insert((partition, header.base_offset), (now, usize::try_from(header.record_count)?));
            }
            Ok(())
        })?;
    }
    Ok(arrivals)
}
