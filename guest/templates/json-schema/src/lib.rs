//! Every value satisfies the JSON Schema in the key `schema`.

mod cache;

use std::rc::Rc;

use json_validator::Schema;
use verbatim_kit::rule::{Keys, Record, Verdict};

const NAME: &str = env!("CARGO_PKG_NAME");
/// Checking a value can take up to 90 times the memory of its text, which must fit into the host's `--module-memory`.
const MAX_BYTES: usize = 2 << 20;

/// The keys of a topic.
pub struct Config {
    schema: Rc<Schema>,
    /// Whether values begin with the prefix of a schema registry: a zero byte and a 32-bit id.
    registry: bool,
}

/// Reads the keys of a topic.
pub fn configure(mut keys: Keys) -> Result<Config, String> {
    let schema = keys.remove("schema");
    let prefix = keys.remove("prefix");
    if let Some(key) = keys.keys().next() {
        return Err(format!("unknown key `{key}`: this rule has the keys `schema` and `prefix`"));
    }
    let registry = match prefix.as_deref() {
        None | Some("none") => false,
        Some("registry") => true,
        Some(other) => return Err(format!("`prefix` must be `none` or `registry`, not `{other}`")),
    };
    let schema = schema.ok_or(format!("the key `schema` is missing: set {NAME}.schema to a JSON Schema"))?;
    Ok(Config { schema: cache::schema(&schema)?, registry })
}

/// Accepts a record if its value satisfies the schema.
pub fn judge(config: &Config, record: Record) -> Verdict {
    // A tombstone has no value.
    let Some(value) = record.value else { return Verdict::Accept };
    check(config, &value).map_or_else(Verdict::Refuse, |()| Verdict::Accept)
}

fn check(config: &Config, value: &[u8]) -> Result<(), String> {
    let text = match (value, config.registry) {
        ([0, _, _, _, _, text @ ..], true) => text,
        (_, true) => return Err(format!("the value lacks the prefix that {NAME}.prefix=registry requires")),
        ([0, _, _, _, _, ..], false) => {
            return Err(format!("the value has a schema registry's prefix: set {NAME}.prefix=registry"));
        }
        (text, false) => text,
    };
    if text.len() > MAX_BYTES {
        return Err(format!("the value has more than {MAX_BYTES} bytes"));
    }
    let checked = json_validator::read(text).and_then(|json| config.schema.validate(&json));
    checked.map_err(|error| format!("the value {error}"))
}

verbatim_kit::rule!(judge, configure);
