//! Regular expressions for names.

use std::collections::BTreeSet;

use regex::Regex;
use verbatim_protocol::pattern::{Pattern, anchored, is_same_except_for_dots};

/// The maximum number of names in each set of a warning.
const NAMED_MAX: usize = 10;

/// Patterns of which one must match.
#[derive(Debug, Clone)]
pub(crate) struct Patterns(Vec<Pattern>);

impl Patterns {
    /// Creates patterns that must match the whole name.
    pub(crate) fn new(patterns: &[Regex]) -> Self {
        Self(patterns.iter().map(Pattern::whole).collect())
    }

    /// Creates patterns that match as they are.
    pub(crate) fn as_given(patterns: &[Regex]) -> Self {
        Self(patterns.iter().map(Pattern::as_given).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| pattern.matches(name))
    }

    /// Does the same as [`Self::matches`], except that a dot in the name of one of `all` matches no other character.
    pub(super) fn matches_among(&self, name: &str, all: &BTreeSet<&str>) -> bool {
        self.0.iter().any(|pattern| pattern.matches(name) && !pattern.means_other(name, all))
    }

    /// Returns true if a pattern that contains `part` matches this name.
    pub(super) fn matches_with(&self, name: &str, part: &str) -> bool {
        self.0.iter().any(|pattern| pattern.text.contains(part) && pattern.matches(name))
    }

    /// Returns true if a pattern spells out this name.
    pub(super) fn is_named(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| pattern.names.iter().any(|own| own == name))
    }

    /// Returns true if the patterns are nothing but names. One with a dot is only a name if it `exists`.
    pub(crate) fn are_names(&self, exists: impl Fn(&str) -> bool) -> bool {
        self.0.iter().all(|pattern| !pattern.names.is_empty())
            && self.names().all(|name| !name.contains('.') || exists(&name))
    }

    /// Returns the names that the patterns spell out.
    pub(crate) fn names(&self) -> impl Iterator<Item = String> {
        self.0.iter().flat_map(|pattern| pattern.names.clone())
    }

    /// Returns the patterns that match none of these names.
    pub(crate) fn unmatched<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Vec<String> {
        let unmatched = self.0.iter().filter(|pattern| !names.clone().any(|name| pattern.matches(name)));
        unmatched.map(|pattern| pattern.text.clone()).collect()
    }

    pub(crate) fn is_for_everything(&self) -> bool {
        self.0.iter().any(|pattern| [".*", ".+"].contains(&pattern.text.as_str()))
    }

    /// Does the same as [`Self::unmatched`] by the rules of [`Self::matches_among`].
    pub(super) fn unmatched_among(&self, names: &BTreeSet<&str>, all: &BTreeSet<&str>) -> Vec<String> {
        let is_matched = |pattern: &Pattern| {
            names.iter().any(|name| pattern.matches(name) && !pattern.means_other(name, all))
        };
        self.0.iter().filter(|pattern| !is_matched(pattern)).map(|pattern| pattern.text.clone()).collect()
    }

    /// Returns a warning for each pattern that looks like a glob, and would match other names as one, and for each name
    /// that matches only others.
    pub(crate) fn globs(&self, names: &[&str]) -> Vec<String> {
        let warning = |pattern: &Pattern| {
            let meant = pattern.as_glob()?;
            let glob = anchored(&meant).ok()?;
            let found: Vec<&str> = names.iter().copied().filter(|name| pattern.matches(name)).collect();
            let as_glob: Vec<&str> = names.iter().copied().filter(|name| glob.is_match(name)).collect();
            (found != as_glob && !as_glob.is_empty()).then(|| {
                format!(
                    "warning: `{}` is a regular expression, which matches {}; as a glob, it would match {}; write `{meant}` for that",
                    pattern.text,
                    listed(&found),
                    listed(&as_glob)
                )
            })
        };
        self.0
            .iter()
            .filter_map(warning)
            .chain(self.names().filter_map(|name| self.lookalike(&name, names)))
            .collect()
    }

    /// Returns a warning if a name with dots is not among `names`, but matches one of them.
    fn lookalike(&self, name: &str, names: &[&str]) -> Option<String> {
        if !name.contains('.') || name.split('.').any(str::is_empty) || names.contains(&name) {
            return None;
        }
        let is_like = |other: &&&str| {
            is_same_except_for_dots(name, other) && self.matches(other) && !self.is_named(other)
        };
        names
            .iter()
            .find(is_like)
            .map(|other| format!("warning: there is no {name}, but its dots also match {other}"))
    }
}

pub(super) fn listed(names: &[&str]) -> String {
    let first = names.get(..NAMED_MAX).unwrap_or(names).join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        _ if names.is_empty() => "nothing".to_owned(),
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

impl std::fmt::Display for Patterns {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.0.iter().map(|pattern| pattern.text.as_str()).collect::<Vec<_>>().join(", "))
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::verify::whole_name;

    #[test]
    fn a_pattern_must_match_the_whole_name() {
        let patterns = Patterns::new(&[Regex::new("a|ab").unwrap(), Regex::new("x.*").unwrap()]);
        assert!(["a", "ab", "x", "xyz"].iter().all(|name| patterns.matches(name)));
        assert!(!["", "b", "aba", "ba", "yx"].iter().any(|name| patterns.matches(name)));
        assert_eq!(patterns.unmatched(["ba", "xyz"].into_iter()), ["a|ab"]);
    }

    #[test]
    fn only_literal_patterns_spell_out_names() {
        let given =
            ["__.*", "plain", r"dotted\.name", "(a|b.c)", "d|e+"].map(|text| whole_name(text).unwrap());
        let patterns = Patterns::as_given(&given);
        assert_eq!(Vec::from_iter(patterns.names()), ["plain", "dotted.name", "a", "b.c"]);
        assert_eq!(patterns.to_string(), r"__.*, plain, dotted\.name, (a|b.c), d|e+");
    }

    #[test]
    fn an_expression_of_a_program_may_match_a_part_of_a_name() {
        let patterns = Patterns::as_given(&[Regex::new("orders").unwrap()]);
        assert!(patterns.matches_among("eu.orders", &["orders", "eu.orders"].into()));
    }
}
