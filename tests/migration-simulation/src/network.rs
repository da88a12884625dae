//! Carries requests and responses, in order within each connection.

use crate::faults::Fault;
use crate::journal::Detail;
use crate::kafka::wire::{Answer, Call};

use crate::oracle::limits::Culprit;
use crate::process::Exit;
use crate::scenario::{Weather, pick, within};
use crate::sockets::{self, Connection, Packet};
use crate::system::{Ms, now};
use crate::world::{Event, World};

/// Direct copies rely on a write arriving within a second.
pub(crate) const LATE_REQUEST_MAX: Ms = 900;

/// The times at which the last request and the last response of a connection arrive.
#[derive(Default)]
pub(crate) struct Link {
    request: Ms,
    response: Ms,
    /// True once the broker has failed to send a response. It then discards the requests that it has not begun.
    is_reset: bool,
    /// True from the first append of a chain until its last one.
    is_in_chain: bool,
}

pub(crate) struct Sent {
    process: usize,
    call: Call,
    fault: Option<Fault>,
}

impl World {
    pub(crate) fn send(&mut self, process: usize, packet: Packet) {
        let connection = packet.connection;
        let fault = self.draw_fault(process, &packet);
        if let Some(Fault::Before(signal)) = fault {
            self.signal(process, signal);
        }
        if self.processes[process].is_paused {
            return self.processes[process].held.push(packet);
        } else if self.processes[process].exit == Some(Exit::Killed) || connection.is_closed() {
            return;
        } else if let Some((_, until)) =
            self.processes[process].cut_off.filter(|(side, _)| *side == connection.side)
        {
            if self.random.one_in(2) {
                connection.close();
            } else if packet.calls[0].role.is_some() {
                // Verbatim's own requests time out. A gateway awaits those of clients, which TCP delivers in the end.
                self.schedule(until, Event::Write { process, packet });
            }
            return;
        }
        let mut arrival = self.arrival(connection);
        match fault {
            Some(Fault::LostRequest) => return connection.close(),
            Some(Fault::LateRequest) => {
                connection.close();
                let sent = arrival;
                arrival += match self.scenario.weather {
                    Weather::Trap(_) => LATE_REQUEST_MAX,
                    _ => within(&mut self.random, 0..LATE_REQUEST_MAX),
                };
                if packet.calls.iter().any(|call| call.kind() == "IncrementalAlterConfigs") {
                    self.processes[process].stray_configs.push(sent..arrival);
                }
            }
            Some(Fault::After(signal)) => self.signal(process, signal),
            Some(Fault::Cluster(mishap)) => self.befall(connection.side, mishap),
            _ => {}
        }
        let link = self.links.entry(connection).or_default();
        link.request = link.request.max(arrival);
        let at = link.request;
        let requests = packet.calls.into_iter().map(|call| Sent { process, call, fault }).collect();
        self.schedule(at, Event::Arrival { connection, requests });
    }

    pub(crate) fn receive(&mut self, connection: Connection, requests: Vec<Sent>) {
        if sockets::is_down(connection.side) || self.links[&connection].is_reset {
            return;
        }
        let has_changed =
            self.interject(requests[0].process) || requests.iter().any(|sent| sent.call.is_change());
        self.waiting.entry(connection).or_default().extend(requests);
        self.serve(connection);
        if has_changed {
            self.serve_all();
        }
    }

    pub(crate) fn serve_all(&mut self) {
        Vec::from_iter(self.waiting.keys().copied())
            .into_iter()
            .for_each(|connection| self.serve(connection));
    }

    fn serve(&mut self, connection: Connection) {
        let mut queue = self.waiting.remove(&connection).unwrap_or_default();
        while let Some(Sent { process, call, fault }) = queue.front_mut() {
            if self.is_overtaken(*process, call) {
                return connection.close();
            }
            let is_slow = matches!(fault, Some(Fault::SlowWrite { until, .. }) if now() < *until)
                && call.role.is_none_or(|role| self.belongs(role, role.topic(), connection.side));
            let cluster = &mut self.clusters[connection.side];
            // In a chain, only a lack of replicas that the metadata shows refuses markers.
            cluster.refuses_writes =
                matches!(fault, Some(Fault::RefusedWrite | Fault::SlowWrite { is_refused: true, .. }))
                    && !(self.links[&connection].is_in_chain && call.kind() == "WriteTxnMarkers");
            let Some(answer) = (!is_slow).then(|| cluster.handle(connection.node, call)).flatten() else {
                self.waiting.insert(connection, queue);
                return;
            };
            self.journal.trace(Detail::Requests, format_args!("p{process} {connection} {call}"));
            if let kind @ ("Link" | "Produce") = call.kind() {
                self.links.entry(connection).or_default().is_in_chain = kind == "Link";
            }
            let was_right = self.journal.finding.is_none();
            self.judge_changes(connection.side, Some(*process));
            if was_right && self.journal.finding.is_some() {
                self.culprit = Some(Culprit { process: *process, side: connection.side });
            }
            let frame = match answer {
                Answer::Frame(frame) => frame,
                Answer::Silence => {
                    queue.pop_front();
                    continue;
                }
                Answer::Closure => {
                    self.links.entry(connection).or_default().is_reset = true;
                    return connection.close();
                }
            };
            self.journal.responded(&frame);
            let mut arrival = self.arrival(connection);
            match fault {
                Some(Fault::LostResponse) => connection.close(),
                Some(Fault::LateResponse) => {
                    arrival += pick(&mut self.random, &[100, 700, 1_500, 3_000, 7_000, 16_000]);
                    self.processes[*process].delays.push(now()..arrival);
                }
                _ => {}
            }
            let link = self.links.entry(connection).or_default();
            link.response = link.response.max(arrival);
            link.is_reset = call.role.is_some() && connection.is_dropped();
            let at = link.response;
            let is_reset = link.is_reset;
            self.schedule(at, Event::Response { connection, frame });
            if is_reset {
                return;
            }
            queue.pop_front();
        }
    }

    fn arrival(&mut self, connection: Connection) -> Ms {
        now() + self.scenario.setups[connection.side].latency + within(&mut self.random, 0..2)
    }
}
