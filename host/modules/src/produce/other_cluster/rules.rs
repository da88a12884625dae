//! Reads and checks the configs of a topic in another cluster that concern its modules.
//!
//! It refuses a module that does not judge such topics, or does not read and accept their keys.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use verbatim_engine::contract::Policy;
use verbatim_engine::{Failure, Judge as _, MAX_KEY_LEN, Misconfigured, Partition, SlotJudge, Stamp};
use verbatim_protocol::topic_properties::PREFIX;
use verbatim_topics::TopicKeys;
use verbatim_topics::properties::{
    DEFAULT_MODULE, Kind, MODULE, PROPERTIES, REWRITE, RULES, VALIDATION, rules,
};

use crate::Modules;

/// How often a check of keys is repeated after a missed deadline, which a busy machine may cause.
const LATE_CHECKS_MAX: usize = 3;

/// The source of the numbers by which modules recognize a changed configuration.
static GENERATIONS: AtomicU64 = AtomicU64::new(0);

#[derive(Debug)]
pub(crate) struct Rules {
    pub(crate) properties: Arc<BTreeMap<String, String>>,
    /// The name that selects the module.
    pub(crate) module: String,
    /// The names that select its rules.
    pub(crate) rules: Vec<String>,
    /// False if producers write to the topic, and true for a copy.
    pub(crate) is_exact: bool,
    pub(crate) may_rewrite: bool,
    pub(crate) validates: bool,
    pub(crate) generation: u64,
    /// The id of the copy, once its batches have been judged.
    pub(crate) id: OnceLock<(u64, u64)>,
    /// The name of the topic that the rules of a copy get, once it is known.
    pub(crate) name_for_rules: OnceLock<String>,
    /// For each name, the last module that was found to support the topic.
    supported_by: Mutex<BTreeMap<String, Stamp>>,
}

impl Rules {
    /// Reads the configs, and checks those that do not belong to a module.
    pub(crate) fn new(properties: &Arc<BTreeMap<String, String>>) -> Result<Self, String> {
        for (name, value) in properties.iter() {
            match PROPERTIES.iter().find(|property| property.name == name) {
                None if name.starts_with(PREFIX) || name.len() > MAX_KEY_LEN => {
                    return Err(format!(
                        "unknown topic config, name=`{name}`: see docs/reference/topic-properties.md"
                    ));
                }
                Some(property) if matches!(property.kind, Kind::Word(words) if !words.contains(&value.trim())) =>
                {
                    return Err(format!(
                        "topic config {name} must be {}, value=`{value}`",
                        property.expectation()
                    ));
                }
                _ => {}
            }
        }
        let value = |name| properties.get(name).map(|value| value.trim());
        Ok(Self {
            properties: Arc::clone(properties),
            module: value(MODULE).unwrap_or(DEFAULT_MODULE).to_owned(),
            rules: rules(properties).map(str::to_owned).collect(),
            is_exact: true,
            may_rewrite: value(REWRITE) == Some("allow"),
            validates: value(VALIDATION) == Some("records"),
            generation: GENERATIONS.fetch_add(1, Relaxed),
            id: OnceLock::new(),
            name_for_rules: OnceLock::new(),
            supported_by: Mutex::default(),
        })
    }

    /// Returns the value of a module key.
    pub(crate) fn key(&self, name: &str) -> Option<&String> {
        self.properties.get(name).filter(|_| is_module_key(name))
    }

    /// Returns the keys for a new version of a module, if the topic has any or selects it as a rule.
    pub(crate) fn topic_keys(
        &self,
        topic: &str,
        modules: &Modules,
        (name, described): (&str, &str),
    ) -> Option<TopicKeys> {
        let is_rule = self.rules.iter().any(|rule| rule == name);
        let (read, unread) =
            (is_rule || self.module == name && self.has_keys()).then(|| self.keys(modules, described))?;
        Some(TopicKeys { topic: topic.to_owned(), read, unread: if is_rule { Vec::new() } else { unread } })
    }

    /// Returns the policy of a partition. Its cluster enforces its own limits.
    pub(crate) fn policy(&self, topic_id: (u64, u64), partition: i32) -> Policy {
        Policy {
            exact: self.is_exact,
            rewind_truncate: false,
            validate_records: self.validates,
            may_rewrite: self.may_rewrite,
            compacted: false,
            log_append_time: false,
            max_message_bytes: i32::MAX.unsigned_abs(),
            segment_bytes: i32::MAX.unsigned_abs(),
            before_max_ms: i64::MAX,
            after_max_ms: i64::MAX,
            min_insync: 1,
            topic_id,
            partition: partition.unsigned_abs(),
            config_generation: self.generation,
        }
    }

    /// Returns the names of the module and the rules, in the order in which they judge.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.module).chain(&self.rules)
    }

    pub(crate) fn has_keys(&self) -> bool {
        self.properties.keys().any(|name| is_module_key(name))
    }

    /// Returns the keys that belong to a module with this name in its description, and the names of those that belong to none of
    /// the topic's rules either. Names
    /// may contain dots, so a key belongs to the module with the longest matching name.
    pub(crate) fn keys(&self, modules: &Modules, described: &str) -> (Vec<(String, String)>, Vec<String>) {
        let names = modules.described_names();
        let owner = |key: &str| {
            let is_under = |name: &&str| key.strip_prefix(name).is_some_and(|rest| rest.starts_with('.'));
            names
                .values()
                .map(String::as_str)
                .chain([described])
                .filter(is_under)
                .max_by_key(|name| name.len())
        };
        let is_of_rule = |key: &str| {
            self.rules.iter().any(|rule| names.get(rule).is_some_and(|name| owner(key) == Some(name)))
        };
        let keys = self.properties.iter().filter(|(name, _)| is_module_key(name));
        let (read, other): (Vec<_>, Vec<_>) = keys
            .map(|(name, value)| (name.clone(), value.clone()))
            .partition(|(name, _)| owner(name) == Some(described));
        (read, other.into_iter().map(|(name, _)| name).filter(|name| !is_of_rule(name)).collect())
    }

    pub(crate) fn is_supported_by(&self, name: &str, stamp: Option<Stamp>) -> bool {
        stamp.is_some() && self.supported_by.lock().get(name) == stamp.as_ref()
    }

    /// Checks that a judge's module judges such topics, and reads and accepts all keys. Otherwise, data that a key protects
    /// would be copied unchanged.
    pub(crate) fn check_module(
        &self,
        modules: &Modules,
        judge: &SlotJudge<impl Partition>,
    ) -> Result<(), String> {
        let name = judge.slot().name();
        let stamp = judge.judged_by();
        if self.is_supported_by(name, stamp) {
            return Ok(());
        }
        let described = judge.describe();
        let is_rule = modules.has_rule(name);
        let module = format!("module {name} ({} {})", described.name, described.version);
        if (name == self.module) == is_rule || (!is_rule && self.rules.iter().any(|rule| rule == name)) {
            return Err(format!("{module} must be selected by {}", if is_rule { RULES } else { MODULE }));
        }
        if !self.is_exact && !described.supports_normal {
            return Err(format!("{module} does not judge normal topics"));
        }
        if self.is_exact && !described.supports_exact {
            return Err(format!("{module} does not judge copies: use one that supports exact topics"));
        }
        let (read, unread) = self.keys(modules, &described.name);
        if let Some(key) = unread.first().filter(|_| !is_rule) {
            return Err(format!(
                "topic config {key} has no effect with {module}, whose keys begin with `{}.`: correct its name, or use \
                 a module that supports it",
                described.name
            ));
        }
        if is_rule || !read.is_empty() {
            let mut checks = std::iter::repeat_with(|| judge.check_configuration(&read));
            let is_late = |checked: &Result<_, _>| {
                matches!(checked, Err(Misconfigured::Failed(Failure::Deadline { .. })))
            };
            let checked = checks.by_ref().take(LATE_CHECKS_MAX).find(|checked| !is_late(checked));
            if let Some(Err(error)) = checked.or_else(|| checks.next()) {
                return Err(super::printable(&format!("{module} refuses the topic's keys: {error}")));
            }
        }
        self.supported_by.lock().extend(stamp.map(|stamp| (name.to_owned(), stamp)));
        Ok(())
    }
}

fn is_module_key(name: &str) -> bool {
    PROPERTIES.iter().all(|property| property.name != name)
}
