//! `verbatim module build` and `wrap`: create a module from a crate, or from a core module that any compiler
//! produced.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};
use clap::Args;
use serde::Serialize;
use serde_json::Value;

use super::super::output::Output;

/// Build a module from a Rust crate with cargo, and wrap it as a component
#[derive(Debug, Args)]
pub(in super::super) struct Build {
    /// Folder of the crate
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// File to write [default: named after the crate, in its folder]
    #[arg(short = 'o', long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Wrap a core module, which contains the contract's types in a custom section, as a component
#[derive(Debug, Args)]
pub(in super::super) struct Wrap {
    /// Core module, produced by a compiler for wasm32
    core: PathBuf,
    /// File to write
    #[arg(short = 'o', long, value_name = "FILE")]
    out: PathBuf,
}

/// The compilation target of modules.
const TARGET: &str = "wasm32-unknown-unknown";

#[derive(Serialize)]
struct Made<'a> {
    file: &'a Path,
    bytes: usize,
    name: &'a str,
    version: &'a str,
    sha256: String,
}

impl Build {
    pub(super) fn run(self, output: Output) -> anyhow::Result<()> {
        let core = compiled(&self.dir.join("Cargo.toml"))?;
        let named = || core.file_stem().map(|stem| stem.to_string_lossy().replace('_', "-") + ".wasm");
        let dir = self.dir.strip_prefix(".").unwrap_or(&self.dir);
        let out =
            self.out.or_else(|| Some(dir.join(named()?))).context("the core module has no file name")?;
        wrap(&core, &out, output)
    }
}

impl Wrap {
    pub(super) fn run(self, output: Output) -> anyhow::Result<()> {
        wrap(&self.core, &self.out, output)
    }
}

/// Builds the crate with cargo and returns the path of the core module.
fn compiled(manifest: &Path) -> anyhow::Result<PathBuf> {
    let shown = manifest.display();
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `--crate-type` is required because a library that is also built for tests would get no link-time optimization.
    cargo.args(["rustc", "--lib", "--crate-type", "cdylib", "--release", "--target", TARGET]);
    cargo.args(["--message-format", "json-render-diagnostics", "--manifest-path"]).arg(manifest);
    let done = cargo.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    ensure!(
        done.status.success(),
        "cargo did not build the module, manifest=`{shown}`: {}; if the target is missing, add it with `rustup target add {TARGET}`",
        done.status
    );
    let messages = String::from_utf8_lossy(&done.stdout).into_owned();
    let core = messages.lines().filter_map(|line| core_module(&serde_json::from_str(line).ok()?)).next_back();
    core.with_context(|| format!("the crate has no library of type cdylib, manifest=`{shown}`"))
}

/// Returns the core module that a message of cargo names, if there is one.
fn core_module(message: &Value) -> Option<PathBuf> {
    let files = message.get("filenames")?.as_array()?;
    files
        .iter()
        .filter_map(Value::as_str)
        .map(PathBuf::from)
        .find(|file| file.extension().is_some_and(|it| it == "wasm"))
}

/// Wraps a core module, checks that it can be used, and writes it to a file.
fn wrap(core: &Path, out: &Path, output: Output) -> anyhow::Result<()> {
    let component = component(&super::read(core)?)
        .with_context(|| format!("cannot wrap the core module as a component, file=`{}`", core.display()))?;
    let module = super::load(core, &component)?;
    write(&component, &module, out, output)
}

/// Writes a module to a file and prints its description.
pub(super) fn write(
    component: &[u8],
    module: &super::Loaded,
    out: &Path,
    output: Output,
) -> anyhow::Result<()> {
    fs::write(out, component).with_context(|| format!("cannot write the module, out=`{}`", out.display()))?;
    let inspection = module.inspect();
    let made = Made {
        file: out,
        bytes: component.len(),
        name: &inspection.description.name,
        version: &inspection.description.version,
        sha256: inspection.digest.to_string(),
    };
    output.write("built", &made, || vec![super::title(inspection), out.display().to_string()])
}

fn component(core: &[u8]) -> anyhow::Result<Vec<u8>> {
    wit_component::ComponentEncoder::default().validate(true).module(core)?.encode()
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verbatim::engine::{Engine, EngineSettings};

    use super::super::Loaded;
    use super::*;

    #[test]
    fn cargo_names_the_core_module() {
        let message = |files| json!({ "reason": "compiler-artifact", "filenames": files });
        assert_eq!(core_module(&message(json!(["a/libb.rlib", "a/b.wasm"]))), Some("a/b.wasm".into()));
        assert_eq!(core_module(&message(json!(["a/libb.rlib"]))), None);
        assert_eq!(core_module(&json!({ "reason": "build-finished", "success": true })), None);
    }

    #[test]
    fn only_core_modules_are_wrapped() -> anyhow::Result<()> {
        // Compile in this process: the test program cannot be started as a compiler.
        let engine = Engine::with(EngineSettings::default())?;
        for bytes in [&b""[..], b"\0asm\x01\0\0\0", b"\0asm\x0d\0\x01\0", &[0xFF; 64]] {
            let made = component(bytes).and_then(|component| Ok(Loaded::load(&engine, &component)?));
            assert!(made.is_err(), "{bytes:?}");
        }
        Ok(())
    }
}
