//! Compares exact copies with MirrorMaker 2, as `support/comparison.rs` describes. Verbatim is `verbatim mirror` and a host that has
//! joined the target, whose broker follows the host. Its clock starts with the mirror's process, after the empty copy was created.
//!
//! The results are also written to `target/bench/mirrormaker.json`, which `plot.py` draws.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, TopicName};
use verbatim_tests::bench::{self, Topic, median, megabytes};
use verbatim_tests::client::Client;
use verbatim_tests::comparison::{Comparison, Distant, Filled, PATIENCE, Run};
use verbatim_tests::exact::EXACT;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::parts::is_selected;
use verbatim_tests::relay::FetchLoop;
use verbatim_tests::{BesideLog as _, wait_for};

/// The last two are unfavourable for Verbatim: it keeps each small batch, and flushes each partition.
const TOPICS: [Topic; 4] = [
    Topic::UNCOMPRESSED,
    Topic::LZ4,
    Topic::SINGLE,
    Topic { name: "wide", partitions: 250, ..Topic::UNCOMPRESSED },
];

fn main() -> anyhow::Result<()> {
    let Some(bench) = Comparison::start(false)? else { return Ok(()) };
    let home = Home::new()?.arguments(&["--join", &bench.target.bootstrap(), "--node-id", "100"]);
    let host = home.start()?;
    let source = *bench.source.addresses().first().context("no broker")?;
    let mut cases = Vec::new();
    for topic in TOPICS.into_iter().filter(|topic| is_selected(topic.name)) {
        let (filled, mut rates) = (&bench.fill(topic)?, Vec::new());
        let case = bench.compare(filled, Distant::Neither, |name| {
            let discarded =
                FetchLoop::connect(source, topic.name, topic.partitions)?.discard(filled.topic.records)?;
            rates.push(megabytes(filled.bytes) / discarded.seconds);
            copy(&bench, &host, filled, name)
        });
        let case = case.beside("the host", || home.log())?;
        println!("{case}a loop that fetches and discards: {:.0} MB/s\n", median(rates));
        cases.push(case);
        bench::delete_topic(&bench::client(&bench.source)?, topic.name)?;
    }
    println!("The results are in {}", bench.save("mirrormaker", &cases, &[])?.display());
    Ok(())
}

/// Copies a topic with Verbatim. Returns the cost and the size of the copy.
fn copy(bench: &Comparison, host: &Host, filled: &Filled, name: &str) -> anyhow::Result<(Run, u64)> {
    let (topic, leader) = (filled.topic, Client::connect(host.address())?);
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
