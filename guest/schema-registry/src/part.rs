//! Checks the keys or the values of one request, and asks the host each question only once.

use std::cell::RefCell;
use std::collections::BTreeMap;

use json_validator::shortened;
use verbatim_kit::registry::{self, Missing};

use crate::cache;
use crate::strategy::Strategy;

/// Leaves most of the module's memory to the schemas.
const MAX_BYTES: usize = 16 << 20;
/// The number of answers of each kind that are kept. A producer chooses the ids.
const MAX_ANSWERS: usize = 1024;

type ById<T> = BTreeMap<u32, Result<T, String>>;

/// The keys or the values. All errors but those of [`Self::check`] are sentences without their subject.
pub(crate) struct Part {
    noun: &'static str,
    strategy: Strategy,
    /// The fingerprint of each id, or the reason for refusing it.
    ids: RefCell<ById<u64>>,
    /// Each record name with the ids that belong to its subject, and with those that do not.
    names: RefCell<BTreeMap<String, ById<()>>>,
}

impl Part {
    pub(crate) fn new(noun: &'static str, strategy: Strategy) -> Self {
        Self { noun, strategy, ids: RefCell::default(), names: RefCell::default() }
    }

    /// Checks a key or value in Confluent's wire format.
    pub(crate) fn check(&self, bytes: &[u8]) -> Result<(), String> {
        let noun = self.noun;
        let &[0, a, b, c, d, ref payload @ ..] = bytes else {
            return Err(format!(
                "the {noun} does not begin with a zero byte and a schema id: write it with a schema registry's serializer"
            ));
        };
        let id = u32::from_be_bytes([a, b, c, d]);
        self.validate(id, payload).map_err(|error| format!("the {noun} with schema id {id} {error}"))
    }

    fn validate(&self, id: u32, payload: &[u8]) -> Result<(), String> {
        if payload.len() > MAX_BYTES {
            return Err(format!("has more than {MAX_BYTES} bytes"));
        }
        let fingerprint = remembered(&mut self.ids.borrow_mut(), id, || {
            // The schemas of other subjects are not even compiled.
            if self.strategy == Strategy::Topic {
                self.belongs(id, self.noun)?;
            }
            registry::fingerprint(id).map_err(unchecked)
        })?;
        let compiled = cache::compiled(fingerprint, || registry::get(id)).map_err(unchecked)?;
        let schema = compiled.as_ref().as_ref().map_err(|flaw| format!("cannot be checked: {flaw}"))?;
        schema.validate(payload, &|name| self.admits(id, name))
    }

    /// Checks the subject if it depends on the name of the record.
    fn admits(&self, id: u32, name: Option<&str>) -> Result<(), String> {
        if self.strategy == Strategy::Topic {
            return Ok(());
        }
        let name = name.ok_or("has no subject, because its schema has no name or `title`")?;
        let mut names = self.names.borrow_mut();
        if let Some(answer) = names.get(name).and_then(|ids| ids.get(&id)) {
            return answer.clone();
        }
        if names.values().map(BTreeMap::len).sum::<usize>() >= MAX_ANSWERS {
            names.clear();
        }
        remembered(names.entry(name.to_owned()).or_default(), id, || self.belongs(id, name))
    }

    fn belongs(&self, id: u32, name: &str) -> Result<(), String> {
        let subject = self.strategy.subject(name);
        if registry::has_subject(id, &subject).map_err(unchecked)? {
            return Ok(());
        }
        Err(format!("does not belong to the subject \"{}\"", shortened(&subject)))
    }
}

fn remembered<T: Clone>(answers: &mut BTreeMap<u32, T>, id: u32, ask: impl FnOnce() -> T) -> T {
    if let Some(answer) = answers.get(&id) {
        return answer.clone();
    }
    if answers.len() >= MAX_ANSWERS {
        answers.clear();
    }
    answers.entry(id).or_insert_with(ask).clone()
}

fn unchecked(missing: Missing) -> String {
    format!("cannot be checked: {missing}")
}
