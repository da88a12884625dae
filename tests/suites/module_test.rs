//! `verbatim module test` and `bench`, with output for authors of modules and for build servers.

#![expect(clippy::indexing_slicing, reason = "indexing a missing JSON field returns null")]

use anyhow::{Context, ensure};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;
use verbatim_tests::run::{Output, run};
use verbatim_tests::{programs, workspace};

/// A scenario that `exact-mirroring` does not pass: it expects a different error code and a different position of the
/// batch.
const WRONG: &str = r#"[[scenario]]
name = "another code"
rules = ["R4"]
mode = "normal"
[[scenario.request]]
batches = [{}]
expect = { placed = [{ base = 7, epoch = 0 }] }
[[scenario.request]]
batches = [{ wrong-crc = true }]
expect = { refused = "checksum", code = 87, batch = 0, text = ["zebra"] }
"#;

#[test]
fn the_bundled_module_passes_all_suites() -> anyhow::Result<()> {
    let files = Files::new()?;
    let module = files.exact_mirroring()?;
    let text = files.test(&[&module], "text")?.success()?;
    ensure!(text.starts_with("module exact-mirroring ") && text.contains(" sha256:"), "{text}");
    ensure!(text.ends_with(" passed, 0 failed, 0 left out\n"), "{text}");

    let own = workspace().join("tests/conformance").display().to_string();
    let output = files.test(&[&module, &own, "--suite", "all"], "json")?.success()?;
    let printed: Value = serde_json::from_str(&output).context("no JSON")?;
    let tests = printed["tests"].as_array().context("no tests")?;
    let of = |suite| tests.iter().filter(|test| test["suite"] == suite).count();
    ensure!(of("contract") > 40 && of("kafka") > 200 && of("kip-320") > 40, "{printed}");
    ensure!(of("scenarios") == of("kafka"), "{printed}");
    ensure!(printed["passed"] == tests.len() && printed["failed"] == 0, "{printed}");
    ensure!(
        printed["name"] == "exact-mirroring" && printed["sha256"].as_str().is_some_and(|sha| sha.len() == 64)
    );
    Ok(())
}

#[test]
fn differences_are_reported_with_scenario_and_request() -> anyhow::Result<()> {
    let files = Files::new()?;
    let module = files.exact_mirroring()?;
    let wrong = files.write("wrong.toml", WRONG)?;
    let junit = files.folder.path().join("report.xml").display().to_string();
    let output = files.test(&[&module, &wrong, "--junit", &junit], "text")?;
    ensure!(output.status.code() == Some(1), "{output}");
    for line in [
        "FAILED scenarios: wrong: another code (R4, normal)\n",
        "    request 0, placed 0: base: expected 7, got 0\n",
        "    request 1: code: expected 87, got 2\n",
        "    request 1: text: expected a part `zebra`, got `",
        "\n0 passed, 1 failed, 0 left out\n",
    ] {
        ensure!(output.stdout.contains(line), "no {line:?} in {output}");
    }
    ensure!(output.stderr.ends_with("error: 1 of 1 tests failed\n"), "{output}");
    let xml = fs::read_to_string(junit)?;
    for part in
        ["<testsuite name=\"scenarios\" tests=\"1\" failures=\"1\"", "classname=\"scenarios.wrong\"", "got 2"]
    {
        ensure!(xml.contains(part), "no {part:?} in {xml}");
    }

    let output = files.test(&[&module, &wrong], "json")?;
    let printed: Value = serde_json::from_str(&output.stdout).with_context(|| output.to_string())?;
    let difference = &printed["tests"][0]["differences"][1];
    for (field, value) in [("at", "request 1"), ("what", "code"), ("expected", "87"), ("got", "2")] {
        ensure!(difference[field] == value, "{field}: {printed}");
    }
    Ok(())
}

/// The module `flawed` lacks rule R15; all other rules that the scenarios test are correct.
#[test]
fn a_changed_rule_is_found_and_named() -> anyhow::Result<()> {
    let files = Files::new()?;
    let flawed = files.write("flawed.wasm", verbatim_artifact::flawed()?)?;
    let own = workspace().join("tests/conformance").display().to_string();
    let output = files.test(&[&flawed, &own], "json")?;
    ensure!(output.status.code() == Some(1), "{output}");
    let printed: Value = serde_json::from_str(&output.stdout).with_context(|| output.to_string())?;
    let tests = printed["tests"].as_array().context("no tests")?;
    let failed: Vec<&Value> =
        tests.iter().filter(|test| test["differences"] != Value::Array(Vec::new())).collect();
    ensure!(!failed.is_empty() && printed["failed"] == failed.len(), "{printed}");
    for test in failed {
        let rules = test["rules"].as_array().context("no rules")?;
        ensure!(rules.iter().any(|rule| rule == "R15"), "{test}");
    }
    let output = files.test(&[&flawed, &own], "text")?;
    let named = "FAILED scenarios: records: a null key on a compacted topic (R15, normal)\n    request 0: ";
    ensure!(output.stdout.contains(named) && output.stdout.contains("null-key"), "{output}");
    files.test(&[&flawed], "text")?.success()?;
    Ok(())
}

#[test]
fn a_hostile_module_and_a_file_that_is_not_a_module_fail() -> anyhow::Result<()> {
    let files = Files::new()?;
    let hostile = files.write("hostile.wasm", verbatim_artifact::hostile()?)?;
    let output = files.test(&[&hostile], "text")?;
    ensure!(output.status.code() == Some(1), "{output}");
    for part in ["FAILED contract: an incorrect checksum (exact)", "validation (I5)"] {
        ensure!(output.stdout.contains(part), "no {part:?} in {output}");
    }
    let text = files.write("text.wasm", "no module")?;
    for format in ["text", "json"] {
        let output = files.test(&[&text, "--suite", "all"], format)?;
        ensure!(output.status.code() == Some(1), "{output}");
        ensure!(output.stdout.contains("load"), "{output}");
        ensure!(output.stdout.contains("expected a WebAssembly component, found something else"), "{output}");
    }
    Ok(())
}

#[test]
fn all_problems_of_a_file_are_listed_before_it_is_compiled() -> anyhow::Result<()> {
    let files = Files::new()?;
    let problems = [
        "it has imports that this host does not provide: wasi:clocks/wall-clock@0.2.0, wasi:io/poll@0.2.0",
        "it does not export function produce of verbatim:produce/produce-path@1.1.0",
        "its initial memory is 128 MiB, expected at most 64 MiB",
    ];
    let component = r#"(component
        (import "wasi:io/poll@0.2.0" (instance))
        (import "wasi:clocks/wall-clock@0.2.0" (instance))
        (core module $m (memory 2048))
        (core instance (instantiate $m))
        (instance $p)
        (export "verbatim:produce/produce-path@1.0.0" (instance $p)))"#;
    let module = files.write("many.wasm", wat::parse_str(component)?)?;
    let text = files.module("inspect", &[&module], "text")?;
    ensure!(text.status.code() == Some(1) && text.stderr.contains("many.wasm"), "{text}");
    let json = files.module("inspect", &[&module], "json")?;
    let printed: Value = serde_json::from_str(&json.stdout).with_context(|| json.to_string())?;
    ensure!(json.status.code() == Some(1), "{json}");
    for problem in problems {
        let line =
            text.stdout.lines().find(|line| line.contains(problem)).with_context(|| text.to_string())?;
        ensure!(line.contains("; remedy: "), "{line}");
        let listed = printed["problems"].as_array().into_iter().flatten();
        ensure!(
            listed.clone().any(|one| one["problem"] == problem && one["remedy"].is_string()),
            "{printed}"
        );
    }
    let nowhere = files.folder.path().join("nowhere").display().to_string();
    let output = files.module("inspect", &[&nowhere], "text")?;
    ensure!(output.status.code() == Some(2) && output.stderr.contains("nowhere"), "{output}");
    let good = files.exact_mirroring()?;
    let output = files.module("inspect", &[&good], "text")?.success()?;
    ensure!(output.starts_with("module exact-mirroring "), "{output}");
    Ok(())
}

#[test]
fn a_transform_for_redpanda_gets_one_remedy() -> anyhow::Result<()> {
    let files = Files::new()?;
    let core =
        r#"(module (import "redpanda_transform" "check_abi_version_2" (func)) (memory (export "memory") 1))"#;
    let file = files.write("transform.wasm", wat::parse_str(core)?)?;
    for (command, arguments) in [("inspect", &[file.as_str()][..]), ("wrap", &[&file, "-o", "out.wasm"])] {
        let output = files.module(command, arguments, "text")?;
        let text = format!("{}{}", output.stdout, output.stderr);
        ensure!(output.status.code() == Some(1) && !text.contains("module wrap"), "{output}");
        ensure!(text.contains("transform for Redpanda") && text.contains("verbatim module new"), "{output}");
    }
    Ok(())
}

#[test]
fn the_bundled_admission_modules_acknowledge_retries() -> anyhow::Result<()> {
    for module in ["bundled:exact-mirroring", "bundled:redact"] {
        let text = Files::new()?.test(&[module, "--suite", "retries"], "text")?.success()?;
        ensure!(!text.contains("note:"), "{text}");
    }
    Ok(())
}

#[test]
fn invalid_arguments_have_exit_code_2_and_a_reason() -> anyhow::Result<()> {
    let files = Files::new()?;
    let module = files.exact_mirroring()?;
    let unknown = files.write("unknown.toml", WRONG.replace("mode =", "colour = 1\nmode ="))?;
    let odd = files.write(
        "odd.toml",
        format!("\n\n{}", WRONG.replace("batches = [{}]", "batches = [{ hex = \"0\" }]")),
    )?;
    let nowhere = files.folder.path().join("nowhere").display().to_string();
    let empty = files.folder.path().join("empty");
    fs::create_dir(&empty)?;
    let empty = empty.display().to_string();
    for (arguments, parts) in [
        (vec![nowhere.as_str()], ["cannot read", "nowhere"]),
        (vec![&module, "--suite", "kafkaesque"], ["kafkaesque", "kip-320"]),
        (vec![&module, &nowhere], ["nowhere", "No such file"]),
        (vec![&module, &empty], ["empty", "no .toml file"]),
        (vec![&module, &unknown], ["unknown.toml", "line 4"]),
        (vec![&module, &odd], ["odd.toml: line 3: scenario `another code`: request 0", "even number"]),
        (vec![&module, "--junit", "/nowhere/report.xml"], ["cannot write", "/nowhere/report.xml"]),
    ] {
        let output = files.test(&arguments, "text")?;
        ensure!(output.status.code() == Some(2), "{output}");
        ensure!(parts.iter().all(|part| output.stderr.contains(part)), "{parts:?}: {output}");
    }
    Ok(())
}

#[test]
fn a_benchmark_measures_module_and_native_policy_in_every_case() -> anyhow::Result<()> {
    let files = Files::new()?;
    let module = files.exact_mirroring()?;
    let arguments = ["--rounds", "3", "--seconds", "1"];
    let text = files.module("bench", &[&[module.as_str()][..], &arguments].concat(), "text")?.success()?;
    for part in ["module exact-mirroring ", "RATIO", "\nexact ", "\nnormal ", "lz4 records", " of 3 rounds"] {
        ensure!(text.contains(part), "no {part:?} in {text}");
    }
    let output = files.module("bench", &[&[module.as_str()][..], &arguments].concat(), "json")?.success()?;
    let printed: Value = serde_json::from_str(&output).context("no JSON")?;
    let cases = printed["cases"].as_array().context("no cases")?;
    ensure!(cases.len() == 8, "{printed}");
    for case in cases {
        let is_there = |time: &Value| time["median_ns"].as_u64().is_some_and(|ns| ns > 0);
        ensure!(is_there(&case["judge"]) && is_there(&case["beside"]), "{case}");
        ensure!(case["ratio"].is_f64() && case["denied"].is_null(), "{case}");
    }
    let output = files.module("bench", &[&module, "--rounds", "0"], "text")?;
    ensure!(output.status.code() == Some(2) && output.stderr.contains("--rounds"), "{output}");
    Ok(())
}

/// A folder with the files for the command.
struct Files {
    folder: TempDir,
}

impl Files {
    fn new() -> anyhow::Result<Self> {
        Ok(Self { folder: tempfile::Builder::new().prefix("verbatim-module-test-").tempdir()? })
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> anyhow::Result<String> {
        let path: PathBuf = self.folder.path().join(name);
        fs::write(&path, bytes)?;
        Ok(path.display().to_string())
    }

    fn exact_mirroring(&self) -> anyhow::Result<String> {
        self.write("exact-mirroring.wasm", verbatim_artifact::exact_mirroring()?)
    }

    fn test(&self, arguments: &[&str], output: &str) -> anyhow::Result<Output> {
        self.module("test", arguments, output)
    }

    fn module(&self, command: &str, arguments: &[&str], output: &str) -> anyhow::Result<Output> {
        let mut program = Command::new(programs::verbatim()?);
        program.args(["--output", output, "module", command]).args(arguments);
        run(program.current_dir(self.folder.path()), b"")
    }
}
