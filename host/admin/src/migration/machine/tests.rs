//! Transitions that the simulation does not reach, because it has no exact copies.

use std::sync::Arc;

use anyhow::anyhow;

use super::*;
use crate::migration::write_intervals::QuietPolicy;

fn decide(state: State, is_direct: bool, is_stopped: bool, outcome: Option<Outcome>) -> Option<Action> {
    after(state, is_direct, is_stopped, outcome).1
}

fn after(
    state: State,
    is_direct: bool,
    is_stopped: bool,
    outcome: Option<Outcome>,
) -> (Machine, Option<Action>) {
    let (mut machine, _) =
        Machine::start(Route { has_pending: true, is_direct, fences: true, ..Route::default() });
    machine.state = state;
    machine.begun = Some(Instant::now());
    let (snapshot, inventory, topics, groups, verified, target, lag, foreseen) = &Default::default();
    let now = Instant::now();
    let others = Default::default();
    let quiet = QuietPolicy { chosen: None, is_fenced: true };
    let facts = Facts {
        now,
        is_confirmed: true,
        is_stopped,
        is_strict: false,
        snapshot,
        inventory,
        topics,
        groups,
        verified,
        target,
        lag,
        foreseen,
        others,
        quiet,
        hold: Default::default(),
    };
    let action = machine.next(&facts, outcome);
    (machine, action)
}

#[test]
fn the_fence_stays_if_a_host_may_still_promote() {
    for (state, is_direct, lifts) in [
        (State::Rechecking(Arc::default()), false, true),
        (State::Promoting, false, false),
        (State::Promoting, true, true),
        (State::Completing, true, false),
    ] {
        let action = decide(state, is_direct, false, Some(Outcome::Failed(anyhow!("no response"))));
        assert!(
            matches!(action, Some(Action::Undo { lifts_fence, .. }) if lifts_fence == lifts),
            "{action:?}"
        );
    }
}

#[test]
fn a_stop_waits_for_the_fence_and_never_ends_a_promotion() {
    for is_direct in [false, true] {
        let stop = |state, outcome| decide(state, is_direct, true, outcome);
        assert!(stop(State::Fencing(BTreeSet::new()), None).is_none());
        assert!(matches!(
            stop(State::Fencing(BTreeSet::new()), Some(Outcome::Done)),
            Some(Action::Undo { .. })
        ));
        assert!(stop(State::Promoting, None).is_none());
        assert!(matches!(stop(State::Promoting, Some(Outcome::Done)), Some(Action::Complete)));
        assert!(matches!(stop(State::Completing, Some(Outcome::Done)), Some(Action::Finish)));
    }
}

#[test]
fn a_source_that_is_not_observed_is_never_left() {
    let look = Some(Outcome::Looked(Arc::default()));
    assert!(matches!(decide(State::Rechecking(Arc::default()), false, false, look), Some(Action::Open)));
}

#[test]
fn a_cut_over_that_ends_says_what_it_waits_for() {
    let (machine, _) = after(State::Draining, true, true, None);
    assert_eq!(machine.phase(), Some(Phase::CuttingOver));
    assert!(machine.obstacle.is_some_and(|obstacle| obstacle.text.contains("lifts the fence")));
}
