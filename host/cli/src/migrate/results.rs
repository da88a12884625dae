//! The plan and the report of a migration.

use std::time::Duration;

use anyhow::ensure;
use verbatim_admin::migration::{Plan, Report, Step};
use verbatim_protocol::names::first_of;

use super::super::output::{Output, table};
use super::super::terminal;
use super::super::text::{bytes, time, wrapped};
use crate::text::counted;

/// The maximum numbers of notes and of rows, so that the text fits a screen.
const NOTES_MAX: usize = 6;
const ROWS_MAX: usize = 10;
/// The width of the labels in a plan.
const LABEL: usize = 8;

/// Shows a plan. Returns an error if it has problems.
pub(super) fn plan(plan: &Plan, output: Output) -> anyhow::Result<()> {
    output.write("migration-plan", plan, || {
        let mut lines = if plan.topics.is_empty() { Vec::new() } else { facts(plan) };
        if !plan.stranded.is_empty() {
            lines.extend([String::new(), format!("Only {} has these records:", plan.target)]);
            let rows = plan.stranded.iter().map(|one| {
                let (offsets, records) = (
                    format!("[{}, {})", one.from, one.to),
                    one.records.map_or("?".to_owned(), |count| count.to_string()),
                );
                vec![format!("{}-{}", one.topic, one.partition), offsets, records]
            });
            lines.extend(rows_of(["PARTITION", "OFFSETS", "RECORDS"], rows.collect(), usize::MAX));
        }
        lines.extend(list("Notes", &plan.notes, NOTES_MAX));
        lines.extend(list("Problems", &plan.problems, usize::MAX));
        lines
    })?;
    ensure!(
        plan.problems.is_empty(),
        "nothing was changed, because of {}",
        counted(plan.problems.len() as u64, "problem")
    );
    Ok(())
}

fn facts(plan: &Plan) -> Vec<String> {
    let kind = if plan.is_direct { "direct" } else { "exact" };
    let partitions = plan.topics.iter().map(|topic| topic.partitions as u64).sum();
    let mut facts = vec![("From", plan.source.clone()), ("To", format!("{}, as {kind} copies", plan.target))];
    facts.extend(plan.host.iter().map(|host| {
        (
            "Host",
            format!("node {} at {}, with its data in {}", host.node_id, host.listeners.join(", "), host.data),
        )
    }));
    facts.push(("Topics", format!("{}, with {}", plan.topics.len(), counted(partitions, "partition"))));
    for (step, words) in [
        (Step::Create, "copy"),
        (Step::Resume, "resume the copy of"),
        (Step::Continue, "append the new records to"),
        (Step::Replace, format!("delete at {}, and copy again:", plan.target).as_str()),
        (Step::Promote, "complete the promotion of"),
        (Step::Done, "moved already:"),
        (Step::Refuse, "cannot move:"),
    ] {
        let topics = plan.with(&[step]);
        facts.extend(
            (!topics.is_empty()).then(|| ("", format!("{words} {}", first_of(&topics, topics.len())))),
        );
    }
    facts.push((
        "Groups",
        if plan.groups.is_empty() { "none".to_owned() } else { first_of(&plan.groups, plan.groups.len()) },
    ));
    if !plan.pending().is_empty() {
        facts.push((
            "Time",
            format!(
                "about {} to copy and verify {}",
                time(Duration::from_secs(plan.seconds)),
                bytes(plan.bytes)
            ),
        ));
    }
    let lines = facts.iter().flat_map(|(label, text)| {
        let lines = fitted(text, LABEL).into_iter().enumerate();
        lines.map(move |(number, line)| {
            format!("{:LABEL$}{}", if number == 0 { label } else { "" }, line.trim_start())
        })
    });
    lines.collect()
}

/// Shows a report. Returns an error if something is missing.
pub(super) fn report(report: &Report, output: Output) -> anyhow::Result<()> {
    output.write("migration", report, || {
        let topics = counted(report.topics.len() as u64, "topic");
        let mut lines = vec![String::new()];
        if report.is_aborted {
            lines.extend(fitted(
                &format!("The migration is undone: {} no longer has a copy of {topics}.", report.target),
                0,
            ));
        } else {
            let groups = counted(report.groups.len() as u64, "group");
            lines.extend(fitted(&format!("Moved to {}: {topics} and {groups}.", report.target), 0));
            let pause = report.pause_ms.map(|ms| format!("{}.{} s", ms / 1_000, ms % 1_000 / 100));
            lines.extend(pause.iter().flat_map(|pause| {
                fitted(&format!("Writes were possible {pause} after the last one at the source."), 0)
            }));
            let rows = report.topics.iter().map(|one| {
                vec![one.topic.clone(), one.ends.len().to_string(), one.records.to_string(), bytes(one.bytes)]
            });
            lines.extend(rows_of(
                ["TOPIC", "PARTITIONS", "RECORDS COPIED NOW", "SIZE"],
                rows.collect(),
                ROWS_MAX,
            ));
        }
        lines.extend(list("Notes", &report.notes, usize::MAX));
        lines.extend(list("To do", &report.tasks, usize::MAX));
        lines.extend(list("Problems", &report.problems, usize::MAX));
        lines
    })?;
    ensure!(
        report.problems.is_empty(),
        "the topics are promoted, but see the {}",
        counted(report.problems.len() as u64, "problem")
    );
    Ok(())
}

fn rows_of<const N: usize>(heading: [&str; N], mut rows: Vec<Vec<String>>, most: usize) -> Vec<String> {
    let more = rows.len().saturating_sub(most);
    rows.truncate(most);
    rows.insert(0, heading.map(str::to_owned).to_vec());
    table(&rows).into_iter().chain(omitted(more)).collect()
}

fn list(title: &str, texts: &[String], most: usize) -> Vec<String> {
    let items = texts.iter().take(most).flat_map(|text| fitted(&format!("- {text}"), 0));
    let heading = [String::new(), format!("{title}:")].into_iter().filter(|_| !texts.is_empty());
    heading.chain(items).chain(omitted(texts.len().saturating_sub(most))).collect()
}

fn omitted(count: usize) -> Option<String> {
    (count > 0).then(|| format!("and {count} more, which --output json lists"))
}

/// Wraps a text for a terminal, with room for an indentation.
pub(super) fn fitted(text: &str, indent: usize) -> Vec<String> {
    wrapped(
        &terminal::escaped(text),
        terminal::columns().map_or(usize::MAX / 2, |columns| columns.saturating_sub(indent)),
    )
}
