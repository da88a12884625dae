//! A running rule: a module that judges single records.

mod batch;
mod live;

use std::sync::Arc;

use live::Live;
pub(super) use live::{Linked, describe};
use verbatim_contract::{Reason, Refusal};

use super::Engine;
use super::lookups::Lookups;
use crate::guarded::STORAGE_ERROR;
use crate::registry::{ADDRESS_KEY, Awaited, Question};
use crate::review::{RefusedRecord, plan_of};
use crate::stage::TraceBudget;
use crate::watch::{Findings, MODE_KEY, Severity, digest};
use crate::{Call, Denied, Failure, Judged, Misconfigured, Partition, Placed};

/// The age up to which a registry's "no" counts for a watched rule, which waits for no answer.
const WATCHED_NO_MS: i64 = 300_000;

/// A topic's keys for a rule, without the rule's name.
type Keys = Vec<(String, String)>;

/// A rule in its own store, which is replaced after a failure.
pub(super) struct Rule {
    engine: Engine,
    linked: Arc<Linked>,
    name: String,
    live: Option<Live>,
    /// The keys that the instance has accepted last.
    configured: Option<Keys>,
    trace: TraceBudget,
    memory_bytes: usize,
    refused: Vec<RefusedRecord>,
    trapped_on: Option<i32>,
    awaited: Option<Awaited>,
}

impl Rule {
    pub(super) fn start(engine: Engine, linked: Arc<Linked>, name: &str) -> Result<Self, Failure> {
        let live = Live::new(&engine, &linked)?;
        Ok(Self {
            engine,
            linked,
            name: name.to_owned(),
            memory_bytes: live.memory_bytes(),
            live: Some(live),
            configured: None,
            trace: TraceBudget::default(),
            refused: Vec::new(),
            trapped_on: None,
            awaited: None,
        })
    }

    /// Returns the largest size that the linear memory has had, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Returns the records that the last call refused.
    pub(super) fn refused(&self) -> &[RefusedRecord] {
        &self.refused
    }

    /// Returns the offset delta of the record on which the last call trapped.
    pub(super) fn trapped_on(&self) -> Option<i32> {
        self.trapped_on
    }

    /// Returns the answer for lack of which the last call was refused.
    pub(super) fn awaited(&self) -> Option<&Awaited> {
        self.awaited.as_ref()
    }

    pub(super) fn check_configuration(&self, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        check_configuration(&self.engine, &self.linked, &self.name, keys)
    }

    /// Judges the records of batches that have their final form otherwise.
    pub(super) fn judge(
        &mut self,
        call: Call,
        mut partition: Box<dyn Partition>,
        is_watched: bool,
        findings: &mut Findings,
    ) -> Judged<Box<dyn Partition>> {
        self.refused.clear();
        self.trapped_on = None;
        self.awaited = None;
        let live = self.live.take().map_or_else(|| Live::new(&self.engine, &self.linked), Ok);
        let mut live = match live {
            Ok(live) => live,
            Err(error) => return Judged { call, partition, verdict: Err(Denied::Failed(error.into())) },
        };
        let appends = self.appends(&mut live, &call, &mut *partition, is_watched, findings);
        self.memory_bytes = self.memory_bytes.max(live.memory_bytes());
        self.trace = self.trace.refilled(call.request.now_ms);
        live.take_lines().iter().filter(|_| self.trace.take()).for_each(|line| partition.trace(line));
        match appends {
            Err(Denied::Failed(_)) => {
                self.configured = None;
                self.refused = Vec::new();
            }
            _ => self.live = Some(live),
        }
        let verdict = appends.map(|appends| plan_of(&call, appends));
        Judged { call, partition, verdict }
    }

    fn appends(
        &mut self,
        live: &mut Live,
        call: &Call,
        partition: &mut dyn Partition,
        is_watched: bool,
        findings: &mut Findings,
    ) -> Result<Vec<Placed>, Denied> {
        // The records may be valid, so that the producer should keep them.
        let misconfigured = |text: String| {
            let text = format!("the rule refuses the topic's keys: {text}");
            Denied::Refused(Refusal::new(Reason::Other(STORAGE_ERROR), text))
        };
        let mut keys = without(&self.name, &partition.keys(&self.name));
        keys.retain(|(key, _)| key != MODE_KEY);
        if !call.policy.validate_records && self.name == "schema-registry" {
            keys.retain(|(key, _)| key != "check");
            keys.insert(0, ("check".to_owned(), "id".to_owned()));
        }
        let registry = take_address(&self.linked, &self.name, &mut keys).map_err(misconfigured)?;
        let _running = live.begin(&self.engine, call.record_count());
        if registry.is_some() || self.configured.as_ref() != Some(&keys) {
            self.configured = None;
            live.configure(&keys)?.map_err(misconfigured)?;
            self.configured = Some(keys);
        }
        let keys = self.configured.as_deref().unwrap_or_default();
        let may_wait = !is_watched || partition.may_wait();
        live.offer(registry.map(|registry| {
            let topic = partition.topic();
            let registries = self.engine.registries().filter(|_| topic.is_some()).cloned();
            let question = Question {
                registry,
                topic: topic.unwrap_or_default(),
                since_ms: call.request.now_ms.saturating_sub(if is_watched { WATCHED_NO_MS } else { 0 }),
                cannot_wait: !may_wait,
                keys: digest(keys),
                ..Question::default()
            };
            Lookups::new(registries, question, partition.is_direct_copy())
        }));
        let mut review = batch::Review::new(live, call, partition, &mut self.refused, (&self.name, keys));
        review.watched = is_watched.then_some(batch::Watched { findings, lacks_schema: false, may_wait });
        let appends = (0..).zip(&call.batches).map(|(index, batch)| review.batch(index, batch)).collect();
        self.trapped_on = review.trapped_on;
        self.awaited = review.awaited;
        findings.refusal = review.shown_refusal;
        findings.is_waiting = self.awaited.is_some();
        for (severity, text) in live.offer(None).into_iter().flat_map(|lookups| lookups.findings.reports) {
            findings.report(if is_watched { severity.min(Severity::Problem) } else { severity }, text);
        }
        appends
    }
}

/// Asks a new instance of the rule with this name whether it accepts a topic's keys.
pub(super) fn check_configuration(
    engine: &Engine,
    linked: &Linked,
    name: &str,
    keys: &[(String, String)],
) -> Result<(), Misconfigured> {
    let mut keys = without(name, keys);
    let registry = take_address(linked, name, &mut keys).map_err(Misconfigured::Refused)?;
    if let Some((registry, registries)) = registry.zip(engine.registries()) {
        let invalid = |expected| Misconfigured::Refused(format!("{name}.{ADDRESS_KEY} must be {expected}"));
        registries.check(&registry).map_err(invalid)?;
    }
    let mut live = Live::new(engine, linked).map_err(Failure::from)?;
    let _running = live.begin(engine, 0);
    live.configure(&keys)?.map_err(Misconfigured::Refused)
}

/// Takes the address of the registry out of the keys, if the rule asks one.
fn take_address(linked: &Linked, name: &str, keys: &mut Keys) -> Result<Option<String>, String> {
    if !linked.has_registry {
        return Ok(None);
    }
    let place = keys.iter().position(|(key, _)| key == ADDRESS_KEY).ok_or_else(|| {
        format!("the address of the schema registry is missing: give it with --registry URL, or in the key {name}.{ADDRESS_KEY}")
    })?;
    Ok(Some(keys.remove(place).1))
}

/// Returns the keys that begin with a rule's name and a dot, sorted and without these.
fn without(name: &str, keys: &[(String, String)]) -> Keys {
    let short = |(key, value): &(String, String)| {
        Some((key.strip_prefix(name)?.strip_prefix('.')?.to_owned(), value.clone()))
    };
    let mut keys: Keys = keys.iter().filter_map(short).collect();
    keys.sort();
    keys
}
