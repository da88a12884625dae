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

use std::time::{Duration, Instant};

use uuid::Uuid;

use self::world::{HOSTS, World};
use super::action::{Action, Step};
use super::schedule::{RAISES_MAX, Schedule};
use crate::errors::{ApiError, Failures};

/// Returns the seeds of a test, and prints each before its run.
fn seeds(runs: u64) -> impl Iterator<Item = u64> {
    let given = std::env::var("VERBATIM_SEED").ok().map(|seed| seed.parse().unwrap());
    let runs = if std::env::var_os("VERBATIM_SOAK").is_some() { runs * 50 } else { runs };
    let first: u64 = given.unwrap_or_else(|| u64::from(Uuid::new_v4().as_fields().0));
    let seeds = first..first + if given.is_some() { 1 } else { runs };
    seeds.inspect(|seed| println!("VERBATIM_SEED={seed}"))
}

#[test]
fn nothing_is_lost_and_everything_heals() {
    let mut performed = std::collections::BTreeSet::new();
    for seed in seeds(300) {
        let mut world = World::new(seed);
        for _ in 0..600 {
            world.disturb();
            world.tick();
        }
        world.heal();
        performed.extend(world.shared.performed);
    }
    // All kinds except those about ACLs, cordons and failed disks.
    assert!(performed.len() >= 25 || std::env::var_os("VERBATIM_SEED").is_some(), "{performed:#?}");
}

#[test]
fn a_blackout_with_a_lost_disk_needs_no_operator() {
    for seed in seeds(30) {
        let mut world = World::new(seed);
        world.create_copies(HOSTS[0], 3);
        world.heal();
        world.black_out();
        world.wipe(HOSTS[0]);
        world.heal();
        assert_eq!(world.operator_elections, 0);
    }
}

#[test]
fn a_topic_whose_requests_are_refused_delays_no_other() {
    for seed in seeds(30) {
        let mut world = World::new(seed);
        world.shared.refused = Some("topic-0".to_owned());
        world.create_copies(HOSTS[0], 4);
        world.heal();
        assert_eq!(world.shared.confirmed.len(), 4);
    }
}

fn action(topic: u128, index: usize, step: Step) -> Action {
    Action { topic: Uuid::from_u128(topic), index, step, needs_proof: false }
}

#[test]
fn a_step_that_hangs_holds_up_neither_other_topics_nor_roles() {
    let now = Instant::now();
    let mut schedule = Schedule::new(now);
    let (slow, next) = (action(1, 0, Step::Lead), action(1, 0, Step::Reassign(None)));
    assert_eq!(schedule.start(vec![slow.clone()], now).len(), 1);
    let others = [action(1, 0, Step::Assign(None)), action(2, 0, Step::Lead)];
    let started = schedule.start([&[slow, next], &others[..]].concat(), now);
    assert_eq!(started.into_iter().flat_map(|batch| batch.actions).collect::<Vec<_>>(), others);
}

#[test]
fn a_step_without_effect_pauses_and_is_logged_once() {
    let (mut now, plan) = (Instant::now(), || vec![action(1, 0, Step::DeleteUnfinished)]);
    let (mut schedule, mut pauses, mut logged) = (Schedule::new(now), Vec::new(), 0);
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
