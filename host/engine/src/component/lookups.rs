//! The questions that a rule asks a registry while it judges one request.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_contract::MAX_TEXT_LEN;

use super::bindings::registry::verbatim::registry::schemas::{self, Missing};
use crate::registry::{Answer, Awaited, Format, Question, Registries, Schema, Wanted};
use crate::stage::cut_text;
use crate::watch::{Findings, Severity, for_mirror};

/// No registry has longer subjects.
const SUBJECT_LEN_MAX: usize = 4_096;

pub(super) struct Lookups {
    /// Missing if the partition has no topic, as in the suites of the harness, or if the process has no access.
    registries: Option<Arc<dyn Registries>>,
    /// The parts that all questions share.
    base: Question,
    /// The schemas that were found, and whether the rule has read them.
    found: BTreeMap<u32, (Arc<Schema>, bool)>,
    /// The earlier versions that were listed, by their subject. Another context of the registry may have the same ids.
    listed: BTreeMap<String, Vec<u32>>,
    is_direct_copy: bool,
    pub(super) awaited: Option<Awaited>,
    pub(super) blocking: Option<String>,
    pub(super) findings: Findings,
}

impl Lookups {
    pub(super) fn new(registries: Option<Arc<dyn Registries>>, base: Question, is_direct_copy: bool) -> Self {
        Self {
            registries,
            base,
            found: BTreeMap::new(),
            listed: BTreeMap::new(),
            is_direct_copy,
            awaited: None,
            blocking: None,
            findings: Findings::default(),
        }
    }

    pub(super) fn topic(&self) -> String {
        self.base.topic.clone()
    }

    pub(super) fn fingerprint(&mut self, id: u32) -> Result<u64, Missing> {
        self.find(id).map(|(schema, _)| schema.fingerprint)
    }

    /// Returns the schema, and the number of its bytes that the rule has not got before.
    pub(super) fn get(&mut self, id: u32) -> Result<(schemas::Schema, usize), Missing> {
        let (schema, is_read) = self.find(id)?;
        let format = match schema.format {
            Format::Avro => schemas::Format::Avro,
            Format::Protobuf => schemas::Format::Protobuf,
            Format::JsonSchema => schemas::Format::JsonSchema,
        };
        let references =
            schema.references.iter().cloned().map(|(name, text)| schemas::Reference { name, text }).collect();
        let new_bytes = if std::mem::replace(is_read, true) { 0 } else { schema.len_bytes() };
        Ok((schemas::Schema { format, text: schema.text.clone(), references }, new_bytes))
    }

    pub(super) fn has_subject(&mut self, id: u32, subject: String) -> Result<bool, Missing> {
        Ok(subject.len() <= SUBJECT_LEN_MAX && self.ask(id, Some(subject), Wanted::Schema)?.is_some())
    }

    pub(super) fn id_of_guid(&mut self, guid: u128) -> Result<u32, Missing> {
        match self.answer(Question { wanted: Wanted::IdOfGuid(guid), ..self.base.clone() })? {
            Answer::Ids(ids) => ids.first().copied().ok_or(Missing::Unknown),
            _ => Err(Missing::Unknown),
        }
    }

    pub(super) fn earlier_versions(&mut self, id: u32, subject: &str) -> Result<Vec<u32>, Missing> {
        let given =
            Some((subject.len() <= SUBJECT_LEN_MAX).then(|| subject.to_owned()).ok_or(Missing::Unknown)?);
        let question = Question { id, subject: given, wanted: Wanted::EarlierVersions, ..self.base.clone() };
        let Answer::Ids(ids) = self.answer(question)? else { return Err(Missing::Unknown) };
        let longest = self.listed.entry(subject.to_owned()).or_default();
        if ids.len() >= longest.len() {
            longest.clone_from(&ids);
        }
        Ok(ids)
    }

    pub(super) fn report(&mut self, severity: schemas::Severity, text: &str) {
        // Ignore reports while a lookup is pending, because the missing answer may be their only cause.
        if self.awaited.is_some() {
            return;
        }
        let text = cut_text(text, MAX_TEXT_LEN).replace(char::is_control, " ");
        let text = if self.is_direct_copy { for_mirror(&text) } else { text };
        let severity = match severity {
            schemas::Severity::Note => Severity::Note,
            schemas::Severity::Problem => Severity::Problem,
            schemas::Severity::Blocking => {
                self.blocking.get_or_insert_with(|| text.clone());
                Severity::Blocking
            }
        };
        self.findings.report(severity, text);
    }

    /// Returns true if a schema of this request has this word.
    pub(super) fn has_in_schemas(&self, word: &str) -> bool {
        self.found.values().any(|(schema, _)| {
            schema.text.contains(word) || schema.references.iter().any(|(_, text)| text.contains(word))
        })
    }

    fn find(&mut self, id: u32) -> Result<&mut (Arc<Schema>, bool), Missing> {
        if !self.found.contains_key(&id) {
            let subject =
                self.listed.iter().find(|(_, ids)| ids.contains(&id)).map(|(subject, _)| subject.clone());
            let wanted = if subject.is_some() { Wanted::Version } else { Wanted::Schema };
            self.ask(id, subject, wanted)?;
        }
        self.found.get_mut(&id).ok_or(Missing::Unknown)
    }

    /// Returns `None` if the schema is no version of the subject.
    fn ask(&mut self, id: u32, subject: Option<String>, wanted: Wanted) -> Result<Option<()>, Missing> {
        match self.answer(Question { id, subject, wanted, ..self.base.clone() })? {
            Answer::Found(schema) => {
                self.found.entry(id).or_insert((schema, false));
                Ok(Some(()))
            }
            Answer::OtherSubject => Ok(None),
            Answer::Unknown | Answer::Ids(_) => Err(Missing::Unknown),
            Answer::Unusable(reason) => Err(Missing::Unusable(reason)),
        }
    }

    fn answer(&mut self, question: Question) -> Result<Answer, Missing> {
        let no_access = || Missing::Unusable("no registry can be asked here".to_owned());
        let registries = self.registries.as_ref().ok_or_else(no_access)?;
        registries.cached(&question).ok_or_else(|| {
            self.awaited.get_or_insert(Awaited { registries: Arc::clone(registries), question });
            Missing::Pending
        })
    }
}
