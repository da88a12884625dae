//! Progress on a terminal, with a line for each partition, or for each topic if there are many partitions. If there
//! are too many topics, shows the stopped ones and those with the greatest lag.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use verbatim_mirror::inventory::Inventory;
use verbatim_mirror::metrics::{Meter, Totals, is_healthy};
use verbatim_mirror::mirror::state::{Event, PartitionStatus, Snapshot, State};

use super::super::terminal::{self, Drawing};
use super::super::text::{bar, padded, shortened, wrapped};
use super::filter::StateFilter;
use super::{View, lines};
use crate::mirror::figures;

/// The maximum number of lines for partitions or topics.
const ROWS_MAX: usize = 16;
/// The minimum terminal width for showing a rate on each line.
const RATE_FROM: usize = 99;

/// The widths of the columns for percentages, amounts, rates and states; their longest values fit.
const PERCENT: usize = 4;
const AMOUNT: usize = 19;
const RATE: usize = 9;
const STANDING: usize = 18;
/// The minimum and maximum width of a bar.
const BAR_MIN: usize = 10;
const BAR_MAX: usize = 32;

/// Lines on stdout that are redrawn in place, below permanent ones.
pub(super) struct Bars {
    drawing: Option<Drawing>,
    filter: StateFilter,
    meter: Meter,
    meters: HashMap<String, Meter>,
    began: Instant,
}

/// A line for a partition or a topic.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    name: String,
    totals: Totals,
}

impl Bars {
    pub(super) fn new() -> Self {
        let began = Instant::now();
        Self {
            drawing: Some(Drawing::of_results()),
            filter: StateFilter::default(),
            meter: Meter::new(began),
            meters: HashMap::new(),
            began,
        }
    }

    fn lines(
        &mut self,
        snapshot: &Snapshot,
        inventory: &Inventory,
        (columns, rows): (usize, usize),
    ) -> Vec<String> {
        let now = Instant::now();
        let mut totals = Totals::of(&snapshot.partitions);
        self.meter.measure(&mut totals, now);
        let about_all = lines::progress(&totals, &snapshot.groups, inventory);
        let mut about_all: Vec<String> = about_all.iter().flat_map(|line| wrapped(line, columns)).collect();
        let room = rows.saturating_sub(about_all.len()).min(ROWS_MAX);
        let (mut shown, left_out) = self::rows(&snapshot.partitions, room);
        for row in &mut shown {
            let meter = self.meters.entry(row.name.clone()).or_insert_with(|| Meter::new(self.began));
            meter.measure(&mut row.totals, now);
        }
        if left_out > 0 {
            about_all.insert(0, format!("and {left_out} more topics"));
        }
        let mut drawn = drawn(&shown, columns);
        drawn.append(&mut about_all);
        drawn
    }
}

impl View for Bars {
    fn event(&mut self, event: &Event) -> anyhow::Result<()> {
        match (lines::describe(&mut self.filter, event), &self.drawing) {
            (Some(line), Some(drawing)) => Ok(drawing.show_above(&line.into())?),
            _ => Ok(()),
        }
    }

    fn update(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()> {
        let Some(room) = self.drawing.as_ref().map(Drawing::room) else { return Ok(()) };
        let lines = self.lines(snapshot, inventory, room);
        self.drawing.as_ref().map_or(Ok(()), |drawing| drawing.draw(&lines))?;
        Ok(())
    }

    fn end(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()> {
        let columns = self.drawing.take().map(|drawing| drawing.room().0);
        lines::print(lines::report(snapshot, inventory, columns))
    }
}

/// Returns at most `most` rows, and the number of topics that are omitted.
fn rows(partitions: &[PartitionStatus], most: usize) -> (Vec<Row>, usize) {
    if partitions.len() <= most {
        let name = |status: &PartitionStatus| format!("{}-{}", status.topic, status.partition);
        return (partitions.iter().map(|status| Row::of(name(status), &[status])).collect(), 0);
    }
    let mut topics: BTreeMap<&str, Vec<&PartitionStatus>> = BTreeMap::new();
    for status in partitions {
        topics.entry(&status.topic).or_default().push(status);
    }
    let mut rows: Vec<Row> = topics.iter().map(|(topic, all)| Row::of((*topic).to_owned(), all)).collect();
    if rows.len() <= most {
        return (rows, 0);
    }
    // One line is reserved for the number of omitted topics.
    let most = most.saturating_sub(1);
    let left_out = rows.len().saturating_sub(most);
    // Stopped topics come first, then those with the greatest lag.
    rows.sort_by_key(|row| (row.totals.count(State::is_stopped) == 0, -row.totals.lag_records));
    rows.truncate(most);
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    (rows, left_out)
}

impl Row {
    fn of(name: String, partitions: &[&PartitionStatus]) -> Self {
        Self { name, totals: Totals::of(partitions.iter().copied()) }
    }

    /// Returns the most important information: a problem, otherwise the remaining time, otherwise the state.
    fn standing(&self) -> String {
        let Totals { partitions, states, .. } = &self.totals;
        let worst = states.iter().rfind(|(state, _)| !is_healthy(state.state()));
        let state = match (worst, figures::time(&self.totals)) {
            (Some(worst), _) => Some(worst),
            (None, Some(time)) => return time,
            (None, None) => states.iter().next(),
        };
        match state {
            Some((state, count)) if count < partitions => format!("{count} {}", state.name()),
            Some((state, _)) => state.name().to_owned(),
            None => String::new(),
        }
    }
}

/// Formats rows as aligned lines of at most this width.
fn drawn(rows: &[Row], columns: usize) -> Vec<String> {
    let has_rate = columns >= RATE_FROM;
    let rate = if has_rate { RATE + 2 } else { 0 };
    let fixed = 1 + 1 + PERCENT + 2 + AMOUNT + rate + 2 + STANDING;
    let free = columns.saturating_sub(fixed);
    let longest = rows.iter().map(|row| terminal::width(&terminal::escaped(&row.name))).max().unwrap_or(0);
    let name = longest.min(free.saturating_sub(BAR_MIN));
    let bar_columns = free.saturating_sub(name).min(BAR_MAX);
    let line = |row: &Row| {
        let Row { name: full, totals } = row;
        let rate = match totals.bytes_per_second {
            _ if !has_rate => String::new(),
            0 => " ".repeat(rate),
            bytes => format!("  {:>RATE$}", super::super::text::bytes(bytes) + "/s"),
        };
        let name = padded(&shortened(&terminal::escaped(full), name), name);
        let bar = totals.percent.map_or_else(String::new, |percent| bar(percent, bar_columns));
        let bar = padded(&bar, bar_columns);
        let standing = row.standing();
        let percent = figures::percent(totals);
        let amount = figures::amount(totals);
        format!("{name} {bar} {percent:>PERCENT$}  {amount:>AMOUNT$}{rate}  {standing}")
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::super::figures::tests::status;
    use super::*;

    #[test]
    fn a_few_partitions_have_one_line_each() {
        let all: Vec<_> = (0..16).map(|index| status("a", index, State::Mirroring)).collect();
        let (rows, left_out) = rows(&all, 16);
        assert_eq!((rows.len(), left_out), (16, 0));
        assert!(rows.iter().any(|row| row.name == "a-15"));
    }

    #[test]
    fn the_most_important_topics_are_shown_if_there_are_many() {
        let mut all: Vec<_> =
            (0..40).map(|index| status(&format!("t{:02}", index / 2), index % 2, State::CaughtUp)).collect();
        all.push(status("stopped", 0, State::Diverged));
        all.push(PartitionStatus { lag_records: 1_000_000, ..status("late", 0, State::Mirroring) });
        let (rows, left_out) = rows(&all, 16);
        assert_eq!((rows.len(), left_out), (15, 7));
        for name in ["stopped", "late"] {
            assert!(rows.iter().any(|row| row.name == name), "{name}: {rows:?}");
        }
    }

    #[test]
    fn lines_use_the_available_width() {
        let late = PartitionStatus {
            lag_records: 10,
            ..status("prod.eu-west-1.payments.orders", 12, State::Mirroring)
        };
        let mut rows: Vec<Row> =
            [status("orders", 0, State::CaughtUp), late, status("audit", 0, State::SourceUnreachable)]
                .iter()
                .map(|one| Row::of(format!("{}-{}", one.topic, one.partition), &[one]))
                .collect();
        if let Some(row) = rows.get_mut(1) {
            row.totals.bytes_per_second = 12_345_678;
            row.totals.remaining_seconds = Some(125);
        }
        for columns in [79, 119, 200] {
            let lines = drawn(&rows, columns);
            let widths: Vec<usize> = lines.iter().map(|line| terminal::width(line)).collect();
            assert!(widths.iter().all(|width| *width <= columns), "{lines:#?}");
            assert_eq!(lines.iter().any(|line| line.contains("12.3 MB/s")), columns > 80, "{lines:#?}");
            assert_eq!(lines.iter().any(|line| line.contains('…')), columns < 80, "{lines:#?}");
            assert!(lines.iter().any(|line| line.ends_with("2m 5s left")), "{lines:#?}");
            assert!(lines.iter().any(|line| line.ends_with("source-unreachable")), "{lines:#?}");
        }
    }
}
