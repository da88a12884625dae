//! Compares exact copies with MirrorMaker 2, as `support/comparison.rs` describes. Verbatim is `verbatim mirror` and a host that has
//! joined the target, whose broker follows the host. Its clock starts with the mirror's process, after the empty copy was created.
//!
//! A joined host always flushes. In the parts that end in `-unflushed`, its data folder is in memory, where a flush does nothing.
//! `VERBATIM_PARTS` selects parts by the names of their topics.
//!
//! The results are also written to `target/bench/mirrormaker.json`, which `plot.py` draws.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, TopicName};
use verbatim_tests::bench::{self, Topic, median, megabytes};
use verbatim_tests::client::Client;
use verbatim_tests::comparison::{Case, Comparison, Distant, Filled, PATIENCE, Run};
use verbatim_tests::exact::EXACT;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::parts::is_selected;
use verbatim_tests::relay::FetchLoop;
use verbatim_tests::{BesideLog as _, wait_for};

const WIDE: Topic = Topic { name: "wide", partitions: 250, ..Topic::UNCOMPRESSED };
const WIDER: Topic = Topic { name: "wider", partitions: 2_000, ..Topic::UNCOMPRESSED };
/// The last three are unfavourable for Verbatim: it keeps each small batch, and flushes each partition.
const FLUSHED: &[Topic] = &[Topic::UNCOMPRESSED, Topic::LZ4, Topic::SINGLE, WIDE, WIDER];
const UNFLUSHED: &[Topic] = &[
    Topic { name: "uncompressed-unflushed", ..Topic::UNCOMPRESSED },
    Topic { name: "wide-unflushed", ..WIDE },
    Topic { name: "wider-unflushed", ..WIDER },
];
/// The size limit of a data folder in memory.
const MEMORY_BYTES: u64 = 8 << 30;

fn main() -> anyhow::Result<()> {
    let mut cases = Vec::new();
    for (topics, is_in_memory) in [(FLUSHED, false), (UNFLUSHED, true)] {
        let topics = Vec::from_iter(topics.iter().copied().filter(|topic| is_selected(topic.name)));
        if topics.is_empty() {
            continue;
        }
        let Some(bench) = Comparison::start(false)? else { return Ok(()) };
        let home = Home::new()?.arguments(&["--join", &bench.target.bootstrap(), "--node-id", "100"]);
        let home = if is_in_memory { home.small_disk(MEMORY_BYTES)? } else { Some(home) };
        let Some(home) = home else { continue };
        cases.extend(compare(&bench, &home, topics)?);
        println!("The results are in {}", bench.save("mirrormaker", &cases, &[])?.display());
    }
    Ok(())
}

/// Starts a host, and compares both programs on each topic.
fn compare(bench: &Comparison, home: &Home, topics: Vec<Topic>) -> anyhow::Result<Vec<Case>> {
    let host = home.start()?;
    let source = *bench.source.addresses().first().context("no broker")?;
    let mut cases = Vec::new();
    for topic in topics {
        let filled = &bench.fill(topic)?;
        let mut rates = Vec::new();
        let case = bench.compare(filled, Distant::Neither, |name| {
            let discarded =
                FetchLoop::connect(source, topic.name, topic.partitions)?.discard(filled.topic.records)?;
            rates.push(megabytes(filled.bytes) / discarded.seconds);
            copy(bench, &host, filled, name)
        });
        let case = case.beside("the host", || home.log())?;
        println!("{case}a loop that fetches and discards: {:.0} MB/s\n", median(rates));
        cases.push(case);
        bench::delete_topic(&bench::client(&bench.source)?, topic.name)?;
    }
    Ok(cases)
}

/// Copies a topic with Verbatim. Returns the cost and the size of the copy.
fn copy(bench: &Comparison, host: &Host, filled: &Filled, name: &str) -> anyhow::Result<(Run, u64)> {
    let topic = filled.topic;
    let leader = Client::connect(host.address())?;
    host.create_topic(name, topic.partitions, &[EXACT])?;
    wait_until_in_sync(&leader, name, 2)?;
    let (run, _) = bench.verbatim(
        (topic.name, name),
        &["--source", &bench.source.bootstrap(), "--target", &host.bootstrap()],
        || {
            bench.clock(Some(host.process()), || {
                // The high watermark counts only records that the broker has, as long as it is in sync.
                filled.wait_for_ends(&leader, name)?;
                let bytes = topic.log_bytes(&bench.target.data(), name)?;
                ensure!(bytes == filled.bytes, "the broker has {bytes} of {} bytes", filled.bytes);
                Ok(())
            })
        },
    )?;
    Ok((run, bench.check_and_delete(filled, &leader, name)?))
}

/// Waits until each partition of a topic has this number of replicas in sync.
fn wait_until_in_sync(client: &Client, topic: &str, replicas: usize) -> anyhow::Result<()> {
    let wanted = MetadataRequestTopic::default().with_name(Some(TopicName(topic.to_owned().into())));
    let request = MetadataRequest::default().with_topics(Some(vec![wanted]));
    wait_for("replicas in sync", PATIENCE, || {
        let partitions = client.call(&request)?.topics.pop().context("no topic in the response")?.partitions;
        let in_sync = partitions.iter().all(|partition| partition.isr_nodes.len() == replicas);
        Ok((in_sync && !partitions.is_empty()).then_some(()))
    })
}
