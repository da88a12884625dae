//! The responses to individual members.

use super::*;

#[test]
fn the_remaining_member_gets_the_whole_assignment() {
    let mut world = World::new();
    let joined = world.stable(&["a", "b"]);
    assert!(joined.iter().all(|one| one.generation == 1 && one.leader == joined[0].leader));
    let leader = joined.iter().position(|one| one.member_id == one.leader).unwrap();
    assert_eq!(joined[leader].members.len(), 2);
    assert!(joined[1 - leader].members.is_empty());
    let left = &joined[leader];
    let stays = &joined[1 - leader];
    assert_eq!(world.leave(&left.member_id, None), Ok(()));
    assert_eq!(world.heartbeat(who(stays)), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(world.heartbeat(who(left)), Err(ErrorCode::UnknownMemberId));
    let name = stays.member_id.trim_end_matches("-id").to_owned();
    let token = world.join(&again(stays, &member(&name)));
    let joined = world.joined(token);
    assert_eq!((joined.generation, joined.members.len()), (2, 1));
    assert_eq!(joined.leader, joined.member_id);
    let token = world.sync(who(&joined), &[(&joined.member_id, "all")]);
    assert_eq!(world.synced(token).assignment, "all");
    assert_eq!(world.heartbeat(who(&joined)), Ok(()));
    assert_eq!(world.heartbeat(who(stays)), Err(ErrorCode::IllegalGeneration));
}

#[test]
fn the_first_generation_waits_for_more_members_for_a_limited_time() {
    let mut world = World::new();
    let first = world.join(&member("a"));
    world.pass(2_900);
    let second = world.join(&member("b"));
    world.pass(200);
    assert_eq!(world.taken(first), None, "another member joined in the meantime");
    world.pass(2_800);
    let third = world.join(&member("c"));
    world.pass(REBALANCE_MS);
    let generations = [first, second, third].map(|token| world.joined(token).generation);
    assert_eq!(generations, [1; 3]);
}

#[test]
fn a_member_without_an_id_gets_one_and_joins_again() {
    let mut world = World::new();
    let join = Join { needs_known_id: true, ..member("a") };
    let token = world.join(&join);
    let response = world.joined(token);
    assert_eq!((response.error, response.member_id.as_str()), (ErrorCode::MemberIdRequired, "a-id"));
    let token = world.join(&again(&response, &join));
    world.pass(5_000);
    assert_eq!(world.joined(token).generation, 1);
    // An id is removed if its member does not join again.
    let other = Join { needs_known_id: true, ..member("b") };
    let token = world.join(&other);
    let response = world.joined(token);
    world.pass(SESSION_MS);
    let token = world.join(&again(&response, &other));
    assert_eq!(world.joined(token).error, ErrorCode::UnknownMemberId);
}

#[test]
fn an_assigned_id_delays_a_rebalance_for_one_session_at_most() {
    let mut world = World::new();
    let token = world.join(&Join { needs_known_id: true, ..member("b") });
    world.joined(token);
    let token = world.join(&member("a"));
    world.pass(SESSION_MS);
    assert_eq!(world.joined(token).generation, 1);
}

#[test]
fn a_silent_member_is_removed_after_its_session_timeout() {
    let mut world = World::new();
    let joined = world.stable(&["a", "b"]);
    for _ in 0..3 {
        world.pass(SESSION_MS - 1_000);
        let _ = world.heartbeat(who(&joined[0]));
    }
    assert_eq!(world.heartbeat(who(&joined[0])), Err(ErrorCode::RebalanceInProgress));
    assert_eq!(world.heartbeat(who(&joined[1])), Err(ErrorCode::UnknownMemberId));
    world.pass(60_000);
    assert_eq!(world.state(), Some(State::Empty));
}

#[test]
fn a_member_that_does_not_request_its_assignment_is_removed() {
    let mut world = World::new();
    let tokens = ["a", "b"].map(|name| world.join(&member(name)));
    world.pass(9_000);
    let [a, b] = tokens.map(|token| world.joined(token));
    let (leader, other) = if a.leader == a.member_id { (a, b) } else { (b, a) };
    let waiting = world.sync(who(&other), &[]);
    // The leader is alive but sends no assignment.
    for _ in 0..5 {
        world.pass(5_000);
        let _ = world.heartbeat(who(&leader));
    }
    assert_eq!(world.synced(waiting).error, ErrorCode::RebalanceInProgress);
    assert_eq!(world.heartbeat(who(&leader)), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn a_returning_static_member_fences_its_previous_id() {
    let mut world = World::new();
    let first = world.stable_static();
    let token = world.join(&fixed("s-2"));
    let second = world.joined(token);
    assert_eq!((second.error, second.generation), (ErrorCode::None, first.generation));
    assert_ne!(second.leader, second.member_id, "it must not send another assignment");
    let now = MemberIdentity { instance: Some("one"), ..who(&second) };
    let token = world.sync(now, &[]);
    assert_eq!(world.synced(token).assignment, "mine");
    let before = MemberIdentity { instance: Some("one"), ..who(&first) };
    assert_eq!(world.heartbeat(before), Err(ErrorCode::FencedInstanceId));
    assert_eq!(world.commit(before), Err(ErrorCode::FencedInstanceId));
    assert_eq!(world.leave("s-1", Some("one")), Err(ErrorCode::FencedInstanceId));
    let token = world.join(&Join { may_skip: true, ..fixed("s-3") });
    let third = world.joined(token);
    assert!(third.skip_assignment && third.leader == third.member_id && third.members.len() == 1);
    assert_eq!(world.leave("", Some("one")), Ok(()));
    assert_eq!(world.state(), Some(State::Empty));
}

#[test]
fn the_most_preferred_protocol_is_chosen() {
    let mut world = World::new();
    let wants = |name: &str, protocols: &[&str]| Join {
        protocols: protocols.iter().map(|name| ((*name).to_owned(), Bytes::new())).collect(),
        ..member(name)
    };
    let tokens = [
        world.join(&wants("a", &["x", "y", "z"])),
        world.join(&wants("b", &["z", "y"])),
        world.join(&wants("c", &["y", "z"])),
    ];
    let stranger = world.join(&wants("d", &["w"]));
    assert_eq!(world.joined(stranger).error, ErrorCode::InconsistentGroupProtocol);
    let stranger = world.join(&Join { protocol_type: "connect".to_owned(), ..wants("e", &["y"]) });
    assert_eq!(world.joined(stranger).error, ErrorCode::InconsistentGroupProtocol);
    world.pass(20_000);
    assert!(tokens.into_iter().all(|token| world.joined(token).protocol.as_deref() == Some("y")));
}

#[test]
fn a_second_request_of_a_member_replaces_the_first() {
    let mut world = World::new();
    let first = world.join(&member("a"));
    let second = world.join(&Join { member_id: "a-id".to_owned(), ..member("a") });
    assert_eq!(world.joined(first).error, ErrorCode::RebalanceInProgress);
    world.pass(9_000);
    let joined = world.joined(second);
    assert_eq!(joined.generation, 1);
    // The response was lost. The same request gets the same response.
    let token = world.join(&again(&joined, &member("a")));
    assert_eq!(world.joined(token), joined);
}

#[test]
fn only_members_can_commit_to_a_group_with_members() {
    let mut world = World::new();
    let outsider = MemberIdentity { member_id: "", instance: None, generation: -1 };
    let stale = MemberIdentity { member_id: "a-id", instance: None, generation: 7 };
    assert_eq!(world.commit(outsider), Ok(()));
    assert_eq!(world.commit(stale), Err(ErrorCode::IllegalGeneration));
    let joined = world.stable(&["a"]).remove(0);
    assert_eq!(world.commit(outsider), Err(ErrorCode::UnknownMemberId));
    assert_eq!(world.commit(stale), Err(ErrorCode::IllegalGeneration));
    assert_eq!(world.commit(who(&joined)), Ok(()));
    let token = world.join(&member("b"));
    assert_eq!(world.commit(who(&joined)), Ok(()), "before the member joins again");
    world.join(&again(&joined, &member("a")));
    assert_eq!(world.commit(who(&joined)), Err(ErrorCode::IllegalGeneration));
    let other = world.joined(token);
    assert_eq!(world.commit(who(&other)), Err(ErrorCode::RebalanceInProgress));
    world.pass(120_000);
    assert_eq!(world.commit(outsider), Ok(()));
}

#[test]
fn members_groups_and_their_memory_are_limited() {
    let mut world = World::new();
    for name in ["a", "b", "c", "d"] {
        world.join(&member(name));
    }
    let token = world.join(&member("e"));
    assert_eq!(world.joined(token).error, ErrorCode::GroupMaxSizeReached);
    let token = world.join(&Join { session_ms: 5_999, ..member("e") });
    assert_eq!(world.joined(token).error, ErrorCode::InvalidSessionTimeout);
    for group in ["h", "i"] {
        world.join_group(group, &member("a"));
    }
    let token = world.join_group("j", &member("a"));
    assert_eq!(world.joined(token).error, ErrorCode::GroupMaxSizeReached);
    let large = Join { protocols: vec![("range".to_owned(), Bytes::from(vec![0; 20_000]))], ..member("b") };
    let token = world.join_group("i", &large);
    assert_eq!(world.joined(token).error, ErrorCode::GroupMaxSizeReached);
    // Unused groups are removed to make room.
    world.pass(400_000);
    let token = world.join_group("j", &member("a"));
    world.pass(9_000);
    assert_eq!(world.joined(token).error, ErrorCode::None);
    for id in ["", &"x".repeat(1_001)] {
        let token = world.join_group(id, &member("a"));
        assert_eq!(world.joined(token).error, ErrorCode::InvalidGroupId);
    }
}

#[test]
fn a_group_is_deleted_only_without_members() {
    let mut world = World::new();
    assert_eq!(world.delete(), Ok(false));
    let joined = world.stable(&["a"]).remove(0);
    assert_eq!(world.delete(), Err(ErrorCode::NonEmptyGroup));
    assert_eq!(world.leave(&joined.member_id, None), Ok(()));
    assert_eq!(world.state(), Some(State::Empty));
    assert_eq!(world.delete(), Ok(true));
    assert_eq!((world.state(), world.coordinator.deadline()), (None, None));
}

#[test]
fn members_that_leave_together_cause_one_rebalance() {
    let mut world = World::new();
    let joined = world.stable(&["a", "b", "c"]);
    let waiting = ["a", "b"].map(|name| world.join(&again(&joined[usize::from(name == "b")], &member(name))));
    assert_eq!(world.state(), Some(State::PreparingRebalance));
    let leaving = [("c-id", None), ("b-id", None), ("c-id", None)];
    let left = world.coordinator.leave(world.now, "g", &leaving, &mut world.due);
    assert_eq!(left, [Ok(()), Ok(()), Err(ErrorCode::UnknownMemberId)]);
    assert_eq!(world.joined(waiting[1]).error, ErrorCode::UnknownMemberId);
    let stays = world.joined(waiting[0]);
    assert_eq!((stays.generation, stays.members.len()), (2, 1));
    assert_eq!(
        world.coordinator.leave(world.now, "none", &leaving[..1], &mut world.due),
        [Err(ErrorCode::UnknownMemberId)]
    );
}

/// A rebalance must not end the session of a member that was waiting for the disk.
#[test]
fn a_member_that_waited_for_the_disk_has_a_full_session() {
    for is_kept in [true, false] {
        let mut world = World::new();
        let token = world.join(&member("a"));
        world.pass(RULES.initial_delay_ms * 3);
        let joined = world.joined(token);
        world.is_slow = true;
        let token = world.sync(who(&joined), &[(&joined.member_id, "part")]);
        world.pass(SESSION_MS + 1);
        if is_kept {
            world.join(&member("b"));
        } else {
            world.keep(false);
        }
        assert_ne!(world.synced(token).error, ErrorCode::None);
        world.pass(SESSION_MS - 1);
        assert_eq!(world.heartbeat(who(&joined)), Err(ErrorCode::RebalanceInProgress));
    }
}

#[test]
fn no_group_is_removed_for_a_request_that_can_never_fit() {
    let mut world = World::new();
    let joined = world.stable(&["a"]);
    world.leave(&joined[0].member_id, None).unwrap();
    let huge = vec![("range".to_owned(), Bytes::from(vec![0; BOUNDS.bytes_max]))];
    let token = world.join_group("other", &Join { protocols: huge, ..member("b") });
    assert_eq!(world.joined(token).error, ErrorCode::GroupMaxSizeReached);
    assert_eq!(world.state(), Some(State::Empty));
    assert_eq!(world.coordinator.forgotten_since(), 0);
}

#[test]
fn an_empty_group_is_removed_to_make_room_and_its_age_is_recorded() {
    let mut world = World::new();
    for group in ["x", "y"] {
        world.join_group(group, &member("a"));
    }
    let joined = world.stable(&["a"]);
    world.is_slow = true;
    world.leave(&joined[0].member_id, None).unwrap();
    let left_at = world.now;
    world.pass(5);
    let token = world.join_group("z", &member("a"));
    assert_eq!(world.taken(token), None, "it waits for other members");
    assert_eq!((world.state(), world.coordinator.forgotten_since()), (None, left_at));
}

/// A small request can cause the host to write a whole generation.
#[test]
fn the_size_of_a_generation_is_limited() {
    let rules = Rules { members_max: 1_000, ..RULES };
    let mut group = Group::new(0);
    let mut due = Due::new();
    let of = |name: &str, bytes: usize| Join {
        protocols: vec![("range".to_owned(), Bytes::from(vec![0; bytes]))],
        ..member(name)
    };
    for index in 0..10 {
        group.join(0, &rules, &of(&index.to_string(), 1 << 20), index, &mut due);
    }
    let refused: Vec<Token> = due.drain(..).map(|(token, _)| token).collect();
    assert_eq!(refused, (3..10).collect::<Vec<_>>());
    // The first generation waits a second time because members joined during the delay.
    (1..=2).for_each(|times| group.tick(times * rules.initial_delay_ms, &rules, &mut due));
    assert_eq!(group.state(), State::CompletingRebalance);
    let leader = MemberIdentity { member_id: "0-id", instance: None, generation: 1 };
    for (bytes, expected) in [(2 << 20, Some(ErrorCode::GroupMaxSizeReached)), (1 << 19, None)] {
        due.clear();
        let sync =
            Sync { assignments: vec![("0-id".to_owned(), Bytes::from(vec![0; bytes]))], ..Sync::default() };
        group.sync(7_000, leader, sync, 77, &mut due);
        let response = due.first().map(|(_, response)| match response {
            Response::Sync(synced) => synced.error,
            Response::Join(joined) => joined.error,
        });
        assert_eq!(response, expected);
    }
}

#[test]
fn the_memory_of_each_protocol_is_counted() {
    let protocols = (0..100).map(|index| (index.to_string(), Bytes::new())).collect();
    let join = Join { protocols, ..member("a") };
    assert!(join.bytes() > 100 * 100);
    let mut group = Group::new(0);
    group.join(0, &RULES, &join, 1, &mut Due::new());
    assert!(group.bytes() > join.bytes());
}
