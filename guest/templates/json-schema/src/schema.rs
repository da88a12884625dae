//! Compiles and caches schemas.

use std::cell::RefCell;
use std::rc::Rc;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{PatternOptions, Validator};
use serde_json::Value;

use crate::message::{explained, hide_alternatives};

const MAX_CACHED: usize = 16;

thread_local! {
    /// Schemas by their text, the most recently used first. The host calls `configure` whenever it turns to a
    /// topic with other keys.
    static CACHE: RefCell<Vec<(String, Rc<Schema>)>> = const { RefCell::new(Vec::new()) };
}

pub struct Schema {
    /// Decides whether a value is valid.
    exact: Validator,
    /// Finds the error in an invalid value. It is missing if a `$ref` points into an `anyOf` or `oneOf`.
    brief: Option<Validator>,
}

impl Schema {
    /// Returns the schema with this text, from the cache if possible.
    pub fn cached(text: &str) -> Result<Rc<Self>, String> {
        CACHE.with_borrow_mut(|cache| {
            let (text, schema) = match cache.iter().position(|(known, _)| known == text) {
                Some(index) => cache.remove(index),
                None => (text.to_owned(), Rc::new(Self::new(text)?)),
            };
            cache.insert(0, (text, Rc::clone(&schema)));
            cache.truncate(MAX_CACHED);
            Ok(schema)
        })
    }

    fn new(text: &str) -> Result<Self, String> {
        // Some editors begin a file with a byte order mark.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let schema: Value = serde_json::from_str(text)
            .map_err(|error| format!("`schema` cannot be read as JSON: {error}"))?;
        // This engine matches in linear time, unlike the default one.
        let patterns = PatternOptions::regex().dfa_size_limit(256 << 10);
        let options =
            jsonschema::options().offline().should_validate_formats(true).with_pattern_options(patterns);
        let exact = options.build(&schema).map_err(|error| match error.kind() {
            ValidationErrorKind::Referencing(_) => {
                format!("`schema` must contain all that it refers to: {error}")
            }
            ValidationErrorKind::Format { format } if format == "regex" => format!(
                "the pattern at \"{}\" of `schema` is invalid, too large, or has look-around or a backreference",
                error.instance_path()
            ),
            _ => format!("`schema` is invalid at \"{}\": {error}", error.instance_path()),
        })?;
        let mut brief = schema.clone();
        hide_alternatives(&mut brief, exact.draft());
        let brief = if brief == schema { Some(exact.clone()) } else { options.build(&brief).ok() };
        Ok(Self { exact, brief })
    }

    /// Returns the place and the constraint of the first error.
    pub fn validate(&self, json: &Value) -> Result<(), String> {
        if self.exact.is_valid(json) {
            return Ok(());
        }
        let error = self.brief.as_ref().and_then(|brief| brief.validate(json).err());
        Err(error.map_or("the value violates the schema".to_owned(), |error| explained(&error)))
    }
}
