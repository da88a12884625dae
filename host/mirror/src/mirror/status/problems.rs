//! Reports the problems that keep partitions from being copied, once for all affected partitions.
//!
//! Each partition detects on its own that its broker does not answer or refuses it. Therefore partitions with
//! the same state and reason are collected, and reported once no more are added.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;
use verbatim_client::cluster::Partition;
use verbatim_protocol::names::NAMED_MAX;

use crate::mirror::state::{Event, PartitionStatus, Problem, Snapshot, State};

/// Maximum number of reasons that are reported for one outage, such as brokers that do not answer.
const REASONS_MAX: usize = 3;

/// The current problems.
#[derive(Debug, Default)]
pub(in crate::mirror) struct Problems(BTreeMap<Cause, Affected>);

/// The common properties of partitions with the same problem.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    state: State,
    reason: String,
    remedy: Option<String>,
}

/// The partitions that have a problem.
#[derive(Debug)]
struct Affected {
    since: Instant,
    partitions: BTreeSet<Partition>,
    /// The partitions that were not reported yet.
    unreported: BTreeSet<Partition>,
    /// True if partitions were added since the last check.
    grows: bool,
    /// Partitions that had the problem and are copied again.
    solved: BTreeSet<Partition>,
}

impl Affected {
    fn new(since: Instant) -> Self {
        Self {
            since,
            partitions: BTreeSet::new(),
            unreported: BTreeSet::new(),
            grows: false,
            solved: BTreeSet::new(),
        }
    }

    /// Removes the partitions that are copied again before the problem was reported.
    fn forget_short(&mut self, uncopied: &BTreeMap<Partition, PartitionStatus>) {
        let Self { partitions, unreported, .. } = self;
        unreported.retain(|partition| {
            let lasts = uncopied.contains_key(partition);
            if !lasts {
                partitions.remove(partition);
            }
            lasts
        });
    }
}

impl Problems {
    /// Returns the changes since the last check, given all partitions that are currently not copied.
    pub(in crate::mirror) fn look(
        &mut self,
        uncopied: &BTreeMap<Partition, PartitionStatus>,
        now: Instant,
    ) -> Vec<Event> {
        for found in self.0.values_mut() {
            found.grows = false;
            found.forget_short(uncopied);
        }
        for (partition, status) in uncopied.iter().filter(|(_, status)| status.state.is_problem()) {
            self.add(partition, status, now);
        }
        self.begun(now).into_iter().chain(self.ended(uncopied, now)).collect()
    }

    fn add(&mut self, partition: &Partition, status: &PartitionStatus, now: Instant) {
        let state = status.state;
        let is_same = |cause: &Cause| cause.state == state;
        // An outage remains the same problem if its reason changes, for example when the cluster removes the
        // broker from its metadata.
        let is_there =
            |(cause, found): (&Cause, &Affected)| is_same(cause) && found.partitions.contains(partition);
        if state.is_outage() && self.0.iter().any(is_there) {
            return;
        }
        let found = self.0.entry(Cause::of(status)).or_insert_with(|| Affected::new(now));
        let is_reported = !found.partitions.is_empty() && found.unreported.is_empty();
        found.solved.remove(partition);
        // A temporary problem is reported once, even if more partitions are affected later.
        if found.partitions.insert(partition.clone()) && (state.is_stopped() || !is_reported) {
            found.unreported.insert(partition.clone());
            found.grows = true;
        }
    }

    /// Returns new problems that have reached all affected partitions.
    fn begun(&mut self, now: Instant) -> Vec<Event> {
        let mut begun = Vec::new();
        for (cause, found) in self.0.iter_mut().filter(|(_, found)| !found.grows) {
            let partitions = std::mem::take(&mut found.unreported);
            if !partitions.is_empty() {
                begun.push(Group::new(cause.clone(), found.since, partitions));
            }
        }
        for Group { cause, partitions, .. } in &begun {
            // If a partition has had several problems, only the last one is reported as solved.
            for (_, found) in self.0.iter_mut().filter(|(one, _)| *one != cause && !one.state.is_stopped()) {
                found.partitions.retain(|partition| !partitions.contains(partition));
            }
        }
        together(begun, now).into_iter().map(Event::Problem).collect()
    }

    /// Returns problems that no partition has any more. A problem that was replaced by another one is not
    /// solved.
    fn ended(&mut self, uncopied: &BTreeMap<Partition, PartitionStatus>, now: Instant) -> Vec<Event> {
        let mut ended = Vec::new();
        for (cause, found) in &mut self.0 {
            let Affected { partitions, unreported, solved, .. } = found;
            partitions.retain(|partition| match uncopied.get(partition) {
                Some(status) => cause.state.is_stopped() || !status.state.is_stopped(),
                None => {
                    if !unreported.contains(partition) {
                        solved.insert(partition.clone());
                    }
                    false
                }
            });
            unreported.retain(|partition| partitions.contains(partition));
            if partitions.is_empty() && !solved.is_empty() {
                ended.push(Group::new(cause.clone(), found.since, std::mem::take(solved)));
            }
        }
        self.0.retain(|_, found| !found.partitions.is_empty());
        together(ended, now).into_iter().map(Event::Solved).collect()
    }
}

impl Snapshot {
    /// Returns the current problems, once per reason. `seconds` is not available here.
    pub fn problems(&self) -> Vec<Problem> {
        of(&self.partitions)
    }
}

/// Returns the problems of these partitions, once per reason.
fn of(partitions: &[PartitionStatus]) -> Vec<Problem> {
    let now = Instant::now();
    let mut causes: BTreeMap<Cause, BTreeSet<Partition>> = BTreeMap::new();
    for status in partitions.iter().filter(|status| status.state.is_problem()) {
        let partition = Partition { topic: status.topic.clone(), index: status.partition };
        causes.entry(Cause::of(status)).or_default().insert(partition);
    }
    together(causes.into_iter().map(|(cause, partitions)| Group::new(cause, now, partitions)).collect(), now)
}

impl Cause {
    fn of(status: &PartitionStatus) -> Self {
        let reason = status.reason.clone().unwrap_or_default();
        Self { state: status.state, reason, remedy: status.remedy.clone() }
    }
}

/// Combines outages of several brokers into one.
fn together(all: Vec<Group>, now: Instant) -> Vec<Problem> {
    let mut reported: Vec<Group> = Vec::new();
    for group in all {
        let state = group.cause.state;
        match reported.iter_mut().find(|one| state.is_outage() && one.cause.state == state) {
            Some(same) => same.extend(group),
            None => reported.push(group),
        }
    }
    reported.into_iter().map(|group| group.problem(now)).collect()
}

/// Partitions that are reported together.
#[derive(Debug)]
struct Group {
    cause: Cause,
    since: Instant,
    partitions: BTreeSet<Partition>,
    /// The number of reasons.
    reasons: usize,
}

impl Group {
    fn new(cause: Cause, since: Instant, partitions: BTreeSet<Partition>) -> Self {
        Self { cause, since, partitions, reasons: 1 }
    }

    fn extend(&mut self, other: Self) {
        if self.reasons < REASONS_MAX {
            self.cause.reason = format!("{}; {}", self.cause.reason, other.cause.reason);
        }
        self.reasons = self.reasons.saturating_add(1);
        self.since = self.since.min(other.since);
        self.partitions.extend(other.partitions);
    }

    fn problem(self, now: Instant) -> Problem {
        let Cause { state, reason, remedy } = self.cause;
        let more = match self.reasons.saturating_sub(REASONS_MAX) {
            0 => String::new(),
            more => format!("; and {more} more"),
        };
        Problem {
            state,
            reason: reason + &more,
            remedy,
            partitions: self.partitions.len(),
            first: self.partitions.iter().take(NAMED_MAX).map(Partition::to_string).collect(),
            seconds: now.saturating_duration_since(self.since).as_secs(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::handle::unknown;
    use super::*;

    type Uncopied = BTreeMap<Partition, PartitionStatus>;

    fn partitions(indexes: std::ops::Range<i32>, state: State, reason: &str) -> Uncopied {
        let partition = |index| Partition { topic: "t".to_owned(), index };
        let status = |index| PartitionStatus {
            state,
            reason: Some(reason.to_owned()),
            ..unknown(&partition(index), "orders")
        };
        indexes.map(|index| (partition(index), status(index))).collect()
    }

    /// Returns the reports of each check: begun or solved, the state, the number of partitions, and the
    /// reason.
    fn reported(looks: &[Uncopied]) -> Vec<Vec<(bool, State, usize, String)>> {
        let mut problems = Problems::default();
        let now = Instant::now();
        let event = |event| match event {
            Event::Problem(problem) => (true, problem.state, problem.partitions, problem.reason),
            Event::Solved(problem) => (false, problem.state, problem.partitions, problem.reason),
            other => unreachable!("{other:?}"),
        };
        looks.iter().map(|look| problems.look(look, now).into_iter().map(event).collect()).collect()
    }

    #[test]
    fn an_outage_and_its_end_are_reported_once() {
        let all = |reason: &str| partitions(0..50, State::SourceUnreachable, reason);
        let aligning = partitions(0..50, State::Aligning, "");
        let looks = [
            partitions(0..20, State::SourceUnreachable, "a:1 is silent"),
            all("a:1 is silent"),
            all("a:1 is silent"),
            all("there is no leader"),
            aligning,
            partitions(49..50, State::Aligning, ""),
            Uncopied::new(),
            Uncopied::new(),
        ];
        let reason = || "a:1 is silent".to_owned();
        let begun = vec![(true, State::SourceUnreachable, 50, reason())];
        let solved = vec![(false, State::SourceUnreachable, 50, reason())];
        let none = Vec::new;
        assert_eq!(reported(&looks), [none(), none(), begun, none(), none(), none(), solved, none()]);
    }

    #[test]
    fn brokers_that_go_together_are_one_outage() {
        let both = || {
            let mut both = partitions(0..3, State::SourceUnreachable, "a:1 is silent");
            both.extend(partitions(3..5, State::SourceUnreachable, "b:1 is silent"));
            both
        };
        let looks = reported(&[both(), both()]);
        let together = (true, State::SourceUnreachable, 5, "a:1 is silent; b:1 is silent".to_owned());
        assert_eq!(looks, [vec![], vec![together]]);
    }

    #[test]
    fn short_problems_are_not_reported_and_stops_are_reported_for_each_partition() {
        let waiting = |partitions_of| partitions(partitions_of, State::Waiting, "no leader");
        assert_eq!(reported(&[waiting(0..9), Uncopied::new(), Uncopied::new()]), [vec![], vec![], vec![]]);
        let failed = |partitions_of| partitions(partitions_of, State::Failed, "full");
        let looks = reported(&[failed(0..2), failed(0..2), failed(0..3), failed(0..3)]);
        let one = |count| vec![(true, State::Failed, count, "full".to_owned())];
        assert_eq!(looks, [vec![], one(2), vec![], one(1)]);
        // A problem that is replaced by another one is not reported as solved.
        let looks = reported(&[waiting(0..2), waiting(0..2), failed(0..2), failed(0..2), failed(0..2)]);
        let waits = vec![(true, State::Waiting, 2, "no leader".to_owned())];
        assert_eq!(looks, [vec![], waits, vec![], one(2), vec![]]);
    }
}
