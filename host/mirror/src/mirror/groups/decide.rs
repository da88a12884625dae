//! Decides about the offsets of one group, without any request.
//!
//! - An offset is committed only once the copy has reached it. Until then, the newest commit that it has reached stands in.
//! - The offsets of a group that has members at the target are not changed.
//! - An offset is moved back or deleted only if the group has not been used at the target: it has never had members
//!   there, and [receipts](Receipt) cover all its offsets.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;
use verbatim_client::cluster::{ClusterError, GroupOffset, Partition};
use verbatim_protocol::names::RECEIPT_PREFIX;

use super::copies::{CommitLimit, Copies};
use super::history::History;
use crate::groups::{GroupState, Receipt, failed};
use crate::inventory::{ALL, Item, Kind, State};
use crate::mirror::state::GroupStatus;

pub(super) const HAS_MEMBERS: &str = "the group has members at the target";
const WAIT: &str = "Let the mirror run until the copy has reached the offset. If the offset is beyond the end of the source, reset it there.";
const STOP_MEMBERS: &str = "Stop the members at the target. If the group has moved, remove it from --groups.";
const DECIDE: &str = "If the group has moved, remove it from --groups. Otherwise, delete its offsets for this topic at the target with kafka-consumer-groups.sh --delete-offsets.";

/// The memory of a running mirror for one group.
#[derive(Debug, Default)]
pub(super) struct GroupSyncState {
    pub(super) history: History,
    /// The receipts that the target has not stored, by partition of the copy.
    pub(super) unstored: BTreeMap<Partition, Receipt>,
    /// The time at which all offsets were last committed.
    pub(super) renewed: Option<Instant>,
}

/// The responses about one group.
pub(super) struct Facts<'a> {
    pub(super) group: &'a str,
    /// False if only the target lists the group.
    pub(super) is_requested: bool,
    pub(super) source: &'a Result<GroupState, ClusterError>,
    pub(super) target: &'a Result<GroupState, ClusterError>,
    pub(super) receipts: &'a Result<GroupState, ClusterError>,
    pub(super) copies: &'a Copies,
}

/// The decision about a group.
#[derive(Debug, Default)]
pub(super) struct Decision {
    pub(super) group: String,
    pub(super) rows: Vec<Row>,
    /// The item of a request about this group that has failed.
    pub(super) failure: Option<Item>,
    /// The protocol of the group's members at the source.
    pub(super) protocol: String,
    pub(super) is_share_group: bool,
    /// The coordinator of the group at the target, and the number of its offsets there.
    pub(super) target: (i32, usize),
    /// The same for its receipts, unless they are not available.
    pub(super) receipts: Option<(i32, usize)>,
    /// The permanent error for which the target has no receipts.
    pub(super) receipts_refused: Option<ClusterError>,
    pub(super) renews: bool,
}

/// The decision about one offset.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) status: GroupStatus,
    /// The state once the action has succeeded.
    pub(super) state: State,
    pub(super) remedy: Option<&'static str>,
    pub(super) action: Option<Action>,
}

/// A change at the target. Partitions are those of the copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    /// Commits an offset, which may be the present one.
    Commit(GroupOffset),
    /// Only writes the receipt for the present offset.
    Adopt(Partition),
    Delete(Partition),
}

/// The facts about one offset.
struct OffsetFacts<'a> {
    copy: Partition,
    reach: CommitLimit,
    /// The current commit of the source, and the newest one that the copy has reached. Both name the copy.
    current: Option<GroupOffset>,
    reached: Option<GroupOffset>,
    found: Option<&'a GroupOffset>,
    receipt: Option<Receipt>,
}

/// The facts about the group that each offset depends on.
#[derive(Clone, Copy)]
struct GroupFacts {
    has_members: bool,
    is_used: bool,
    /// False if the source or the receipts cannot be read now.
    is_current: bool,
    has_receipts: bool,
    renews: bool,
}

type Verdict = (State, Option<String>, Option<&'static str>, Option<Action>);

impl Facts<'_> {
    /// Returns the decision, or `None` if the group is none of the source. `renewal` is the interval at which unchanged
    /// offsets are committed again.
    pub(super) fn decide(&self, memory: &mut GroupSyncState, renewal: Duration) -> Option<Decision> {
        let stored = self.receipts.iter().flat_map(|found| &found.offsets);
        let mut receipts: BTreeMap<Partition, Receipt> =
            stored.map(|(copy, one)| (copy.clone(), Receipt::read(one))).collect();
        receipts.extend(memory.unstored.clone());
        if !self.is_requested
            && receipts.is_empty()
            && !self.source.as_ref().is_ok_and(|found| !found.offsets.is_empty())
        {
            return None;
        }
        let source = self.source.as_ref().ok();
        let mut decision = Decision {
            group: self.group.to_owned(),
            failure: self.source.as_ref().err().map(|error| failed(self.group, "source", error)),
            protocol: source.map_or("", GroupState::protocol).to_owned(),
            is_share_group: source.is_some_and(GroupState::is_share_group)
                || self.target.as_ref().is_ok_and(GroupState::is_share_group),
            receipts: self.receipts.as_ref().ok().map(|found| (found.node, found.offsets.len())),
            receipts_refused: self.receipts.as_ref().err().filter(|error| !error.is_temporary()).cloned(),
            renews: memory.renewed.is_none_or(|at| at.elapsed() >= renewal),
            ..Decision::default()
        };
        match self.target {
            Ok(target) => self.decide_rows(&mut decision, target, &mut memory.history, &receipts),
            Err(error) => {
                let is_affected =
                    memory.history.partitions().any(|partition| self.copies.of(partition).is_some());
                let failure = (is_affected || !receipts.is_empty() || error.is_temporary())
                    .then(|| failed(self.group, "target", error));
                decision.failure = decision.failure.or(failure);
            }
        }
        let exists = source.is_none_or(|found| found.listed.is_some() || !found.offsets.is_empty());
        (exists || decision.failure.is_some() || !decision.rows.is_empty()).then_some(decision)
    }

    fn decide_rows(
        &self,
        decision: &mut Decision,
        target: &GroupState,
        history: &mut History,
        receipts: &BTreeMap<Partition, Receipt>,
    ) {
        decision.target = (target.node, target.offsets.len());
        let there = target.offsets.keys().filter_map(|copy| self.copies.source_of(copy));
        let partitions: BTreeSet<Partition> = history.partitions().cloned().chain(there).collect();
        let mut places = Vec::new();
        for partition in partitions {
            let (copy, reach) = self.copies.of(&partition).unzip();
            let end = match reach {
                Some(CommitLimit::To(end) | CommitLimit::Promoted(end)) => end,
                Some(CommitLimit::Unknown) => -1,
                Some(CommitLimit::Paused) | None => i64::MAX,
            };
            let named = |commit: GroupOffset| GroupOffset {
                partition: copy.clone().unwrap_or(commit.partition),
                ..commit
            };
            let reached = history.reached(&partition, end).map(named);
            let current = history.current(&partition).cloned().map(named);
            let source_offset = current.as_ref().map_or(-1, |current| current.offset);
            let place = copy.zip(reach).map(|(copy, reach)| OffsetFacts {
                found: target.offsets.get(&copy),
                receipt: receipts.get(&copy).copied(),
                copy,
                reach,
                current,
                reached,
            });
            places.push((partition, source_offset, place));
        }
        let is_hidden = self.receipts.as_ref().is_err_and(ClusterError::is_temporary);
        let standing = GroupFacts {
            has_members: target.has_members(),
            is_used: target.had_members()
                || places.iter().flat_map(|(.., place)| place).any(OffsetFacts::is_changed),
            is_current: self.source.is_ok() && !is_hidden,
            has_receipts: self.receipts.is_ok(),
            renews: decision.renews && !decision.is_share_group,
        };
        for (partition, source_offset, place) in places {
            let verdict = match &place {
                Some(place) => place.judge(standing),
                None => Some((State::Excluded, Some("the partition is not mirrored".to_owned()), None, None)),
            };
            let Some((state, reason, remedy, action)) = verdict else { continue };
            let status = GroupStatus {
                group: self.group.to_owned(),
                target_topic: place.as_ref().map_or(&partition.topic, |place| &place.copy.topic).clone(),
                topic: partition.topic,
                partition: partition.index,
                source_offset,
                offset: place.and_then(|place| place.found).map_or(-1, |found| found.offset),
                reason,
            };
            decision.rows.push(Row { status, state, remedy, action });
        }
    }
}

impl OffsetFacts<'_> {
    /// Returns true if someone else has committed the target's offset.
    fn is_changed(&self) -> bool {
        let is_foreign =
            self.found.zip(self.receipt).is_some_and(|(found, receipt)| !receipt.covers(found.offset));
        is_foreign && self.found != self.current.as_ref()
    }

    /// Returns true if a mirror has committed the target's offset.
    fn is_mirrors(&self) -> bool {
        self.found.zip(self.receipt).is_some_and(|(found, receipt)| receipt.covers(found.offset))
    }

    /// Returns the verdict, or `None` if the offset is none of the source.
    fn judge(&self, standing: GroupFacts) -> Option<Verdict> {
        let held = |state, reason: &str, remedy| Some((state, Some(reason.to_owned()), remedy, None));
        let found = self.found.map_or(-1, |found| found.offset);
        let Some(current) = &self.current else { return self.judge_deleted(standing) };
        let end = match self.reach {
            _ if self.found == Some(current) => {
                return Some((State::Copied, None, None, self.keep(current, standing)));
            }
            CommitLimit::Paused => {
                return held(State::Paused, "the partition is currently not being mirrored", None);
            }
            _ if found > current.offset && standing.is_used && standing.is_current && self.is_mirrors() => {
                let reason = format!(
                    "the source was reset, but the group has been used at the target and keeps {found}"
                );
                return held(State::Failed, &reason, Some(DECIDE));
            }
            _ if found >= current.offset
                && (standing.is_used
                    || matches!(self.reach, CommitLimit::Promoted(_)) && self.receipt.is_none()) =>
            {
                return held(
                    State::Moved,
                    &format!("the group has moved, and the target's offset is {found}"),
                    None,
                );
            }
            _ if standing.has_members => return held(State::Pending, HAS_MEMBERS, Some(STOP_MEMBERS)),
            CommitLimit::Unknown => {
                return held(State::Pending, "the partition is currently not being mirrored", None);
            }
            CommitLimit::To(end) | CommitLimit::Promoted(end) => end,
        };
        if found > current.offset && !standing.is_current {
            return held(State::Unknown, &format!("the target's offset is larger: {found}"), None);
        } else if found > current.offset && self.receipt.is_none() {
            let reason = format!(
                "the target's offset is larger: {found}; no receipt shows whether a mirror or a consumer has committed it"
            );
            return held(State::Failed, &reason, Some(DECIDE));
        } else if self.is_changed() && self.receipt.is_some_and(|receipt| receipt.offset == current.offset) {
            return held(State::Moved, &format!("the group was reset to {found} at the target"), None);
        }
        let commit = self
            .reached
            .clone()
            .filter(|reached| reached == current || reached.offset > found)
            .map(Action::Commit);
        if current.offset <= end {
            return Some((State::Copied, None, None, commit));
        }
        let remedy = (!matches!(self.reach, CommitLimit::Promoted(_))).then_some(WAIT);
        Some((State::Pending, Some(format!("the copy ends before it, at {end}")), remedy, commit))
    }

    /// Judges an offset that only the target has.
    fn judge_deleted(&self, standing: GroupFacts) -> Option<Verdict> {
        let held = |state, reason: &str, remedy| Some((state, Some(reason.to_owned()), remedy, None));
        match self.reach {
            CommitLimit::Paused => None,
            _ if self.receipt.is_none() && (standing.has_receipts || standing.is_used) => None,
            _ if standing.is_used => held(State::Moved, "only the target has an offset", None),
            CommitLimit::Promoted(_) => {
                held(State::Different, "a promoted topic keeps an offset that the source has deleted", None)
            }
            _ if !standing.is_current => held(State::Unknown, "only the target has an offset", None),
            _ if self.receipt.is_none() => held(
                State::Failed,
                "only the target has an offset, and no receipt shows who has committed it",
                Some(DECIDE),
            ),
            CommitLimit::To(_) => Some((State::Copied, None, None, Some(Action::Delete(self.copy.clone())))),
            _ => held(State::Pending, "the partition is currently not being mirrored", None),
        }
    }

    /// Returns the action for an offset that both sides have.
    fn keep(&self, current: &GroupOffset, standing: GroupFacts) -> Option<Action> {
        let is_recorded = self.receipt.is_some_and(|receipt| {
            receipt.offset == current.offset && receipt.before.is_none_or(|before| before == current.offset)
        });
        match self.reach {
            _ if standing.has_members || !standing.is_current => None,
            CommitLimit::To(_) | CommitLimit::Promoted(_) if standing.renews && !standing.is_used => {
                Some(Action::Commit(current.clone()))
            }
            CommitLimit::To(_) | CommitLimit::Promoted(_) if !is_recorded => {
                Some(Action::Adopt(self.copy.clone()))
            }
            _ => None,
        }
    }
}

impl Row {
    /// Returns the status, unless neither side has an offset any more.
    pub(super) fn status(self) -> Option<GroupStatus> {
        (self.status.source_offset >= 0 || self.status.offset >= 0).then_some(self.status)
    }

    /// Returns true if the action moves the offset back or deletes it.
    pub(super) fn is_backward(&self) -> bool {
        match &self.action {
            Some(Action::Commit(commit)) => commit.offset < self.status.offset,
            action => matches!(action, Some(Action::Delete(_))),
        }
    }

    /// Withdraws the action.
    pub(super) fn hold(&mut self, state: State, reason: impl Into<String>) {
        self.state = state;
        self.status.reason = Some(reason.into());
        self.action = None;
    }
}

impl Decision {
    /// Changes the states to those of a dry run.
    pub(super) fn predict(&mut self) {
        for row in self
            .rows
            .iter_mut()
            .filter(|row| row.state == State::Copied && row.status.offset != row.status.source_offset)
        {
            row.state = State::Planned;
        }
    }

    /// Returns the item with the worst state of all offsets.
    pub(super) fn item(&self) -> Item {
        let worst = self.rows.iter().max_by_key(|row| row.state).filter(|row| row.state != State::Excluded);
        let item = |state| Item::new(Kind::Group, &self.group, state);
        match (worst, &self.failure) {
            (worst, Some(failure)) if worst.is_none_or(|row| row.state <= failure.state) => failure.clone(),
            (Some(row), _) if row.state == State::Moved => item(row.state).because("it has been used at the target"),
            (Some(Row { status, state, remedy, .. }), _) => {
                let mut item = item(*state);
                item.reason = status.reason.as_ref().map(|reason| format!("{}-{}: {reason}", status.topic, status.partition));
                item.remedy = remedy.map(str::to_owned);
                item.offset_topic = item.reason.is_some().then(|| status.topic.clone());
                item
            }
            _ if !self.rows.is_empty() => item(State::Excluded).because("it only reads topics that are not mirrored"),
            _ if matches!(self.protocol.as_str(), "" | "consumer" | "share" | "streams") => {
                item(State::Excluded).because("it has committed no offsets")
            }
            _ => item(State::Excluded).because(format!(
                "its protocol is {}, which commits no offsets; its members build their state again at the target",
                self.protocol.chars().take(100).collect::<String>()
            )),
        }
    }
}

/// Returns an item if the target refuses receipts.
pub(super) fn without_receipts(decisions: &[Decision]) -> Option<Item> {
    let affected =
        decisions.iter().filter(|decision| decision.rows.iter().any(|row| row.state != State::Excluded));
    let error = affected.filter_map(|decision| decision.receipts_refused.as_ref()).next()?;
    let reason = format!(
        "a reset or deletion is only followed while this mirror runs, because the target refuses its receipts: {}",
        error.cause()
    );
    let remedy =
        format!("Grant this user Read and Delete on the groups with the prefix {RECEIPT_PREFIX} there.");
    Some(Item::new(Kind::Group, ALL, State::Different).because(reason).remedy(remedy))
}
