//! Direct copies: `verbatim mirror --direct` gives each record its offset in three stock brokers.
//!
//! The parts of a test share these brokers. Most run at the same time, so that their mirrors also share a consumer group.

mod changes;
mod compare;
mod existing;
mod faults;
mod kinds;
mod logs;
mod mirror;
mod sharing;
mod streams;

use anyhow::{Context, anyhow, ensure};
use compare::Consumers;
use std::thread;
use std::time::{Duration, Instant};
use verbatim_tests::kafka::sources::EveryKind;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::random::Random;
use verbatim_tests::{announce, not_run, soak, tools};

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(240);

/// The parts of a short run.
const SHORT: [&str; 4] = ["source", "admin", "existing", "faults"];

/// The settings of the target, after [`LIVELY`]. Its brokers quickly forget producers whose records are old, and a busy
/// machine rarely causes an election.
const TARGET: &[&str] = &[
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "producer.id.expiration.check.interval.ms=300",
    "broker.session.timeout.ms=6000",
    "replica.lag.time.max.ms=10000",
];

#[test]
fn records_keep_their_offsets_in_the_newest_kafka() -> anyhow::Result<()> {
    if !soak() {
        not_run(
            "the largest logs, users with fewer permissions, changes at the source, shared jobs and 190 faults, which `make soak` covers",
        );
    }
    run(&[], if soak() { 200 } else { 10 })
}

#[test]
fn records_keep_their_offsets_in_the_oldest_kafka() -> anyhow::Result<()> {
    if !soak() {
        not_run("Kafka 3.7.2 as the target, which `make soak` covers");
        return Ok(());
    }
    run(&["version=3.7.2"], 24)
}

/// The target, and the consumers that compare it with a source.
struct Scene {
    target: Target,
    consumers: Consumers,
}

/// A part of a test with its name.
type Part<'a> = (&'a str, Box<dyn FnOnce() -> anyhow::Result<()> + Send + 'a>);

fn run(settings: &[&str], faults: usize) -> anyhow::Result<()> {
    let mut random = Random::announced(thread::current().name().unwrap_or("direct"))?;
    let seeds @ [_, _, _, _] = std::array::from_fn(|_| random.below(1 << 31));
    let Some(consumers) = Consumers::find()? else { return Ok(()) };
    let Some(target) = Target::start(3, &[LIVELY, TARGET, settings].concat(), Some(seeds[0]))? else {
        return Ok(());
    };
    let mut scene = Scene { target, consumers };
    let application = if soak() {
        tools::for_part("Kafka Streams", || tools::find("java-streams-count"))?
    } else {
        not_run("Kafka Streams, which `make soak` covers");
        None
    };
    let copied = together(vec![
        ("source", Box::new(|| from_kafka(&scene, seeds[1], application.as_ref()))),
        ("sharing", Box::new(|| sharing::mirrors_share_a_job(&scene, seeds[2]))),
    ]);
    let survived = together(vec![("faults", Box::new(|| faults::run(&mut scene, faults, seeds[3])))]);
    copied.and(survived)
}

/// Runs the parts whose source is Apache Kafka.
fn from_kafka(scene: &Scene, seed: u64, application: Option<&tools::Tool>) -> anyhow::Result<()> {
    let mut source = EveryKind::start(seed)?.context("no source")?;
    kinds::add_more(&mut source)?;
    let EveryKind { kafka, maker } = &mut source;
    let kinds = |user: User| -> Part<'_> {
        let kafka: &Kafka = kafka;
        (user.name(), Box::new(move || kinds::are_copied(scene, kafka, user)))
    };
    let mut parts = Vec::from([User::Admin, User::Limited, User::Fixed].map(kinds));
    parts.push(("existing", Box::new(|| existing::only_prefixes_are_continued(scene, kafka))));
    parts.push(("changes", Box::new(|| changes::are_followed_or_stop_the_copy(scene, kafka, maker))));
    if let Some(application) = application {
        parts.push(("streams", Box::new(|| streams::counts_continue(scene, kafka, application))));
    }
    let copied = together(parts);
    copied.and(together(vec![(
        "truncation",
        Box::new(|| changes::truncation_stops_the_copy(scene, &mut source)),
    )]))
}

/// Runs parts at the same time, and prints the result of each. `VERBATIM_PARTS` selects some of them.
fn together(mut parts: Vec<Part<'_>>) -> anyhow::Result<()> {
    if let Ok(selected) = std::env::var("VERBATIM_PARTS") {
        parts.retain(|(name, _)| {
            let is_selected = selected.split(',').any(|one| one == *name);
            if !is_selected {
                announce(&format!("NOT RUN direct: the part {name}, which is not in VERBATIM_PARTS"));
            }
            is_selected
        });
    } else if !soak() {
        parts.retain(|(name, _)| SHORT.contains(name));
    }
    let failed = thread::scope(|scope| {
        let running: Vec<_> = parts.into_iter().map(|part| (part.0, scope.spawn(|| timed(part)))).collect();
        let failure = |(name, part): (&str, thread::ScopedJoinHandle<'_, anyhow::Result<()>>)| {
            let error = part.join().unwrap_or_else(|_| Err(anyhow!("a panic"))).err()?;
            Some(format!("{name}: {error:#}"))
        };
        running.into_iter().filter_map(failure).collect::<Vec<_>>()
    });
    ensure!(failed.is_empty(), "{}", failed.join("\n\n"));
    Ok(())
}

fn timed((name, work): Part<'_>) -> anyhow::Result<()> {
    let (began, result) = (Instant::now(), work());
    let outcome = result
        .as_ref()
        .map_or_else(|error| format!("failed: {:.2000}", format!("{error:#}")), |()| "passed".to_owned());
    announce(&format!("direct: after {} s, the part {name} {outcome}", began.elapsed().as_secs()));
    result
}
