//! The rule `schema-registry`: each record satisfies the schema whose id it carries, and that id belongs to its subject.
//! The rule then masks fields of the value.

mod avro;
mod cache;
mod failure;
mod frame;
mod history;
mod json;
mod mask;
mod masker;
mod outline;
mod part;
mod protobuf;
mod reports;
mod schema;
mod strategy;
mod tokens;
mod wire;

use verbatim_kit::registry::{self, Severity};
use verbatim_kit::rule::{Keys, Record, Verdict};

use crate::frame::Frame;
use crate::mask::keys::{Masks, OPTIONAL, PREFIX, READABLE, is_for_masks};
use crate::part::{KEY, Part, Refusal, VALUE};
use crate::reports::Reader;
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
    drops_invalid: bool,
}

/// Reads the keys of a topic. The host calls it before each request.
pub fn configure(mut keys: Keys) -> Result<Config, String> {
    let mut strategy = |key| keys.remove(key).map(|class| Strategy::new(key, &class)).transpose();
    let key = strategy(KEY_STRATEGY)?;
    let value = strategy(VALUE_STRATEGY)?;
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
    let refuses_unusable = !is_default("unusable", "accept", "refuse")?;
    let drops_invalid = !is_default("invalid", "refuse", "drop")?;
    let key_suffix = keys.remove(KEY_SUFFIX).map_or(Ok(0), |value| {
        value.parse().map_err(|_| format!("`{KEY_SUFFIX}` must be a number of bytes, not `{value}`"))
    })?;
    // Only `verify` sets this key.
    let reader = match keys.remove("verification").as_deref() {
        None => Reader::Operator,
        Some("ended") => Reader::Conclusion,
        Some(_) => Reader::Verification,
    };
    if let Some(key) = keys.keys().find(|key| !is_for_masks(key)) {
        return Err(format!(
            "unknown key `{key}`: this rule has the keys `registry`, `{VALUE_STRATEGY}`, `{KEY_STRATEGY}`, `{KEY_SUFFIX}`, \
             `check`, `json.format`, `unusable`, `invalid`, `{READABLE}`, `{PREFIX}PATH` and `{OPTIONAL}PATH`"
        ));
    }
    let mut value =
        Part::new(VALUE, value.unwrap_or(Strategy::Topic), checks, refuses_unusable, Masks::of(keys)?);
    value.reader = reader;
    Ok(Config {
        key: key.map(|strategy| Part::new(KEY, strategy, checks, refuses_unusable, None)),
        key_suffix,
        value,
        drops_invalid,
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
        Err(Refusal { is_invalid: true, .. }) if config.drops_invalid => {
            let is_probe = record.value.as_deref().and_then(Frame::prefixed).is_some_and(Frame::is_probe);
            if !is_probe && config.value.reader == Reader::Operator {
                registry::report(
                    Severity::Problem,
                    "invalid records have been left out, as the key `invalid` allows",
                );
            }
            Verdict::Drop
        }
        Err(Refusal { message, .. }) => Verdict::Refuse(message),
    }
}

fn check(config: &Config, record: &Record) -> Result<Option<Vec<u8>>, Refusal> {
    if let (Some(part), Some(key)) = (&config.key, &record.key) {
        part.check(key.get(..key.len().saturating_sub(config.key_suffix)).unwrap_or_default(), record)?;
    }
    record.value.as_ref().map_or(Ok(None), |value| config.value.check(value, record))
}

verbatim_kit::rule!(judge, configure);
