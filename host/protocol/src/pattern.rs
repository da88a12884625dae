//! The regular expressions by which all commands select topics and groups.

use std::collections::BTreeSet;

use regex::Regex;

use crate::names::{GATEWAYS_TOPIC, HOSTS_TOPIC};

/// The topics that only their exact name selects. Brokers do not mark all of them as internal.
pub const INTERNAL: [&str; 8] = [
    "__cluster_metadata",
    "__consumer_offsets",
    "__remote_log_metadata",
    "__share_group_state",
    "__transaction_state",
    HOSTS_TOPIC,
    GATEWAYS_TOPIC,
    "__verbatim_direct",
];

#[derive(Debug, Clone)]
pub struct Pattern {
    pub text: String,
    regex: Regex,
    /// True if a match must cover the whole name.
    is_whole: bool,
    /// The names that the pattern spells out, if it is nothing but names.
    pub names: Vec<String>,
    /// The pattern in which single dots match only dots, if it has any.
    literal: Option<Regex>,
}

impl Pattern {
    /// Creates a pattern that must match the whole name.
    pub fn whole(given: &Regex) -> Self {
        // A valid pattern is usually also valid in a group. If it is not, `is_whole` has the same effect.
        Self::new(given, anchored(given.as_str()).unwrap_or_else(|_| given.clone()), true)
    }

    /// Creates a pattern that matches as it is.
    pub fn as_given(given: &Regex) -> Self {
        Self::new(given, given.clone(), false)
    }

    fn new(given: &Regex, regex: Regex, is_whole: bool) -> Self {
        let text = as_written(given).to_owned();
        let inner = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(&text);
        let names = inner.split('|').map(|name| name.replace(r"\.", ".").replace(r"\-", "-"));
        let names = names.map(|name| (!name.is_empty() && name.chars().all(is_plain)).then_some(name));
        // An expression of a program may match a part of a name.
        let literal = Some(with_literal_dots(&text))
            .filter(|literal| *literal != text && (is_whole || text != regex.as_str()));
        let literal = literal.and_then(|literal| anchored(&literal).ok());
        Self { names: names.collect::<Option<_>>().unwrap_or_default(), text, regex, is_whole, literal }
    }

    /// Returns true if the pattern matches this name only because of the dots in another one.
    pub fn means_other(&self, name: &str, all: &BTreeSet<&str>) -> bool {
        self.literal.as_ref().is_some_and(|literal| {
            !literal.is_match(name)
                && all.iter().any(|other| is_same_except_for_dots(other, name) && literal.is_match(other))
        })
    }

    pub fn matches(&self, name: &str) -> bool {
        self.regex.find(name).is_some_and(|found| !self.is_whole || found.range() == (0..name.len()))
    }

    /// Returns the expression with the meaning that the pattern has as a glob, if it looks like one.
    pub fn as_glob(&self) -> Option<String> {
        let is_wild = |char: char| matches!(char, '*' | '?');
        let mut pairs = self.text.chars().zip(self.text.chars().skip(1));
        let repeats_letter = pairs.any(|(before, char)| is_wild(char) && is_plain(before) && before != '.');
        let looks_like = repeats_letter && self.text.chars().all(|char| is_plain(char) || is_wild(char));
        looks_like
            .then(|| self.text.replace(".*", "*").replace('.', r"\.").replace('*', ".*").replace('?', "."))
    }
}

/// Compiles an expression that matches only whole names.
pub fn anchored(pattern: &str) -> Result<Regex, regex::Error> {
    Regex::new(&format!("^(?:{pattern})$"))
}

/// Returns true for the characters of topic names.
fn is_plain(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '.' | '_' | '-')
}

/// Escapes each dot that is neither repeated nor in a class.
fn with_literal_dots(pattern: &str) -> String {
    let mut escaped = String::new();
    let mut chars = pattern.chars().peekable();
    let mut classes = 0_usize;
    while let Some(char) = chars.next() {
        match char {
            '[' => classes = classes.saturating_add(1),
            ']' => classes = classes.saturating_sub(1),
            '.' if classes == 0 && !matches!(chars.peek(), Some('*' | '+' | '?' | '{')) => escaped.push('\\'),
            _ => {}
        }
        escaped.push(char);
        escaped.extend(chars.next_if(|_| char == '\\'));
    }
    escaped
}

pub fn is_same_except_for_dots(pattern: &str, name: &str) -> bool {
    pattern.len() == name.len()
        && pattern.bytes().zip(name.bytes()).all(|(own, other)| own == b'.' || own == other)
}

/// Returns the pattern from which [`anchored`] created an expression.
pub fn as_written(pattern: &Regex) -> &str {
    let pattern = pattern.as_str();
    pattern.strip_prefix("^(?:").and_then(|rest| rest.strip_suffix(")$")).unwrap_or(pattern)
}
