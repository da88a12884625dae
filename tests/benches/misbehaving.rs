//! Measures the effect of a misbehaving module on other clients: memory and latency during hundreds of thousands of
//! failing calls.
//!
//! The host has two append threads, and the module `hostile` judges only partitions of the first one. A client writes
//! to one partition of each thread in several phases: idle, together with calls that fail immediately, idle, together
//! with calls that use up their CPU budget of 2 ms, and idle. The ratios are more reliable than the absolute values.
//! The writer on the first thread waits for preceding calls: requests with fast failures contain hundreds of them,
//! those with slow failures one each, and at most two of these wait at the same time. Disk and log are excluded.
//! `VERBATIM_BENCH_SECONDS` sets the duration of an idle phase, `VERBATIM_BENCH_CALLS` and `VERBATIM_BENCH_BURNING`
//! set the numbers of calls. The benchmark fails if the host stops or grows by more than 128 MiB.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use hostile_module::Behaviour;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::task::JoinSet;
use verbatim_net::client::{ClientConfig, Connection};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{MetadataRequest, ProduceRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::tag::set_request_tag;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::load::{Load, Times, setting};

/// The number of topics that the module judges, each with a partition for every behavior.
const TOPICS: usize = 40;
const PAUSE: Duration = Duration::from_millis(5);
const GROWTH_KIB_MAX: u64 = 128 << 10;
/// The behaviors that use up the CPU budget.
const BURNING: [Behaviour; 2] = [Behaviour::Spins, Behaviour::AsksForEver];
/// The behaviors that need a large part of it, because of memory, stack or text. All others fail within a tenth of a
/// millisecond.
const COSTLY: [Behaviour; 4] =
    [Behaviour::GrowsMemory, Behaviour::Recurses, Behaviour::RefusesTooLong, Behaviour::WritesEndlessLine];
/// The numbers of concurrent clients.
const FLOODING_CLIENTS: usize = 2;
const BURNING_CLIENTS: usize = 2;

fn main() -> anyhow::Result<()> {
    let seconds = Duration::from_secs(setting("VERBATIM_BENCH_SECONDS", 20)?);
    let calls = setting("VERBATIM_BENCH_CALLS", 1_000_000)?;
    let burning = setting("VERBATIM_BENCH_BURNING", 20_000)?;
    let folder = tempfile::Builder::new().prefix("verbatim-module-").tempdir()?;
    let file = folder.path().join("hostile.wasm");
    std::fs::write(&file, verbatim_artifact::hostile()?)?;
    let module = format!("hostile={}", file.display());
    let home = Home::new()?
        .arguments(&["--append-threads", "2", "--flush", "never", "--module", &module])
        .environment(("VERBATIM_LOG", "off"));
    let host = home.start()?;
    let places = places(&host)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(&host, &places, seconds, (calls, burning)))?;
    host.stop()
}

async fn measure(
    host: &Host,
    places: &Places,
    seconds: Duration,
    (calls, burning): (u64, u64),
) -> anyhow::Result<()> {
    let neighbours = Neighbours {
        same: Load::connect(host.address(), [("calm", places.calm_on_first)], PAUSE).await?,
        other: Load::connect(host.address(), [("calm", 1 - places.calm_on_first)], PAUSE).await?,
    };
    let quiet = || tokio::time::sleep(seconds);
    neighbours.beside(tokio::time::sleep(seconds / 4)).await?;
    let first = neighbours.beside(quiet()).await?;
    let before_kib = host.status_kib("VmRSS")?;
    let is_cheap = |one: &Behaviour| fails(*one) && !BURNING.contains(one) && !COSTLY.contains(one);
    let failing: Vec<_> = Behaviour::ALL.into_iter().filter(is_cheap).collect();
    let flood = Hostile::new(places, &failing, false, calls);
    let mut flooded = Ok(());
    let mut burnt = Ok(());
    let flooding = neighbours.beside(async { flooded = flood.send(host, FLOODING_CLIENTS).await }).await?;
    flooded?;
    let second = neighbours.beside(quiet()).await?;
    let burn = Hostile::new(places, &BURNING, true, burning);
    let burning = neighbours.beside(async { burnt = burn.send(host, BURNING_CLIENTS).await }).await?;
    burnt?;
    let third = neighbours.beside(quiet()).await?;
    let after_kib = host.status_kib("VmRSS")?;
    println!(
        "produce, ms; calls that failed: {} at once, {} by burning their budget",
        flood.sent(),
        burn.sent()
    );
    print!("{}", Times::table("flood, other thread", [&first.other, &flooding.other, &second.other]));
    print!("{}", Times::table("flood, same thread", [&first.same, &flooding.same, &second.same]));
    print!("{}", Times::table("burning, other thread", [&second.other, &burning.other, &third.other]));
    print!("{}", Times::table("burning, same thread", [&second.same, &burning.same, &third.same]));
    println!(
        "longest while burning, ms: other {:.3}, same {:.3}",
        burning.other.percentile(1.0),
        burning.same.percentile(1.0)
    );
    println!("memory of the host, KiB: before {before_kib}, after {after_kib}");
    ensure!(after_kib.saturating_sub(before_kib) < GROWTH_KIB_MAX, "the host grew");
    Ok(())
}

/// The writers to both threads.
struct Neighbours {
    same: Load,
    other: Load,
}

/// The latencies of the writers.
struct Beside {
    same: Times,
    other: Times,
}

impl Neighbours {
    /// Writes until `what` is complete.
    async fn beside(&self, what: impl Future<Output = ()>) -> anyhow::Result<Beside> {
        let (done, waiting) = tokio::sync::oneshot::channel::<()>();
        let same = self.same.write_while(async {
            what.await;
            drop(done);
        });
        let other = self.other.write_while(async {
            // The channel is closed when the other future is complete.
            let _ = waiting.await;
        });
        let (same, other) = tokio::try_join!(same, other)?;
        Ok(Beside { same, other })
    }
}

/// The partitions by append thread.
struct Places {
    /// The partition of the topic `calm` that belongs to the first thread.
    calm_on_first: i32,
    /// The names of the topics that the module judges, with the parity of their partitions on the first thread.
    wild: Vec<(String, u32)>,
}

fn places(host: &Host) -> anyhow::Result<Places> {
    host.create_topic("calm", 2, &[])?;
    let client = Client::connect(host.address())?;
    let parity = |topic: &str| -> anyhow::Result<u32> {
        let wanted = MetadataRequestTopic::default().with_name(Some(name(topic)));
        let response = client.call(&MetadataRequest::default().with_topics(Some(vec![wanted])))?;
        let found = response.topics.first().context("no topic")?;
        // A host assigns partitions to threads by the topic id and the partition index.
        Ok(u32::from(found.topic_id.as_bytes().last().is_some_and(|low| low % 2 == 1)))
    };
    let mut wild = Vec::new();
    for index in 0..TOPICS {
        let topic = format!("wild-{index}");
        let partitions = u32::try_from(Behaviour::ALL.len())?;
        host.create_topic(
            &topic,
            partitions,
            &[EXACT, "produce.module=hostile", "produce.at.offset.rewrite=allow"],
        )?;
        let parity = parity(&topic)?;
        wild.push((topic, parity));
    }
    Ok(Places { calm_on_first: i32::try_from(parity("calm")?)?, wild })
}

/// Returns true if this behavior makes a request fail without exceeding the budget.
fn fails(behaviour: Behaviour) -> bool {
    !matches!(
        behaviour,
        Behaviour::AppendsAll
            | Behaviour::FloodsLog
            | Behaviour::RefusesAfterPlacing
            | Behaviour::RefusesAtLength
            | Behaviour::SettlesBackwards
            | Behaviour::SwapsPlaces
    )
}

/// Requests on which the module fails.
struct Hostile {
    /// The partitions, as topics with a partition index.
    parts: Vec<(String, u32)>,
    /// True if each request contains only one partition.
    one_at_a_time: bool,
    calls: u64,
    sent: Arc<AtomicU64>,
}

impl Hostile {
    fn new(places: &Places, behaviours: &[Behaviour], one_at_a_time: bool, calls: u64) -> Self {
        let numbers = |parity: u32| {
            behaviours
                .iter()
                .map(|behaviour| behaviour.partition())
                .filter(move |number| number % 2 == parity)
        };
        let parts = places
            .wild
            .iter()
            .flat_map(|(topic, parity)| numbers(*parity).map(move |number| (topic.clone(), number)));
        Self { parts: parts.collect(), one_at_a_time, calls, sent: Arc::new(AtomicU64::new(0)) }
    }

    fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Sends requests from this number of clients until all calls were made.
    async fn send(&self, host: &Host, clients: usize) -> anyhow::Result<()> {
        let mut running = JoinSet::new();
        for client in 0..clients {
            let sent = Arc::clone(&self.sent);
            let calls = self.calls;
            let address = host.address();
            let parts = if self.one_at_a_time {
                self.parts.iter().cycle().skip(client).take(1).cloned().collect()
            } else {
                self.parts.clone()
            };
            running.spawn(async move {
                let mut number = 0_u64;
                while sent.fetch_add(u64::try_from(parts.len())?, Ordering::Relaxed) < calls {
                    // Use different bytes each time, because a batch that failed three times is refused without a
                    // call.
                    number += 1;
                    let request = request(&parts, &format!("{client} {number}"))?;
                    // Also use a different client id, because a client with failing requests is throttled for up to
                    // 30 s.
                    let config =
                        ClientConfig { client_id: format!("{client} {number}"), ..ClientConfig::default() };
                    let connection = Connection::connect(address, config).await?;
                    let response = connection.send(12, &request).await?;
                    let codes = response.responses.iter().flat_map(|topic| &topic.partition_responses);
                    for response in codes {
                        ensure!(response.error_code == 56, "{response:?}");
                    }
                }
                Ok::<(), anyhow::Error>(())
            });
        }
        while let Some(ended) = running.join_next().await {
            ended??;
        }
        Ok(())
    }
}

fn request(parts: &[(String, u32)], value: &str) -> anyhow::Result<ProduceRequest> {
    let batch = bytes::Bytes::from(batch(0, 3, &[value])?);
    let tag = order((0, -1), (0, 1), 3);
    let mut topics: Vec<TopicProduceData> = Vec::new();
    for (topic, partition) in parts {
        let mut data = PartitionProduceData::default()
            .with_index(i32::try_from(*partition)?)
            .with_records(Some(batch.clone()));
        set_request_tag(&mut data, &tag)?;
        match topics.last_mut().filter(|last| last.name == name(topic)) {
            Some(last) => last.partition_data.push(data),
            None => topics
                .push(TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data])),
        }
    }
    Ok(ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(topics))
}

fn name(topic: &str) -> TopicName {
    TopicName(StrBytes::from_string(topic.to_owned()))
}
