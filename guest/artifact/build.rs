//! Builds the modules for wasm32 and wraps each one as a component.
//!
//! The inner build always uses the target folder `<target>/guest`, whatever the outer profile is, and ignores
//! the outer build's flags. Clippy, tests and release builds therefore share the built modules. If no
//! compiler for wasm32 is found, the build warns, and the generated constants hold the command to run instead: see `compiler` below and
//! `MissingModule` in `src/lib.rs`.

mod compiler;

use compiler::{Compiler, TARGET};
use std::env;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// A module: the name of its constant in the generated file, its package, and the paths of its own sources,
/// which are watched for changes.
struct Module {
    constant: &'static str,
    package: &'static str,
    sources: &'static [&'static str],
}

/// The modules that every build has. A new module also needs a function in `src/lib.rs`.
const MODULES: &[Module] = &[
    Module {
        constant: "EXACT_MIRRORING",
        package: "exact-mirroring",
        sources: &["guest/Cargo.toml", "guest/src"],
    },
    Module {
        constant: "REDACT",
        package: "redact",
        sources: &["guest/redact/Cargo.toml", "guest/redact/src"],
    },
];

/// The modules that only tests use.
const FOR_TESTS: &[Module] = &[
    #[cfg(feature = "hostile")]
    Module { constant: "HOSTILE", package: "hostile-module", sources: &["host/engine/tests/hostile"] },
    #[cfg(feature = "hostile")]
    Module { constant: "FLAWED", package: "flawed-module", sources: &["tests/modules/flawed"] },
    #[cfg(feature = "hostile")]
    Module { constant: "SUFFIX", package: "suffix", sources: &["tests/modules/rules"] },
];

/// The manifest of the rules that have a workspace of their own.
const RULES_MANIFEST: &str = "guest/bundled-rules/Cargo.toml";
const RULES: &[Module] = &[
    Module {
        constant: "JSON_SCHEMA",
        package: "json-schema",
        sources: &[
            RULES_MANIFEST,
            "guest/bundled-rules/Cargo.lock",
            "guest/bundled-rules/validator/Cargo.toml",
            "guest/templates/json-schema/getrandom",
            "guest/templates/json-schema/src",
            "guest/templates/json-schema/validator/src",
        ],
    },
    Module {
        constant: "SCHEMA_REGISTRY",
        package: "schema-registry",
        sources: &["guest/schema-registry/Cargo.toml", "guest/schema-registry/src"],
    },
];

/// Sources that every module is built from.
const SHARED: &[&str] = &[
    "Cargo.lock",
    "Cargo.toml",
    "guest/batch/Cargo.toml",
    "guest/batch/src",
    "guest/contract/Cargo.toml",
    "guest/contract/src",
    "guest/kit/Cargo.toml",
    "guest/kit/src",
    "guest/paths/Cargo.toml",
    "guest/paths/src",
    "guest/policy/Cargo.toml",
    "guest/policy/src",
    "wit",
];

/// The variable with which `make demo` leaves out the modules that the demo does not use.
const ONLY_DEMO: &str = "VERBATIM_ONLY_DEMO";

/// The cargo profile for modules, defined in the workspace's manifest.
const PROFILE: &str = "guest";

fn main() -> ExitCode {
    let Err(error) = generate() else { return ExitCode::SUCCESS };
    eprintln!("{error}");
    ExitCode::FAILURE
}

fn generate() -> Result<(), String> {
    let out_dir = PathBuf::from(variable("OUT_DIR")?);
    let workspace = workspace_dir()?;
    watch(&workspace);

    let mut generated = String::new();
    let all = MODULES.iter().chain(FOR_TESTS).map(|module| (module, "Cargo.toml"));
    let all = all.chain(RULES.iter().map(|rule| (rule, RULES_MANIFEST)));
    let compiler = compiler::find(&workspace)?;
    if let Err(reason) = &compiler {
        println!("cargo::warning=the modules are not built: {reason}");
    }
    let only_demo = is_only_for_demo(&out_dir);
    for (module, manifest) in all {
        let is_needed_by_demo = MODULES.iter().any(|needed| needed.package == module.package);
        let component = match &compiler {
            Err(reason) => Err(reason.clone()),
            Ok(_) if only_demo && !is_needed_by_demo => {
                Err("`make demo` leaves it out; run `make quick`".to_owned())
            }
            Ok(_) if manifest == RULES_MANIFEST && env::var_os("CARGO_FEATURE_RULES").is_none() => {
                Err("it needs the feature `rules` of verbatim-artifact".to_owned())
            }
            Ok(compiler) => component(module, compiler, &workspace.join(manifest), &out_dir)?,
        };
        let value = match component {
            Ok(path) => format!("Ok(include_bytes!({path:?}))"),
            Err(reason) => format!("Err({reason:?})"),
        };
        let _ = writeln!(generated, "const {}: Result<&[u8], &str> = {value};", module.constant);
    }
    let path = out_dir.join("modules.rs");
    fs::write(&path, generated).map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Returns true if this build is only for the demo. Programs for users have another profile, and always get all modules.
fn is_only_for_demo(out_dir: &Path) -> bool {
    let is_quick = profile_dir(out_dir).is_some_and(|profile| profile.ends_with("quick"));
    let only_demo = is_quick && env::var_os(ONLY_DEMO).is_some();
    // A complete build also serves the demo, so only an incomplete one depends on the variable.
    if only_demo {
        println!("cargo::rerun-if-env-changed={ONLY_DEMO}");
    }
    only_demo
}

/// Builds a module, and returns the file of its component. The inner error says why the build goes on without it.
fn component(
    module: &Module,
    compiler: &Compiler,
    manifest: &Path,
    out_dir: &Path,
) -> Result<Result<PathBuf, String>, String> {
    let core = match build(module, compiler, manifest, &target_dir(out_dir)?.join("guest")) {
        // A build without a network may have only the crates of the main workspace. Nothing else needs the rules.
        Err(error) if manifest.ends_with(RULES_MANIFEST) && lacks_crates(&error) => {
            let reason = format!(
                "the crates for the module {} are not available; run `cargo fetch --locked --manifest-path {RULES_MANIFEST}`, then build again",
                module.package
            );
            println!("cargo::warning={reason}");
            println!("cargo::rerun-if-changed={}", out_dir.join("absent").display());
            return Ok(Err(reason));
        }
        built => built?,
    };
    let path = out_dir.join(format!("{}.wasm", module.package));
    fs::write(&path, componentize(module, &core)?)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    Ok(Ok(path))
}

/// Returns true if cargo has stopped before compiling, because neither the network nor this machine has a crate.
fn lacks_crates(messages: &str) -> bool {
    const SIGNS: [&str; 4] =
        ["failed to download", "download of", "offline mode", "which is replacing registry"];
    !messages.contains("could not compile") && SIGNS.iter().any(|sign| messages.contains(sign))
}

/// Tells cargo what the modules depend on, so that this script runs again only when one of those files
/// changes.
fn watch(workspace: &Path) {
    let sources =
        MODULES.iter().chain(FOR_TESTS).chain(RULES).flat_map(|module| module.sources).chain(SHARED);
    for path in sources.map(|source| workspace.join(source)) {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-changed=compiler.rs");
}

/// Builds one module's core WebAssembly file and returns its bytes.
fn build(
    module: &Module,
    compiler: &Compiler,
    manifest: &Path,
    target_dir: &Path,
) -> Result<Vec<u8>, String> {
    let mut cargo = Command::new(variable("CARGO")?);
    // `rustc --crate-type`: a library that is also built as an rlib gets no link-time optimisation.
    cargo.args(["rustc", "--lib", "--crate-type", "cdylib", "--target", TARGET, "--profile", PROFILE]);
    cargo.args(["--package", module.package]).arg("--manifest-path").arg(manifest);
    cargo.args(["--locked", "--target-dir"]).arg(target_dir);
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_outer)) {
        cargo.env_remove(name);
    }
    // An empty value also overrides flags from configuration files, which are meant for the host.
    cargo.env("CARGO_ENCODED_RUSTFLAGS", "");
    compiler.apply(&mut cargo);

    let output = cargo.output().map_err(|error| format!("cannot run cargo: {error}"))?;
    if !output.status.success() {
        let messages = String::from_utf8_lossy(&output.stderr);
        return Err(format!("building the module {} failed: {}\n{messages}", module.package, output.status));
    }
    let file = format!("{}.wasm", module.package.replace('-', "_"));
    let path = target_dir.join(TARGET).join(PROFILE).join(file);
    fs::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Returns true for a variable that belongs to the outer build. Variables for cargo's home, registry, network
/// and job server are kept.
fn is_outer(name: &str) -> bool {
    const KEPT: [&str; 8] = [
        "CARGO_HOME",
        "CARGO_HTTP_",
        "CARGO_MAKEFLAGS",
        "CARGO_NET_",
        "CARGO_REGISTRIES_",
        "CARGO_REGISTRY_",
        "CARGO_SOURCE_",
        "CARGO_TERM_",
    ];
    const OUTER: [&str; 14] = [
        "CARGO",
        "CLIPPY_",
        "DEBUG",
        "DEP_",
        "HOST",
        "LD_",
        "NUM_JOBS",
        "OPT_LEVEL",
        "OUT_DIR",
        "PROFILE",
        "RUSTC",
        "RUSTDOC",
        "RUSTFLAGS",
        "TARGET",
    ];
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    starts(&OUTER) && !starts(&KEPT)
}

/// Wraps a core module as a component.
fn componentize(module: &Module, core: &[u8]) -> Result<Vec<u8>, String> {
    wit_component::ComponentEncoder::default()
        .validate(true)
        .module(core)
        .and_then(|encoder| encoder.encode())
        .map_err(|error| format!("the module {} does not become a component: {error:#}", module.package))
}

fn profile_dir(out_dir: &Path) -> Option<&Path> {
    out_dir.ancestors().find(|path| path.ends_with("build"))?.parent()
}

/// Returns the outer build's target folder, which lies above `[<triple>/]<profile>/build`.
fn target_dir(out_dir: &Path) -> Result<PathBuf, String> {
    let profile = profile_dir(out_dir)
        .ok_or_else(|| format!("OUT_DIR={} is not in a target folder", out_dir.display()))?;
    let triple = variable("TARGET")?;
    let above = profile.parent().unwrap_or(profile);
    let above = if above.ends_with(&triple) { above.parent().unwrap_or(above) } else { above };
    Ok(above.to_path_buf())
}

/// Returns the workspace's folder. This package is `guest/artifact` in it.
fn workspace_dir() -> Result<PathBuf, String> {
    let manifest_dir = PathBuf::from(variable("CARGO_MANIFEST_DIR")?);
    let workspace = manifest_dir.ancestors().nth(2).map(Path::to_path_buf);
    workspace.ok_or_else(|| format!("CARGO_MANIFEST_DIR={} is not guest/artifact", manifest_dir.display()))
}

fn variable(name: &str) -> Result<String, String> {
    env::var(name).map_err(|error| format!("{name}: {error}"))
}
