//! A gateway with a real [`Participant`], and with the least translation that uses the handover.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;
use verbatim_protocol::ErrorCode;
use verbatim_switch::{Era, Identity, Membership, Participant, Resource, Settled, only_while, producer_ids};

use super::MEMBERS;
use crate::applications::GROUP;
use crate::kafka::Side;
use crate::kafka::clients::{Body, Request, Response, Role, TIMEOUT, TRANSACTIONAL_ID};
use crate::mutants::Flaw;
use crate::process::bootstrap;
use crate::sockets;

const RESPONSE_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Gateway {
    pub(super) participant: Arc<Participant>,
    /// Each comes with the connection of its client.
    pub(super) requests: UnboundedSender<(Request, Weak<()>)>,
    pub(super) responses: UnboundedReceiver<(Request, Response)>,
}

struct Exchange<'a> {
    era: &'a Era,
    side: Side,
}

impl Gateway {
    /// Starts its tasks in the present runtime.
    pub(crate) fn start(number: usize) -> Self {
        let [old, new] = Side::ALL.map(|side| bootstrap(side).cluster());
        let participant = Arc::new(Participant::new(format!("g{number}"), &old, Some(&new)));
        let ((requests, mut received), (sender, responses)) = (unbounded_channel(), unbounded_channel());
        let [following, serving] = [&participant; 2].map(Arc::clone);
        tokio::spawn(async move { following.run().await });
        tokio::spawn(async move {
            while let Some((request, connection)) = received.recv().await {
                let (participant, sender) = (Arc::clone(&serving), sender.clone());
                tokio::spawn(async move {
                    let response = forward(&participant, &request, connection).await?;
                    sender.send((request, response)).ok()
                });
            }
        });
        Self { participant, requests, responses }
    }
}

pub(super) fn side(participant: &Participant, era: &Era) -> Side {
    if participant.is_second(era) { Side::New } else { Side::Old }
}

async fn forward(participant: &Participant, request: &Request, connection: Weak<()>) -> Option<Response> {
    let gate = &participant.gate;
    let entering = async {
        match (request.role, &request.body) {
            (Role::Transactional, Body::Write { .. }) => gate.enter_transaction(TRANSACTIONAL_ID).await,
            _ => gate.enter(true).await,
        }
    };
    let pass = only_while(|| connection.strong_count() > 0, entering).await?;
    let exchange = Exchange { era: &pass.era, side: side(participant, &pass.era) };
    let is_allowed = || gate.honors(&pass) || Flaw::IgnoredLease.is_active();
    let response = only_while(is_allowed, exchange.translate(request.clone())).await??;
    if !matches!(response, Response::Refused(_)) {
        exchange.note(request);
    }
    Some(response)
}

impl Exchange<'_> {
    async fn translate(&self, mut request: Request) -> Option<Response> {
        let (Era { number, handover, .. }, client) = (self.era, request.producer);
        let adopted = handover
            .transactors
            .get(TRANSACTIONAL_ID)
            .filter(|latest| latest.at_client == client && !Flaw::UnmappedProducer.is_active());
        let own = Identity { id: producer_ids::at_cluster(client.id, *number), ..client };
        request.producer = adopted.map_or(own, |latest| latest.at_cluster);
        let mut may_have_ended = false;
        match &mut request.body {
            Body::Init => {}
            Body::Write { partition, sequence, .. } => {
                let next = handover.next_sequence(client.id, &partition.topic, partition.index);
                let next = next.filter(|next| next.epoch == client.epoch).map_or(0, |next| next.sequence);
                if *sequence < next && !Flaw::IgnoredSequences.is_active() {
                    return Some(Response::Written { end: None });
                }
                *sequence -= adopted.map_or(0, |_| next);
            }
            Body::End { commits } => {
                may_have_ended = adopted.is_some_and(|latest| latest.has_committed == Some(*commits))
            }
            Body::Commit { .. } => return self.commit(request).await,
        }
        Some(match self.ask(&request).await? {
            Response::Initialized(new) => Response::Initialized(Identity {
                id: producer_ids::at_client(new.id, *number).unwrap(),
                ..new
            }),
            Response::Refused(code) if may_have_ended && code == ErrorCode::InvalidTxnState.number() => {
                Response::Ended
            }
            response => response,
        })
    }

    async fn commit(&self, request: Request) -> Option<Response> {
        let (Some(group), Body::Commit { partition, offset, member: Some((id, _)) }) =
            (self.era.group(GROUP), &request.body)
        else {
            return self.ask(&request).await;
        };
        let by = |member| Request {
            body: Body::Commit { partition: partition.clone(), offset: *offset, member },
            ..request
        };
        if group.settled().is_none()
            && let response @ Response::Committed { .. } = self.ask(&by(None)).await?
        {
            return Some(response);
        }
        let id = if Flaw::ConfusedMembers.is_active() { MEMBERS[0] } else { id };
        match group.until_settled().await {
            Settled::Rebuilt { generation, members } => {
                self.ask(&by(Some((members[id].clone(), *generation)))).await
            }
            Settled::Dissolved { .. } => self.ask(&request).await,
        }
    }

    async fn ask(&self, request: &Request) -> Option<Response> {
        let (mut connection, body) =
            (sockets::dial(self.side, 0).ok()?, serde_json::to_vec(request).unwrap());
        connection.write_u32(body.len().try_into().unwrap()).await.ok()?;
        connection.write_all(&body).await.ok()?;
        let mut response = Vec::with_capacity(256);
        timeout(RESPONSE_MAX, connection.read_buf(&mut response)).await.ok()?.ok()?;
        serde_json::from_slice(&response).ok()
    }

    fn note(&self, request: &Request) {
        let usage = &self.era.usage;
        match &request.body {
            Body::Write { partition, .. } => {
                usage.note(Resource::Topic, &partition.topic);
                usage.note(Resource::Producer, &request.producer.id.to_string());
            }
            &Body::Commit { member: Some((ref id, generation)), .. } => {
                usage.note(Resource::Group, GROUP);
                usage.note_classic(id, |known| Membership {
                    generation,
                    session_ms: TIMEOUT,
                    is_leader: id == MEMBERS[0],
                    ..known
                });
            }
            _ if request.role == Role::Transactional => {
                usage.note(Resource::TransactionalId, TRANSACTIONAL_ID)
            }
            _ => {}
        }
    }
}
