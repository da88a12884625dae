//! The patterns that deployments keep for future topics. Such a topic gets what it would have if it had existed at the deployments.
//!
//! A host adds this to the configs of a topic when it creates it. A gateway sees no creation, and looks up the name of each topic
//! that is written to.

mod expression;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use verbatim_engine::watch::{MODE_KEY, WATCH};
use verbatim_protocol::names::{HOSTS_TOPIC, is_topic_name};

pub use self::expression::{Expression, Scope};
use super::Values;
use super::properties::{DEFAULT_MODULE, MODULE, REWRITE, RULES, is_own, module, rules, selects};

/// The beginning of the keys of patterns in `__verbatim` and `__verbatim_gateway`.
pub const PREFIX: &str = "pattern/";
/// The topic of a schema registry. Mirrors copy it, but no rule for applications expects its records.
const SCHEMAS: &str = "_schemas";

/// The key of a pattern and its JSON. `None` ends the pattern.
pub type Entry = (String, Option<Bytes>);

/// One expression of a deployment. A field of a later release makes it unreadable, because it could widen the pattern.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pattern {
    /// The name by which topics select the module.
    pub module: String,
    pub is_rule: bool,
    pub topics: Expression,
    pub exclude: Vec<Expression>,
    /// The removals since its last deployment.
    pub exempt: Vec<Scope>,
    pub keys: BTreeMap<String, String>,
    /// Whether a new topic of a host permits the module to change records.
    pub rewrites: bool,
    /// The number of its first deployment, which orders the rules of a topic.
    pub first: u64,
    /// The number of its last deployment. Later keys replace earlier ones.
    pub last: u64,
}

impl Pattern {
    pub fn covers(&self, topic: &str) -> bool {
        reaches(&self.topics, topic)
            && !self.exclude.iter().any(|one| one.matches(topic))
            && !self.exempt.iter().any(|scope| scope.matches(topic))
    }

    pub fn only_watches(&self) -> bool {
        self.keys.iter().any(|(key, value)| key.ends_with(MODE_KEY) && value == WATCH)
    }

    pub fn key(&self) -> String {
        format!("{PREFIX}{}/{}", self.module, self.topics)
    }

    pub fn entry(&self) -> Entry {
        // A structure of strings and numbers can always be converted.
        (self.key(), Some(serde_json::to_vec(self).unwrap_or_default().into()))
    }

    /// Returns a name for messages and the configs of a topic that only this pattern covers, so that it is checked like a topic.
    pub fn as_topic(&self) -> (String, Values) {
        let mut values = self.keys.clone();
        _ = self.select(&mut values);
        (format!("{} (future topics)", self.topics), values)
    }

    /// Returns what a status shows. The values of keys may be secret.
    pub fn shown(&self) -> Value {
        let keys = Vec::from_iter(self.keys.keys());
        json!({ "module": self.module, "topics": self.topics, "except": self.exceptions(), "keys": keys })
    }

    fn exceptions(&self) -> Vec<String> {
        self.exclude
            .iter()
            .map(ToString::to_string)
            .chain(self.exempt.iter().map(ToString::to_string))
            .collect()
    }

    fn select(&self, values: &mut Values) -> Result<(), String> {
        select(&self.module, self.is_rule, values)?;
        if self.rewrites {
            values.entry(REWRITE.to_owned()).or_insert_with(|| "allow".to_owned());
        }
        Ok(())
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.exceptions().as_slice() {
            [] => write!(out, "`{}`", self.topics),
            all => write!(out, "`{}` except `{}`", self.topics, all.join(", ")),
        }
    }
}

/// Returns true if an expression matches a topic. An internal one must be named.
pub fn reaches(expression: &Expression, topic: &str) -> bool {
    expression.matches(topic) && is_topic_name(topic) && (expression.name().is_some() || !is_internal(topic))
}

pub fn is_internal(topic: &str) -> bool {
    verbatim_protocol::pattern::INTERNAL.contains(&topic)
        || topic == SCHEMAS
        || topic.starts_with(HOSTS_TOPIC)
}

/// Lets a topic select a module. A rule is added after the others.
pub fn select(name: &str, is_rule: bool, values: &mut Values) -> Result<(), String> {
    let current = module(values);
    if is_rule {
        let is_new = rules(values).all(|rule| rule != name);
        let all: Vec<&str> = rules(values).chain(is_new.then_some(name)).collect();
        values.insert(RULES.to_owned(), all.join(","));
    } else if [name, DEFAULT_MODULE].contains(&current) {
        values.insert(MODULE.to_owned(), name.to_owned());
    } else {
        return Err(format!(
            "a topic has one admission module: take {current} off it with `verbatim module remove` first"
        ));
    }
    Ok(())
}

/// All patterns by their keys. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Patterns {
    all: Arc<BTreeMap<String, Arc<Pattern>>>,
    unreadable: BTreeSet<String>,
}

impl Patterns {
    pub fn apply(&mut self, (key, value): Entry) {
        let all = Arc::make_mut(&mut self.all);
        all.remove(&key);
        self.unreadable.remove(&key);
        match value.map(|value| serde_json::from_slice(&value)) {
            Some(Ok(pattern)) => drop(all.insert(key, Arc::new(pattern))),
            Some(Err(_)) => drop(self.unreadable.insert(key)),
            None => {}
        }
    }

    /// Returns the patterns after a change.
    pub fn with(&self, entries: &[Entry]) -> Self {
        let mut changed = self.clone();
        entries.iter().for_each(|entry| changed.apply(entry.clone()));
        changed
    }

    pub fn iter(&self) -> impl Iterator<Item = &Pattern> {
        self.all.values().map(|pattern| &**pattern)
    }

    pub fn of<'a>(&'a self, module: &'a str) -> impl Iterator<Item = &'a Pattern> {
        self.iter().filter(move |pattern| pattern.module == module)
    }

    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns the key of a pattern that might cover any topic, for all that this release knows.
    pub fn unreadable(&self) -> Option<&String> {
        self.unreadable.first()
    }

    /// Adds the modules and keys of the patterns to a topic's own, which take precedence. After an error, the configs lack an
    /// admission module, so that the topic must accept no writes.
    pub fn cover(&self, topic: &str, values: &mut Values) -> Result<(), String> {
        let mut covering = Vec::from_iter(self.iter().filter(|one| one.covers(topic)));
        let mut result = Ok(());
        // A pattern that only watches must not switch a module off, or give it other keys.
        let enforced =
            BTreeSet::from_iter(covering.iter().filter(|one| !one.only_watches()).map(|one| &one.module));
        covering.retain(|one| {
            !one.only_watches() || !enforced.contains(&one.module) && !selects(values, &one.module)
        });
        covering.sort_by_key(|pattern| pattern.first);
        covering.retain(|pattern| {
            let conflict =
                |error| result = Err(format!("{} must judge the topic, but {error}", pattern.module));
            pattern.select(values).map_err(conflict).is_ok()
        });
        covering.sort_by_key(|pattern| pattern.last);
        for (key, value) in covering.iter().rev().flat_map(|pattern| &pattern.keys) {
            values.entry(key.clone()).or_insert_with(|| value.clone());
        }
        result
    }

    /// Returns the configs of a topic that a client creates at a host. It must not replace a key, such as a mask.
    pub fn of_new(&self, topic: &str, mut values: Values) -> Result<Values, String> {
        if let Some(key) = self.unreadable() {
            return Err(format!(
                "a pattern is damaged or needs a later release of Verbatim, key=`{}`",
                key.escape_debug()
            ));
        }
        let mut given = Values::new();
        self.cover(topic, &mut given)?;
        let is_replaced =
            |(key, value): &(&String, &String)| values.get(*key).is_some_and(|own| own != *value);
        if let Some((key, _)) = super::module_keys::of(&given).find(is_replaced) {
            return Err(format!(
                "topic config {key} is set by a deployment: leave it out, or change it after the creation"
            ));
        }
        self.cover(topic, &mut values).map(|()| values)
    }

    /// Returns true if a new topic of this name would get all modules and keys that this one has.
    pub fn restores(&self, topic: &str, values: &Values) -> bool {
        let mut own = values.iter().filter(|(name, _)| is_own(name));
        self.of_new(topic, Values::new()).is_ok_and(|new| own.all(|(key, value)| new.get(key) == Some(value)))
    }
}

impl FromIterator<Pattern> for Patterns {
    fn from_iter<I: IntoIterator<Item = Pattern>>(patterns: I) -> Self {
        let all = patterns.into_iter().map(|pattern| (pattern.key(), Arc::new(pattern)));
        Self { all: Arc::new(all.collect()), unreadable: BTreeSet::new() }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Values {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn pattern(module: &str, topics: &str, (first, last): (u64, u64), keys: &[(&str, &str)]) -> Pattern {
        let module = module.to_owned();
        let topics = topics.to_owned().try_into().unwrap();
        let keys = map(keys);
        let exclude = Default::default();
        let exempt = Default::default();
        Pattern { module, is_rule: true, topics, exclude, exempt, keys, rewrites: false, first, last }
    }

    #[test]
    fn rules_keep_their_first_order_and_the_last_keys_count() {
        let patterns = Patterns::from_iter([
            pattern("z", "o.*", (1, 4), &[("z.a", "last")]),
            pattern("a", ".*", (2, 2), &[]),
            pattern("z", "or.*", (3, 3), &[("z.a", "earlier"), ("z.b", "only")]),
        ]);
        let expected = map(&[(RULES, "own,z,a"), ("z.a", "last"), ("z.b", "only")]);
        assert_eq!(patterns.of_new("orders", map(&[(RULES, "own"), ("z.a", "last")])), Ok(expected));
        assert!(patterns.of_new("orders", map(&[("z.a", "")])).unwrap_err().contains("z.a"));
    }

    #[test]
    fn only_its_name_covers_an_internal_topic() {
        let all = pattern("a", ".*", (1, 1), &[]);
        let internal = ["__consumer_offsets", "__verbatim", "__verbatim_direct.rehearsal.1", "_schemas"];
        assert!(!internal.iter().any(|topic| all.covers(topic)) && all.covers("__orders"));
        assert!(pattern("a", "_schemas", (1, 1), &[]).covers("_schemas"));
    }

    #[test]
    fn a_second_admission_module_and_an_unreadable_pattern_are_errors() {
        let admission = |module, topics| Pattern { is_rule: false, ..pattern(module, topics, (1, 1), &[]) };
        let patterns = Patterns::from_iter([admission("a", "x.*"), admission("b", ".*y")]);
        assert!(patterns.of_new("x", Values::new()).is_ok() && patterns.of_new("xy", Values::new()).is_err());
        let later = patterns.with(&[("pattern/c/z".to_owned(), Some("{}".into()))]);
        assert!(later.of_new("other", Values::new()).is_err());
        assert_eq!(later.with(&[("pattern/c/z".to_owned(), None)]), patterns);
    }
}
