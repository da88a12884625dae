//! Compares the committed offsets of consumer groups.
//!
//! Groups may commit during the comparison, and a mirror copies offsets periodically. The target is queried
//! first, so that an up-to-date target is never ahead of the source. Other differences count only if both
//! sides have reported the same offsets for some time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verbatim_client::cluster::{Cluster, GroupOffset, Partition};
use verbatim_net::backoff::Patience;

use super::report::{Both, Committed, GroupReport, Verdict};
use crate::groups::{AtSource, AtTarget, GroupState, Listing, Receipt, client, failed};
use crate::inventory::{Item, Kind, State};
use crate::selection::Patterns;

/// Maximum number of rounds.
const ROUNDS_MAX: u32 = 4;
/// The time between two rounds.
const PAUSE: Duration = Duration::from_secs(2);

/// Group, topic and partition.
type Place = (String, String, i32);
type Commits = BTreeMap<Place, Committed>;

/// The selected groups and topics.
#[derive(Debug)]
pub(super) struct Wanted<'a> {
    pub(super) groups: &'a Patterns,
    /// The topic names of each side, mapped to those of the source.
    pub(super) topics: Both<BTreeMap<String, String>>,
    /// The topics of the source whose copies have other leader epochs.
    pub(super) without_epochs: BTreeSet<String>,
}

/// The results for all groups.
#[derive(Debug, Default)]
pub(super) struct Compared {
    pub(super) reports: Vec<GroupReport>,
    /// The offsets that differ because their group has read further at the target.
    pub(super) moved: Vec<GroupReport>,
    /// The items of groups that cannot be compared.
    pub(super) failures: Vec<Item>,
    pub(super) warnings: Vec<String>,
}

/// The responses of one round.
#[derive(Debug, Default)]
struct Round {
    commits: Both<Commits>,
    /// The offsets of the target that consumers have committed there.
    consumed: BTreeSet<Place>,
    without_epochs: BTreeSet<String>,
    failures: Vec<Item>,
    warnings: Vec<String>,
}

/// Compares the offsets that groups have committed for these topics.
pub(super) async fn compare(clusters: Both<&Cluster>, wanted: &Wanted<'_>) -> Compared {
    let clusters =
        &Both { source: client(clusters.source.config()), target: client(clusters.target.config()) };
    settled(|| async {
        let mut patience = Patience::default();
        loop {
            let round = ask(clusters, wanted).await;
            if round.failures.iter().all(|item| item.state != State::Unknown) || !patience.waits().await {
                return round;
            }
        }
    })
    .await
}

/// Repeats the requests until only offsets that are behind or missing differ, up to the maximum number of
/// rounds.
async fn settled<A: Future<Output = Round>>(ask: impl Fn() -> A) -> Compared {
    let mut asked = vec![ask().await];
    loop {
        let compared = reports(&asked);
        let is_open = compared
            .reports
            .iter()
            .any(|report| matches!(report.verdict, Verdict::Diverged | Verdict::Undecided));
        if !is_open || asked.len() >= usize::try_from(ROUNDS_MAX).unwrap_or(1) {
            return compared;
        }
        tokio::time::sleep(PAUSE).await;
        asked.push(ask().await);
    }
}

/// Creates the reports from the last responses. Offsets that changed in every round remain undecided.
fn reports(asked: &[Round]) -> Compared {
    let Some(now) = asked.last() else { return Compared::default() };
    let mut compared =
        Compared { failures: now.failures.clone(), warnings: now.warnings.clone(), ..Compared::default() };
    let places: BTreeSet<&Place> = now.commits.source.keys().chain(now.commits.target.keys()).collect();
    for place in places {
        let of = |round: &Round| Both {
            source: round.commits.source.get(place).cloned(),
            target: round.commits.target.get(place).cloned(),
        };
        let committed = of(now);
        let mut source = committed.source.clone();
        if let Some((source, target)) = source.as_mut().zip(committed.target.as_ref())
            && now.without_epochs.contains(&place.1)
            && source.offset == target.offset
        {
            source.leader_epoch = target.leader_epoch;
        }
        let (mut verdict, mut reason) = judge(source.as_ref(), committed.target.as_ref());
        let has_moved =
            now.consumed.contains(place) && matches!(verdict, Verdict::Diverged | Verdict::Missing);
        if verdict == Verdict::Diverged && !has_moved && asked.iter().any(|before| of(before) != committed) {
            verdict = Verdict::Undecided;
            reason.push_str("; this changed while it was compared");
        }
        let (group, topic, partition) = place.clone();
        let report =
            GroupReport { group, target_topic: topic.clone(), topic, partition, verdict, reason, committed };
        if has_moved { &mut compared.moved } else { &mut compared.reports }.push(report);
    }
    compared
}

fn judge(source: Option<&Committed>, target: Option<&Committed>) -> (Verdict, String) {
    match (source, target) {
        (Some(s), Some(t)) if s == t => (Verdict::Identical, String::new()),
        (Some(s), Some(t)) => {
            let verdict = if t.offset < s.offset { Verdict::Behind } else { Verdict::Diverged };
            // Metadata of clients may be long or confidential, so it is not shown.
            let metadata = if s.metadata == t.metadata { "" } else { "; their metadata differs" };
            (verdict, format!("source {}; target {}{metadata}", describe(s), describe(t)))
        }
        (Some(s), None) => (Verdict::Missing, format!("only the source has a commit: {}", describe(s))),
        (None, t) => {
            let what = t.map(describe).unwrap_or_default();
            (Verdict::Missing, format!("only the target has a commit: {what}"))
        }
    }
}

fn describe(committed: &Committed) -> String {
    format!("offset {}, leader epoch {}", committed.offset, committed.leader_epoch)
}

async fn ask(clusters: &Both<Cluster>, wanted: &Wanted<'_>) -> Round {
    let listing = Listing::of(&clusters.target).await;
    let first = AtSource::read(&clusters.source, &listing, wanted.groups, &BTreeSet::new()).await;
    let target = AtTarget::read(&clusters.target, &listing, &first.groups).await;
    let source =
        AtSource::again(&clusters.source, &Vec::from_iter(first.groups.keys().map(String::as_str))).await;
    let failures = first.gap.into_iter().chain(listing.gap("target", wanted.groups)).collect();
    let without_epochs = wanted.without_epochs.clone();
    let mut round = Round { failures, warnings: first.warnings, without_epochs, ..Round::default() };
    for (group, at_source) in &source {
        let Some(at_target) = target.groups.get(group) else { continue };
        let reads = |found: &GroupState, topics: &BTreeMap<_, _>| {
            found.offsets.keys().any(|one| topics.contains_key(&one.topic))
        };
        match (at_source, at_target) {
            (Ok(at_source), Ok(at_target)) => {
                let receipts = target.receipts.get(group).and_then(|found| found.as_ref().ok());
                round.add(group, Both { source: at_source, target: at_target }, receipts, wanted);
            }
            (Ok(found), Err(error))
                if !reads(found, &wanted.topics.source)
                    && !first.requested.contains(group)
                    && !error.is_temporary() => {}
            (Err(error), Ok(found))
                if !reads(found, &wanted.topics.target)
                    && !first.requested.contains(group)
                    && !error.is_temporary() => {}
            (Err(error), _) => round.failures.push(failed(group, "source", error)),
            (_, Err(error)) => round.failures.push(failed(group, "target", error)),
        }
    }
    round
}

impl Round {
    fn add(
        &mut self,
        group: &str,
        found: Both<&GroupState>,
        receipts: Option<&GroupState>,
        wanted: &Wanted<'_>,
    ) {
        let place = |topics: &BTreeMap<String, String>, of: &Partition| {
            Some((group.to_owned(), topics.get(&of.topic)?.clone(), of.index))
        };
        let committed = |one: &GroupOffset| Committed {
            offset: one.offset,
            leader_epoch: one.leader_epoch,
            metadata: one.metadata.clone(),
        };
        for (partition, one) in &found.source.offsets {
            self.commits
                .source
                .extend(place(&wanted.topics.source, partition).map(|place| (place, committed(one))));
        }
        let receipt = |copy: &Partition| receipts?.offsets.get(copy).map(Receipt::read);
        let is_foreign =
            |one: &GroupOffset| receipt(&one.partition).is_some_and(|receipt| !receipt.covers(one.offset));
        let is_used = found.target.had_members() || found.target.offsets.values().any(is_foreign);
        for (copy, one) in &found.target.offsets {
            let Some(place) = place(&wanted.topics.target, copy) else { continue };
            // If a mirror has committed the offset, a lower one at the source is a reset that the group would miss.
            let is_reset = self.commits.source.get(&place).is_some_and(|theirs| theirs.offset < one.offset)
                && receipt(copy).is_some_and(|receipt| receipt.covers(one.offset));
            if is_used && !is_reset {
                self.consumed.insert(place.clone());
            }
            self.commits.target.insert(place, committed(one));
        }
    }
}

impl Compared {
    /// Returns an item for each group, with the state of its worst offset.
    pub(super) fn items(&self) -> Vec<Item> {
        let mut items: BTreeMap<&str, Item> = BTreeMap::new();
        let moved = self.moved.iter().map(|report| (report, State::Moved));
        for (report, state) in self.reports.iter().map(|report| (report, report.verdict.state())).chain(moved)
        {
            if items.get(report.group.as_str()).is_none_or(|item| item.state < state) {
                let mut item = Item::new(Kind::Group, &report.group, state);
                item.reason = (state != State::Copied)
                    .then(|| format!("{}-{}: {}", report.topic, report.partition, report.reason));
                items.insert(&report.group, item);
            }
        }
        items.into_values().chain(self.failures.clone()).collect()
    }

    /// Returns the reports, with one for each group that cannot be compared.
    pub(super) fn all_reports(&self) -> Vec<GroupReport> {
        let failure = |item: &Item| {
            let remedy = item.remedy.iter().map(|remedy| format!("; remedy: {remedy}"));
            GroupReport {
                group: item.name.clone(),
                topic: "*".to_owned(),
                target_topic: "*".to_owned(),
                partition: -1,
                verdict: Verdict::Undecided,
                reason: item.reason.iter().cloned().chain(remedy).collect(),
                committed: Both::default(),
            }
        };
        let mut reports: Vec<GroupReport> =
            self.reports.iter().cloned().chain(self.failures.iter().map(failure)).collect();
        reports.sort_by(|one, other| one.group.cmp(&other.group));
        reports
    }
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "tests")]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn commit(offset: i64, leader_epoch: i32) -> Committed {
        Committed { offset, leader_epoch, metadata: "secret".to_owned() }
    }

    #[test]
    fn commits_are_equal_in_offset_epoch_and_metadata_or_named() {
        let one = commit(5, 1);
        let other = commit(5, 2);
        assert_eq!(judge(Some(&one), Some(&one)).0, Verdict::Identical);
        assert_eq!(judge(Some(&one), Some(&other)).0, Verdict::Diverged);
        assert_eq!(judge(Some(&one), Some(&commit(4, 1))).0, Verdict::Behind);
        assert_eq!(judge(Some(&one), None).0, Verdict::Missing);
        let (verdict, reason) = judge(None, Some(&other));
        assert_eq!(verdict, Verdict::Missing);
        assert!(reason.contains("only the target") && reason.contains("leader epoch 2"), "{reason}");
        let (verdict, reason) =
            judge(Some(&one), Some(&Committed { metadata: "public".to_owned(), ..one.clone() }));
        assert_eq!(verdict, Verdict::Diverged);
        assert!(reason.contains("metadata differs") && !reason.contains("secret"), "{reason}");
    }

    /// Returns the verdict for these responses, one per round. The last one is repeated.
    async fn verdict(rounds: &[(Committed, Committed)]) -> (Verdict, usize) {
        let round = Cell::new(0);
        let ask = || {
            let (source, target) = rounds[round.get().min(rounds.len() - 1)].clone();
            round.set(round.get() + 1);
            let commits = |committed| Commits::from([(("g".to_owned(), "t".to_owned(), 0), committed)]);
            std::future::ready(Round {
                commits: Both { source: commits(source), target: commits(target) },
                ..Round::default()
            })
        };
        (settled(ask).await.reports[0].verdict, round.get())
    }

    #[tokio::test(start_paused = true)]
    async fn commits_that_change_during_the_comparison_are_not_diverged() {
        let at = |source, target| (commit(source, 1), commit(target, 1));
        assert_eq!(verdict(&[at(9, 5)]).await, (Verdict::Behind, 1), "not carried yet");
        assert_eq!(verdict(&[at(5, 9)]).await, (Verdict::Diverged, 4));
        assert_eq!(verdict(&[at(5, 9), at(9, 9)]).await, (Verdict::Identical, 2));
        assert_eq!(verdict(&[at(5, 6), at(5, 7), at(5, 8), at(5, 9)]).await, (Verdict::Undecided, 4));
        let stale = (commit(5, 1), commit(5, 0));
        assert_eq!(verdict(&[stale, at(5, 5)]).await, (Verdict::Identical, 2), "carried meanwhile");
    }
}
