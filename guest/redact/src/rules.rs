//! The redaction rules, read from the module's own configuration.

use std::fmt::Display;
use std::ops::Range;

use field_paths::{NotJson, Path};
use verbatim_kit::batch::{Record, RecordHeader};
use verbatim_kit::{Reason, Refusal, refuse};

use crate::json;
use crate::names::Names;
use crate::paths::{PATHS_MAX, Paths};

/// The replacement for a masked value.
pub(crate) const MASK: &[u8] = b"***";

/// The replacement for a masked field in a JSON text.
pub(crate) const JSON_MASK: &[u8] = b"\"***\"";

/// The key that determines how records with invalid JSON are treated.
pub(crate) const INVALID_JSON: &str = "redact.json.invalid";

/// All keys.
const KEYS: [&str; 7] = [
    "redact.drop.keys",
    "redact.drop.headers",
    "redact.drop.json",
    "redact.mask.keys",
    "redact.mask.headers",
    "redact.mask.json",
    INVALID_JSON,
];

/// Kafka's error code for an invalid configuration.
const INVALID_CONFIG: u16 = 40;

/// The rules of a topic. There is at least one.
#[derive(Debug)]
pub(crate) struct Rules {
    drop: Selection,
    mask: Selection,
    invalid_json: InvalidJson,
}

/// Selects records by key, header or JSON field.
#[derive(Debug)]
struct Selection {
    keys: Names,
    headers: Names,
    json: Paths,
}

/// The treatment of records whose value is not JSON, if a rule selects JSON fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InvalidJson {
    Refuse,
    /// The value becomes [`MASK`].
    Mask,
    Drop,
    /// The value is stored in plain text, whatever it contains.
    Keep,
}

/// The treatment of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The record stays unchanged.
    Kept,
    /// The record is removed.
    Dropped,
    /// The record gets this value, and its headers are masked.
    Masked(Value),
    /// The record is a tombstone that a rule selects. Only its key remains.
    KeyOnly,
}

/// The new value of a masked record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    /// The value stays unchanged.
    Same,
    /// The whole value becomes [`MASK`].
    Whole,
    /// Some fields of the value become [`JSON_MASK`].
    Fields,
}

/// Checks the complete set of keys that a topic has for this module.
///
/// # Errors
/// Returns the first unknown key or invalid value.
pub(crate) fn check(keys: &[(String, String)]) -> Result<(), Refusal> {
    if let Some((unknown, value)) = keys.iter().find(|(name, _)| !KEYS.contains(&name.as_str())) {
        return Err(misconfigured(unknown, value, format!("set by one of the keys {}", KEYS.join(", "))));
    }
    // These come from a file, and would silently become a part of a name.
    for (name, value) in keys.iter().filter(|(name, _)| name.ends_with(".keys") || name.ends_with(".headers"))
    {
        if let Some(item) = verbatim_kit::items(value).find(|item| item.contains(['\r', '\n', '\u{feff}'])) {
            let expected = "names with commas between them, without line breaks or byte order marks";
            return Err(misconfigured(name, item.escape_debug(), expected));
        }
    }
    let value = |key: &str| keys.iter().find(|(name, _)| name == key).map(|(_, value)| value.clone());
    Rules::read(value).map(|_| ())
}

impl Rules {
    /// Reads the topic's rules from the values of its keys. `None` if there is no rule.
    ///
    /// # Errors
    /// An invalid configuration refuses every request (40), so that nothing is stored unredacted.
    pub(crate) fn read(mut value: impl FnMut(&str) -> Option<String>) -> Result<Option<Self>, Refusal> {
        let drop = Selection::read(&mut value, "redact.drop")?;
        let mask = Selection::read(&mut value, "redact.mask")?;
        let invalid_json = match value(INVALID_JSON).as_deref().map(str::trim) {
            None | Some("refuse") => InvalidJson::Refuse,
            Some("mask") => InvalidJson::Mask,
            Some("drop") => InvalidJson::Drop,
            Some("keep") => InvalidJson::Keep,
            Some(other) => {
                return Err(misconfigured(INVALID_JSON, other, "`refuse`, `mask`, `drop` or `keep`"));
            }
        };
        if drop.is_empty() && mask.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self { drop, mask, invalid_json }))
    }

    /// Determines the treatment of a record. Reports the fields of the value to mask, in their order; they
    /// are relevant only if the result is [`Value::Fields`].
    ///
    /// # Errors
    /// Fails if the value is not JSON and the configuration refuses such values.
    pub(crate) fn judge(
        &self,
        record: &Record<'_>,
        on_field: impl FnMut(Range<usize>),
    ) -> Result<Fate, NotJson> {
        let mut headers = record.headers;
        if self.drop.has_key(record)
            || (!self.drop.headers.is_empty() && headers.any(|header| self.drop.has_header(&header)))
        {
            return Ok(dropped(record));
        }
        let fate = record.value.map_or(Ok(Fate::Kept), |value| self.judge_value(record, value, on_field))?;
        let masks_header = || {
            let mut headers = record.headers;
            !self.mask.headers.is_empty() && headers.any(|header| self.masks(&header))
        };
        Ok(if fate == Fate::Kept && masks_header() { Fate::Masked(Value::Same) } else { fate })
    }

    /// Returns true if this header's value must be masked and is not masked yet. A null value needs no mask.
    pub(crate) fn masks(&self, header: &RecordHeader<'_>) -> bool {
        self.mask.has_header(header) && header.value.is_some_and(|value| value != MASK)
    }

    /// Applies the rules to a record's value, which is not null.
    fn judge_value(
        &self,
        record: &Record<'_>,
        value: &[u8],
        mut on_field: impl FnMut(Range<usize>),
    ) -> Result<Fate, NotJson> {
        if value == MASK {
            return Ok(Fate::Kept);
        }
        let is_whole = self.mask.has_key(record);
        let mut masked = is_whole.then_some(Value::Whole);
        let fields = (!is_whole).then_some(&self.mask.json);
        let read = json::find(value, Some(&self.drop.json), fields, |field| {
            if value.get(field.clone()) != Some(JSON_MASK) {
                masked = Some(Value::Fields);
                on_field(field);
            }
        });
        let left = |masked: Option<Value>| masked.map_or(Fate::Kept, Fate::Masked);
        match (read, self.invalid_json) {
            (Ok(is_dropped), _) => Ok(if is_dropped { Fate::Dropped } else { left(masked) }),
            (Err(NotJson), InvalidJson::Refuse) => Err(NotJson),
            (Err(NotJson), InvalidJson::Mask) => Ok(Fate::Masked(Value::Whole)),
            (Err(NotJson), InvalidJson::Drop) => Ok(Fate::Dropped),
            (Err(NotJson), InvalidJson::Keep) => Ok(left(masked.filter(|_| is_whole))),
        }
    }
}

/// Returns the treatment of a record that a rule drops by its key or a header. A tombstone keeps its key,
/// because it erases data that was stored before the rule existed.
fn dropped(record: &Record<'_>) -> Fate {
    let is_tombstone = record.key.is_some() && record.value.is_none();
    match (is_tombstone, record.headers.is_empty()) {
        (false, _) => Fate::Dropped,
        (true, false) => Fate::KeyOnly,
        (true, true) => Fate::Kept,
    }
}

impl Selection {
    fn read(value: &mut dyn FnMut(&str) -> Option<String>, prefix: &str) -> Result<Self, Refusal> {
        let mut named = |what| {
            let key = format!("{prefix}.{what}");
            value(&key).map_or(Ok(Names::default()), |value| plain_names(&key, value))
        };
        let keys = named("keys")?;
        let headers = named("headers")?;
        let key = format!("{prefix}.json");
        let json = value(&key).map_or(Ok(Paths::default()), |value| paths(&key, &value))?;
        Ok(Self { keys, headers, json })
    }

    fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.headers.is_empty() && self.json.is_empty()
    }

    fn has_key(&self, record: &Record<'_>) -> bool {
        record.key.is_some_and(|key| self.keys.contains(key))
    }

    fn has_header(&self, header: &RecordHeader<'_>) -> bool {
        self.headers.contains(header.key)
    }
}

/// Parses record keys or header names. A `*` would be meant as a pattern, which is not supported, and is
/// refused.
fn plain_names(key: &str, value: String) -> Result<Names, Refusal> {
    if value.contains('*') {
        let pattern = verbatim_kit::items(&value).find(|item| item.contains('*')).unwrap_or_default();
        return Err(misconfigured(key, pattern, "whole keys or names, without `*`"));
    }
    let names = Names::new(value);
    if names.is_empty() { Err(empty(key, names.text())) } else { Ok(names) }
}

/// Refuses an empty list, which would be a mistake that redacts nothing.
fn empty(key: &str, value: &str) -> Refusal {
    misconfigured(key, value, "a list with at least one item, or not set")
}

fn paths(key: &str, value: &str) -> Result<Paths, Refusal> {
    let items: Vec<&str> = verbatim_kit::items(value).collect();
    if items.is_empty() {
        return Err(empty(key, value));
    }
    if items.len() > PATHS_MAX {
        return Err(misconfigured(key, items.len(), format!("at most {} paths", PATHS_MAX)));
    }
    let path = |text: &&str| {
        let expected =
            "paths such as `$.card.number`, `$.items[*].owner` and `$..card`, with commas between them";
        Path::parse(text).ok_or_else(|| misconfigured(key, text.escape_debug(), expected))
    };
    items.iter().map(path).collect::<Result<_, _>>().map(Paths::new)
}

fn misconfigured(key: &str, value: impl Display, expected: impl Display) -> Refusal {
    refuse(
        Reason::Other(INVALID_CONFIG),
        format!("the module's configuration must be {expected}"),
        key,
        value,
    )
}
