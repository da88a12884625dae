//! Runs real migrations with direct copies against simulated clusters, under faults that one seed determines.
#![cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
#![expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod applications;
mod chains;
mod distance;
mod faults;
mod journal;
mod kafka;
mod ledger;
mod live;
mod mutants;
mod network;
mod operator;
mod oracle;
mod process;
mod runner;
mod scenario;
mod situations;
mod sockets;
mod starting_mirror;
mod summary;
mod system;
mod traps;
mod upgrade;
mod world;

use std::collections::BTreeMap;

use mutants::Mutant;
use scenario::{LIVE_FROM, MIRRORED_FROM, RESTRICTED_FROM, TRAPS_FROM, WAVES_FROM};

use crate::distance::{Distance, ROUND_TRIPS};
use crate::scenario::{CHAINS_FROM, DISTANT_FROM, STARTING_MIRROR_FROM};

const SEEDS: u64 = 300;
const LIVE_SEEDS: u64 = 40;
const MIRRORED_SEEDS: u64 = 13;
const WAVES_SEEDS: u64 = 13;
const RESTRICTED_SEEDS: u64 = 100;
const DISTANT_SEEDS: u64 = 20;
const STARTING_MIRROR_SEEDS: u64 = 170;
const TRAP_SEEDS: u64 = 81;
const CHAIN_SEEDS: u64 = 32;
const SOAK_SEEDS: u64 = 5_000;
const LIVE_SOAK_SEEDS: u64 = 1_000;
const TRAP_SOAK_SEEDS: u64 = 1_000;

#[test]
fn migrations_keep_their_invariants() {
    runner::serve();
    check_seeds(0, SEEDS, SOAK_SEEDS);
}

#[test]
fn a_passed_check_is_followed_by_a_completed_migration() {
    check_seeds(RESTRICTED_FROM, RESTRICTED_SEEDS, SOAK_SEEDS);
}

#[test]
fn running_clients_move_without_a_loss() {
    check_seeds(LIVE_FROM, LIVE_SEEDS, LIVE_SOAK_SEEDS);
}

#[test]
fn running_clients_move_beside_a_mirror() {
    check_seeds(MIRRORED_FROM, MIRRORED_SEEDS, LIVE_SOAK_SEEDS);
}

#[test]
fn running_clients_move_in_waves() {
    check_seeds(WAVES_FROM, WAVES_SEEDS, LIVE_SOAK_SEEDS / 2);
}

#[test]
fn rare_races_do_no_harm() {
    check_seeds(TRAPS_FROM, TRAP_SEEDS, TRAP_SOAK_SEEDS);
}

#[test]
fn a_mirror_that_starts_fails_no_plan() {
    check_seeds(STARTING_MIRROR_FROM, STARTING_MIRROR_SEEDS, LIVE_SOAK_SEEDS);
}

#[test]
fn chains_keep_offsets_and_replicas() {
    let journals = check_seeds(CHAINS_FROM, CHAIN_SEEDS, LIVE_SOAK_SEEDS);
    let chained = journals.values().filter(|journal| journal.counts.contains_key(chains::CHAINS)).count();
    assert!(chained >= journals.len() / 2, "only {chained} seeds have chains");
}

#[test]
fn a_hold_has_few_round_trips() {
    let mut cases = BTreeMap::<_, Vec<_>>::new();
    for (seed, journal) in runner::run_all(runner::given_seeds(DISTANT_FROM, DISTANT_SEEDS), None) {
        assert_eq!(journal.finding, None, "{}", runner::replay(seed));
        cases.entry(seed % 4).or_default().push((journal.counts[ROUND_TRIPS], seed));
    }
    for (case, mut counts) in cases {
        counts.sort_unstable();
        println!("{:?}: round trips and seeds {counts:?}", Distance::of(case));
        assert!(counts[counts.len() / 2].0 <= Distance::of(case).round_trips_max());
    }
}

fn check_seeds(first: u64, count: u64, in_soak: u64) -> BTreeMap<u64, journal::Journal> {
    let count = if std::env::var_os("VERBATIM_SOAK").is_some() { in_soak } else { count };
    let journals = runner::run_all(runner::given_seeds(first, count), runner::given_mutant());
    summary::print(&journals);
    let failed = Vec::from_iter(
        journals.iter().filter(|(_, journal)| journal.finding.is_some()).map(|(seed, _)| *seed),
    );
    assert!(
        failed.is_empty(),
        "{} seeds have failed; replay the first with\n{}",
        failed.len(),
        runner::replay(failed[0])
    );
    journals
}

#[test]
fn a_seed_always_gives_the_same_trace() {
    for seeds in [runner::given_seeds(0, 6), runner::given_seeds(LIVE_FROM, 2)] {
        let [first, second] = [(); 2].map(|()| runner::run_all(seeds.clone(), None));
        for (seed, journal) in first {
            assert!(journal.requests > 0, "seed {seed}: {journal:?}");
            assert_eq!(journal, second[&seed], "seed {seed}");
        }
    }
}

#[test]
fn every_mutant_is_found() {
    let mutants = runner::given_mutant().map_or(Mutant::all().collect(), |given| vec![given]);
    let survivors = Vec::from_iter(mutants.into_iter().filter(|mutant| !mutant.is_found()));
    assert_eq!(survivors, []);
}
