//! The changes of properties with which topics select a module or cease to.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_broker::properties::{DEFAULT_MODULE, MODULE, RULES, rules};
use verbatim_broker::{Choosing, Judges as _};
use verbatim_engine::{Module, keys_of};

use super::{DeployError, Deployment};
use crate::modules::{Modules, Topics};

type Properties = BTreeMap<String, String>;
/// Properties to set, and those to delete, which have no value.
type Changes = Vec<(String, Option<String>)>;

/// The changes of several topics.
#[derive(Default)]
pub(super) struct Selection<'a> {
    host: Option<&'a Choosing>,
    changes: Vec<(String, Changes)>,
    /// The different sets of keys that the module would have.
    keys: BTreeSet<Vec<(String, String)>>,
}

impl<'a> Selection<'a> {
    /// Returns the changes that apply a module to the topics of a deployment. The module has accepted their keys.
    pub(super) fn adding(
        name: &str,
        module: &Module,
        deployment: &Deployment<'_>,
        topics: &'a dyn Topics,
    ) -> Result<Self, DeployError> {
        let described = &module.inspect().description.name;
        if let Some((key, _)) =
            deployment.keys.iter().find(|(key, value)| keys_of(described, [(key, value)]).is_empty())
        {
            return Err(DeployError::Invalid(format!(
                "the keys of this module begin with `{described}.`, key=`{key}`"
            )));
        }
        if deployment.topics.is_empty() && !deployment.keys.is_empty() {
            return Err(DeployError::Invalid("keys belong to topics: name them with --topics".to_owned()));
        }
        let mut sets = BTreeSet::new();
        let mut selection = Self::of(&deployment.topics, topics, |topic, properties| {
            let given = deployment.keys.iter().map(|(key, value)| (key.clone(), value.trim().to_owned()));
            let keys: Properties = keys_of(described, properties).into_iter().chain(given.clone()).collect();
            let keys: Vec<_> = keys.into_iter().collect();
            if sets.insert(keys.clone()) && (module.is_rule() || !keys.is_empty()) {
                module
                    .check_configuration(&keys)
                    .map_err(|source| DeployError::Keys { topic: topic.to_owned(), source })?;
            }
            let selects = selecting(name, module.is_rule(), topic, properties)?;
            Ok(given.chain([selects]).map(|(key, value)| (key, Some(value))).collect())
        })?;
        selection.keys = sets;
        Ok(selection)
    }

    /// Returns the changes that take a module and its keys off these topics.
    pub(super) fn removing(
        name: &str,
        from: &[String],
        modules: &Modules,
        topics: &'a dyn Topics,
    ) -> Result<Self, DeployError> {
        if from.is_empty() || name == DEFAULT_MODULE {
            let reason = if from.is_empty() {
                "none of these topics selects the module"
            } else {
                "topics need this module"
            };
            return Err(DeployError::Invalid(format!("{reason}, name=`{name}`")));
        }
        let names = modules.names();
        let described = names.get(name).map_or(name, String::as_str);
        Self::of(from, topics, |_, properties| {
            let others: Vec<&str> = rules(properties).filter(|rule| *rule != name).collect();
            let mut changes = vec![(RULES.to_owned(), (!others.is_empty()).then(|| others.join(",")))];
            changes.extend((module(properties) == name).then(|| (MODULE.to_owned(), None)));
            let mut remaining = others.into_iter().chain([module(properties)]).filter(|other| *other != name);
            // The same rule may be selected under a second name.
            if !remaining.any(|other| names.get(other).is_some_and(|other| other == described)) {
                changes.extend(keys_of(described, properties).into_iter().map(|(key, _)| (key, None)));
            }
            Ok(changes)
        })
    }

    fn of(
        names: &[String],
        topics: &'a dyn Topics,
        mut changes: impl FnMut(&str, &Properties) -> Result<Changes, DeployError>,
    ) -> Result<Self, DeployError> {
        if names.is_empty() {
            return Ok(Self::default());
        }
        let no_host =
            "a direct mirror selects the modules of its copies by --target-config: leave out --topics";
        let host = topics.host().ok_or_else(|| DeployError::Invalid(no_host.to_owned()))?;
        let all = host.properties();
        let of_topic = |topic: &String| {
            let unknown = || DeployError::Invalid(format!("there is no such topic, topic=`{topic}`"));
            Ok((topic.clone(), changes(topic, all.get(topic).ok_or_else(unknown)?)?))
        };
        let changes = names.iter().map(of_topic).collect::<Result<_, DeployError>>()?;
        Ok(Self { host: Some(host), changes, keys: BTreeSet::new() })
    }

    /// Returns the keys of one of the topics.
    pub(super) fn keys(&self) -> Vec<(String, String)> {
        self.keys.last().cloned().unwrap_or_default()
    }

    /// Validates all changes, and then makes them.
    pub(super) fn apply(self) -> Result<(), DeployError> {
        let Some(host) = self.host else { return Ok(()) };
        for validate_only in [true, false] {
            for (place, (topic, changes)) in self.changes.iter().enumerate() {
                let changed = if validate_only { 0 } else { place };
                let altered = host.alter(topic, changes.clone(), validate_only);
                altered.map_err(|reason| DeployError::Topic { topic: topic.clone(), reason, changed })?;
            }
        }
        Ok(())
    }
}

/// Returns the topics that select a module, in a cluster also those of other hosts.
pub(super) fn users(name: &str, topics: &dyn Topics) -> BTreeSet<String> {
    let all = topics.host().map(Choosing::properties).unwrap_or_default();
    let selects =
        |properties: &Properties| module(properties) == name || rules(properties).any(|rule| rule == name);
    let users = all.into_iter().filter(|(_, properties)| selects(properties)).map(|(topic, _)| topic);
    users.chain(topics.of_mode(name, true)).collect()
}

/// Returns the property with which a topic selects a module. A rule is added after the others.
fn selecting(
    name: &str,
    is_rule: bool,
    topic: &str,
    properties: &Properties,
) -> Result<(String, String), DeployError> {
    let current = module(properties);
    if is_rule {
        let is_new = rules(properties).all(|rule| rule != name);
        let all: Vec<&str> = rules(properties).chain(is_new.then_some(name)).collect();
        Ok((RULES.to_owned(), all.join(",")))
    } else if [name, DEFAULT_MODULE].contains(&current) {
        Ok((MODULE.to_owned(), name.to_owned()))
    } else {
        Err(DeployError::Invalid(format!(
            "a topic has one admission module: take {current} off it with `verbatim module remove` first, topic=`{topic}`"
        )))
    }
}

fn module(properties: &Properties) -> &str {
    properties.get(MODULE).map_or(DEFAULT_MODULE, |name| name.trim())
}
