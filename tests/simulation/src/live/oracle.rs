//! Judges the gateways, and what their clients get.

use std::collections::BTreeSet;

use serde::Deserialize;
use verbatim_admin::migration::LiveOptions;
use verbatim_protocol::error::describe;
use verbatim_switch::{Participant, Stage, producer_ids};

use super::{MEMBERS, gateway};
use crate::applications::GROUP;
use crate::kafka::Side;
use crate::kafka::clients::{Body, Request, Response, Role};
use crate::kafka::log::Record;
use crate::ledger::{self, Property};
use crate::oracle::Violation;
use crate::system::{Ms, now};
use crate::world::World;

/// The time in which a gateway notices a step of the route, or completes a promotion.
const SLACK: Ms = 4_000;

/// The parts of a route that the oracle needs.
#[derive(Debug, Default, Clone, Copy, Deserialize)]
pub(super) struct Route {
    step: u64,
    era: u16,
    pub(super) stage: Stage,
}

impl World {
    /// Follows the keys `switch/route/STEP/TRY`, of which the first one of the highest step counts.
    pub(crate) fn judge_route(&mut self, side: Side, id: usize, record: Record) {
        let (Some(key), Some(value)) = (record.key, record.value) else { return };
        if !key.starts_with("switch/route/") {
            return self.journal.note(format_args!("p{id} {} stores {key}", side.host()));
        }
        let (last, next): (_, Route) = (self.live.routes[side], serde_json::from_str(&value).unwrap());
        if next.step <= last.step {
            return;
        }
        self.live.routes[side] = next;
        let text = format!("p{id} {} makes the {next:?}", side.host());
        self.journal.note(format_args!("{text}"));
        let home = match (last.stage, next.stage) {
            (Stage::Preparing, Stage::Draining) => return self.live.held = now(),
            (_, Stage::Serving) => side,
            (_, Stage::Left) => side.other(),
            _ => return,
        };
        if self.ledgers.values().any(|ledger| ledger.home != home) {
            self.journal.report(Violation::WrongEra, text);
        } else if next.era == last.era {
            let who = if self.processes[id].gateway.is_some() { "gateway" } else { "command" };
            self.journal.count(format!("ended by a {who}: {:?} as {:?}", last.stage, next.stage));
        }
    }

    /// Judges a request of a client at the moment at which it changes a cluster.
    pub(crate) fn judge_effect(&mut self, side: Side, id: usize, request: &Request) {
        let text = format!("p{id} {} forwards {request:?}", side.host());
        self.journal.note(format_args!("{text}"));
        if self.ledgers.values().all(|ledger| ledger.home == side) {
            self.ledgers.values_mut().for_each(|ledger| ledger.used_at = side);
            self.judge_sequence(id, side, request);
            if let Body::Commit { partition, .. } = &request.body {
                self.record(&partition.topic, Property::Offset(partition.index));
            }
        } else if side == self.source {
            self.live.stranded.insert(request.number);
            self.journal.count("clients: stranded requests".to_owned());
        } else {
            self.journal.report(Violation::EarlyWrite, text);
        }
    }

    /// Checks that a producer continues where the handover says. A leader would accept any first sequence number.
    fn judge_sequence(&mut self, id: usize, side: Side, request: &Request) {
        let Body::Write { partition, sequence, .. } = &request.body else { return };
        let (era, producer) = (self.participant(id).gate.era(), request.producer);
        let batches = &self.clusters[side].log(&partition.topic, partition.index).unwrap().batches;
        let own = batches.iter().filter(|one| {
            (one.header.producer_id, one.header.producer_epoch) == (producer.id, producer.epoch)
        });
        let carried =
            producer_ids::at_client(producer.id, era.number).filter(|_| request.role == Role::Idempotent);
        let next = carried.and_then(|id| era.handover.next_sequence(id, &partition.topic, partition.index));
        if own.count() == 1 && *sequence > next.map_or(0, |next| next.sequence) {
            self.journal
                .report(Violation::WrongHandover, format!("the handover has {next:?} for {request:?}"));
        }
    }

    pub(super) fn judge_acknowledgement(&mut self, request: &Request) {
        if self.live.stranded.contains(&request.number) {
            self.journal.report(Violation::LateWrite, format!("a gateway acknowledges {request:?}"));
        }
    }

    pub(super) fn judge_response(&mut self, request: &Request, response: &Response) {
        match (&request.body, response) {
            (_, Response::Refused(code)) => {
                self.journal.report(
                    Violation::ClientError,
                    format!("the {:?} client gets {}", request.role, describe(*code)),
                );
            }
            (_, Response::Written { end: None }) => {
                self.journal.count("clients: recognized retries".to_owned())
            }
            (
                Body::Commit { partition, member: Some((id, _)), .. },
                Response::Committed { before, assignment },
            ) => {
                if before.as_ref() < self.live.commits.get(partition) {
                    self.journal.report(
                        Violation::WrongOffset,
                        format!("the commit of {partition} is back at {before:?}"),
                    );
                } else if assignment.as_ref().is_some_and(|assignment| assignment != id) {
                    self.journal.report(
                        Violation::WrongHandover,
                        format!("member {id} has the assignment {assignment:?}"),
                    );
                }
            }
            _ => {}
        }
    }

    pub(super) fn judge_hold(&mut self, id: usize) {
        let limit = Ms::try_from(LiveOptions::default().hold.as_millis()).unwrap() + SLACK;
        if !self.is_open(id) && self.processes[id].undisturbed_for().min(now() - self.live.held) > limit {
            let gateway = self.participant(id);
            let text = format!("p{id} remains {:?}: {:?}", gateway.gate.stage(), gateway.failure());
            self.journal.report(Violation::LongHold, text);
        }
    }

    /// Checks that the clients are at the target after a command's success.
    pub(crate) fn judge_arrival(&mut self, id: usize) {
        let is_behind = |id: usize| self.processes[id].undisturbed_for() > SLACK && !self.serves_home(id);
        let group = self.clusters[self.source.other()].groups.get(GROUP);
        let assignments =
            BTreeSet::from_iter(group.into_iter().flat_map(|group| group.assignments().into_values()));
        if self.stage() != Stage::Left || self.live.gateways.into_iter().any(is_behind) {
            self.journal
                .report(Violation::FalseSuccess, format!("p{id} succeeds, but a gateway has not moved"));
        } else if !assignments.iter().eq(MEMBERS) {
            self.journal.report(
                Violation::FalseSuccess,
                format!("p{id} succeeds, but the group has {assignments:?}"),
            );
        }
    }

    /// Checks that each partition has exactly the acknowledged records of each producer, in their order.
    pub(super) fn judge_records(&mut self) {
        for partition in self.live.ends.keys() {
            let log = self.clusters[self.ledgers[&partition.topic].home]
                .log(&partition.topic, partition.index)
                .unwrap();
            for (role, client) in &self.live.clients {
                let (prefix, values) =
                    (format!("{role:?}."), log.records().filter_map(|one| one.value.as_ref()));
                let found = Vec::from_iter(values.filter(|value| value.starts_with(&prefix)));
                let expected = Vec::from_iter(
                    client.stored.iter().filter(|(of, _)| of == partition).map(|(_, value)| value),
                );
                if let Some(index) = (0..=found.len()).find(|index| found.get(*index) != expected.get(*index))
                {
                    let text = format!(
                        "{partition} has {:?} instead of {:?}",
                        found.get(index),
                        expected.get(index)
                    );
                    self.journal.report(Violation::WrongRecords, text);
                }
            }
        }
    }

    /// Returns true if a request of a client has reached the source too late for the copies.
    pub(crate) fn has_stranded_requests(&self) -> bool {
        !self.live.stranded.is_empty() || self.ledgers.iter().any(|(name, ledger)| {
            let present = self.clusters[self.source].topics[name].logs.iter().map(|log| &log.end);
            ledger.home != self.source && matches!(ledger.stage(ledger.home), ledger::Stage::Promoted { ends, .. } if present.ne(ends))
        })
    }

    pub(super) fn serves_home(&self, id: usize) -> bool {
        let era = self.participant(id).gate.era();
        let side = gateway::side(self.participant(id), &era);
        self.is_open(id)
            && era.number == self.live.routes[side].era
            && self.ledgers.values().all(|ledger| ledger.home == side)
    }

    fn is_open(&self, id: usize) -> bool {
        let gate = &self.participant(id).gate;
        gate.stage() < Stage::Draining && gate.has_lease()
    }

    fn participant(&self, id: usize) -> &Participant {
        &self.processes[id].gateway.as_ref().unwrap().participant
    }
}
