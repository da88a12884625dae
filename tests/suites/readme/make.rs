//! The commands of make: their list, their prerequisites, and the end of their output.

use anyhow::{Context as _, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use verbatim_tests::{run, tools, workspace};

#[test]
fn make_help_lists_every_target() -> anyhow::Result<()> {
    let help =
        run::run(Command::new("make").args(["--silent", "help"]).current_dir(workspace()), b"")?.success()?;
    let mut listed: Vec<&str> = help.lines().filter_map(|line| line.split(' ').next()).collect();
    let makefile = fs::read_to_string(workspace().join("Makefile"))?;
    let targets = makefile.lines().find_map(|line| line.strip_prefix(".PHONY: ")).context("no .PHONY")?;
    let mut targets: Vec<&str> = targets.split(' ').collect();
    listed.sort_unstable();
    targets.sort_unstable();
    assert_eq!(listed, targets);
    Ok(())
}

#[test]
fn make_test_ends_with_the_numbers_of_tests_and_the_missing_tools() -> anyhow::Result<()> {
    let result = |passed, failed| {
        format!("test result: ok. {passed} passed; {failed} failed; 1 ignored; 0 measured\n")
    };
    let skipped = "SKIPPED a::b: kcat is neither in target/tools\n\
                   test c ... SKIPPED a::b: go is neither in target/tools\n\
                   SKIPPED d: this needs root\n\
                   NOT RUN e: the steps with node, because node is neither in target/tools\n";
    for (printed, code, expected) in [
        (result(3, 0) + &result(4, 0), 0, "7 passed, 0 failed, 2 skipped; missing tools: none"),
        (
            format!("{skipped}{}{skipped}{}", result(3, 0), result(1, 2)),
            101,
            "1 passed, 2 failed, 5 skipped; missing tools: kcat, go, node",
        ),
        ("error: could not compile\n".to_owned(), 101, "0 passed, 1 failed, 0 skipped; missing tools: none"),
    ] {
        let mut count = Command::new("sh");
        count.arg(workspace().join("tests/tools/count.sh")).args(["sh", "-c", &format!("cat; exit {code}")]);
        let output = run::run(&mut count, printed.as_bytes())?;
        assert_eq!((output.stdout, output.status.code()), (format!("{printed}{expected}\n"), Some(code)));
    }
    Ok(())
}

#[test]
fn a_run_names_its_slowest_tests_and_counts_its_brokers() -> anyhow::Result<()> {
    let printed = "test a ... ok <9.500s>\ntest b::c ... a notice\nFAILED <70.020s>\ntest d ... ignored\n";
    let mut count = Command::new("sh");
    count.arg(workspace().join("tests/tools/count.sh"));
    count.args(["sh", "-c", r#"cat; printf 'new\nreused\nreused\n' >>"$VERBATIM_BROKER_STARTS""#]);
    let output = run::run(&mut count, printed.as_bytes())?.success()?;
    let summary = "the slowest tests:\n   70.0 s  b::c\n    9.5 s  a\n3 starts of brokers, 1 of them in a new process\n";
    ensure!(output.starts_with(&format!("{printed}{summary}")), output);
    Ok(())
}

#[test]
fn without_java_the_tests_fail_before_anything_is_compiled() -> anyhow::Result<()> {
    // apt is not among these programs.
    let programs = tempfile::tempdir()?;
    for name in
        "basename cargo cc dirname grep head kcat make mkdir openssl rustc sed sh sort uname".split(' ')
    {
        let Some(tool) = tools::find(name)? else { return Ok(()) };
        symlink(tool.program(), programs.path().join(name))?;
    }
    let mut make = Command::new(programs.path().join("make"));
    make.arg("test").env("PATH", programs.path()).env_remove("MAKEFLAGS").env_remove("CARGO");
    let output = run::run(make.current_dir(workspace()), b"")?;
    let line = output.stderr.lines().find(|line| line.starts_with("    ")).unwrap_or_default();
    let installs_both = line.contains("openjdk=25") && line.contains("apache-maven-3.10");
    ensure!(!output.status.success() && installs_both, "{output}");
    ensure!(!output.stdout.contains("cargo"), "{output}");
    Ok(())
}

/// A feature that only a development dependency turns on would make `make test` compile the product a second time.
#[test]
fn the_demo_and_the_tests_use_the_same_features() -> anyhow::Result<()> {
    let used = |edges| {
        let mut tree = Command::new(env!("CARGO"));
        tree.args([
            "tree",
            "--frozen",
            "--workspace",
            "--depth=1",
            "--prefix=none",
            "--format={p} {f}",
            "--edges",
            edges,
        ]);
        let all = run::run(tree.current_dir(workspace()), b"")?.success()?;
        anyhow::Ok(BTreeSet::from_iter(all.lines().map(|line| line.replace(" (*)", ""))))
    };
    let changed = &used("normal")? - &used("normal,dev")?;
    ensure!(changed.is_empty(), "the tests add features to {changed:?}");
    Ok(())
}
