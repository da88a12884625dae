//! A command is paused, a second one completes the migration, the applications move, and then the first one wakes.

use super::Scenario;
use super::configs::has_config;
use super::interrupted::traces;
use anyhow::{Context, ensure};
use rustix::process::Signal;
use verbatim_tests::announce;
use verbatim_tests::kafka::target::{Target, User};
use verbatim_tests::migration::{Applications, Clusters, Ledger, Migrating, Mode};

pub(super) const TWICE: Scenario = ("paused", |clusters, mode, topic| {
    let journey = Journey { clusters, mode, topic, partitions: 3, rate: 50 };
    journey.run(&[("promoting", Waking::Continued), ("cutting-over", Waking::Aware)])
});

pub(super) const IN_EVERY_PHASE: [Scenario; 6] = [
    ("paused-preparing", |clusters, mode, topic| in_every_way(clusters, mode, topic, "preparing")),
    ("paused-copying", |clusters, mode, topic| in_every_way(clusters, mode, topic, "copying")),
    ("paused-waiting", |clusters, mode, topic| in_every_way(clusters, mode, topic, "waiting")),
    ("paused-cutting-over", |clusters, mode, topic| in_every_way(clusters, mode, topic, "cutting-over")),
    ("paused-promoting", |clusters, mode, topic| in_every_way(clusters, mode, topic, "promoting")),
    ("paused-finishing", |clusters, mode, topic| in_every_way(clusters, mode, topic, "finishing")),
];

const PRODUCERS: &str = "idempotent transactional";
const CONSUMERS: &str = "classic consumer";
/// The configs that differ between a copy and a promoted topic.
const CONFIGS: [&str; 5] = [
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
];
const DAY_MS: u64 = 86_400_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Waking {
    /// It notices its suspension.
    Aware,
    /// It does not, like a program that embeds the library.
    Continued,
    /// It does not, and finds a SIGTERM.
    Terminated,
}

/// Starts a migration that goes on after a pause.
pub(super) fn migrate_unaware(
    clusters: &Clusters,
    mode: Mode,
    topic: &str,
    options: &str,
) -> anyhow::Result<Migrating> {
    let mut command = clusters.command(mode, &format!("--topics {topic} --groups {topic}-.* {options}"))?;
    command.env("VERBATIM_TEST_SUSPENSIONS", "ignored");
    Migrating::start(command)
}

/// Moves there and back twice, so that each direction has both kinds of unaware waking, and then there again.
fn in_every_way(clusters: &Clusters, mode: Mode, topic: &str, phase: &str) -> anyhow::Result<()> {
    let wakings =
        [Waking::Continued, Waking::Terminated, Waking::Terminated, Waking::Continued, Waking::Aware];
    Journey { clusters, mode, topic, partitions: 6, rate: 200 }.run(&wakings.map(|waking| (phase, waking)))
}

/// A topic that moves there and back.
struct Journey<'a> {
    clusters: &'a Clusters,
    mode: Mode,
    topic: &'a str,
    partitions: u32,
    /// The records per second of each producer.
    rate: u32,
}

/// One migration of a journey.
struct Leg<'a> {
    /// Counts from 1, and is also the retention in days before the leg.
    number: u64,
    from: &'a Target,
    to: &'a Target,
    direction: &'static str,
    phase: &'a str,
    waking: Waking,
}

impl Journey<'_> {
    /// Migrates once for each pause, in alternating directions.
    fn run(&self, pauses: &[(&str, Waking)]) -> anyhow::Result<()> {
        let topic = self.topic;
        let mut ledger = Ledger::default();
        let mut from = &self.clusters.old;
        let mut to = &self.clusters.new;
        let replicas = from.kafka.addresses().len();
        from.run(&format!("create {topic} {} {replicas} retention.ms={DAY_MS}", self.partitions))?;
        for (number, &(phase, waking)) in (1..).zip(pauses) {
            let direction = if number % 2 == 0 { "--back" } else { "" };
            let leg = Leg { number, from, to, direction, phase, waking };
            let woken =
                self.overtake(&leg, &mut ledger).and_then(|first| self.wake(&leg, first, &mut ledger));
            woken.with_context(|| format!("leg {number}, {phase}, {waking:?}"))?;
            std::mem::swap(&mut from, &mut to);
        }
        Applications::start(from, topic, "last", Applications::ALL)?.drain(&mut ledger)?;
        announce(&format!("migrate: {topic} has {} records", ledger.acknowledged.len()));
        ledger.check()
    }

    /// Pauses a first command, and lets a second one complete. Only the fence stops the producers. Returns the first one.
    fn overtake(&self, leg: &Leg<'_>, ledger: &mut Ledger) -> anyhow::Result<Migrating> {
        let topic = self.topic;
        let name = format!("before-{}", leg.number);
        let producers = Applications::start_busy(leg.from, topic, &name, PRODUCERS, self.rate)?;
        let mut consumers = Some(Applications::start(leg.from, topic, &name, CONSUMERS)?);
        let mut stop_consumers = || consumers.take().map(|running| running.stop(ledger)).transpose();
        let mut first = match leg.waking {
            Waking::Aware => self.migrate(leg, "--fence")?,
            _ => migrate_unaware(self.clusters, self.mode, topic, &format!("{} --fence", leg.direction))?,
        };
        let paused = if ["preparing", "copying", "waiting"].contains(&leg.phase) {
            first.reaches_at_least(leg.phase)?;
            let paused = first.pause()?;
            first.confirm()?;
            paused
        } else {
            first.reaches("waiting")?;
            if leg.phase == "cutting-over" {
                first.confirm()?;
                first.until("fence", |status| status["is_fenced"] == true)?;
            } else {
                stop_consumers()?;
                first.confirm()?;
                first.reaches_at_least(leg.phase)?;
            }
            first.pause()?
        };
        announce(&format!("migrate: {topic}, leg {}: paused while {paused}", leg.number));
        stop_consumers()?;
        self.migrate(leg, "--fence --yes")?.end(0).context("the second command")?;
        producers.stop(ledger)?;
        has_config(leg.to, topic, "retention.ms", &(leg.number * DAY_MS).to_string())?;
        Ok(first)
    }

    /// Uses the topic in its new cluster, wakes the first command, and checks that neither it nor `--abort` changes anything.
    fn wake(&self, leg: &Leg<'_>, first: Migrating, ledger: &mut Ledger) -> anyhow::Result<()> {
        let topic = self.topic;
        let name = format!("after-{}", leg.number);
        leg.to.run(&format!("set {topic} retention.ms {}", (leg.number + 1) * DAY_MS))?;
        // The groups advance and lose their members, so that Kafka would accept their stale offsets.
        Applications::start_busy(leg.to, topic, &name, Applications::ALL, self.rate)?.drain(ledger)?;
        let producers =
            Applications::start_busy(leg.to, topic, &format!("{name}-waking"), "idempotent", self.rate)?;
        let before = self.facts(leg)?;
        if leg.waking == Waking::Terminated {
            first.signal(Signal::TERM)?;
        }
        first.signal(Signal::CONT)?;
        let ended = first.end_with_any(&[0, 1]).context("the woken command")?;
        if leg.waking == Waking::Aware {
            ensure!(ended.code == Some(1) && ended.stderr.contains("was suspended for"), "{ended}");
        }
        self.migrate(leg, "--abort")?.end(1)?.says(&["cannot be undone"])?;
        let after = self.facts(leg)?;
        ensure!(after == before, "{before:?} has become {after:?}: {ended}");
        leg.from.denies_writes(User::Limited, topic).with_context(|| ended.to_string())?;
        ended.never_says(&["nothing was promoted", "--abort", "delete the cop"])?;
        producers.stop(ledger).map(drop)
    }

    /// Lists the ACLs, groups, configs and committed offsets of the topic in both clusters.
    fn facts(&self, leg: &Leg<'_>) -> anyhow::Result<Vec<String>> {
        let topic = self.topic;
        let mut facts = Vec::new();
        let mut questions = Vec::from(CONFIGS.map(|key| format!("setting {topic} {key}")));
        for group in CONSUMERS.split(' ') {
            questions
                .extend((0..self.partitions).map(|index| format!("offset {topic}-{group} {topic} {index}")));
        }
        for cluster in [leg.from, leg.to] {
            facts.extend(traces(cluster, topic)?);
            for question in &questions {
                facts.push(format!("{question}: {}", cluster.run(question)?));
            }
        }
        Ok(facts)
    }

    fn migrate(&self, leg: &Leg<'_>, options: &str) -> anyhow::Result<Migrating> {
        self.clusters.migrate(self.mode, self.topic, &format!("{} {options}", leg.direction))
    }
}
