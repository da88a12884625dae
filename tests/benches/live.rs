//! Measures the pauses of running applications in a live migration: the longest time between two records of any partition.
//!
//! The topic has 100 partitions, and each producer writes to all of them four times a second. The pauses include this interval.
//! `VERBATIM_BENCH_ROUNDS` sets the number of round trips, and `VERBATIM_BENCH_BROKERS` the size of each cluster: 1 or 3.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::Context as _;
use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};
use verbatim_tests::bench;
use verbatim_tests::load::setting;
use verbatim_tests::migration::live::{Family, Fleet, Pace, Site};

const PACE: Pace = Pace { partitions: 100, interval_ms: 250 };
/// Two cores cannot also carry librdkafka's producer, which sends a request for each partition, and transactions over all of them.
const ROLES: [(Family, &str); 3] = [
    (Family::Java, "produce eager cooperative consumer consumer"),
    (Family::Librdkafka, "cooperative consumer"),
    (Family::FranzGo, "produce cooperative consumer"),
];
/// The time for Java's warm-up, for the pauses without a switch, and for late effects of one.
const CALM: Duration = Duration::from_secs(6);

fn main() -> anyhow::Result<()> {
    let trips = setting("VERBATIM_BENCH_ROUNDS", 3)?;
    let brokers = setting("VERBATIM_BENCH_BROKERS", 1)?;
    Site::start(brokers.try_into()?, &[], &[])?.context("a tool is missing")?.run(|site| {
        let mut fleet = Fleet::start(site, PACE, &ROLES)?;
        let mut pauses = BTreeMap::<_, Vec<_>>::new();
        sleep(CALM);
        for switches in 0..=2 * trips {
            let began = Instant::now();
            if switches > 0 {
                site.switch("")?;
            }
            sleep(CALM);
            fleet.wait_for_progress()?;
            for one in fleet.applications.values() {
                pauses
                    .entry((!one.is_producer(), one.role, one.family))
                    .or_default()
                    .push(one.longest_pause(began).as_secs_f64());
            }
        }
        println!("| role | client | without a switch | median pause | longest |\n|---|---|---|---|---|");
        for ((_, role, family), mut pauses) in pauses {
            let calm = pauses.remove(0);
            let longest = pauses.iter().copied().fold(0.0, f64::max);
            println!(
                "| {role} | {family:?} | {calm:.1} s | {:.1} s | {longest:.1} s |",
                bench::median(pauses)
            );
        }
        Ok(())
    })
}
