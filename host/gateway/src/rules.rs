//! The rules in force.

use std::collections::BTreeMap;
use std::time::Duration;

use verbatim_modules::forwarded::{Refusal, Selection};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::repeats::Repeats;
use crate::table::{Missing, Table};

/// The minimum time between two lines in the log about one reason of a topic's refusals.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Rules {
    pub(crate) topics: BTreeMap<String, TopicRules>,
}

pub(crate) struct TopicRules {
    /// The modules, or the error of all writes.
    pub(crate) selection: Result<Selection, Refusal>,
    logged: Repeats<(i16, String)>,
}

impl Rules {
    pub(crate) fn new(table: &Table, missing: &BTreeMap<String, Missing>) -> Self {
        let select = |properties| {
            let selection = Selection::new(properties).map_err(Refusal::retriable)?;
            if let Some(name) = selection.names().find(|name| missing.contains_key(*name)) {
                return Err(Refusal::retriable(format!(
                    "the gateway has not loaded the deployed version of the module {name}"
                )));
            }
            Ok(selection)
        };
        let own = (
            GATEWAYS_TOPIC.to_owned(),
            Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, "only gateways write to this topic")),
        );
        let topics =
            table.topics().into_iter().map(|(topic, properties)| (topic, select(properties))).chain([own]);
        Self {
            topics: topics
                .map(|(topic, selection)| {
                    (topic, TopicRules { selection, logged: Repeats::new(LOG_INTERVAL) })
                })
                .collect(),
        }
    }
}

impl TopicRules {
    /// Logs a refusal, because some clients do not show its text.
    pub(crate) fn log(&self, topic: &str, refusal: &Refusal) {
        match self.is_due(refusal) {
            true => tracing::warn!(topic, reason = refusal.text, "refused a write"),
            false => tracing::debug!(topic, reason = refusal.text, "refused a write"),
        }
    }

    fn is_due(&self, refusal: &Refusal) -> bool {
        // Offsets and sizes do not make another reason.
        self.logged.is_due((refusal.code, refusal.text.replace(|one: char| one.is_ascii_digit(), "")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_refusal_of_each_reason_is_logged() {
        let rules = TopicRules { selection: Err(Refusal::retriable("")), logged: Repeats::new(LOG_INTERVAL) };
        let due = ["record 1 has no id", "record 27 has no id", "record 1 is not JSON"];
        assert_eq!(due.map(|text| rules.is_due(&Refusal::retriable(text))), [true, false, true]);
        let many = (0..100).filter(|length| rules.is_due(&Refusal::retriable("x".repeat(*length))));
        assert_eq!(many.count(), crate::repeats::SUBJECTS_MAX - 2);
    }
}
