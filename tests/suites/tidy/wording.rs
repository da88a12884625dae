//! Checks that the documentation of a function begins with a verb.

use anyhow::ensure;

/// The folders to which this does not apply.
const EXEMPT: [&str; 5] =
    ["host/admin", "host/metadata", "tests/fuzz", "tests/kept", "tests/replication-model"];

#[test]
fn functions_are_described_by_verbs() -> anyhow::Result<()> {
    let mut functions = 0;
    super::for_each_file(&["rs"], |path, text| {
        if EXEMPT.iter().any(|folder| path.starts_with(verbatim_tests::workspace().join(folder))) {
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
fn only_the_summaries_of_functions_count() {
    let code = "/// The next record.\n#[must_use]\npub fn next() {}\n/// A test.\n#[test]\nfn test() {}\n";
    assert_eq!(summaries(code), [(1, "The next record.")]);
}

/// Returns the first line of each function's documentation with its number. Tests are omitted: their documentation
/// states a fact.
fn summaries(text: &str) -> Vec<(usize, &str)> {
    let mut found = Vec::new();
    let mut summary = None;
    let mut is_test = false;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if let Some(words) = line.strip_prefix("///") {
            summary.get_or_insert((number, words.trim()));
        } else if line.starts_with("#[") {
            is_test |= line.ends_with("test]") || line.starts_with("#[tokio::test");
        } else {
            found.extend(summary.filter(|_| !is_test && super::is_function(line)));
            summary = None;
            is_test = false;
        }
    }
    found
}
