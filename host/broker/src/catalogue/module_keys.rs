//! Topic configs that belong to modules. A module key consists of the name in the module's description, a
//! dot, and a name chosen by the module.
//!
//! The host stores the keys and asks the module to validate them when they are set and when the topic selects
//! the module. A key may protect the topic, for example with a masking rule. A topic can therefore only have
//! keys that its module supports. If another module is active nevertheless, after a forced swap or a start
//! with other modules, writes to the topic are refused.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_engine::MAX_KEY_LEN;

use super::properties::{self, Property};
use super::values::{ConfigChange, Values, text};
use crate::errors::ApiError;

/// The maximum length of a value in bytes. DescribeConfigs cannot return longer strings before v4.
pub(crate) const VALUE_BYTES_MAX: usize = 32_767;
/// The maximum number of module keys of a topic.
const KEYS_MAX: usize = 256;
/// The maximum size of all module keys of a topic in bytes, including values. Every change rewrites the whole
/// catalogue.
pub(crate) const TOTAL_BYTES_MAX: usize = 128 << 10;

/// Returns the module keys among a topic's configs. These are the keys that are not in the table of
/// configs.
pub(crate) fn of(values: &Values) -> impl Iterator<Item = (&String, &String)> {
    values.iter().filter(|(name, _)| Property::find(name).is_none())
}

/// Returns the value of a module key. The host's own configs are hidden from modules.
pub(crate) fn get<'a>(values: &'a Values, key: &str) -> Option<&'a String> {
    values.get(key).filter(|_| Property::find(key).is_none())
}

/// Checks format, length and number of a topic's module keys, regardless of the loaded modules.
///
/// # Errors
/// Returns INVALID_CONFIG with key, value and expectation.
pub(crate) fn check_form(values: &Values) -> Result<(), ApiError> {
    let (mut count, mut total) = (0_usize, 0_usize);
    for (name, value) in of(values) {
        if !is_form(name) {
            return Err(unknown(name, ""));
        }
        if name.len() > MAX_KEY_LEN {
            let text = format!(
                "a module key must have at most {MAX_KEY_LEN} bytes, length=`{}`, name=`{name}`",
                name.len()
            );
            return Err(ApiError::config(text));
        }
        check_length(name, value)?;
        count = count.saturating_add(1);
        total = total.saturating_add(name.len()).saturating_add(value.len());
    }
    if count > KEYS_MAX {
        let text = format!("a topic must have at most {KEYS_MAX} module keys, number=`{count}`");
        return Err(ApiError::config(text));
    }
    if total > TOTAL_BYTES_MAX {
        let text = format!(
            "the module keys of a topic and their values must have at most {TOTAL_BYTES_MAX} bytes in total, length=`{total}`"
        );
        return Err(ApiError::config(text));
    }
    Ok(())
}

/// Checks the length of a value.
///
/// # Errors
/// Returns INVALID_CONFIG with key, length and expectation.
pub(crate) fn check_length(name: &str, value: &str) -> Result<(), ApiError> {
    let length = value.len();
    if length <= VALUE_BYTES_MAX {
        return Ok(());
    }
    Err(ApiError::config(format!(
        "topic config {name} must have a value of at most {VALUE_BYTES_MAX} bytes, length=`{length}`"
    )))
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
    Err(unknown(name, &format!(", modules=`{modules}`")))
}

/// Returns the topic's keys that belong to a module, in order. `described` is the name in its description,
/// and `names` contains the modules that are loaded on the host.
#[must_use]
pub fn read(
    values: &BTreeMap<String, String>,
    names: &BTreeMap<String, String>,
    described: &str,
) -> Vec<(String, String)> {
    let own = of(values).filter(|(name, _)| reads(names, described, name));
    own.map(|(name, value)| (name.clone(), value.clone())).collect()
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

fn reads(names: &BTreeMap<String, String>, described: &str, key: &str) -> bool {
    owner(names.values().map(String::as_str).chain([described]), key) == Some(described)
}

/// Returns the module to which a key belongs. Names may contain dots, so the longest match is used.
fn owner<'a>(
    described: impl Iterator<Item = &'a (impl AsRef<str> + ?Sized + 'a)>,
    key: &str,
) -> Option<&'a str> {
    described.map(AsRef::as_ref).filter(|name| is_under(name, key)).max_by_key(|name| name.len())
}

pub(super) fn is_under(module: &str, key: &str) -> bool {
    let rest = key.strip_prefix(module).and_then(|rest| rest.strip_prefix('.'));
    !module.is_empty() && rest.is_some_and(|rest| !rest.is_empty())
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
    let (module, rules) = (properties::MODULE, properties::RULES);
    ApiError::config(format!(
        "topic config {name} has no effect with {module}=`{chosen}`: in the same change, delete it, or set {module} to a module \
         that supports it, or add such a rule to {rules}, modules=`{readers}`"
    ))
}

fn is_form(name: &str) -> bool {
    name.split_once('.').is_some_and(|(module, rest)| !module.is_empty() && !rest.is_empty())
}

fn unknown(name: &str, more: &str) -> ApiError {
    ApiError::config(format!(
        "unknown topic config, expected one of docs/reference/topic-properties.md or a module key such as \
         redact.mask.json{more}, name=`{name}`"
    ))
}
