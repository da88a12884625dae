//! The plan and the report of a migration.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use verbatim_admin::migration::{
    Assessment, ChangeKind, ChosenWave, FailingApplication, LeftBehind, LivePlan, Plan, Report, Step,
    Verdict, Wave,
};
use verbatim_protocol::names::first_of;

use super::super::output::{Output, table};
use super::super::terminal;
use super::super::text::{bytes, time, wrapped};
use crate::remedies::Invocation;
use crate::text::counted;

/// The maximum number of topics in a report, so that it fits a screen.
const ROWS_MAX: usize = 10;
/// The width of the labels in a plan.
const LABEL: usize = 8;
const REPAIRS: &str = "These commands repair that. Check each one, because a prefix or * also applies to what others have there";

/// Shows a plan. Returns an error if it has problems.
pub(super) fn plan(plan: &Plan, output: Output) -> anyhow::Result<()> {
    output.write(
        "migration-plan",
        &Invocation::own().beside(plan, &plan.problems, &plan.refusals),
        || {
            let mut lines =
                if plan.topics.is_empty() && chosen(plan).is_none() { Vec::new() } else { facts(plan) };
            if !plan.stranded.is_empty() {
                lines.extend([String::new(), format!("Only {} has these records:", plan.target)]);
                let rows = plan.stranded.iter().map(|one| {
                    let offsets = format!("[{}, {})", one.from, one.to);
                    let records = one.records.map_or("?".to_owned(), |count| count.to_string());
                    vec![format!("{}-{}", one.topic, one.partition), offsets, records]
                });
                lines.extend(rows_of(["PARTITION", "OFFSETS", "RECORDS"], rows.collect(), usize::MAX));
            }
            lines.extend(plan.live.iter().flat_map(clients));
            for cluster in [&plan.target, &plan.source] {
                let changes = plan.changes.iter().filter(|change| change.cluster == *cluster);
                lines.extend(list(
                    &format!("Changes at {cluster}"),
                    &Vec::from_iter(changes.map(|change| change.text.clone())),
                ));
            }
            let differences = Vec::from_iter(plan.permissions.iter().map(ToString::to_string));
            lines.extend(list(&format!("Permissions that differ at {}", plan.target), &differences));
            lines.extend(commands(REPAIRS, &plan.permission_commands));
            lines.extend(list("Not known yet", &plan.unknown));
            lines.extend(list("Notes", &notes(&unrepeated(plan), &plan.left_behind, &plan.target)));
            lines.extend(ways_back(&plan.failing_applications));
            lines.extend(list("The cut-over will wait", &plan.waits_for));
            lines.extend(list("Problems", &plan.problems));
            lines.extend(commands(
                "These commands grant what the migration itself lacks",
                &plan.own_permission_commands,
            ));
            lines
        },
    )?;
    ensure!(
        plan.problems.is_empty(),
        "nothing was changed, because of {}",
        counted(plan.problems.len() as u64, "problem")
    );
    Ok(())
}

fn clients(live: &LivePlan) -> Vec<String> {
    let mut lines = Vec::new();
    if !live.gateways.is_empty() {
        lines.extend([
            String::new(),
            format!(
                "{}{} at the gateways {}:",
                counted(live.clients.len() as u64, "client"),
                if live.wave.is_some() { " of this wave's applications" } else { "" },
                live.gateways.join(", ")
            ),
        ]);
    }
    if !live.clients.is_empty() {
        let rows = live
            .clients
            .iter()
            .map(|one| vec![one.client_id.clone(), one.principal.clone(), one.host.clone()]);
        lines.extend(rows_of(["CLIENT ID", "USER", "HOST"], rows.collect(), usize::MAX));
    }
    lines.extend(list("Without a gateway", &live.bypassing));
    lines.extend(verdicts(&live.applications));
    let observed = time(Duration::from_millis(live.observed_ms));
    let scope = if live.wave.is_none() {
        "; without --wave, the cut-over moves all waves at once"
    } else {
        "; this is the suggested order before this command"
    };
    lines.extend(list(
        &format!("Applications, readers first, as seen in the last {observed}{scope}"),
        &Vec::from_iter((1..).zip(&live.waves).flat_map(|(number, one)| wave(number, one))),
    ));
    if let Some(pause) = live.pause_ms.map(Duration::from_millis) {
        lines.extend([
            String::new(),
            format!(
                "The cut-over will pause {} for about {:.1} s.",
                if live.wave.is_some() { "only this wave" } else { "writes" },
                pause.as_secs_f64()
            ),
        ]);
    }
    lines
}

/// Returns the notes, without the warnings that the verdicts or the problems have too.
fn unrepeated(plan: &Plan) -> Vec<String> {
    let applications = plan.live.iter().flat_map(|live| &live.applications);
    let judged =
        Vec::from_iter(applications.map(|one| format!("the application {} will fail:", one.application)));
    let is_repeated = |warning: &str| {
        judged.iter().any(|begin| warning.starts_with(begin))
            || plan.problems.iter().any(|problem| problem.ends_with(warning))
    };
    plan.notes
        .iter()
        .filter(|note| !note.strip_prefix("warning: ").is_some_and(is_repeated))
        .cloned()
        .collect()
}

fn verdicts(all: &[Assessment]) -> Vec<String> {
    if all.is_empty() {
        return Vec::new();
    }
    let rows = all.iter().map(|one| {
        let libraries = if one.libraries.is_empty() { "-".to_owned() } else { one.libraries.join(", ") };
        vec![one.application.clone(), one.verdict.to_string(), libraries]
    });
    let mut lines = vec![String::new(), "The applications at the target:".to_owned()];
    lines.extend(rows_of(["APPLICATION", "VERDICT", "LIBRARY"], rows.collect(), usize::MAX));
    for one in all {
        for concern in &one.concerns {
            let modal = if concern.verdict == Verdict::WillFail { "will" } else { "may" };
            let text = format!("- {} {modal} fail: {}; {}", one.application, concern.reason, concern.remedy);
            lines.extend(fitted(&text, 0));
        }
    }
    lines
}

fn wave(
    number: usize,
    Wave { applications, topics, groups, ties, has_moved, pause_ms, .. }: &Wave,
) -> Vec<String> {
    let names = Vec::from_iter(applications.iter().map(|one| one.name.clone()));
    let mut line = format!("wave {number}{}: {}", if *has_moved { " (moved)" } else { "" }, members(&names));
    for (label, names) in [("topics", topics), ("groups", groups)] {
        line.extend((!names.is_empty()).then(|| format!("; {label}: {}", members(names))));
    }
    line.extend(
        pause_ms.map(|ms| format!("; pause: about {:.1} s", Duration::from_millis(ms).as_secs_f64())),
    );
    let shown = ties.iter().take(ROWS_MAX).cloned().chain(omitted(ties.len().saturating_sub(ROWS_MAX)));
    [line].into_iter().chain(shown.map(|tie| format!("tie in wave {number}: {tie}"))).collect()
}

fn members(names: &[String]) -> String {
    match names.len() {
        0 => "only topics or groups".to_owned(),
        1..=ROWS_MAX => names.join(", "),
        count => first_of(names, count),
    }
}

fn chosen(plan: &Plan) -> Option<&ChosenWave> {
    plan.live.as_ref()?.wave.as_ref()
}

fn described(wave: &ChosenWave) -> String {
    let kind = match (wave.is_return, wave.is_last) {
        (true, _) => ", on its way back",
        (_, true) => ", the last one",
        _ => "",
    };
    format!("{}{kind}: {}", wave.number, members(&wave.applications))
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
    facts.extend(chosen(plan).map(|wave| ("Wave", described(wave))));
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
                "about {} to copy and verify {}{}",
                time(Duration::from_secs(plan.seconds)),
                bytes(plan.bytes),
                if plan.falls_behind { ", but only if the producers stop" } else { "" }
            ),
        ));
    }
    facts.extend(
        plan.rehearsed.iter().filter(|steps| !steps.is_empty()).map(|steps| ("Tried", steps.join("; "))),
    );
    let lines = facts.iter().flat_map(|(label, text)| {
        let lines = fitted(text, LABEL).into_iter().enumerate();
        lines.map(move |(number, line)| {
            format!("{:LABEL$}{}", if number == 0 { label } else { "" }, line.trim_start())
        })
    });
    lines.collect()
}

/// Returns the lines that recall the plan at the question, which may come days later.
pub(super) fn at_question(plan: &Plan) -> Vec<String> {
    let copied =
        [(ChangeKind::Acl, "ACL"), (ChangeKind::Quota, "quota")].into_iter().filter_map(|(kind, noun)| {
            let count = plan.changes.iter().filter(|change| change.kind == kind).count();
            (count > 0).then(|| {
                format!("- copied to {}: {}, as the plan lists", plan.target, counted(count as u64, noun))
            })
        });
    let coming = plan.changes.iter().filter(|change| {
        matches!(
            change.kind,
            ChangeKind::Fence | ChangeKind::Promotion | ChangeKind::Standby | ChangeKind::Switch
        )
    });
    let differences =
        plan.permissions.iter().map(|one| format!("- warning, unless you have repaired it: {one}"));
    copied
        .chain(coming.map(|change| format!("- next, at {}: {}", change.cluster, change.text)))
        .chain(differences)
        .collect()
}

/// Adds the copies outside the selection to the notes. Warnings come last, where they stay on the screen.
fn notes(notes: &[String], left_behind: &[LeftBehind], target: &str) -> Vec<String> {
    let mut all = notes.to_vec();
    for (has_source, advice) in [
        (
            true,
            "they are outside the selection; unless another command copies them, migrate them or undo them with --abort",
        ),
        (
            false,
            "the source lacks their topics, so they may be the last ones; unless they belong to another source, keep them with `verbatim promote --allow-missing-records`, or delete them with --abort and their names in --topics (with --replace and their names in the last wave, or if the source uses a name again)",
        ),
    ] {
        let names = Vec::from_iter(
            left_behind.iter().filter(|left| left.has_source == has_source).map(|left| left.topic.as_str()),
        );
        all.extend((!names.is_empty()).then(|| {
            format!(
                "{target} has copies of {} that are not promoted, and never expire: {advice}",
                names.join(", ")
            )
        }));
    }
    all.sort_by_key(|note| note.starts_with("warning"));
    all
}

/// Shows a report, whose wave an earlier command may have moved. Returns an error if something is missing.
pub(super) fn report(report: &Report, had_moved: bool, output: Output) -> anyhow::Result<()> {
    output.write("migration", &Invocation::own().beside(report, &report.problems, &[]), || {
        let topics = counted(report.topics.len() as u64, "topic");
        let mut lines = vec![String::new()];
        if report.is_aborted {
            lines.extend(fitted(
                &format!("The migration is undone: {} no longer has a copy of {topics}.", report.target),
                0,
            ));
        } else {
            let groups = counted(report.groups.len() as u64, "group");
            lines.extend(fitted(&format!("{}{topics} and {groups}.", arrival(report)), 0));
            if had_moved {
                lines.extend(fitted(
                    "An earlier command had moved this wave, so no further application has moved now.",
                    0,
                ));
            }
            let pause = report.pause_ms.map(|ms| format!("{}.{} s", ms / 1_000, ms % 1_000 / 100));
            lines.extend(pause.iter().flat_map(|pause| {
                fitted(
                    &match report.wave {
                        Some(_) => format!("Its clients were paused for {pause}."),
                        None => format!("Writes were possible {pause} after the last one at the source."),
                    },
                    0,
                )
            }));
            let rows = report.topics.iter().map(|one| {
                vec![one.topic.clone(), one.ends.len().to_string(), one.records.to_string(), bytes(one.bytes)]
            });
            if !report.topics.is_empty() || report.wave.is_none() {
                lines.extend(rows_of(
                    ["TOPIC", "PARTITIONS", "RECORDS COPIED NOW", "SIZE"],
                    rows.collect(),
                    ROWS_MAX,
                ));
            }
        }
        lines.extend(list("Notes", &notes(&report.notes, &report.left_behind, &report.target)));
        lines.extend(list("To do", &report.tasks));
        lines.extend(ways_back(&report.failing_applications));
        lines.extend(list("Problems", &report.problems));
        lines
    })?;
    ensure!(
        report.problems.is_empty(),
        "{}, but see the {}",
        match &report.wave {
            Some(wave) if wave.is_return => "the wave has returned",
            Some(_) => "the wave has moved",
            None => "the topics are promoted",
        },
        counted(report.problems.len() as u64, "problem")
    );
    Ok(())
}

/// Begins the sentence about what has moved. A return has no number, because it may be a part of a wave, or several.
fn arrival(Report { target, wave, .. }: &Report) -> String {
    match wave {
        None => format!("Moved to {target}: "),
        Some(wave) if !wave.is_return => {
            format!("Moved to {target}: wave {} ({}), with ", wave.number, members(&wave.applications))
        }
        Some(wave) if wave.applications.is_empty() => format!("Returned to {target}: "),
        Some(wave) => format!("Returned to {target}: {}, with ", members(&wave.applications)),
    }
}

fn rows_of<const N: usize>(heading: [&str; N], mut rows: Vec<Vec<String>>, most: usize) -> Vec<String> {
    let more = rows.len().saturating_sub(most);
    rows.truncate(most);
    rows.insert(0, heading.map(str::to_owned).to_vec());
    table(&rows).into_iter().chain(omitted(more)).collect()
}

fn list(title: &str, texts: &[String]) -> Vec<String> {
    let items = texts.iter().flat_map(|text| fitted(&format!("- {text}"), 0));
    let heading = [String::new(), format!("{title}:")].into_iter().filter(|_| !texts.is_empty());
    heading.chain(items).collect()
}

/// Lists commands, each in one line so that it can be pasted.
fn commands(title: &str, all: &[String]) -> Vec<String> {
    let heading =
        [String::new()].into_iter().chain(fitted(&format!("{title}:"), 0)).filter(|_| !all.is_empty());
    heading.chain(all.iter().map(|command| format!("  {command}"))).collect()
}

fn ways_back(failing: &[FailingApplication]) -> Vec<String> {
    let mut by_command = BTreeMap::<_, Vec<_>>::new();
    for FailingApplication { application, cluster, command, .. } in failing {
        by_command.entry((cluster, command)).or_default().push(application.as_str());
    }
    let each = by_command.into_iter().flat_map(|((cluster, command), names)| {
        let (verb, pronoun) = if names.len() == 1 { ("fails", "it") } else { ("fail", "them") };
        let title = format!(
            "{} {verb} at {cluster}, as the notes explain. This command returns {pronoun}",
            names.join(", ")
        );
        commands(&title, &[terminal::escaped(command).to_string()])
    });
    each.collect()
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
