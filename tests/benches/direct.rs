//! Compares direct copies with MirrorMaker 2, as `support/comparison.rs` describes. The clocks of both programs start when the first
//! record has arrived. Verbatim's processor time is that of its whole process.
//!
//! A migration of each topic then shows how good its plan's estimate is. The parts `busy-2ms` and `busy-10ms` do the same while
//! producers commit transactions. The parts `gaps` and `memory` measure the means for gaps, for which a host serves as the source,
//! and many partitions. `VERBATIM_PARTS` selects among them and the topics, and leaves out the comparisons if it also has
//! `only-estimates`. The results are also written to `target/bench/direct.json`.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, anyhow, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};
use verbatim_tests::bench::{self, Topic, megabytes};
use verbatim_tests::client::Client;
use verbatim_tests::comparison::{BROKER, Comparison, Distant, Filled, PATIENCE, Run};
use verbatim_tests::distance::Line;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::kafka::STEADY;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::migration::Migrating;
use verbatim_tests::parts::{is_selected, selection};
use verbatim_tests::run::{Cost, Killed, measure};
use verbatim_tests::script::Script;
use verbatim_tests::{programs, tools, wait_for};

const NEAR: &[Distant] = &[Distant::Neither];
const TOPICS: [(Topic, &[Distant]); 8] = [
    (Topic::LZ4, &[Distant::Neither, Distant::Source, Distant::Target]),
    (Topic { name: "old", days: 3, ..Topic::LZ4 }, &[Distant::Target]),
    (Topic { name: "wide", partitions: 400, ..Topic::LZ4 }, NEAR),
    (Topic { name: "start", start: 10_000_000, ..Topic::LZ4 }, NEAR),
    (
        Topic { name: "transactions", records: 100_000, transaction: 50, ..Topic::LZ4 },
        &[Distant::Neither, Distant::Target],
    ),
    (Topic { name: "large", batch_bytes: 1_000_000, ..Topic::LZ4 }, NEAR),
    (Topic::UNCOMPRESSED, NEAR),
    (Topic::SINGLE, NEAR),
];
/// A controller creates fewer than 10,000 partitions at once.
const MANY: Topic = Topic { name: "memory", partitions: 9_900, ..Topic::LZ4 };
/// The log start offset that fillers must reach.
const START: u32 = 150_000_000;
/// The number of partitions with transactions.
const PARTITIONS: i32 = 8;
/// The means for gaps, the user that has them, and the number of transactions in each partition.
const MEANS: [(&str, User, u32); 2] = [("markers", User::Admin, 3_000), ("transactions", User::Limited, 500)];
/// The topics that are written to during their migration, with the milliseconds to the target.
const BUSY: [(&str, u64); 2] = [("busy-2ms", 2), ("busy-10ms", 10)];
/// Their partitions, their producers, and the transactions of each producer in a second.
const TRAFFIC: [u32; 3] = [12, 8, 10];
/// The time for which they are written to before, and that after which a copy that falls behind is given up.
const HISTORY: Duration = Duration::from_secs(40);

fn main() -> anyhow::Result<()> {
    let Some(bench) = Comparison::start(true)? else { return Ok(()) };
    let mut cases = Vec::new();
    let mut migrations = Vec::new();
    for (topic, distances) in TOPICS.into_iter().filter(|(topic, _)| is_selected(topic.name)) {
        let filled = &bench.fill(topic)?;
        for &distant in distances {
            if selection().is_none() || !is_selected("only-estimates") {
                let case = bench.compare(filled, distant, |name| {
                    let (run, _) = copy(&bench, filled, distant, name)?;
                    Ok((run, bench.check_and_delete(filled, &bench::client(&bench.target)?, name)?))
                })?;
                print!("{case}");
                cases.push(case);
            }
            migrations.push(migrate(&bench, filled, distant)?);
        }
        bench::delete_topic(&bench::client(&bench.source)?, topic.name)?;
    }
    for (topic, ms) in BUSY.into_iter().filter(|(topic, _)| is_selected(topic)) {
        migrations.push(migrate_busy(&bench, topic, Duration::from_millis(ms))?);
    }
    let mut more = vec![("migrations", migrations.into())];
    if is_selected("gaps")
        && let Some(target) = Target::start(1, &[STEADY, BROKER].concat(), None)?
    {
        let home = Home::new()?;
        let gaps = Gaps { source: home.start()?, target };
        more.push(("start", gaps.start_above_zero(bench.scaled(START))?));
        for (means, user, transactions) in MEANS {
            more.push((means, gaps.transactions(means, user, bench.scaled(transactions))?));
        }
    }
    if is_selected(MANY.name) {
        more.push(("wide", many_partitions(&bench)?));
    }
    println!("\nThe results are in {}", bench.save("direct", &cases, &more)?.display());
    Ok(())
}

fn copy(bench: &Comparison, filled: &Filled, distant: Distant, name: &str) -> anyhow::Result<(Run, Cost)> {
    let client = bench::client(&bench.target)?;
    let [source, target] = bench.addresses(distant);
    bench.verbatim((filled.topic.name, name), &["--direct", "--source", &source, "--target", &target], || {
        bench.wait_for_first_record(filled, name)?;
        bench.clock(None, || filled.wait_for_ends(&client, name))
    })
}

fn migrate(bench: &Comparison, filled: &Filled, distant: Distant) -> anyhow::Result<Value> {
    let topic = filled.topic.name;
    filled.producer_seconds.iter().for_each(|seconds| println!("the source's producer: {seconds:.1} s"));
    println!("a migration of {topic}, distant: {distant:?}");
    let Outcome { estimated, seconds, .. } = Outcome::of(topic, bench.addresses(distant))?;
    bench.check_and_delete(filled, &bench::client(&bench.target)?, topic)?;
    Ok(
        json!({ "topic": topic, "distant": distant, "seconds": seconds, "estimated": estimated, "producer_seconds": filled.producer_seconds }),
    )
}

/// Migrates a topic with running producers to a broker that has just started.
fn migrate_busy(bench: &Comparison, topic: &str, round_trip: Duration) -> anyhow::Result<Value> {
    let line = Line::bind(round_trip)?;
    let python = tools::python("committing.py")?.context("no Python")?;
    bench::create_topic(&bench::client(&bench.source)?, topic, TRAFFIC[0])?;
    let mut command = Command::new(python.program());
    command.args(python.script()).args([&bench.source.bootstrap(), topic]);
    let _producers = Killed(command.args(TRAFFIC.map(|number| number.to_string())).spawn()?);
    let began = Instant::now();
    let _target = line.start_broker(&[STEADY, BROKER].concat())?;
    thread::sleep(HISTORY.saturating_sub(began.elapsed()));
    println!("a migration of {topic}");
    let Outcome { estimated, warning, seconds } =
        Outcome::of(topic, [bench.source.bootstrap(), line.address().to_string()])?;
    Ok(json!({ "topic": topic, "seconds": seconds, "estimated": estimated, "warning": warning }))
}

/// The forecast of a plan, and what has come of it.
struct Outcome {
    estimated: f64,
    warning: Option<String>,
    /// The time until the cut-over is offered; `None` if the copy falls behind.
    seconds: Option<f64>,
}

impl Outcome {
    fn of(topic: &str, [source, target]: [String; 2]) -> anyhow::Result<Self> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["migrate", "--direct", "--source", &source, "--target", &target, "--topics", topic]);
        let mut migration = Migrating::start(command)?;
        let plan = migration.until("plan", |value| value["seconds"].is_number())?;
        let estimated = plan.get("seconds").and_then(Value::as_f64).context("no estimate")?;
        let warning =
            plan.pointer("/notes/0").and_then(Value::as_str).filter(|note| note.contains("catch up"));
        warning.iter().for_each(|warning| println!("{warning}"));
        let began = Instant::now();
        let mut left = Vec::new();
        let seconds = loop {
            let status = migration.next_before(began + PATIENCE)?.context("no offer")?;
            let text = |field| status.get(field).and_then(Value::as_str).unwrap_or_default();
            let remaining = status.get("remaining_seconds").and_then(Value::as_u64);
            left.extend(remaining.map(|remaining| (began.elapsed().as_secs(), remaining)));
            if text("phase") == "waiting" {
                break Some(began.elapsed().as_secs_f64());
            } else if text("obstacle").contains("grows faster") && began.elapsed() >= HISTORY {
                break None;
            }
        };
        migration.signal(Signal::INT)?;
        migration.end_with_any(&[0, 1, 130])?;
        println!("seconds passed, and shown as left: {left:?}");
        match seconds {
            Some(seconds) => {
                println!("{seconds:.1} s, estimated {estimated:.0} s, ratio {:.2}\n", estimated / seconds)
            }
            None => println!("the copy falls behind\n"),
        }
        Ok(Self { estimated, warning: warning.map(str::to_owned), seconds })
    }
}

fn many_partitions(bench: &Comparison) -> anyhow::Result<Value> {
    let filled = bench.fill(Topic { partitions: bench.scaled(MANY.partitions), ..MANY })?;
    let (_, Cost { seconds, peak_kib, .. }) = copy(bench, &filled, Distant::Neither, MANY.name)?;
    let partitions = filled.topic.partitions;
    let source_mb = megabytes(filled.bytes);
    let peak_mib = peak_kib / 1_024;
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
        let target = bench::client(&self.target.kafka)?;
        let copy = user.copy_of(topic);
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
