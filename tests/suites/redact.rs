//! The module `redact` in a whole system: rules on topics, and the resulting data for readers.

use std::fs;

use verbatim_tests::host::Home;

mod copies;
mod keys;
mod mistakes;
mod retries;
mod source;

/// The config that allows rewriting, in the format of command lines.
const ALLOW: &str = "produce.at.offset.rewrite=allow";
/// The config that selects the module, in the same format.
const MODULE: &str = "produce.module=redact";

/// Creates a data folder for hosts with the module `redact`.
fn home() -> anyhow::Result<Home> {
    let home = Home::new()?;
    let file = module_file(&home)?;
    Ok(home.arguments(&["--module", &format!("redact={file}")]))
}

/// Writes the module to a file next to the data folder, and returns its path.
fn module_file(home: &Home) -> anyhow::Result<String> {
    let file = home.data().with_file_name("redact.wasm");
    fs::write(&file, verbatim_artifact::redact()?)?;
    Ok(file.display().to_string())
}
