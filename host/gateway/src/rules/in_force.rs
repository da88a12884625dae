//! The rules in force: which modules judge each topic, by its own rules and by patterns.
//!
//! Writes to the topic of the gateways are refused, and those that need a module which is not loaded get a retriable error. Refused writes
//! are logged here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use verbatim_modules::gateway::{Refusal, Selection};
use verbatim_modules::site::Properties;
use verbatim_protocol::ErrorCode;
use verbatim_protocol::names::GATEWAYS_TOPIC;
use verbatim_topics::patterns::Patterns;
use verbatim_topics::properties::selects;

use super::watched::skip_watched;
use crate::clusters::table::{Missing, Table};
use crate::reports::LogLimiter;

/// Clients choose the names of topics, and so which patterns match together.
const COMBINATIONS_MAX: usize = 2_048;

#[derive(Default)]
pub(crate) struct Rules {
    pub(crate) topics: Topics,
    /// The modules that have failed to load, and that some topic enforces.
    pub(crate) unloadable: BTreeSet<String>,
}

/// The topics with rules of their own, and those that patterns cover.
#[derive(Default)]
pub(crate) struct Topics {
    named: BTreeMap<String, Arc<TopicRules>>,
    patterns: Patterns,
    /// The rules that all other topics share which match the patterns at these places. Nothing is kept for a name.
    combinations: Mutex<BTreeMap<Vec<usize>, Arc<TopicRules>>>,
    /// The deployed modules that are not in service.
    missing: BTreeSet<String>,
    /// The described name of each loaded module.
    names: BTreeMap<String, String>,
}

pub(crate) struct TopicRules {
    /// The modules, or the error of all writes.
    pub(crate) selection: Result<Selection, Refusal>,
    logged: LogLimiter<(i16, String)>,
}

impl Rules {
    pub(crate) fn new(
        table: &Table,
        missing: &BTreeMap<String, Missing>,
        names: BTreeMap<String, String>,
    ) -> Self {
        let failed =
            missing.iter().filter(|(_, state)| **state != Missing::Loading).map(|(name, _)| name.clone());
        let mut unloadable = BTreeSet::from_iter(failed);
        let patterns = table.modules.patterns.clone();
        let missing = missing.keys().cloned().collect();
        let topics = Topics { patterns, missing, names, ..Topics::default() };
        unloadable.retain(|name| topics.enforces(table, name));
        let own = Refusal::new(ErrorCode::TopicAuthorizationFailed, "only gateways write to this topic");
        let named = table.topics().into_iter().map(|(topic, own)| {
            let rules = TopicRules::new(topics.select(&topic, own));
            (topic, rules)
        });
        let named = named.chain([(GATEWAYS_TOPIC.to_owned(), TopicRules::new(Err(own)))]).collect();
        Self { topics: Topics { named, ..topics }, unloadable }
    }
}

impl Topics {
    pub(crate) fn contains_key(&self, topic: &str) -> bool {
        self.named.contains_key(topic) || self.patterns.iter().any(|pattern| pattern.covers(topic))
    }

    pub(crate) fn get(&self, topic: &str) -> Option<Arc<TopicRules>> {
        if let Some(rules) = self.named.get(topic) {
            return Some(Arc::clone(rules));
        }
        let covering = self.patterns.iter().enumerate().filter(|(_, pattern)| pattern.covers(topic));
        let places = Some(Vec::from_iter(covering.map(|(place, _)| place))).filter(|all| !all.is_empty())?;
        let mut known = self.combinations.lock();
        if known.len() >= COMBINATIONS_MAX && !known.contains_key(&places) {
            known.pop_last();
        }
        let rules =
            known.entry(places).or_insert_with(|| TopicRules::new(self.select(topic, Properties::new())));
        Some(Arc::clone(rules))
    }

    /// Returns the names of the modules that judge any topic, some of them repeatedly.
    pub(crate) fn modules(&self) -> impl Iterator<Item = &String> {
        let selections = self.named.values().filter_map(|rules| rules.selection.as_ref().ok());
        selections.flat_map(Selection::names).chain(self.patterns.iter().map(|pattern| &pattern.module))
    }

    /// Returns true if a topic or a pattern cannot do without a missing module.
    fn enforces(&self, table: &Table, name: &str) -> bool {
        let existing = table.topics().into_keys().map(|topic| table.covered(&topic));
        existing.chain(self.patterns.of(name).map(|pattern| pattern.as_topic().1)).any(|mut properties| {
            skip_watched(&self.missing, &self.names, &mut properties);
            selects(&properties, name)
        })
    }

    fn select(&self, topic: &str, mut properties: Properties) -> Result<Selection, Refusal> {
        self.patterns.cover(topic, &mut properties).map_err(Refusal::retriable)?;
        skip_watched(&self.missing, &self.names, &mut properties);
        let selection = Selection::new(properties).map_err(Refusal::retriable)?;
        if let Some(name) = selection.names().find(|name| self.missing.contains(*name)) {
            return Err(Refusal::retriable(format!(
                "the gateway has not loaded the deployed version of the module {name}"
            )));
        }
        Ok(selection)
    }
}

impl TopicRules {
    fn new(selection: Result<Selection, Refusal>) -> Arc<Self> {
        Arc::new(Self { selection, logged: LogLimiter::for_refused_writes() })
    }

    /// Logs a refusal, because some clients do not show its text.
    pub(crate) fn log(&self, topic: &str, refusal: &Refusal) {
        match self.is_due(refusal) {
            true => tracing::warn!(topic, reason = refusal.shown(), "refused a write"),
            false => tracing::debug!(topic, reason = refusal.shown(), "refused a write"),
        }
    }

    fn is_due(&self, refusal: &Refusal) -> bool {
        // Offsets and sizes do not make another reason.
        self.logged.is_due((refusal.code, refusal.shown().replace(|one: char| one.is_ascii_digit(), "")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_refusal_of_each_reason_is_logged() {
        let rules =
            TopicRules { selection: Err(Refusal::retriable("")), logged: LogLimiter::for_refused_writes() };
        let due = ["record 1 has no id", "record 27 has no id", "record 1 is not JSON"];
        assert_eq!(due.map(|text| rules.is_due(&Refusal::retriable(text))), [true, false, true]);
        let many = (0..100).filter(|length| rules.is_due(&Refusal::retriable("x".repeat(*length))));
        assert_eq!(many.count(), crate::reports::log_limiter::SUBJECTS_MAX - 2);
    }

    #[test]
    fn invented_names_use_bounded_memory_and_are_all_judged() {
        let letters = || 'a'..='l';
        let mut table = Table::default();
        for letter in letters() {
            let json = format!(
                r#"{{"module":"{letter}","is_rule":true,"topics":".*{letter}.*","exclude":[],"exempt":[],"keys":{{}},"rewrites":false,"first":1,"last":1}}"#
            );
            table.modules.apply((format!("pattern/{letter}"), Some(json.into())));
        }
        let topics =
            Rules::new(&table, &BTreeMap::from([("l".to_owned(), Missing::Loading)]), BTreeMap::new()).topics;
        for bits in 1..1 << 12 {
            let name = String::from_iter(
                letters().zip(0..).filter(|(_, bit)| bits >> bit & 1 == 1).map(|one| one.0),
            );
            let rules = topics.get(&name).and_then(|rules| rules.selection.clone().ok());
            let rules = rules.map(|rules| String::from_iter(rules.names().skip(1).cloned()));
            assert!(topics.contains_key(&name) && rules == Some(name).filter(|name| !name.contains('l')));
        }
        assert_eq!(topics.combinations.lock().len(), COMBINATIONS_MAX);
        assert!(topics.get("z").is_none() && !topics.contains_key("z"));
    }
}
