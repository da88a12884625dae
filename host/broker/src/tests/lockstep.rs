//! Compares real hosts with the model of replication in `tests/replication-model`, step by step.
//!
//! A [`Pair`] takes each step of the model with real partitions too: the append thread's worker with its log on a simulated disk, and
//! the functions that answer fetches. Afterwards, logs, high watermarks, roles, in-sync replicas and responses must be equal.
//!
//! The model simplifies some steps of a host. [`pair`] replaces them by these:
//!
//! | step of the model | host |
//! |---|---|
//! | it returns without some flushed data | cannot open the log, and begins with an empty one when another broker leads |
//! | it learns a decision while data is not flushed | flushes first |
//! | it writes an offset without a batch | also flushes |
//! | it removes what the source has deleted | also does so by itself, as soon as the high watermark permits it |
//! | it learns the source's epoch in a step of its own | also learns it from each write, and may stop waiting for stock replicas earlier |
//! | the start of the source falls | may still follow the earlier one, so the step is omitted until it has |
//! | its last epoch ends with its last batch | may include the following offsets without batches, and those that the source has reported |
//! | it proposes to remove a follower from the ISR | depends on time, so the model decides which one is late |
//! | a follower fetches one batch | sends several, of which the first one counts |
//! | it checks the epoch of a batch (rules 8 and 9) | does so in `cluster/epochs.rs` and `reconciler/plan/epochs.rs`, with the same functions |
//!
//! The controller, stock brokers and the source exist only in the model.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic, reason = "tests")]

mod cases;
mod convert;
mod host;
mod pair;

use std::hash::{BuildHasher, RandomState};

use verbatim_fakes::Random;
use verbatim_replication_model::cases::{BROKEN, SOUND};
use verbatim_replication_model::checker::{Model, check};
use verbatim_replication_model::controller::Settings;
use verbatim_replication_model::scene::{Elections, Kind, PLAIN, Scene};
use verbatim_replication_model::steps::{Action, events};
use verbatim_replication_model::trace;

use convert::Difference;
use pair::Pair;

/// Everything at once. There are too many states to check the protocol, but a host must behave like the model here too.
const MIXED: Scene = Scene {
    name: "mixed",
    offsets: 4,
    faults: 5,
    leader_epoch: 12,
    source: Elections::Unclean,
    empty_offsets: true,
    retention: true,
    losses: true,
    late_flushes: true,
    late_followers: true,
    ..PLAIN
};
const MIXED_HOSTS: Scene = Scene {
    name: "mixed-hosts",
    kinds: &[Kind::Host, Kind::Host, Kind::Stock],
    settings: Settings { min_in_sync: 2, eligible_replicas: true, unclean: false },
    ..MIXED
};
const MIXED_READER: Scene = Scene {
    name: "mixed-reader",
    retention: false,
    reader: true,
    settings: Settings { unclean: true, ..PLAIN.settings },
    ..MIXED_HOSTS
};

const MIXED_STARTS: Scene = Scene {
    name: "mixed-starts",
    settings: PLAIN.settings,
    empty_offsets: false,
    falling_start: true,
    long_batches: true,
    ..MIXED_HOSTS
};

/// A host leads again, and another one may have acknowledged more than its high watermark shows. The last follower has only what is
/// below the latter.
const LATE_FOLLOWER: Scene =
    Scene { name: "late-follower", kinds: MIXED_HOSTS.kinds, late_flushes: true, ..PLAIN };
const LATE_FOLLOWER_STEPS: &str = "fetch node=1 leader=0\nalter leader=0 node=1\nlearn node=0\npause node=0\nlearn node=1\n\
    unfence node=0\nlearn node=0\nfetch node=0 leader=1\nalter leader=1 node=0\nlearn node=1\n\
    fetch node=2 leader=1\nwrite node=1\nwrite node=1\n\
    fetch node=0 leader=1\nfetch node=0 leader=1\nfetch node=0 leader=1\nelect-preferred\nlearn node=0\nfetch node=2 leader=0";

/// A host truncates its log like its leader, and then loses flushed data.
const LOSS: Scene = Scene { name: "loss-after-truncation", losses: true, faults: 2, ..PLAIN };
const LOSS_STEPS: &str = "fetch node=1 leader=0\nalter leader=0 node=1\nlearn node=0\nwrite node=0\nwrite node=0\n\
    fetch node=1 leader=0\npause node=0\nlearn node=1\nunfence node=0\nlearn node=0\nfetch node=0 leader=1\n\
    kill node=0\nfence node=0\nreturn node=0 end=0";

/// A truncation waits for the next leader epoch. Meanwhile, the source deletes the diverged batch.
const OVERTAKEN_STEPS: &str = "fetch node=1 leader=0\nfetch node=2 leader=0\nalter leader=0 node=1\nlearn node=0\nwrite node=0\nflush node=0\n\
    source-election kept=0 epoch=2 end=4\nwrite node=0\nsource-retention\nlearn node=0";

/// A host knows an epoch of the source without batches, and then follows a leader that still has a batch of an earlier one.
const EMPTY_EPOCH_STEPS: &str = "pause node=0\nlearn node=1\nlearn node=2\nfetch node=2 leader=1\n\
    write node=1\nsource-election kept=0 epoch=2 end=0\nflush node=1\n\
    learn node=0\nunfence node=0\nfetch node=0 leader=1";

/// A follower truncates its log to its start, and then leads.
const EMPTIED: Scene = Scene { name: "emptied-follower", settings: PLAIN.settings, ..MIXED_HOSTS };
const EMPTIED_STEPS: &str = "fetch node=1 leader=0\nalter leader=0 node=1\nlearn node=0\nwrite node=0\nwrite node=0\n\
    write node=0\nflush node=0\nfetch node=1 leader=0\nfetch node=1 leader=0\nfetch node=1 leader=0\nsource-retention\n\
    trim node=0\nfetch node=2 leader=0\nfetch node=1 leader=0\nsource-election kept=1 epoch=2 end=4\nwrite node=0\nlearn node=0\nlearn node=1\n\
    fetch node=1 leader=0\npause node=0\nlearn node=1\nlearn node=2\nfetch node=2 leader=1\nwrite node=1";

/// A consumer has read batches that the host then removes.
const TRUNCATED_READER_STEPS: &str = "write node=0\nwrite node=0\nwrite node=0\nflush node=0\nread node=0\nread node=0\n\
    read node=0\nfetch node=1 leader=0\nfetch node=2 leader=0\nsource-election kept=1 epoch=2 end=4\nwrite node=0\nlearn node=0\nread node=0";

/// A consumer has read batches that the next leader has yet to copy.
const EARLY_READER_STEPS: &str = "write node=0\nwrite node=0\nwrite node=0\nflush node=0\nread node=0\nread node=0\n\
    read node=0\npause node=0\nlearn node=1\nlearn node=2\nfetch node=2 leader=1\nwrite node=1\nflush node=1\nread node=1";

/// Followers begin inside a batch, which the source then replaces.
const REPLACED_START_STEPS: &str = "write node=0\nwrite node=0\nflush node=0\nsource-retention\nsource-retention\ntrim node=0\n\
    fetch node=1 leader=0\nfetch node=1 leader=0\nfetch node=2 leader=0\nfetch node=2 leader=0\n\
    source-election start=0 kept=0 epoch=2 end=4\nwrite node=0";

const STATES_MAX: usize = 1_000_000;
const STEPS: usize = 60;
/// The number of random walks through each scene.
const WALKS: u64 = 100;
/// If set to a printed seed, its walks are repeated. Otherwise, a soak takes other walks each time.
const SEED_VARIABLE: &str = "VERBATIM_SEED";
const SEED: u64 = 1;

fn possible(pair: &Pair<'_>) -> Vec<Action> {
    let mut actions = Vec::new();
    pair.scene.actions(&pair.state, &mut actions);
    actions
}

/// Takes random steps.
fn walk(pair: &mut Pair<'_>, random: &mut Random) -> Result<(), Difference> {
    for _ in 0..STEPS {
        let actions = possible(pair);
        let choice = usize::try_from(random.below(u64::try_from(actions.len()).unwrap())).unwrap();
        let Some(action) = actions.get(choice) else { break };
        pair.step(*action)?;
    }
    Ok(())
}

/// Takes those steps of a run that are possible.
fn repeat(scene: &Scene, run: &[Action]) -> Result<(), Difference> {
    let mut pair = Pair::new(scene);
    for action in run {
        if possible(&pair).contains(action) {
            pair.step(*action).map_err(|difference| explain(&pair, &difference))?;
        }
    }
    Ok(())
}

fn explain(pair: &Pair<'_>, difference: &Difference) -> String {
    format!("{}: {difference}\n{}", pair.scene.name, trace::print(pair.scene, &pair.run))
}

/// Repeats the counterexample of each broken rule. Without the flaw, the model and a host must behave in the same way. With it, they
/// must not.
#[test]
fn a_host_has_no_flaw_of_the_model() {
    for case in BROKEN {
        let (_, run) = check(&case.scene, STATES_MAX).failure.unwrap();
        let sound = Scene { flaws: &[], ..case.scene };
        repeat(&sound, &run).unwrap_or_else(|difference| panic!("{:?}, {difference}", case.scene.flaws));
        let scene = &case.scene;
        let mut random = Random::new(1);
        // The system may be stuck before anything has happened, or a stock broker may have the flaw too.
        let late = Scene { flaws: scene.flaws, ..LATE_FOLLOWER };
        let steps = trace::parse(LATE_FOLLOWER_STEPS);
        let differs = repeat(scene, &run).is_err()
            || (0..WALKS).any(|_| walk(&mut Pair::new(scene), &mut random).is_err())
            || repeat(&late, &steps.unwrap()).is_err();
        assert!(differs, "{:?} makes no difference\n{}", case.scene.flaws, trace::print(&case.scene, &run));
    }
}

#[test]
fn a_host_behaves_like_the_model() {
    let soaks = std::env::var_os("VERBATIM_SOAK").is_some_and(|soak| soak == "1");
    let default = if soaks { RandomState::new().hash_one(WALKS) } else { SEED };
    let seed = std::env::var(SEED_VARIABLE).map_or(default, |text| text.parse().unwrap());
    println!("{SEED_VARIABLE}={seed}");
    let mut random = Random::new(seed);
    let mut happened = 0;
    for (scene, steps) in [
        (&LATE_FOLLOWER, LATE_FOLLOWER_STEPS),
        (&LOSS, LOSS_STEPS),
        (&MIXED, OVERTAKEN_STEPS),
        (&EMPTIED, EMPTIED_STEPS),
        (&MIXED_READER, EMPTY_EPOCH_STEPS),
        (&MIXED_READER, TRUNCATED_READER_STEPS),
        (&MIXED_READER, EARLY_READER_STEPS),
        (&MIXED_STARTS, REPLACED_START_STEPS),
    ] {
        let mut pair = Pair::new(scene);
        for action in trace::parse(steps).unwrap() {
            assert!(
                possible(&pair).contains(&action),
                "{}",
                explain(&pair, &format!("{action:?} is impossible"))
            );
            pair.step(action).unwrap_or_else(|difference| panic!("{}", explain(&pair, &difference)));
        }
        happened |= pair.events;
    }
    let sound = SOUND.iter().map(|sound| &sound.scene);
    let scenes: Vec<&Scene> = sound.chain([&MIXED, &MIXED_HOSTS, &MIXED_READER, &MIXED_STARTS]).collect();
    for _ in 0..if soaks { 100 * WALKS } else { WALKS } {
        for scene in &scenes {
            let mut pair = Pair::new(scene);
            if let Err(difference) = walk(&mut pair, &mut random) {
                panic!("{SEED_VARIABLE}={seed}, {}", explain(&pair, &difference));
            }
            happened |= pair.events;
        }
    }
    // A host cannot open a log that lacks flushed data, so it returns with an empty one.
    for (event, name) in events::NAMES.into_iter().filter(|(event, _)| *event != events::RETURNED_SHORT) {
        assert!(happened & event != 0, "{SEED_VARIABLE}={seed}: {name} never occurs");
    }
}
