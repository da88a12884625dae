//! The last batch that a reader has received, by which it recognizes a log that has changed.

use verbatim_batch::Header;

/// The facts by which a partition's topic is recognized.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Witness {
    /// The last batch that was received, unless the topic id has confirmed it.
    pub(super) batch: Option<Header>,
    /// True if the checksum of that batch was incorrect. Another batch in its place then proves nothing.
    pub(super) is_damaged: bool,
    /// The leader epoch and the log start offset of the last response that was examined.
    pub(super) state: Option<(i32, i64)>,
}

/// The topic to which a response belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The topic that was read so far.
    Same,
    /// There is no witness yet, or it was deleted, compacted or truncated.
    Unsure,
    /// Another topic, which has another batch at this offset under the same leader epoch.
    Other(i64),
}

/// The result for one partition of a response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Examined {
    pub(super) origin: Origin,
    /// The witness for later responses.
    pub(super) next: Witness,
}
