//! Validates JSON text against a JSON Schema, and explains refusals without the data.
//!
//! Each error is a sentence without its subject, such as `is invalid at "/type": ...`.

mod backtracking;
mod java;
mod message;
mod pattern;
mod strict;

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use jsonschema::error::ValidationErrorKind;
use jsonschema::json::{JsonText, JsonTextDocument};
use jsonschema::{
    PatternCache, PatternOptions, Retrieve, Uri, ValidationError, ValidationOptions, Validator,
};
use serde_json::Value;

pub use crate::backtracking::{counted, states};
pub use crate::message::shortened;
use crate::message::{explained, hide_alternatives};
pub use crate::pattern::{Pattern, repair_patterns, rewrite_patterns};

/// The limit for the memory that an automaton allocates while it matches.
const DFA_BYTES: usize = 256 << 10;

/// The options of the library jsonschema.
pub type Options = ValidationOptions<'static, Arc<dyn Retrieve>, JsonText>;

/// The other documents to which a schema may refer, by their URIs.
#[derive(Clone, Default)]
pub struct Documents(pub BTreeMap<String, Value>);

impl Retrieve for Documents {
    fn retrieve(&self, uri: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        Ok(self.0.get(uri.as_str()).ok_or("a rule fetches no documents")?.clone())
    }
}

/// Returns options whose patterns match in linear time, unlike those of the default engine.
pub fn options() -> Options {
    let patterns = PatternOptions::regex().dfa_size_limit(DFA_BYTES);
    jsonschema::options_for().with_pattern_options(patterns).with_pattern_cache(PatternCache::new())
}

/// Reads the text of a schema.
pub fn read_schema(text: &str) -> Result<Value, String> {
    // Some editors begin a file with a byte order mark.
    let mut schema =
        serde_json::from_str(text.strip_prefix('\u{feff}').unwrap_or(text)).map_err(unreadable)?;
    remove_pointer_ids(&mut schema);
    Ok(schema)
}

/// Removes each `$id` such as `#/properties/a`, which old generators write. It names nothing that a pointer would not find, and
/// from draft 2019-09 on, the library skips a subschema that has one.
fn remove_pointer_ids(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(remove_pointer_ids),
        Value::Object(members) => {
            members.retain(|name, value| {
                name != "$id" || !value.as_str().is_some_and(|id| id.starts_with("#/"))
            });
            for (name, value) in members {
                match (name.as_str(), value) {
                    ("const" | "enum", _) => {}
                    ("$defs" | "definitions" | "properties", Value::Object(named)) => {
                        named.values_mut().for_each(remove_pointer_ids);
                    }
                    (_, value) => remove_pointer_ids(value),
                }
            }
        }
        _ => {}
    }
}

/// Checks the syntax of a value, without copying it. The limit of 127 levels protects the stack.
pub fn read(text: &[u8]) -> Result<JsonTextDocument<'_>, String> {
    JsonText::parse(text).map_err(unreadable)
}

fn unreadable(error: serde_json::Error) -> String {
    format!("cannot be read as JSON: {error}")
}

/// A compiled schema.
pub struct Schema {
    /// Decides whether a value is valid.
    exact: Validator<JsonText>,
    /// Finds the error in an invalid value. It is missing if a `$ref` points into an `anyOf` or `oneOf`.
    brief: Option<Validator<JsonText>>,
}

impl Schema {
    /// Compiles a schema. Patterns with look-around or a backreference get a backtracking engine, whatever the options say.
    pub fn new(mut schema: Value, mut others: Documents, options: &Options) -> Result<Self, String> {
        let all = [&mut schema].into_iter().chain(others.0.values_mut());
        let patterns: Vec<Pattern> = all.flat_map(repair_patterns).collect();
        let mut options = options.clone();
        if patterns.iter().any(Pattern::backtracks) {
            // This engine hands all other patterns to the linear one.
            options = options.with_pattern_options(PatternOptions::fancy_regex().dfa_size_limit(DFA_BYTES));
        }
        let build = |schema: &Value, others| options.clone().with_retriever(others).build(schema);
        let exact = build(&schema, others.clone()).map_err(|error| flaw(&error, &patterns))?;
        let mut changed = false;
        for document in [&mut schema].into_iter().chain(others.0.values_mut()) {
            changed |= hide_alternatives(document, exact.draft().detect(document));
        }
        let brief = if changed { build(&schema, others).ok() } else { Some(exact.clone()) };
        Ok(Self { exact, brief })
    }

    /// Returns true if a value satisfies the schema.
    pub fn is_valid(&self, json: &JsonTextDocument<'_>) -> bool {
        self.exact.is_valid(json.root())
    }

    /// Returns the place and the constraint of the first error.
    pub fn validate(&self, json: &JsonTextDocument<'_>) -> Result<(), String> {
        if self.is_valid(json) {
            return Ok(());
        }
        let error = self.brief.as_ref().and_then(|brief| brief.validate(json.root()).err());
        Err(error.map_or("violates the schema".to_owned(), |error| explained(&error)))
    }
}

/// Says why the library refuses a schema.
fn flaw(error: &ValidationError<'_>, patterns: &[Pattern]) -> String {
    let place = error.instance_path().as_str();
    let unparsed =
        || patterns.iter().find_map(|pattern| pattern.parse().err().filter(|_| !pattern.backtracks()));
    let foreign = || patterns.iter().find_map(|pattern| pattern.foreign_syntax(place));
    let invalid = || format!("is invalid at \"{place}\": {error}");
    match error.kind() {
        ValidationErrorKind::Referencing(_) => format!("must contain all that it refers to: {error}"),
        ValidationErrorKind::Format { format } if format == "regex" => {
            let large = "it is too large: lower its counts in `{}`, and use `maxLength` instead";
            unparsed().or_else(foreign).unwrap_or_else(|| pattern::unusable(place, large))
        }
        // The schemas of old drafts hide the error of a pattern behind these.
        ValidationErrorKind::AnyOf { .. } | ValidationErrorKind::PropertyNames { .. }
            if foreign().is_some() =>
        {
            unparsed().or_else(foreign).unwrap_or_else(invalid)
        }
        _ => invalid(),
    }
}
