#![expect(clippy::unwrap_used, reason = "tests")]

use super::*;
use crate::accesses::Observation;
use crate::placement::Division;
use crate::route::Arrival;
use crate::waves::tests::observed;

const PIPELINE: &str =
    "shop>orders bill<orders bill>bills bill@b mail<bills mail@m lake<orders lake<bills lake@l";

fn set(names: &str) -> BTreeSet<String> {
    names.split_whitespace().map(str::to_owned).collect()
}

fn situation(placement: &Placement, accesses: &str) -> Situation {
    let (existing, away) = (set("bills idle orders"), placement.division.clone().unwrap_or_default().away);
    let division = Division { home: &existing - &away, away, ..Division::default() };
    let accesses = observed(accesses).accesses;
    Situation { placement: placement.clone(), division, accesses, existing, used: set("bills orders") }
}

fn advance(situation: &Situation, choice: Option<Choice>) -> anyhow::Result<Option<Movement>> {
    let observation = Observation { accesses: situation.accesses.clone(), ..Observation::default() };
    let order = Waves::after(
        situation.placement.away(),
        &situation.division.away,
        &observation,
        &situation.existing,
        &BTreeSet::new(),
    );
    situation.advance(choice.as_ref(), &order)
}

fn cohort(situation: &Situation, movement: &Movement) -> Cohort {
    let (source, addresses, handover, is_forced) = Default::default();
    let Party::Only(applications) = movement.party.clone() else { unreachable!() };
    Cohort {
        era: u16::try_from(situation.placement.cohorts().count()).unwrap() + 1,
        arrival: Arrival { source, addresses, handover, is_forced },
        applications,
        topics: movement.topics.clone(),
        groups: BTreeSet::new(),
    }
}

/// Moves the first two waves of the pipeline.
fn two_waves_ahead() -> Placement {
    (1..=2).fold(Placement::default(), |placement, number| {
        let situation = situation(&placement, PIPELINE);
        let movement = advance(&situation, Some(Choice::Number(number))).unwrap().unwrap();
        assert_eq!((situation.demands(&movement).problem, movement.is_in(&placement)), (None, false));
        let next = placement.with_wave(cohort(&situation, &movement), situation.division);
        assert!(movement.is_in(&next));
        next
    })
}

fn by_name(applications: &str, topics: &str) -> Option<Choice> {
    Some(Choice::Named { applications: set(applications), topics: set(topics) })
}

#[test]
fn a_wave_takes_the_topics_that_it_writes_and_needs_copies_of_those_that_it_reads() {
    let situation = situation(&Placement::default(), PIPELINE);
    let movement = advance(&situation, by_name("bill lake mail", "idle")).unwrap().unwrap();
    let Demands { topics, copies, problem, .. } = situation.demands(&movement);
    assert_eq!((topics, copies, problem), (set("bills idle"), set("orders"), None));
    assert!(advance(&situation, by_name("", "typo")).unwrap_err().to_string().contains("typo"));
    assert!(advance(&situation, Some(Choice::Number(4))).unwrap_err().to_string().contains("last one is 3"));
    let too_early = advance(&situation, Some(Choice::Number(3))).unwrap_err().to_string();
    assert!(too_early.contains("before wave 3: lake, mail, bill;"), "{too_early}");
}

#[test]
fn an_unsafe_order_names_all_applications_that_must_go_first() {
    for (accesses, chosen, expected) in [
        (PIPELINE, by_name("shop", ""), "wave: bill, lake, mail; bill reads the topic orders"),
        (PIPELINE, Some(Choice::Number(2)), "wave: lake, mail; lake reads the topic bills"),
        (PIPELINE, by_name("", "bills"), "wave: bill, lake, mail;"),
        ("a>bills b>bills", by_name("a", ""), "wave: b; b writes to the topic bills"),
        ("a@g b@g", by_name("a", ""), "wave: b; b uses the group g"),
        ("a#t b#t", by_name("b", ""), "wave: a; a uses the transactional id t"),
    ] {
        let situation = situation(&Placement::default(), accesses);
        let problem = situation.demands(&advance(&situation, chosen).unwrap().unwrap()).problem.unwrap();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn a_repeated_command_moves_no_further_wave() {
    let situation = situation(&two_waves_ahead(), PIPELINE);
    for (choice, number) in
        [(Some(Choice::Number(1)), 1), (by_name("bill", ""), 2), (by_name("", "bills"), 2)]
    {
        let movement = advance(&situation, choice).unwrap().unwrap();
        assert_eq!((movement.is_done, movement.number), (true, number));
    }
    for choice in [None, Some(Choice::Number(3))] {
        let movement = advance(&situation, choice).unwrap().unwrap();
        assert!(movement.is_last() && movement.party.has("unseen") && !movement.party.has("bill"));
        assert_eq!(movement.topics, set("idle orders"));
    }
}

#[test]
fn the_latest_wave_returns_once() {
    let ahead = situation(&two_waves_ahead(), PIPELINE);
    let movement = ahead.retreat(None, false).unwrap().unwrap();
    let Demands { topics, copies, problem, .. } = ahead.demands(&movement);
    assert_eq!(
        (&movement.party, topics, copies, problem),
        (&Party::Only(set("bill")), set("bills"), set("bills"), None)
    );
    assert!(ahead.retreat(by_name("lake mail", "").as_ref(), true).is_err());
    let placement =
        ahead.placement.with_return(1, &movement.party, cohort(&ahead, &movement), ahead.division.clone());
    assert!(movement.is_in(&placement) && !placement.has_topic_away("bills"));
    let returned = situation(&placement, PIPELINE);
    for (choice, is_complete, expected) in [
        (None, false, (2, true)),
        (Some(Choice::Number(2)), true, (2, true)),
        (by_name("bill", ""), true, (2, true)),
        (None, true, (1, false)),
    ] {
        let next = returned.retreat(choice.as_ref(), is_complete).unwrap().unwrap();
        assert_eq!((next.number, next.is_done), expected);
    }
    for choice in [Some(Choice::Number(3)), by_name("typo", ""), by_name("", "orders")] {
        assert!(returned.retreat(choice.as_ref(), true).is_err(), "{choice:?}");
    }
    // An interrupted command may not have made them copies again.
    assert_eq!(returned.demands(&returned.retreat(None, false).unwrap().unwrap()).copies, set("bills"));
    let needed =
        |next: anyhow::Result<Option<Movement>>| returned.needed_from_last_return(&next.unwrap().unwrap());
    assert_eq!(needed(advance(&returned, by_name("other", ""))), set("bills"));
    for next in [
        returned.retreat(None, false),
        returned.retreat(Some(&Choice::Number(1)), false),
        advance(&returned, by_name("bill", "")),
        advance(&returned, None),
    ] {
        assert_eq!(needed(next), set(""));
    }
}

#[test]
fn the_first_wave_returns_with_the_topics_whose_writers_are_forgotten() {
    let mut situation = situation(&two_waves_ahead(), PIPELINE);
    situation.division.away.extend(situation.division.home.take("idle"));
    let topics = |number| situation.retreat(Some(&Choice::Number(number)), true).unwrap().unwrap().topics;
    assert_eq!([1, 2].map(topics), [set("bills idle"), set("bills")]);
}

#[test]
fn waves_that_have_grown_together_return_together() {
    for further in ["mail>bills", "bill@m"] {
        let situation = situation(&two_waves_ahead(), &format!("{PIPELINE} {further}"));
        let problem = |choice: Option<Choice>| {
            situation.demands(&situation.retreat(choice.as_ref(), true).unwrap().unwrap()).problem
        };
        assert!(problem(None).unwrap().ends_with("--wave 1"));
        assert_eq!(problem(Some(Choice::Number(1))), None);
    }
}

#[test]
fn a_topic_that_has_followed_its_writer_stays_with_it() {
    let accesses = format!("{PIPELINE} lake>idle");
    let before = situation(&two_waves_ahead(), PIPELINE);
    let follower = advance(&before, by_name("", "idle")).unwrap().unwrap();
    let ahead = situation(
        &before.placement.with_wave(cohort(&before, &follower), before.division.clone()),
        &accesses,
    );
    let Demands { topics, problem, .. } =
        ahead.demands(&ahead.retreat(Some(&Choice::Number(2)), true).unwrap().unwrap());
    assert_eq!((topics, problem), (set("bills"), None));
}

#[test]
fn the_rest_returns_without_the_earlier_waves() {
    let situation = situation(&two_waves_ahead().with_rest(), PIPELINE);
    let movement = situation.retreat(None, true).unwrap().unwrap();
    assert_eq!(
        (&movement.party, &movement.topics),
        (&Party::AllBut(set("bill lake mail")), &set("idle orders"))
    );
    assert_eq!(situation.demands(&movement).copies, set("orders"));
    assert!(situation.retreat(Some(&Choice::Number(1)), true).unwrap().is_none());
}
