//! Describes what a deployment would do to an existing topic, beyond the module's own refusals.

use std::collections::BTreeSet;

use verbatim_engine::watch::Severity;
use verbatim_engine::{Failure, Judge, Memory, Module};
use verbatim_harness::{Fate, Sample, Subject};
use verbatim_protocol::clock::now_ms;
use verbatim_topics::module_keys;
use verbatim_topics::properties::{DEFAULT_MODULE, module, rules};

use super::masks::{Tried, is_also_in_key, lacking};
use super::{Trial, fate, fates, is_change};
use crate::topic_configs::keys::{
    REDACT, REDACT_INVALID, REDACT_PATHS, REGISTRY, REGISTRY_MASK, REGISTRY_READABLE, is_watched, list,
    masked_paths, readable_paths,
};
use crate::topic_configs::{Properties, protections};

pub(super) struct Effects<'a> {
    pub(super) trial: &'a Trial<'a>,
    pub(super) topic: &'a str,
    pub(super) before: &'a Properties,
    pub(super) after: &'a Properties,
    pub(super) recent: &'a [Sample],
}

impl Effects<'_> {
    /// Returns warnings and notes. `alone` has the fates of the recent records with `judge`, which is only the deployed module.
    pub(super) fn describe(
        &self,
        alone: &[Fate],
        judge: &mut dyn Judge<Memory>,
    ) -> Result<Vec<String>, Failure> {
        let mut lines = Vec::new();
        let notes = self.try_versions(judge, &mut lines);
        self.try_recent(judge, &mut lines);
        let together = self.try_chain(alone, &mut lines)?;
        lines.extend(total_loss(&together).map(|what| {
            format!("warning: judging by its recent records, {} would lose all its {what} that are written from now on", self.topic)
        }));
        let known =
            if is_watched(self.before, self.described()) { BTreeSet::new() } else { self.paths(self.before) };
        for path in self.paths(self.after).difference(&known) {
            lines.extend(self.try_path(path, notes.as_deref())?);
        }
        for path in readable_paths(self.after, self.described()).unwrap_or_default() {
            let note = notes.as_deref().and_then(|notes| lacking(notes, path));
            lines.extend(note.map(|note| {
                format!("warning: the readable field {path} matches nothing on {}: {note}", self.topic)
            }));
        }
        if !protections::masks(self.before, REDACT).is_empty()
            && self.described() != REDACT
            && alone.iter().any(|fate| denial(fate).is_some())
        {
            lines.push(format!("note: {REDACT} may have changed the recent records of {}; --watch shows the verdicts on new ones", self.topic));
        }
        Ok(lines)
    }

    fn described(&self) -> &str {
        &self.trial.module.inspect().description.name
    }

    fn subject(&self, module: &Module, properties: &Properties) -> Subject {
        Subject::module(module).with_keys(module_keys::read(
            properties,
            &self.trial.names,
            &module.inspect().description.name,
        ))
    }

    /// Lets a rule compile the versions of the topic's subject. Returns its notes on the latest one, if there is any.
    fn try_versions(&self, judge: &mut dyn Judge<Memory>, lines: &mut Vec<String>) -> Option<Vec<String>> {
        let subject = format!("{}-value", self.topic);
        let keys = Vec::from_iter(self.after.clone());
        if list(self.after, "schema-registry.value.subject.name.strategy")
            .any(|class| class.ends_with("RecordNameStrategy"))
        {
            return None;
        }
        let listed = self.trial.module.versions(&keys, &subject, now_ms());
        let ids = listed
            .map_err(|cause| {
                self.trial.requester.advise(&format!("the versions of {subject} were not tried: {cause}"))
            })
            .ok()?;
        if ids.is_empty() && self.described() == REGISTRY {
            lines.push(format!(
                "note: the registry has no subject {subject} yet, has it in another context, or does not show it to this login"
            ));
        }
        // The rule compares the latest version with the schema of the keys.
        let of_keys = format!("{}-key", self.topic);
        let has_masks = self.described() == REGISTRY && !protections::masks(self.after, REGISTRY).is_empty();
        let mut key = has_masks
            .then(|| self.trial.module.versions(&keys, &of_keys, now_ms()).ok()?.first().copied())
            .flatten();
        let mut latest = None;
        for id in ids {
            let mut sample = Sample::new(Some(probe(id)));
            sample.key = key.take().map(probe);
            sample.fate(judge);
            let (notes, problems): (Vec<_>, Vec<_>) = judge
                .take_findings()
                .reports
                .into_iter()
                .partition(|(severity, _)| *severity == Severity::Note);
            let notes = Vec::from_iter(notes.into_iter().map(|(_, text)| text));
            let is_shown = latest.is_none() && self.described() == REGISTRY;
            let remarks = notes.iter().filter(|note| is_shown && !note.contains(" has no field ")).cloned();
            let warnings = problems.into_iter().map(|(_, text)| text).chain(remarks);
            lines.extend(warnings.map(|text| format!("warning: on {}, {text}", self.topic)));
            latest.get_or_insert(notes);
        }
        latest
    }

    /// Adds what only real records show: the problems of their types, and masked data in their keys.
    fn try_recent(&self, judge: &mut dyn Judge<Memory>, lines: &mut Vec<String>) {
        if protections::masks(self.after, self.described()).is_empty() {
            return;
        }
        let mut in_keys = 0;
        for sample in self.recent {
            in_keys += usize::from(is_also_in_key(sample, &sample.fate(judge)));
            let problems =
                judge.take_findings().reports.into_iter().filter(|(severity, _)| *severity > Severity::Note);
            for line in problems.map(|(_, text)| format!("warning: on {}, {text}", self.topic)) {
                if !lines.contains(&line) {
                    lines.push(line);
                }
            }
        }
        if in_keys > 0 && !lines.iter().any(|line| line.contains("keys are stored readable")) {
            lines.push(format!(
                "warning: {in_keys} of {} recent records of {} have masked data in their key too: keys are stored readable",
                self.recent.len(),
                self.topic
            ));
        }
    }

    /// Returns the fates with all modules of the topic, for the records that these would store now.
    fn try_chain(&self, alone: &[Fate], lines: &mut Vec<String>) -> Result<Vec<Fate>, Failure> {
        let others = Vec::from_iter(
            names(self.after).filter(|name| ![self.trial.name, DEFAULT_MODULE].contains(name)),
        );
        if others.is_empty() || self.recent.is_empty() {
            return Ok(alone.to_vec());
        }
        let mut present = self.chain(self.before, self.trial.serving)?;
        let stored = self.recent.iter().filter(|sample| denial(&sample.fate(present.as_mut())).is_none());
        let together = fates(stored.cloned(), self.chain(self.after, Some(self.trial.module))?.as_mut());
        let denials = Vec::from_iter(together.iter().filter_map(denial));
        let is_new = |text: &&&str| !alone.iter().filter_map(denial).any(|own| text.ends_with(own));
        lines.extend(denials.iter().find(is_new).map(|first| {
            format!(
                "warning: together with {}, {} of {} recent records of {} are refused: {first}",
                others.join(", "),
                denials.len(),
                together.len(),
                self.topic
            )
        }));
        if self.described() == REDACT {
            let mut masked = together
                .iter()
                .filter_map(|fate| if let Fate::Changed(new) = fate { Some(new) } else { None });
            let violation =
                masked.find_map(|sample| denial(&fate(sample, present.as_mut())).map(str::to_owned));
            lines.extend(violation.map(|text| format!("warning: consumers of {} may not read the masked records, because {REDACT} does not keep types as {REGISTRY} does: {text}", self.topic)));
        }
        Ok(together)
    }

    fn chain(
        &self,
        properties: &Properties,
        own: Option<&Module>,
    ) -> Result<Box<dyn Judge<Memory>>, Failure> {
        let mut modules = names(properties)
            .filter_map(|name| if name == self.trial.name { own } else { self.trial.others.get(name) });
        modules.try_fold(Subject::built_in().judge()?, |earlier, module| {
            self.subject(module, properties).behind(earlier, Some(self.topic))
        })
    }

    fn paths<'p>(&self, properties: &'p Properties) -> BTreeSet<&'p str> {
        let dropping = list(properties, "redact.drop.json").filter(|_| self.described() == REDACT);
        dropping.chain(masked_paths(properties, self.described())).collect()
    }

    /// Says what a path matches, by masking nothing else.
    fn try_path(&self, path: &str, notes: Option<&[String]>) -> Result<Option<String>, Failure> {
        let mut only = self.after.clone();
        // A release may be needed to let the records pass.
        only.retain(|key, value| {
            let is_other_mask =
                key.strip_prefix(REGISTRY_MASK).is_some_and(|own| own != path) && value.trim() != "off";
            !key.starts_with("redact.")
                && key != REGISTRY_READABLE
                && !key.starts_with("schema-registry.optional.")
                && !is_other_mask
        });
        only.extend(
            [(REDACT_PATHS, path), (REDACT_INVALID, "keep")]
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        let fates = fates(
            self.recent.iter().cloned(),
            self.subject(self.trial.module, &only).judge_of(Some(self.topic))?.as_mut(),
        );
        let has_ids = self.recent.iter().any(|sample| matches!(sample.value.as_deref(), Some([0, ..])));
        let remedy = match self.described() {
            REDACT if has_ids => {
                "; for Avro and Protobuf, use bundled:schema-registry with --mask".to_owned()
            }
            REGISTRY => {
                format!("; if they rightly lack it, deploy with `--config '{REGISTRY}.optional.{path}=true'`")
            }
            _ => String::new(),
        };
        let is_optional = list(self.after, &format!("{REGISTRY}.optional.{path}")).eq(["true"]);
        let tried = Tried {
            topic: self.topic,
            path,
            changed: fates.iter().filter(|fate| is_change(fate)).count(),
            all: fates.iter().filter(|fate| denial(fate).is_none()).count(),
            notes,
            remedy: &remedy,
        };
        Ok(tried.line().filter(|_| !is_optional || tried.changed > 0))
    }
}

/// Returns a value that ends right after its id, with which a rule is asked about a schema.
fn probe(id: u32) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes()].concat()
}

fn names(properties: &Properties) -> impl Iterator<Item = &str> {
    [module(properties)].into_iter().chain(rules(properties))
}

fn denial(fate: &Fate) -> Option<&str> {
    if let Fate::Refused(text) | Fate::Failed(text) = fate { text.lines().next() } else { None }
}

/// Names what none of these records keeps.
fn total_loss(fates: &[Fate]) -> Option<&'static str> {
    let is_lost = |fate: &Fate| *fate == Fate::Dropped || denial(fate).is_some();
    let is_emptied = |fate: &Fate| matches!(fate, Fate::Changed(new) if matches!(new.value.as_deref(), None | Some(b"" | b"***")));
    let is_total = !fates.is_empty() && fates.iter().all(|fate| is_lost(fate) || is_emptied(fate));
    is_total.then(|| if fates.iter().all(is_lost) { "records" } else { "values" })
}
