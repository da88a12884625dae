//! Estimates the memory of a compiled schema from above, and refuses one that would take too much of it or of time.

use std::collections::BTreeSet;

use serde_json::Value;

const MAX_BYTES: usize = 64 << 20;
/// The limit for arrays and objects within each other. Compiling them is recursive.
const MAX_DEPTH: usize = 64;
/// The limit for the level of a `$ref`. The library compiles up to eight of their targets within each other.
const MAX_REF_DEPTH: usize = 24;
/// The limit for the states of all patterns.
const MAX_STATES: usize = 40_000;

/// The bytes for each JSON value, besides its place.
const VALUE_BYTES: usize = 512;
/// The bytes for each different pattern, most of which it allocates only while it matches.
const PATTERN_BYTES: usize = 512 << 10;
const STATE_BYTES: usize = 128;

#[derive(Default)]
pub(super) struct Weight {
    bytes: usize,
    patterns: BTreeSet<String>,
    states: usize,
}

impl Weight {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a document, and repairs its patterns.
    pub(super) fn add(&mut self, document: &mut Value) -> Result<(), String> {
        self.add_value(document, 0, 0)?;
        let patterns = self.patterns.len();
        let states = self.states;
        json_validator::rewrite_patterns(document, &mut |text| self.add_pattern(text));
        if self.states > MAX_STATES {
            return Err("has too large patterns: lower their counts in `{}`, and use `maxLength`".to_owned());
        }
        (patterns..self.patterns.len()).try_for_each(|_| self.grow(PATTERN_BYTES))?;
        self.grow((self.states - states) * STATE_BYTES)
    }

    /// Adds a pattern, and returns it in a slower but smaller form if it would exceed the limit.
    fn add_pattern(&mut self, mut text: String) -> String {
        if self.patterns.contains(&text)
            || self.states > MAX_STATES
            || self.patterns.len() > MAX_BYTES / PATTERN_BYTES
        {
            return text;
        }
        let mut states = json_validator::states(&text);
        if states > MAX_STATES - self.states {
            text = json_validator::counted(&text);
            states = json_validator::states(&text);
        }
        if self.patterns.insert(text.clone()) {
            self.states = self.states.saturating_add(states);
        }
        text
    }

    /// Adds a value whose JSON pointer has this length. The library keeps copies of both for its messages.
    fn add_value(&mut self, value: &Value, depth: usize, place: usize) -> Result<(), String> {
        if depth > MAX_DEPTH {
            return Err(format!("has more than {MAX_DEPTH} levels"));
        }
        let refers = |keyword| value.get(keyword).is_some_and(Value::is_string);
        if depth > MAX_REF_DEPTH && ["$ref", "$dynamicRef", "$recursiveRef"].into_iter().any(refers) {
            return Err(format!(
                "has a `$ref` below level {MAX_REF_DEPTH}: move inner parts to `definitions`"
            ));
        }
        let text = value.as_str().map_or(0, str::len);
        self.grow(VALUE_BYTES + 4 * (place + text))?;
        let base = value.get("$id").or(value.get("id")).and_then(Value::as_str).map_or(0, str::len);
        let mut add = |inner, step: usize| self.add_value(inner, depth + 1, place + base + step + 1);
        match value {
            Value::Array(items) => items.iter().try_for_each(|item| add(item, 5)),
            Value::Object(members) => members.iter().try_for_each(|(name, member)| add(member, name.len())),
            _ => Ok(()),
        }
    }

    fn grow(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes;
        if self.bytes > MAX_BYTES {
            return Err(format!(
                "has so many parts and patterns that it could need more than {} MiB",
                MAX_BYTES >> 20
            ));
        }
        Ok(())
    }
}
