//! Shows the progress of a migration, and asks for the confirmation.

use std::time::{Duration, Instant};

use serde::Serialize;
use verbatim_admin::migration::{Phase, Plan, Status};
use verbatim_mirror::metrics::{Meter, Totals, is_healthy};
use verbatim_protocol::names::first_of;

use super::super::output::Output;
use super::super::terminal::{self, Drawing};
use super::super::text::bar;
use super::results::{at_question, fitted};
use crate::mirror::figures;

/// The shortest time between two messages in the same phase, and the interval of those about the progress.
const APART: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const BAR_COLUMNS: usize = 22;

/// The part that the operator has in a migration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Role {
    Asking,
    #[default]
    Confirmed,
    /// It only keeps the former cluster up to date.
    Standby,
}

/// A status for programs.
#[derive(Serialize)]
pub(super) struct Summarized<'a> {
    #[serde(flatten)]
    status: &'a Status,
    summary: String,
    is_standby: bool,
    /// The time until the copies have caught up, if it is known.
    remaining_seconds: Option<u64>,
}

impl<'a> Summarized<'a> {
    pub(super) fn new(status: &'a Status, role: Role) -> Self {
        let is_standby = role == Role::Standby;
        let summary = match (status.phase, &status.obstacle) {
            _ if !is_standby => status.summary(),
            (Phase::Waiting, _) if status.lag_seconds > 0 => {
                format!("The standby at {} is {} seconds behind", status.target, status.lag_seconds)
            }
            (Phase::Waiting, _) => format!("The standby at {} is up to date", status.target),
            (_, obstacle) => format!(
                "The standby at {} is behind: {}",
                status.target,
                obstacle.as_deref().unwrap_or("it starts")
            ),
        };
        Self { status, summary, is_standby, remaining_seconds: None }
    }
}

pub(super) struct Progress {
    output: Output,
    role: Role,
    /// The lines about the changes to the clusters.
    changes: Vec<String>,
    meter: Meter,
    /// The time at which the plan expects the copies to have caught up.
    expected: Option<Instant>,
    drawing: Option<Drawing>,
    /// The last message, with its phase and time.
    shown: Option<(Vec<String>, Phase, Instant)>,
    /// True once standard input has ended.
    is_deaf: bool,
}

impl Progress {
    pub(super) fn new(output: Output, role: Role, plan: &Plan) -> Self {
        let changes = at_question(plan);
        let meter = Meter::new(Instant::now());
        let expected =
            Instant::now().checked_add(Duration::from_secs(plan.seconds)).filter(|_| !plan.falls_behind);
        Self { output, role, changes, meter, expected, drawing: None, shown: None, is_deaf: false }
    }

    /// Returns true while a response is expected.
    pub(super) fn asks(&self) -> bool {
        self.role == Role::Asking && !self.is_deaf
    }

    /// Handles a line of the operator, or the end of the input. Returns true for a confirmation.
    pub(super) fn answered(&mut self, line: Option<&str>) -> bool {
        let is_confirmed = line.is_some_and(|line| line.trim().eq_ignore_ascii_case("yes"));
        // Any other response shows the question again.
        self.is_deaf = line.is_none();
        self.shown = None;
        if is_confirmed {
            self.role = Role::Confirmed;
        }
        is_confirmed
    }

    pub(super) fn show(&mut self, status: &Status) -> anyhow::Result<()> {
        let now = Instant::now();
        let mut totals = Totals::of(&status.snapshot.partitions);
        self.meter.measure(&mut totals, now);
        if (totals.records == 0 || totals.remaining_bytes == Some(0) && totals.percent != Some(100))
            && totals.count(|state| !is_healthy(state)) == 0
        {
            // There is no rate while only fillers are written, or while the target stores a log start.
            totals.remaining_seconds =
                self.expected.and_then(|at| at.checked_duration_since(now)).map(|left| left.as_secs());
        }
        let remaining_seconds = totals.remaining_seconds.filter(|_| status.phase == Phase::Copying);
        let summarized = Summarized { remaining_seconds, ..Summarized::new(status, self.role) };
        let mut lines = vec![format!("{}.", summarized.summary.trim_end_matches('.'))];
        let progress = describe(status, &totals);
        if status.phase == Phase::Checking {
            return Ok(());
        } else if status.phase == Phase::Copying && self.output == Output::Text && terminal::shows_results() {
            let lines: Vec<String> = progress.iter().chain(&lines).flat_map(|line| fitted(line, 0)).collect();
            self.shown = None;
            return Ok(self.drawing.get_or_insert_with(Drawing::of_results).draw(&lines)?);
        }
        self.drawing = None;
        lines.extend(self.request(status));
        let is_due = self.shown.as_ref().is_none_or(|(shown, phase, at)| {
            let age = now.duration_since(*at);
            let has_changed = *shown != lines;
            *phase != status.phase
                || has_changed && age >= APART
                || status.phase == Phase::Copying && age >= REPORT_INTERVAL
        });
        if is_due {
            let progress = progress.iter().filter(|_| status.phase == Phase::Copying);
            self.output.write("migration-status", &summarized, || {
                Vec::from_iter(progress.chain(&lines).flat_map(|line| fitted(line, 0)))
            })?;
            self.shown = Some((lines, status.phase, now));
        }
        Ok(())
    }

    /// Returns the lines that ask the operator to act.
    fn request(&self, status: &Status) -> Vec<String> {
        let list = |title: &str, names: &[String]| {
            format!(
                "- {title}: {}",
                if names.is_empty() { "none".to_owned() } else { first_of(names, names.len()) }
            )
        };
        let request = match (status.phase, self.role) {
            (Phase::Waiting, Role::Standby) => {
                return vec!["To return, press Ctrl-C, and migrate in the other direction.".to_owned()];
            }
            (Phase::Waiting, Role::Asking) if self.is_deaf => {
                "There is no input to confirm it: stop this command, and repeat it with --yes."
            }
            (Phase::Waiting, Role::Asking) if status.is_live => {
                "Type yes to move the clients of the gateways. They keep running."
            }
            (Phase::Waiting, Role::Asking) => "Stop the applications, then type yes to cut over.",
            _ => return Vec::new(),
        };
        let active = [
            list("topics that are written to", &status.written),
            list("groups with consumers", &status.active_groups),
        ];
        let awaited = status.waits_for.iter().map(|text| format!("- {text}"));
        let dangers = status.dangers.iter().map(|danger| format!("- warning: {danger}"));
        active
            .into_iter()
            .chain(awaited)
            .chain(self.changes.clone())
            .chain(dangers)
            .chain([request.to_owned()])
            .collect()
    }
}

/// Describes how much was copied and verified.
fn describe(status: &Status, totals: &Totals) -> Option<String> {
    let percent = totals.percent?;
    let left = figures::time(totals).map(|left| format!(", {left}")).unwrap_or_default();
    Some(format!(
        "{} {percent}% copied, {}% verified, {}{left}",
        bar(percent, BAR_COLUMNS),
        status.verified_percent,
        figures::amount(totals)
    ))
}
