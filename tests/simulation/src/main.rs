//! Runs real migrations with direct copies against simulated clusters, under faults that one seed determines.
#![cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
#![expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod applications;
mod faults;
mod journal;
mod kafka;
mod ledger;
mod network;
mod operator;
mod oracle;
mod process;
mod runner;
mod scenario;
mod situations;
mod sockets;
mod summary;
mod system;
mod upgrade;
mod world;

use verbatim_mirror::mutant::Mutant;
use verbatim_sim::Random;

use kafka::Side;
use oracle::Violation;
use scenario::{RESTRICTED_FROM, Scenario, Weather};

const SEEDS: u64 = 1_000;
/// The seeds among which one must find a mutant.
const SEARCHED: u64 = 5_000;
const RESTRICTED_SEEDS: u64 = 600;
const SOAK_SEEDS: u64 = 5_000;

#[test]
fn migrations_keep_their_invariants() {
    runner::serve();
    check_seeds(0, SEEDS);
}

#[test]
fn a_passed_check_is_followed_by_a_completed_migration() {
    check_seeds(RESTRICTED_FROM, RESTRICTED_SEEDS);
}

fn check_seeds(first: u64, count: u64) {
    let count = if std::env::var_os("VERBATIM_SOAK").is_some() { SOAK_SEEDS } else { count };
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
}

#[test]
fn a_seed_always_gives_the_same_trace() {
    let [first, second] = [(); 2].map(|()| runner::run_all(runner::given_seeds(0, 24), None));
    for (seed, journal) in first {
        assert!(journal.requests > 0, "seed {seed}: {journal:?}");
        assert_eq!(journal, second[&seed], "seed {seed}");
    }
}

#[test]
fn every_mutant_is_found() {
    let mutants = runner::given_mutant().map_or(Mutant::ALL.to_vec(), |given| vec![given]);
    let survivors = Vec::from_iter(mutants.into_iter().filter(|mutant| !is_found(*mutant)));
    assert_eq!(survivors, []);
}

/// Searches instead of naming a seed, because every change of the product gives the seeds other runs.
fn is_found(mutant: Mutant) -> bool {
    let expected: &[Violation] = match mutant {
        // The log still has the promotion, so its loss shows when a command acts as if there were none.
        Mutant::OverwrittenPromotion => &[Violation::ErasedPromotion, Violation::BothWritable],
        Mutant::StaleConfigs => &[Violation::WrongConfig],
        Mutant::LiftedFence => &[Violation::BothWritable],
        Mutant::BlindAbort => &[Violation::Deletion],
        Mutant::FalseTransaction => &[Violation::FalseReason, Violation::NoOffer],
        Mutant::LateConfigs => &[Violation::FalseSuccess],
        Mutant::OutageAsSilence => &[Violation::NotQuiet],
        Mutant::UnstoredStart => &[Violation::Filler],
        Mutant::FullRounds => &[Violation::Overrun],
        Mutant::ForgottenProducer => &[Violation::Reordered],
    };
    runner::given_seeds(0, SEARCHED)
        .filter(|seed| can_show(&Scenario::new(*seed, &mut Random::new(*seed)), mutant))
        .any(|seed| {
            let finding = runner::run(seed, Some(mutant)).finding;
            let finding = finding.filter(|found| {
                expected.contains(&found.violation) && runner::run(seed, None).finding.is_none()
            });
            finding
                .inspect(|found| println!("VERBATIM_MUTANT={mutant:?} VERBATIM_SEED={seed}: {found:?}"))
                .is_some()
        })
}

fn can_show(scenario: &Scenario, mutant: Mutant) -> bool {
    match mutant {
        Mutant::OverwrittenPromotion | Mutant::StaleConfigs => scenario.weather == Weather::Overtaking,
        Mutant::LiftedFence => scenario.weather == Weather::Overtaking && scenario.fences,
        Mutant::BlindAbort => {
            scenario.weather == Weather::Intrusion && !scenario.setups[Side::New].has_topic_ids
        }
        Mutant::FalseTransaction => scenario.weather == Weather::Steady,
        Mutant::LateConfigs | Mutant::UnstoredStart => scenario.weather == Weather::Fair,
        Mutant::FullRounds => {
            matches!(scenario.weather, Weather::Failures | Weather::Storm)
                && scenario.has_transactions
                && !scenario.setups[Side::New].allows_markers
        }
        Mutant::ForgottenProducer => scenario.weather == Weather::Failures && scenario.has_runs,
        Mutant::OutageAsSilence => scenario.weather == Weather::Failures && scenario.quiet > 1_000,
    }
}
