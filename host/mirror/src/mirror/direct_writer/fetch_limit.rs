//! Decides how much of a partition with transactions is fetched at a time.
//!
//! Each gap costs round trips, which all partitions share. If a few of them had all the memory, the others could not take part.

use std::collections::VecDeque;

use crate::committed::Batch;

/// The number of gaps for which a response should last.
const GAPS: usize = 4;

/// The size of a partition's responses, once they have had gaps.
#[derive(Debug, Default)]
pub(super) struct FetchLimit {
    limit: Option<usize>,
    /// The largest batch so far. One that exceeds the limit needs a request of its own.
    largest: usize,
}

impl FetchLimit {
    /// Returns the size that suffices after a response with these batches, unless there is no reason for a limit.
    pub(super) fn wanted(&mut self, batches: &VecDeque<Batch>) -> Option<usize> {
        let sizes = || batches.iter().filter_map(|batch| batch.header.total_len());
        let gaps = batches
            .iter()
            .zip(batches.iter().skip(1))
            .filter(|(one, next)| one.is_visible && !next.is_visible)
            .count();
        let between = sizes().fold(0, usize::saturating_add) / gaps.max(1);
        self.largest = sizes().fold(self.largest, usize::max);
        (gaps > 0 || self.limit.is_some()).then_some(between.saturating_mul(GAPS).max(self.largest))
    }

    /// Takes note of a new limit. Returns true if a response of this size is better fetched again. That ends even if the source
    /// ignores the limit.
    pub(super) fn shrinks(&mut self, limit: usize, bytes: usize) -> bool {
        limit < bytes.min(self.limit.replace(limit).unwrap_or(usize::MAX)) / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_response_is_given_back_only_once() {
        let mut fetch_limit = FetchLimit::default();
        assert!(fetch_limit.shrinks(1_000, 1 << 20));
        assert!(!fetch_limit.shrinks(1_000, 1 << 20));
        assert!(!FetchLimit::default().shrinks(1_000, 2_000));
    }
}
