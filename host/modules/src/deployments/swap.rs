//! Swaps a module for another one: checks it, tests it, tries it on live requests, stores it, and puts it into
//! service.
//!
//! All steps run on the thread of the caller, while the append threads continue. Nothing is changed before the last
//! step.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde_json::Value;
use verbatim_engine::{Bound, Digest, Generation, Module, ShadowEnd};
use verbatim_harness::{Report, Shipped, Subject};
use verbatim_protocol::clock::now_ms;
use verbatim_topics::deployments::Distribution;
use verbatim_topics::properties::selects;

use super::in_progress::{Requester, Running, SHADOW_TIME_MAX};
use super::in_service::{Origin, distribute, is_distributed};
use super::site::REGISTRY_1_1;
use super::status::Served;
use super::store::{Change, Entry, cut, described};
use super::swap_error::TRIAL;
use super::topics::{self, Judged, Topics};
use super::trial::Trial;
use crate::{Modules, Named};

mod findings;
#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests;

pub use super::swap_error::SwapError;

/// The maximum number of failed tests that an error lists.
const FAILED_SHOWN: usize = 5;
/// The maximum number of differences that are reported if a shadow period fails.
const DIFFERENCES_SHOWN: usize = 5;

/// The parameters of a swap.
#[derive(Clone, Copy, Debug)]
pub struct Swap<'a> {
    /// The name that topics select the module by.
    pub name: &'a str,
    /// The bytes of the new module.
    pub module: &'a [u8],
    /// Requires the module to pass the suite *kafka* in addition to *contract*.
    pub kafka: bool,
    /// Lets the module judge live requests for this period first.
    pub shadow: Option<Bound>,
    /// Does everything except the swap itself.
    pub dry_run: bool,
    /// Swaps even if the module does not accept the configuration keys of topics that select it. These topics refuse
    /// all writes until the keys are deleted or a module that accepts them is in service. Also swaps if the module cannot
    /// work on one of its topics, or fails in the shadow period.
    pub force: bool,
}

/// The result of a swap or rollback.
#[derive(Clone, Debug, Serialize)]
pub struct Swapped {
    /// The name that topics select the module by.
    pub name: String,
    /// The module in service.
    pub serves: Served,
    /// The previous module; `None` if nothing was changed.
    pub previous: Option<Served>,
    /// The findings of the shadow period.
    pub shadow: Option<Value>,
    /// The topics that the module judges, or would judge if nothing was changed.
    pub judges: Judged,
    /// A summary of the result.
    pub text: String,
}

impl Modules {
    /// Checks a module and puts it into service. It judges every request that arrives after this function returns.
    /// `topics` provides the topics that select it. Blocks the thread for the duration of the shadow period.
    ///
    /// # Errors
    /// Returns the reason for which nothing was changed. It is also stored in the history if it concerns the module,
    /// or if the swap was abandoned because the client disconnected or a rollback took precedence.
    pub fn swap(
        &self,
        swap: &Swap<'_>,
        topics: &dyn Topics,
        requester: &dyn Requester,
    ) -> Result<Swapped, SwapError> {
        self.replace(swap, OnceCell::new(), is_distributed(swap.name, topics), (topics, requester))
    }

    /// Implements [`Self::swap`]. `module` may be loaded already.
    pub(crate) fn replace(
        &self,
        swap: &Swap<'_>,
        module: OnceCell<Module>,
        on_all_hosts: bool,
        (topics, requester): (&dyn Topics, &dyn Requester),
    ) -> Result<Swapped, SwapError> {
        let named = &*self.named(swap.name)?;
        let _changing = try_lock(&named.changing, swap.name)?;
        let running = named.in_progress.begin();
        let cluster = topics.of_all_hosts().filter(|_| on_all_hosts);
        let topics = cluster.as_deref().unwrap_or(topics);
        let step = Step { named, swap, topics, requester, running: &running, on_all_hosts };
        let swapped = self.check(&step, &module).and_then(|(module, shadow)| {
            let swapped = self.switch(&step, module)?;
            Ok(Swapped { shadow, ..swapped })
        });
        drop(running);
        if let Err(error) = &swapped {
            self.note_failure(named, swap, module.get(), error);
        }
        self.remove_unneeded();
        swapped
    }

    /// Logs an error for each module that does not judge the topics that select it or does not accept their keys.
    /// This occurs if another module was in service under this name before the start. These topics refuse all writes.
    pub fn log_unsupported_topics(&self, topics: &dyn Topics) {
        for (name, generation) in self.iter() {
            let judges = topics::judges_modes(name, generation.module(), topics);
            if let Err(error) = judges.and_then(|()| topics::takes_keys(name, generation.module(), topics)) {
                tracing::error!(module = name, %error, "the module does not support the topics that select it");
            }
        }
    }

    /// Returns the history of this name, oldest entry first, including events before restarts.
    ///
    /// # Errors
    /// Fails if the name is unknown.
    pub fn history(&self, name: &str) -> Result<Vec<Entry>, SwapError> {
        self.named(name)?;
        Ok(self.store.history(name))
    }

    /// Performs all steps before the swap. Sets `loaded` as soon as the module is loaded, even if a later step fails.
    fn check(
        &self,
        step: &Step<'_>,
        loaded: &OnceCell<Module>,
    ) -> Result<(Module, Option<Value>), SwapError> {
        let Step { named, swap, topics, requester, .. } = *step;
        let suits = |module| suits_its_topics(swap.name, module, swap.force, (topics, requester));
        if let Some(Bound::Time(requested)) = swap.shadow.filter(|bound| is_too_long(*bound)) {
            return Err(SwapError::ShadowTime { requested });
        }
        let current = named.slot.current();
        if Digest::of(swap.module) == current.digest() {
            let name = swap.name.to_owned();
            let sha256 = current.digest().to_string();
            return Err(SwapError::Same { name, sha256 });
        }
        let module = loaded.get().cloned().map_or_else(|| Module::load(&self.engine, swap.module), Ok)?;
        let module = loaded.get_or_init(|| module).clone();
        topics::can_replace(&module, current.module())?;
        can_be_loaded_by_all(&module, swap, (topics, requester))?;
        let version = &module.inspect().contract_version;
        requester.report(format!("{} uses contract {version}", described(&module)));
        suits(&module)?;
        // A rule may judge no record without keys.
        let keys = module.is_rule().then(|| topics::keys(swap.name, &module, topics).pop()).flatten();
        let subject = Subject::module(&module).with_keys(keys.into_iter().flat_map(|keys| keys.read));
        for suite in [Some(Shipped::Contract), swap.kafka.then_some(Shipped::Kafka)].into_iter().flatten() {
            step.check_requester()?;
            test(suite, (&module, &subject), requester)?;
        }
        if module.is_rule() {
            let mut configs = topics.configs();
            configs.retain(|_, properties| selects(properties, swap.name));
            configs.extend(topics::future(swap.name, topics));
            self.try_on(&configs, swap, &module, (topics, requester))?;
        }
        let Some(bound) = swap.shadow else { return Ok((module, None)) };
        requester.report("judging live requests in parallel with the module in service".to_owned());
        let wait = self.shadow_requests_wait;
        let found =
            step.running.judge_in_shadow(&named.slot, &module, bound, wait, || step.check_requester())?;
        if named.slot.current().number() != current.number() {
            return Err(SwapError::Overtaken { name: swap.name.to_owned() });
        }
        // Topics may have been created since the first check.
        suits(&module)?;
        let passed =
            unless_forced(found.check(), swap, requester).and_then(|()| match (bound, found.report.end) {
                (Bound::Requests(expected), Some(ShadowEnd::Stopped)) => {
                    Err(SwapError::TooFew { expected, waited: wait, counted: found.counted() })
                }
                _ => Ok(()),
            });
        if passed.is_err() {
            found
                .differences(topics)
                .into_iter()
                .take(DIFFERENCES_SHOWN)
                .for_each(|line| requester.report(line));
        }
        passed?;
        requester.report(found.counted());
        found.warning().into_iter().for_each(|warning| requester.report(warning));
        Ok((module, Some(found.json(topics))))
    }

    /// Checks that a module can work on topics with these configs, unless the swap is forced.
    pub(crate) fn try_on(
        &self,
        configs: &BTreeMap<String, BTreeMap<String, String>>,
        swap: &Swap<'_>,
        module: &Module,
        (topics, requester): (&dyn Topics, &dyn Requester),
    ) -> Result<(), SwapError> {
        let current = self.get(swap.name).map(|named| named.slot.current());
        let serving = current.as_deref().map(Generation::module);
        let trial = Trial {
            name: swap.name,
            module,
            serving,
            bytes: swap.module,
            names: self.described_names(),
            others: self.iter().map(|(name, generation)| (name, generation.module().clone())).collect(),
            topics,
            requester,
        };
        unless_forced(trial.run(configs), swap, requester)
    }

    /// Swaps in a module that passed all checks.
    fn switch(&self, step: &Step<'_>, module: Module) -> Result<Swapped, SwapError> {
        let Step { named, swap, topics, .. } = *step;
        let before = named.slot.current();
        step.check_requester()?;
        if swap.dry_run {
            let text =
                format!("{}: {} can be put into service; nothing was changed", swap.name, described(&module));
            return Ok(Swapped::new((swap.name, topics), &before, None, text));
        }
        if !step.running.decide() {
            return Err(SwapError::Overtaken { name: swap.name.to_owned() });
        }
        let now = if step.on_all_hosts {
            distribute(swap.name, Distribution::Deploy(swap.module.to_vec()), (topics, step.requester))?;
            named.slot.current()
        } else {
            let switching = self.switching();
            // Another host may have deployed the name meanwhile.
            if is_distributed(swap.name, topics) {
                return Err(SwapError::Busy { name: swap.name.to_owned() });
            }
            self.put_into_service(&switching, swap.name, (swap.module, module), Origin::Swap)?
        };
        let text = format!(
            "{}: {} is in service as generation {}",
            swap.name,
            described(now.module()),
            now.number()
        );
        Ok(Swapped::new((swap.name, topics), &now, Some(&before), text))
    }

    /// Removes files in the data folder that no module needs. Must only be called by the process that has locked the
    /// folder.
    pub fn remove_unneeded(&self) {
        let generations =
            self.all().into_values().flat_map(|named| [Some(named.slot.current()), named.slot.previous()]);
        let held = generations.flatten().map(|generation| generation.digest().to_string()).collect();
        self.store.remove_unneeded(&held);
    }

    pub(crate) fn named(&self, name: &str) -> Result<Arc<Named>, SwapError> {
        self.get(name).ok_or_else(|| SwapError::UnknownName { name: name.to_owned(), known: self.listed() })
    }

    fn note_failure(&self, named: &Named, swap: &Swap<'_>, module: Option<&Module>, error: &SwapError) {
        let Some(outcome) = error.outcome() else { return };
        named.outcomes.count(outcome);
        let reason = cut(error.to_string());
        tracing::warn!(module = swap.name, outcome = outcome.name(), reason, "the swap did not take place");
        let entry = Entry {
            at_ms: now_ms(),
            generation: named.slot.current().number(),
            outcome,
            sha256: Digest::of(swap.module).to_string(),
            described: module.map(described).unwrap_or_default(),
            reason,
            evidence: Vec::new(),
        };
        if let Err(error) = self.store.note(swap.name, Change::Stays, entry) {
            tracing::warn!(module = swap.name, %error, "cannot store the event in the history");
        }
    }
}

/// The context of the steps of a swap.
#[derive(Clone, Copy)]
struct Step<'a> {
    named: &'a Named,
    swap: &'a Swap<'a>,
    topics: &'a dyn Topics,
    requester: &'a dyn Requester,
    running: &'a Running<'a>,
    /// Whether the module is put into service on all hosts of the cluster.
    on_all_hosts: bool,
}

impl Step<'_> {
    /// Fails if the client has disconnected or a rollback took precedence.
    fn check_requester(&self) -> Result<(), SwapError> {
        let name = || self.swap.name.to_owned();
        if self.running.is_overtaken() {
            return Err(SwapError::Overtaken { name: name() });
        }
        if self.requester.is_disconnected() { Err(SwapError::Disconnected { name: name() }) } else { Ok(()) }
    }
}

/// Checks that no host or gateway lacks a function that the module may import.
pub(crate) fn can_be_loaded_by_all(
    module: &Module,
    swap: &Swap<'_>,
    (topics, requester): (&dyn Topics, &dyn Requester),
) -> Result<(), SwapError> {
    let is_new =
        module.inspect().imports.iter().any(|name| name.starts_with("verbatim:registry/schemas@1.1."));
    let checked = topics
        .site()
        .filter(|_| is_new)
        .map_or(Ok(()), |site| site.check_releases(REGISTRY_1_1, swap.dry_run, requester));
    unless_forced(checked.map_err(|failed| SwapError::Suite { suite: TRIAL, failed }), swap, requester)
}

/// Turns a failed check into a warning if the swap is forced.
fn unless_forced(
    checked: Result<(), SwapError>,
    swap: &Swap<'_>,
    requester: &dyn Requester,
) -> Result<(), SwapError> {
    match checked {
        Err(error) if swap.force => {
            tracing::warn!(module = swap.name, %error, "ignoring a failed check, as requested");
            requester.report(format!("forced: {error}"));
            Ok(())
        }
        checked => checked,
    }
}

fn is_too_long(bound: Bound) -> bool {
    matches!(bound, Bound::Time(requested) if requested > SHADOW_TIME_MAX)
}

/// Locks a mutex that another change of this name may hold.
pub(crate) fn try_lock<'a>(mutex: &'a Mutex<()>, name: &str) -> Result<MutexGuard<'a, ()>, SwapError> {
    mutex.try_lock().ok_or_else(|| SwapError::Busy { name: name.to_owned() })
}

/// Runs a suite that a module must pass.
pub(crate) fn test(
    suite: Shipped,
    (module, subject): (&Module, &Subject),
    requester: &dyn Requester,
) -> Result<(), SwapError> {
    let report = suite.run(subject);
    if !report.is_success() {
        return Err(SwapError::Suite { suite: suite.name(), failed: failed(&report) });
    }
    for note in &report.notes {
        // Only the notes about an admission module say that it refuses valid requests.
        if module.is_rule() { requester.advise(note) } else { requester.report(format!("warning: {note}")) }
    }
    requester.report(format!("suite {}: {} passed", suite.name(), report.passed()));
    Ok(())
}

impl Swapped {
    pub(crate) fn new(
        (name, topics): (&str, &dyn Topics),
        now: &Generation,
        before: Option<&Generation>,
        text: String,
    ) -> Self {
        let previous = before.map(Served::new);
        let judges = Judged::by(name, topics);
        let verb = if before.is_some() { "judges" } else { "would judge" };
        let text = format!("{text}; it {verb} {judges}");
        Self { name: name.to_owned(), serves: Served::new(now), previous, shadow: None, judges, text }
    }
}

/// Checks that a module judges the modes of the topics that select it, and accepts their keys unless the swap is
/// forced.
pub(crate) fn suits_its_topics(
    name: &str,
    module: &Module,
    force: bool,
    (topics, requester): (&dyn Topics, &dyn Requester),
) -> Result<(), SwapError> {
    topics::judges_modes(name, module, topics)?;
    match topics::takes_keys(name, module, topics) {
        Err(error) if force => {
            tracing::warn!(module = name, %error, "putting the module into service in spite of unaccepted keys");
            requester.report(format!("forced: {error}"));
            Ok(())
        }
        taken => taken,
    }
}

/// Describes the first failed tests with their differences.
fn failed(report: &Report) -> String {
    let shown = report.failed().take(FAILED_SHOWN).map(|test| {
        let differences: Vec<String> = test
            .differences
            .iter()
            .map(|one| format!("{} {}: expected {}, got {}", one.at, one.what, one.expected, one.got))
            .collect();
        format!("{}: {}", test.name, differences.join(", ").trim())
    });
    let shown: Vec<String> = shown.collect();
    let more = report.failed().count().saturating_sub(shown.len());
    let more = if more == 0 { String::new() } else { format!("; and {more} more") };
    format!("{}{more}", shown.join("; "))
}
