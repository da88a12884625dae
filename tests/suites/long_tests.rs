//! A test that only `make soak` runs is ignored. If it returned early instead, it would count as passed.

use anyhow::ensure;
use regex::Regex;
use std::fs;
use std::process::Command;
use verbatim_tests::{run, workspace};

/// A condition on the length of the run whose block ends a test successfully, at most after an announcement.
const EARLY_END: &str = r"\b(if|let)\b[^{;]*(soak\(|VERBATIM_SOAK)[^{;]*\{([^;]*;)??\s*(return( Ok\(\(\)\))?\s*[;}]|Ok\(\(\)\)\s*\}\s*else)";

#[test]
fn no_test_ends_early_in_a_short_run() -> anyhow::Result<()> {
    let mut grep = Command::new("grep");
    grep.args(["-rli", "--include=*.rs", "--exclude=long_tests.rs", "soak", "guest", "host", "tests"]);
    let early_end = Regex::new(EARLY_END)?;
    for file in run::run(grep.current_dir(workspace()), b"")?.success()?.lines() {
        let text = fs::read_to_string(workspace().join(file))?;
        let found = early_end.find(&text).map(|found| found.as_str());
        ensure!(found.is_none(), "{file}: mark the test with #[ignore = \"long: ...\"] instead of {found:?}");
    }
    Ok(())
}

#[test]
fn early_ends_are_told_from_shorter_runs() -> anyhow::Result<()> {
    let early_end = Regex::new(EARLY_END)?;
    for (code, is_early) in [
        ("if !soak() {\n not_run(\"faults\");\n return Ok(());\n }", true),
        ("if env::var_os(\"VERBATIM_SOAK\").is_none() { return; }", true),
        ("let Ok(_) = env::var(\"VERBATIM_SOAK\") else { return };", true),
        ("if !soak() { Ok(()) } else { run() }", true),
        ("let rounds = if soak() { 50 } else { 5 };", false),
        ("if !soak() { not_run(\"a part\"); }\n run()", false),
    ] {
        assert_eq!(early_end.is_match(code), is_early, "{code}");
    }
    Ok(())
}
