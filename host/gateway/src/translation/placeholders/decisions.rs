//! Decides which commits are repeated for a placeholder, and which wait for its renewal. Makes no request.

use std::time::Duration;

use verbatim_client::cluster::Partition;
use verbatim_protocol::ErrorCode;
use verbatim_switch::Location;

use crate::messages::api;

/// The pauses in which the coordinator learns of the partition.
const PAUSES_MS: [u64; 3] = [20, 200, 1_000];

/// What a request does with the commits of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Commit,
    Fetch,
}

impl Access {
    pub(super) fn of(key: i16) -> Option<Self> {
        match key {
            api::OFFSET_COMMIT | api::TXN_OFFSET_COMMIT => Some(Self::Commit),
            api::OFFSET_FETCH => Some(Self::Fetch),
            _ => None,
        }
    }
}

/// A topic whose placeholder a command deletes and creates again.
#[derive(Debug, Clone, Copy)]
pub(super) struct Renewal<'a> {
    pub(super) topic: &'a str,
    /// The cluster with the topic itself.
    pub(super) owner: Location,
    /// True if the command has died.
    pub(super) is_abandoned: bool,
}

/// Returns the topics of which a coordinator does not know a partition, given the error codes of a commit.
pub(super) fn unknown_topics(results: &[(Partition, i64)]) -> Vec<&str> {
    let unknown = i64::from(ErrorCode::UnknownTopicOrPartition.number());
    let refused = results.iter().filter(|(_, code)| *code == unknown);
    let mut topics = Vec::from_iter(refused.map(|(partition, _)| partition.topic.as_str()));
    topics.dedup();
    topics
}

/// Returns false if a topic is known to belong to the coordinator's cluster.
pub(super) fn may_be_placeholder(owner: Option<Location>, coordinator: Location) -> bool {
    owner != Some(coordinator)
}

/// Returns the pause before a commit for these placeholders is sent again, unless its response is final.
pub(super) fn next_pause(repeated: usize, placeholders: &[&str], is_owner_silent: bool) -> Option<Duration> {
    let can_help = !placeholders.is_empty() && !is_owner_silent;
    PAUSES_MS.get(repeated).filter(|_| can_help).copied().map(Duration::from_millis)
}

/// Returns true if a commit could be deleted with a placeholder, or a consumer could miss its commit and be reset.
///
/// A request without topics means all. Commits are safe once the command is dead, because the saved ones replace none.
pub(super) fn must_wait(
    access: Access,
    topics: &[&str],
    coordinator: Location,
    renewal: Renewal<'_>,
) -> bool {
    let is_meant = topics.is_empty() || topics.contains(&renewal.topic);
    let is_safe = access == Access::Commit && renewal.is_abandoned;
    is_meant && renewal.owner != coordinator && !is_safe
}

#[cfg(test)]
mod tests {
    use super::Access::{Commit, Fetch};
    use super::Location::{Away, Home};
    use super::*;

    #[test]
    fn only_commits_and_their_fetches_concern_placeholders() {
        let keys = [api::OFFSET_COMMIT, api::TXN_OFFSET_COMMIT, api::OFFSET_FETCH, api::METADATA];
        assert_eq!(keys.map(Access::of), [Some(Commit), Some(Commit), Some(Fetch), None]);
    }

    #[test]
    fn a_commit_is_repeated_only_for_unknown_partitions_of_the_other_cluster() {
        let result = |topic: &str, index, code| (Partition { topic: topic.to_owned(), index }, code);
        let results =
            [result("a", 0, 0), result("a", 1, 3), result("a", 2, 3), result("b", 0, 27), result("c", 0, 3)];
        assert_eq!(unknown_topics(&results), ["a", "c"]);
        let owners = [None, Some(Away), Some(Home)];
        assert_eq!(owners.map(|owner| may_be_placeholder(owner, Home)), [true, true, false]);
    }

    #[test]
    fn a_commit_is_repeated_three_times_while_the_owner_answers() {
        // The repetitions so far, the placeholders, whether their owner is silent, and the pause.
        let cases: [(_, &[&str], _, _); 5] = [
            (0, &["a"], false, Some(20)),
            (2, &["a"], false, Some(1_000)),
            (3, &["a"], false, None),
            (0, &[], false, None),
            (0, &["a"], true, None),
        ];
        for case @ (repeated, placeholders, is_silent, pause_ms) in cases {
            let expected = pause_ms.map(Duration::from_millis);
            assert_eq!(next_pause(repeated, placeholders, is_silent), expected, "{case:?}");
        }
    }

    #[test]
    fn only_the_commits_of_a_renewed_placeholder_wait() {
        // The request, its topics and its cluster, whether the command has died, and whether the request waits.
        let cases: [(_, &[&str], _, _, _); 7] = [
            (Commit, &["a", "renewed"], Home, false, true),
            (Commit, &["renewed"], Away, false, false),
            (Commit, &["a"], Home, false, false),
            (Fetch, &[], Home, false, true),
            (Commit, &["renewed"], Home, true, false),
            (Fetch, &["renewed"], Home, true, true),
            (Fetch, &["a"], Home, true, false),
        ];
        for case @ (access, topics, coordinator, is_abandoned, expected) in cases {
            let renewal = Renewal { topic: "renewed", owner: Away, is_abandoned };
            assert_eq!(must_wait(access, topics, coordinator, renewal), expected, "{case:?}");
        }
    }
}
