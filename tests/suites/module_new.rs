//! A new module as described in docs/embed/kit.md is created, tested, built and swapped into a running host. If it
//! panics, the host's log contains the reason. Also tests the other modules of this project, including one that is
//! not written in Rust.
//!
//! The build results are kept in `target/modules`, so that only the first build takes long.

mod debugging;
mod library;

use anyhow::{Context, ensure};
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;
use verbatim_tests::client::Client;
use verbatim_tests::exact::{EXACT, batch, order};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::run::{Output, run};
use verbatim_tests::{BesideLog as _, programs, skipped, workspace};

const STORAGE_ERROR: i16 = 56;

/// The leader epoch that makes the module of the last test panic.
const PANICS_AT: i32 = 12_345_678;

#[test]
fn a_new_module_is_tested_built_and_swapped() -> anyhow::Result<()> {
    let Some(module) = Module::new("strict")? else { return Ok(()) };
    let tested = module.cargo(&["test"])?.success()?;
    ensure!(tested.matches("4 passed; 0 failed").count() == 2, "{tested}");
    module.build()?;
    let inspected = module.verbatim(&["module", "inspect", "strict.wasm"])?.success()?;
    for line in ["module strict 0.1.0", "judges exact topics, normal topics", "rewrites records no"] {
        ensure!(inspected.lines().any(|one| one == line), "no {line:?} in {inspected}");
    }
    ensure!(inspected.contains("decides which replicas may join the in-sync set no"), "{inspected}");
    let suites = ["module", "test", "strict.wasm", "scenarios.toml", "--suite", "contract"];
    let tested = module.verbatim(&suites)?.success()?;
    ensure!(!tested.contains("note:"), "{tested}");
    keeps_idempotence_and_checks_keys(&module)?;
    the_example_passes_unless_it_is_wrong(&module)?;

    // Wrapping the same core module by the separate command must have the same result.
    let core = module.core().display().to_string();
    module.verbatim(&["module", "wrap", &core, "-o", "again.wasm"])?.success()?;
    ensure!(module.file("again.wasm")? == module.file("strict.wasm")?, "wrapped otherwise");
    let twice = module.verbatim(&["module", "wrap", "strict.wasm", "-o", "twice.wasm"])?;
    ensure!(
        twice.status.code() == Some(1) && twice.stderr.contains("cannot wrap the core module as a component"),
        "{twice}"
    );
    ensure!(!module.dir().join("twice.wasm").exists(), "a file was written for an unusable module");

    swapped_and_panicking(&module)
}

fn keeps_idempotence_and_checks_keys(module: &Module) -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("orders", 1, &[EXACT])?;
    let data = home.data().display().to_string();
    let deploy = |key| {
        module.verbatim(&[
            "module",
            "deploy",
            "strict.wasm",
            "--topics",
            "orders",
            "--data",
            &data,
            "--config",
            key,
        ])
    };
    let client = Client::connect(host.address())?;
    let write = |base, before| -> anyhow::Result<i16> {
        let order = order((base, before), (0, 1_000), 3);
        Ok(client.produce(("orders", 0), Some(&order), &batch(base, 3, &["v"; 3])?)?.error_code)
    };
    deploy("strict.records.max=3")?.success()?;
    ensure!(write(0, -1)? == 0, "within the limit");
    deploy("strict.records.max=2")?.success()?;
    ensure!(write(0, -1)? == 0, "the retry");
    ensure!(write(3, 3)? == 87, "beyond the new limit");
    for (key, expected) in [("strict.records.max=ten", "not `ten`"), ("strict.record.max=1", "unknown key")] {
        let refused = deploy(key)?;
        ensure!(!refused.status.success() && refused.stderr.contains(expected), "{refused}");
    }
    drop(client);
    host.stop()
}

/// Runs the test of the documentation, and a copy with a wrong expectation.
fn the_example_passes_unless_it_is_wrong(module: &Module) -> anyhow::Result<()> {
    let right = example("## Testing it", "rust,ignore")?.replace("one-record", module.name);
    let wrong = right.replace("expected = 1", "expected = 9");
    fs::write(
        module.dir().join("tests/own.rs"),
        format!("mod right {{ {right} }}\nmod wrong {{ {wrong} }}"),
    )?;
    let tested = module.cargo(&["test", "--test", "own"])?;
    for part in ["right::two_records_are_refused ... ok", "1 failed", "expected value: expected 9, got 1"] {
        ensure!(tested.stdout.contains(part), "no {part:?} in {tested}");
    }
    Ok(())
}

/// Checks that the module is in service after the swap. The next version panics, which must be logged with the source
/// location.
fn swapped_and_panicking(module: &Module) -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    host.create_topic("strict", 1, &[EXACT])?;
    let client = Client::connect(host.address())?;
    let data = home.data().display().to_string();
    let swap = ["module", "swap", "exact-mirroring", "strict.wasm", "--data", &data];
    let write = |base: i64, before: i32, epoch: i32, values: &[&str]| -> anyhow::Result<i16> {
        let order = order((base, before), (0, base + 1_000), epoch);
        Ok(client.produce(("strict", 0), Some(&order), &batch(base, epoch, values)?)?.error_code)
    };
    ensure!(write(0, -1, 3, &["v"; 101])? == 0, "the rules before");
    module.verbatim(&swap)?.success().beside("the host", || host.log())?;
    ensure!(write(101, 3, 3, &["v"; 101])? == 87, "101 records");
    ensure!(write(101, 3, 3, &["v"; 100])? == 0, "100 records");
    refusal_names_the_module(&host, &["v"; 101])?;
    let fenced =
        client.produce(("strict", 0), Some(&order((201, 3), (0, 1_201), 2)), &batch(201, 2, &["v"])?)?;
    let text = fenced.error_message;
    ensure!(text.contains("module strict") && !text.contains("rollback"), "a rollback cannot help: {text}");

    let rules = module.dir().join("src/lib.rs");
    let before = "            if count > max {\n";
    let text = fs::read_to_string(&rules)?;
    ensure!(text.matches(before).count() == 1, "{text}");
    let panic = format!(
        "            assert!(batch.header.leader_epoch != {PANICS_AT}, \"epoch {{}}\", batch.header.leader_epoch);\n"
    );
    let line = text.lines().take_while(|line| !line.starts_with(before.trim_end())).count() + 1;
    fs::write(&rules, text.replace(before, &(panic + before)))?;
    module.build()?;
    let swapped = module.verbatim(&swap)?.success().beside("the host", || host.log())?;
    for part in ["it judges 2 topics (large, strict)", "verbatim-mirror at 127.0.0.1 (1 topic)"] {
        ensure!(swapped.contains(part), "no {part:?} in {swapped}");
    }
    ensure!(write(201, 3, PANICS_AT, &["v"])? == STORAGE_ERROR, "it panics");
    let message = format!("panic at src/lib.rs:{line}: epoch {PANICS_AT}");
    host.logs(&message)?;
    ensure!(write(201, 3, 3, &["v"])? == 0, "it goes on");
    drop(client);
    host.stop()
}

/// Checks that a mirror whose batch is refused reports the module and the command for a rollback, and that the host's
/// log does as well.
fn refusal_names_the_module(host: &Host, values: &[&str]) -> anyhow::Result<()> {
    let home = Home::new()?;
    let source = home.start()?;
    source.create_topic("large", 1, &[EXACT])?;
    let client = Client::connect(source.address())?;
    let written =
        client.produce(("large", 0), Some(&order((0, -1), (0, 1_000), 3)), &batch(0, 3, values)?)?;
    ensure!(written.error_code == 0, "{written:?}");
    drop(client);
    let mirror = ["mirror", "--source", &source.bootstrap(), "--target", &host.bootstrap()];
    let mirror = host.verbatim(&[&mirror[..], &["--topics", "large", "--once"]].concat(), b"")?;
    ensure!(mirror.status.code() == Some(1), "{mirror}");
    let log = host.logs("a module refused a write")?;
    let warning = log.lines().find(|line| line.contains("a module refused a write"));
    for output in [mirror.stdout.as_str(), warning.context(log.clone())?] {
        for part in
            ["module strict 0.1.0 sha256:", "`verbatim module rollback exact-mirroring --data DIR` restores"]
        {
            ensure!(output.contains(part), "no {part:?} in {output}");
        }
    }
    source.stop()
}

#[test]
fn a_new_module_requires_valid_arguments() -> anyhow::Result<()> {
    let folder = tempfile::Builder::new().prefix("verbatim-module-new-").tempdir()?;
    let new = |arguments: &[&str]| -> anyhow::Result<Output> {
        let mut command = Command::new(programs::verbatim()?);
        command.args(["module", "new"]).args(arguments).current_dir(folder.path());
        run(command.env_remove("VERBATIM_KIT"), b"")
    };
    for (arguments, expected) in [
        (["Strict", "--kit", "https://example.org/kit"], "name=`Strict`"),
        (["a/b", "--kit", "https://example.org/kit"], "name=`a/b`"),
        (["strict", "--kit", "nowhere"], "kit=`nowhere`"),
    ] {
        let output = new(&arguments)?;
        ensure!(output.status.code() == Some(2) && output.stderr.contains(expected), "{output}");
    }
    ensure!(fs::read_dir(folder.path())?.next().is_none(), "something was written");

    new(&["strict", "--kit", "https://example.org/kit"])?.success()?;
    let manifest = fs::read_to_string(folder.path().join("strict/Cargo.toml"))?;
    ensure!(manifest.contains("verbatim-kit = { git = \"https://example.org/kit\" }"), "{manifest}");
    let again = new(&["strict", "--kit", "https://example.org/kit"])?;
    ensure!(again.status.code() == Some(2) && again.stderr.contains("dir=`strict`"), "{again}");
    Ok(())
}

#[test]
fn the_other_modules_pass_their_suites() -> anyhow::Result<()> {
    let folder = tempfile::Builder::new().prefix("verbatim-module-others-").tempdir()?;
    let redact = folder.path().join("redact.wasm");
    fs::write(&redact, verbatim_artifact::redact()?)?;
    let in_c = workspace().join("tests/modules/c");
    let test = |module: &Path, arguments: &[&str]| {
        let mut command = Command::new(programs::verbatim()?);
        run(command.args(["module", "test"]).arg(module).args(arguments), b"")?.success()
    };
    // Without configuration, this module behaves like `exact-mirroring`.
    test(&redact, &["--suite", "all"])?;
    let scenarios = in_c.join("scenarios.toml").display().to_string();
    let output = test(&in_c.join("checksum.wasm"), &[&scenarios, "--suite", "contract"])?;
    ensure!(output.starts_with("module checksum 0.1.0 "), "{output}");
    // This file was built when the contract became 1.0.0, and must never be rebuilt.
    let output = test(&workspace().join("tests/modules/kept/kept.wasm"), &["--suite", "contract"])?;
    ensure!(output.starts_with("module kept 1 "), "{output}");
    Ok(())
}

/// Returns the first block in this language below a heading of docs/embed/kit.md.
fn example(heading: &str, language: &str) -> anyhow::Result<String> {
    let page = fs::read_to_string(workspace().join("docs/embed/kit.md"))?;
    let (_, section) = page.split_once(heading).context("no such section")?;
    let (_, rest) = section.split_once(&format!("```{language}")).context("no block")?;
    Ok(rest.split_once("```").context("no end of the block")?.0.to_owned())
}

/// A module created by `verbatim module new` in a separate folder.
struct Module {
    name: &'static str,
    folder: TempDir,
    target: PathBuf,
}

impl Module {
    /// Creates a module with the kit of this workspace, which is compiled only once.
    fn new(name: &'static str) -> anyhow::Result<Option<Self>> {
        Self::created(name, &["--kit", &workspace().join("guest/kit").display().to_string()])
    }

    /// Creates the module. Returns `None` if it cannot be built.
    fn created(name: &'static str, options: &[&str]) -> anyhow::Result<Option<Self>> {
        let mut rustc = Command::new(Path::new(env!("CARGO")).with_file_name("rustc"));
        rustc.args(["--print", "target-libdir", "--target", "wasm32-unknown-unknown"]);
        let library = run(&mut rustc, b"")?.success()?;
        if !Path::new(library.trim()).is_dir() {
            skipped("wasm32-unknown-unknown is not installed for this toolchain, so it cannot build modules");
            return Ok(None);
        }
        let profile = programs::profile_folder()?;
        let target = profile.parent().context("the target folder")?.join("modules");
        let module =
            Self { name, folder: tempfile::Builder::new().prefix("verbatim-module-new-").tempdir()?, target };
        let dir = module.dir().display().to_string();
        let mut new = Command::new(programs::verbatim()?);
        new.args(["module", "new", name, "--dir", &dir]).args(options).env_remove("VERBATIM_KIT");
        let output = run(&mut new, b"")?.success()?;
        ensure!(
            output.contains(&format!("verbatim module deploy {name}.wasm --topics orders --data DIR")),
            "{output}"
        );
        // Use the dependency versions of this workspace, so that nothing is downloaded.
        fs::copy(workspace().join("Cargo.lock"), module.dir().join("Cargo.lock"))?;
        Ok(Some(module))
    }

    fn dir(&self) -> PathBuf {
        self.folder.path().join(self.name)
    }

    fn file(&self, name: &str) -> anyhow::Result<Vec<u8>> {
        Ok(fs::read(self.dir().join(name))?)
    }

    fn core(&self) -> PathBuf {
        self.target.join("wasm32-unknown-unknown/release/strict.wasm")
    }

    fn build(&self) -> anyhow::Result<()> {
        let built = self.verbatim(&["module", "build"])?.success()?;
        let name = self.name;
        ensure!(built.starts_with(&format!("module {name} 0.1.0 sha256:")), "{built}");
        ensure!(built.contains(&format!("{name}.wasm")), "{built}");
        Ok(())
    }

    fn verbatim(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        run(&mut self.command(programs::verbatim()?, arguments), b"")
    }

    fn cargo(&self, arguments: &[&str]) -> anyhow::Result<Output> {
        run(&mut self.command(env!("CARGO"), arguments), b"")
    }

    /// Returns a command that runs in the folder of the module, without network access.
    fn command(&self, program: impl AsRef<OsStr>, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command
            .args(arguments)
            .current_dir(self.dir())
            .env("CARGO_TARGET_DIR", &self.target)
            .env("CARGO_NET_OFFLINE", "true");
        command
    }
}
