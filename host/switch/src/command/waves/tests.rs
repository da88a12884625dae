use super::*;
use crate::records::route::Arrival;

/// Reads accesses such as `shop>orders` (writes), `bill<orders` (reads), `bill@billing` (group), `bill!sums` (writes in transactions)
/// and `bill#b-1` (transactional id).
pub(crate) fn observed(text: &str) -> Observation {
    let signs = [
        ('<', Operation::Read),
        ('>', Operation::Write),
        ('@', Operation::Group),
        ('#', Operation::Transaction),
        ('!', Operation::TransactedWrite),
    ];
    let accesses = text.split_whitespace().filter_map(|word| {
        signs.iter().find_map(|&(sign, operation)| {
            let (application, name) = word.split_once(sign)?;
            Some(Access { application: application.to_owned(), operation, name: name.to_owned() })
        })
    });
    Observation { accesses: accesses.collect(), ..Observation::default() }
}

fn waves(text: &str) -> Vec<Wave> {
    Waves::new(&observed(text), &BTreeSet::new(), &BTreeSet::new()).waves
}

fn outline(waves: &[Wave]) -> Vec<String> {
    let line = |wave: &Wave| {
        let applications = Vec::from_iter(wave.applications.iter().map(|one| one.name.as_str()));
        let [topics, groups] = [&wave.topics, &wave.groups].map(|all| Vec::from_iter(all.clone()).join(" "));
        format!("{} / {topics} / {groups}", applications.join(" "))
    };
    waves.iter().map(line).collect()
}

#[test]
fn readers_move_before_their_writers() {
    let seen = observed("shop>orders bill<orders bill@b bill>bills mail<bills lake<orders lake<old lone>log");
    let Waves { waves, .. } = Waves::after(
        &[],
        &BTreeSet::new(),
        &seen,
        &["unused", "log"].map(str::to_owned).into(),
        &BTreeSet::new(),
    );
    assert_eq!(
        outline(&waves),
        ["lake lone mail / log / ", "bill / bills / b", "shop / old orders unused / "]
    );
    assert!(waves.iter().all(|wave| wave.ties.is_empty()));
    let readers = waves.iter().flat_map(|wave| &wave.applications).flat_map(|one| &one.readers);
    assert_eq!(Vec::from_iter(readers), ["mail", "bill", "lake"]);
}

#[test]
fn an_internal_topic_without_records_moves_with_its_group() {
    let topics = ["count-store-changelog", "words"].map(str::to_owned).into();
    let seen = observed("shop>words app<words app@count").with_internal_topics(&topics);
    let Waves { waves, .. } = Waves::new(&seen, &topics, &BTreeSet::new());
    assert_eq!(outline(&waves), ["app / count-store-changelog / count", "shop / words / "]);
}

#[test]
fn a_tool_that_resets_groups_ties_nothing() {
    let seen = observed("a<x a@g a>y b<y b@h ops@g ops@h ops@idle pay#t pay@g").without_resets();
    let Waves { waves, .. } = Waves::new(&seen, &BTreeSet::new(), &BTreeSet::new());
    assert_eq!(outline(&waves), ["b ops /  / h idle", "a pay / x y / g"]);
}

#[test]
fn an_application_whose_group_has_moved_gets_no_wave_of_its_own() {
    let arrival = Arrival {
        source: String::new(),
        addresses: BTreeSet::new(),
        handover: String::new(),
        is_forced: false,
    };
    let moved = MovedSet { groups: ["g".to_owned()].into(), ..MovedSet::new(1, arrival) };
    let seen = observed("shop>orders lake<orders lake@g");
    let Waves { waves, .. } =
        Waves::after(&[moved], &BTreeSet::new(), &seen, &BTreeSet::new(), &BTreeSet::new());
    assert_eq!(outline(&waves), [" /  / g", "lake shop / orders / "]);
}

#[test]
fn each_tie_is_explained() {
    for (text, expected) in [
        ("a>audit b>audit a<audit", "a, b write to or change the topic audit"),
        ("a@g b@g a@h b@h", "a, b share the group g, h"),
        ("a#t b#t", "a, b share the transactional id t"),
        ("a>x b<x b>y a<y a>own a<own", "a, b read in a cycle through x, y"),
        ("rdkafka>x", "all programs with the default client.id count as rdkafka"),
    ] {
        let waves = waves(text);
        assert!(matches!(&waves[..], [wave] if wave.ties == [expected]), "{waves:?}");
    }
}

#[test]
fn a_login_is_a_tie_if_several_programs_use_it() {
    let clients =
        [("a", "shop-1"), ("a", "shop-2"), ("a", "producer-1"), ("b", "mail"), ("b", "consumer-g-1")];
    let clients = clients.map(|(principal, client_id)| Client {
        principal: principal.to_owned(),
        client_id: client_id.to_owned(),
        host: String::new(),
    });
    let Waves { waves, .. } = Waves::new(&observed("a>x b>y"), &BTreeSet::new(), &clients.into());
    let ties = Vec::from_iter(waves.iter().flat_map(|wave| &wave.ties));
    assert_eq!(ties, ["the client ids consumer-g, mail share the login b"]);
}

#[test]
fn every_small_graph_has_the_earliest_safe_order() {
    const WORDS: [&str; 12] =
        ["a<x", "a<y", "a>z", "a@g", "b<z", "b>x", "b>y", "c<x", "c<z", "c>y", "c>z", "c@g"];
    for choice in 0..1_u32 << WORDS.len() {
        let chosen = WORDS.iter().enumerate().filter(|(bit, _)| choice >> bit & 1 == 1);
        let text = Vec::from_iter(chosen.map(|(_, word)| *word)).join(" ");
        let accesses = observed(&text).accesses;
        let waves = waves(&text);
        // Pairs of applications of which the first must not move after the second.
        let mut pairs = BTreeSet::new();
        for (one, other) in accesses.iter().flat_map(|one| accesses.iter().map(move |other| (one, other))) {
            if one.name == other.name && other.operation != Operation::Read {
                pairs.insert((one.application.as_str(), other.application.as_str()));
            }
        }
        let through = pairs.iter().flat_map(|one| pairs.iter().map(move |other| (one, other)));
        let through = Vec::from_iter(
            through.filter(|(one, other)| one.1 == other.0).map(|(one, other)| (one.0, other.1)),
        );
        pairs.extend(through);
        let number =
            |name: &str| waves.iter().position(|wave| wave.applications.iter().any(|one| one.name == name));
        for name in accesses.iter().map(|access| access.application.as_str()) {
            let earlier =
                pairs.iter().filter(|(first, second)| *second == name && !pairs.contains(&(name, *first)));
            let expected =
                earlier.map(|(first, _)| number(first).map_or(usize::MAX, |found| found + 1)).max();
            assert_eq!(number(name), Some(expected.unwrap_or(0)), "{name} in {text}");
        }
        assert!(pairs.iter().all(|(first, second)| number(first) <= number(second)), "{text}");
    }
}

#[test]
fn a_long_chain_needs_no_deep_stack() {
    let text = String::from_iter((0..20_000).map(|link| format!("a{link}<t{link} a{link}>t{} ", link + 1)));
    assert_eq!(waves(&text).len(), 20_000);
}
