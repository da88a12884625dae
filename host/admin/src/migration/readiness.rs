//! Decides from the last observations whether the cut-over can begin, and whether the copies can be promoted. Makes no request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use verbatim_client::cluster::Partition;
use verbatim_mirror::direct::Overtaken;
use verbatim_mirror::inventory::{Inventory, Note, State};
use verbatim_mirror::mirror::state::{self, Snapshot};

use super::backlog::Lag;
use super::clusters::named;
use super::groups::{Group, Groups};
use super::obstacles::{Obstacle, joined, lasting};
use super::seen::Observations;
use super::strictness;
use super::target::TargetStatus;
use super::verification::{Verified, place};
use super::write_intervals::QuietPolicy;
use crate::offsets::{Ends, by_topic};

const CHANGED: &str = "the source has changed";
/// The time after its last write for which a producer is named as the reason of a wait.
const RECENT: Duration = Duration::from_secs(4);

/// The last observations.
pub(super) struct Facts<'a> {
    pub(super) now: Instant,
    pub(super) is_confirmed: bool,
    pub(super) is_stopped: bool,
    pub(super) is_strict: bool,
    /// The state of the mirror, or its last one before it was stopped.
    pub(super) snapshot: &'a Snapshot,
    pub(super) inventory: &'a Inventory,
    pub(super) topics: &'a Observations<Ends>,
    pub(super) groups: &'a Observations<Groups>,
    pub(super) verified: &'a Verified,
    pub(super) target: &'a TargetStatus,
    pub(super) lag: &'a Lag,
    pub(super) foreseen: &'a KnownObstacles,
    pub(super) others: OtherCommands,
    pub(super) quiet: QuietPolicy,
    pub(super) hold: Hold,
}

/// The state of the gateways in a live migration.
#[derive(Debug, Clone, Default)]
pub(super) struct Hold {
    /// The time from the first delayed request to the limit.
    pub(super) time: Option<std::ops::Range<Instant>>,
    pub(super) limit: Duration,
    pub(super) waits_for: Option<String>,
}

/// The [obstacles](super::obstacles) at the last look, or its failure.
pub(super) type KnownObstacles = Option<Result<Vec<Obstacle>, String>>;

/// What other commands have done with the direct copies.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OtherCommands {
    pub(super) overtaken: Option<Overtaken>,
    pub(super) has_sealed: bool,
}

/// The configs that copies follow, by topic and name.
pub(super) type Configs = BTreeMap<String, BTreeMap<String, String>>;

/// Everything that the selection matches at the source, including topics and groups that are new.
#[derive(Debug, Default)]
pub(super) struct LastLook {
    pub(super) ends: Ends,
    pub(super) groups: Groups,
    pub(super) configs: Configs,
    pub(super) lacks_fence: bool,
    /// A config, an ACL or a committed offset that is not right at the target.
    pub(super) difference: Option<Obstacle>,
}

impl LastLook {
    pub(super) fn topics(&self) -> Vec<&str> {
        Vec::from_iter(self.ends.keys().map(|partition| partition.topic.as_str()).collect::<BTreeSet<_>>())
    }
}

fn unless<T: Into<Obstacle>>(obstacle: Option<T>) -> Result<(), Obstacle> {
    obstacle.map_or(Ok(()), |obstacle| Err(obstacle.into()))
}

fn unstable(ends: &Ends) -> Option<String> {
    let (partition, end) = ends.iter().find(|(_, end)| end.stable < end.written)?;
    Some(format!(
        "{partition} has an open transaction or records that are not replicated, from offset {} on",
        end.stable
    ))
}

fn bypassed(topic: &str) -> Obstacle {
    lasting(format!(
        "a producer has written to {topic} without a gateway; give it a gateway's address, or stop it"
    ))
}

/// Checks that a source has the same partitions and records as earlier in a hold.
pub(super) fn is_unchanged(earlier: &Ends, now: &Ends) -> Result<(), Obstacle> {
    let grown =
        now.iter().find(|(of, end)| earlier.get(of).is_some_and(|earlier| earlier.written < end.written));
    unless(grown.map(|(of, _)| bypassed(&of.topic)))?;
    unless((by_topic(earlier) != by_topic(now)).then_some(CHANGED))
}

impl Facts<'_> {
    pub(super) fn has_passed(&self, time: Duration, since: Option<Instant>) -> bool {
        since.is_some_and(|since| self.now.saturating_duration_since(since) > time)
    }

    /// Returns the decision of another command. Only the mirror shows that of exact copies.
    pub(super) fn overtaken(&self) -> Option<Overtaken> {
        let all = &self.snapshot.partitions;
        let are_promoted = !all.is_empty() && all.iter().all(|one| one.is_promoted());
        self.others.overtaken.or(are_promoted.then_some(Overtaken::Promoted))
    }

    /// Checks that nothing has failed.
    pub(super) fn are_healthy(&self) -> Result<(), Obstacle> {
        self.are_sound()?;
        unless(self.topics.failure.clone().or(self.groups.failure.clone()))
    }

    /// Checks that no copy has failed.
    fn are_sound(&self) -> Result<(), Obstacle> {
        let mut problems = self.snapshot.problems();
        problems.sort_by_key(|problem| !problem.state.is_stopped());
        unless(
            problems.first().map(|problem| Obstacle {
                text: problem.to_string(),
                is_lasting: problem.state.is_stopped(),
            }),
        )?;
        let failed = self
            .inventory
            .missing()
            .filter(|item| item.state.needs_operator() || item.state == State::Unmatched);
        unless(Note::worst(failed).map(lasting))?;
        if self.is_strict {
            unless(self.inventory.dangers().first().map(|danger| lasting(strictness::refusal(danger))))?;
        }
        let differs = self.verified.failures.iter().find(|(_, (differs, _))| *differs);
        unless(differs.map(|(partition, (_, reason))| {
            lasting(format!("{partition} differs from its source: {reason}; --abort undoes the migration, and --replace {} renews a direct copy", partition.topic))
        }))
    }

    /// Checks that only the last records remain.
    pub(super) fn are_ready(&self) -> Result<(), Obstacle> {
        self.are_healthy()?;
        unless(self.are_unhindered().err().filter(|obstacle| obstacle.is_lasting))?;
        unless(self.snapshot.partitions.is_empty().then_some("the copies are being created"))?;
        unless(self.lag.obstacle.clone())?;
        unless(Note::worst(self.inventory.missing().filter(|item| item.state == State::Unknown)))?;
        self.are_comparable()?;
        unless((!self.verified.is_current).then_some("the copies are being verified"))?;
        self.foreseen()?;
        self.are_replicated()
    }

    pub(super) fn foreseen(&self) -> Result<&[Obstacle], Obstacle> {
        Ok(self.foreseen.as_ref().ok_or("the groups are being checked")?.as_deref()?)
    }

    /// Checks that nothing is known which would hold up a cut-over after the applications have stopped.
    pub(super) fn are_unhindered(&self) -> Result<(), Obstacle> {
        unless(joined(self.foreseen()?))
    }

    fn are_comparable(&self) -> Result<(), Obstacle> {
        unless(
            self.verified
                .failures
                .iter()
                .next()
                .map(|(partition, (_, reason))| format!("{partition} cannot be verified: {reason}")),
        )
    }

    fn are_replicated(&self) -> Result<(), Obstacle> {
        unless(self.target.obstacle.clone())?;
        let is_unchecked =
            self.snapshot.partitions.iter().any(|one| !self.target.topics.contains(&one.topic));
        unless(is_unchecked.then_some("the replicas are being checked"))
    }

    /// Returns the topics that are still written to.
    fn written(&self, now: Instant) -> Vec<String> {
        self.topics.active(self.quiet, now).cloned().collect()
    }

    /// Returns the recently written topics for the status. Uses `RECENT` if the quiet period is zero, as in a live
    /// migration.
    pub(super) fn lately_written(&self) -> Vec<String> {
        let chosen = self.quiet.chosen.map(|time| if time.is_zero() { RECENT } else { time });
        self.topics.active(QuietPolicy { chosen, ..self.quiet }, self.now).cloned().collect()
    }

    /// Returns true if members can commit. During a hold, the handover checks that all of them use a gateway.
    const fn is_active(&self, group: &Group) -> bool {
        group.has_members && self.hold.time.is_none()
    }

    /// Returns the groups that have members or still commit.
    pub(super) fn active_groups(&self, now: Instant) -> Vec<String> {
        let with_members =
            self.groups.last.iter().filter(|(_, group)| self.is_active(group)).map(|(id, _)| id);
        let mut all: Vec<String> = with_members.chain(self.groups.active(self.quiet, now)).cloned().collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// Checks that the source will be quiet within this time if nothing changes, and that the copies have all its records.
    pub(super) fn are_quiet(&self, within: Duration) -> Result<(), Obstacle> {
        self.are_healthy()?;
        self.groups.are_current(self.now)?;
        // The quiet period counts only up to the last observation.
        let at = self.topics.are_current(self.now)? + within;
        let written = self.written(at);
        let groups = self.active_groups(at);
        let is_recent =
            |topic: &String| self.topics.intervals.get(topic).is_some_and(|one| at < one.since + RECENT);
        let writes = if written.iter().any(is_recent) {
            "producers still write to"
        } else {
            "not enough time has passed since the last write to"
        };
        let active = [
            (!written.is_empty()).then(|| format!("{writes} {}", named(&written))),
            (!groups.is_empty()).then(|| format!("consumers are still active in {}", named(&groups))),
        ];
        unless(active.into_iter().flatten().reduce(|one, other| format!("{one}, and {other}")))?;
        let is_new = self.topics.intervals.values().any(|one| one.quiet_at(self.quiet) > at);
        unless(is_new.then_some("the source has not been quiet for long enough"))?;
        let is_back = self.topics.recovered_at(self.quiet).is_none_or(|recovered| recovered <= at);
        unless(
            (!is_back).then_some("the source was not observed for a while, so its silence is timed anew"),
        )?;
        unless(unstable(&self.topics.last))?;
        self.are_copied(&self.topics.last)
    }

    fn are_copied(&self, ends: &Ends) -> Result<(), Obstacle> {
        let caught_up = self.snapshot.partitions.iter().filter(|one| one.state == state::State::CaughtUp);
        let copied: BTreeMap<Partition, i64> = caught_up.map(|one| (place(one), one.end)).collect();
        let behind = ends.iter().find(|(partition, end)| copied.get(partition) != Some(&end.written));
        unless(behind.map(|(partition, _)| {
            self.lag.obstacle.clone().unwrap_or_else(|| format!("{partition} is still being copied"))
        }))?;
        let gone = self.snapshot.partitions.iter().map(place).find(|partition| !ends.contains_key(partition));
        unless(gone.map(|partition| format!("the source does not report {partition}")))
    }

    /// Returns true if a copy has not reached its last stable offset. A partition that the mirror does not know yet counts as reached.
    pub(super) fn are_behind(&self, ends: &Ends) -> bool {
        self.snapshot
            .partitions
            .iter()
            .any(|one| ends.get(&place(one)).is_some_and(|end| one.end < end.stable))
    }

    /// Checks that no copy has more records than the source had when the gateways stopped.
    pub(super) fn are_not_ahead(&self, held: &Ends) -> Result<(), Obstacle> {
        let ahead = self
            .snapshot
            .partitions
            .iter()
            .find(|one| held.get(&place(one)).is_some_and(|end| one.end > end.written));
        unless(ahead.map(|one| bypassed(&one.topic)))
    }

    /// Checks that the mirror has copied the partitions, configs and ACLs of this look.
    pub(super) fn have_same_topics(&self, look: &LastLook) -> Result<(), Obstacle> {
        let known = BTreeSet::from_iter(self.snapshot.partitions.iter().map(place));
        unless(known.iter().ne(look.ends.keys()).then_some("topics have changed at the source"))?;
        unless(look.difference.clone())
    }

    pub(super) fn have_records(&self, ends: &Ends) -> Result<(), Obstacle> {
        self.are_sound()?;
        let with_remedy =
            |why| format!("{why}; kafka-transactions.sh finds and aborts a transaction that hangs").into();
        self.are_copied(ends).map_err(|behind| unstable(ends).map_or(behind, with_remedy))
    }

    pub(super) fn have_ends(&self, ends: &Ends) -> Result<(), Obstacle> {
        unless((self.topics.last != *ends).then_some(CHANGED))
    }

    /// Returns true if the quiet period has passed, and the comparison up to these ends has a result.
    pub(super) fn are_settled(&self, ends: &Ends) -> bool {
        self.are_quiet(Duration::ZERO).is_ok()
            && (self.are_verified(ends) || !self.verified.failures.is_empty())
    }

    /// Returns true if all records up to these ends were compared.
    fn are_verified(&self, ends: &Ends) -> bool {
        ends.iter().all(|(partition, end)| self.verified.ends.get(partition) == Some(&end.written))
    }

    /// Checks that the target has everything of a source that still has these ends.
    pub(super) fn are_complete(&self, ends: &Ends, look: &LastLook) -> Result<(), Obstacle> {
        unless((look.ends != *ends).then_some(CHANGED))?;
        self.have_ends(ends)?;
        self.are_quiet(Duration::ZERO)?;
        self.are_comparable()?;
        unless((!self.are_verified(ends)).then_some("the last records are being verified"))?;
        self.are_replicated()?;
        self.have_offsets(look)?;
        unless(look.difference.clone())
    }

    /// Checks that the target has the committed offsets of this look, and that the mirror misses nothing else.
    pub(super) fn have_offsets(&self, look: &LastLook) -> Result<(), Obstacle> {
        unless(Note::worst(self.inventory.missing()))?;
        let copied = self
            .snapshot
            .groups
            .iter()
            .map(|one| ((&one.group, &one.topic, one.partition), one.source_offset));
        let copied: BTreeMap<_, _> = copied.collect();
        let is_changed = |(id, group): &(&String, &Group)| {
            self.is_active(group)
                || group.offsets.iter().any(|one| {
                    copied.get(&(*id, &one.partition.topic, one.partition.index)) != Some(&one.offset)
                })
        };
        unless(
            look.groups.iter().find(is_changed).map(|(id, _)| format!("consumers are still active in {id}")),
        )
    }
}
