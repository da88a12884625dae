//! Compares README.md and the page on a first write with the program: the output of the demo, the commands to try by
//! hand, and those of make. Set `VERBATIM_UPDATE_DOCS=1` to update the output of the demo.

mod make;
mod options;

use crate::runbooks::page::{Page, shell};
use anyhow::{Context, ensure};
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use verbatim_tests::host::free_address;
use verbatim_tests::run::Killed;
use verbatim_tests::{programs, run, tools, wait_for, workspace};

/// The page with the output of the demo, and the text before it.
const TRANSCRIPT: (&str, &str) = ("docs/exact/first-copy.md", "## See an exact copy");
const BY_HAND: (&str, &str) = ("docs/exact/first-copy.md", "## Try it by hand");

#[test]
fn the_demo_prints_the_transcript() -> anyhow::Result<()> {
    let printed = run::run(Command::new(programs::verbatim()?).arg("demo"), b"")?.success()?;
    let [shown] = blocks(TRANSCRIPT, "text")?;
    if std::env::var_os("VERBATIM_UPDATE_DOCS").is_some() {
        let page = workspace().join(TRANSCRIPT.0);
        return Ok(fs::write(&page, fs::read_to_string(&page)?.replace(&shown, &printed))?);
    }
    assert_eq!(masked(&printed), masked(&shown), "the output of the demo, and {TRANSCRIPT:?}");
    Ok(())
}

#[test]
fn the_readme_writes_at_an_offset_and_swaps_a_module_while_records_flow() -> anyhow::Result<()> {
    let home = tempfile::Builder::new().prefix("verbatim-readme-").tempdir()?;
    let address = free_address()?.to_string();
    let names = [
        ("~/", format!("{}/", home.path().display())),
        ("verbatim serve", format!("exec verbatim serve --listen {address}")),
        ("verbatim topic create", format!("verbatim topic create --bootstrap-server {address}")),
        ("verbatim produce", format!("verbatim produce --bootstrap-server {address}")),
    ];
    let section = Page::read("../README", &names)?.section("Write at a chosen offset")?;
    let [serve] = section.blocks("sh")?;
    let _host = start(shell(&serve)?, home.path())?;

    let mut writer = None;
    section.follow_with(|command| {
        if command.ends_with('&') {
            // The shell stops the writer when its stdin closes, which also happens if the test fails.
            let line = format!("{command} cat; kill $!; wait $!");
            writer = Some(shell(&line)?.stdin(Stdio::piped()).spawn()?);
        }
        Ok(command.ends_with('&') || command == "kill $!")
    })?;
    let status = writer.context("no command runs in the background")?.wait()?;
    ensure!(status.code() == Some(128 + 15), "the writer has ended before its SIGTERM: {status}");
    Ok(())
}

#[test]
fn the_commands_to_try_by_hand_work() -> anyhow::Result<()> {
    let Some(kcat) = tools::find("kcat")? else { return Ok(()) };
    let home = tempfile::Builder::new().prefix("verbatim-readme-").tempdir()?;
    let address = free_address()?.to_string();
    let verbatim = programs::verbatim()?.display().to_string();
    let [serve, rest] = blocks(BY_HAND, "sh")?;
    for word in ["verbatim ", "127.0.0.1:9092", "~/"] {
        ensure!(serve.contains(word) && rest.contains(word), "{BY_HAND:?} has no {word:?} in each block");
    }
    let shell = |text: &str, program: &str| {
        let text = text.replace("verbatim ", &format!("{program} ")).replace("127.0.0.1:9092", &address);
        let mut shell = Command::new("sh");
        shell.args(["-euc", &text]).env("HOME", home.path()).env("PATH", path_with(kcat.program()));
        shell
    };

    // With `exec`, the shell is replaced by the host, which can then be stopped.
    let (_host, started) = start(shell(&serve, &format!("exec {verbatim}")), home.path())?;
    let data = home.path().join("verbatim-try").display().to_string();
    for part in ["verbatim 0.", &address, &data, "module exact-mirroring", "sha256:"] {
        ensure!(started.contains(part), "no {part:?} in the start line: {started}");
    }

    let printed = run::run(&mut shell(&rest, &verbatim), b"")?.success()?;
    for part in
        ["created topic orders", "wrote 2 records", "100 one\n101 two\n", "offsets 100..=101", "epoch 5"]
    {
        ensure!(printed.contains(part), "no {part:?} in {printed}");
    }
    Ok(())
}

/// Starts a host, and returns it with the line that it prints once it serves.
fn start(mut host: Command, home: &Path) -> anyhow::Result<(Killed, String)> {
    let log = home.join("started");
    host.stdout(File::create(&log)?).stderr(File::create(home.join("log"))?);
    let mut host = Killed(host.spawn()?);
    let started = wait_for("line of the host that serves", Duration::from_secs(60), || {
        ensure!(host.0.try_wait()?.is_none(), "the host ended");
        Ok(Some(fs::read_to_string(&log)?).filter(|text| text.ends_with('\n')))
    })?;
    Ok((host, started))
}

/// Returns the fenced blocks of a language between a line of a page and the next heading. Their number must match.
fn blocks<const N: usize>((page, after): (&str, &str), language: &str) -> anyhow::Result<[String; N]> {
    let text = fs::read_to_string(workspace().join(page))?;
    let (_, rest) = text.split_once(after).with_context(|| format!("{page} has no {after:?}"))?;
    let section = rest.split("\n## ").next().unwrap_or_default();
    let fence = format!("```{language}\n");
    let blocks =
        section.split(&fence).skip(1).filter_map(|block| Some(block.split_once("```")?.0.to_owned()));
    let blocks: Vec<String> = blocks.collect();
    let found = blocks.len();
    blocks.try_into().map_err(|_| anyhow::anyhow!("{page} has {found} blocks after {after:?}, expected {N}"))
}

/// Removes the parts of a transcript that differ between runs: the digest of the module and the duration.
fn masked(transcript: &str) -> String {
    let mask = |line: &str| match (line.split_once("sha256:"), line.strip_prefix("done in ")) {
        (Some((before, digest)), _) if digest.len() == 12 => format!("{before}sha256:<digest>"),
        (_, Some(time)) if time.ends_with(" ms") => "done in <time> ms".to_owned(),
        _ => line.to_owned(),
    };
    transcript.trim_end().lines().map(mask).collect::<Vec<_>>().join("\n")
}

/// Returns the PATH with the folder of this program first.
fn path_with(program: &Path) -> std::ffi::OsString {
    let folder = program.parent().unwrap_or(program).as_os_str().to_owned();
    let rest = std::env::var_os("PATH").unwrap_or_default();
    [folder, rest].join(std::ffi::OsStr::new(":"))
}
