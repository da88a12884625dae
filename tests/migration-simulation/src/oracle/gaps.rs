//! Judges the fillers and markers with which copies use up offsets.

use std::collections::BTreeSet;

use super::{Violation, difference};
use crate::kafka::{Partition, Side};
use crate::scenario::Weather;
use crate::world::World;

impl World {
    /// Checks that a copy has no avoidable trace of them at its promotion.
    pub(super) fn judge_gaps(&mut self, side: Side, name: &str) {
        let logs = self.clusters[side].topics.get(name).into_iter().flat_map(|topic| &topic.logs);
        for (index, log) in logs.enumerate() {
            let start = log.stored_start.unwrap_or(log.start);
            if let Some(filler) = log.records().find(|one| one.is_filler() && one.offset >= start) {
                self.journal
                    .report(Violation::Filler, format!("{name}-{index} has a filler at {}", filler.offset));
            }
            let Some(marker) = log.batches.iter().find(|batch| batch.header.attributes.is_control()) else {
                continue;
            };
            // One record replaces the fillers, and the next begins a segment.
            let source = &self.clusters[side.other()].topics[name].logs[index];
            let present =
                source.batches.iter().filter(|batch| batch.written == 0).flat_map(|batch| &batch.records);
            let offset = marker.header.base_offset;
            if !self.scenario.has_transactions
                && self.clusters[side].restrictions.is_empty()
                && present.filter(|one| one.offset > offset).count() >= 2
            {
                self.journal.report(Violation::Marker, format!("{name}-{index} has a marker at {offset}"));
            }
        }
    }

    /// Checks that a marker does not take the offset of a record, unless its command was paused or the copy is not its own.
    pub(super) fn judge_marker(
        &mut self,
        side: Side,
        partition: &Partition,
        offset: i64,
        process: Option<usize>,
    ) {
        let is_timely = process.is_some_and(|id| self.processes[id].sent_late.is_empty());
        let is_chained = self.scenario.has_chains && self.ledgers.contains_key(&partition.topic);
        if !is_chained || !is_timely || self.scenario.weather == Weather::Intrusion {
            return;
        }
        let source = self.clusters[side.other()].log(&partition.topic, partition.index);
        if source.is_ok_and(|source| source.records().any(|record| record.offset == offset)) {
            self.journal
                .report(Violation::Overrun, format!("a marker takes the offset {offset} of {partition}"));
        }
    }

    /// Counts the markers that a coordinator has repeated. Only the last one of a gap may spoil its copy.
    pub(crate) fn judge_repeated(&mut self, side: Side, repeated: &[Partition]) {
        for partition in
            BTreeSet::from_iter(repeated.iter().filter(|one| self.ledgers.contains_key(&one.topic)))
        {
            let index = usize::try_from(partition.index).unwrap();
            let [source, copy] =
                [side.other(), side].map(|side| &self.clusters[side].topics[&partition.topic].logs[index]);
            if difference(source, copy, copy.end).is_none() {
                self.journal.count("repeated markers: within their gap".to_owned());
            } else if repeated.iter().filter(|one| *one == partition).count() == 1 {
                self.journal.count("repeated markers: the last of a gap, which spoils the copy".to_owned());
            } else {
                self.journal.report(Violation::Overrun, format!("repeated markers spoil {partition}"));
            }
        }
    }
}
