//! Checks the module, the rules and the module keys that a topic selects.

use std::sync::Arc;

use verbatim_topics::module_keys::RULES_MAX;

use super::Topics;
use crate::catalogue::topic_config::{self, TopicConfig};
use crate::catalogue::values::{ConfigChange, Values};
use crate::catalogue::{Topic, module_keys, properties};
use crate::errors::ApiError;
use crate::partition::Judges;

impl Topics {
    /// Asks the topic's module and rules to validate their keys after a change.
    pub(super) async fn validate_keys(&self, change: ConfigChange<'_>) -> Result<(), ApiError> {
        let asked = module_keys::to_validate(&self.judges.names(), change);
        if asked.is_empty() {
            return Ok(());
        }
        let judges = Arc::clone(&self.judges);
        let check = move |(module, keys): &(String, Vec<_>)| {
            judges.check_keys(module, keys).map_err(|error| {
                ApiError::config(format!("the module `{module}` refuses the topic's keys: {error}"))
            })
        };
        // Run on a blocking thread, because a module may take long.
        tokio::task::spawn_blocking(move || asked.iter().try_for_each(check))
            .await
            .map_err(|error| ApiError::storage(format!("a module cannot validate its keys: {error}")))?
    }
}

/// Checks a change of a topic's modules and their keys for a host that has these modules. The modules are not asked.
pub(super) fn check_selection(judges: &dyn Judges, topic: &Topic, values: &Values) -> Result<(), ApiError> {
    let names = judges.names();
    let change = ConfigChange { before: &topic.values, after: values };
    module_keys::check_change(&names, change, &topic.known_inactive_keys(&names), false)?;
    topic_config::check_lengths(change)?;
    check_selected(judges, &topic.config, &TopicConfig::read(values)?)
}

/// Checks what a change selects. Modules that were selected before need not be loaded, so that they block no other change.
pub(super) fn check_selected(
    judges: &dyn Judges,
    before: &TopicConfig,
    after: &TopicConfig,
) -> Result<(), ApiError> {
    if (&before.module, before.exact) != (&after.module, after.exact) {
        check_admission(judges, after)?;
    }
    check_rules(judges, &before.rules, &after.rules)
}

/// Checks that the module and the rules of a topic are loaded and judge such topics.
pub(crate) fn check_module(judges: &dyn Judges, config: &TopicConfig) -> Result<(), ApiError> {
    check_admission(judges, config).and_then(|()| check_rules(judges, &[], &config.rules))
}

fn check_admission(judges: &dyn Judges, config: &TopicConfig) -> Result<(), ApiError> {
    let name = &config.module;
    let property = properties::MODULE;
    let text = if !judges.knows(name) {
        format!("topic config {property} must name a module that is loaded on this host, value=`{name}`")
    } else if judges.is_rule(name) {
        format!(
            "topic config {property} cannot name a rule: put it into {}, value=`{name}`",
            properties::RULES
        )
    } else if !judges.judges(name, config.exact) {
        let mode = if config.exact { "exact" } else { "normal" };
        let exact = properties::EXACT;
        format!(
            "topic config {property} must name a module that supports {mode} topics, value=`{name}`, {exact}=`{}`",
            config.exact
        )
    } else {
        return Ok(());
    };
    Err(ApiError::config(text))
}

fn check_rules(judges: &dyn Judges, before: &[String], rules: &[String]) -> Result<(), ApiError> {
    let wrong = |expected: &str, value: &str| {
        Err(ApiError::config(format!("topic config {} must {expected}, value=`{value}`", properties::RULES)))
    };
    if rules.len() > RULES_MAX {
        return wrong(&format!("name at most {RULES_MAX} rules"), &format!("{} names", rules.len()));
    }
    for (place, name) in rules.iter().enumerate() {
        if rules.iter().take(place).any(|earlier| earlier == name) {
            return wrong("name each rule once", name);
        } else if before.contains(name) {
            continue;
        } else if !judges.knows(name) {
            return wrong(
                "name rules that are loaded on this host: add one with `verbatim module deploy`",
                name,
            );
        } else if !judges.is_rule(name) {
            return wrong(&format!("name only rules: select other modules by {}", properties::MODULE), name);
        }
    }
    Ok(())
}
