//! The section of the status page about mirrors, both inside a host and of `verbatim mirror`.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use verbatim_monitor::{Listed, Problem, Section};
use verbatim_protocol::names::first_of;

use super::totals::Totals;
use super::{Mirrored, Program};
use crate::inventory::{self, Item, Kind};
use crate::mirror::state::{BrokerStatus, GroupStatus, PartitionStatus, Snapshot, TopicNote};

/// The maximum numbers of listed partitions, offsets, brokers, notes and items for each mirror.
const PARTITIONS_MAX: usize = 50;
const OFFSETS_MAX: usize = 20;
const BROKERS_MAX: usize = 20;
const NOTES_MAX: usize = 10;
const ITEMS_MAX: usize = 20;

#[derive(Serialize)]
struct Mirror<'a> {
    name: &'a str,
    /// The reason for which the mirror is being restarted.
    failure: Option<&'a str>,
    totals: &'a Totals,
    brokers: Listed<&'a BrokerStatus>,
    partitions: Listed<Partition<'a>>,
    groups: Groups<'a>,
    notes: Listed<&'a TopicNote>,
    /// The number of items for each kind and state.
    items: BTreeMap<Kind, BTreeMap<inventory::State, u64>>,
    /// The missing items other than partitions.
    missing: Listed<&'a Item>,
}

#[derive(Serialize)]
struct Partition<'a> {
    topic: &'a str,
    target_topic: &'a str,
    partition: i32,
    state: &'static str,
    end: i64,
    source_end: i64,
    lag_records: i64,
    lag_ms: i64,
}

/// The committed offsets of consumer groups.
#[derive(Serialize)]
struct Groups<'a> {
    groups: usize,
    offsets: usize,
    /// Offsets that are not copied now, each with the reason.
    held_back: Listed<&'a GroupStatus>,
}

/// The remedy for options of a mirror inside a host, and for starting it.
const IN_HOST: &str = "The host runs this mirror: its options are in the host's configuration file, and it starts with the host.";

/// Describes all mirrors.
pub(super) fn section<'a>(
    mirrors: impl Iterator<Item = (&'a String, &'a Mirrored)>,
    place: Program,
) -> Section {
    let mut shown = Vec::new();
    let mut problems = Vec::new();
    for (name, mirror) in mirrors {
        problems.extend(self::problems(name, mirror, place));
        // A structure of strings and numbers can always be converted.
        shown.extend(serde_json::to_value(describe(name, mirror)));
    }
    Section { name: "mirrors", content: shown.into(), problems }
}

fn describe<'a>(name: &'a str, mirror: &'a Mirrored) -> Mirror<'a> {
    let snapshot = &mirror.snapshot;
    let mut partitions: Vec<&PartitionStatus> = snapshot.partitions.iter().collect();
    // Stopped partitions come first, then those with temporary problems, then those that are furthest behind.
    partitions.sort_by_key(|one| {
        let urgency = (one.state.is_stopped(), one.state.is_problem(), one.lag_records);
        std::cmp::Reverse(urgency)
    });
    let held_back = snapshot.groups.iter().filter(|one| one.reason.is_some());
    let groups: BTreeSet<&str> = snapshot.groups.iter().map(|one| one.group.as_str()).collect();
    Mirror {
        name,
        failure: mirror.failure.as_deref(),
        totals: &mirror.totals,
        brokers: Listed::new(&snapshot.brokers, BROKERS_MAX),
        partitions: Listed::new(partitions.into_iter().map(partition), PARTITIONS_MAX),
        groups: Groups {
            groups: groups.len(),
            offsets: snapshot.groups.len(),
            held_back: Listed::new(held_back, OFFSETS_MAX),
        },
        notes: Listed::new(&snapshot.notes, NOTES_MAX),
        items: mirror.inventory.counts(),
        missing: Listed::new(
            mirror.inventory.missing().filter(|item| item.kind != Kind::Partition),
            ITEMS_MAX,
        ),
    }
}

fn partition(one: &PartitionStatus) -> Partition<'_> {
    Partition {
        topic: &one.topic,
        target_topic: &one.target_topic,
        partition: one.partition,
        state: one.state_name(),
        end: one.end,
        source_end: one.source_end,
        lag_records: one.lag_records,
        lag_ms: one.lag_ms,
    }
}

fn problems(name: &str, mirror: &Mirrored, place: Program) -> Vec<Problem> {
    let snapshot = &mirror.snapshot;
    let of_mirror = |subject: &str, problem: String, remedy: &str| Problem {
        subject: format!("mirror {name}{subject}"),
        problem,
        remedy: remedy.to_owned(),
    };
    let failure = mirror.failure.iter().map(|reason| {
        of_mirror("", reason.clone(), "Resolve the cause; the mirror is restarted until it succeeds.")
    });
    let of_partitions = snapshot.problems().into_iter().map(|problem| {
        let named = first_of(&problem.first, problem.partitions);
        let mut remedy = problem.remedy.unwrap_or_else(|| "Follow the reason.".to_owned());
        if problem.state.is_stopped() && place == Program::Host {
            remedy = format!("{remedy} {IN_HOST}");
        }
        of_mirror(&format!(", {named}"), format!("{}: {}", problem.state, problem.reason), &remedy)
    });
    let silent = silent_brokers(snapshot).map(|broker| {
        // Without the time, the page keeps selected text, for example a command.
        let error = broker.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        let side = if broker.cluster == "source" { "source" } else { "target" };
        let problem = format!("the {side} {} does not answer{error}", broker.address);
        of_mirror("", problem, "Make the broker reachable again, or correct the address.")
    });
    let subject =
        |note: &TopicNote| if note.topic.is_empty() { String::new() } else { format!(", {}", note.topic) };
    let is_silent = |text: &str| silent_brokers(snapshot).any(|broker| text.contains(&broker.address));
    let failing = snapshot.notes.iter().filter(|note| note.is_failure && !is_silent(&note.text));
    let failing = failing
        .map(|note| of_mirror(&subject(note), note.text.clone(), "Resolve the cause that the text names."));
    failure.chain(of_partitions).chain(silent).chain(failing).collect()
}

/// Returns the brokers that do not answer, unless the states of partitions already say so.
fn silent_brokers(snapshot: &Snapshot) -> impl Iterator<Item = &BrokerStatus> {
    let is_reported = snapshot.partitions.iter().any(|one| one.state.is_outage());
    snapshot.brokers.iter().filter(move |broker| !broker.reachable && !is_reported)
}

#[cfg(test)]
mod tests {
    use super::super::tests::status;
    use super::*;
    use crate::mirror::state::State;

    #[test]
    fn of_ten_thousand_partitions_those_with_problems_are_listed_first() {
        let state = |index| match index {
            7_000 => State::Diverged,
            8_000 => State::Waiting,
            _ => State::CaughtUp,
        };
        let mut snapshot = Snapshot {
            partitions: (0..10_000).map(|index| status("orders", index, state(index))).collect(),
            ..Snapshot::default()
        };
        snapshot.partitions.last_mut().into_iter().for_each(|last| last.lag_records = 11);
        let mirror = Mirrored::new(snapshot);
        let section = section([(&"eu".to_owned(), &mirror)].into_iter(), Program::Host);
        let first = |index: usize| section.content.pointer(&format!("/0/partitions/first/{index}/partition"));
        assert_eq!(
            [0, 1, 2, 3].map(first),
            [7_000, 8_000, 9_999, 0].map(|index| Some(index.into())).each_ref().map(Option::as_ref)
        );
        assert_eq!(section.content.pointer("/0/partitions/omitted"), Some(&9_950.into()));
        assert_eq!(section.problems.len(), 2);
        assert!(section.content.to_string().len() < 20_000);
    }

    #[test]
    fn a_mirror_without_partitions_reports_silent_brokers_and_failures() {
        let broker = |address: &str, reachable| BrokerStatus {
            cluster: "source",
            address: address.to_owned(),
            reachable,
            silent_ms: 9_000,
            error: Some("no response within 4s".to_owned()),
        };
        let note =
            |text: &str, is_failure| TopicNote { topic: String::new(), text: text.to_owned(), is_failure };
        let snapshot = Snapshot {
            brokers: vec![broker("a:1", false), broker("b:1", true)],
            notes: vec![note("a pattern", false), note("a:1: refused", true), note("not authorized", true)],
            ..Snapshot::default()
        };
        let problems = problems("eu", &Mirrored::new(snapshot), Program::OwnProgram);
        let texts: Vec<&str> = problems.iter().map(|one| one.problem.as_str()).collect();
        assert_eq!(texts, ["the source a:1 does not answer: no response within 4s", "not authorized"]);
    }
}
