//! Tells the operator what the masks do to a schema: at a deployment, and while its records are stored.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use verbatim_kit::registry::{self, Severity};

use crate::cache::Cache;
use crate::failure::Failure;
use crate::mask::advice;
use crate::mask::keys::{Effect, Masks};
use crate::masker::Masker;
use crate::outline::Outline;

/// The number of records of a topic with several subjects after which a mask that has matched none of their types is a problem.
const PATIENCE: usize = 100;

/// Who reads the problems of stored records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    Operator,
    /// `verify`, to which each problem means that data may be readable.
    Verification,
    /// The same, after all records of the topic have been judged.
    Conclusion,
}

thread_local! {
    static SIGHTINGS: Cache<(String, u64), Mutex<Sightings>> = const { Cache::new(4 << 20) };
}

/// What the types of record on a topic with several subjects have shown so far.
#[derive(Default)]
pub(crate) struct Sightings {
    matched: BTreeSet<usize>,
    /// The records whose type has lacked the field of some mask.
    lacking: usize,
}

impl Sightings {
    /// Notes the masks that a type of record has on the topic that is being judged.
    pub(crate) fn note(masks: &Masks, masker: &Masker) -> Arc<Mutex<Self>> {
        let key = (registry::topic(), masks.serial);
        let shared =
            SIGHTINGS.with(|cache| cache.get(&key).unwrap_or_else(|| cache.insert(key, Mutex::default(), 0)));
        let all = masks.with(Effect::Masks).map(|(index, _)| index);
        let matched = all.filter(|index| !masker.orphaned.contains(index));
        shared.lock().unwrap_or_else(PoisonError::into_inner).matched.extend(matched);
        shared
    }

    /// Counts a record that lacks these masks. Returns those that no type has had for too long.
    pub(crate) fn overdue(shared: &Mutex<Self>, orphaned: &[usize], reader: Reader) -> Vec<usize> {
        let mut seen = shared.lock().unwrap_or_else(PoisonError::into_inner);
        seen.lacking = seen.lacking.saturating_add(1);
        let is_late = match reader {
            Reader::Operator => seen.lacking >= PATIENCE,
            Reader::Verification => false,
            Reader::Conclusion => true,
        };
        orphaned.iter().copied().filter(|index| is_late && !seen.matched.contains(index)).collect()
    }
}

/// Tells a deployment what the masks do to the types that records of a schema can have. `key` is a schema of the records' keys.
pub(crate) fn describe(
    id: u32,
    key: Option<u32>,
    masks: &Masks,
    maskers: &[Arc<Masker>],
) -> Result<(), Failure> {
    let has_whole = maskers.iter().any(|masker| !masker.is_part);
    let whole = Vec::from_iter(maskers.iter().filter(|masker| !masker.is_part || !has_whole));
    for index in whole.first().into_iter().flat_map(|first| &first.unmatched) {
        if whole.iter().all(|masker| masker.unmatched.contains(index)) {
            report(Severity::Note, id, &format!("has no field {}", masks.name(*index)));
        }
    }
    for masker in &whole {
        masker
            .remarks
            .iter()
            .chain(&masker.readable_uses)
            .for_each(|remark| report(Severity::Note, id, remark));
        masker.questions.iter().for_each(|question| report(Severity::Problem, id, question));
    }
    if let Some(key) = key {
        describe_key(key, &whole)?;
    }
    let obstacles: BTreeSet<_> = maskers.iter().flat_map(|masker| &masker.obstacles).collect();
    if obstacles.is_empty() {
        Ok(())
    } else {
        Err(Failure::Blocked(obstacles.into_iter().cloned().collect()))
    }
}

fn describe_key(id: u32, maskers: &[&Arc<Masker>]) -> Result<(), Failure> {
    let outline = match registry::get(id) {
        Err(registry::Missing::Pending) => return Err(Failure::Pending),
        source => source.ok().and_then(|source| Outline::new(&source).ok()),
    };
    let edges = outline.iter().flat_map(|outline| &outline.shape.nodes).flat_map(|node| &node.edges);
    let names = BTreeSet::from_iter(edges.filter_map(|(label, _)| Some(&label.field()?.name)));
    for name in
        names.into_iter().filter(|name| maskers.iter().any(|masker| masker.masked_names.contains(*name)))
    {
        let sentence = format!(
            "is that of the record keys, and has the masked field {name} too: keys are stored readable"
        );
        report(Severity::Note, id, &sentence);
    }
    Ok(())
}

/// Reports what is wrong with a record that is stored.
pub(crate) fn stored(id: u32, masks: &Masks, sentences: &[String], orphaned: &[usize]) {
    sentences.iter().for_each(|sentence| report(Severity::Problem, id, sentence));
    orphaned.iter().for_each(|index| report(Severity::Problem, id, &advice::orphaned(masks.name(*index))));
}

pub(crate) fn report(severity: Severity, id: u32, sentence: &str) {
    registry::report(severity, &format!("the schema with id {id} {sentence}"));
}
