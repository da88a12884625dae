//! The commands and flags in each `flags.txt`, which today's program must accept and describe in the same way.

use anyhow::{Context, bail, ensure};
use regex::Regex;
use std::process::Command;
use verbatim_tests::programs;
use verbatim_tests::run::{self, Output};

#[test]
fn the_flags_of_every_release_keep_their_names_variables_and_defaults() -> anyhow::Result<()> {
    super::check_lines("flags.txt", check)
}

#[test]
fn each_kind_of_change_is_noticed() {
    for line in [
        "verbatim topic rename",
        "verbatim serve --sync=",
        "verbatim serve --flush",
        "verbatim serve --authorizer=",
        "verbatim serve --flush= alias=sync",
        "verbatim serve --flush= short=f",
        "verbatim serve --flush= values=always|sometimes",
        "verbatim serve --flush= env=VERBATIM_DATA",
        "verbatim serve --allow-plaintext env=VERBATIM_PLAINTEXT",
        "verbatim serve --flush-interval-ms= default=100",
    ] {
        assert!(check(line).is_err(), "{line}");
    }
}

fn check(line: &str) -> anyhow::Result<()> {
    let (command, rest) = line.split_once(" --").unwrap_or((line, ""));
    let help = with_help(command, "")?.success()?;
    let mut words = rest.split_whitespace();
    let Some(flag) = words.next() else { return Ok(()) };
    let name = flag.trim_end_matches('=');
    let takes_value = flag.ends_with('=');
    accepts(command, &format!("--{name}"), takes_value)?;
    let entry = entry(&help, name);
    for fact in words {
        match fact.split_once('=').context("a fact has no value")? {
            ("alias", alias) => accepts(command, &format!("--{alias}"), takes_value)?,
            ("short", letter) => accepts(command, &format!("-{letter}"), takes_value)?,
            ("values", values) => {
                for value in values.split('|') {
                    with_help(command, &format!("--{name}={value}"))?.success()?;
                }
            }
            // The help omits a deprecated flag, but the error for a wrong value of its variable names it.
            ("env", variable) if entry.is_empty() => {
                let output = run::run(verbatim(command)?.env(variable, "wrong"), b"")?;
                ensure!(output.stderr.contains(&format!("--{name}")), "the variable is not read: {output}");
            }
            ("env", variable) => ensure!(entry.contains(&format!("[env: {variable}=")), "today: {entry}"),
            ("default", value) => {
                // The value may also be the last resort after a setting in a file.
                let value = regex::escape(value);
                let stated = Regex::new(&format!(r"\[default: ({value}[\],; ]|[^\]]*, or {value}\])"))?;
                ensure!(stated.is_match(&entry), "today: {entry}");
            }
            _ => bail!("{fact} is unknown"),
        }
    }
    Ok(())
}

fn accepts(command: &str, flag: &str, takes_value: bool) -> anyhow::Result<()> {
    let output = with_help(command, &format!("{flag}{}", if takes_value { "=1" } else { "" }))?;
    ensure!(output.status.success() || output.stderr.contains("invalid value '1'"), "{output}");
    Ok(())
}

/// Lets the program parse an argument without acting on it.
fn with_help(command: &str, argument: &str) -> anyhow::Result<Output> {
    run::run(&mut verbatim(&format!("{command} {argument} --help"))?, b"")
}

fn verbatim(line: &str) -> anyhow::Result<Command> {
    let mut command = Command::new(programs::verbatim()?);
    command.args(line.split_whitespace().skip(1));
    Ok(command)
}

/// Returns the help for a flag as one line, which is empty if there is none.
fn entry(help: &str, name: &str) -> String {
    let mut is_within = false;
    let lines = help.lines().filter(|line| {
        // Long names begin in this column, after the place for a short one.
        if let Some(rest) = line.get(6..).and_then(|rest| rest.strip_prefix("--")) {
            is_within = rest.split([' ', '[']).next() == Some(name);
        }
        is_within
    });
    Vec::from_iter(lines.flat_map(str::split_whitespace)).join(" ")
}
