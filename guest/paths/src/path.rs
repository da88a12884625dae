//! The syntax of paths.

/// A path to a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Path {
    /// A path from the top of the text: `$.card.number`, `$.items[*].owner`.
    Steps(Vec<Step>),
    /// All members with this name at any depth: `$..card`.
    Anywhere(String),
}

/// A step of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The member with this name.
    Member(String),
    /// Every element of an array.
    Each,
}

impl Path {
    /// Parses `$` followed by one or more of `.name` and `[*]`, or `$..name`. Returns `None` for anything
    /// else. A name may contain any character except those with a meaning in paths or lists, and invisible
    /// ones.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if let Some(name) = text.strip_prefix("$..") {
            return is_name(name).then(|| Self::Anywhere(name.to_owned()));
        }
        let mut rest = text.strip_prefix('$')?;
        let mut steps = Vec::new();
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix("[*]") {
                steps.push(Step::Each);
                rest = after;
            } else {
                let after = rest.strip_prefix('.')?;
                let (name, after) = after.split_at(after.find(['.', '[']).unwrap_or(after.len()));
                if !is_name(name) {
                    return None;
                }
                steps.push(Step::Member(name.to_owned()));
                rest = after;
            }
        }
        (!steps.is_empty() && steps.len() <= DEPTH_MAX).then_some(Self::Steps(steps))
    }
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && !text.contains(is_foreign)
}

/// Returns true if names in paths must not contain this character. It would either belong to another kind of
/// path or be a mistake that leaves the field unmasked.
fn is_foreign(char: char) -> bool {
    let is_unseen =
        char.is_whitespace() || char.is_control() || matches!(char, '\u{200b}' | '\u{2060}' | '\u{feff}');
    is_unseen || matches!(char, '.' | '[' | ']' | '"' | '\'' | '*' | ';' | ',')
}

/// The maximum nesting depth of arrays and objects.
pub const DEPTH_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_a_dollar_and_steps() {
        for text in
            ["$.a", "$.a.b", "$[*]", "$.a[*].b", "$.a[*][*]", "$.größe", "$.a-b_c:d", "$..a", "$..größe"]
        {
            assert!(Path::parse(text).is_some(), "{text}");
        }
        for text in [
            "", "$", "a", ".a", "$a", "$.", "$.a.", "$.a[", "$.a[0]", "$.a[*]b", "$.a b", "$.'a'", "$.a]",
            "$..", "$...a", "$..a.b", "$..a[*]", "$..[*]", "$.a..b", "$..a b", "$..*",
        ] {
            assert!(Path::parse(text).is_none(), "{text}");
        }
        assert!(Path::parse(&format!("${}", ".a".repeat(DEPTH_MAX))).is_some());
        assert!(Path::parse(&format!("${}", ".a".repeat(DEPTH_MAX + 1))).is_none());
    }
}
