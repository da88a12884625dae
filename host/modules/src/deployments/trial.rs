//! Finds out whether a module can work on a topic, before it judges the topic's writes.
//!
//! Most rules do not declare that they change records, so they are tried: on made-up records, and on the topic's latest ones.
//!
//! An enforced module does not pass if it fails on all the latest records, changes them where the topic forbids that, or drops any at a
//! gateway.

mod effects;
mod masks;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use verbatim_batch::{Batch, Records, TimestampType, frames};
use verbatim_compression::{DEFAULT_LIMIT_BYTES, inflate};
use verbatim_engine::watch::mode_key;
use verbatim_engine::{ENLARGED_REMEDY, Judge, LoadError, Memory, Module};
use verbatim_harness::{Fate, Sample, Subject};
use verbatim_protocol::names::first_of;
use verbatim_topics::module_keys;
use verbatim_topics::properties::{EXACT, REWRITE, selects};

use self::effects::Effects;
use super::in_progress::Requester;
use super::site::Site;
use super::swap_error::{SwapError, TRIAL};
use super::topics::Topics;
use crate::files::declaration::declares_rewrites;
use crate::topic_configs::Properties;
use crate::topic_configs::keys::{REGISTRY, is_watched, masked_paths, readable_paths};

/// The reason why a gateway refuses modules that drop records.
pub const DROPS: &str = "the module drops records, which a gateway cannot do, because brokers count a producer's records: let it refuse or mask them";

/// The maximum number of partitions of a topic whose records are tried, and of records of each.
const PARTITIONS_MAX: usize = 5;
const RECORDS_MAX: usize = 20;

/// The values of the made-up records.
const VALUES: [Option<&str>; 4] = [
    Some(
        r#"{"id":"1","name":"Ann Lee","email":"ann@example.com","phone":"+1 202 555 0100","password":"secret"}"#,
    ),
    Some("Ann Lee, ann@example.com, 4111 1111 1111 1111"),
    Some("{}"),
    None,
];

/// The trial of a module.
#[derive(Clone)]
pub(crate) struct Trial<'a> {
    /// The name that topics select the module by.
    pub(crate) name: &'a str,
    pub(crate) module: &'a Module,
    /// The version in service, if there is one.
    pub(crate) serving: Option<&'a Module>,
    pub(crate) bytes: &'a [u8],
    /// The names of the loaded modules, each with the name in its description.
    pub(crate) names: BTreeMap<String, String>,
    /// The modules in service, by the names that topics select them by.
    pub(crate) others: BTreeMap<&'a str, Module>,
    pub(crate) topics: &'a dyn Topics,
    pub(crate) requester: &'a dyn Requester,
}

/// Passes the warnings about a module that only watches on as notes.
struct IfEnforced<'a>(&'a dyn Requester);

impl Requester for IfEnforced<'_> {
    fn report(&self, step: String) {
        let text = step.trim_start_matches("warning: ");
        self.0.report(if step.starts_with("note: ") {
            step
        } else {
            format!("note: once it is enforced, {text}")
        });
    }

    fn is_disconnected(&self) -> bool {
        self.0.is_disconnected()
    }
}

impl Trial<'_> {
    /// Checks that the module can work on topics with these configs.
    pub(crate) fn run(&self, configs: &BTreeMap<String, Properties>) -> Result<(), SwapError> {
        let described = &self.module.inspect().description.name;
        let sets = BTreeSet::from_iter(
            configs.values().map(|properties| module_keys::read(properties, &self.names, described)),
        );
        sets.iter().try_for_each(|keys| self.check_registry(keys))?;
        let (mut watched, enforced): (BTreeMap<_, _>, _) =
            configs.clone().into_iter().partition(|(_, properties)| is_watched(properties, described));
        watched.values_mut().for_each(|properties| drop(properties.remove(&mode_key(described))));
        let requester = &IfEnforced(self.requester);
        match (Trial { requester, ..self.clone() }).run_enforced(&watched) {
            Err(SwapError::Suite { failed, .. }) => requester.report(failed),
            other => other?,
        }
        self.run_enforced(&enforced)
    }

    fn run_enforced(&self, configs: &BTreeMap<String, Properties>) -> Result<(), SwapError> {
        let description = &self.module.inspect().description;
        if configs.is_empty() || !self.module.is_rule() && !description.rewrites {
            return Ok(());
        }
        let forwards = self.topics.site().is_some_and(Site::forwards);
        let mut by_keys = BTreeMap::<_, Vec<_>>::new();
        for (topic, properties) in configs {
            let may_rewrite =
                forwards || properties.get(REWRITE).is_some_and(|value| value.trim() == "allow");
            let keys = module_keys::read(properties, &self.names, &description.name);
            by_keys.entry(keys).or_default().push((topic, properties, may_rewrite));
        }
        let current = self.topics.configs();
        let mut unchangeable = Vec::new();
        let mut doubted = Vec::new();
        let is_declared = declares_rewrites(self.bytes);
        let mut enlarges = false;
        for (keys, topics) in by_keys {
            // Without keys, a module such as `redact` changes nothing.
            let own = Properties::from_iter(keys.iter().cloned());
            let is_declared = is_declared
                || description.rewrites && !keys.is_empty()
                || !masked_paths(&own, REGISTRY).is_empty()
                || readable_paths(&own, REGISTRY).is_some();

            let subject = Subject::module(self.module).with_keys(keys);
            let mut judge = subject.judge().map_err(LoadError::Failed)?;
            let of_made_up = fates(made_up(), judge.as_mut());
            let changes = is_declared || of_made_up.iter().any(is_change);
            for (topic, properties, may_rewrite) in topics {
                if self.module.has_registry() {
                    judge = subject.judge_of(Some(topic)).map_err(LoadError::Failed)?;
                }
                let rewritten_with = current.get(topic).filter(|now| may_rewrite && selects(now, self.name));
                let recent = self.stored(topic, rewritten_with);
                let fates = fates(recent.iter().cloned(), judge.as_mut());
                enlarges |=
                    may_rewrite && (changes || fates.iter().any(is_change)) && is_normal(configs.get(topic));
                // Guesses must not refuse what 0.3.0 deployed. That release had neither gateways nor patterns.
                let is_strict = forwards || !current.contains_key(topic);
                if forwards && fates.iter().chain(&of_made_up).any(|fate| *fate == Fate::Dropped) {
                    return Err(SwapError::Suite { suite: TRIAL, failed: format!("on {topic}, {DROPS}") });
                } else if !may_rewrite && (changes && is_strict || fates.iter().any(is_change)) {
                    unchangeable.push(topic);
                } else {
                    doubted.extend((!may_rewrite && changes).then_some(topic));
                    self.conclude_on(topic, &fates, &of_made_up, is_strict)?;
                    if let Some(before) = current.get(topic) {
                        let effects =
                            Effects { trial: self, topic, before, after: properties, recent: &recent };
                        effects
                            .describe(&fates, judge.as_mut())
                            .map_err(LoadError::Failed)?
                            .into_iter()
                            .for_each(|line| self.requester.report(line));
                    }
                }
            }
        }
        if enlarges {
            self.requester.report(format!(
                "note: a batch that the changes of {} make too large for its topic is compressed; if that is not enough, it is refused: then {ENLARGED_REMEDY}",
                self.name
            ));
        }
        self.check_changes(&unchangeable, &doubted)
    }

    /// Judges the fates of a topic's recent records, or else those of the made-up ones, which only count if `is_strict`.
    fn conclude_on(
        &self,
        topic: &str,
        recent: &[Fate],
        made_up: &[Fate],
        is_strict: bool,
    ) -> Result<(), SwapError> {
        let records = format!("made-up records with the keys of {topic}");
        let warning = match recent {
            [] if is_strict => return conclude(&records, made_up).map(drop),
            // That it refuses made-up records is worth no warning.
            [] => conclude(&records, made_up)
                .is_err()
                .then(|| format!("warning: the module fails on all {records}")),
            _ => conclude(&format!("recent records of {topic}"), recent)?,
        };
        if let Some(warning) = warning {
            self.requester.report(warning);
        }
        Ok(())
    }

    /// Fails for topics that would refuse the changes of the module, and warns of those that may.
    fn check_changes(&self, unchangeable: &[&String], doubted: &[&String]) -> Result<(), SwapError> {
        if !doubted.is_empty() {
            self.requester.report(format!(
                "warning: the module changes or drops some records, and these topics refuse such a record: {}. To store the \
                 changes, use topics that were created with {REWRITE}=allow",
                first_of(doubted, doubted.len())
            ));
        }
        if unchangeable.is_empty() {
            return Ok(());
        }
        let failed = format!(
            "it changes or drops records, so that these topics would refuse such writes: {}. Use topics that were created with \
             {REWRITE}=allow, which copies in a cluster cannot be, or accept the refusals with --force",
            first_of(unchangeable, unchangeable.len())
        );
        Err(SwapError::Suite { suite: TRIAL, failed })
    }

    fn check_registry(&self, keys: &[(String, String)]) -> Result<(), SwapError> {
        self.module.check_registry(keys).map_err(|cause| SwapError::Suite {
            suite: TRIAL,
            failed: format!(
                "{cause}. Correct this, or accept with --force that records with uncached schemas wait for the registry"
            ),
        })
    }

    /// Returns recent records of a topic. If the version in service may have changed them, with these configs, leaves out those
    /// that it would not store either: a module need not understand its own results.
    fn stored(&self, topic: &str, rewritten_with: Option<&Properties>) -> Vec<Sample> {
        let batches = self.topics.latest_batches(topic, PARTITIONS_MAX);
        let mut stored: Vec<Sample> = batches.iter().flat_map(samples).collect();
        if let Some((serving, properties)) = self.serving.zip(rewritten_with).filter(|_| !stored.is_empty()) {
            let keys = module_keys::read(properties, &self.names, &serving.inspect().description.name);
            if let Ok(mut judge) = Subject::module(serving).with_keys(keys).judge_of(Some(topic)) {
                stored.retain(|sample| {
                    !matches!(sample.fate(judge.as_mut()), Fate::Failed(_) | Fate::Refused(_))
                });
            }
        }
        stored
    }
}

/// Returns true unless the topic is a copy, which has no limit of its own.
fn is_normal(properties: Option<&Properties>) -> bool {
    properties.and_then(|properties| properties.get(EXACT)).is_none_or(|value| value.trim() != "true")
}

fn is_change(fate: &Fate) -> bool {
    matches!(fate, Fate::Changed(_) | Fate::Dropped)
}

/// Judges records. Leaves out accepted tombstones, which do not show that a module works.
fn fates(samples: impl Iterator<Item = Sample>, judge: &mut dyn Judge<Memory>) -> Vec<Fate> {
    samples
        .filter_map(|sample| {
            Some(fate(&sample, judge)).filter(|fate| sample.value.is_some() || *fate != Fate::Accepted)
        })
        .collect()
}

/// Judges a record. The text of a refusal has none of its data.
fn fate(sample: &Sample, judge: &mut dyn Judge<Memory>) -> Fate {
    let fate = sample.fate(judge);
    match judge.take_findings().refusal.filter(|_| matches!(fate, Fate::Refused(_))) {
        Some(shown) => Fate::Refused(shown.split_once(": ").map_or("", |(_place, text)| text).to_owned()),
        None => fate,
    }
}

/// Fails if the module fails on all these records. Returns a warning if it would not have stored some of them, which may
/// be its purpose.
fn conclude(records: &str, fates: &[Fate]) -> Result<Option<String>, SwapError> {
    let mut failed = Vec::new();
    let mut refused = Vec::new();
    let all = fates.len();
    for fate in fates {
        match fate {
            Fate::Failed(text) => failed.push(text),
            Fate::Refused(text) => refused.push(text),
            _ => {}
        }
    }
    let (verb, texts) = if failed.is_empty() { ("refuses", &refused) } else { ("fails on", &failed) };
    let Some(first) = texts.first().and_then(|text| text.lines().next()) else { return Ok(None) };
    let text = format!("{verb} {} of {all} {records}: {first}", texts.len());
    if failed.len() == all {
        return Err(SwapError::Suite {
            suite: TRIAL,
            failed: format!("it {text}. Correct it, or accept this with --force"),
        });
    }
    Ok(Some(format!("warning: the module {text}")))
}

fn made_up() -> impl Iterator<Item = Sample> {
    VALUES.into_iter().map(|value| {
        let mut sample = Sample::new(value.map(Vec::from));
        sample.key = Some(b"1".to_vec());
        sample.headers = vec![(b"source".to_vec(), Some(b"shop".to_vec()))];
        sample
    })
}

/// Returns the first data records of these batches. A copy may have batches that cannot be read, which are left out.
fn samples(batches: &Bytes) -> Vec<Sample> {
    let of_batch = |bytes: &[u8]| {
        let batch = Batch::parse(bytes).ok().filter(|batch| !batch.header().attributes.is_control())?;
        let header = batch.header();
        let plain =
            inflate(header.attributes, batches.slice_ref(batch.payload()), DEFAULT_LIMIT_BYTES).ok()?;
        let records = Records::new(&plain, header.record_count).map_while(Result::ok).take(RECORDS_MAX);
        let samples = records.map(|record| {
            let mut sample = Sample::new(record.value.map(Vec::from));
            sample.key = record.key.map(Vec::from);
            sample.headers = record.headers.map(|one| (one.key.to_vec(), one.value.map(Vec::from))).collect();
            sample.timestamp = match header.attributes.timestamp_type() {
                TimestampType::CreateTime => header.base_timestamp.saturating_add(record.timestamp_delta),
                TimestampType::LogAppendTime => header.max_timestamp,
            };
            sample
        });
        Some(samples.collect::<Vec<_>>())
    };
    frames(batches).filter_map(|frame| of_batch(frame.bytes())).flatten().take(RECORDS_MAX).collect()
}
