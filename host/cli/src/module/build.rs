//! `verbatim module build` and `wrap`: create a module from its project, or from a core module that any compiler
//! produced.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use clap::Args;
use serde::Serialize;
use serde_json::Value;
use verbatim_modules::declare_rewrites;
use wasmparser::Parser;

use super::super::budgets::Budgets;
use super::super::output::Output;
use super::component::wrapped;

/// Build a module from its project
#[derive(Debug, Args)]
pub(crate) struct Build {
    /// Folder of the project, which has a Cargo.toml or a build.sh
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// File to write [default: named after the module, in its folder]
    #[arg(short = 'o', long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Declare that the rule changes or drops records, so that it is deployed only to topics that allow this
    #[arg(long)]
    rewrites: bool,
    #[command(flatten)]
    budgets: Budgets,
}

/// Wrap a core module, produced by any compiler, as a component
#[derive(Debug, Args)]
pub(crate) struct Wrap {
    /// Core module, produced by a compiler for wasm32
    core: PathBuf,
    /// File to write
    #[arg(short = 'o', long, value_name = "FILE")]
    out: PathBuf,
    /// Declare that the rule changes or drops records, so that it is deployed only to topics that allow this
    #[arg(long)]
    rewrites: bool,
    #[command(flatten)]
    budgets: Budgets,
}

/// The script that builds a project in another language than Rust, and the core module or component that it writes.
const SCRIPT: &str = "build.sh";
const SCRIPT_RESULT: &str = "target/rule.wasm";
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
    pub(super) fn run(self, budgets: Budgets, output: Output) -> anyhow::Result<()> {
        let manifest = self.dir.join("Cargo.toml");
        let budgets = self.budgets.or(budgets);
        let has_script = !manifest.exists() && self.dir.join(SCRIPT).exists();
        ensure!(
            has_script || manifest.exists(),
            "the folder has neither a Cargo.toml nor a {SCRIPT}: run the command in a project of `verbatim module new`, dir=`{}`",
            self.dir.display()
        );
        let built = if has_script { scripted(&self.dir)? } else { compiled(&manifest)? };
        let bytes = super::read(&built)?;
        let mut component =
            if Parser::is_component(&bytes) { bytes.into_owned() } else { component(&built)? };
        if self.rewrites {
            declare_rewrites(&mut component);
        }
        let module = super::load(&built, &component, budgets)?;
        let name = match has_script {
            true => module.inspect().description.name.replace('/', "-"),
            false => built.file_stem().unwrap_or_default().to_string_lossy().replace('_', "-"),
        };
        let dir = self.dir.strip_prefix(".").unwrap_or(&self.dir);
        write(&component, &module, &self.out.unwrap_or_else(|| dir.join(name + ".wasm")), output)
    }
}

impl Wrap {
    pub(super) fn run(self, budgets: Budgets, output: Output) -> anyhow::Result<()> {
        let mut component = component(&self.core)?;
        if self.rewrites {
            declare_rewrites(&mut component);
        }
        write(&component, &super::load(&self.core, &component, self.budgets.or(budgets))?, &self.out, output)
    }
}

/// Runs the script of a project and returns the path of its result.
fn scripted(dir: &Path) -> anyhow::Result<PathBuf> {
    let built = dir.join(SCRIPT_RESULT);
    // A script that writes nothing must not pass for successful.
    let _ = fs::remove_file(&built);
    // Its output goes to stderr, because stdout has the result of this command.
    let mut script = Command::new("sh");
    let status = script
        .args(["-c", "exec sh \"$0\" >&2", SCRIPT])
        .current_dir(dir)
        .status()
        .context("cannot run sh")?;
    ensure!(status.success(), "{SCRIPT} did not build the module, dir=`{}`: {status}", dir.display());
    ensure!(built.exists(), "{SCRIPT} must write the file {SCRIPT_RESULT}, dir=`{}`", dir.display());
    Ok(built)
}

/// Builds the crate with cargo and returns the path of the core module.
fn compiled(manifest: &Path) -> anyhow::Result<PathBuf> {
    let shown = manifest.display();
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // `--crate-type` is required because a library that is also built for tests would get no link-time optimization.
    cargo.args(["rustc", "--lib", "--crate-type", "cdylib", "--release", "--target", TARGET]);
    cargo.args(["--message-format", "json-render-diagnostics", "--manifest-path"]).arg(manifest);
    let done = cargo.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    if !done.status.success() {
        let remedy = if has_target() {
            String::new()
        } else {
            format!("; add the target with `rustup target add {TARGET}`")
        };
        bail!("cargo did not build the module, manifest=`{shown}`: {}{remedy}", done.status);
    }
    let messages = String::from_utf8_lossy(&done.stdout).into_owned();
    let core = messages.lines().filter_map(|line| core_module(&serde_json::from_str(line).ok()?)).next_back();
    core.with_context(|| format!("the crate has no library of type cdylib, manifest=`{shown}`"))
}

/// Returns true if the compiler has the standard library for modules.
fn has_target() -> bool {
    let asked = Command::new("rustc").args(["--print", "target-libdir", "--target", TARGET]).output();
    asked.is_ok_and(|asked| Path::new(String::from_utf8_lossy(&asked.stdout).trim()).is_dir())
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

/// Wraps the core module in this file.
fn component(core: &Path) -> anyhow::Result<Vec<u8>> {
    wrapped(&super::read(core)?)
        .with_context(|| format!("cannot wrap the core module as a component, file=`{}`", core.display()))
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

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verbatim_engine::{Engine, EngineSettings};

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
            let made = wrapped(bytes).and_then(|component| Ok(Loaded::load(&engine, &component)?));
            assert!(made.is_err(), "{bytes:?}");
        }
        Ok(())
    }
}
