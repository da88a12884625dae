//! Every value satisfies the JSON Schema in the key `schema`.

mod message;
mod schema;

use std::rc::Rc;

use verbatim_kit::rule::{Keys, Record, Verdict};

use crate::schema::Schema;

const NAME: &str = env!("CARGO_PKG_NAME");
/// A parsed value needs up to 90 times the memory of its text, and must fit into the host's `--module-memory`.
const MAX_BYTES: usize = 2 << 20;

struct Config {
    schema: Rc<Schema>,
    /// Whether values begin with the prefix of a schema registry: a zero byte and a 32-bit id.
    registry: bool,
}

fn configure(mut keys: Keys) -> Result<Config, String> {
    let (schema, prefix) = (keys.remove("schema"), keys.remove("prefix"));
    if let Some(key) = keys.keys().next() {
        return Err(format!("unknown key `{key}`: this rule has the keys `schema` and `prefix`"));
    }
    let registry = match prefix.as_deref() {
        None | Some("none") => false,
        Some("registry") => true,
        Some(other) => return Err(format!("`prefix` must be `none` or `registry`, not `{other}`")),
    };
    let schema = schema.ok_or(format!("the key `schema` is missing: set {NAME}.schema to a JSON Schema"))?;
    Ok(Config { schema: Schema::cached(&schema)?, registry })
}

fn judge(config: &Config, record: Record) -> Verdict {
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
    // serde_json limits the nesting, which protects the stack.
    let json =
        serde_json::from_slice(text).map_err(|error| format!("the value cannot be read as JSON: {error}"))?;
    config.schema.validate(&json)
}

verbatim_kit::rule!(judge, configure);
