//! Compares direct copies with MirrorMaker 2, as `support/comparison.rs` describes. The clocks of both programs start when the first
//! record has arrived. Verbatim's processor time is that of its whole process, and the time from its start to its end is also shown.
//!
//! Also measures the cost of gaps, for which a host serves as the source, and the memory that many partitions need. The results are
//! also written to `target/bench/direct.json`.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{anyhow, ensure};
use serde_json::{Value, json};
use std::thread;
use std::time::Instant;
use verbatim_tests::bench::{self, Topic, median, megabytes};
use verbatim_tests::client::Client;
use verbatim_tests::comparison::{BROKER, Comparison, Filled, PATIENCE, Run};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::STEADY;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::run::{Cost, measure};
use verbatim_tests::script::Script;
use verbatim_tests::wait_for;

/// The producer's default batches of 16 KiB, the largest batches that a broker accepts by default, and batches of one record.
const TOPICS: [Topic; 3] = [
    Topic::UNCOMPRESSED,
    Topic { name: "large", codec: "lz4", batch_bytes: 1_000_000, ..Topic::UNCOMPRESSED },
    Topic::SINGLE,
];
const WIDE: Topic = Topic { name: "wide", partitions: 2_000, ..Topic::UNCOMPRESSED };
/// The log start offset that fillers must reach.
const START: u32 = 150_000_000;
/// The number of partitions with transactions.
const PARTITIONS: i32 = 8;
/// The means for gaps, the user that has them, and the number of transactions in each partition.
const MEANS: [(&str, User, u32); 2] = [("markers", User::Admin, 3_000), ("transactions", User::Limited, 500)];

fn main() -> anyhow::Result<()> {
    let Some(bench) = Comparison::start()? else { return Ok(()) };
    let mut cases = Vec::new();
    let is_compared = !std::env::var("VERBATIM_PARTS").is_ok_and(|parts| parts == "gaps");
    for topic in TOPICS.into_iter().filter(|_| is_compared) {
        let mut seconds = Vec::new();
        let case = bench.compare(topic, |filled, name| {
            let (run, cost) = copy(&bench, filled, name)?;
            seconds.push(cost.seconds);
            Ok((run, bench.check_and_delete(filled, &bench::client(&bench.target)?, name)?))
        })?;
        println!("{case}{:<32} {:>10.1}\n", "seconds of the whole process", median(seconds));
        cases.push(case);
    }
    let Some(target) = Target::start(1, &[STEADY, BROKER].concat(), None)? else { return Ok(()) };
    let home = Home::new()?;
    let gaps = Gaps { source: home.start()?, target };
    let mut more = vec![("start", gaps.start_above_zero(bench.scaled(START))?)];
    for (means, user, transactions) in MEANS {
        more.push((means, gaps.transactions(means, user, bench.scaled(transactions))?));
    }
    drop(gaps);
    more.push(("wide", many_partitions(&bench)?));
    println!("\nThe results are in {}", bench.save("direct", &cases, &more)?.display());
    Ok(())
}

fn copy(bench: &Comparison, filled: &Filled, name: &str) -> anyhow::Result<(Run, Cost)> {
    let target = bench::client(&bench.target)?;
    bench.verbatim((filled.topic.name, name), &["--direct", "--target", &bench.target.bootstrap()], || {
        bench.wait_for_first_record(filled, name)?;
        bench.clock(None, || filled.wait_for_ends(&target, name))
    })
}

fn many_partitions(bench: &Comparison) -> anyhow::Result<Value> {
    let filled = bench.fill(Topic { partitions: bench.scaled(WIDE.partitions), ..WIDE })?;
    let (_, Cost { seconds, peak_kib, .. }) = copy(bench, &filled, WIDE.name)?;
    let (partitions, source_mb, peak_mib) =
        (filled.topic.partitions, megabytes(filled.bytes), peak_kib / 1_024);
    println!(
        "{partitions} partitions with {source_mb:.0} MB: {seconds:.1} s, at most {peak_mib} MiB of memory"
    );
    Ok(json!({ "partitions": partitions, "source_mb": source_mb, "seconds": seconds, "peak_mib": peak_mib }))
}

/// A source with gaps, and a broker whose users have different means to fill them.
struct Gaps {
    source: Host,
    target: Target,
}

impl Gaps {
    fn start_above_zero(&self, start: u32) -> anyhow::Result<Value> {
        let source = Client::connect(self.source.address())?;
        for mut script in Script::create(&source, ("start", 1), start.into(), &[])? {
            script.add(1, 1, None)?;
            script.send(&source)?;
        }
        let rate = f64::from(start) / self.seconds(User::Admin, ("start", 1), i64::from(start) + 1)?;
        println!("a log start of {start}: {:.1} million offsets per second", rate / 1e6);
        Ok(json!({ "offsets": start, "offsets_per_second": rate }))
    }

    fn transactions(&self, means: &str, user: User, count: u32) -> anyhow::Result<Value> {
        let source = Client::connect(self.source.address())?;
        for mut script in Script::create(&source, (means, PARTITIONS), 0, &[])? {
            for left in (0..count).rev() {
                script.add(10, 1, Some(1))?;
                script.end(1, true)?;
                // A host limits the number of batches in a request.
                if left % 1_000 == 0 {
                    script.send(&source)?;
                }
            }
        }
        let records = f64::from(count) * f64::from(PARTITIONS) * 10.0;
        let rate = records / self.seconds(user, (means, PARTITIONS), i64::from(count) * 11)?;
        println!(
            "a transaction every ten records in {PARTITIONS} partitions, with {means}: {rate:.0} records per second"
        );
        Ok(json!({ "partitions": PARTITIONS, "records": records, "records_per_second": rate }))
    }

    /// Copies a topic, and returns the time from the first write until all partitions have this end.
    fn seconds(&self, user: User, (topic, partitions): (&str, i32), end: i64) -> anyhow::Result<f64> {
        let mut mirror =
            self.target.mirror(user, &self.source.bootstrap(), &format!("--once --topics {topic}"))?;
        let (target, copy) = (bench::client(&self.target.kafka)?, user.copy_of(topic));
        let end_of = |index| target.latest((&copy, index)).map_or(0, |(end, _)| end);
        thread::scope(|scope| {
            let running = scope.spawn(|| measure(&mut mirror));
            let wait = |is_reached: &dyn Fn() -> bool| {
                let is_over = || is_reached() || running.is_finished();
                wait_for("progress of the copy", PATIENCE, || Ok(is_over().then(Instant::now)))
            };
            let began = wait(&|| (0..partitions).any(|index| end_of(index) > 0))?;
            let ended = wait(&|| (0..partitions).all(|index| end_of(index) >= end))?;
            running.join().map_err(|_| anyhow!("a thread failed"))??;
            ensure!((0..partitions).all(|index| end_of(index) == end), "{copy} does not end at {end}");
            Ok(ended.duration_since(began).as_secs_f64())
        })
    }
}
