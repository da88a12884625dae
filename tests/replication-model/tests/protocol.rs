//! The protocol holds in every reachable state of each scene, and every broken rule is found.

#![expect(clippy::expect_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

use std::fs;
use std::path::Path;

use verbatim_replication_model::cases::{BROKEN, SOUND, Sound};
use verbatim_replication_model::checker::check;
use verbatim_replication_model::properties::Violation;
use verbatim_replication_model::scene::{Flaw, Kind, PLAIN, Scene};
use verbatim_replication_model::steps::{Action, events};
use verbatim_replication_model::trace;

/// A hundred bytes each.
const STATES_MAX: usize = 40_000_000;

/// Writes a run to the folder `replication` for temporary files of tests, and verifies that it can be read back.
fn save(name: &str, scene: &Scene, run: &[Action]) -> String {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("replication");
    let text = trace::print(scene, run);
    fs::create_dir_all(&folder).expect("a folder");
    fs::write(folder.join(name).with_extension("txt"), &text).expect("a file");
    assert_eq!(trace::parse(&text).as_deref(), Ok(run), "{name}");
    text
}

#[test]
fn the_protocol_holds() {
    let more = u8::from(std::env::var_os("VERBATIM_SOAK").is_some_and(|soak| soak == "1"));
    for Sound { scene, occur, overcome } in SOUND {
        let scene = Scene { faults: scene.faults + more, ..*scene };
        let report = check(&scene, STATES_MAX);
        println!("{}: {} states", scene.name, report.states);
        if let Some((failure, run)) = report.failure {
            panic!("{}: {failure:?}\n{}", scene.name, save(scene.name, &scene, &run));
        }
        // A scene in which nothing happens proves nothing.
        let seen = |event: u32| report.events[event.trailing_zeros() as usize].as_ref();
        let before_writes = seen(events::ACKNOWLEDGED).map_or(0, |(_, before)| *before);
        for (event, name) in events::NAMES {
            if let Some((run, _)) = seen(event) {
                save(&format!("{}-{name}", scene.name), &scene, run);
            }
            let missing = occur.contains(&event) && seen(event).is_none();
            assert!(!missing, "{}: {name} never occurs", scene.name);
            let final_word = overcome.contains(&event) && before_writes & event == 0;
            assert!(!final_word, "{}: no write is acknowledged after {name}", scene.name);
        }
    }
}

#[test]
fn every_broken_rule_is_found() {
    for case in BROKEN {
        let (flaw, others) = case.scene.flaws.split_last().expect("a flaw");
        let report = check(&case.scene, STATES_MAX);
        let (failure, run) =
            report.failure.unwrap_or_else(|| panic!("rule {}: {flaw:?} is not found", case.rule));
        let text = save(&format!("rule-{}-{flaw:?}", case.rule), &case.scene, &run);
        assert_eq!(failure, case.failure, "{flaw:?}\n{text}");
        println!(
            "rule {}: {flaw:?}: {failure:?} after {} steps, {} states",
            case.rule,
            run.len(),
            report.states
        );

        let sound = check(&Scene { flaws: others, ..case.scene }, STATES_MAX);
        assert!(sound.failure.is_none(), "{:?} without {flaw:?}", sound.failure);
    }
    for rule in 1..=16 {
        assert!(BROKEN.iter().any(|case| case.rule == rule), "no case breaks rule {rule}");
    }
}

#[test]
fn random_runs_can_be_saved_and_repeated() {
    for Sound { scene, .. } in SOUND {
        for seed in 1..=3 {
            let run = trace::sample(scene, seed, 60);
            assert_eq!(run, trace::sample(scene, seed, 60));
            save(&format!("{}-random-{seed}", scene.name), scene, &run);
        }
    }
}

/// Two properties are always violated after another one. Here, the runs go on.
#[test]
fn every_property_can_be_violated() {
    let flawed = |name, kinds, flaws| Scene { name, kinds, flaws, ..PLAIN };
    let two_leaders = (
        flawed("two-leaders", &[Kind::Host, Kind::Host], &[Flaw::TrustsProposedRemoval]),
        "fetch node=1 leader=0\nalter leader=0 node=1\nlearn node=0\npause node=0\nlearn node=1\n\
         write node=1\nwrite node=0\nalter leader=0 node=1",
        Violation::TwoLeaders,
    );
    let truncated = (
        flawed("empty-leader", &[Kind::Host, Kind::Stock], &[Flaw::LeadsWithoutData]),
        "write node=0\nfetch node=1 leader=0\nkill node=0\nfence node=0\nreturn-empty node=0\nlearn node=0\n\
         fetch node=1 leader=0",
        Violation::HighWatermarkTruncated,
    );
    for (scene, text, violation) in [two_leaders, truncated] {
        let mut state = scene.start();
        let mut last = None;
        for action in trace::parse(text).expect("steps") {
            let turn = scene.turn(&state, action);
            state = turn.state;
            last = turn.violation;
        }
        assert_eq!(last, Some(violation), "{}", trace::print(&scene, &trace::parse(text).expect("steps")));
    }
}

/// The paused host has a diverged batch at an offset that the source deletes, and appends the next one. Only the soak has enough
/// faults for the second election, which replaces that offset and changes no replica.
#[test]
fn an_election_does_not_splice_the_offsets_that_it_replaces() {
    let Sound { scene, .. } =
        SOUND.iter().find(|sound| sound.scene.name == "falling-start").expect("the scene");
    let scene = Scene { faults: scene.faults + 1, ..*scene };
    let text = "fetch node=1 leader=0\nalter leader=0 node=1\npause node=0\nwrite node=0\n\
        source-election kept=0 epoch=2 end=2\nlearn node=1\nwrite node=1\nsource-retention\nwrite node=0\nwrite node=1\n\
        source-election start=0 kept=0 epoch=3 end=2";
    let mut state = scene.start();
    for action in trace::parse(text).expect("steps") {
        let turn = scene.turn(&state, action);
        assert_eq!(turn.violation, None, "{action:?}");
        state = turn.state;
    }
    assert_eq!(format!("{:?} {:?}", state.replica(0).log, state.replica(1).log), "0[1 2]2 0[2 2]2");
}
