//! The data of the status page, served as `/status.json`.
//!
//! Each component, such as a host, its modules and its mirrors, adds a [`Section`].
//!
//! **Limits.** Each list has a maximum length, begins with the problems, and is followed by the number of
//! omitted elements. Long texts are truncated. The size of the response therefore does not grow with the number
//! of partitions.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use serde::Serialize;
use serde_json::Value;

/// The maximum number of listed problems.
const PROBLEMS_MAX: usize = 50;
/// The maximum length of a text in bytes. Reasons may come from other systems.
const TEXT_BYTES_MAX: usize = 1_000;

/// A problem with its remedy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The affected object, such as `partition orders-0`.
    pub subject: String,
    /// The problem and its cause.
    pub problem: String,
    /// The action that resolves it.
    pub remedy: String,
}

/// A part of the status that another component provides.
#[derive(Debug, Clone)]
pub struct Section {
    /// The name of its field in the JSON object.
    pub name: &'static str,
    /// Its content.
    pub content: Value,
    /// The current problems of this component, most important first.
    pub problems: Vec<Problem>,
}

/// The beginning of a list, and the number of its other elements.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Listed<T> {
    /// The first elements.
    pub first: Vec<T>,
    /// The number of elements that are not listed.
    pub omitted: usize,
}

impl<T> Listed<T> {
    /// Lists at most `max` elements.
    pub fn new(all: impl IntoIterator<Item = T>, max: usize) -> Self {
        let mut all = all.into_iter();
        let first = all.by_ref().take(max).collect();
        Self { first, omitted: all.count() }
    }
}

#[derive(Serialize)]
struct Status {
    /// The time of this status, in milliseconds since 1970.
    time_ms: u64,
    version: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<&'static str>,
    problems: Listed<Problem>,
    #[serde(flatten)]
    sections: BTreeMap<&'static str, Value>,
}

pub(crate) fn encode(sections: Vec<Section>) -> serde_json::Result<Vec<u8>> {
    let mut problems = Vec::new();
    let mut contents = BTreeMap::new();
    for section in sections {
        problems.extend(section.problems);
        contents.insert(section.name, section.content);
    }
    let status = Status {
        time_ms: UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX)),
        version: crate::release::VERSION,
        commit: crate::release::COMMIT.get().copied(),
        problems: Listed::new(problems, PROBLEMS_MAX),
        sections: contents,
    };
    let mut status = serde_json::to_value(status)?;
    shorten(&mut status);
    serde_json::to_vec(&status)
}

/// Returns an argument for a command in a remedy, in quotation marks if the shell needs them.
#[must_use]
pub fn quoted(argument: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-".contains(&byte);
    if !argument.is_empty() && argument.bytes().all(is_plain) {
        return argument.to_owned();
    }
    format!("'{}'", argument.replace('\'', r"'\''"))
}

/// Truncates long texts.
fn shorten(value: &mut Value) {
    match value {
        Value::String(text) if text.len() > TEXT_BYTES_MAX => {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.push('…');
        }
        Value::Array(values) => values.iter_mut().for_each(shorten),
        Value::Object(fields) => fields.values_mut().for_each(shorten),
        _ => {}
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_quoted_for_the_shell() {
        let all = ["/data/a-0", "a b", "it's", ""].map(quoted);
        assert_eq!(all, ["/data/a-0", "'a b'", r"'it'\''s'", "''"]);
    }

    #[test]
    fn long_lists_and_texts_are_truncated() {
        let problem = |number: usize| Problem {
            subject: number.to_string(),
            problem: "ü".repeat(10_000),
            remedy: String::new(),
        };
        let problems = (0..10_000).map(problem).collect();
        let section = Section { name: "mirrors", content: Value::from("<script>"), problems };
        let bytes = encode(vec![section]).unwrap();
        assert!(bytes.len() < PROBLEMS_MAX * (TEXT_BYTES_MAX + 100), "{}", bytes.len());
        let status: Value = serde_json::from_slice(&bytes).unwrap();
        assert_eq!(status.pointer("/problems/omitted"), Some(&Value::from(10_000 - PROBLEMS_MAX)));
        assert_eq!(status.pointer("/problems/first/0/subject"), Some(&Value::from("0")));
        assert_eq!(status.pointer("/mirrors"), Some(&Value::from("<script>")));
    }
}
