//! The suite *contract*: requirements for every policy, whatever its rules are.
//!
//! The suite sends ordinary and hostile requests to a module, on topics of the modes that the module
//! supports. Any valid verdict is accepted: the module must either accept a request, settle each batch once
//! and break no invariant, or return a refusal. It must never trap or miss its deadline. Asked again, and in
//! another instance, it must return the same verdict.

mod ask;
mod configuration;
mod content;
mod header;
mod membership;
mod records;
mod requests;
mod retries;
mod tags;

use std::time::Instant;

use verbatim_engine::contract::{Description, Framing, Refusal};
use verbatim_engine::{Call, Denied, Failure, Judge, Memory, Plan};

use crate::format::Mode;
use crate::lines;
use crate::random::{self, Choices, Sent};
use crate::reason::reason_name;
use crate::report::{Difference, Outcome, Report};
pub(crate) use crate::state::fitting_request;
use crate::state::supported;
use crate::subject::Subject;
use ask::Ask;
pub use retries::retries;

/// The default seed for random requests, which makes runs repeatable.
pub const DEFAULT_SEED: u64 = 1;

const NAME: &str = "contract";
/// The number of random topics for each mode, and the number of requests to each of them.
const RANDOM_TOPICS: usize = 200;
const RANDOM_REQUESTS: usize = 4;
/// The maximum length of a verdict in reports, in characters.
const SHOWN_LEN: usize = 300;

type Verdict = Result<Plan, Denied>;
/// Creates the requests of one kind for this log.
type Make = fn(&Memory) -> Result<Vec<Ask>, String>;

/// Requests of one kind.
struct Group {
    name: String,
    asks: Vec<Ask>,
}

/// Runs the suite *contract*. The same seed produces the same random requests.
#[must_use]
pub fn contract(subject: &Subject, seed: u64) -> Report {
    let mut report = judged(subject, seed).unwrap_or_else(|failure| Report::not_loaded(&failure));
    // Only a warning, because hosts of the same contract have accepted such modules. A rule never sees a retry.
    if report.is_success() && !subject.is_rule() {
        report.notes.extend(retries::warning(subject));
    }
    report
}

fn judged(subject: &Subject, seed: u64) -> Result<Report, Failure> {
    let mut judge = subject.judge()?;
    let mut report = Report::default();
    let about = |name: &str| Outcome { suite: NAME.to_owned(), name: name.to_owned(), ..Outcome::default() };
    let differences = described(judge.describe(), subject.judge()?.describe());
    report.tests.push(Outcome { differences, ..about("description") });

    let supported = supported(judge.as_ref());
    for mode in [Mode::Exact, Mode::Normal] {
        let groups = match groups(subject, mode, seed) {
            Ok(groups) => groups,
            Err(error) => return Ok(Report::not_loaded(&error)),
        };
        if !supported.contains(&mode) {
            report.leave_out(NAME, mode, groups.len());
            continue;
        }
        let mut accepted = 0;
        for group in &groups {
            let begun = Instant::now();
            let differences = run(group, subject, judge.as_mut(), &mut accepted, &mut report.notes)?;
            let outcome = Outcome { mode: Some(mode), differences, ..about(&group.name) };
            report.tests.push(outcome.timed(begun.elapsed()));
        }
        if !subject.is_rule() {
            let begun = Instant::now();
            let differences =
                content::misjudged(mode, judge.as_mut()).map_err(|text| Failure::Start { text })?;
            // Only a warning: such a module stores nothing wrong, and hosts of the same contract have accepted it.
            report.notes.extend(
                differences.iter().map(|one| format!("on {mode} topics, the module misjudges {one}")),
            );
            let outcome =
                Outcome { mode: Some(mode), ..about("markers and damaged batches are not content") };
            report.tests.extend(differences.is_empty().then(|| outcome.timed(begun.elapsed())));
        }
        if accepted == 0 && !subject.is_rule() {
            report.notes.push(format!("the module accepted none of the requests to {mode} topics"));
        }
    }
    if !subject.is_rule() {
        let begun = Instant::now();
        let differences = membership::run(subject, judge.as_mut())?;
        let outcome = Outcome { differences, ..about("membership in the in-sync set") };
        report.tests.push(outcome.timed(begun.elapsed()));
    } else if let Err(error) = subject.check_keys() {
        report
            .notes
            .push(format!("the suite {NAME} showed no record to the rule, which needs other keys: {error}"));
    }
    if let Some(check) = subject.check() {
        let begun = Instant::now();
        let differences = configuration::run(check, &judge.describe().name);
        let outcome = Outcome { differences, ..about("configuration keys") };
        report.tests.push(outcome.timed(begun.elapsed()));
    }
    Ok(report)
}

/// Checks the module's description: it has a name and a version, supports at least one mode, and never
/// changes.
fn described(description: &Description, again: &Description) -> Vec<Difference> {
    let mut found = Vec::new();
    let mut say = |what: &str, expected: &str, got: String| {
        let what = what.to_owned();
        let expected = expected.to_owned();
        found.push(Difference { at: String::new(), what, expected, got });
    };
    for (what, text) in [("its name", &description.name), ("its version", &description.version)] {
        if text.is_empty() || text.chars().any(char::is_control) {
            say(what, "printable text", format!("{text:?}"));
        }
    }
    if !description.supports_exact && !description.supports_normal {
        say("supported topics", "exact, normal or both", "neither".to_owned());
    }
    if description != again {
        say("another instance", &format!("{description:?}"), format!("{again:?}"));
    }
    found
}

/// Returns all requests for topics of a mode. Most of them would never reach a rule.
fn groups(subject: &Subject, mode: Mode, seed: u64) -> Result<Vec<Group>, String> {
    let logs = ask::logs(mode)?;
    let kinds = match subject.is_rule() {
        true => vec![records::ODD, content::UNUSUAL],
        false => [header::KINDS, records::KINDS, tags::KINDS, requests::KINDS].concat(),
    };
    let mut groups = Vec::new();
    for (name, make) in kinds {
        let asks = logs.iter().map(make).collect::<Result<Vec<_>, _>>()?.concat();
        groups.push(Group { name: name.to_owned(), asks });
    }
    groups.extend(
        (!subject.is_rule())
            .then(|| Group { name: format!("random requests, seed {seed}"), asks: random_asks(mode, seed) }),
    );
    Ok(groups)
}

/// Generates almost valid requests for random logs. The verdict on a request does not change the log of the
/// next one.
fn random_asks(mode: Mode, seed: u64) -> Vec<Ask> {
    let mut asks = Vec::new();
    // At least a third of the topics have each mode.
    for case in 0..u64::MAX {
        let numbers = random::numbers(seed, case);
        let mut choices = Choices::new(&numbers);
        let log = random::log(&mut choices);
        if log.policy.exact != (mode == Mode::Exact) {
            continue;
        }
        let mut sent: Vec<Sent> = Vec::new();
        for _ in 0..RANDOM_REQUESTS {
            let one = random::request(&mut choices, &log, &sent);
            let (request, entries, records) = one.clone();
            sent.push(one);
            asks.push(Ask { what: format!("case {case}"), log: log.clone(), request, entries, records });
        }
        if asks.len() >= RANDOM_TOPICS.saturating_mul(RANDOM_REQUESTS) {
            break;
        }
    }
    asks
}

/// Runs a group. Returns the first problem in the module's answers.
fn run(
    group: &Group,
    subject: &Subject,
    judge: &mut dyn Judge<Memory>,
    accepted: &mut usize,
    notes: &mut Vec<String>,
) -> Result<Vec<Difference>, Failure> {
    let mut verdicts = Vec::with_capacity(group.asks.len());
    for (index, ask) in group.asks.iter().enumerate() {
        let (log, verdict) = ask.produce(judge);
        lines::warn(notes, &log.lines);
        if let Some(wrong) = wrong(&verdict, ask) {
            return Ok(vec![Difference { at: ask.at(index), ..wrong }]);
        }
        *accepted = accepted.saturating_add(usize::from(verdict.is_ok()));
        verdicts.push(verdict);
    }
    let mut other = subject.judge()?;
    // The other instance gets the requests in another order, so that its history differs.
    for (index, (ask, verdict)) in group.asks.iter().zip(&verdicts).enumerate().rev() {
        for (what, judge) in [("asked again", &mut *judge), ("another instance", other.as_mut())] {
            let again = ask.put(judge);
            if again != *verdict {
                let what = what.to_owned();
                let expected = shown(verdict);
                let got = shown(&again);
                return Ok(vec![Difference { at: ask.at(index), what, expected, got }]);
            }
        }
    }
    Ok(Vec::new())
}

/// Checks a single verdict.
fn wrong(verdict: &Verdict, ask: &Ask) -> Option<Difference> {
    let (what, expected, got) = match verdict {
        Ok(_) => return None,
        Err(Denied::Failed(failure)) => ("verdict", "accepted or refused", failure.to_string()),
        Err(Denied::Refused(refusal)) => {
            let call = ask.log.call(ask.request, Vec::new(), &ask.records);
            refused_wrongly(refusal, &call)?
        }
    };
    let what = what.to_owned();
    let expected = expected.to_owned();
    Some(Difference { at: String::new(), what, expected, got })
}

fn refused_wrongly(refusal: &Refusal, call: &Call) -> Option<(&'static str, &'static str, String)> {
    if refusal.text.is_empty() {
        let reason = reason_name(refusal.reason);
        return Some((
            "the refusal's text",
            "field, value and expectation",
            format!("nothing, reason {reason}"),
        ));
    }
    // Bytes after the last whole batch count as one more batch.
    let behind = usize::from(call.request.framing != Framing::Complete);
    let count = call.batches.len().saturating_add(behind);
    let batch = refusal.batch.filter(|&batch| usize::try_from(batch).is_ok_and(|batch| batch >= count))?;
    Some(("the refusal's batch", "one of the request", format!("{batch}, but there are {count}")))
}

fn shown(verdict: &Verdict) -> String {
    let text = match verdict {
        Ok(plan) => format!("accepted: {plan:?}"),
        Err(Denied::Refused(refusal)) => {
            let Refusal { reason, batch, expected, text } = refusal;
            format!("refused as {}, batch {batch:?}, expected {expected:?}: {text}", reason_name(*reason))
        }
        Err(Denied::Failed(failure)) => failure.to_string(),
    };
    text.chars().take(SHOWN_LEN).collect()
}
