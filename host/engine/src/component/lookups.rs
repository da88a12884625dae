//! The questions that a rule asks a registry while it judges one request.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::bindings::registry::verbatim::registry::schemas::{self, Missing};
use crate::registry::{Answer, Awaited, Format, Question, Registries, Schema};

/// No registry has longer subjects.
const SUBJECT_LEN_MAX: usize = 4_096;

pub(super) struct Lookups {
    /// Missing if the partition has no topic, as in the suites of the harness, or if the process has no access.
    registries: Option<Arc<dyn Registries>>,
    /// The parts that all questions share.
    base: Question,
    /// The schemas that were found, and whether the rule has read them.
    found: BTreeMap<u32, (Arc<Schema>, bool)>,
    pub(super) awaited: Option<Awaited>,
}

impl Lookups {
    pub(super) fn new(registries: Option<Arc<dyn Registries>>, base: Question) -> Self {
        Self { registries, base, found: BTreeMap::new(), awaited: None }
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
        Ok(subject.len() <= SUBJECT_LEN_MAX && self.ask(id, Some(subject))?.is_some())
    }

    fn find(&mut self, id: u32) -> Result<&mut (Arc<Schema>, bool), Missing> {
        if !self.found.contains_key(&id) {
            self.ask(id, None)?;
        }
        self.found.get_mut(&id).ok_or(Missing::Unknown)
    }

    /// Returns `None` if the schema is no version of the subject.
    fn ask(&mut self, id: u32, subject: Option<String>) -> Result<Option<()>, Missing> {
        let no_access = || Missing::Unusable("no registry can be asked here".to_owned());
        let registries = self.registries.as_ref().ok_or_else(no_access)?;
        let question = Question { id, subject, ..self.base.clone() };
        match registries.cached(&question) {
            Some(Answer::Found(schema)) => {
                self.found.entry(id).or_insert((schema, false));
                Ok(Some(()))
            }
            Some(Answer::OtherSubject) => Ok(None),
            Some(Answer::Unknown) => Err(Missing::Unknown),
            Some(Answer::Unusable(reason)) => Err(Missing::Unusable(reason)),
            None => {
                self.awaited.get_or_insert(Awaited { registries: Arc::clone(registries), question });
                Err(Missing::Pending)
            }
        }
    }
}
