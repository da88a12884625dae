//! The findings of all calls of a generation, within a limit for memory and for the series of metrics.

use std::collections::BTreeMap;

use super::findings::{Findings, Outcome, Severity};

/// Beyond these numbers, the entries that were not seen for longest are forgotten. So new clients still appear after weeks.
const ROWS_MAX: usize = 2_000;
const REPORTS_MAX: usize = 200;
/// The time after its last occurrence for which a report is a problem.
const SHOWN_MS: i64 = 600_000;
/// The number of rows of one client and topic, so that a client with ever new reasons does not displace the others.
const ROWS_OF_CLIENT_MAX: usize = 20;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Row {
    pub topic: String,
    /// Empty for accepted records.
    pub client: String,
    pub outcome: Outcome,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reported {
    pub topic: String,
    pub severity: Severity,
    pub text: String,
}

/// The last occurrence of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Seen {
    last_ms: i64,
    /// The digest of the topic's keys at that time.
    keys: u64,
}

/// Each entry has the last time at which it was seen, in milliseconds since 1970. A row also has its number of records.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    pub rows: BTreeMap<Row, (i64, u64)>,
    reports: BTreeMap<Reported, Seen>,
}

impl Ledger {
    /// Returns the reports that are problems at this time.
    pub fn problems(&self, now_ms: i64) -> impl Iterator<Item = &Reported> {
        let recent =
            self.reports.iter().filter(move |(_, seen)| now_ms.saturating_sub(seen.last_ms) < SHOWN_MS);
        recent.map(|(reported, _)| reported)
    }

    pub(crate) fn has_reports(&self) -> bool {
        !self.reports.is_empty()
    }

    /// Adds the findings of a call with these keys, and returns the reports that are new. Other keys are the operator's answer to
    /// the topic's earlier reports.
    pub(crate) fn add(
        &mut self,
        (topic, keys): (&str, u64),
        client: &str,
        findings: Findings,
        now_ms: i64,
    ) -> Vec<String> {
        self.reports.retain(|reported, seen| {
            now_ms.saturating_sub(seen.last_ms) < SHOWN_MS && (seen.keys == keys || reported.topic != topic)
        });
        for ((outcome, reason), records) in findings.records {
            let client = if outcome == Outcome::Accept { "" } else { client };
            let mut row = Row { topic: topic.to_owned(), client: client.to_owned(), outcome, reason };
            if !row.reason.is_empty()
                && !self.rows.contains_key(&row)
                && self.rows_like(&row) >= ROWS_OF_CLIENT_MAX
            {
                row.reason = "other reasons".to_owned();
            }
            let entry = self.rows.entry(row).or_default();
            *entry = (now_ms, entry.1.saturating_add(records));
        }
        let mut new = Vec::new();
        for (severity, text) in
            findings.reports.into_iter().filter(|(severity, _)| *severity > Severity::Note)
        {
            let reported = Reported { topic: topic.to_owned(), severity, text: text.clone() };
            new.extend(
                self.reports.insert(reported, Seen { last_ms: now_ms, keys }).is_none().then_some(text),
            );
        }
        // A rare refusal matters more than the records that would be stored.
        trim(&mut self.rows, ROWS_MAX, |row, (last_ms, _)| (row.outcome <= Outcome::Drop, *last_ms));
        trim(&mut self.reports, REPORTS_MAX, |_, seen| seen.last_ms);
        new
    }

    fn rows_like(&self, row: &Row) -> usize {
        let following =
            self.rows.range(Row { outcome: Outcome::Refuse, reason: String::new(), ..row.clone() }..);
        following.take_while(|(other, _)| other.topic == row.topic && other.client == row.client).count()
    }
}

/// Forgets a tenth of a full map at once, so that few calls have to sort it.
fn trim<K: Ord, V, R: Ord>(entries: &mut BTreeMap<K, V>, max: usize, rank: impl Fn(&K, &V) -> R) {
    if entries.len() > max {
        let mut all = Vec::from_iter(std::mem::take(entries));
        all.sort_by_key(|(key, value)| rank(key, value));
        entries.extend(all.into_iter().rev().take(max - max / 10));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_many_clients_nor_many_reasons_hide_a_rare_refusal() {
        let mut ledger = Ledger::default();
        let mut add = |client: &str, outcome, reason: String, now_ms| {
            let mut findings = Findings::default();
            findings.count(outcome, reason, 1);
            ledger.add(("t", 0), client, findings, now_ms);
        };
        add("monthly", Outcome::Refuse, "no id".to_owned(), 0);
        for number in 1..=5_000 {
            add(&format!("pod-{number}"), Outcome::Change, String::new(), number);
            add("noisy", Outcome::Refuse, number.to_string(), number);
        }
        let records = |client| {
            ledger.rows.iter().filter(|(row, _)| row.client == client).map(|(_, seen)| seen.1).sum::<u64>()
        };
        assert_eq!(["monthly", "noisy", "pod-1", "pod-5000"].map(records), [1, 5_000, 0, 1]);
        assert!(ledger.rows.len() <= ROWS_MAX);
    }

    #[test]
    fn a_report_is_new_again_after_it_has_ended() {
        let mut ledger = Ledger::default();
        let mut add = |topic, keys, is_reported: bool, now_ms| {
            let mut findings = Findings::default();
            findings.reports.extend(is_reported.then(|| (Severity::Blocking, "lost".to_owned())));
            let new = ledger.add((topic, keys), "", findings, now_ms).len();
            (new, ledger.problems(now_ms).count())
        };
        assert_eq!(
            [add("a", 1, true, 0), add("a", 1, true, 1), add("a", 1, false, 2)],
            [(1, 1), (0, 1), (0, 1)]
        );
        assert_eq!([add("b", 2, false, 3), add("a", 2, false, 4)], [(0, 1), (0, 0)]);
        assert_eq!([add("a", 2, true, 5), add("a", 2, true, 5 + SHOWN_MS)], [(1, 1), (1, 1)]);
    }
}
