//! Between waves, each cluster keeps the commits of the other one's groups for a fail-over. No mirror copies all of them.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_client::cluster::GroupOffset;

/// The offsets of a member, by topic and partition.
pub(crate) type Commits = BTreeMap<String, BTreeMap<i32, i64>>;

pub(crate) const SAVED: &str = "switch/commits/";

pub(crate) fn commits(offsets: Vec<GroupOffset>) -> Commits {
    let mut commits = Commits::new();
    for one in offsets {
        commits.entry(one.partition.topic).or_default().insert(one.partition.index, one.offset);
    }
    commits
}

/// Returns the records for these groups after their owner's answers. After an error, a group keeps its saved commits, and a
/// fail-over names it either way.
pub(crate) fn updated<V: From<Vec<u8>>>(
    mut saved: BTreeMap<String, V>,
    groups: &BTreeSet<String>,
    answers: Vec<(&str, Option<Commits>)>,
) -> serde_json::Result<BTreeMap<String, V>> {
    saved.retain(|key, _| key.strip_prefix(SAVED).is_some_and(|id| groups.contains(id)));
    for (id, commits) in answers {
        let Some(commits) = commits else { continue };
        saved.insert(format!("{SAVED}{id}"), serde_json::to_vec(&commits)?.into());
    }
    Ok(saved)
}

pub(crate) fn parse(key: &str, value: &[u8]) -> Option<(String, Commits)> {
    Some((key.strip_prefix(SAVED)?.to_owned(), serde_json::from_slice(value).ok()?))
}

#[cfg(test)]
mod tests {
    use verbatim_client::cluster::Partition;

    use super::*;

    #[test]
    fn the_offset_of_each_partition_is_saved() {
        let offsets = [("a", 0, 5), ("b", 0, 6), ("a", 1, 7)].map(|(topic, index, offset)| GroupOffset {
            partition: Partition { topic: topic.to_owned(), index },
            offset,
            leader_epoch: -1,
            metadata: String::new(),
        });
        let expected = [("a".to_owned(), [(0, 5), (1, 7)].into()), ("b".to_owned(), [(0, 6)].into())];
        assert_eq!(commits(offsets.into()), Commits::from(expected));
    }

    #[test]
    fn only_an_answer_replaces_the_commits_of_a_group() -> serde_json::Result<()> {
        let record = |id: &str, value: &str| (format!("{SAVED}{id}"), value.as_bytes().to_vec());
        let saved = ["answered", "failed", "returned", "unlisted"].map(|id| record(id, "old"));
        let groups = ["answered", "failed", "new", "unlisted"].map(str::to_owned).into();
        let answers =
            vec![("answered", Some(Commits::new())), ("failed", None), ("new", Some(Commits::new()))];
        let expected = [
            record("answered", "{}"),
            record("failed", "old"),
            record("new", "{}"),
            record("unlisted", "old"),
        ];
        assert_eq!(updated(saved.into(), &groups, answers)?, BTreeMap::from(expected));
        Ok(())
    }

    #[test]
    fn the_kept_commits_are_read() {
        let lines = include_str!("../../../../tests/kept/0.6.0/switch-records.txt").lines();
        let read = lines
            .filter_map(|line| line.split_once(' '))
            .filter_map(|(key, value)| parse(key, value.as_bytes()));
        let commits = Commits::from([("letters".to_owned(), BTreeMap::from([(0, 2)]))]);
        assert_eq!(Vec::from_iter(read), [("accounts".to_owned(), commits)]);
    }
}
