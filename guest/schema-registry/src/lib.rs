//! The rule `schema-registry`: each record satisfies the schema whose id it carries, and that id belongs to its subject.

mod avro;
mod cache;
mod json;
mod part;
mod protobuf;
mod schema;
mod strategy;
mod wire;

use verbatim_kit::rule::{Keys, Record, Verdict};

use crate::part::Part;
use crate::strategy::Strategy;

const KEY_STRATEGY: &str = "key.subject.name.strategy";
const VALUE_STRATEGY: &str = "value.subject.name.strategy";

/// The keys of a topic, and what the host has answered during one request.
pub struct Config {
    key: Option<Part>,
    value: Part,
}

/// Reads the keys of a topic. The host calls it before each request.
pub fn configure(mut keys: Keys) -> Result<Config, String> {
    let mut strategy = |key| keys.remove(key).map(|class| Strategy::new(key, &class)).transpose();
    let (key, value) = (strategy(KEY_STRATEGY)?, strategy(VALUE_STRATEGY)?);
    if let Some(key) = keys.keys().next() {
        return Err(format!(
            "unknown key `{key}`: this rule has the keys `registry`, `{VALUE_STRATEGY}` and `{KEY_STRATEGY}`"
        ));
    }
    Ok(Config {
        key: key.map(|strategy| Part::new("key", strategy)),
        value: Part::new("value", value.unwrap_or(Strategy::Topic)),
    })
}

/// Accepts a record if its value, and its key if that is configured, satisfy their schemas or are null.
pub fn judge(config: &Config, record: Record) -> Verdict {
    let check = |part: Option<&Part>, bytes: Option<Vec<u8>>| match (part, bytes) {
        (Some(part), Some(bytes)) => part.check(&bytes),
        _ => Ok(()),
    };
    let checked =
        check(config.key.as_ref(), record.key).and_then(|()| check(Some(&config.value), record.value));
    checked.map_or_else(Verdict::Refuse, |()| Verdict::Accept)
}

verbatim_kit::rule!(judge, configure);
