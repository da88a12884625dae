//! The schemas and unknown ids that a registry has answered, within a limit for memory. Makes no request.
//!
//! It decides at which age a schema is fetched again, and refuses formats other than Avro, Protobuf and JSON Schema.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use verbatim_engine::registry::{Answer, Format, Question, Schema};

use super::api::Usable;
use crate::registries::api::Key;

const BYTES_MAX: usize = 64 << 20;
/// The memory of an entry or a subject without its texts.
const OVERHEAD_BYTES: usize = 256;
/// The age at which a schema is fetched again. It serves meanwhile, and for as long as the registry does not answer.
const FRESH: Duration = Duration::from_secs(300);
/// The age from which a schema serves only after that attempt. It is reached only if nobody has used the schema for a while.
const STALE: Duration = Duration::from_secs(600);
/// The number of unknown ids that are remembered. Only requests that are still waiting need them.
const UNKNOWN_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Cache {
    known: BTreeMap<Key, Known>,
    /// The time of the question for each id that the registry lacks.
    unknown: BTreeMap<u32, i64>,
    bytes: usize,
}

struct Known {
    schema: Result<Arc<Schema>, String>,
    subjects: BTreeSet<String>,
    /// The time at which the registry had no further subjects.
    complete_ms: Option<i64>,
    fetched_at: Instant,
    /// The last time that it was the schema that a rule wanted.
    used_at: Option<Instant>,
}

impl Known {
    fn len_bytes(&self) -> usize {
        let subjects: usize = self.subjects.iter().map(|subject| subject.len() + OVERHEAD_BYTES).sum();
        self.schema.as_ref().map_or(0, |schema| schema.len_bytes()) + subjects + OVERHEAD_BYTES
    }
}

impl Cache {
    /// Returns the key under which the answer is or was.
    pub(super) fn key(&self, question: &Question) -> Key {
        let own = (question.id, question.subject.clone().unwrap_or_default());
        if self.known.contains_key(&own) { own } else { (question.id, String::new()) }
    }

    pub(super) fn answer(&mut self, question: &Question) -> Option<Answer> {
        let is_current = |asked_ms: Option<i64>| asked_ms >= Some(question.since_ms);
        let Some(known) = self.known.get_mut(&self.key(question)) else {
            return is_current(self.unknown.get(&question.id).copied()).then_some(Answer::Unknown);
        };
        match &question.subject {
            _ if known.fetched_at.elapsed() > STALE && !question.cannot_wait => return None,
            Some(subject) if !known.subjects.contains(subject) => {
                return is_current(known.complete_ms).then_some(Answer::OtherSubject);
            }
            _ => known.used_at = Some(Instant::now()),
        }
        Some(known.schema.clone().map_or_else(Answer::Unusable, Answer::Found))
    }

    /// Returns true once whenever a schema has become old.
    pub(super) fn take_due(&mut self, key: &Key, now: Instant) -> bool {
        let due = self.known.get_mut(key).filter(|known| now.duration_since(known.fetched_at) > FRESH);
        due.map(|known| known.fetched_at = now).is_some()
    }

    /// Lets a schema serve for another interval, because it cannot be fetched. Returns false if there is none.
    pub(super) fn prolong(&mut self, key: &Key) -> bool {
        self.known.get_mut(key).map(|known| known.fetched_at = Instant::now()).is_some()
    }

    /// Returns true if a fresh entry lacks the subject of this question.
    pub(super) fn denies(&self, key: &Key, question: &Question) -> bool {
        let both = self.known.get(key).zip(question.subject.as_ref());
        both.is_some_and(|(known, subject)| {
            known.fetched_at.elapsed() < FRESH && !known.subjects.contains(subject)
        })
    }

    /// Returns the subject of a question with its context, if it has one.
    pub(super) fn qualified(&self, question: &Question) -> Option<String> {
        let subject = question.subject.as_ref()?;
        let suffix = format!(":{subject}");
        let any = || self.known.iter().find(|((_, scope), _)| scope == subject).map(|(_, known)| known);
        self.known
            .get(&self.key(question))
            .or_else(any)?
            .subjects
            .iter()
            .find(|one| one.starts_with(":.") && one.ends_with(&suffix))
            .cloned()
    }

    pub(super) fn any_subject(&self, key: &Key) -> Option<String> {
        self.known.get(key)?.subjects.first().cloned()
    }

    pub(super) fn highest_id(&self) -> u32 {
        self.known.last_key_value().map_or(0, |((id, _), _)| *id)
    }

    /// Adds or replaces a schema. Makes room by forgetting first those that no topic could use, and then those unused for longest.
    pub(super) fn insert(&mut self, key: Key, schema: Usable, subjects: BTreeSet<String>) {
        let used_at = self.remove(&key).and_then(|known| known.used_at);
        let known = Known {
            schema: parsed(schema),
            subjects,
            complete_ms: None,
            fetched_at: Instant::now(),
            used_at,
        };
        self.put(key, known);
    }

    /// Records that what is missing now was missing at this time too.
    pub(super) fn settle(&mut self, id: u32, asked_ms: i64) {
        if let Some(known) = self.known.get_mut(&(id, String::new())) {
            known.complete_ms = Some(asked_ms);
            return;
        }
        if self.unknown.len() >= UNKNOWN_MAX {
            let oldest = self.unknown.values().min().copied();
            self.unknown.retain(|_, at_ms| Some(*at_ms) > oldest);
        }
        self.unknown.insert(id, asked_ms);
    }

    pub(super) fn forget(&mut self, key: &Key) {
        self.remove(key);
    }

    fn put(&mut self, key: Key, known: Known) {
        self.bytes += known.len_bytes();
        while self.bytes > BYTES_MAX
            && let Some((unused, _)) = self.known.iter().min_by_key(|(_, known)| known.used_at)
        {
            self.remove(&unused.clone());
        }
        self.unknown.remove(&key.0);
        self.known.insert(key, known);
    }

    fn remove(&mut self, key: &Key) -> Option<Known> {
        self.known.remove(key).inspect(|known| self.bytes -= known.len_bytes())
    }
}

pub(super) fn parsed(schema: Usable) -> Result<Arc<Schema>, String> {
    let source = schema?;
    let format = match source.format.as_str() {
        "AVRO" | "" => Format::Avro,
        "PROTOBUF" => Format::Protobuf,
        "JSON" => Format::JsonSchema,
        _ => return Err("it is neither Avro, Protobuf nor JSON Schema".to_owned()),
    };
    Ok(Arc::new(Schema::new(format, source.text, source.references)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registries::api::Source;

    fn insert(cache: &mut Cache, id: u32, len: usize, subject: &str) {
        let source = Source { format: "AVRO".to_owned(), text: " ".repeat(len), references: Vec::new() };
        cache.insert((id, String::new()), Ok(source), BTreeSet::from([subject.to_owned()]));
    }

    fn ask(cache: &mut Cache, id: u32, since_ms: i64) -> Option<Answer> {
        cache.answer(&Question { id, subject: Some("t-value".to_owned()), since_ms, ..Question::default() })
    }

    #[test]
    fn a_no_counts_only_for_requests_that_came_before_it() {
        let mut cache = Cache::default();
        insert(&mut cache, 1, 1, "other");
        assert_eq!(ask(&mut cache, 1, 0), None);
        (1..=2).for_each(|id| cache.settle(id, 10));
        assert_eq!(
            [1, 2].map(|id| ask(&mut cache, id, 10)),
            [Answer::OtherSubject, Answer::Unknown].map(Some)
        );
        assert_eq!([1, 2].map(|id| ask(&mut cache, id, 11)), [None, None]);
        insert(&mut cache, 1, 1, "t-value");
        assert!(matches!(ask(&mut cache, 1, i64::MAX), Some(Answer::Found(_))));
    }

    #[test]
    fn wrong_ids_neither_fill_the_memory_nor_displace_a_schema_in_use() {
        let mut cache = Cache::default();
        insert(&mut cache, 1, 1, "t-value");
        assert!(ask(&mut cache, 1, 0).is_some());
        (2..50).for_each(|id| insert(&mut cache, id, 2 << 20, "other"));
        (100..5_000).for_each(|id| cache.settle(id, id.into()));
        assert!(
            cache.bytes <= BYTES_MAX
                && cache.unknown.len() <= UNKNOWN_MAX
                && cache.prolong(&(1, String::new()))
                && cache.prolong(&(49, String::new()))
        );
    }

    #[test]
    fn an_old_schema_is_due_once_and_serves_meanwhile() {
        let mut cache = Cache::default();
        let later = Instant::now() + 2 * FRESH;
        insert(&mut cache, 1, 1, "t-value");
        assert_eq!(
            [Instant::now(), later, later].map(|now| cache.take_due(&(1, String::new()), now)),
            [false, true, false]
        );
        assert!(ask(&mut cache, 1, 0).is_some());
    }

    #[test]
    fn a_schema_that_was_long_unused_serves_only_after_an_attempt_to_fetch_it() {
        let mut cache = Cache::default();
        insert(&mut cache, 1, 1, "t-value");
        cache.known.values_mut().for_each(|known| known.fetched_at -= 2 * STALE);
        assert_eq!(ask(&mut cache, 1, 0), None);
        assert!(cache.answer(&Question { id: 1, cannot_wait: true, ..Question::default() }).is_some());
        assert!(cache.prolong(&(1, String::new())) && ask(&mut cache, 1, 0).is_some());
    }
}
