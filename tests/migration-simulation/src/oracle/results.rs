//! Judges what commands say, and what they leave behind.

use verbatim_admin::migration::Phase;

use super::{Violation, lacking};
use crate::applications::APPLICATION;
use crate::kafka::Side;
use crate::kafka::acls::Operation;
use crate::ledger::{Ledger, Property};
use crate::process::{Action, Exit};
use crate::system::Ms;
use crate::world::World;

/// The age that the observation behind a status may have.
const STATUS_AGE: Ms = 5_000;

/// The configs that decide nothing about records, and may differ if a plan says so.
const MAY_DIFFER: [&str; 4] = ["flush.messages", "min.cleanable.dirty.ratio", "segment.bytes", "segment.ms"];

impl World {
    pub(crate) fn judge_status(&mut self, id: usize) {
        let process = &self.processes[id];
        let source = process.command.source;
        self.applications.may_move |= process.phase == Phase::Finishing && source == self.source;
        let has_moved = |ledger: &Ledger| {
            ledger.home != source && ledger.promotion.is_some_and(|last| last.at < process.started)
        };
        if process.phase == Phase::Copying && self.ledgers.values().all(has_moved) {
            self.journal
                .report(Violation::ErasedPromotion, format!("p{id} takes promoted topics for copies"));
        }
        let Some(text) =
            process.obstacle.as_ref().filter(|text| text.contains("transaction") && text.contains("open"))
        else {
            return;
        };
        let side = if text.contains("at the target") { source.other() } else { source };
        if self.applications.in_transaction[side].is_none_or(|last| last + STATUS_AGE < process.last_look()) {
            self.journal.report(Violation::FalseReason, format!("p{id} says: {text}"));
        }
    }

    pub(crate) fn judge_exit(&mut self, id: usize) {
        let process = &self.processes[id];
        // A command that wakes on the way back may still report the success that it had.
        if process.exit != Some(Exit::Success)
            || process.command.action == Action::Abort
            || process.command.source != self.source
            || process.started < self.live.step_begun
        {
            return;
        }
        let look = process.last_look();
        let own = process.command.wave.map(|wave| self.topics_of(wave));
        let is_own = |name: &str| own.as_ref().is_none_or(|own| own.contains(name));
        for (name, _) in self.ledgers.iter().filter(|(name, ledger)| ledger.created < look && is_own(name)) {
            if let Some(text) = self.missing(name, look) {
                self.journal.report(Violation::FalseSuccess, format!("p{id} succeeds, but {text}"));
            }
        }
        if self.scenario.is_live {
            self.judge_arrival(id);
        }
    }

    fn missing(&self, name: &str, look: Ms) -> Option<String> {
        let ledger = &self.ledgers[name];
        let target = self.source.other();
        if !ledger.is_complete_at(target) {
            return Some(format!("{name} is {:?}", ledger.stage(target)));
        }
        for (source, copy) in
            self.clusters[self.source].topics[name].logs.iter().zip(&self.clusters[target].topics[name].logs)
        {
            let records =
                source.valid().filter(|batch| batch.written < look).flat_map(|batch| &batch.records);
            if let Some(offset) = lacking(copy, records.filter(|record| record.offset >= source.start)) {
                return Some(format!("{name} lacks the record at {offset}"));
            }
        }
        // A later change at the target is judged in the end, when stale writers have made their repairs.
        let mut copied =
            ledger.edits.iter().filter(|(_, edits)| edits.last().is_some_and(|edit| edit.side != target));
        copied.find_map(|(property, _)| self.unexpected(name, property, look))
    }

    fn unexpected(&self, name: &str, property: &Property, look: Ms) -> Option<String> {
        let mut notes = self.processes.iter().filter_map(|one| one.approval.get()).flatten();
        if let Property::Config(key) = property
            && MAY_DIFFER.contains(&key.as_str())
            && notes.any(|note| note.contains(key))
        {
            return None;
        }
        let ledger = &self.ledgers[name];
        let found = property.read(&self.clusters[ledger.home], name);
        let expected = ledger.expected(property, look);
        (!expected.contains(&found)).then(|| {
            format!("{property:?} of {name} at {} is {found:?} instead of {expected:?}", ledger.home.host())
        })
    }

    /// Judges the clusters after a calm command, while none runs.
    pub(crate) fn judge_rest(&mut self) {
        for (name, ledger) in &self.ledgers {
            let home = &self.clusters[ledger.home];
            let away = &self.clusters[ledger.home.other()];
            let configs = home.topics.get(name).into_iter().flat_map(|topic| topic.configs.keys().cloned());
            for property in ledger.edits.keys().cloned().chain(configs.map(Property::Config)) {
                let violation = match property {
                    Property::Config(_) => Violation::WrongConfig,
                    Property::Offset(_) => Violation::WrongOffset,
                    Property::Partitions => Violation::WrongPartitions,
                    Property::Reader if property.read(home, name).is_some() => Violation::RestoredAcl,
                    Property::Reader => Violation::WrongAcl,
                };
                if let Some(text) =
                    self.unexpected(name, &property, ledger.promotion.map_or(0, |last| last.look))
                {
                    let edited = ledger
                        .edits
                        .get(&property)
                        .and_then(|edits| edits.last())
                        .filter(|edit| edit.side == ledger.home);
                    let mut strays = self.processes.iter().flat_map(|one| &one.stray_configs);
                    if violation == Violation::WrongConfig
                        && edited.is_some_and(|edit| strays.any(|stray| stray.contains(&edit.at)))
                    {
                        self.journal
                            .count("limits of Kafka: a config that arrives after the operator's".to_owned());
                    } else {
                        self.journal.report(violation, text);
                    }
                }
            }
            let denial = home.acls.iter().find(|acl| acl.is_denial_of(name));
            let found = format!(
                "{} has {}",
                home.side.host(),
                denial.map_or(format!("no permission for {name}"), ToString::to_string)
            );
            if !home.allows(APPLICATION, Operation::Write, name) {
                self.journal.report(Violation::NotWritable, found);
            } else if denial.is_some() {
                self.journal.report(Violation::WrongAcl, found);
            }
            // A mirror protects its copies in its own time.
            if self.scenario.fences
                && (!self.scenario.has_waves || ledger.home == Side::New)
                && away.topics.contains_key(name)
                && away.allows(APPLICATION, Operation::Write, name)
            {
                self.journal.report(
                    Violation::BothWritable,
                    format!("{} accepts writes to {name}", away.side.host()),
                );
            }
        }
    }
}
