//! What one call has to tell the operator.

use std::collections::{BTreeMap, BTreeSet};

/// The number of different reasons, and of reports, in one call.
const KINDS_MAX: usize = 64;

/// What a watched module would have done with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Refuse,
    Fail,
    Drop,
    Change,
    /// It was not asked, so that the producer need not wait.
    Skip,
    Accept,
}

impl Outcome {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Refuse => "refuse",
            Self::Fail => "fail",
            Self::Drop => "drop",
            Self::Change => "change",
            Self::Skip => "skip",
            Self::Accept => "accept",
        }
    }
}

/// As in `wit/deps/registry`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Note,
    Problem,
    Blocking,
}

#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The records of a watched module, by outcome and reason.
    pub(crate) records: BTreeMap<(Outcome, String), u64>,
    pub reports: BTreeSet<(Severity, String)>,
    /// The text of a rule's refusal without the data of the record, for logs and pages.
    pub refusal: Option<String>,
    /// True if the call is repeated once a schema is there.
    pub(crate) is_waiting: bool,
}

impl Findings {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.reports.is_empty()
    }

    pub(crate) fn count(&mut self, outcome: Outcome, reason: String, records: u64) {
        let mut key = (outcome, reason);
        if self.records.len() >= KINDS_MAX && !key.1.is_empty() && !self.records.contains_key(&key) {
            key.1 = "other reasons".to_owned();
        }
        if records > 0 {
            *self.records.entry(key).or_default() += records;
        }
    }

    /// Counts those of all the call's records that have no outcome yet.
    pub(crate) fn count_rest(&mut self, outcome: Outcome, reason: String, all: u64) {
        self.count(outcome, reason, all.saturating_sub(self.records.values().sum()));
    }

    pub(crate) fn report(&mut self, severity: Severity, text: String) {
        self.reports.insert((severity, text));
        if self.reports.len() > KINDS_MAX {
            self.reports.pop_first();
        }
    }
}
