//! Crates without unit tests or examples tell cargo to build no program for them. A later test must not be left out by that.

use anyhow::ensure;
use serde::Deserialize;
use std::path::PathBuf;
use std::process::Command;
use verbatim_tests::{run, workspace};

#[derive(Deserialize)]
struct Workspace {
    packages: Vec<Package>,
}

#[derive(Deserialize)]
struct Package {
    targets: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
    src_path: PathBuf,
    test: bool,
    doctest: bool,
}

#[test]
fn no_test_is_in_a_target_that_cargo_leaves_out() -> anyhow::Result<()> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--format-version=1"]).current_dir(workspace());
    let Workspace { packages } = serde_json::from_str(&run::run(&mut cargo, b"")?.success()?)?;
    let mut targets = Vec::from_iter(packages.into_iter().flat_map(|package| package.targets));
    // `tests/tools/test.sh` names this one.
    ensure!(
        targets.iter().filter(|one| one.kind == ["test"] && !one.test).map(|one| &one.name).eq(["suites"])
    );
    targets.retain(|one| one.src_path.ends_with("lib.rs"));
    super::for_each_file(&["rs"], |path, text| {
        let has = |signs: &[&str]| signs.iter().any(|sign| text.contains(sign));
        for target in targets.iter().filter(|one| path.starts_with(one.src_path.with_file_name(""))) {
            ensure!(target.test || !has(&["#[test]", "#[tokio::test"]), "{path:?}: remove `test = false`");
            let has_example = has(&["/// ```", "//! ```", "doc = include_str"]);
            ensure!(target.doctest || !has_example, "{path:?}: remove `doctest = false`");
        }
        Ok(())
    })
}
