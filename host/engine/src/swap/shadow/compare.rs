//! Comparison of two modules' verdicts on the same call.

use std::fmt;

use verbatim_contract::{Reason, Refusal};

use crate::swap::topic_id;
use crate::{Call, Denied, FAILURE_LABELS, Failure, Plan, failure_place, reason_label};

/// A call on which the verdicts of a candidate and of the module in service differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The topic id, as its high and low 64 bits.
    pub topic_id: (u64, u64),
    /// The partition's index.
    pub partition: u32,
    /// Base offset of the first batch, as received. `None` without batches.
    pub base_offset: Option<i64>,
    /// The number of batches.
    pub batches: usize,
    /// The verdict of the module in service.
    pub live: VerdictSummary,
    /// The verdict of the candidate.
    pub candidate: VerdictSummary,
    /// The parts in which the verdicts differ.
    pub parts: Vec<&'static str>,
}

/// A summary of a verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VerdictSummary {
    /// The request is accepted.
    Accepted {
        /// The number of appended batches.
        placed: usize,
        /// The number of batches that are already stored.
        duplicates: usize,
        /// The resulting log end.
        end: i64,
    },
    /// The request is refused.
    Refused {
        /// The broken rule.
        reason: Reason,
        /// The batch that broke it.
        batch: Option<u32>,
        /// The value that would have been accepted.
        expected: Option<i64>,
        /// The module's refusal text.
        text: String,
    },
    /// The module failed.
    Failed(Failure),
}

impl Difference {
    /// Compares two verdicts. They differ if their plans have different effects, if a refusal has another
    /// reason, batch or number (texts are ignored), if a failure is of another type, or if the results are of
    /// different kinds.
    pub(super) fn between(
        call: &Call,
        live: &Result<Plan, Denied>,
        candidate: &Result<Plan, Denied>,
    ) -> Option<Self> {
        let parts = parts(live, candidate);
        (!parts.is_empty()).then(|| Self {
            topic_id: call.policy.topic_id,
            partition: call.policy.partition,
            base_offset: call.batches.first().map(|batch| batch.facts.header.base_offset),
            batches: call.batches.len(),
            live: VerdictSummary::from(live),
            candidate: VerdictSummary::from(candidate),
            parts,
        })
    }
}

/// Returns the names of the parts that differ.
fn parts(live: &Result<Plan, Denied>, candidate: &Result<Plan, Denied>) -> Vec<&'static str> {
    let named = |all: &[(&'static str, bool)]| {
        all.iter().filter(|(_, same)| !same).map(|&(name, _)| name).collect::<Vec<_>>()
    };
    match (live, candidate) {
        (Ok(a), Ok(b)) => named(&[
            ("cut", a.cut == b.cut),
            ("epoch entries", a.entries == b.entries),
            ("batches appended", a.appends == b.appends),
            ("duplicates", a.duplicates == b.duplicates),
            ("end", a.end == b.end),
            ("start", a.start == b.start),
            ("shown epoch", a.shown_epoch == b.shown_epoch),
            ("source", a.source == b.source),
        ]),
        (Err(Denied::Refused(a)), Err(Denied::Refused(b))) => named(&[
            ("reason", a.reason == b.reason),
            ("batch", a.batch == b.batch),
            ("expected", a.expected == b.expected),
        ]),
        (Err(Denied::Failed(a)), Err(Denied::Failed(b))) => {
            named(&[("failure", failure_place(a) == failure_place(b))])
        }
        _ => vec!["verdict"],
    }
}

impl From<&Result<Plan, Denied>> for VerdictSummary {
    fn from(verdict: &Result<Plan, Denied>) -> Self {
        match verdict {
            Ok(plan) => Self::Accepted {
                placed: plan.appends.len(),
                duplicates: plan.duplicates.len(),
                end: plan.end,
            },
            Err(Denied::Refused(Refusal { reason, batch, expected, text })) => {
                Self::Refused { reason: *reason, batch: *batch, expected: *expected, text: text.clone() }
            }
            Err(Denied::Failed(failure)) => Self::Failed(failure.clone()),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "topic id {}, partition `{}`", topic_id::text(self.topic_id), self.partition)?;
        if let Some(base) = self.base_offset {
            write!(formatter, ", {} batches from base offset `{base}`", self.batches)?;
        }
        let parts = self.parts.join(", ");
        write!(formatter, " ({parts}): live {}; candidate {}", self.live, self.candidate)
    }
}

impl fmt::Display for VerdictSummary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted { placed, duplicates, end } => {
                write!(
                    formatter,
                    "accepts: {placed} batches appended, {duplicates} already stored, end `{end}`"
                )
            }
            Self::Refused { reason, text, .. } => {
                write!(formatter, "refuses ({}): {text}", reason_label(*reason))
            }
            Self::Failed(failure) => {
                let kind = FAILURE_LABELS.get(failure_place(failure)).copied().unwrap_or_default();
                let text = failure.to_string();
                write!(formatter, "fails ({kind}): {}", text.lines().next().unwrap_or_default())
            }
        }
    }
}
