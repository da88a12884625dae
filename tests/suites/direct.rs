//! Direct copies: `verbatim mirror --direct` gives each record its offset in three stock brokers.
//!
//! The parts of a test share these brokers. Most run at the same time, so that their mirrors also share a consumer group.

mod absent;
mod chains;
mod changes;
mod compare;
mod existing;
mod faults;
mod kinds;
mod logs;
mod lowered;
mod mirror;
mod rolling;
mod sharing;

use anyhow::{Context, ensure};
use compare::Consumers;
use std::thread;
use std::time::Duration;
use verbatim_fakes::Random;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_tests::kafka::sources::EveryKind;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::kafka::{Kafka, LIVELY};
use verbatim_tests::parts::{self, Part};
use verbatim_tests::{bench, not_run, soak, wait_for};

/// The time limit for each step.
const PATIENCE: Duration = Duration::from_secs(240);

/// The parts of a short run.
const SHORT: [&str; 8] =
    ["source", "admin", "existing", "truncated", "lowered", "rolling", "chains", "faults"];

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
            "the largest logs, users with fewer permissions, changes at the source, shared jobs, an absent broker and repeated faults, which `make soak` covers",
        );
    }
    run(&[], if soak() { 200 } else { faults::KINDS })
}

#[test]
#[ignore = "long: Kafka 3.7.2 as the target"]
fn records_keep_their_offsets_in_the_oldest_kafka() -> anyhow::Result<()> {
    run(&["version=3.7.2"], 24)
}

/// The target, and the consumers that compare it with a source.
struct Scene {
    target: Target,
    consumers: Consumers,
}

fn run(settings: &[&str], faults: usize) -> anyhow::Result<()> {
    let mut random = Random::announced(thread::current().name().unwrap_or("direct"));
    let seeds @ [_, _, _, _, _] = std::array::from_fn(|_| random.below(1 << 31));
    let Some(consumers) = Consumers::find()? else { return Ok(()) };
    let Some(target) = Target::start(3, &[LIVELY, TARGET, settings].concat(), Some(seeds[0]))? else {
        return Ok(());
    };
    let mut scene = Scene { target, consumers };
    let copied = together(vec![
        ("source", Box::new(|| from_kafka(&scene, seeds[1]))),
        ("sharing", Box::new(|| sharing::mirrors_share_a_job(&scene, seeds[2]))),
    ]);
    let cleaned =
        together(vec![("absent", Box::new(|| absent::a_late_replica_loses_its_fillers(&mut scene)))]);
    let continued =
        together(vec![("truncated", Box::new(|| absent::a_truncated_replica_delays_no_filler(&mut scene)))]);
    let restored = together(vec![
        ("lowered", Box::new(|| lowered::a_kept_copy_gets_its_config(&scene))),
        ("rolling", Box::new(|| rolling::fillers_begin_no_segment(&scene))),
    ]);
    let chained =
        together(vec![("chains", Box::new(|| chains::keep_offsets_and_replicas(&mut scene, seeds[4])))]);
    let survived = together(vec![("faults", Box::new(|| faults::run(&mut scene, faults, seeds[3])))]);
    let failures =
        [copied, cleaned, continued, restored, chained, survived].into_iter().filter_map(Result::err);
    let failures = Vec::from_iter(failures.map(|error| format!("{error:#}")));
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

/// Runs the parts whose source is Apache Kafka.
fn from_kafka(scene: &Scene, seed: u64) -> anyhow::Result<()> {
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
    let copied = together(parts);
    copied.and(together(vec![(
        "truncation",
        Box::new(|| changes::truncation_stops_the_copy(scene, &mut source)),
    )]))
}

/// Runs parts at the same time. A short run leaves out most of them.
fn together(mut parts: Vec<Part<'_>>) -> anyhow::Result<()> {
    parts.retain(|(name, _)| soak() || parts::selection().is_some() || SHORT.contains(name));
    parts::together("direct", parts)
}

/// Waits until all replicas of the target are in sync, so that it survives the next fault.
fn wait_until_in_sync(target: &Target) -> anyhow::Result<()> {
    let client = bench::client(&target.kafka)?;
    let request = MetadataRequest::default().with_topics(None);
    wait_for("replicas in sync", PATIENCE, || {
        thread::sleep(Duration::from_millis(200));
        let topics = client.call(&request)?.topics;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        Ok(partitions.all(|one| one.isr_nodes.len() == one.replica_nodes.len()).then_some(()))
    })
}
