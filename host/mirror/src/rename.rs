//! Renames topics at the target.

use std::borrow::Cow;
use std::collections::BTreeMap;

use regex::{Captures, Regex};
use verbatim_client::cluster::Partition;
use verbatim_protocol::names::{TOPIC_NAME_LEN_MAX, is_topic_name};
use verbatim_protocol::pattern::anchored;

/// Maximum number of topics that a message about a name conflict lists.
const LISTED_MAX: usize = 5;

/// Rules that rename topics at the target. The first rule whose expression matches the whole name applies. A
/// topic without a matching rule keeps its name.
///
/// ```
/// use verbatim_mirror::rename::Renames;
///
/// let mut renames = Renames::default();
/// renames.add(r"(.*)\.v1=archive.$1")?;
/// assert_eq!(renames.target_name("orders.v1"), "archive.orders");
/// assert_eq!(renames.target_name("orders"), "orders");
/// # Ok::<(), verbatim_mirror::rename::RenameError>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct Renames(Vec<Rule>);

#[derive(Debug, Clone)]
struct Rule {
    pattern: Regex,
    replacement: Vec<Part>,
}

/// A part of a replacement.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    Group(usize),
}

/// The reason why a rule is invalid; the message states the expected format.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RenameError {
    /// The equals sign or the text on one side of it is missing.
    #[error("REGEX=REPLACEMENT")]
    Shape,
    /// The part before the equals sign is not a regular expression.
    #[error("a regular expression before the equals sign ({0})")]
    Expression(String),
    /// The replacement refers to a group that does not exist, or is malformed.
    #[error(
        "a replacement whose groups the expression has, written as $1, ${{1}} or ${{name}}; there is no group `{0}`"
    )]
    Group(String),
    /// The replacement contains a character that is not allowed in topic names.
    #[error("a replacement of letters, digits, dots, underscores, hyphens and groups such as $1, not `{0}`")]
    Character(char),
}

impl Renames {
    /// Adds a rule, `REGEX=REPLACEMENT`. The expression must match a whole name; `$1`, `${1}` and `${name}`
    /// refer to its groups.
    ///
    /// # Errors
    /// The expected format.
    pub fn add(&mut self, rule: &str) -> Result<(), RenameError> {
        // Topic names do not contain equals signs, so no expression needs one.
        let (pattern, replacement) = rule.split_once('=').ok_or(RenameError::Shape)?;
        if pattern.is_empty() || replacement.is_empty() {
            return Err(RenameError::Shape);
        }
        // Compile the original expression first, so that errors show the user's text.
        let compiled = Regex::new(pattern).and_then(|_| anchored(pattern));
        let pattern = compiled.map_err(|error| {
            let why = error.to_string();
            let why = why.lines().last().unwrap_or_default().trim_start_matches("error: ");
            RenameError::Expression(why.to_owned())
        })?;
        let replacement = parts(replacement, &pattern)?;
        self.0.push(Rule { pattern, replacement });
        Ok(())
    }

    /// Returns true if all topics keep their names.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the name of a source topic at the target.
    pub fn target_name<'a>(&self, topic: &'a str) -> Cow<'a, str> {
        let renamed = self.0.iter().find_map(|rule| Some(rule.replaced(&rule.pattern.captures(topic)?)));
        renamed.map_or(Cow::Borrowed(topic), Cow::Owned)
    }

    /// Returns the corresponding partition at the target.
    pub(crate) fn target(&self, partition: &Partition) -> Partition {
        Partition { topic: self.target_name(&partition.topic).into_owned(), index: partition.index }
    }

    /// Returns the topics that cannot be renamed, with the reason: Kafka does not allow the new name, or
    /// several of these topics would have the same name.
    pub(crate) fn refused<'a>(&self, topics: impl Iterator<Item = &'a str>) -> BTreeMap<String, String> {
        let mut refused = BTreeMap::new();
        if self.0.is_empty() {
            return refused;
        }
        let mut sources: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for topic in topics {
            sources.entry(self.target_name(topic).into_owned()).or_default().push(topic);
        }
        for (name, sources) in sources {
            let listed = sources.iter().take(LISTED_MAX).copied().collect::<Vec<_>>().join(", ");
            let reason = if !is_topic_name(&name) {
                format!(
                    "topic {listed} would be named `{name}` at the target, expected 1 to {TOPIC_NAME_LEN_MAX} characters \
                     that Kafka allows"
                )
            } else if sources.len() > 1 {
                format!(
                    "topics {listed} would all be named `{name}` at the target, expected a name of its own for each"
                )
            } else {
                continue;
            };
            refused.extend(sources.iter().map(|topic| ((*topic).to_owned(), reason.clone())));
        }
        refused
    }
}

impl Rule {
    fn replaced(&self, found: &Captures<'_>) -> String {
        let part = |part: &Part| match part {
            Part::Text(text) => text.clone(),
            // A group that does not participate in the match is empty.
            Part::Group(group) => {
                found.get(*group).map_or_else(String::new, |group| group.as_str().to_owned())
            }
        };
        self.replacement.iter().map(part).collect()
    }
}

/// Parses a replacement. Unlike in [`regex`], `$1_x` means group 1 followed by `_x`, as in Java and sed.
fn parts(text: &str, pattern: &Regex) -> Result<Vec<Part>, RenameError> {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find('$') {
        let (before, group) = rest.split_at(at);
        parts.push(literal(before)?);
        let group = group.strip_prefix('$').unwrap_or_default();
        let (name, behind) = match group.strip_prefix('{').map(|braced| braced.split_once('}')) {
            Some(braced) => braced.ok_or_else(|| RenameError::Group(group.to_owned()))?,
            None => group.split_at(group.find(|char: char| !char.is_ascii_digit()).unwrap_or(group.len())),
        };
        let by_name = || pattern.capture_names().position(|one| one == Some(name));
        let number = name.parse().ok().filter(|number| *number < pattern.captures_len()).or_else(by_name);
        parts.push(Part::Group(number.ok_or_else(|| RenameError::Group(name.to_owned()))?));
        rest = behind;
    }
    parts.push(literal(rest)?);
    parts.retain(|part| *part != Part::Text(String::new()));
    Ok(parts)
}

fn literal(text: &str) -> Result<Part, RenameError> {
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    match text.chars().find(|char| !is_allowed(*char)) {
        Some(odd) => Err(RenameError::Character(odd)),
        None => Ok(Part::Text(text.to_owned())),
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn renames(rules: &[&str]) -> Renames {
        let mut renames = Renames::default();
        rules.iter().for_each(|rule| renames.add(rule).unwrap());
        renames
    }

    #[test]
    fn the_first_rule_that_matches_the_whole_name_applies() {
        let renames = renames(&["orders=sales", r"(?<team>[a-z]+)\.(\w+)=$2_${team}.${1}1", "o(x)?.*=o-$1"]);
        for (topic, target) in [
            ("orders", "sales"),
            ("web.clicks", "clicks_web.web1"),
            ("orders2", "o-"),
            ("ox", "o-x"),
            ("my-orders", "my-orders"),
        ] {
            assert_eq!(renames.target_name(topic), target);
        }
    }

    #[test]
    fn invalid_rules_are_refused_with_the_expected_format() {
        for (rule, listed) in [
            ("orders", "REGEX=REPLACEMENT"),
            ("=x", "REGEX=REPLACEMENT"),
            ("orders=", "REGEX=REPLACEMENT"),
            ("a(b=x", "(unclosed group)"),
            ("a)(b=x", "(unopened group)"),
            ("(a)=$2", "no group `2`"),
            ("(a)=${b}", "no group `b`"),
            ("(a)=${1", "no group `{1`"),
            ("(a)=$b", "no group ``"),
            ("a=b c", "not ` `"),
            ("a=b=c", "not `=`"),
        ] {
            let error = Renames::default().add(rule).unwrap_err().to_string();
            assert!(error.contains(listed), "{rule}: {error}");
        }
    }

    #[test]
    fn names_that_kafka_forbids_or_that_two_topics_would_get_are_refused() {
        let renamed = renames(&["a.=a", "(x*)y=$1"]);
        let refused = renamed.refused(["a1", "a2", "b", "y", "xy"].into_iter());
        assert_eq!(refused.keys().collect::<Vec<_>>(), ["a1", "a2", "y"]);
        assert!(refused.get("a1").unwrap().contains("topics a1, a2 would all be named `a`"), "{refused:?}");
        assert!(refused.get("y").unwrap().contains("topic y would be named ``"), "{refused:?}");
        let clash = renames(&["a=b"]).refused(["a", "b"].into_iter());
        assert_eq!(clash.len(), 2, "one that keeps its name counts, too");
        assert!(Renames::default().refused(["."].into_iter()).is_empty());
    }
}
