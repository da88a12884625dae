//! The clients of the gateways. Each sends one request at a time, and repeats it at either gateway until it has a response.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_switch::{Identity, Stage};

use super::{GENERATION, MEMBERS};
use crate::kafka::clients::{Body, Request, Response, Role};
use crate::kafka::{Partition, Side};
use crate::scenario::{Weather, pick, within};
use crate::system::{Ms, now};
use crate::world::World;

/// Longer than a hold.
const HANG: Ms = 14_000;
const NO_PRODUCER: Identity = Identity { id: -1, epoch: -1 };

#[derive(Default)]
pub(super) struct Client {
    /// The time of its next try.
    pub(super) due: Ms,
    pub(super) pending: Option<Request>,
    connection: Arc<()>,
    pub(super) producer: Option<Identity>,
    pub(super) sequences: BTreeMap<Partition, i32>,
    /// The acknowledged values of its open transaction, and those that consumers must get.
    open: Vec<(Partition, String)>,
    pub(super) stored: Vec<(Partition, String)>,
    commits: usize,
}

impl Client {
    pub(super) const fn is_idle(&self) -> bool {
        self.pending.is_none() && self.open.is_empty()
    }
}

impl World {
    pub(crate) fn run_clients(&mut self) {
        for id in self.live.gateways {
            while let Ok((request, response)) =
                self.processes[id].gateway.as_mut().unwrap().responses.try_recv()
            {
                self.journal.note(format_args!("p{id} answers request {} with {response:?}", request.number));
                self.judge_acknowledgement(&request);
                let awaited = self.live.clients[&request.role].pending.as_ref().map(|pending| pending.number);
                // Many responses are lost, so that retries cross a switch.
                if awaited == Some(request.number) && !self.random.one_in(5) {
                    self.judge_response(&request, &response);
                    self.accept(request, response);
                }
            }
            self.judge_hold(id);
        }
        for side in Side::ALL.into_iter().filter(|side| self.clusters[*side].has_transactions()) {
            self.applications.in_transaction[side] = Some(now());
        }
        let due = self
            .live
            .clients
            .iter()
            .filter(|(_, client)| client.due <= now() && !(self.live.are_resting && client.is_idle()));
        Vec::from_iter(due.map(|(role, _)| *role)).into_iter().for_each(|role| self.try_request(role));
    }

    fn try_request(&mut self, role: Role) {
        if self.awaits_suspended_gateway(role) {
            return;
        }
        let (new, stage) = (self.next_body(role), self.stage());
        let client = self.live.clients.get_mut(&role).unwrap();
        if stage == Stage::Draining && !client.open.is_empty() && std::mem::take(&mut self.live.will_hang) {
            client.due = now() + HANG;
            self.journal.note(format_args!("app FAULT HangingTransaction"));
            return self.journal.count("faults: HangingTransaction".to_owned());
        }
        let body = client.pending.take().map_or(new, |pending| pending.body);
        let request = Request {
            role,
            number: self.live.last_request,
            producer: client.producer.unwrap_or(NO_PRODUCER),
            body,
        };
        (client.pending, client.connection) = (Some(request.clone()), Arc::default());
        client.due = now() + if client.open.is_empty() { within(&mut self.random, 200..1_500) } else { 200 };
        let gateway = self.processes[pick(&mut self.random, &self.live.gateways)].gateway.as_ref().unwrap();
        // A killed gateway receives nothing.
        _ = gateway.requests.send((request, Arc::downgrade(&client.connection)));
    }

    /// Returns true if a client waits for its first try until the switch. A retry at the source would make that harmless.
    fn awaits_suspended_gateway(&self, role: Role) -> bool {
        let mut held = self.processes[self.live.gateways[0]].held.iter().flat_map(|packet| &packet.calls);
        self.scenario.weather == Weather::Stranding
            && self.stage() != Stage::Left
            && role == Role::Idempotent
            && held.any(|call| call.kind() == "IdempotentWrite")
    }

    fn next_body(&mut self, role: Role) -> Body {
        self.live.last_request += 1;
        let (client, random) = (&self.live.clients[&role], &mut self.random);
        let (partition, offset) = pick(random, &Vec::from_iter(self.live.ends.clone()));
        if role == Role::Consumer {
            let member = MEMBERS[client.commits % MEMBERS.len()].to_owned();
            Body::Commit { partition, offset, member: Some((member, GENERATION)) }
        } else if client.open.len() > random.index(2) {
            Body::End { commits: !random.one_in(4) }
        } else if client.producer.is_none() || client.open.is_empty() && random.one_in(30) {
            Body::Init
        } else {
            let sequence = client.sequences.get(&partition).copied().unwrap_or(0);
            Body::Write { partition, sequence, value: format!("{role:?}.{}", self.live.last_request) }
        }
    }

    fn accept(&mut self, request: Request, response: Response) {
        let client = self.live.clients.get_mut(&request.role).unwrap();
        (client.pending, client.due) = (None, now() + within(&mut self.random, 0..600));
        match (request.body, response) {
            (_, Response::Initialized(producer)) => {
                (client.producer, client.sequences) = (Some(producer), BTreeMap::new())
            }
            (Body::Write { partition, sequence, value }, Response::Written { end }) => {
                client.sequences.insert(partition.clone(), sequence + 1);
                self.live
                    .ends
                    .entry(partition.clone())
                    .and_modify(|known| *known = end.unwrap_or(0).max(*known));
                let values =
                    if request.role == Role::Transactional { &mut client.open } else { &mut client.stored };
                values.push((partition, value));
            }
            (Body::End { commits }, Response::Ended) => {
                client.stored.extend(client.open.drain(..).filter(|_| commits))
            }
            (Body::Commit { partition, offset, .. }, Response::Committed { .. }) => {
                client.commits += 1;
                self.live.commits.insert(partition, offset);
            }
            _ => {}
        }
    }
}
