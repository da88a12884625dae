//! The section of the host's status page about modules.
//!
//! It shows an automatic rollback as a problem for a limited time, unless another event follows.

use serde::Serialize;
use verbatim_monitor::{Listed, Problem, Section, quoted};
use verbatim_protocol::clock::now_ms;

use super::watched;
use crate::{Entry, Modules, Outcome, Status};

/// The maximum number of listed events for each module.
const EVENTS_MAX: usize = 10;
const ROWS_MAX: usize = 200;
/// The time for which an automatic rollback counts as a problem.
const ROLLED_BACK_MS: i64 = 24 * 3_600 * 1_000;

#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    status: Status,
    /// The latest events, newest first.
    history: Listed<Entry>,
    watched: Listed<serde_json::Value>,
}

pub(crate) fn section(modules: &Modules) -> Section {
    let mut shown = Vec::new();
    let mut problems = Vec::new();
    let data = modules.store.data().display().to_string();
    for status in modules.status() {
        let history = modules.store.history(&status.name);
        problems.extend(rolled_back(&status.name, &data, &history));
        let history = Listed::new(history.into_iter().rev(), EVENTS_MAX);
        let Some(generation) = modules.get(&status.name).map(|named| named.slot.current()) else { continue };
        problems.extend(watched::problems(&status.name, &generation));
        let watched = Listed::new(watched::rows(&generation, |_| true), ROWS_MAX);
        // A structure of strings and numbers can always be converted.
        shown.extend(serde_json::to_value(Shown { status, history, watched }));
    }
    Section { name: "modules", content: shown.into(), problems }
}

/// Returns a problem if the last event is a recent automatic rollback.
fn rolled_back(name: &str, data: &str, history: &[Entry]) -> Option<Problem> {
    let last = history.last().filter(|last| last.outcome == Outcome::RolledBackByItself)?;
    (now_ms().saturating_sub(last.at_ms) < ROLLED_BACK_MS).then(|| Problem {
        subject: format!("module {name}"),
        problem: format!("the host restored the previous version: {}", last.reason),
        remedy: format!(
            "Run `verbatim module history {name} --data {}` to see the requests on which the module failed, correct it, and swap it in again.",
            quoted(data)
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_rollback_by_the_host_is_a_problem() {
        let entry = |outcome, age_ms: i64| Entry {
            at_ms: now_ms() - age_ms,
            generation: 3,
            outcome,
            sha256: String::new(),
            described: String::new(),
            reason: "it failed".to_owned(),
            evidence: Vec::new(),
        };
        let is_problem = |entries: &[Entry]| rolled_back("a", "/data", entries).is_some();
        let by_itself = entry(Outcome::RolledBackByItself, 1_000);
        assert!(is_problem(std::slice::from_ref(&by_itself)));
        assert!(!is_problem(&[by_itself, entry(Outcome::Swapped, 0)]));
        assert!(!is_problem(&[entry(Outcome::RolledBackByItself, ROLLED_BACK_MS + 1)]));
        assert!(!is_problem(&[entry(Outcome::RolledBack, 0)]) && !is_problem(&[]));
    }
}
