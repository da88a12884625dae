//! The rule `schema-registry`: each record satisfies the schema whose id it carries, and that id belongs to its subject.
//! The rule then masks fields of the value.

mod avro;
mod cache;
mod failure;
mod frame;
mod json;
mod mask;
mod masker;
mod outline;
mod part;
mod protobuf;
mod schema;
mod strategy;
mod tokens;
mod wire;

use verbatim_kit::rule::{Keys, Record, Verdict};

use crate::mask::keys::{Masks, PREFIX};
use crate::part::{KEY, Part, VALUE};
use crate::schema::Checks;
use crate::strategy::Strategy;

const KEY_STRATEGY: &str = "key.subject.name.strategy";
const VALUE_STRATEGY: &str = "value.subject.name.strategy";
const KEY_SUFFIX: &str = "key.suffix.bytes";

/// The keys of a topic, and what the host has answered during one request.
pub struct Config {
    key: Option<Part>,
    /// The bytes after the data of a key, where Kafka Streams puts a window.
    key_suffix: usize,
    value: Part,
}

/// Reads the keys of a topic. The host calls it before each request.
pub fn configure(mut keys: Keys) -> Result<Config, String> {
    let mut strategy = |key| keys.remove(key).map(|class| Strategy::new(key, &class)).transpose();
    let (key, value) = (strategy(KEY_STRATEGY)?, strategy(VALUE_STRATEGY)?);
    let mut is_default = |key, default: &str, other: &str| match keys.remove(key) {
        Some(value) if value == other => Ok(false),
        Some(value) if value != default => {
            Err(format!("`{key}` must be `{default}` or `{other}`, not `{value}`"))
        }
        _ => Ok(true),
    };
    let checks = Checks {
        data: is_default("check", "record", "id")?,
        formats: !is_default("json.format", "ignore", "check")?,
    };
    let key_suffix = keys.remove(KEY_SUFFIX).map_or(Ok(0), |value| {
        value.parse().map_err(|_| format!("`{KEY_SUFFIX}` must be a number of bytes, not `{value}`"))
    })?;
    if let Some(key) = keys.keys().find(|key| !key.starts_with(PREFIX)) {
        return Err(format!(
            "unknown key `{key}`: this rule has the keys `registry`, `{VALUE_STRATEGY}`, `{KEY_STRATEGY}`, `{KEY_SUFFIX}`, \
             `check`, `json.format` and `{PREFIX}PATH`"
        ));
    }
    Ok(Config {
        key: key.map(|strategy| Part::new(KEY, strategy, checks, None)),
        key_suffix,
        value: Part::new(VALUE, value.unwrap_or(Strategy::Topic), checks, Masks::of(keys)?),
    })
}

/// Accepts a record if its value, and its key if that is configured, satisfy their schemas or are null. Masks the value.
pub fn judge(config: &Config, mut record: Record) -> Verdict {
    match check(config, &record) {
        Ok(None) => Verdict::Accept,
        Ok(masked) => {
            record.value = masked;
            Verdict::Change(record)
        }
        Err(message) => Verdict::Refuse(message),
    }
}

fn check(config: &Config, record: &Record) -> Result<Option<Vec<u8>>, String> {
    if let (Some(part), Some(key)) = (&config.key, &record.key) {
        part.check(key.get(..key.len().saturating_sub(config.key_suffix)).unwrap_or_default(), record)?;
    }
    record.value.as_ref().map_or(Ok(None), |value| config.value.check(value, record))
}

verbatim_kit::rule!(judge, configure);
