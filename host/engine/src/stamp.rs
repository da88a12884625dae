//! Identifies the module that has judged a request.

use crate::Digest;
use std::fmt;

/// Identifies the module that judged a call, for log lines and for counting its failures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Stamp {
    /// SHA-256 of the module's file.
    pub digest: Digest,
    /// The generation in its slot.
    pub generation: u64,
}

impl fmt::Display for Stamp {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "generation {}, digest {}", self.generation, self.digest)
    }
}
