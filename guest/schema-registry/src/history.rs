//! Reads the versions of a subject from the registry, and keeps what their comparison has found.

use std::sync::Arc;

use verbatim_kit::registry::{self, Missing};

use crate::cache::Cache;
use crate::failure::Failure;
use crate::mask::keys::Masks;
use crate::mask::lineage::Lineage;
use crate::mask::states::TOO_LARGE;
use crate::outline::Outline;

/// The id that comes after all versions of a subject.
const ALL: u32 = 0;
/// The ids from this one on stand for versions that the registry has deleted permanently, and that the host remembers.
const REMEMBERED: u32 = 1 << 31;
/// The limit for the types and fields of all versions together, which bounds the memory.
const MAX_NODES: usize = 500_000;

/// The fingerprint of each version, the Protobuf message of the records, and the serial number of the masks.
type Key = (Vec<Option<u64>>, Option<String>, u64);

thread_local! {
    static HISTORIES: Cache<Key, History> = const { Cache::new(16 << 20) };
}

pub(crate) struct History {
    pub(crate) lineage: Lineage,
    /// For each version, its index in the lineage, or why it cannot be read.
    versions: Vec<Result<usize, String>>,
}

/// Returns the ids of all versions of a subject, the oldest first. This id is among them.
pub(crate) fn ids(id: u32, subject: &str) -> Result<Vec<u32>, Failure> {
    // The record's own id is known, so no failure is the producer's fault.
    let before = |id| {
        registry::earlier_versions(id, subject).map_err(|missing| match missing {
            Missing::Pending => Failure::Pending,
            other => Failure::Unusable(format!("the versions of its subject cannot be listed: {other}")),
        })
    };
    let mut all = before(ALL)?;
    if !all.contains(&id) {
        // This makes the host ask the registry again.
        before(id)?;
        all = before(ALL)?;
    }
    all.reverse();
    if !all.contains(&id) {
        all.push(id);
    }
    Ok(all)
}

impl History {
    /// Compares these versions, or returns why that is too much work.
    pub(crate) fn of(
        ids: &[u32],
        message: Option<&str>,
        masks: &Masks,
    ) -> Result<Result<Arc<Self>, String>, Failure> {
        let fingerprints = Vec::from_iter(ids.iter().map(|id| registry::fingerprint(*id)));
        if fingerprints.contains(&Err(Missing::Pending)) {
            return Err(Failure::Pending);
        }
        let key =
            (fingerprints.into_iter().map(Result::ok).collect(), message.map(str::to_owned), masks.serial);
        if let Some(known) = HISTORIES.with(|cache| cache.get(&key)) {
            return Ok(Ok(known));
        }
        Ok(Self::read(ids, message, masks).map(|history| {
            let weight = history.lineage.weight;
            HISTORIES.with(|cache| cache.insert(key, history, weight))
        }))
    }

    fn read(ids: &[u32], message: Option<&str>, masks: &Masks) -> Result<Self, String> {
        let mut shapes = Vec::new();
        let mut versions = Vec::new();
        let mut nodes = 0;
        for id in ids {
            let source = registry::get(*id).map_err(|missing| missing.to_string());
            versions.push(source.and_then(|source| Outline::new(&source)).map(|outline| {
                nodes += outline.shape.nodes.len();
                shapes.push(outline.shape);
                shapes.len() - 1
            }));
            if nodes > MAX_NODES {
                return Err(TOO_LARGE.to_owned());
            }
        }
        Ok(Self { lineage: Lineage::new(&Vec::from_iter(&shapes), message, masks)?, versions })
    }

    /// Returns the number in the lineage of the version at this index of the ids.
    pub(crate) fn number(&self, index: usize) -> usize {
        self.versions
            .get(index)
            .and_then(|version| version.as_ref().ok())
            .map_or(0, |index| self.lineage.number(*index))
    }

    /// Returns the first of these versions that the registry has, but that cannot be read, with the reason.
    pub(crate) fn unreadable(&self, ids: &[u32]) -> Option<(u32, &str)> {
        let mut flawed = ids
            .iter()
            .zip(&self.versions)
            .filter_map(|(id, version)| Some((*id, version.as_ref().err()?.as_str())));
        flawed.find(|(id, _)| *id < REMEMBERED && registry::fingerprint(*id) != Err(Missing::Unknown))
    }
}
