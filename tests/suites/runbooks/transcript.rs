//! Compares the result of a command with its transcript in a page.
//!
//! Each line of a transcript must be a whole line of the output, in the same order. A page may omit lines, and `...` stands
//! for any text in a line. The exit code is 0 unless `echo $?` follows. Only the texts that `masked` names may differ.

use anyhow::{Context, ensure};
use regex::{Captures, Regex};

/// A command of a page with its result.
pub(super) struct Step {
    pub(super) command: String,
    output: String,
    code: i32,
}

/// Returns the commands in the `console` blocks of a page.
pub(super) fn steps(page: &str) -> anyhow::Result<Vec<Step>> {
    let page = page.replace("\\\n    ", "");
    let blocks = page.split("```console").skip(1).filter_map(|rest| rest.split("\n```").next());
    let mut steps: Vec<Step> = Vec::new();
    for text in blocks.flat_map(|block| block.split("\n$ ").skip(1)) {
        let (command, output) = text.split_once('\n').unwrap_or((text, ""));
        if command == "echo $?" {
            steps.last_mut().context("an exit code without a command")?.code = output.parse()?;
        } else {
            steps.push(Step { command: command.to_owned(), output: output.to_owned(), code: 0 });
        }
    }
    Ok(steps)
}

impl Step {
    /// Checks the exit code and the output of the command.
    pub(super) fn check(&self, code: Option<i32>, printed: &str) -> anyhow::Result<()> {
        ensure!(code == Some(self.code), "the exit code is {code:?}, but the page has {}", self.code);
        let printed = masked(printed)?;
        let mut rest = printed.lines();
        for line in masked(&self.output)?.lines().filter(|line| !line.is_empty()) {
            let parts: Vec<String> = line.split("...").map(regex::escape).collect();
            let pattern = Regex::new(&format!("^{}$", parts.join(".*")))?;
            ensure!(rest.any(|printed| pattern.is_match(printed)), "the output lacks the line {line:?}");
        }
        Ok(())
    }
}

/// Removes what differs between runs: the widths of columns, addresses, the order in lists of broker ids, and the
/// SHA-256 of files whose records have the current time. The digests of `verbatim verify` stay.
fn masked(text: &str) -> anyhow::Result<String> {
    let lines: Vec<String> =
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let text = lines.join("\n");
    let text = Regex::new(r"\b\d+(\.\d+){3}:\d+(,\d+(\.\d+){3}:\d+)*\b")?.replace_all(&text, "ADDRESS");
    let text = Regex::new(r"\b[0-9a-f]{64}\b")?.replace_all(&text, "SHA-256");
    // These are lists such as `100,1,2`, and lags such as `1: 0, 2: ?`.
    let brokers = Regex::new(r"\b\d+(,\d+)+|\b\d+: [\d?]+(, \d+: [\d?]+)+")?;
    let sorted = brokers.replace_all(&text, |list: &Captures<'_>| {
        let mut items: Vec<&str> =
            list.get(0).map_or("", |all| all.as_str()).split(',').map(str::trim).collect();
        items.sort_unstable();
        items.join(",")
    });
    Ok(sorted.into_owned())
}

/// Returns the step of a page whose command contains these words.
fn step(page: &str, words: &str) -> anyhow::Result<Step> {
    steps(page)?.into_iter().find(|step| step.command.contains(words)).context("no such command")
}

#[test]
fn a_wrong_committed_offset_in_a_page_is_found() -> anyhow::Result<()> {
    let printed = "\nGROUP TOPIC PARTITION CURRENT-OFFSET LOG-END-OFFSET LAG CONSUMER-ID HOST CLIENT-ID\n\
                   billing orders 0 40 100 60 - - -\n";
    let page = super::page("migrate/restart")?;
    step(&page, "--describe")?.check(Some(0), printed)?;
    for wrong in [" 41 ", " 4 ", " 400 ", " 140 "] {
        let error = step(&page.replace(" 40 ", wrong), "--describe")?.check(Some(0), printed).err();
        ensure!(error.is_some_and(|error| error.to_string().contains(wrong)), "{wrong} is accepted");
    }
    Ok(())
}

#[test]
fn a_wrong_exit_code_is_found() -> anyhow::Result<()> {
    let page = "```console\n$ works\nyes\n$ fails\nno\n$ echo $?\n1\n```";
    for code in [Some(0), Some(1), Some(2), None] {
        assert_eq!(step(page, "works")?.check(code, "yes").is_ok(), code == Some(0));
        assert_eq!(step(page, "fails")?.check(code, "no").is_ok(), code == Some(1));
    }
    Ok(())
}

#[test]
fn only_addresses_and_the_order_of_brokers_may_differ() -> anyhow::Result<()> {
    let shown = "at 10.0.0.5:9092\norders 100,1,2 100 1: 0, 2: 7\n0d19-4ba5-5070-e470 in ... ms\nend 60";
    let step = step(&format!("```console\n$ show\n{shown}\n```"), "show")?;
    for (old, new, is_same) in [
        ("10.0.0.5:9092", "127.0.0.1:20000", true),
        ("100,1,2 100 1: 0, 2: 7", "100,2,1   100  2: 7, 1: 0", true),
        ("...", "12", true),
        ("\nend", "\nanother line\nend", true),
        ("100,1,2", "100,1", false),
        ("1: 0, 2: 7", "1: 7, 2: 0", false),
        (" 100 ", " 101 ", false),
        ("e470", "e471", false),
        ("end 60", "end 600", false),
        ("\nend 60", "", false),
    ] {
        assert_eq!(step.check(Some(0), &shown.replace(old, new)).is_ok(), is_same, "{new}");
    }
    Ok(())
}
