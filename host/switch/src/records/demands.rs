//! What the clients of an application ask of a cluster. Makes no request.

use serde::{Deserialize, Serialize};

/// The size of the smallest batch that is noted, and the steps between two powers of two, as a number of bits.
const BATCH_BYTES_MIN: u32 = 1_024;
const STEP_BITS: u32 = 2;
pub(crate) const METADATA_STEP: u16 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Need {
    Request {
        key: i16,
        version: i16,
    },
    SessionMs(i32),
    TransactionMs(i32),
    /// The size is rounded down. A batch with several records can be split.
    Batch {
        bytes: u32,
        has_several: bool,
    },
    Zstd,
    Scram,
    /// The size of the metadata in a commit, rounded down to a multiple of `METADATA_STEP`.
    MetadataBytes(u16),
    /// It has asked for a missing topic in a way that lets a broker create it.
    CreatedTopic,
    /// A quota delays its changes by this time, rounded down.
    ThrottledSeconds(u16),
    /// Stands for the needs beyond the limit.
    Further,
}

/// A need of the connections of one application and one library.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Demand {
    pub application: String,
    /// The name and the release that ApiVersions has given. It is `None` if the connection has not asked for versions.
    pub library: Option<String>,
    pub need: Need,
}

/// A stored demand.
#[derive(Clone, Debug)]
pub(crate) struct Seen {
    pub(crate) demand: Demand,
    /// The client id of one of its connections.
    pub(crate) client_id: String,
    pub(crate) at_ms: i64,
    pub(crate) is_current: bool,
    /// True if a connection has had it within the time in which a daily job runs again.
    pub(crate) is_recent: bool,
}

impl Need {
    /// Returns the need for metadata of this size in a commit, unless any cluster accepts it.
    pub fn of_metadata(bytes: usize) -> Option<Self> {
        let bytes = u16::try_from(bytes).unwrap_or(u16::MAX);
        (bytes >= METADATA_STEP).then(|| Self::MetadataBytes(bytes - bytes % METADATA_STEP))
    }

    /// Returns the need for a batch of this size, unless any cluster accepts it.
    pub fn of_batch(bytes: usize, has_several: bool) -> Option<Self> {
        let bytes = u32::try_from(bytes).ok().filter(|bytes| *bytes >= BATCH_BYTES_MIN)?;
        Some(Self::Batch { bytes: bytes - bytes % batch_step(bytes), has_several })
    }
}

/// Returns the distance from this size of a batch to the next one that is noted.
pub(crate) fn batch_step(bytes: u32) -> u32 {
    1 << bytes.max(BATCH_BYTES_MIN).ilog2().saturating_sub(STEP_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_batch_is_rounded_down() {
        let noted = [1_023, 1_024, 1_279, 1_280, 1_048_588].map(|bytes| Need::of_batch(bytes, false));
        let expected = [None, Some(1_024), Some(1_024), Some(1_280), Some(1_048_576)];
        assert_eq!(noted, expected.map(|bytes| bytes.map(|bytes| Need::Batch { bytes, has_several: false })));
    }
}
