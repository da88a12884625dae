//! Decides what keeps groups and transactions from ending at the source and continuing at the target. Makes no request.
//!
//! The plan, the copy and the last look before the promotion all apply these rules. A lasting obstacle is a problem of the plan
//! and withdraws the offer to cut over. Any other one is named in both, and the fence waits for it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use verbatim_client::cluster::Partition;
use verbatim_protocol::names::{RECEIPT_PREFIX, all_of};

use super::groups::{Group, Groups, offsets};
use crate::offsets::Ends;

/// The reason why the next step is not possible.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Obstacle {
    pub(super) text: String,
    /// True if it lasts until an operator acts.
    pub(super) is_lasting: bool,
}

impl<T: Into<String>> From<T> for Obstacle {
    fn from(text: T) -> Self {
        Self { text: text.into(), is_lasting: false }
    }
}

pub(super) fn lasting(text: String) -> Obstacle {
    Obstacle { text, is_lasting: true }
}

/// Returns one obstacle that names all of these.
pub(super) fn joined<'a>(all: impl IntoIterator<Item = &'a Obstacle>) -> Option<Obstacle> {
    all.into_iter().cloned().reduce(|one, other| Obstacle {
        text: format!("{}; also, {}", one.text, other.text),
        is_lasting: one.is_lasting || other.is_lasting,
    })
}

/// What earlier looks have shown about the groups at the target.
#[derive(Debug, Clone, Default)]
pub(super) struct GroupHistory {
    /// The partitions for which each group has had a right offset, and those for which its members had none at the last look.
    carried: BTreeMap<String, BTreeSet<Partition>>,
    awaited: BTreeMap<String, BTreeSet<Partition>>,
    /// The groups whose members have begun to read a copy without its offsets.
    pub(super) early: BTreeSet<String>,
}

/// The facts about the topics that have yet to move.
#[derive(Debug, Default)]
pub(super) struct Positions {
    /// The addresses of source and target.
    pub(super) from: String,
    pub(super) to: String,
    /// The selected groups. Those of the target include their receipts.
    pub(super) source: Groups,
    pub(super) target: Groups,
    pub(super) memory: GroupHistory,
    /// The source's ends, and its starts for the `continued` partitions.
    pub(super) ends: Ends,
    pub(super) starts: BTreeMap<Partition, i64>,
    /// The partitions that the target had before: from their present start to their former end.
    pub(super) continued: BTreeMap<Partition, Range<i64>>,
    /// The first offsets of transactions that seem abandoned.
    pub(super) hanging: BTreeMap<Partition, i64>,
    /// True to refuse members at the target that have nothing else to read there.
    pub(super) refuses_early_members: bool,
}

/// The reason why an offset cannot move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    /// Members wait for the topic at the target, and would read it before it has their offsets.
    Early,
    /// Kafka refuses commits for a group that has members.
    Members,
    /// Members have chosen their own offset at the target.
    Skipped,
    /// The target has a larger offset from the time before its topic became a copy.
    Outdated,
    BeyondEnd,
    BeforeStart,
}

/// The offsets of one group for one partition.
#[derive(Debug, Clone, Copy)]
struct Position<'a> {
    group: &'a str,
    partition: &'a Partition,
    offset: i64,
    /// The target's offset, or -1.
    found: i64,
    receipt: Option<i64>,
}

impl Positions {
    /// Returns all obstacles. Groups with the same fault share one.
    pub(super) fn obstacles(&self) -> Vec<Obstacle> {
        let mut found = BTreeMap::<_, (Position<'_>, Vec<&str>)>::new();
        let unknown = Group::default();
        for (id, group) in &self.source {
            for position in self.of(id, group) {
                for fault in self.faults(position, self.target.get(id).unwrap_or(&unknown)) {
                    // Members at the source still move their offsets.
                    let is_lasting = match fault {
                        Fault::Members => false,
                        Fault::Early | Fault::Skipped => true,
                        Fault::Outdated | Fault::BeyondEnd | Fault::BeforeStart => !group.has_members,
                    };
                    let (_, groups) = found.entry((fault, is_lasting)).or_insert((position, Vec::new()));
                    groups.extend((groups.last() != Some(&position.group)).then_some(position.group));
                }
            }
        }
        let obstacles = found.into_iter().map(|((fault, is_lasting), (first, groups))| {
            let others = groups.get(1..).filter(|others| !others.is_empty());
            let others = others.map(|others| format!("; the same holds for {}", others.join(", ")));
            Obstacle { text: self.explain(fault, first) + &others.unwrap_or_default(), is_lasting }
        });
        obstacles.chain(self.transactions()).collect()
    }

    /// Remembers which offsets have reached the target. For a user who may not write receipts, this is the only
    /// evidence later.
    pub(super) fn remember(&mut self) {
        let mut memory = std::mem::take(&mut self.memory);
        for (id, group) in &self.source {
            let has_members = self.target.get(id).is_some_and(|there| there.has_members);
            let awaited = memory.awaited.remove(id).unwrap_or_default();
            for Position { partition, offset, found, receipt, .. } in self.of(id, group) {
                // A continued topic has the group's own offsets.
                let is_trusted = !has_members || self.continued.contains_key(partition);
                if receipt.is_some() || found == offset || is_trusted && (0..offset).contains(&found) {
                    memory.carried.entry(id.clone()).or_default().insert(partition.clone());
                }
                if has_members && found < 0 {
                    memory.awaited.entry(id.clone()).or_default().insert(partition.clone());
                } else if has_members && receipt.is_none() && awaited.contains(partition) {
                    memory.early.insert(id.clone());
                }
            }
        }
        self.memory = memory;
    }

    /// Returns the groups that are ahead at the target, although nothing shows that they have got an offset there.
    pub(super) fn unexplained(&self) -> Vec<String> {
        let is_ahead = |one: &Position<'_>| one.found > one.offset && !self.is_carried(*one);
        let groups = self.source.iter().filter(|(id, group)| self.of(id, group).iter().any(is_ahead));
        groups.map(|(id, _)| id.clone()).collect()
    }

    fn is_carried(&self, Position { group, partition, receipt, .. }: Position<'_>) -> bool {
        receipt.is_some() || self.memory.carried.get(group).is_some_and(|carried| carried.contains(partition))
    }

    fn of<'a>(&self, id: &'a str, group: &'a Group) -> Vec<Position<'a>> {
        let found = offsets(&self.target, id);
        let receipts = offsets(&self.target, &format!("{RECEIPT_PREFIX}{id}"));
        let moving =
            group.offsets.iter().filter(|one| one.offset >= 0 && self.ends.contains_key(&one.partition));
        let positions = moving.map(|one| Position {
            group: id,
            partition: &one.partition,
            offset: one.offset,
            found: found.get(&one.partition).copied().unwrap_or(-1),
            receipt: receipts.get(&one.partition).copied(),
        });
        positions.collect()
    }

    fn faults(&self, position: Position<'_>, there: &Group) -> impl Iterator<Item = Fault> + use<> {
        let Position { partition, offset, found, receipt, .. } = position;
        let continued = self.continued.get(partition);
        let start = self.starts.get(partition).copied().unwrap_or(0);
        let is_early = self.refuses_early_members && there.offsets.is_empty();
        // The mirror takes its own commits back, and reports the others of a group that was never used.
        let is_foreign = match receipt {
            Some(receipt) => receipt != found && (there.is_used || receipt != offset),
            None => there.is_used,
        };
        let is_former = !there.has_members && continued.is_some_and(|log| found <= log.end);
        let rules = [
            (if is_early { Fault::Early } else { Fault::Members }, found < offset && there.has_members),
            (Fault::Skipped, found > offset && is_foreign && !is_former && !self.is_carried(position)),
            (Fault::Outdated, found > offset && is_foreign && is_former),
            (
                Fault::BeyondEnd,
                found < offset && self.ends.get(partition).is_some_and(|end| end.written < offset),
            ),
            (Fault::BeforeStart, continued.is_some_and(|log| offset.max(found).max(start) < log.start)),
        ];
        rules.into_iter().filter_map(|(fault, applies)| applies.then_some(fault))
    }

    fn explain(
        &self,
        fault: Fault,
        Position { group, partition, offset, found, .. }: Position<'_>,
    ) -> String {
        let Self { from, to, .. } = self;
        let topic = &partition.topic;
        let is_at = format!("group {group} is at offset {offset} of {partition}");
        let delete =
            format!("delete its offsets for {topic} there with kafka-consumer-groups.sh --delete-offsets");
        match fault {
            Fault::Early => format!(
                "group {group} has members at {to} already, which would read {topic} without its offsets, and skip records \
                 or see fillers; stop them until the cut-over is complete, or add --allow-split-groups if they only read other topics"
            ),
            Fault::Members => format!(
                "group {group} has members at {to}, so it cannot get its offsets for {topic}; stop them for the cut-over, \
                 and at once if they subscribe to this topic"
            ),
            Fault::Skipped => format!(
                "{is_at}, but has committed {found} at {to} without a receipt for a copied offset, and may have skipped the records in between; \
                 if it has moved on purpose, leave it out of --groups; otherwise, stop its members and {delete}"
            ),
            Fault::Outdated => {
                format!("{is_at}, but at {found} in {to}; {delete}, or leave it out of --groups")
            }
            Fault::BeyondEnd => format!(
                "{is_at}, which is beyond the end; correct it at {from} with kafka-consumer-groups.sh --reset-offsets, or \
                 leave it out of --groups"
            ),
            Fault::BeforeStart => format!(
                "{is_at}, which begins at {} in {to}; let the group read on first, or leave it out of --groups",
                self.continued.get(partition).map_or(0, |log| log.start)
            ),
        }
    }

    fn transactions(&self) -> Option<Obstacle> {
        let open = self
            .hanging
            .iter()
            .filter(|(of, first)| self.ends.get(of).is_some_and(|end| end.stable <= **first));
        let open = Vec::from_iter(open.map(|(partition, first)| format!("{partition} at offset {first}")));
        let remedy = "if its producer is gone, end it with kafka-transactions.sh abort";
        (!open.is_empty()).then(|| {
            format!("a transaction has been open for more than 15 minutes in {}, judging by its timestamps; {remedy}", all_of(&open))
                .into()
        })
    }
}
