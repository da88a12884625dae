//! After a restart of the host, members continue and have received nothing that the restart could revert.

use super::*;

#[test]
fn members_continue_in_their_generation_with_a_full_session() {
    let mut world = World::new();
    let joined = world.stable(&["a", "b"]);
    world.pass(SESSION_MS - 1);
    world.restart();
    assert_eq!(world.state(), Some(State::Stable));
    world.pass(SESSION_MS - 1);
    for one in &joined {
        assert_eq!(world.commit(who(one)), Ok(()));
        assert_eq!(world.heartbeat(who(one)), Ok(()));
        let token = world.sync(who(one), &[]);
        assert_eq!(world.synced(token).assignment, "part");
    }
    let stale = MemberIdentity { generation: 2, ..who(&joined[0]) };
    assert_eq!(world.commit(stale), Err(ErrorCode::IllegalGeneration));
    // If a follower joins again, as if it had not received its assignment, nothing changes.
    let follows = joined.iter().find(|one| one.leader != one.member_id).unwrap();
    let name = follows.member_id.trim_end_matches("-id");
    let token = world.join(&again(follows, &member(name)));
    assert_eq!(world.joined(token).generation, 1);
    assert_eq!(world.state(), Some(State::Stable));
    // A new member starts the next generation. A member that does not return is removed after its session
    // timeout.
    let token = world.join(&member("c"));
    assert_eq!(world.heartbeat(who(follows)), Err(ErrorCode::RebalanceInProgress));
    let follower = world.join(&again(follows, &member(name)));
    world.pass(SESSION_MS);
    assert_eq!((world.joined(token).generation, world.joined(follower).generation), (2, 2));
}

#[test]
fn assignments_are_durable_before_they_are_sent() {
    let mut world = World::new();
    let tokens = ["a", "b"].map(|name| world.join(&member(name)));
    world.pass(9_000);
    let joined = tokens.map(|token| world.joined(token));
    world.is_slow = true;
    let parts = [("a-id", "one"), ("b-id", "two")];
    let waiting = [world.sync(who(&joined[0]), &parts), world.sync(who(&joined[1]), &parts)];
    assert!(world.due.is_empty(), "{:?}", world.due);
    world.keep(false);
    for token in waiting {
        assert_eq!(world.synced(token).error, ErrorCode::CoordinatorNotAvailable);
    }
    assert_eq!(world.state(), Some(State::PreparingRebalance));
    let tokens = ["a", "b"].map(|name| world.join(&Join { member_id: format!("{name}-id"), ..member(name) }));
    let joined = tokens.map(|token| world.joined(token));
    let waiting = [world.sync(who(&joined[0]), &parts), world.sync(who(&joined[1]), &parts)];
    assert!(world.due.is_empty(), "{:?}", world.due);
    world.keep(true);
    assert_eq!(waiting.map(|token| world.synced(token).assignment), ["one", "two"]);
    world.restart();
    assert_eq!(world.commit(who(&joined[0])), Ok(()));
}

#[test]
fn a_static_member_keeps_its_new_id_after_a_restart() {
    let mut world = World::new();
    let first = world.stable_static();
    world.restart();
    world.is_slow = true;
    let token = world.join(&fixed("s-2"));
    assert_eq!(world.taken(token), None, "the new id is not stored yet");
    world.keep(true);
    let second = world.joined(token);
    assert_eq!((second.error, second.generation), (ErrorCode::None, first.generation));
    world.restart();
    let before = MemberIdentity { instance: Some("one"), ..who(&first) };
    let now = MemberIdentity { instance: Some("one"), ..who(&second) };
    assert_eq!(world.heartbeat(before), Err(ErrorCode::FencedInstanceId));
    assert_eq!(world.heartbeat(now), Ok(()));
    assert_eq!(world.leave("", Some("one")), Ok(()));
    world.keep(true);
    world.restart();
    assert_eq!(world.state(), None, "no members are left");
}

/// A long request for one group does not delay other groups.
#[test]
fn each_group_has_its_own_lock() {
    let mut world = World::new();
    let joined = world.stable(&["a"]).remove(0);
    let coordinator = &world.coordinator;
    coordinator.alone(0, "held", |_| {
        assert_eq!(coordinator.heartbeat(world.now, "g", who(&joined)), Ok(()));
        let mut due = Due::new();
        coordinator.join(world.now, "other", &member("b"), 99, &mut due);
        coordinator.tick(world.now + RULES.initial_delay_ms, &mut due);
        assert!(
            matches!(due.as_slice(), [(99, Response::Join(joined))] if joined.generation == 1),
            "{due:?}"
        );
    });
}

/// Each protocol of a member is counted once, and the group always knows which protocols all members support.
#[test]
fn the_number_of_members_per_protocol_is_correct() {
    let mut world = World::new();
    let wants = |name: &str, protocols: &[&str]| Join {
        protocols: protocols.iter().map(|name| ((*name).to_owned(), Bytes::new())).collect(),
        ..member(name)
    };
    let a = world.join(&wants("a", &["x", "x", "y"]));
    world.join(&wants("b", &["y", "x"]));
    let stranger = world.join(&wants("c", &["z"]));
    assert_eq!(world.joined(stranger).error, ErrorCode::InconsistentGroupProtocol);
    // Member b no longer supports x, so x is not common any more.
    world.join(&Join { member_id: "b-id".to_owned(), ..wants("b", &["y", "z"]) });
    let stranger = world.join(&wants("c", &["x"]));
    assert_eq!(world.joined(stranger).error, ErrorCode::InconsistentGroupProtocol);
    world.pass(9_000);
    let joined = world.joined(a);
    assert_eq!(joined.protocol.as_deref(), Some("y"));
    world.leave("b-id", None).unwrap();
    let token = world.join(&wants("c", &["x"]));
    assert_eq!(world.taken(token), None, "x is common again");
}
