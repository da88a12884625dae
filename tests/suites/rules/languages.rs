//! The templates of `verbatim module new`: each is built without a checkout, passes the same scenarios, and is deployed under load.
//!
//! The build results of Rust and Go are kept in `target/modules`, so that only the first build takes long.

mod debugging;

use super::{FOREVER, Folder, INVALID_RECORD, fails, values, write};
use anyhow::{Context, ensure};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;
use verbatim_tests::client::Client;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::run::{Output, run_within};
use verbatim_tests::{not_run, programs, soak, tools, workspace};

/// The time limit for a step, which may download tools or compile an interpreter.
pub(super) const PATIENCE: Duration = Duration::from_secs(900);
const MESSAGE: &str = "the value must be JSON with a string field id";

#[test]
fn rust() -> anyhow::Result<()> {
    works("rust", "cargo", "src/lib.rs")
}

#[test]
fn c() -> anyhow::Result<()> {
    works("c", "clang-22", "rule.c")
}

#[test]
fn go() -> anyhow::Result<()> {
    works("go", "go", "rule.go")
}

#[test]
#[ignore = "long: rules in JavaScript"]
fn javascript() -> anyhow::Result<()> {
    works("javascript", "npm", "rule.js")
}

#[test]
#[ignore = "long: rules in Python"]
fn python() -> anyhow::Result<()> {
    works("python", "python3", "rule.py")
}

#[test]
#[ignore = "long: the rule for JSON Schema"]
fn json_schema() -> anyhow::Result<()> {
    if tools::find("cargo")?.is_none() {
        return Ok(());
    }
    let project = Project::new("shaped", &["--template", "json-schema"])?;
    let key = format!("shaped.schema={}", fs::read_to_string(project.dir.join("schema.json"))?);
    project
        .run(&["test", "shaped.wasm", "scenarios.toml", "--suite", "contract", "--config", &key])?
        .success()?;
    Ok(())
}

/// Tests the template of a language, whose rule is in this file.
fn works(language: &str, compiler: &str, file: &str) -> anyhow::Result<()> {
    if tools::find(compiler)?.is_none() {
        return Ok(());
    }
    let project = Project::new("has-id", &["--language", language])?;
    project.run(&["test", "has-id.wasm", "scenarios.toml"])?.success()?;
    match language {
        "rust" => project.passes_its_tests(compiler, "3 passed; 0 failed")?,
        "go" => project.passes_its_tests(compiler, "PASS")?,
        _ => {}
    }
    if language != "rust" {
        debugging::is_supported(language, file)?;
    }
    let home = Home::new()?;
    let host = home.start()?;
    is_deployed_under_load(&project, &host)?;
    host.stop()?;
    if language == "c" || soak() {
        has_all_verdicts(language, file)
    } else {
        not_run("the other verdicts, keys and failures, which `make soak` covers");
        Ok(())
    }
}

/// Checks the other verdicts, keys and failures.
fn has_all_verdicts(language: &str, file: &str) -> anyhow::Result<()> {
    let project = Project::created("suffix", &["--language", language])?;
    let rules = workspace().join("tests/modules/rules");
    let extension = file.rsplit('.').next().context("no extension")?;
    fs::copy(rules.join("rule").with_extension(extension), project.dir.join(file))?;
    fs::copy(rules.join("scenarios.toml"), project.dir.join("scenarios.toml"))?;
    fs::write(project.dir.join("records"), "boom")?;
    project.run(&["build"])?.success()?;
    let test = ["test", "suffix.wasm", "scenarios.toml", "--suite", "contract", "--config", super::KEY];
    project.run(&test)?.success()?;
    fails(project.run(&[&test[..3], &test[5..], &["--records", "records"]].concat()), "boom`")
}

/// Deploys the rule while a producer writes, and checks each acknowledged record and a refusal.
fn is_deployed_under_load(project: &Project, host: &Host) -> anyhow::Result<()> {
    host.create_topic("orders", 1, &[FOREVER])?;
    let is_done = AtomicBool::new(false);
    let produce = || {
        let client = Client::connect(host.address())?;
        let mut sent = Vec::new();
        let mut further = 0..20;
        while !is_done.load(Relaxed) || further.next().is_some() {
            let value = format!(r#"{{"id":"{}"}}"#, sent.len());
            let response = write(&client, "orders", &[&value])?;
            ensure!(response.error_code == 0, "{response:?}");
            sent.push((response.base_offset, value));
            thread::sleep(Duration::from_millis(5));
        }
        Ok(sent)
    };
    let file = project.dir.join("has-id.wasm").display().to_string();
    let (deployed, sent) = thread::scope(|scope| {
        let producer = scope.spawn(produce);
        let deployed = project.folder.at(host, &["deploy", &file, "--topics", "orders"]);
        is_done.store(true, Relaxed);
        (deployed, producer.join())
    });
    deployed?.success()?;
    let client = Client::connect(host.address())?;
    let sent = sent.ok().context("the producer panicked")??;
    let refused = write(&client, "orders", &[r#"{"id":"a"}"#, "{}", r#"{"id":""}"#, "text"])?;
    let named: Vec<i32> = refused
        .record_errors
        .iter()
        .filter(|(_, text)| text.contains(MESSAGE))
        .map(|(index, _)| *index)
        .collect();
    ensure!(refused.error_code == INVALID_RECORD && named == [1, 3], "{refused:?}");
    ensure!(values(&client, "orders")? == sent, "records are lost or repeated");
    Ok(())
}

/// A project of `verbatim module new`, in a folder whose name has a space.
struct Project {
    folder: Folder,
    dir: PathBuf,
}

impl Project {
    fn created(name: &str, arguments: &[&str]) -> anyhow::Result<Self> {
        let folder = Folder::new()?;
        folder.module(&[&["new", name, "--dir", "my rule"], arguments].concat())?.success()?;
        Ok(Self { dir: folder.0.path().join("my rule"), folder })
    }

    /// Creates and builds it.
    fn new(name: &str, arguments: &[&str]) -> anyhow::Result<Self> {
        let project = Self::created(name, arguments)?;
        project.run(&["build"])?.success()?;
        Ok(project)
    }

    /// Runs `cargo test` or `go test`, which must print this text.
    fn passes_its_tests(&self, program: &str, expected: &str) -> anyhow::Result<()> {
        let tested = self.execute(Command::new(program).arg("test"))?.success()?;
        ensure!(tested.contains(expected), "{tested}");
        Ok(())
    }

    fn run(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        self.execute(&mut self.folder.command(arguments)?)
    }

    fn execute(&self, command: &mut Command) -> anyhow::Result<Output> {
        let target = programs::profile_folder()?.with_file_name("modules");
        command.env("GOCACHE", target.join("go"));
        run_within(
            command.current_dir(&self.dir).env("CARGO_TARGET_DIR", target.join("rules")),
            b"",
            PATIENCE,
        )
    }
}
