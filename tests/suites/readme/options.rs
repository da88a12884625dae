//! Generates the reference of options from the program's help, and compares the page with it.

use anyhow::{Context, ensure};
use regex::Regex;
use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use verbatim_tests::{programs, run, workspace};

const PAGE: &str = "docs/reference/options.md";
const INTRODUCTION: &str = "# Options

`make docs` generates this page from the program; `verbatim help COMMAND` has further details. [Configuration](configuration.md) describes
values, variables and the file. All commands have these options:
";

#[test]
fn the_reference_of_options_is_current() -> anyhow::Result<()> {
    let mut reference = Reference { text: INTRODUCTION.to_owned(), homes: BTreeMap::new() };
    reference.add("")?;
    ensure!(reference.homes.len() > 150, "only {} options were found", reference.homes.len());
    if std::env::var_os("VERBATIM_UPDATE_DOCS").is_some() {
        return Ok(fs::write(workspace().join(PAGE), reference.text)?);
    }
    let page = fs::read_to_string(workspace().join(PAGE))?;
    let difference = page.lines().zip(reference.text.lines()).find(|(shown, current)| shown != current);
    ensure!(page == reference.text, "{PAGE} is outdated, run `make docs`: {difference:#?}");
    Ok(())
}

/// An option, an argument or a subcommand.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    usage: String,
    meaning: String,
}

struct Reference {
    text: String,
    /// The first command that has each option. Later ones refer to it.
    homes: BTreeMap<Entry, String>,
}

impl Reference {
    /// Adds a command and its subcommands. The empty name stands for the program.
    fn add(&mut self, command: &str) -> anyhow::Result<()> {
        let mut program = Command::new(programs::verbatim()?);
        program.env_clear().args(command.split_whitespace()).arg("-h");
        let help = run::run(&mut program, b"")?.success()?;
        let mut commands = Vec::new();
        let mut options = Vec::new();
        for (heading, body) in help.split("\n\n").filter_map(|section| section.split_once(":\n")) {
            match heading {
                "Commands" => commands = entries(body)?,
                "General options" if !command.is_empty() => {}
                _ => options.extend(entries(body)?),
            }
        }
        if commands.is_empty() {
            self.text += &format!("\n## {command}\n\n{}.\n", help.lines().next().context("no summary")?);
        }
        self.list(command, options);
        commands.iter().try_for_each(|inner| self.add(format!("{command} {}", inner.usage).trim()))
    }

    /// Describes the new options of a command, and names those that an earlier one has.
    fn list(&mut self, command: &str, options: Vec<Entry>) {
        let mut lines = Vec::new();
        let mut shared = BTreeMap::<String, Vec<String>>::new();
        for option in options {
            let flag = option.usage.split(' ').find(|word| word.starts_with("--"));
            if let Some((home, flag)) = self.homes.get(&option).zip(flag) {
                shared.entry(home.clone()).or_default().push(format!("`{flag}`"));
            } else {
                lines.push(format!("- `{}`: {}", option.usage, option.meaning));
                self.homes.insert(option, command.to_owned());
            }
        }
        for (home, flags) in shared {
            lines.push(format!("- As for [{home}](#{}): {}", home.replace(' ', "-"), flags.join(", ")));
        }
        if !lines.is_empty() {
            self.text += &format!("\n{}\n", lines.join("\n"));
        }
    }
}

/// Parses a section of the help, in which a meaning is beside its usage or in the next line.
fn entries(section: &str) -> anyhow::Result<Vec<Entry>> {
    let omitted = Regex::new(r" \[(env: \w+=|default: none)\]")?;
    let mut entries = Vec::new();
    for line in section.replace("\n          ", "  ").lines() {
        let (usage, meaning) = line.trim().split_once("  ").with_context(|| format!("no help for {line}"))?;
        if !["help", "-h, --help", "-V, --version"].contains(&usage) {
            let meaning = omitted.replace_all(meaning.trim(), "").into_owned();
            entries.push(Entry { usage: usage.replace(['<', '>'], ""), meaning });
        }
    }
    Ok(entries)
}
