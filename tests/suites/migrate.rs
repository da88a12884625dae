//! `verbatim migrate` between two secured clusters, with applications that count their records.
//!
//! The parts of a test share the clusters. Those with a host run one after the other, because they derive the same node id.

mod checks;
mod disaster;
mod forgotten;
mod interrupted;
mod journeys;
mod views;

use anyhow::ensure;
use verbatim_tests::migration::{Clusters, Mode};
use verbatim_tests::parts::{self, Part};
use verbatim_tests::{left_to_soak, tools};

/// A part that works for both kinds of copies, with the name of its topic.
type Scenario = (&'static str, fn(&Clusters, Mode, &str) -> anyhow::Result<()>);

const ROUND_TRIP: Scenario = ("round-trip", journeys::there_and_back_and_there);
const PROBLEMS: Scenario = ("problems", checks::all_problems_are_reported_at_once);
const ABORT: Scenario = ("abort", interrupted::an_abort_undoes_everything);
const FENCE: Scenario = ("fence", forgotten::a_fence_stops_the_producer);
const DISASTER: Scenario = ("disaster", disaster::stranded_records_are_saved_and_replayed);
const OTHERS: [Scenario; 7] = [
    ("kills", interrupted::a_kill_in_every_phase_loses_nothing),
    ("forgotten", forgotten::a_producer_prevents_the_cut_over),
    ("lifted", forgotten::a_failed_cut_over_lifts_the_fence),
    ("waves", journeys::topics_move_in_waves),
    ("standby", journeys::a_standby_follows_the_new_cluster),
    ("loop", checks::loops_are_refused),
    ("views", views::every_phase_fits_a_phone),
];

#[test]
fn applications_move_there_and_back() -> anyhow::Result<()> {
    run((1, &[]), &[ROUND_TRIP, PROBLEMS, DISASTER], &[ROUND_TRIP])
}

#[test]
fn migrations_into_three_brokers_survive_mishaps() -> anyhow::Result<()> {
    if left_to_soak("kills, aborts, fences, waves and standbys of migrations, and most of those with a host")
    {
        return Ok(());
    }
    let all = [&[ROUND_TRIP, PROBLEMS, ABORT, FENCE, DISASTER][..], &OTHERS].concat();
    run(
        (3, &["default.replication.factor=3", "min.insync.replicas=2", "broker.session.timeout.ms=9000"]),
        &all,
        &all,
    )
}

/// Runs the scenarios. `VERBATIM_PARTS` selects some of them, such as `exact-kills`.
fn run((brokers, settings): (usize, &[&str]), direct: &[Scenario], exact: &[Scenario]) -> anyhow::Result<()> {
    if tools::python("applications.py")?.is_none() {
        return Ok(());
    }
    let Some(clusters) = &Clusters::start(brokers, settings)? else { return Ok(()) };
    let together = |mode: Mode, scenarios: &[Scenario]| {
        let names: Vec<String> =
            scenarios.iter().map(|(name, _)| format!("{mode:?}-{name}").to_lowercase()).collect();
        let parts = names.iter().zip(scenarios).map(|(name, (_, scenario))| -> Part<'_> {
            (name, Box::new(move || scenario(clusters, mode, &format!("limited-{name}"))))
        });
        parts::together("migrate", parts.collect()).err()
    };
    let mut failures = Vec::from_iter(direct.chunks(3).filter_map(|some| together(Mode::Direct, some)));
    failures.extend(exact.chunks(1).filter_map(|one| together(Mode::Exact, one)));
    ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}
