//! The versions of subjects with their schemas, so that each version is fetched once. Makes no request.
//!
//! A version that the registry deletes permanently is remembered under another id. Otherwise, deleting a subject to get a renamed
//! field past the registry's checks would end its mask.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verbatim_engine::registry::{Answer, Question, Schema};

use super::api::{Key, VERSIONS_MAX, Version};
use super::cache::parsed;

/// The ids from this one on stand for remembered versions. No registry has them.
const REMEMBERED: u32 = 1 << 31;
/// The limits for the schemas of one subject, beyond which they are fetched by their ids, and for all subjects.
const SUBJECT_BYTES_MAX: usize = 16 << 20;
const BYTES_MAX: usize = 64 << 20;
const OVERHEAD_BYTES: usize = 256;
/// The age at which a list is fetched again while it serves, and that from which it serves only after such an attempt.
const FRESH_MS: i64 = 300_000;
const STALE_MS: i64 = 600_000;
/// The limit for the sets of keys, and for the absent ids, of one subject.
const ASKERS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct Histories(BTreeMap<String, History>);

#[derive(Default)]
struct History {
    /// The latest first, and then the remembered ones.
    versions: Vec<Version>,
    schemas: BTreeMap<u32, Result<Arc<Schema>, String>>,
    /// What a listing that has failed had fetched so far.
    partial: Vec<Version>,
    /// The time of the last listing, which is missing until one has succeeded.
    asked_ms: Option<i64>,
    due_ms: i64,
    /// The keys for which it has been listed. New masks may name a field of a version that is just as new.
    keys: BTreeSet<u64>,
    /// The ids that it lacks, because a server of the registry lags.
    absent: BTreeSet<u32>,
    bytes: usize,
}

/// Returns the key under which the versions of a subject are saved.
pub(super) fn key(subject: &str) -> Key {
    (0, format!("\0history {subject}"))
}

impl Version {
    pub(super) fn is_remembered(&self) -> bool {
        self.id >= REMEMBERED
    }

    fn len_bytes(&self) -> usize {
        let source = self.schema.iter().flatten();
        let texts =
            source.flat_map(|source| source.references.iter().map(|(_, text)| text).chain([&source.text]));
        OVERHEAD_BYTES + texts.map(String::len).sum::<usize>()
    }
}

impl Histories {
    pub(super) fn has(&self, subject: &str) -> bool {
        self.0.get(subject).is_some_and(|history| history.asked_ms.is_some())
    }

    /// Returns the ids before that of the question, the latest first. If the subject lacks that id, all others are earlier.
    pub(super) fn earlier(&mut self, question: &Question) -> Option<Answer> {
        let history = self.0.get_mut(question.subject.as_deref()?)?;
        let age_ms = question.since_ms.saturating_sub(history.asked_ms?);
        let place = history.versions.iter().position(|version| version.id == question.id);
        let is_known = question.id == 0 || place.is_some() || history.absent.contains(&question.id);
        if age_ms <= 0 {
            if history.keys.len().max(history.absent.len()) >= ASKERS_MAX {
                history.keys.clear();
                history.absent.clear();
            }
            history.keys.insert(question.keys);
            history.absent.extend((!is_known).then_some(question.id));
        } else if !is_known
            || !history.keys.contains(&question.keys)
            || age_ms > STALE_MS && !question.cannot_wait
        {
            return None;
        }
        let earlier = history.versions.iter().skip(place.map_or(0, |place| place + 1));
        Some(Answer::Ids(earlier.map(|version| version.id).collect()))
    }

    pub(super) fn schema(&self, question: &Question) -> Option<Answer> {
        let schema = self.0.get(question.subject.as_deref()?)?.schemas.get(&question.id)?;
        Some(schema.clone().map_or_else(Answer::Unusable, Answer::Found))
    }

    /// Returns true once whenever a list has become old.
    pub(super) fn take_due(&mut self, subject: &str, now_ms: i64) -> bool {
        let due =
            self.0.get_mut(subject).filter(|history| history.asked_ms.is_some() && history.due_ms < now_ms);
        due.map(|history| history.due_ms = now_ms.saturating_add(FRESH_MS)).is_some()
    }

    /// Lets a list serve for another interval, because it cannot be fetched.
    pub(super) fn prolong(&mut self, subject: &str, now_ms: i64) {
        let asked = self.0.get_mut(subject).and_then(|history| history.asked_ms.as_mut());
        asked.into_iter().for_each(|asked_ms| *asked_ms = now_ms);
    }

    /// Returns the versions that need not be fetched again, by their numbers. A missing reference may still arrive.
    pub(super) fn fetched(&self, subject: &str) -> BTreeMap<i32, Version> {
        let all = self
            .0
            .get(subject)
            .into_iter()
            .flat_map(|history| history.versions.iter().chain(&history.partial));
        let usable =
            all.filter(|version| !version.is_remembered() && !matches!(version.schema, Some(Err(_))));
        usable.map(|version| (version.number, version.clone())).collect()
    }

    /// Keeps the progress of a listing that has failed.
    pub(super) fn keep(&mut self, subject: &str, partial: Vec<Version>) {
        if !partial.is_empty() {
            self.0.entry(subject.to_owned()).or_default().partial = partial;
        }
    }

    /// Replaces the versions of a subject, and returns them with the remembered ones.
    pub(super) fn insert(&mut self, subject: &str, listed: Vec<Version>, asked_ms: i64) -> Vec<Version> {
        let before = self.0.remove(subject).unwrap_or_default();
        let versions = limited(with_remembered(listed, before.versions));
        let schemas =
            versions.iter().filter_map(|version| Some((version.id, parsed(version.schema.clone()?))));
        let history = History {
            schemas: schemas.collect(),
            bytes: 2 * versions.iter().map(Version::len_bytes).sum::<usize>(),
            versions: versions.clone(),
            asked_ms: Some(asked_ms),
            due_ms: asked_ms.saturating_add(FRESH_MS),
            keys: before.keys,
            ..History::default()
        };
        while self.0.values().map(|other| other.bytes).sum::<usize>() + history.bytes > BYTES_MAX
            && let Some((oldest, _)) = self.0.iter().min_by_key(|(_, other)| other.asked_ms)
        {
            self.0.remove(&oldest.clone());
        }
        self.0.insert(subject.to_owned(), history);
        versions
    }
}

/// Appends the versions that the registry has lost.
fn with_remembered(mut listed: Vec<Version>, before: Vec<Version>) -> Vec<Version> {
    for mut lost in before {
        if listed.len() >= VERSIONS_MAX
            || !matches!(lost.schema, Some(Ok(_)))
            || listed.iter().any(|one| one.schema == lost.schema)
        {
            continue;
        }
        // A registry that was reset gives its ids to other schemas.
        lost.id |= REMEMBERED;
        while listed.iter().any(|one| one.id == lost.id) {
            lost.id = lost.id.wrapping_add(1) | REMEMBERED;
        }
        listed.push(lost);
    }
    listed
}

fn limited(mut versions: Vec<Version>) -> Vec<Version> {
    let mut bytes = 0;
    versions.retain_mut(|version| {
        bytes += version.len_bytes();
        version.schema.take_if(|_| bytes > SUBJECT_BYTES_MAX).is_none() || !version.is_remembered()
    });
    versions
}
