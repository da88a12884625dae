//! A build without a compiler for wasm32 warns and leaves out the modules. Functions that need a module then
//! fail with the command that installs the compiler. A module that does not compile fails the build.

use anyhow::{Context, ensure};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use verbatim_tests::{programs, run, workspace};

/// A program that uses the module, and includes the crate that provides it.
const PROGRAM: &str = r#"
#[path = "LIBRARY"]
mod artifact;

fn main() {
    match artifact::exact_mirroring() {
        Ok(bytes) => println!("{} bytes", bytes.len()),
        Err(missing) => println!("{missing}"),
    }
}
"#;

/// The variable by which cargo tells a build script about the default feature.
const WITH_RULES: (&str, &str) = ("CARGO_FEATURE_RULES", "1");

#[test]
fn modules_are_left_out_with_a_warning() -> anyhow::Result<()> {
    let folder = tempfile::Builder::new().prefix("verbatim-no-compiler-").tempdir()?;
    let out = folder.path().join("target/debug/build/x/0/out");
    fs::create_dir_all(&out)?;

    // Create a workspace without tools, and a toolchain without the target.
    let compiler = folder.path().join("rustc");
    fs::write(&compiler, format!("#!/bin/sh\necho {:?}\n", folder.path()))?;
    fs::set_permissions(&compiler, fs::Permissions::from_mode(0o755))?;
    let mut script = Command::new(build_script()?);
    script.env("OUT_DIR", &out).env("RUSTC", &compiler).env("VERBATIM_WASM_COMPILER", "rustup");
    script.env("CARGO_MANIFEST_DIR", folder.path().join("guest/artifact"));
    script.env("HOST", "none").env("TARGET", "none");
    let reason = "no Rust compiler for wasm32-unknown-unknown was found; run `rustup target add wasm32-unknown-unknown`, \
                  or `make setup` in a clone, then build again";
    let printed = run::run(&mut script, b"")?.success()?;
    let warning = format!("cargo::warning=the modules are not built: {reason}");
    ensure!(printed.lines().any(|line| line == warning), "no {warning:?} in {printed}");

    let program = folder.path().join("program.rs");
    let library = workspace().join("guest/artifact/src/lib.rs");
    fs::write(&program, PROGRAM.replace("LIBRARY", &library.display().to_string()))?;
    let built = program.with_extension("");
    let mut rustc = Command::new(Path::new(env!("CARGO")).with_file_name("rustc"));
    rustc.args(["--edition", "2024", "--allow", "warnings", "-o"]).arg(&built).arg(&program);
    run::run(rustc.env("OUT_DIR", &out), b"")?.success()?;
    let output = run::run(&mut Command::new(built), b"")?.success()?;
    assert_eq!(output, format!("module `exact-mirroring` is not built: {reason}\n"));
    Ok(())
}

#[test]
fn a_bundled_rule_may_lack_its_crates_but_must_compile() -> anyhow::Result<()> {
    let broken = build_rules("compile_error!(\"a mistake\");", "")?;
    ensure!(!broken.status.success() && broken.stderr.contains("error: a mistake"), "{broken}");
    let printed = build_rules("", "absent = '1'")?.success()?;
    ensure!(
        printed.contains("cargo::warning=the crates for the module json-schema are not available"),
        printed
    );
    Ok(())
}

#[test]
fn only_a_quick_build_for_the_demo_leaves_out_the_bundled_rules() -> anyhow::Result<()> {
    let broken = "compile_error!(\"a mistake\");";
    let for_demo = [WITH_RULES, ("VERBATIM_ONLY_DEMO", "1")];
    let printed = build_as("quick", &for_demo, broken, "")?.success()?;
    ensure!(printed.contains("cargo::rerun-if-env-changed=VERBATIM_ONLY_DEMO"), printed);
    build_as("release", &[], broken, "")?.success()?;
    for (profile, variables) in [("release", &for_demo[..]), ("quick", &[WITH_RULES])] {
        let output = build_as(profile, variables, broken, "")?;
        ensure!(output.stderr.contains("error: a mistake"), "{profile} lacks the rules: {output}");
    }
    Ok(())
}

fn build_rules(source: &str, dependencies: &str) -> anyhow::Result<run::Output> {
    build_as("debug", &[WITH_RULES], source, dependencies)
}

/// Runs the build script without a network, in a workspace whose first bundled rule has this source and these dependencies.
fn build_as(
    profile: &str,
    variables: &[(&str, &str)],
    source: &str,
    dependencies: &str,
) -> anyhow::Result<run::Output> {
    let folder = tempfile::tempdir()?;
    let [out, rule, modules, cargo] = [
        &format!("target/{profile}/build/x/0/out"),
        "guest/bundled-rules",
        "target/guest/wasm32-unknown-unknown/guest",
        "cargo",
    ]
    .map(|path| folder.path().join(path));
    [&out, &rule.join("src"), &modules].into_iter().try_for_each(fs::create_dir_all)?;
    let package = "name = \"json-schema\"\nversion = \"0.1.0\"\n";
    let rest = "[workspace]\n[profile.guest]\ninherits = 'dev'\n[dependencies]";
    fs::write(rule.join("Cargo.toml"), format!("[package]\n{package}{rest}\n{dependencies}"))?;
    fs::write(rule.join("Cargo.lock"), format!("version = 4\n\n[[package]]\n{package}"))?;
    fs::write(rule.join("src/lib.rs"), source)?;
    // The other modules are empty, and count as built.
    for name in ["exact_mirroring", "redact", "hostile_module", "flawed_module", "suffix"] {
        fs::write(modules.join(name).with_extension("wasm"), wat::parse_str("(module)")?)?;
    }
    fs::write(
        &cargo,
        format!("#!/bin/sh\ncase $* in *bundled-rules*) exec {:?} \"$@\" ;; esac\n", env!("CARGO")),
    )?;
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755))?;
    std::os::unix::fs::symlink(workspace().join("target/tools"), folder.path().join("target/tools"))?;
    let host = run::run(Command::new("rustc").args(["--print", "host-tuple"]), b"")?.success()?;
    let mut script = Command::new(build_script()?);
    script.env("OUT_DIR", &out).env("CARGO", cargo).env("CARGO_NET_OFFLINE", "true");
    script.envs(variables.iter().copied());
    script.env("CARGO_MANIFEST_DIR", folder.path().join("guest/artifact"));
    run::run(script.env("HOST", host.trim()).env("TARGET", "none"), b"")
}

/// Returns the build script of `guest/artifact` that cargo built last.
fn build_script() -> anyhow::Result<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(programs::profile_folder()?.join("build/verbatim-artifact"))? {
        let script = entry?.path().join("out/build_script_build");
        if script.is_file() {
            found.push((fs::metadata(&script)?.modified()?, script));
        }
    }
    found.into_iter().max().map(|(_, script)| script).context("the build script was not found")
}
