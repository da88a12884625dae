//! Shows what watched modules would do, which masks topics have, and the problems that rules report.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use verbatim_engine::Generation;
use verbatim_engine::watch::{ENFORCE, Row, Severity, WATCH};
use verbatim_monitor::Problem;
use verbatim_protocol::clock::now_ms;
use verbatim_topics::patterns::{Pattern, Patterns};
use verbatim_topics::properties::{DEFAULT_MODULE, selects};

use crate::Modules;
use crate::topic_configs::keys::is_watched;
use crate::topic_configs::{Properties, protections};

impl Modules {
    /// Returns the topics and patterns of a module with their modes and masks, and its verdicts on those that it watches.
    #[doc(hidden)]
    pub fn usage(
        &self,
        name: &str,
        configs: &BTreeMap<String, Properties>,
        patterns: &Patterns,
    ) -> (Vec<Value>, Vec<Value>) {
        let Some(generation) = self.get(name).map(|named| named.slot.current()) else {
            return (Vec::new(), Vec::new());
        };
        let described = &generation.module().inspect().description.name;
        let future = BTreeMap::from_iter(patterns.of(name).map(Pattern::as_topic));
        let own =
            configs.iter().filter(|(_, properties)| name != DEFAULT_MODULE && selects(properties, name));
        let topics = own.chain(&future).map(|(topic, properties)| {
            let mode = if is_watched(properties, described) { WATCH } else { ENFORCE };
            json!({ "topic": topic, "mode": mode, "masks": protections::texts(protections::masks(properties, described)) })
        });
        (
            topics.collect(),
            rows(&generation, |topic| configs.get(topic).is_none_or(|own| is_watched(own, described))),
        )
    }
}

/// Returns the counts of these topics, the most frequent refusals first.
pub(crate) fn rows(generation: &Generation, is_shown: impl Fn(&str) -> bool) -> Vec<Value> {
    let mut rows = Vec::from_iter(generation.ledger().rows.clone());
    rows.retain(|(row, _)| is_shown(&row.topic));
    rows.sort_by_key(|(row, (_, records))| (row.outcome, std::cmp::Reverse(*records)));
    let shown = |(Row { topic, client, outcome, reason }, (last_ms, records))| json!({ "topic": topic, "client": client, "verdict": outcome.name(), "reason": reason, "records": records, "last_ms": last_ms });
    rows.into_iter().map(shown).collect()
}

pub(crate) fn problems(name: &str, generation: &Generation) -> Vec<Problem> {
    let ledger = generation.ledger();
    let each = ledger.problems(now_ms()).map(|reported| {
        let effect = if reported.severity == Severity::Blocking {
            "Meanwhile its records are held back, and producers give them up after delivery.timeout.ms"
        } else {
            "Meanwhile the topic accepts writes"
        };
        Problem {
            subject: format!("module {name} on topic {}", reported.topic),
            problem: reported.text.clone(),
            remedy: format!("Correct the schema or the module's keys. {effect}. The problem ends with the first record after a change of the keys, or ten minutes after the last such record."),
        }
    });
    each.collect()
}
