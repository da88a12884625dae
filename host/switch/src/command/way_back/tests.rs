use std::collections::BTreeSet;

use super::{Extent, Way};
use crate::command::movement::Situation;
use crate::records::accesses::{Access, Observation, Operation};
use crate::records::moving_set::Location;
use crate::records::moving_set::MovingSet;
use crate::records::placement::{Division, MovedSet, Placement, Return};
use crate::records::route::Arrival;
use crate::records::usage::Resource;

fn set(names: &str) -> BTreeSet<String> {
    names.split_whitespace().map(str::to_owned).collect()
}

fn wave(era: u16, [applications, topics, groups, ids]: [&str; 4]) -> MovedSet {
    let arrival =
        Arrival { source: "old".to_owned(), addresses: set(""), handover: String::new(), is_forced: false };
    MovedSet {
        applications: set(applications),
        topics: set(topics),
        groups: set(groups),
        transactional_ids: set(ids),
        ..MovedSet::new(era, arrival)
    }
}

/// Returns a migration in which `shop`, then `lake`, and then `bank` with `clerk` have moved, but not `mail`.
fn between_waves() -> Situation {
    let accesses = [
        ("shop", Operation::Write, "orders"),
        ("lake", Operation::Read, "orders"),
        ("lake", Operation::Group, "archive"),
        ("mail", Operation::Read, "orders"),
        ("mail", Operation::Write, "sent"),
        ("clerk", Operation::Write, "payments"),
        ("bank", Operation::Write, "payments"),
        ("bank", Operation::TransactedWrite, "payments"),
        ("bank", Operation::Transaction, "bank-1"),
    ];
    let accesses = accesses.map(|(application, operation, name)| Access {
        application: application.to_owned(),
        operation,
        name: name.to_owned(),
    });
    let ahead = vec![
        wave(1, ["shop", "orders", "", ""]),
        wave(2, ["lake", "", "archive", ""]),
        wave(3, ["bank clerk", "payments", "a,b", "bank-1"]),
    ];
    Situation {
        placement: Placement { ahead, division: Some(Division::default()), ..Placement::default() },
        observation: Observation { accesses: accesses.into(), ..Observation::default() },
        existing: set("orders payments sent"),
        used: set(""),
    }
}

fn options(situation: &Situation, application: &str, extent: Extent, location: Location) -> Option<String> {
    let Way { is_back, wave } = situation.way_back(application, &[extent], location)?;
    Some(format!("{} {}", if is_back { "back" } else { "forward" }, wave.join(" ")))
}

fn topic(name: &str) -> Extent {
    Extent::Name(Resource::Topic, name.to_owned())
}

fn group(name: &str) -> Extent {
    Extent::Name(Resource::Group, name.to_owned())
}

#[test]
fn between_waves_only_what_fails_returns() {
    for (application, extent, expected) in [
        ("shop", topic("orders"), "back application:shop"),
        ("lake", group("archive"), "back application:lake"),
        ("lake", Extent::Used, "back application:lake topic:orders"),
        ("mail", topic("orders"), "back application:mail topic:orders"),
        ("(all others)", topic("orders"), "back topic:orders"),
        ("bank", Extent::Name(Resource::TransactionalId, "bank-1".to_owned()), "back application:bank"),
        // The transactions of another application write to this topic.
        ("clerk", topic("payments"), "back 3"),
        ("mail", group("a,b"), "back 3"),
        ("bank", Extent::Everything, "back 1"),
    ] {
        assert_eq!(options(&between_waves(), application, extent, Location::Away).as_deref(), Some(expected));
    }
}

#[test]
fn after_the_last_wave_the_waves_return_by_number() {
    let mut situation = between_waves();
    situation.placement.division = None;
    for (application, extent, expected) in [
        ("lake", group("archive"), "back 2"),
        ("lake", Extent::Used, "back 1"),
        ("mail", topic("sent"), "back 4"),
    ] {
        assert_eq!(options(&situation, application, extent, Location::Home).as_deref(), Some(expected));
    }
}

#[test]
fn what_fails_after_its_return_moves_again() {
    let mut situation = between_waves();
    let returned = Return {
        era: 4,
        from: "new".to_owned(),
        moving_set: MovingSet::default(),
        topics: set(""),
        number: 2,
    };
    situation.placement = situation.placement.with_return(wave(4, ["lake", "", "archive", ""]));
    situation.placement.last_return = Some(returned);
    let moved = |extent| options(&situation, "lake", extent, Location::Home);
    assert_eq!(moved(group("archive")).as_deref(), Some("forward application:lake"));
    assert_eq!(moved(Extent::Everything).as_deref(), Some("forward "));
    assert_eq!(options(&Situation::default(), "lake", group("archive"), Location::Home), None);
}
