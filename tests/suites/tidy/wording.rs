//! Checks the wording of documentation, comments and error texts: short sentences with established terms.

use anyhow::{Context, ensure};
use regex::Regex;
use std::path::Path;

/// Files and folders whose texts follow these rules. Add a path as soon as its texts do.
const PLAIN: &[&str] = &[
    ".github",
    "CHANGELOG.md",
    "Cargo.toml",
    "README.md",
    "deny.toml",
    "docs",
    "guest",
    "host/broker",
    "host/cli",
    "host/client",
    "host/compression",
    "host/engine",
    "host/harness",
    "host/log",
    "host/mirror",
    "host/modules",
    "host/monitor",
    "host/net",
    "host/protocol",
    "host/wire",
    "host/src",
    "host/tests",
    "tests/README.md",
    "tests/benches",
    "tests/captures",
    "tests/compat",
    "tests/conformance/README.md",
    "tests/disk",
    "tests/modules",
    "tests/sim",
    "tests/suites",
    "tests/support",
    "tests/tools",
    "wit",
];

/// Marks a place in a text at which a sentence begins, such as a new paragraph or table cell.
const BREAK: &str = "\u{b6}";

/// Expressions to avoid, as regular expressions for lower-case text, each with its replacement.
const AVOIDED: &[(&str, &str)] = &[
    (r"\banew\b", "again, or a verb such as rebuild or re-create"),
    (r"\bone behind the other\b", "concatenated, or one after the other"),
    (r"\bas (it|they) came\b", "unchanged, or as received"),
    (r"\b(cannot|to|can) be had\b", "is not available"),
    (r"\b(after|for|with) so many\b", "the number, as in: after this number of calls"),
    (r"\b(nobody|somebody|whoever)\b", "the client, the operator, or another actor"),
    (r"\bfor want of\b", "because there is no"),
    (r"\bwhat there is\b", "the existing data, or another noun"),
    (r"\bin the place of\b", "in place of, or instead of"),
    (r"\b(is|are) not looked at\b", "ignored, or not checked"),
    (r"\bgives? way\b", "is removed, or is replaced"),
    (r"\b(it|that|which|value) is no (json|module|batch|codec|tag|text|number|component|file)\b", "is not a"),
    (r"\b(it|that) says? so\b", "reports this"),
    (r"\bunder way\b", "in progress, or in flight"),
];

/// Matches a sentence whose subject is a relative clause, such as the first one in [`OLD`]. Questions are fine.
const CLAUSE_AS_SUBJECT: &str = r"(?:[.:;!\u{b6}]) *((?:Who|Whoever|What) [^.?!\u{b6}]*[.!\u{b6}])";

#[test]
fn texts_avoid_unusual_expressions() -> anyhow::Result<()> {
    let rules = Rules::new()?;
    let mut texts = 0;
    super::for_each_file(&["rs", "md", "wit", "toml"], |path, text| {
        if !is_plain(path)? || path.ends_with("tidy/wording.rs") {
            return Ok(());
        }
        texts += 1;
        let found = rules.first_violation(&prose(path, text));
        ensure!(found.is_none(), "{}: {}", path.display(), found.unwrap_or_default());
        Ok(())
    })?;
    ensure!(texts > 150, "only {texts} texts were checked");
    Ok(())
}

#[test]
fn functions_are_described_by_verbs() -> anyhow::Result<()> {
    let mut functions = 0;
    super::for_each_file(&["rs"], |path, text| {
        if !is_plain(path)? {
            return Ok(());
        }
        for (line, summary) in summaries(text) {
            let first = summary.split(' ').next().unwrap_or_default();
            let verb = first.ends_with('s') && first.starts_with(|letter: char| letter.is_ascii_uppercase());
            ensure!(
                verb,
                "{}:{line}: begin with a verb in the third person, as in `Returns`: {summary}",
                path.display()
            );
            functions += 1;
        }
        Ok(())
    })?;
    ensure!(functions > 500, "only {functions} functions were checked");
    Ok(())
}

#[test]
fn old_sentences_are_found() -> anyhow::Result<()> {
    let rules = Rules::new()?;
    for old in OLD {
        let comment = format!("/// {old}\nfn work() {{}}\n");
        ensure!(rules.first_violation(&prose(Path::new("a.rs"), &comment)).is_some(), "{old}");
        ensure!(rules.first_violation(&prose(Path::new("a.md"), old)).is_some(), "{old}");
    }
    for plain in ["What does a trap mean?", "The server stops reading. It ignores what follows."] {
        let found = rules.first_violation(&prose(Path::new("a.md"), plain));
        ensure!(found.is_none(), "{plain}: {found:?}");
    }
    let code = "/// The next record.\n#[must_use]\npub fn next() {}\n/// A test.\n#[test]\nfn test() {}\n";
    assert_eq!(summaries(code), [(1, "The next record.")]);
    Ok(())
}

/// Examples of sentences that these checks must find.
const OLD: &[&str] = &[
    "Who has too much under way is not read from.",
    "It reads. What lies behind the end is ignored.",
    "A damaged index is made\n/// anew.",
    "The value is no JSON.",
    "The batches, one behind the other.",
];

struct Rules {
    avoided: Vec<(Regex, &'static str)>,
    clause: Regex,
}

impl Rules {
    fn new() -> anyhow::Result<Self> {
        let avoided = AVOIDED.iter().map(|(words, instead)| Ok((Regex::new(words)?, *instead)));
        Ok(Self { avoided: avoided.collect::<anyhow::Result<_>>()?, clause: Regex::new(CLAUSE_AS_SUBJECT)? })
    }

    /// Describes the first violation in a text, if there is one.
    fn first_violation(&self, text: &str) -> Option<String> {
        if let Some(found) = self.clause.captures(text).and_then(|found| found.get(1)) {
            let sentence = found.as_str().trim_end_matches(BREAK);
            return Some(format!("name the subject instead of a relative clause: {sentence}"));
        }
        let lower = text.to_lowercase();
        self.avoided.iter().find_map(|(words, instead)| {
            let found = words.find(&lower)?;
            let before = lower.get(..found.start())?.chars().rev().take(40).collect::<Vec<_>>();
            let before: String = before.into_iter().rev().collect();
            Some(format!("...{before}`{}`, better: {instead}", found.as_str()))
        })
    }
}

/// Returns true if the texts of this file follow the rules.
fn is_plain(path: &Path) -> anyhow::Result<bool> {
    let path = path.strip_prefix(verbatim_tests::workspace()).context("a file outside the workspace")?;
    Ok(PLAIN.iter().any(|plain| path.starts_with(plain)))
}

/// Joins the lines of a file without comment markers, so that a line break does not hide an expression. Marks the
/// beginnings of paragraphs, list items and table cells, and omits code blocks and headings of documentation.
fn prose(path: &Path, text: &str) -> String {
    let is_page = path.extension().is_some_and(|extension| extension == "md");
    let mut joined = BREAK.to_owned();
    let (mut in_block, mut was_comment) = (false, is_page);
    for line in text.lines().map(str::trim) {
        let comment = ["//!", "///", "//", "#"].iter().find_map(|marker| line.strip_prefix(marker));
        let comment = if is_page { Some(line) } else { comment };
        let words = comment.unwrap_or(line).trim().trim_end_matches('\\');
        if words.starts_with("```") {
            in_block = !in_block;
        } else if !(in_block || is_page && words.starts_with('#')) {
            let item = words.strip_prefix("- ").or_else(|| words.strip_prefix("* "));
            if words.is_empty() || item.is_some() || comment.is_some() != was_comment {
                joined.push_str(BREAK);
            }
            joined.push_str(&item.unwrap_or(words).replace('|', BREAK));
            joined.push(' ');
        }
        was_comment = comment.is_some();
    }
    joined + BREAK
}

/// Returns the first line of each function's documentation with its number. Tests are omitted: their documentation
/// states a fact.
fn summaries(text: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    let (mut summary, mut is_test) = (None, false);
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if let Some(words) = line.strip_prefix("///") {
            summary.get_or_insert((number, words.trim()));
        } else if line.starts_with("#[") {
            is_test |= line.ends_with("test]") || line.starts_with("#[tokio::test");
        } else {
            found.extend(summary.filter(|_| !is_test && super::is_function(line)));
            (summary, is_test) = (None, false);
        }
    }
    found
}
