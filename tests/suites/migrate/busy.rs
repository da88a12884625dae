//! The offer to cut over while producers write without a break.

use super::Scenario;
use anyhow::ensure;
use std::time::{Duration, Instant};
use verbatim_tests::announce;
use verbatim_tests::migration::{Applications, Clusters, Ledger, Migrating, Mode};

pub(super) const SMALL: Scenario =
    ("busy", |clusters, mode, topic| LIGHT.gets_the_offer(clusters, mode, topic));
pub(super) const LARGE: [Scenario; 2] = [
    ("busy-plain", |clusters, mode, topic| PLAIN.gets_the_offer(clusters, mode, topic)),
    ("busy-transactional", |clusters, mode, topic| TRANSACTIONAL.gets_the_offer(clusters, mode, topic)),
];

/// Shares the machine with other tests, so that its copy may really fall behind.
const LIGHT: Load = Load {
    producers: "idempotent transactional",
    partitions: 6,
    rate: 100,
    watched: Duration::from_secs(10),
    may_fall_behind: true,
};
const PLAIN: Load = Load {
    producers: "idempotent",
    partitions: 100,
    rate: 2_000,
    watched: Duration::from_secs(60),
    may_fall_behind: false,
};
const TRANSACTIONAL: Load = Load { producers: "transactional", ..PLAIN };

/// Reasons that are never true here: only the command writes to the target, and it needs no transactions.
const FALSE_REASONS: [&str; 3] = ["open at the target", "cannot be verified", "differs from"];

struct Load {
    producers: &'static str,
    partitions: u32,
    /// The records per second of each producer.
    rate: u32,
    /// The time between the first offer and the confirmation.
    watched: Duration,
    may_fall_behind: bool,
}

/// The statuses after the first offer.
#[derive(Default)]
struct Watched {
    offered: Duration,
    /// The reasons of those without an offer.
    obstacles: Vec<String>,
}

impl Load {
    fn gets_the_offer(&self, clusters: &Clusters, mode: Mode, topic: &str) -> anyhow::Result<()> {
        let Clusters { old, new, .. } = clusters;
        let mut ledger = Ledger::default();
        old.run(&format!("create {topic} {} 1", self.partitions))?;
        let roles = format!("{} classic", self.producers);
        let applications = Applications::start_busy(old, topic, "first", &roles, self.rate)?;
        let began = Instant::now();
        let mut migration = clusters.migrate(mode, topic, "")?;
        migration.reaches("waiting")?;
        let first = began.elapsed();
        let Watched { offered, obstacles } = watch(&mut migration, self.watched)?;
        let seconds = began.elapsed().as_secs_f64();
        let rate = applications.stop(&mut ledger)? as f64 / seconds;
        announce(&format!(
            "migrate: {topic}, {rate:.0} committed records/s on {} partitions: first offer after {first:.1?}, \
             offered for {:.0}% of the next {:?}",
            self.partitions,
            100.0 * offered.div_duration_f64(self.watched),
            self.watched
        ));
        migration.confirm()?;
        migration.end(0)?.never_says(&FALSE_REASONS)?;
        Applications::start(new, topic, "second", &roles)?.drain(&mut ledger)?;
        ledger.check()?;
        ensure!(self.may_fall_behind || obstacles.is_empty(), "the offer was withdrawn: {obstacles:?}");
        Ok(())
    }
}

/// Follows a command that has just offered the cut-over.
fn watch(migration: &mut Migrating, time: Duration) -> anyhow::Result<Watched> {
    let mut watched = Watched::default();
    let mut is_offered = true;
    let end = Instant::now() + time;
    loop {
        let since = Instant::now();
        let next = migration.next_before(end)?;
        if is_offered {
            watched.offered += since.elapsed();
        }
        let Some(status) = next else { return Ok(watched) };
        let text = |key| status.get(key).and_then(|value| value.as_str());
        is_offered = text("phase") == Some("waiting");
        ensure!(is_offered == text("obstacle").is_none(), "the reason does not fit the phase: {status}");
        watched.obstacles.extend(text("obstacle").map(str::to_owned));
    }
}
