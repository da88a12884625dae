//! A project with its own copy of the kit uses the crate `verbatim-harness` of a clone, as docs/embed/kit.md shows.

use super::{Module, example};
use anyhow::ensure;
use std::fs;
use verbatim_tests::run::run_within;
use verbatim_tests::workspace;

const SECTION: &str = "### The harness as a library";

#[test]
fn the_harness_can_be_added() -> anyhow::Result<()> {
    let Some(module) = with_harness()? else { return Ok(()) };
    let tree = module.cargo(&["tree", "--prefix", "none"])?.success()?;
    ensure!(tree.contains("\nverbatim-harness v") && !tree.contains("\ntokio v"), "{tree}");
    Ok(())
}

#[test]
#[ignore = "long: compiles the engine in a new project"]
fn the_example_passes() -> anyhow::Result<()> {
    let Some(module) = with_harness()? else { return Ok(()) };
    fs::write(module.dir().join("tests/library.rs"), example(SECTION, "rust,ignore")?)?;
    let mut cargo = module.command(env!("CARGO"), &["test", "--test", "library"]);
    let tested = run_within(&mut cargo, b"", std::time::Duration::from_secs(1_800))?.success()?;
    ensure!(tested.contains("1 passed; 0 failed"), "{tested}");
    Ok(())
}

fn with_harness() -> anyhow::Result<Option<Module>> {
    let Some(module) = Module::created("one-record", &[])? else { return Ok(None) };
    let manifest = module.dir().join("Cargo.toml");
    let more = example(SECTION, "toml")?.replace("../verbatim", &workspace().display().to_string());
    fs::write(&manifest, fs::read_to_string(&manifest)? + &more)?;
    Ok(Some(module))
}
