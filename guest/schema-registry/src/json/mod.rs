//! JSON Schema, with the validator of the rule `json-schema`.

mod candidates;
mod depth;
mod plan;
mod references;
mod repair;
mod samples;
mod source;
mod types;
mod weight;

use json_validator::Schema;
use jsonschema::json::{Array as _, JsonTextNode, Node as _, Object as _};
use serde_json::Value;
use verbatim_kit::registry;

pub(crate) use self::plan::Plan;
use self::source::Source;
pub(crate) use self::types::Types;
use crate::wire::{MAX_NAME_BYTES, Root};

/// Checking a value can take up to 100 times the memory of its text.
const MAX_BYTES: usize = 1 << 20;
/// The limit for the masked copies of one value that are validated.
const MAX_ATTEMPTS: usize = 8;

pub(crate) struct Json {
    schema: Schema,
    title: Option<String>,
    /// The limit for the levels of a value, if this schema needs a lower one than the parser's.
    max_depth: Option<usize>,
    weight: usize,
}

impl Json {
    pub(crate) fn new(schema: &registry::Schema, formats: bool) -> Result<Self, String> {
        let (Source { root, others, draft, weight }, max_depth) = source::read(schema, depth::limit)?;
        let max_depth = max_depth?;
        let title = root.get("title").and_then(Value::as_str).filter(|title| title.len() <= MAX_NAME_BYTES);
        let title = title.map(str::to_owned);
        Ok(Self {
            schema: Schema::new(root, others, &source::options(draft, formats))?,
            title,
            max_depth,
            weight,
        })
    }

    pub(crate) fn root(&self) -> Root<'_> {
        Root { index: 0, node: 0, name: self.title.as_deref() }
    }

    pub(crate) fn weight(&self) -> usize {
        self.weight
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), String> {
        if payload.len() > MAX_BYTES {
            return Err(format!("has more than {MAX_BYTES} bytes of JSON"));
        }
        let json = json_validator::read(payload)?;
        if let Some(levels) = self.max_depth.filter(|levels| is_deeper(json.root(), *levels)) {
            return Err(format!("has more than {levels} levels, which is the limit for this schema"));
        }
        self.schema.validate(&json)
    }

    /// Appends the masked data, which is valid if the original is. Otherwise, returns the paths that may be at fault.
    pub(crate) fn mask(
        &self,
        plan: &Plan,
        must_be_valid: bool,
        data: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<Vec<String>, String> {
        let was_valid = match self.validate(data) {
            Err(error) if must_be_valid => return Err(error),
            checked => checked.is_ok(),
        };
        let start = out.len();
        for rank in 0..MAX_ATTEMPTS {
            out.truncate(start);
            let attempt = plan.apply(data, rank, out).or(Err("cannot be masked, because it is not JSON"))?;
            let masked = out.get(start..).unwrap_or_default();
            if !attempt.is_unfit && (!was_valid || masked == data || self.validate(masked).is_ok()) {
                return Ok(Vec::new());
            }
            if !attempt.is_unfit && masked.len() > MAX_BYTES {
                return Err(format!("has more than {MAX_BYTES} bytes of JSON once it is masked"));
            }
            if attempt.is_unfit || !attempt.has_next {
                break;
            }
        }
        Ok(plan.culprits(data))
    }
}

/// Returns true if a value has more arrays and objects within each other.
fn is_deeper(value: JsonTextNode<'_>, levels: usize) -> bool {
    let inner = |value| is_deeper(value, levels - 1);
    value.as_array().is_some_and(|array| levels == 0 || array.elements().any(inner))
        || value
            .as_object()
            .is_some_and(|object| levels == 0 || object.members().any(|(_, value)| inner(value)))
}
