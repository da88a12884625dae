//! Output for people: a line for each change, a periodic summary, and a table at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::time::Instant;

use verbatim_mirror::inventory::{self, Inventory, Item, Kind};
use verbatim_mirror::metrics::{Meter, Totals};
use verbatim_mirror::mirror::state::{Event, GroupStatus, PartitionStatus, Snapshot, TopicNote};

use super::super::output::table;
use super::super::terminal::{self, Lines as Shown};
use super::super::text::shortened;
use super::View;
use super::filter::StateFilter;
use crate::mirror::figures;
use crate::text::counted;

/// The minimum width of a shortened name.
const NAME_MIN: usize = 16;

/// Writes lines to stdout.
#[derive(Debug)]
pub(super) struct Lines {
    filter: StateFilter,
    meter: Meter,
}

impl Lines {
    pub(super) fn new() -> Self {
        Self { filter: StateFilter::default(), meter: Meter::new(Instant::now()) }
    }
}

impl View for Lines {
    fn event(&mut self, event: &Event) -> anyhow::Result<()> {
        describe(&mut self.filter, event).map_or(Ok(()), print)
    }

    fn update(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()> {
        let mut totals = Totals::of(&snapshot.partitions);
        self.meter.measure(&mut totals, Instant::now());
        print(iter::once(summary(&totals)).chain(open_items(inventory)).collect::<Vec<_>>().join("; "))
    }

    fn end(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()> {
        print(report(snapshot, inventory, None))
    }
}

/// Writes lines to stdout.
pub(super) fn print(lines: impl Into<Shown>) -> anyhow::Result<()> {
    Ok(terminal::show(&lines.into())?)
}

/// Formats an event if it is worth reporting.
pub(super) fn describe(filter: &mut StateFilter, event: &Event) -> Option<String> {
    match event {
        Event::State(status) => filter.is_notable(status).then(|| state(status)),
        Event::Problem(problem) => Some(problem.to_string()),
        Event::Solved(problem) => Some(problem.solved()),
        Event::Note(about) | Event::Topic(about) => Some(note(about)),
    }
}

/// Formats the state of a partition. The reason is omitted because it is reported once for all affected partitions.
pub(super) fn state(status: &PartitionStatus) -> String {
    let renamed = (status.target_topic != status.topic).then(|| format!(" (copy {})", status.target_topic));
    format!(
        "{}-{}{} is {} at {}, source {}..{}",
        status.topic,
        status.partition,
        renamed.unwrap_or_default(),
        status.state_name(),
        end(status),
        status.source_start,
        offset(status.source_end)
    )
}

/// Formats a note, which may apply to one topic or to all.
fn note(note: &TopicNote) -> String {
    if note.topic.is_empty() { note.text.clone() } else { format!("{}: {}", note.topic, note.text) }
}

/// Formats the totals on one line.
pub(super) fn summary(totals: &Totals) -> String {
    if totals.partitions == 0 {
        return "no partitions yet".to_owned();
    }
    let time = figures::time(totals).map(|time| format!(", {time}")).unwrap_or_default();
    let advice = figures::advice(totals).map(|advice| format!("; {advice}")).unwrap_or_default();
    format!(
        "{}: {}; {}, {}{time}; {}; {}{advice}",
        counted(totals.partitions, "partition"),
        figures::states(totals),
        figures::percent(totals),
        figures::amount(totals),
        figures::lag(totals),
        figures::rates(totals)
    )
}

/// Formats the totals on several lines for a terminal, together with the groups.
pub(super) fn progress(totals: &Totals, groups: &[GroupStatus], inventory: &Inventory) -> Vec<String> {
    if totals.partitions == 0 {
        return vec![summary(totals)];
    }
    let time = figures::time(totals).map(|time| format!(", {time}")).unwrap_or_default();
    let amount = format!("{}  {}{time}", figures::percent(totals), figures::amount(totals));
    let states = format!("{}: {}", counted(totals.partitions, "partition"), figures::states(totals));
    let mut lines =
        vec![String::new(), format!("{amount}, {}", figures::rates(totals)), states, figures::lag(totals)];
    lines.extend(figures::advice(totals));
    if !groups.is_empty() {
        let ids: BTreeSet<&str> = groups.iter().map(|status| status.group.as_str()).collect();
        let ids = counted(u64::try_from(ids.len()).unwrap_or(u64::MAX), "group");
        let moved = inventory.items.iter().filter(|item| item.state == inventory::State::Moved);
        let moved: BTreeSet<&str> = moved.map(|item| item.name.as_str()).collect();
        let followed = groups.iter().filter(|status| !moved.contains(status.group.as_str()));
        let carried = followed.clone().filter(|status| status.reason.is_none()).count();
        let moved = if moved.is_empty() { String::new() } else { format!(", {} moved", moved.len()) };
        lines.push(format!("{ids}{moved}: {carried} of {} committed offsets copied", followed.count()));
    }
    lines.extend(open_items(inventory));
    lines
}

/// Counts the missing items other than partitions, if there are any.
fn open_items(inventory: &Inventory) -> Option<String> {
    Some(counts(inventory.missing().filter(|item| item.kind != Kind::Partition)))
        .filter(|text| !text.is_empty())
}

/// Counts items by kind and state, as in `topics: 2 copied, 1 excluded; groups: 1 moved`.
pub(crate) fn counts<'a>(items: impl Iterator<Item = &'a Item>) -> String {
    let mut kinds: BTreeMap<Kind, BTreeMap<inventory::State, u64>> = BTreeMap::new();
    // Each topic has one item for all its settings that are equal.
    for item in items
        .filter(|item| item.kind != Kind::Setting || item.name != inventory::ALL || !item.state.is_success())
    {
        let count = kinds.entry(item.kind).or_default().entry(item.state).or_default();
        *count = count.saturating_add(1);
    }
    let kind = |(kind, states): (Kind, BTreeMap<inventory::State, u64>)| {
        let states: Vec<String> = states.iter().map(|(state, count)| format!("{count} {state}")).collect();
        format!("{}s: {}", if kind == Kind::Acl { "ACL" } else { kind.name() }, states.join(", "))
    };
    kinds.into_iter().map(kind).collect::<Vec<_>>().join("; ")
}

/// Returns the final report: a table, followed by problems, notes, groups and the totals. With a terminal width, the table omits
/// columns that do not fit.
pub(super) fn report(snapshot: &Snapshot, inventory: &Inventory, columns: Option<usize>) -> Vec<String> {
    let heading = [
        "TOPIC",
        "PARTITION",
        "STATE",
        "SOURCE START",
        "SOURCE END",
        "END",
        "LAG",
        "BATCHES",
        "RECORDS",
        "BYTES",
    ];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    rows.extend(snapshot.partitions.iter().map(row));
    let renamed = |status: &PartitionStatus| status.target_topic != status.topic;
    if snapshot.partitions.iter().any(renamed) {
        let copies = snapshot.partitions.iter().map(|status| status.target_topic.as_str());
        for (row, copy) in rows.iter_mut().zip(iter::once("COPY").chain(copies)) {
            row.insert(1, copy.to_owned());
        }
    }
    let mut parts = match columns {
        _ if snapshot.partitions.is_empty() => Vec::new(),
        Some(columns) => fitted(rows, columns),
        None => table(&rows),
    };
    parts.extend(snapshot.problems().iter().map(ToString::to_string));
    for status in &snapshot.partitions {
        parts.extend(status.skipped.iter().map(|gap| {
            let from = gap.from;
            let to = gap.to.saturating_sub(1);
            format!("{}-{} skipped offsets {from}..={to}: {}", status.topic, status.partition, gap.reason)
        }));
    }
    parts.extend(snapshot.notes.iter().map(note));
    let why = |group: &GroupStatus| group.reason.clone().unwrap_or_default();
    parts.extend(groups(&snapshot.groups, "REASON", why));
    parts.extend((!inventory.items.is_empty()).then(|| counts(inventory.items.iter())));
    parts
}

/// Formats a table of at most this width, if possible: omits less important columns first, then shortens names.
fn fitted(mut rows: Vec<Vec<String>>, columns: usize) -> Vec<String> {
    const DISPENSABLE: [&str; 5] = ["BATCHES", "SOURCE START", "RECORDS", "SOURCE END", "BYTES"];
    let excess = |rows: &[Vec<String>]| {
        let widths = table(rows).into_iter().map(|line| terminal::width(&line));
        widths.max().unwrap_or(0).saturating_sub(columns)
    };
    for name in DISPENSABLE {
        let place = rows.first().and_then(|heading| heading.iter().position(|one| one == name));
        if let Some(place) = place.filter(|_| excess(&rows) > 0) {
            rows.iter_mut().for_each(|row| drop(row.remove(place)));
        }
    }
    let too_long = excess(&rows);
    let names = rows.iter().filter_map(|row| row.first()).map(|name| terminal::width(name));
    let room = names.max().unwrap_or(0).saturating_sub(too_long).max(NAME_MIN);
    for name in rows.iter_mut().filter_map(|row| row.first_mut()) {
        *name = shortened(name, room);
    }
    table(&rows)
}

/// Formats a table of committed offsets, if there are any. The caller defines the last column.
pub(super) fn groups(
    groups: &[GroupStatus],
    last_heading: &str,
    last: impl Fn(&GroupStatus) -> String,
) -> Vec<String> {
    if groups.is_empty() {
        return Vec::new();
    }
    let heading = ["GROUP", "TOPIC", "PARTITION", "SOURCE OFFSET", "OFFSET", last_heading];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    rows.extend(groups.iter().map(|group| group_row(group, last(group))));
    table(&rows)
}

fn row(status: &PartitionStatus) -> Vec<String> {
    vec![
        status.topic.clone(),
        status.partition.to_string(),
        status.state_name().to_owned(),
        status.source_start.to_string(),
        offset(status.source_end),
        end(status),
        offset(status.lag_records),
        status.batches.to_string(),
        status.records.to_string(),
        status.bytes.to_string(),
    ]
}

fn group_row(group: &GroupStatus, last: String) -> Vec<String> {
    vec![
        group.group.clone(),
        group.topic.clone(),
        group.partition.to_string(),
        committed(group.source_offset),
        committed(group.offset),
        last,
    ]
}

/// Formats the end of a copy, which is unknown if its partition has stopped before it was compared with its source.
fn end(status: &PartitionStatus) -> String {
    offset(if status.state.is_stopped() && status.source_end < 0 && status.end == 0 {
        -1
    } else {
        status.end
    })
}

fn committed(offset: i64) -> String {
    if offset < 0 { "none".to_owned() } else { offset.to_string() }
}

fn offset(offset: i64) -> String {
    if offset < 0 { "?".to_owned() } else { offset.to_string() }
}

#[cfg(test)]
mod tests {
    use verbatim_mirror::mirror::state::{Problem, Skipped, State};

    use super::super::figures::tests::status;
    use super::*;

    fn diverged() -> PartitionStatus {
        PartitionStatus {
            reason: Some("offset 90 has other bytes".to_owned()),
            remedy: Some("delete the copy".to_owned()),
            source_end: -1,
            skipped: vec![Skipped { from: 5, to: 10, reason: "deleted at the source".to_owned() }],
            ..status("orders", 1, State::Diverged)
        }
    }

    fn silent() -> Problem {
        Problem {
            state: State::SourceUnreachable,
            reason: "a:1 has not answered".to_owned(),
            remedy: Some("start it".to_owned()),
            partitions: 9,
            first: ["a-0", "a-1", "a-2"].map(str::to_owned).into(),
            seconds: 34,
        }
    }

    #[test]
    fn a_change_is_a_line_with_reason_and_remedy() {
        let mut filter = StateFilter::default();
        let events = [
            (Event::State(status("a", 0, State::Aligning)), None),
            (Event::State(status("a", 0, State::CaughtUp)), Some("a-0 is caught-up at 90, source 10..100")),
            (
                Event::Problem(Problem { partitions: 1, first: vec!["orders-1".to_owned()], ..silent() }),
                Some("orders-1 is source-unreachable: a:1 has not answered; remedy: start it"),
            ),
            (
                Event::Problem(silent()),
                Some(
                    "9 partitions (a-0, a-1, a-2 and 6 more) are source-unreachable: a:1 has not answered; remedy: start it",
                ),
            ),
            (
                Event::Solved(silent()),
                Some("9 partitions (a-0, a-1, a-2 and 6 more) are copied again, after 34 s"),
            ),
            (
                Event::Topic(TopicNote {
                    topic: "a".to_owned(),
                    text: "created".to_owned(),
                    is_failure: false,
                }),
                Some("a: created"),
            ),
            (
                Event::Note(TopicNote {
                    topic: String::new(),
                    text: "no topic matches".to_owned(),
                    is_failure: false,
                }),
                Some("no topic matches"),
            ),
        ];
        for (event, line) in events {
            assert_eq!(describe(&mut filter, &event).as_deref(), line);
        }
    }

    #[test]
    fn a_summary_contains_states_lag_and_rates() {
        assert_eq!(summary(&Totals::default()), "no partitions yet");
        let totals = Totals::of(&[status("a", 0, State::CaughtUp), diverged()]);
        assert_eq!(
            summary(&totals),
            "2 partitions: 1 caught-up, 1 diverged; 75%, 6.00 MB of ~8.00 MB; lag 20 records, 40 ms; 0 records/s, 0 B/s"
        );
    }

    #[test]
    fn the_report_has_a_row_for_each_partition_and_lists_skipped_offsets() {
        let group = GroupStatus {
            group: "g".to_owned(),
            topic: "a".to_owned(),
            target_topic: "a".to_owned(),
            partition: 0,
            source_offset: 7,
            offset: -1,
            reason: Some("it is live here".to_owned()),
        };
        let snapshot = Snapshot {
            partitions: vec![status("a", 0, State::CaughtUp), diverged()],
            notes: vec![TopicNote {
                topic: "a".to_owned(),
                text: "min.insync.replicas stays".to_owned(),
                is_failure: false,
            }],
            groups: vec![group],
            brokers: Vec::new(),
        };
        let expected = "\
TOPIC   PARTITION  STATE      SOURCE START  SOURCE END  END  LAG  BATCHES  RECORDS  BYTES
a       0          caught-up  10            100         90   10   8        80       1500000
orders  1          diverged   10            ?           90   10   8        80       1500000
orders-1 is diverged: offset 90 has other bytes; remedy: delete the copy
orders-1 skipped offsets 5..=9: deleted at the source
a: min.insync.replicas stays
GROUP  TOPIC  PARTITION  SOURCE OFFSET  OFFSET  REASON
g      a      0          7              none    it is live here";
        assert_eq!(report(&snapshot, &Inventory::default(), None).join("\n"), expected);
        let narrow = report(&snapshot, &Inventory::default(), Some(79)).join("\n");
        let expected = "\
TOPIC   PARTITION  STATE      SOURCE END  END  LAG  RECORDS  BYTES
a       0          caught-up  100         90   10   80       1500000
";
        assert!(narrow.starts_with(expected), "{narrow}");
    }
}
