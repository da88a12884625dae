//! Describes and judges the findings of a shadow period.

use serde_json::{Value, json};
use verbatim_engine::{Difference, ShadowReport};

use crate::deployments::in_progress::Findings;
use crate::deployments::swap_error::{SHADOW, SwapError};
use crate::deployments::topics::Topics;

impl Findings {
    fn failed(&self) -> u64 {
        self.failures.as_ref().map_or(0, |(count, _)| *count)
    }

    /// Fails if the candidate has failed on a request, unless it has judged all of them like the module in service.
    pub(super) fn check(&self) -> Result<(), SwapError> {
        let Some((count, first)) = self.failures.as_ref().filter(|_| self.report.different > 0) else {
            return Ok(());
        };
        let failed = format!(
            "it failed on {count} of {} live requests, first because {}. Correct it, or accept this with --force",
            self.report.judged,
            first.to_string().lines().next().unwrap_or_default()
        );
        Err(SwapError::Suite { suite: SHADOW, failed })
    }

    pub(super) fn counted(&self) -> String {
        let ShadowReport { judged, same, different, inconclusive, dropped, .. } = self.report;
        format!(
            "judged {judged} live requests: {same} identical, {different} different, {inconclusive} inconclusive; {dropped} were \
             skipped; the new module failed on {}",
            self.failed()
        )
    }

    pub(super) fn warning(&self) -> Option<String> {
        let why = match self.report.judged {
            0 => "to require some, give --shadow a number",
            _ => {
                "the new module reads configs or records that the active one does not, so check it with `verbatim module test`"
            }
        };
        (self.report.judged == self.report.inconclusive)
            .then(|| format!("warning: the shadow run has compared no request; {why}"))
    }

    pub(super) fn differences(&self, topics: &dyn Topics) -> Vec<String> {
        let named = |difference: &Difference| match topics.name_of(difference.topic_id) {
            Some(name) => format!("{difference}, topic=`{name}`"),
            None => difference.to_string(),
        };
        self.report.differences.iter().map(named).collect()
    }

    pub(super) fn json(&self, topics: &dyn Topics) -> Value {
        let report = &self.report;
        json!({
            "judged": report.judged,
            "same": report.same,
            "different": report.different,
            "failed": self.failed(),
            "inconclusive": report.inconclusive,
            "dropped": report.dropped,
            "differences": self.differences(topics),
        })
    }
}
