//! Topic configs that belong to modules. A module key consists of the name in the module's description, a
//! dot, and a name chosen by the module.

use std::collections::BTreeMap;

use verbatim_engine::MAX_KEY_LEN;

use crate::Values;
use crate::properties::{self, Property};

/// The maximum number of rules of a topic, all of which run on the thread that appends its batches.
pub const RULES_MAX: usize = 16;
/// The maximum length of a value in bytes. DescribeConfigs cannot return longer strings before v4.
pub const VALUE_BYTES_MAX: usize = 32_767;
/// The maximum number of module keys of a topic.
const KEYS_MAX: usize = 256;
/// The maximum size of all module keys of a topic in bytes, including values. Every change rewrites the whole
/// catalogue.
pub const TOTAL_BYTES_MAX: usize = 128 << 10;

/// Returns the module keys among a topic's configs. These are the keys that are not in the table of
/// configs.
pub fn of(values: &Values) -> impl Iterator<Item = (&String, &String)> {
    values.iter().filter(|(name, _)| Property::find(name).is_none())
}

/// Checks the number and size of a topic's rules and keys.
///
/// # Errors
/// Returns the limit that is exceeded.
pub fn check_limits(values: &Values) -> Result<(), String> {
    match properties::rules(values).count() {
        ..=RULES_MAX => check_form(values),
        _ => Err(format!("a topic can have at most {RULES_MAX} rules")),
    }
}

/// Checks format, length and number of a topic's module keys, regardless of the loaded modules.
///
/// # Errors
/// Returns a message with key, value and expectation.
pub fn check_form(values: &Values) -> Result<(), String> {
    let mut count = 0_usize;
    let mut total = 0_usize;
    for (name, value) in of(values) {
        if !is_form(name) {
            return Err(unknown(name, ""));
        }
        if name.len() > MAX_KEY_LEN {
            let text = format!(
                "a module key must have at most {MAX_KEY_LEN} bytes, length=`{}`, name=`{name}`",
                name.len()
            );
            return Err(text);
        }
        check_length(name, value)?;
        count = count.saturating_add(1);
        total = total.saturating_add(name.len()).saturating_add(value.len());
    }
    if count > KEYS_MAX {
        let text = format!("a topic must have at most {KEYS_MAX} module keys, number=`{count}`");
        return Err(text);
    }
    if total > TOTAL_BYTES_MAX {
        let text = format!(
            "the module keys of a topic and their values must have at most {TOTAL_BYTES_MAX} bytes in total, length=`{total}`"
        );
        return Err(text);
    }
    Ok(())
}

/// Checks the length of a value.
///
/// # Errors
/// Returns a message with key, length and expectation.
pub fn check_length(name: &str, value: &str) -> Result<(), String> {
    let length = value.len();
    if length <= VALUE_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "topic config {name} must have a value of at most {VALUE_BYTES_MAX} bytes, length=`{length}`"
    ))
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

/// Returns true if a key belongs to the module with this name in its description.
pub fn reads(names: &BTreeMap<String, String>, described: &str, key: &str) -> bool {
    owner(names.values().map(String::as_str).chain([described]), key) == Some(described)
}

/// Returns the module to which a key belongs. Names may contain dots, so the longest match is used.
pub fn owner<'a>(
    described: impl Iterator<Item = &'a (impl AsRef<str> + ?Sized + 'a)>,
    key: &str,
) -> Option<&'a str> {
    described.map(AsRef::as_ref).filter(|name| is_under(name, key)).max_by_key(|name| name.len())
}

/// Returns true if a key consists of the module's name, a dot and more.
pub fn is_under(module: &str, key: &str) -> bool {
    let rest = key.strip_prefix(module).and_then(|rest| rest.strip_prefix('.'));
    !module.is_empty() && rest.is_some_and(|rest| !rest.is_empty())
}

fn is_form(name: &str) -> bool {
    name.split_once('.').is_some_and(|(module, rest)| !module.is_empty() && !rest.is_empty())
}

/// Returns the message for a config that does not exist. `more` has further fields of the message.
pub fn unknown(name: &str, more: &str) -> String {
    format!(
        "unknown topic config, expected one of docs/reference/topic-properties.md or a module key such as \
         redact.mask.json{more}, name=`{name}`"
    )
}
