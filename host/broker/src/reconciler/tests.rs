//! Runs plan and schedule in a simulated cluster. To repeat a run, set `VERBATIM_SEED` to the printed seed.
//!
//! [`controller`] follows the rules of Kafka's controller. Two [`host`]s see its metadata and the records late, and their requests
//! arrive late or are refused. The [`world`] adds clients and faults, and [`checks`] that nothing is lost and that everything heals.

#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]

mod checks;
mod controller;
mod host;
mod steps;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use uuid::Uuid;

use self::world::{HOSTS, World};
use super::action::{Action, Step};
use super::schedule::{RAISES_MAX, Schedule};
use crate::catalogue::PartitionId;
use crate::errors::{ApiError, Failures};

/// Runs a test in the worlds of consecutive seeds, which are new ones only in long runs. Prints the first seed, and the one that fails.
fn in_worlds(runs: u64, mut test: impl FnMut(World)) {
    let given = verbatim_fakes::given_seed();
    let (first, runs) = match given {
        Some(seed) => (seed, 1),
        None if std::env::var_os("VERBATIM_SOAK").is_some() => {
            (u64::from(Uuid::new_v4().as_fields().0), runs * 50)
        }
        None => (1, runs),
    };
    println!("the first seed is {first}");
    for seed in first..first + runs {
        let run = catch_unwind(AssertUnwindSafe(|| test(World::new(seed))));
        assert!(run.is_ok(), "replay with VERBATIM_SEED={seed}");
    }
}

fn disturb_and_heal(world: &mut World) {
    for _ in 0..600 {
        world.disturb();
        world.tick();
    }
    world.heal();
}

#[test]
fn nothing_is_lost_and_everything_heals() {
    let mut performed = std::collections::BTreeSet::new();
    in_worlds(300, |mut world| {
        disturb_and_heal(&mut world);
        performed.extend(world.shared.performed);
    });
    // All kinds except those about ACLs, cordons and failed disks.
    assert!(performed.len() >= 25 || std::env::var_os("VERBATIM_SEED").is_some(), "{performed:#?}");
}

#[test]
fn rare_histories_heal() {
    for (seed, history) in [
        (1_395_946_508, "a late request cancels the move that restores a replication factor"),
        (891_314_596, "a late request removes a replica after another host has ended the promotion"),
        (2_654_113_054, "a promotion begins while a partition lacks the host that leads the others"),
        (977_837_142, "both hosts lose their disks in a blackout during a promotion"),
        (
            2_465_271_994,
            "both hosts lose their disks after they have acknowledged records without a stock broker",
        ),
        (2_601_980_023, "a host is the last in sync before it has marked its replica as complete"),
        (33_577_857, "a move removes a host that leads a foreign partition and is still its first replica"),
        (1_864_961_398, "a host that a move adds to a foreign partition is its only replica in sync"),
        (1_803_695_799, "a paused host repeats the move with which another has reduced a partition"),
    ] {
        println!("{history}");
        disturb_and_heal(&mut World::new(seed));
    }
}

#[test]
fn a_blackout_with_a_lost_disk_needs_no_operator() {
    in_worlds(30, |mut world| {
        world.create_copies(HOSTS[0], 3);
        world.heal();
        // An empty log of the other host could also be that of a new disk.
        while world.acknowledged.values().any(|records| *records == 0) {
            world.tick();
        }
        world.black_out();
        world.wipe(HOSTS[0]);
        world.heal();
        assert_eq!(world.operator_elections, 0);
    });
}

#[test]
fn a_topic_whose_requests_are_refused_delays_no_other() {
    in_worlds(30, |mut world| {
        world.shared.refused = Some("topic-0".to_owned());
        world.create_copies(HOSTS[0], 4);
        world.heal();
        assert_eq!(world.shared.confirmed.len(), 4);
    });
}

#[test]
fn a_replication_factor_is_restored_although_a_late_request_cancels_the_move() {
    in_worlds(10, |mut world| {
        let id = PartitionId { topic: Uuid::from_u128(1), index: 0 };
        world.shared.controller.create("reduced", id.topic, vec![vec![1, 2]]).unwrap();
        world.factors.insert(id.topic, 3);
        let host = world.hosts.get_mut(&HOSTS[0]).unwrap();
        host.read_metadata(&world.shared);
        host.folder.reduced.insert(id, 3);
        world.stop(3, false);
        world.stop(4, false);
        (0..200).for_each(|_| world.tick());
        assert!(world.shared.controller.reassign(id, None).is_some(), "no move to cancel");
        world.heal();
    });
}

fn action(topic: u128, index: usize, step: Step) -> Action {
    Action { topic: Uuid::from_u128(topic), index, step, needs_proof: false }
}

#[test]
fn a_step_that_hangs_holds_up_neither_other_topics_nor_roles() {
    let now = Instant::now();
    let mut schedule = Schedule::new(now);
    let slow = action(1, 0, Step::Lead);
    let next = action(1, 0, Step::Reassign(None));
    assert_eq!(schedule.start(vec![slow.clone()], now).len(), 1);
    let others = [action(1, 0, Step::Assign(None)), action(2, 0, Step::Lead)];
    let started = schedule.start([&[slow, next], &others[..]].concat(), now);
    assert_eq!(started.into_iter().flat_map(|batch| batch.actions).collect::<Vec<_>>(), others);
}

#[test]
fn a_step_without_effect_pauses_and_is_logged_once() {
    let mut now = Instant::now();
    let plan = || vec![action(1, 0, Step::DeleteUnfinished)];
    let mut schedule = Schedule::new(now);
    let mut pauses = Vec::new();
    let mut logged = 0;
    for _ in 0..3 {
        let batch = schedule.start(plan(), now).pop().unwrap();
        let failures = Failures::from([(Uuid::from_u128(1), ApiError::policy("disabled"))]);
        logged += schedule.finish(&batch, failures, now).len();
        assert!(schedule.start(plan(), now).is_empty());
        pauses.push(schedule.next_attempt().unwrap() - now);
        now = schedule.next_attempt().unwrap();
    }
    assert_eq!((pauses, logged), ([50, 100, 200].map(Duration::from_millis).to_vec(), 1));
}

#[test]
fn large_raises_are_divided_and_come_last() {
    let raise = |topic, index, to| action(topic, index, Step::Raise { from: 0, to });
    let mut plan: Vec<_> = (0..20).map(|index| raise(1, index, RAISES_MAX / 2)).collect();
    plan.extend([raise(2, 0, 7), action(3, 0, Step::RaiseAhead { from: 0, to: 1 })]);
    let now = Instant::now();
    let started = Schedule::new(now).start(plan, now + Duration::from_secs(60));
    let raises: Vec<Vec<i32>> =
        started.iter().map(|one| one.actions.iter().map(Action::raises).collect()).collect();
    assert_eq!(raises, [[7, RAISES_MAX / 2, RAISES_MAX / 2]]);
}
