//! `verbatim module swap`, `status`, `rollback` and `history`: manage the modules of a running host.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Args;
use serde_json::Value;
use verbatim_modules::SHADOW_TIME_MAX;

use super::super::control::client::{ModulesAddress, print_progress};
use super::super::control::{Bound, Operation};
use super::super::output::{Output, table};
use super::super::serve::ServeOptions;
use super::super::values::{self, Millis};

/// Replace a module of a running host without interruption
#[derive(Debug, Args)]
pub(crate) struct Swap {
    /// Name by which topics select the module
    name: String,
    /// New module: a WebAssembly component, or a bundled module such as bundled:redact
    file: PathBuf,
    /// Also test it with the suite of Kafka's rules; the contract suite is always required
    #[arg(long, value_name = "kafka")]
    suite: Option<String>,
    /// First let the new module judge live requests without effect, and report all verdicts that differ
    ///
    /// The value is a duration of at most 60 minutes, such as 30s or 5m, or a number of requests, for which the
    /// command waits up to 10 minutes. Stopping the command during this period abandons the swap, and so does a
    /// failure of the new module.
    #[arg(long, value_name = "TIME|N")]
    shadow: Option<String>,
    /// Do everything except the swap itself
    #[arg(long)]
    dry_run: bool,
    /// Swap even if the module fails in the shadow run, cannot work on a topic, or does not accept its keys
    ///
    /// Topics with such keys refuse all writes until the keys are deleted or a module that accepts them is in service.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    host: ModulesAddress,
}

/// Show the modules that a running host has in service
#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    host: ModulesAddress,
}

/// Restore the previous module of a running host
#[derive(Debug, Args)]
pub(crate) struct Rollback {
    /// Name by which topics select the module
    name: String,
    /// Restore it even if topics have configuration keys that the module does not accept; see `verbatim module swap
    /// --help`
    #[arg(long)]
    force: bool,
    /// Perform all checks, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    host: ModulesAddress,
}

/// List the swaps of a running host with their outcomes
#[derive(Debug, Args)]
pub(crate) struct History {
    /// Name by which topics select the module
    name: String,
    #[command(flatten)]
    host: ModulesAddress,
}

impl Swap {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let kafka = match self.suite.as_deref() {
            None => false,
            Some("kafka") => true,
            Some(other) => return Err(values::wrong("module swap", "suite", other, "kafka").into()),
        };
        let shadow = self.shadow.as_deref().map(bound).transpose()?;
        let module = super::read(&self.file)?;
        let name = self.name;
        let length = u64::try_from(module.len())?;
        let ask = Operation::Swap { name, length, kafka, shadow, dry_run: self.dry_run, force: self.force };
        let done = self.host.request(file.data.as_deref(), ask, &module, print_progress(output))?;
        output.write("swap", &done, || swapped(&done))
    }
}

impl Status {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let done = self.host.request(file.data.as_deref(), Operation::Status, &[], |_| ())?;
        output.write_all("status", items(&done), || rows(&done, STATUS))
    }
}

impl Rollback {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let ask = Operation::Rollback { name: self.name, force: self.force, dry_run: self.dry_run };
        let done = self.host.request(file.data.as_deref(), ask, &[], print_progress(output))?;
        output.write("rollback", &done, || swapped(&done))
    }
}

impl History {
    pub(crate) fn run(self, file: &ServeOptions, output: Output) -> anyhow::Result<()> {
        let done =
            self.host.request(file.data.as_deref(), Operation::History { name: self.name }, &[], |_| ())?;
        output.write_all("history", items(&done), || rows(&done, HISTORY))
    }
}

/// Parses a time or a number of requests.
pub(super) fn bound(text: &str) -> anyhow::Result<Bound> {
    let wrong = || {
        values::wrong(
            "module swap",
            "shadow",
            text,
            "a time (500ms, 30s, 5m) of at most 60m, or a number of requests, 1 or more",
        )
    };
    let is_allowed = |time: &Millis| time.get() > 0 && time.duration() <= SHADOW_TIME_MAX;
    let bound = match text.trim().replace('_', "").parse() {
        Ok(requests) => (requests > 0).then_some(Bound::Requests(requests)),
        Err(_) => text.parse().ok().filter(is_allowed).map(|time| Bound::Ms(time.get())),
    };
    bound.ok_or_else(|| wrong().into())
}

pub(super) fn swapped(done: &Value) -> Vec<String> {
    let text = done.get("text").and_then(Value::as_str).unwrap_or_default().to_owned();
    let differences = done.pointer("/shadow/differences").and_then(Value::as_array);
    let differences = differences.into_iter().flatten();
    let below = differences.map(|difference| format!("  {}", shown(Some(difference))));
    std::iter::once(text).chain(below).collect()
}

/// The maximum length of a table cell. JSON output is not shortened.
const CELL_CHARS_MAX: usize = 120;

/// Headings and the names of the corresponding fields.
type Columns = &'static [(&'static str, &'static str)];

const STATUS: Columns = &[
    ("NAME", "name"),
    ("GENERATION", "generation"),
    ("MODULE", "described"),
    ("FOR", "since_ms"),
    ("CALLS", "calls"),
    ("REFUSALS", "refusals"),
    ("FAILURES", "failures"),
    ("SHA256", "sha256"),
    ("CAUSE", "cause"),
    ("REASON", "reason"),
];
const HISTORY: Columns = &[
    ("AGO", "at_ms"),
    ("OUTCOME", "outcome"),
    ("GENERATION", "generation"),
    ("MODULE", "described"),
    ("SHA256", "sha256"),
    ("REASON", "reason"),
];

const WATCHED: Columns = &[
    ("TOPIC", "topic"),
    ("VERDICT", "verdict"),
    ("RECORDS", "records"),
    ("AGO", "last_ms"),
    ("CLIENT", "client"),
    ("REASON", "reason"),
];

fn rows(done: &Value, columns: Columns) -> Vec<String> {
    let heading = columns.iter().map(|(heading, _)| (*heading).to_owned()).collect();
    let cell = |value: &Value, field: &str| match value.get(field).and_then(Value::as_u64) {
        Some(at_ms) if field.ends_with("_ms") => ago(at_ms),
        Some(_) if *field == *"generation" && changed_nothing(value) => shown(None),
        _ => shown(value.get(field)),
    };
    let row = |value: &Value| columns.iter().map(|(_, field)| in_a_row(&cell(value, field))).collect();
    let all = items(done);
    let rows: Vec<Vec<String>> = std::iter::once(heading).chain(all.iter().map(row)).collect();
    let below = std::iter::once(Vec::new()).chain(all.iter().map(below));
    table(&rows).into_iter().zip(below).flat_map(|(line, below)| std::iter::once(line).chain(below)).collect()
}

fn items(done: &Value) -> &[Value] {
    done.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns true if a swap did not take place. Such a swap has no generation: its entry contains the one that stayed
/// in service.
fn changed_nothing(value: &Value) -> bool {
    let outcome = value.get("outcome").and_then(Value::as_str);
    outcome.is_some_and(|outcome| matches!(outcome, "refused" | "abandoned"))
}

/// Returns the beginning of the first line, without control characters.
fn in_a_row(text: &str) -> String {
    let line = text.lines().next().unwrap_or_default();
    let mut shown: String = line.chars().filter(|char| !char.is_control()).take(CELL_CHARS_MAX).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    shown
}

/// Returns the lines below a row: the requests on which a module failed that was rolled back automatically, and the
/// patterns and the candidate of a module in service.
fn below(value: &Value) -> Vec<String> {
    let evidence = value.get("evidence").and_then(Value::as_array).into_iter().flatten();
    // One line for each request.
    let evidence = evidence.map(|one| format!("  {}", shown(Some(one)).replace(['\n', '\r'], " ")));
    let patterns = value.get("patterns").map(items).unwrap_or_default();
    evidence
        .chain(patterns.iter().map(pattern))
        .chain(candidate(value))
        .chain(topics(value))
        .chain(watched(value))
        .collect()
}

/// Returns a line for each set of topics with the same mode and masks.
fn topics(module: &Value) -> impl Iterator<Item = String> {
    let mut sets = BTreeMap::<_, Vec<_>>::new();
    for topic in module.get("topics").map(items).unwrap_or_default() {
        let (verb, would) = if shown(topic.get("mode")) == "watch" {
            ("only watches", "not yet ")
        } else {
            ("is enforced on", "")
        };
        let masks = topic
            .get("masks")
            .map(items)
            .unwrap_or_default()
            .iter()
            .map(|mask| format!("; {would}{}", shown(Some(mask))));

        sets.entry((verb, String::from_iter(masks))).or_default().push(shown(topic.get("topic")));
    }
    sets.into_iter().map(|((verb, masks), topics)| format!("  {verb} {}{masks}", topics.join(", ")))
}

fn watched(module: &Value) -> Vec<String> {
    let Some(all) = module.get("watched").filter(|all| !items(all).is_empty()) else { return Vec::new() };
    let title = "  what it would have done in this process; other gateways or hosts count their own clients:"
        .to_owned();
    [title].into_iter().chain(rows(all, WATCHED).iter().map(|line| format!("    {line}"))).collect()
}

fn pattern(value: &Value) -> String {
    let listed = |before: &str, field| {
        let all =
            Vec::from_iter(value.get(field).map(items).unwrap_or_default().iter().filter_map(Value::as_str));
        if all.is_empty() { String::new() } else { format!("{before} {}", in_a_row(&all.join(", "))) }
    };
    let topics = in_a_row(&shown(value.get("topics")));
    format!("  future topics: {topics}{}{}", listed(" except", "except"), listed("; keys:", "keys"))
}

fn candidate(value: &Value) -> Option<String> {
    let candidate = value.get("candidate").filter(|candidate| !candidate.is_null())?;
    let number = |field| candidate.get(field).and_then(Value::as_u64).unwrap_or_default();
    let text = |field| in_a_row(&shown(candidate.get(field)));
    Some(format!(
        "  candidate {} sha256:{} has judged live requests for {}: {} so far, {} with a different verdict",
        text("described"),
        text("sha256"),
        ago(number("since_ms")),
        number("judged"),
        number("different")
    ))
}

/// Formats the time that has passed, in its largest unit.
fn ago(at_ms: u64) -> String {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let seconds = now.saturating_sub(Duration::from_millis(at_ms)).as_secs();
    match seconds {
        0..60 => format!("{seconds}s"),
        60..3_600 => format!("{}m", seconds / 60),
        3_600..86_400 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

fn shown(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => "-".to_owned(),
        Some(Value::String(text)) if text.is_empty() => "-".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use serde_json::json;

    use super::super::super::Usage;
    use super::*;

    #[test]
    fn evidence_is_shown_below_its_row() {
        let done = json!([
            { "generation": 2, "outcome": "swapped", "reason": "" },
            { "generation": 3, "outcome": "rolled-back-by-itself", "reason": "it failed", "evidence": ["a", "b"] },
            { "generation": 4, "outcome": "swapped", "reason": "", "evidence": [] },
        ]);
        let text = rows(&done, HISTORY).join("\n");
        let lines: Vec<&str> = text.lines().collect();
        let starts = [(2, "rolled-back-by-itself"), (3, "  a"), (4, "  b"), (5, "swapped")];
        for (line, part) in starts {
            assert!(lines.get(line).unwrap().contains(part), "{text}");
        }
        assert_eq!(lines.len(), 6);
    }

    #[test]
    fn a_row_is_always_a_single_short_line() {
        let done = json!([
            { "generation": 1, "outcome": "refused", "described": "", "reason": "one\ntwo\n\nthree" },
            { "generation": 1, "outcome": "abandoned", "described": "a 1", "reason": "x".repeat(70_000) },
            { "generation": 2, "outcome": "rolled-back-by-itself", "reason": "\u{1b}[31mred", "evidence": ["a\nb"] },
            { "generation": 3, "outcome": "swapped", "described": "c 1", "reason": "" },
        ]);
        let text = rows(&done, HISTORY).join("\n");
        let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines.len(), 6, "{text}");
        let expected = [
            (1, "refused", "-"),
            (2, "abandoned", "-"),
            (3, "rolled-back-by-itself", "2"),
            (5, "swapped", "3"),
        ];
        for (line, outcome, generation) in expected {
            let line = lines.get(line).unwrap();
            assert_eq!((line.get(1), line.get(2)), (Some(&outcome), Some(&generation)), "{text}");
        }
        assert!(text.contains("one…") && !text.contains("two") && text.contains("\n  a b\n"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() < 250) && !text.contains('\u{1b}'), "{text}");
    }

    #[test]
    fn a_candidate_is_shown_below_the_module_in_service() {
        let candidate =
            json!({ "described": "b 1", "sha256": "beef", "since_ms": 0, "judged": 5, "different": 2 });
        let done = json!([{ "name": "a", "generation": 1, "candidate": candidate }, { "name": "b", "candidate": null }]);
        let text = rows(&done, STATUS).join("\n");
        let below = text.lines().nth(2).unwrap();
        assert!(below.contains("b 1 sha256:beef") && below.contains("5 so far, 2 with"), "{text}");
        assert_eq!(text.lines().count(), 4, "{text}");
    }

    #[test]
    fn a_shadow_period_is_a_time_or_a_number() {
        for (text, expected) in [
            ("30s", Bound::Ms(30_000)),
            ("5m", Bound::Ms(300_000)),
            ("250ms", Bound::Ms(250)),
            ("1h", Bound::Ms(3_600_000)),
            ("1.5s", Bound::Ms(1_500)),
            ("1000", Bound::Requests(1_000)),
        ] {
            assert_eq!(bound(text).unwrap(), expected);
        }
        for text in [
            "",
            "s",
            "0",
            "0s",
            "-1",
            "2h",
            "61m",
            "3600001ms",
            "99999999999999999999",
            "18446744073709551615m",
        ] {
            let error = bound(text).unwrap_err();
            assert!(error.is::<Usage>() && error.to_string().contains("shadow"), "{error}");
        }
    }
}
