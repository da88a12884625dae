//! Checks changes of module keys.
//!
//! The host stores the keys and asks the module to validate them when they are set and when the topic selects
//! the module. A key may protect the topic, for example with a masking rule. A topic can therefore only have
//! keys that its module supports. If another module is active nevertheless, after a forced swap or a start
//! with other modules, writes to the topic are refused.

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use verbatim_topics::module_keys::{is_under, of, read};
use verbatim_topics::module_keys::{owner, reads, unknown};

use super::properties::{self, Property};
use super::values::{ConfigChange, Values, text};
use crate::errors::ApiError;

/// Returns the value of a module key. The host's own configs are hidden from modules.
pub(crate) fn get<'a>(values: &'a Values, key: &str) -> Option<&'a String> {
    values.get(key).filter(|_| Property::find(key).is_none())
}

/// Checks the name of a new key. `names` contains the loaded modules.
///
/// # Errors
/// Returns INVALID_CONFIG with the names of the loaded modules if the key belongs to none of them.
pub(crate) fn check_name(names: &BTreeMap<String, String>, name: &str) -> Result<(), ApiError> {
    if owner(names.values(), name).is_some() {
        return Ok(());
    }
    if let Some((held, described)) = names.iter().find(|(held, _)| is_under(held, name)) {
        let text = format!(
            "unknown topic config: the keys of the module `{held}` begin with `{described}.`, \
             name=`{name}`"
        );
        return Err(ApiError::config(text));
    }
    let modules: BTreeSet<&str> = names.values().map(String::as_str).collect();
    let modules = modules.into_iter().collect::<Vec<_>>().join(", ");
    Err(ApiError::config(unknown(name, &format!(", modules=`{modules}`"))))
}

/// Returns the names of the topic's keys that belong neither to the module nor to one of the topic's rules.
pub(crate) fn unread<'a>(
    values: &'a Values,
    names: &BTreeMap<String, String>,
    described: &str,
) -> impl Iterator<Item = &'a str> {
    // The keys of a rule that is missing at the moment are not to be blamed.
    let readers: Vec<&str> = properties::rules(values)
        .map(|rule| names.get(rule).map_or(rule, String::as_str))
        .chain([described])
        .collect();
    let is_unread = |key: &&str| !readers.iter().any(|reader| reads(names, reader, key));
    of(values).map(|(name, _)| name.as_str()).filter(is_unread).collect::<Vec<_>>().into_iter()
}

/// Returns the modules that must validate their keys after a change, each with all its keys.
///
/// The topic's module is asked if the change sets any key or selects the module; its keys can always be removed. A rule is
/// asked if the change selects it or alters its keys in any way, because it may require some.
pub(crate) fn to_validate(
    names: &BTreeMap<String, String>,
    ConfigChange { before, after }: ConfigChange<'_>,
) -> Vec<(String, Vec<(String, String)>)> {
    let keys = |values, module: &str| Some(read(values, names, names.get(module)?));
    let chosen = text(after, properties::MODULE);
    let is_concerned = text(before, properties::MODULE) != chosen || set(before, after).next().is_some();
    let of_module = keys(after, chosen).filter(|keys| is_concerned && !keys.is_empty());
    let of_rules = properties::rules(after).filter_map(|rule| {
        let is_new = properties::rules(before).all(|known| known != rule);
        let now = keys(after, rule).filter(|now| is_new || Some(now) != keys(before, rule).as_ref())?;
        Some((rule.to_owned(), now))
    });
    of_module.map(|keys| (chosen.to_owned(), keys)).into_iter().chain(of_rules).collect()
}

/// Checks a change of module keys. A new value needs a module with that name. The topic's module must support
/// every key that is set, and all keys if the change selects the module, except for `inactive` ones. A mirror
/// must not change module keys, because it would copy the source's rules or remove the target's.
///
/// # Errors
/// Returns INVALID_CONFIG with the names of the loaded modules, or POLICY_VIOLATION for a mirror.
pub(crate) fn check_change(
    names: &BTreeMap<String, String>,
    ConfigChange { before, after }: ConfigChange<'_>,
    inactive: &BTreeSet<String>,
    by_mirror: bool,
) -> Result<(), ApiError> {
    let removed = of(before).find(|(name, _)| !after.contains_key(*name));
    if by_mirror && let Some((name, _)) = removed.or(set(before, after).next()) {
        let text = format!("module keys cannot be changed by a mirror, name=`{name}`");
        return Err(ApiError::policy(text));
    }
    if by_mirror && !properties::rules(before).eq(properties::rules(after)) {
        return Err(ApiError::policy(format!("{} cannot be changed by a mirror", properties::RULES)));
    }
    set(before, after).try_for_each(|(name, _)| check_name(names, name))?;
    let chosen = text(after, properties::MODULE);
    let is_chosen_now =
        text(before, properties::MODULE) != chosen || !properties::rules(before).eq(properties::rules(after));
    let described = names.get(chosen).map_or("", String::as_str);
    let is_concerned = |name: &&str| is_chosen_now || set(before, after).any(|(set, _)| set == name);
    match unread(after, names, described).filter(|name| !inactive.contains(*name)).find(is_concerned) {
        Some(name) => Err(without_effect(names, name, chosen)),
        None => Ok(()),
    }
}

/// Returns the keys that a change adds or modifies.
fn set<'a>(before: &'a Values, after: &'a Values) -> impl Iterator<Item = (&'a String, &'a String)> {
    of(after).filter(|(name, value)| before.get(*name) != Some(value))
}

/// Creates the error for a key that would have no effect because another module is selected.
fn without_effect(names: &BTreeMap<String, String>, name: &str, chosen: &str) -> ApiError {
    let reader = owner(names.values(), name);
    let readers = names.iter().filter(|(_, described)| Some(described.as_str()) == reader);
    let readers = readers.map(|(held, _)| held.as_str()).collect::<Vec<_>>().join(", ");
    let module = properties::MODULE;
    let rules = properties::RULES;
    ApiError::config(format!(
        "topic config {name} has no effect with {module}=`{chosen}`: in the same change, delete it, or set {module} to a module \
         that supports it, or add such a rule to {rules}, modules=`{readers}`"
    ))
}
