//! The answers that consist of ids: that of a GUID, and those of a subject's versions. Makes no request.

use std::collections::BTreeMap;

use verbatim_engine::registry::{Answer, Question, Wanted};

use super::api::Key;

const ENTRIES_MAX: usize = 10_000;
/// Such an answer changes only if the registry is reset.
const VALID_MS: i64 = 600_000;

/// Each answer has the time of its question.
#[derive(Default)]
pub(super) struct Lists(BTreeMap<Key, (Vec<u32>, i64)>);

/// Returns a key that no schema has.
pub(super) fn key(question: &Question) -> Key {
    let subject = question.subject.as_deref().unwrap_or_default();
    match question.wanted {
        Wanted::IdOfGuid(guid) => (0, format!("\0guid {guid}")),
        // Release 0.6.0 has saved such lists, which still serve during an outage.
        Wanted::EarlierVersions => (question.id, format!("\0earlier {subject}")),
        Wanted::Versions | Wanted::Schema | Wanted::Version => (0, format!("\0versions {subject}")),
    }
}

/// Returns true if later requests may use this answer.
pub(super) fn lasts(question: &Question, ids: &[u32]) -> bool {
    question.wanted == Wanted::EarlierVersions || question.wanted != Wanted::Versions && !ids.is_empty()
}

impl Lists {
    pub(super) fn answer(&self, question: &Question) -> Option<Answer> {
        let (ids, asked_ms) = self.0.get(&key(question))?;
        let valid_ms = match lasts(question, ids) {
            true if question.cannot_wait => i64::MAX,
            true => VALID_MS,
            false => 0,
        };
        (asked_ms.saturating_add(valid_ms) >= question.since_ms).then(|| Answer::Ids(ids.clone()))
    }

    pub(super) fn of_any_age(&self, question: &Question) -> Option<Vec<u32>> {
        self.0.get(&key(question)).map(|(ids, _)| ids.clone()).filter(|ids| lasts(question, ids))
    }

    pub(super) fn insert(&mut self, question: &Question, ids: Vec<u32>, asked_ms: i64) {
        if self.0.len() >= ENTRIES_MAX {
            // Wrong GUIDs go first.
            let least =
                self.0.iter().min_by_key(|((id, _), (ids, at_ms))| (*id > 0 || !ids.is_empty(), *at_ms));
            least.map(|(key, _)| key.clone()).and_then(|key| self.0.remove(&key));
        }
        self.0.insert(key(question), (ids, asked_ms));
    }
}
