//! Judges the changes that cannot be taken back, at the moment at which they happen.

use serde_json::Value;
use verbatim_protocol::names::{GATEWAYS_TOPIC, STATE_TOPIC};

use super::{Violation, difference, is_renewable};
use crate::chains::CHAINS;
use crate::kafka::log::Record;
use crate::kafka::{Change, Partition, Side, Topic};
use crate::ledger::{Promotion, Stage, State};
use crate::process::Action;
use crate::scenario::Weather;
use crate::system::{Ms, now};
use crate::world::World;

/// A shorter outage may fall between two looks at the source.
const NOTICEABLE: Ms = 2_000;

impl World {
    pub(crate) fn judge_changes(&mut self, side: Side, process: Option<usize>) {
        for change in std::mem::take(&mut self.clusters[side].changes) {
            let who = format!(
                "{} {}",
                process.map_or("coordinator".to_owned(), |id| format!("p{id}")),
                side.host()
            );
            match change {
                Change::Client(role, effect) => self.judge_effect(side, process.unwrap(), role, effect),
                Change::Rebuilt(shares) => self.judge_rebuilt(side, &shares),
                Change::Records { partition, records } if partition.topic == GATEWAYS_TOPIC => {
                    records.into_iter().for_each(|record| self.judge_route(side, process.unwrap(), record));
                }
                Change::Records { partition, records } if partition.topic == STATE_TOPIC => {
                    for record in records {
                        let verb = if record.value.is_some() { "stores" } else { "removes" };
                        self.journal
                            .note(format_args!("{who} {verb} {}", record.key.as_deref().unwrap_or_default()));
                        if record.value.as_ref().is_some_and(|value| value.contains(r#""chain":"#)) {
                            self.journal.count(CHAINS.to_owned());
                        }
                        self.judge_state(side, process.unwrap(), record);
                    }
                }
                Change::Records { partition, records } => {
                    let text = format!(
                        "{who} appends {} records to {partition} at {}",
                        records.len(),
                        records[0].offset
                    );
                    self.judge(self.is_home(side, &partition.topic), Violation::StaleRecord, text);
                    self.judge_order(side, &partition, &records[0], process.unwrap());
                }
                Change::Marker { partition, offset } => {
                    let text = format!("{who} appends a marker to {partition} at {offset}");
                    self.judge(self.is_home(side, &partition.topic), Violation::StaleMarker, text);
                    self.judge_marker(side, &partition, offset, process);
                }
                Change::Start { partition: Partition { topic, index }, offset } => {
                    let is_needed =
                        self.clusters[side.other()].log(&topic, index).is_ok_and(|log| log.start < offset);
                    self.judge(
                        is_needed,
                        Violation::Deletion,
                        format!("{who} starts {topic}-{index} at {offset}"),
                    );
                }
                Change::Commit { partition, offset } => {
                    let is_wrong = !self.is_home(side, &partition.topic)
                        && self.is_unreplicated(side, &partition, offset);
                    self.judge(
                        is_wrong,
                        Violation::Unreplicated,
                        format!("{who} commits {offset} of {partition}"),
                    );
                }
                Change::Deletion { name, topic } => self.judge_deletion(side, process, &who, &name, &topic),
                Change::Other(text) => self.journal.note(format_args!("{who} {text}")),
            }
        }
    }

    fn judge(&mut self, is_wrong: bool, violation: Violation, text: String) {
        if is_wrong {
            self.journal.report(violation, text)
        } else {
            self.journal.note(format_args!("{text}"))
        }
    }

    /// Checks that a record is not stored below its offset. Without topic ids, a paused command can write to a later copy.
    fn judge_order(&mut self, side: Side, partition: &Partition, record: &Record, process: usize) {
        let is_late =
            self.processes[process].sent_late.iter().any(|kind| ["Produce", "Link"].contains(&kind.as_str()));
        let is_early =
            self.clusters[side.other()].log(&partition.topic, partition.index).is_ok_and(|source| {
                source.records().any(|one| one.value == record.value && one.offset > record.offset)
            });
        let is_same_copy = self.scenario.setups[side].has_topic_ids
            || !(is_late || self.scenario.weather == Weather::Intrusion);
        if is_early && !record.is_filler() && is_same_copy {
            self.journal
                .report(Violation::Reordered, format!("{partition} has a later record at {}", record.offset));
        }
    }

    fn is_home(&self, side: Side, name: &str) -> bool {
        self.ledgers.get(name).is_some_and(|ledger| ledger.home == side)
    }

    fn judge_deletion(&mut self, side: Side, process: Option<usize>, who: &str, name: &str, topic: &Topic) {
        let text =
            format!("{who} deletes {name}{}", if topic.id.is_nil() { ", which has no id" } else { "" });
        if name != STATE_TOPIC {
            let is_renewal = process.is_some_and(|id| self.processes[id].command.action == Action::Run)
                && self.clusters[side.other()]
                    .topics
                    .get(name)
                    .is_some_and(|source| is_renewable(source, topic));
            return self.judge(
                self.is_home(side, name) || topic.has_foreign_records() && !is_renewal,
                Violation::Deletion,
                text,
            );
        }
        let has_promotion =
            self.ledgers.values().any(|ledger| ledger.home == side && ledger.promotion.is_some());
        self.judge(has_promotion, Violation::ErasedPromotion, text);
        self.ledgers.values_mut().for_each(|ledger| ledger.states[side] = None);
    }

    /// Follows the keys `TOPIC/stage/STEP/ATTEMPT`, of which the first one of the highest step counts.
    fn judge_state(&mut self, side: Side, process: usize, record: Record) {
        let key = record.key.unwrap_or_default();
        let Some((name, _)) = key.split_once("/stage/") else { return };
        let ledger = self.ledgers.get_mut(name).unwrap();
        let current = ledger.states[side].as_ref();
        let is_home = ledger.home == side;
        let Some(value) = record.value else {
            if is_home && current.is_some_and(|current| current.key == key) {
                self.journal
                    .report(Violation::ErasedPromotion, format!("p{process} removes the state of {name}"));
            }
            return;
        };
        let state: State =
            serde_json::from_value(serde_json::from_str::<Value>(&value).unwrap()["record"].take()).unwrap();
        if current.is_some_and(|current| current.step >= state.step) {
            return;
        }
        let is_final = match (ledger.stage(side), &state.stage) {
            (Stage::Promoted { ends: before, .. }, Stage::Promoted { ends, .. }) => before == ends,
            _ => false,
        };
        ledger.states[side] = Some(State { key: key.clone(), ..state.clone() });
        let text = format!("p{process} {} makes {name} {:?}", side.host(), state.stage);
        self.judge(is_home && !is_final, Violation::ErasedPromotion, text);
        if matches!(state.stage, Stage::Promoted { .. }) && !is_home && !is_final {
            self.judge_promotion(side, process, name);
            self.judge_gaps(side, name);
            self.judge_replicas(side, name);
        }
    }

    /// Checks that a copy is as durable at its promotion as its source.
    fn judge_replicas(&mut self, side: Side, name: &str) {
        if self.clusters[side.other()].needs_followers(name) && !self.clusters[side].needs_followers(name) {
            self.journal.report(Violation::Lowered, format!("{name} is promoted"));
        }
        let logs = self.clusters[side].topics.get(name).into_iter().flat_map(|topic| &topic.logs);
        if (0..)
            .zip(logs)
            .any(|(index, log)| self.is_unreplicated(side, &Partition::new(name, index), log.end))
        {
            self.journal.report(Violation::Unreplicated, format!("{name} is promoted"));
        }
    }

    fn is_unreplicated(&self, side: Side, partition: &Partition, end: i64) -> bool {
        self.clusters[side.other()].needs_followers(&partition.topic)
            && self.clusters[side].is_unreplicated(partition, end)
    }

    fn judge_promotion(&mut self, side: Side, id: usize, name: &str) {
        let process = &self.processes[id];
        let ledger = self.ledgers.get_mut(name).unwrap();
        let look = process.last_look();
        ledger.home = side;
        if ledger
            .promotion
            .replace(Promotion { at: now(), look })
            .is_some_and(|last| Some(last.at) > process.planned && !process.is_gateway())
        {
            self.journal.report(Violation::StalePromotion, format!("p{id} promotes {name} again"));
        }
        let (source, Some(copy)) =
            (&self.clusters[side.other()].topics[name], self.clusters[side].topics.get(name))
        else {
            return self
                .journal
                .report(Violation::Misplaced, format!("p{id} promotes {name}, which does not exist"));
        };
        let mut silent = process.started;
        for (source, copy) in source.logs.iter().zip(&copy.logs) {
            if let Some(offset) = difference(source, copy, copy.start) {
                self.journal.report(
                    Violation::Misplaced,
                    format!("p{id} promotes {name}, which differs at {offset}"),
                );
            }
            for batch in &source.batches {
                if batch.header.base_offset < copy.end {
                    silent = silent.max(batch.written);
                } else if batch.written < look {
                    self.journal.report(
                        Violation::NotQuiet,
                        format!("p{id} promotes {name} without a write of {} ms", batch.written),
                    );
                }
            }
        }
        let mut longest = 0;
        for outage in
            self.outages[side.other()].iter().filter(|outage| outage.end - outage.start >= NOTICEABLE)
        {
            longest = longest.max(outage.start - silent);
            silent = silent.max(outage.end);
        }
        longest = longest.max(now() - silent);
        if longest < self.scenario.quiet && !self.scenario.is_live {
            self.journal
                .report(Violation::NotQuiet, format!("p{id} promotes {name} after {longest} ms of silence"));
        }
    }
}
