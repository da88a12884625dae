//! The commits of a group that its copies have not reached yet. A copy that lags never reaches the current one.

use std::collections::{BTreeMap, VecDeque};

use verbatim_client::cluster::{GroupOffset, Partition};

use crate::groups::Offsets;

/// The maximum number of commits for each partition.
const COMMITS_MAX: usize = 64;

/// The commits of one group by partition, in ascending order. The last one is the current one.
#[derive(Debug, Default)]
pub(super) struct History(BTreeMap<Partition, VecDeque<GroupOffset>>);

impl History {
    /// Adds the current commits of the source.
    pub(super) fn observe(&mut self, offsets: &Offsets) {
        self.0.retain(|partition, _| offsets.contains_key(partition));
        for (partition, commit) in offsets {
            let commits = self.0.entry(partition.clone()).or_default();
            // A reset withdraws the commits above it.
            while commits.pop_back_if(|last| last.offset >= commit.offset).is_some() {}
            commits.push_back(commit.clone());
            if commits.len() > COMMITS_MAX {
                thin(commits);
            }
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.0.keys()
    }

    pub(super) fn current(&self, partition: &Partition) -> Option<&GroupOffset> {
        self.0.get(partition)?.back()
    }

    /// Returns the newest commit at or below `end`, and forgets those before it.
    pub(super) fn reached(&mut self, partition: &Partition, end: i64) -> Option<GroupOffset> {
        let commits = self.0.get_mut(partition)?;
        while commits.get(1).is_some_and(|next| next.offset <= end) {
            commits.pop_front();
        }
        commits.front().filter(|first| first.offset <= end).cloned()
    }
}

/// Removes the commit whose neighbors are closest to each other, so that the others cover the whole lag evenly.
fn thin(commits: &mut VecDeque<GroupOffset>) {
    let gaps = commits
        .iter()
        .zip(commits.iter().skip(2))
        .map(|(before, after)| after.offset.saturating_sub(before.offset));
    if let Some((place, _)) = (1..).zip(gaps).min_by_key(|(_, gap)| *gap) {
        commits.remove(place);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lagging_copy_finds_a_recent_commit_in_a_bounded_history() {
        let partition = Partition { topic: "t".to_owned(), index: 0 };
        let mut history = History::default();
        let observe = |history: &mut History, offset| {
            let commit = GroupOffset {
                partition: partition.clone(),
                offset,
                leader_epoch: 0,
                metadata: String::new(),
            };
            history.observe(&[(partition.clone(), commit)].into());
        };
        let reached =
            |history: &mut History, end| history.reached(&partition, end).map(|commit| commit.offset);
        for offset in 1..=20_000 {
            observe(&mut history, offset);
            assert!(history.0.values().all(|commits| commits.len() <= COMMITS_MAX));
            let end = offset - 6_400;
            assert!(
                end < 1 || reached(&mut history, end).is_some_and(|found| (end - 400..=end).contains(&found)),
                "{end}"
            );
        }
        observe(&mut history, 50);
        assert_eq!((reached(&mut history, 49), reached(&mut history, 30_000)), (None, Some(50)));
        history.observe(&Offsets::new());
        assert_eq!(history.current(&partition), None);
    }
}
