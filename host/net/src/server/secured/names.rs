//! The names of clients with certificates.

use regex::Regex;

use crate::properties::{Properties, PropertyError};

const RULES: &str = "ssl.principal.mapping.rules";

/// The rules that convert the name in a certificate to that of a user (`ssl.principal.mapping.rules`). The first rule that
/// applies is used.
#[derive(Debug)]
pub(super) struct Rules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// Keeps the name.
    Default,
    Replace {
        pattern: Regex,
        replacement: String,
        case: Case,
    },
}

#[derive(Clone, Copy, Debug)]
enum Case {
    Kept,
    Lower,
    Upper,
}

impl Rules {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let text = properties.text(&[RULES]).unwrap_or("DEFAULT");
        let expected = "a list of DEFAULT and RULE:PATTERN/REPLACEMENT/[L|U]";
        Self::parse(text).ok_or_else(|| properties.wrong(RULES, expected))
    }

    fn parse(text: &str) -> Option<Self> {
        // The name of a group in a replacement would otherwise include the letters after its number.
        let groups = Regex::new(r"\$(\d+)").ok()?;
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let after;
            if let Some(other) = rest.strip_prefix("DEFAULT") {
                rules.push(Rule::Default);
                after = other;
            } else {
                let (pattern, other) = until_slash(rest.strip_prefix("RULE:")?)?;
                let (replacement, other) = until_slash(other)?;
                let (case, other) = match other.chars().next() {
                    Some('L') => (Case::Lower, other.get(1..)?),
                    Some('U') => (Case::Upper, other.get(1..)?),
                    _ => (Case::Kept, other),
                };
                let pattern = Regex::new(&format!("^(?:{pattern})$")).ok()?;
                let replacement = groups.replace_all(&replacement, "$${$1}").into_owned();
                rules.push(Rule::Replace { pattern, replacement, case });
                after = other;
            }
            let after = after.trim_start();
            rest = if after.is_empty() { after } else { after.strip_prefix(',')?.trim_start() };
        }
        (!rules.is_empty()).then_some(Self(rules))
    }

    /// Returns the user for a name, or `None` if no rule applies.
    pub(super) fn apply(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| rule.apply(name))
    }

    /// Returns the user for a name with hexadecimal digits, if the rule expects or keeps them. A rule for all remaining names
    /// would give the client a second, unrelated user.
    pub(super) fn apply_to_hexadecimal(&self, name: &str) -> Option<String> {
        let (rule, user) = self.0.iter().find_map(|rule| Some((rule, rule.apply(name)?)))?;
        let expects = matches!(rule, Rule::Replace { pattern, .. } if pattern.as_str().contains('#'));
        (expects || user.contains('#')).then_some(user)
    }
}

impl Rule {
    fn apply(&self, name: &str) -> Option<String> {
        match self {
            Self::Default => Some(name.to_owned()),
            Self::Replace { pattern, replacement, case } => {
                let mut user = String::new();
                pattern.captures(name)?.expand(replacement, &mut user);
                Some(match case {
                    Case::Kept => user,
                    Case::Lower => user.to_lowercase(),
                    Case::Upper => user.to_uppercase(),
                })
            }
        }
    }
}

/// Divides a text at the first slash without a backslash before it, and removes the backslashes before other slashes.
fn until_slash(text: &str) -> Option<(String, &str)> {
    let mut is_escaped = false;
    let end = text.char_indices().find(|(_, letter)| {
        let found = *letter == '/' && !is_escaped;
        is_escaped = *letter == '\\' && !is_escaped;
        found
    });
    let (before, after) = text.split_at(end?.0);
    Some((before.replace("\\/", "/"), after.get(1..)?))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_rule_determines_the_user() {
        let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/, RULE:^CN=(.*?),OU=(.*?),O=a\\/b$/$1x@$2/L,RULE:^.*[Cc]n=([a-zA-Z0-9.]*).*$/$1/U";
        let rules = Rules::parse(rules).unwrap();
        for (name, user) in [
            ("CN=kafka,OU=ServiceUsers,O=Unknown", Some("kafka")),
            ("CN=Ann,OU=Admin,O=a/b", Some("annx@admin")),
            ("cn=some.user,O=x", Some("SOME.USER")),
            ("O=x", None),
        ] {
            assert_eq!(rules.apply(name).as_deref(), user, "{name}");
        }
        assert_eq!(Rules::parse("DEFAULT").unwrap().apply("CN=a").as_deref(), Some("CN=a"));
        for wrong in ["", "default", "RULE:a/b", "RULE:(/b/", "DEFAULT DEFAULT", "RULE:a/b/X"] {
            assert!(Rules::parse(wrong).is_none(), "{wrong}");
        }
    }
}
