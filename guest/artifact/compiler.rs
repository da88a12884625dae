//! Finds a Rust compiler that can build for wasm32.
//!
//! The first choice is the current toolchain, if it has the target's standard library (`rustup target add`).
//! The second is a distribution's compiler that comes with the source of the standard library (Debian:
//! `rustc-web` and `rust-web-src`); the standard library is then built along with the module.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The compilation target of the modules.
pub(crate) const TARGET: &str = "wasm32-unknown-unknown";

/// The variable that restricts the search to one kind of compiler: `rustup` or `distribution`.
const CHOICE: &str = "VERBATIM_WASM_COMPILER";

/// Paths of a distribution's compiler: where `make setup` unpacks it in the workspace, and where the
/// distribution installs it.
const DISTRIBUTION: [&str; 2] = ["target/tools/rustc-web/rustc", "/usr/bin/rustc"];

/// Distributions lag behind the version that the workspace requires, and the modules need only this one.
const DISTRIBUTION_MIN: (u32, u32) = (1, 95);

/// A compiler for wasm32.
pub(crate) enum Compiler {
    /// The current toolchain, which has the target's standard library.
    Toolchain(PathBuf),
    /// A compiler with the source of the standard library. The linker is the current toolchain's.
    Distribution { rustc: PathBuf, linker: PathBuf },
}

impl Compiler {
    /// Makes a cargo command use this compiler.
    pub(crate) fn apply(&self, cargo: &mut Command) {
        match self {
            Self::Toolchain(rustc) => {
                cargo.env("RUSTC", rustc);
            }
            Self::Distribution { rustc, linker } => {
                cargo.env("RUSTC", rustc).env("RUSTC_BOOTSTRAP", "1");
                cargo.env("CARGO_TARGET_WASM32_UNKNOWN_UNKNOWN_LINKER", linker);
                cargo.args(["-Z", "build-std=std,panic_abort", "--ignore-rust-version"]);
            }
        }
    }
}

/// Looks for a compiler. The inner error says why there is none and what to run.
pub(crate) fn find(workspace: &Path) -> Result<Result<Compiler, String>, String> {
    println!("cargo::rerun-if-env-changed={CHOICE}");
    let choice = env::var(CHOICE).unwrap_or_default();
    let (toolchain, distribution) = match choice.as_str() {
        "" => (true, true),
        "rustup" => (true, false),
        "distribution" => (false, true),
        _ => return Err(format!("{CHOICE}={choice}: must be `rustup` or `distribution`")),
    };
    let rustc = PathBuf::from(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    let sysroot = ask(&rustc, &["--print", "sysroot"]).map(PathBuf::from);
    let sysroot = sysroot.ok_or_else(|| format!("{} --print sysroot failed", rustc.display()))?;

    let target_lib = sysroot.join("lib/rustlib").join(TARGET).join("lib");
    if toolchain && has_std(&target_lib) {
        return Ok(Ok(Compiler::Toolchain(rustc)));
    }
    if distribution {
        let linker =
            sysroot.join("lib/rustlib").join(env::var("HOST").unwrap_or_default()).join("bin/rust-lld");
        let found = DISTRIBUTION.iter().map(|path| workspace.join(path)).find(|rustc| has_source(rustc));
        if let Some(rustc) = found.filter(|_| linker.exists()) {
            return Ok(Ok(Compiler::Distribution { rustc, linker }));
        }
    }
    // A path that does not exist makes cargo run this script every time until a compiler is found.
    println!("cargo::rerun-if-changed={}", target_lib.join("absent").display());
    Ok(Err(format!(
        "no Rust compiler for {TARGET} was found; run `rustup target add {TARGET}`, or `make setup` in a clone, then build again"
    )))
}

/// Returns true if the target's standard library is installed.
fn has_std(target_lib: &Path) -> bool {
    let files = target_lib.read_dir().into_iter().flatten().flatten();
    files.map(|file| file.file_name()).any(|name| name.to_string_lossy().starts_with("libstd-"))
}

/// Returns true if this compiler runs, has the source of the standard library, and is new enough for the
/// modules.
fn has_source(rustc: &Path) -> bool {
    let Some(sysroot) = ask(rustc, &["--print", "sysroot"]) else { return false };
    let Some(version) = ask(rustc, &["--version"]) else { return false };
    let number = version.split_whitespace().nth(1).unwrap_or_default();
    Path::new(&sysroot).join("lib/rustlib/src/rust/library/std").exists() && parts(number) >= DISTRIBUTION_MIN
}

/// Parses `1.96.0` as (1, 96). Parts that are not numbers become 0.
fn parts(version: &str) -> (u32, u32) {
    let mut numbers = version.split(['.', '-']).map(|part| part.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// Runs a compiler and returns its output, or `None` if it fails.
fn ask(rustc: &Path, arguments: &[&str]) -> Option<String> {
    let output =
        Command::new(rustc).args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
