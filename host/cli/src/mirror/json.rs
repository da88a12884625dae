//! Output for programs: one JSON object per line, each with `time_ms` and `event`, which is also its `kind`.
//!
//! The events `state`, `problem`, `solved`, `note` and `topic` are written when they occur. `snapshot`, which is
//! written periodically, and `final` contain the totals, the state of all partitions and groups, and the inventory.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use serde::Serialize;
use verbatim_mirror::inventory::Inventory;
use verbatim_mirror::metrics::{Meter, Totals};
use verbatim_mirror::mirror::state::{Event, Snapshot};

use super::super::output::Output;
use super::View;

/// Writes JSON to stdout.
#[derive(Debug)]
pub(super) struct Json {
    meter: Meter,
}

/// An event with its time.
#[derive(Serialize)]
struct Line<T> {
    time_ms: u64,
    #[serde(flatten)]
    what: T,
}

#[derive(Serialize)]
struct Everything<'a> {
    event: &'static str,
    totals: Totals,
    #[serde(flatten)]
    snapshot: &'a Snapshot,
    /// True if nothing is missing.
    complete: bool,
    inventory: &'a Inventory,
}

impl Json {
    pub(super) fn new() -> Self {
        Self { meter: Meter::new(Instant::now()) }
    }

    fn everything<'a>(
        &mut self,
        event: &'static str,
        snapshot: &'a Snapshot,
        inventory: &'a Inventory,
    ) -> Everything<'a> {
        let mut totals = Totals::of(&snapshot.partitions);
        self.meter.measure(&mut totals, Instant::now());
        Everything { event, totals, snapshot, complete: inventory.is_complete(), inventory }
    }
}

impl View for Json {
    fn event(&mut self, event: &Event) -> anyhow::Result<()> {
        let kind = match event {
            Event::State(_) => "state",
            Event::Problem(_) => "problem",
            Event::Solved(_) => "solved",
            Event::Note(_) => "note",
            Event::Topic(_) => "topic",
        };
        write(kind, event)
    }

    fn update(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()> {
        write("snapshot", self.everything("snapshot", snapshot, inventory))
    }

    fn end(&mut self, snapshot: &Snapshot, inventory: &Inventory) -> anyhow::Result<()> {
        write("final", self.everything("final", snapshot, inventory))
    }
}

fn write(kind: &str, what: impl Serialize) -> anyhow::Result<()> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let time_ms = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    Output::Json.write(kind, &Line { time_ms, what }, String::new)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use serde_json::{Value, json};
    use verbatim_mirror::mirror::state::{State, TopicNote};

    use super::super::figures::tests::status;
    use super::*;

    #[test]
    fn lines_have_the_documented_shape() {
        let line = |what: Value| what;
        let state = Event::State(status("a", 0, State::CaughtUp));
        let written = serde_json::to_value(Line { time_ms: 5, what: &state }).unwrap();
        assert_eq!(
            written,
            line(json!({
                "time_ms": 5, "event": "state", "topic": "a", "target_topic": "a", "partition": 0, "state": "caught-up",
                "reason": null, "remedy": null, "end": 90, "source_start": 10, "source_end": 100,
                "source_epoch": 3, "lag_records": 10, "lag_ms": 40, "batches": 8, "records": 80,
                "bytes": 1_500_000, "copied_bytes": 3_000_000, "remaining_bytes": 1_000_000, "skipped": []
            }))
        );
        let note = Event::Note(TopicNote { topic: "a".to_owned(), text: "b".to_owned(), is_failure: false });
        let written = serde_json::to_value(Line { time_ms: 5, what: &note }).unwrap();
        assert_eq!(written, json!({ "time_ms": 5, "event": "note", "topic": "a", "text": "b" }));
        let snapshot = Snapshot { partitions: vec![status("a", 0, State::CaughtUp)], ..Snapshot::default() };
        let written =
            serde_json::to_value(Json::new().everything("final", &snapshot, &Inventory::default())).unwrap();
        assert_eq!(written.get("event"), Some(&json!("final")));
        assert_eq!(written.pointer("/totals/states/caught-up"), Some(&json!(1)));
        assert_eq!(written.pointer("/partitions/0/end"), Some(&json!(90)));
        assert!(written.get("notes").is_some() && written.get("groups").is_some());
    }
}
