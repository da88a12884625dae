//! Checks that no statement binds unrelated values at once, as a tuple of names that gets a tuple of expressions does.

use anyhow::ensure;
use regex::Regex;

#[test]
fn each_statement_has_one_thought() -> anyhow::Result<()> {
    let binding = Regex::new(r"(?m)^ *(?:let )?\([^=;]*,[^=;]*\) =\s+\(")?;
    let mut found = Vec::new();
    super::for_each_file(&["rs"], |path, text| {
        // These programs stay as they were written for a release.
        if path.parent().is_some_and(|folder| folder.ends_with("tests/kept")) {
            return Ok(());
        }
        let tuples = binding.find_iter(text).filter(|one| text.get(one.end()..).is_some_and(ends_statement));
        found.extend(tuples.map(|one| format!("{}: {}", path.display(), one.as_str().trim())));
        Ok(())
    })?;
    ensure!(found.is_empty(), "bind these values in statements of their own: {found:#?}");
    Ok(())
}

#[test]
fn only_a_whole_tuple_counts() {
    assert!(ends_statement("x, f(y));"));
    assert!(!ends_statement("0..9).partition(is_even);"));
    assert!(!ends_statement("x, y) else { return };"));
}

/// Returns true if the statement ends with the bracket that was opened before this text.
fn ends_statement(rest: &str) -> bool {
    let mut depth = 1;
    let closing = rest.find(|character| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        depth == 0
    });
    closing.and_then(|at| rest.get(at..)).is_some_and(|end| end.starts_with(");"))
}
