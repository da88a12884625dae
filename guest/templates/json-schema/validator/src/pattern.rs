//! Finds the patterns of a schema, repairs those that only a lenient reader accepts, and says what is wrong with the others.

use jsonschema_regex::{is_valid_ecma_regex, to_rust_regex};
use regex_syntax::hir::Hir;
use serde_json::{Map, Value};

use crate::message::shortened;
use crate::strict::{Dialect, strict};
use crate::{backtracking, java};

/// A value of `pattern`, or a name in `patternProperties`.
pub struct Pattern {
    place: String,
    /// The pattern as the library gets it.
    pub text: String,
}

impl Pattern {
    /// Returns the meaning of the pattern, or says why no automaton can match it.
    pub fn parse(&self) -> Result<Hir, String> {
        parse(&self.text).map_err(|flaw| unusable(&self.place, &flaw))
    }

    /// Returns true if the pattern has look-around or a backreference, and no flaw.
    pub(crate) fn backtracks(&self) -> bool {
        backtracking::marked(&self.text).is_some()
    }

    /// Returns an error if the pattern is within this place, and has syntax that old drafts do not allow.
    pub(crate) fn foreign_syntax(&self, within: &str) -> Option<String> {
        let flaw = "it has syntax that ECMA-262 lacks, such as `(?x)` or `*+`";
        (self.place.starts_with(within) && !is_valid_ecma_regex(&self.text))
            .then(|| unusable(&self.place, flaw))
    }
}

pub(crate) fn unusable(place: &str, flaw: &str) -> String {
    format!("has an unusable pattern at \"{place}\": {flaw}")
}

fn parse(text: &str) -> Result<Hir, String> {
    let translated = to_rust_regex(text);
    // The translation reports no reason, so the parser gets the original instead.
    let (kind, span, source) = match regex_syntax::parse(translated.as_deref().unwrap_or(text)) {
        Ok(_) if translated.is_err() => {
            return Err("it has an escape that ECMA-262 lacks, such as `\\a`".into());
        }
        Ok(meaning) => return Ok(meaning),
        Err(_) if has_backreference(text) => return Err("backreferences are not supported".into()),
        Err(regex_syntax::Error::Parse(error)) => {
            (error.kind().to_string(), *error.span(), error.pattern().to_owned())
        }
        Err(regex_syntax::Error::Translate(error)) => {
            (error.kind().to_string(), *error.span(), error.pattern().to_owned())
        }
        Err(error) => return Err(shortened(&error.to_string())),
    };
    match source.get(span.start.offset..span.end.offset) {
        None | Some("") => Err(kind),
        Some(part) => Err(format!("`{}`: {kind}", shortened(part))),
    }
}

/// Returns true for `\1` or `\k<name>`, which the translation turns into something else.
fn has_backreference(text: &str) -> bool {
    let mut chars = text.chars();
    std::iter::from_fn(|| chars.find(|char| *char == '\\').and_then(|_| chars.next()))
        .any(|escaped| matches!(escaped, '1'..='9' | 'k'))
}

/// Returns the pattern in a form that the library accepts, if there is one.
fn repaired(text: &str) -> String {
    // A pattern in the engine's own syntax keeps its meaning. The exceptions are `\<` and `\>`, which the engine
    // takes for the borders of a word.
    let meaning = || parse(text).ok().filter(|_| !text.contains(r"\<") && !text.contains(r"\>"));
    let differs = |strict: &str| meaning().is_some_and(|meaning| parse(strict) != Ok(meaning));
    let translated = java::translated(text)
        .filter(|translated| is_valid_ecma_regex(translated) && !differs(&strict(text, Dialect::Java)));
    translated.unwrap_or_else(|| {
        let strict = strict(text, Dialect::JavaScript);
        let keep = strict == text || differs(&strict) || is_valid_ecma_regex(text) && meaning().is_some();
        if keep { text.to_owned() } else { strict }
    })
}

/// Repairs all patterns of a schema, and returns them.
pub fn repair_patterns(schema: &mut Value) -> Vec<Pattern> {
    rewrite_patterns(schema, &mut |text| text)
}

/// Repairs all patterns of a schema, replaces each by the result of `rewrite`, and returns them.
pub fn rewrite_patterns(schema: &mut Value, rewrite: &mut dyn FnMut(String) -> String) -> Vec<Pattern> {
    let mut finder = Finder { rewrite, place: String::new(), found: Vec::new() };
    finder.schema(schema);
    finder.found
}

struct Finder<'a> {
    rewrite: &'a mut dyn FnMut(String) -> String,
    place: String,
    found: Vec<Pattern>,
}

impl Finder<'_> {
    fn schema(&mut self, schema: &mut Value) {
        match schema {
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.at(&index.to_string(), |finder| finder.schema(item));
                }
            }
            Value::Object(members) => {
                for (keyword, value) in members {
                    self.at(keyword, |finder| finder.keyword(keyword, value));
                }
            }
            _ => {}
        }
    }

    fn keyword(&mut self, keyword: &str, value: &mut Value) {
        match (keyword, value) {
            ("const" | "default" | "enum" | "examples", _) => {}
            ("pattern", Value::String(text)) => *text = self.pattern(text),
            ("patternProperties", Value::Object(members)) => {
                for (text, schema) in std::mem::take(members) {
                    let mut text = self.pattern(&text);
                    // Two spellings of one pattern keep both of their schemas.
                    while members.contains_key(&text) {
                        text.push_str("(?:)");
                    }
                    members.insert(text, schema);
                }
                self.named(members);
            }
            (
                "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "properties",
                Value::Object(members),
            ) => self.named(members),
            // A `$ref` can also point into an unknown keyword.
            (_, value) => self.schema(value),
        }
    }

    /// Visits schemas whose names are not keywords.
    fn named(&mut self, members: &mut Map<String, Value>) {
        for (name, schema) in members {
            self.at(name, |finder| finder.schema(schema));
        }
    }

    fn pattern(&mut self, text: &str) -> String {
        let text = (self.rewrite)(repaired(text));
        self.found.push(Pattern { place: shortened(&self.place), text: text.clone() });
        text
    }

    fn at(&mut self, step: &str, visit: impl FnOnce(&mut Self)) {
        let len = self.place.len();
        self.place.extend(["/", &step.replace('~', "~0").replace('/', "~1")]);
        visit(self);
        self.place.truncate(len);
    }
}
