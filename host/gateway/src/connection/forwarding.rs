//! The half of a connection that reads the client's requests.
//!
//! It chooses the way of each request, and closes the connection for an API or a version that the gateway does not offer. At a switch, it
//! repeats a waiting fetch at the next cluster.

mod at_gate;
mod claiming;
mod coordinating;
pub(crate) mod fetch_session;
mod greeting;
mod joining;
mod outdated;
mod relearning;
mod removed_brokers;
mod routing;
mod withholding;
mod writes;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use tokio::sync::oneshot;
use verbatim_net::Writer;
use verbatim_net::client::ClientError;
use verbatim_net::server::relay::{Closed, Frame, Received, Requests};
use verbatim_protocol::ApiKey;
use verbatim_protocol::shape::fields::Shapes;
use verbatim_protocol::shape::transactions::TXN_OFFSET_COMMIT;
use verbatim_switch::mutant::Mutant;
use verbatim_switch::{Client, Location, Need, Pass, Stage, only_while};

use self::fetch_session::SessionTopics;
use super::session::Session;
use crate::brokers::{BrokerId, Entrance};
use crate::clients::Listing;
use crate::clients::needs::Needs;
use crate::messages;
use crate::messages::api::{self, Api, Destination};
use crate::produce::Unforwarded;
use crate::shared::Shared;
use crate::translation::{leader_epochs, offers, resets, topic_ids};
use crate::upstream::expected::{Expected, Queue};
use crate::upstream::forwarded::{Forwarded, Kind, Searches, Source, Unanswered};
use crate::upstream::{NO_LEASE, framed};
use crate::waves::misplaced;

const CLIENT_ID_CHARS_MAX: usize = 128;

pub(super) enum End {
    /// The client has closed the connection (`Ok`), or gets no more responses for this reason.
    ClientGone(Result<(), Closed>),
    Shutdown,
}

pub(super) struct Forwarder<'a> {
    shared: &'a Shared,
    requests: Requests<'a, Shared>,
    queue: Queue<'a>,
    unanswered: Unanswered,
    session: Session<'a>,
    entrance: Entrance,
    listing: Option<Listing<'a>>,
    /// The client's application, and the name under which its accesses are recorded. They differ if there are too many
    /// applications.
    application: Arc<str>,
    noted_as: Arc<str>,
    /// The client's name in the counts of watched modules.
    watched_as: Arc<str>,
    needs: Needs<'a>,
    unforwarded: Unforwarded,
    fetching: Option<Box<Fetching<'a>>>,
    fetched: SessionTopics,
    is_librdkafka: bool,
}

/// The last request, if it is a fetch. At a switch, it is repeated at the next cluster instead of waiting for its time limit.
struct Fetching<'a> {
    frame: Frame<'a>,
    pass: Pass,
    recall: oneshot::Sender<()>,
}

impl<'a> Forwarder<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        requests: Requests<'a, Shared>,
        entrance: Entrance,
        queue: Queue<'a>,
        unanswered: Unanswered,
    ) -> Self {
        let session = Session::new(shared, entrance, requests.host(), requests.identity(), queue.clone());
        Self {
            shared,
            requests,
            queue,
            unanswered,
            session,
            entrance,
            listing: None,
            application: Arc::default(),
            noted_as: Arc::default(),
            watched_as: Arc::default(),
            needs: Needs::new(&shared.clusters.switch.usage),
            unforwarded: Unforwarded::default(),
            fetching: None,
            fetched: SessionTopics::default(),
            is_librdkafka: false,
        }
    }

    pub(super) async fn run(&mut self, mut broken: oneshot::Receiver<Closed>) -> Result<End, Closed> {
        // The futures are boxed, because most connections are idle.
        loop {
            while let Some(fetching) = self.fetching.take() {
                Box::pin(self.follow_fetch(*fetching)).await?;
            }
            let received = tokio::select! {
                biased;
                closed = &mut broken => return Ok(End::ClientGone(closed.map_or(Ok(()), Err))),
                received = self.requests.next() => received?,
            };
            match received {
                Received::Closed => return Ok(End::ClientGone(Ok(()))),
                Received::Stopping => return Ok(End::Shutdown),
                Received::Login(step) => Box::pin(self.log_in(*step)).await?,
                Received::Request(frame) if frame.key == ApiKey::ApiVersions.number() => {
                    Box::pin(self.offer(frame)).await?
                }
                Received::Request(frame) => Box::pin(self.forward(frame)).await?,
            }
        }
    }

    /// Ends the queue, and returns what keeps the connections to brokers open.
    pub(super) fn finish(self) -> Vec<Writer> {
        self.session.into_writers()
    }

    async fn follow_fetch(
        &mut self,
        Fetching { frame, pass, mut recall }: Fetching<'a>,
    ) -> Result<(), Closed> {
        let gate = &self.shared.clusters.switch.gate;
        let has_switched = async {
            tokio::select! {
                biased;
                () = recall.closed() => false,
                () = gate.after(&pass) => true,
            }
        };
        if self.requests.while_silent(has_switched).await == Some(true) && recall.send(()).is_ok() {
            self.session.retire(|_| true).await;
            Box::pin(self.forward(frame)).await?;
        }
        Ok(())
    }

    async fn respond(&mut self, frame: Bytes) -> Result<(), Closed> {
        self.queue.send(Expected::Ready(frame)).await.map_err(Closed::because)
    }

    async fn forward(&mut self, mut frame: Frame<'a>) -> Result<(), Closed> {
        if self.listing.is_none() {
            self.list(&frame.bytes);
        }
        if frame.key == TXN_OFFSET_COMMIT && self.is_librdkafka {
            self.listing.iter().for_each(Listing::mark_fragile);
        }
        let Frame { key, version, .. } = &frame;
        let gate = &self.shared.clusters.switch.gate;
        let translates = self.shared.clusters.translates();
        let is_offered = |api: &&Api| {
            api.versions.contains(version)
                && (api.key != api::PRODUCE || *version >= ApiKey::Produce.api().min)
                && (!translates || offers::last_version(api, gate.era().number) >= Some(*version))
        };
        let offered = Api::of(*key).filter(is_offered);
        // The plan must name a producer that is too old for a gateway.
        let is_too_old = *key == api::PRODUCE && (0..ApiKey::Produce.api().min).contains(version);
        if translates && (offered.is_some() || is_too_old) {
            self.needs.note(Need::Request { key: *key, version: *version });
        }
        let Some(api) = offered else {
            return Err(Closed::because(format!(
                "the gateway does not offer version {version} of API {key}"
            )));
        };
        if api.key == api::PRODUCE {
            self.produce(api, frame).await
        } else if self.requests.has_closed() {
            Ok(())
        } else if !translates && gate.stage() < Stage::Holding {
            let sent = Forwarded::new(api, &frame, gate.eras(), None);
            self.pass_on(&mut frame, sent).await
        } else if let Some(shapes) = api.shapes() {
            Box::pin(self.translate(api, frame, shapes)).await
        } else {
            Box::pin(self.forward_unread(api, frame)).await
        }
    }

    /// Forwards a request without decoding it, because its destination does not depend on its content.
    async fn forward_unread(&mut self, api: &'static Api, mut frame: Frame<'a>) -> Result<(), Closed> {
        let Some(pass) = self.admit(self.ticket(api, Vec::new())).await? else { return Ok(()) };
        let eras = Arc::clone(&pass.eras);
        let is_away = eras.is_away(self.session.chosen_era(&eras));
        match api.destination {
            Destination::Shares if is_away => {
                drop(pass);
                let misplaced = misplaced::share_consumer(&self.application);
                Err(misplaced.delay(&self.shared.counters, &self.shared.problems).await)
            }
            Destination::ImmovableGroup => {
                let response =
                    self.session.ask(&eras.rest, frame.bytes.clone(), false).await.map_err(upstream)?;
                offers::note_immovable(
                    &self.shared.clusters.switch.usage,
                    &self.noted_as,
                    &frame.bytes,
                    &response,
                );
                self.respond(whole(response)).await
            }
            _ => {
                let sent = Forwarded::new(api, &frame, eras, Some(pass));
                self.pass_on(&mut frame, sent).await
            }
        }
    }

    async fn pass_on(&mut self, frame: &mut Frame<'a>, mut sent: Forwarded<'a>) -> Result<(), Closed> {
        let destination = sent.api.destination;
        if matches!(destination, Destination::Disks | Destination::Listing(_))
            && self.session.has_lost_its_broker(self.session.chosen_era(&sent.eras))
        {
            return Err(Closed::because("its broker has left the cluster"));
        }
        sent.withheld = self.withhold(&sent, frame).await?;
        let joined = if removed_brokers::is_concerned(&sent)
            && let Some(response) = Box::pin(self.answer_as_former(&sent, &frame.bytes)).await?
        {
            Some(response)
        } else if sent.eras.away.is_some()
            && matches!(destination, Destination::Owners(_) | Destination::Coordinator | Destination::Both)
        {
            Some(Box::pin(self.join(&sent, frame.bytes.clone())).await?)
        } else if self.must_convert(&sent) {
            Some(Box::pin(self.ask_chosen(&sent, frame.bytes.clone())).await?)
        } else {
            None
        };
        if let Some(response) = joined {
            sent.source = Source::Joined(response);
            return self.send_parts(Vec::<(_, Bytes)>::new(), sent).await;
        }
        match self.reroute(&mut sent, frame).await? {
            Some(parts) => self.send_parts(parts, sent).await,
            None => self.send(framed(frame.bytes.clone()), sent).await,
        }
    }

    fn client(&self, frame: &[u8]) -> Client {
        Client {
            principal: self.session.client.principal.name().to_owned(),
            client_id: client_id(frame).chars().take(CLIENT_ID_CHARS_MAX).collect(),
            host: self.requests.host().to_string(),
        }
    }

    fn list(&mut self, frame: &[u8]) {
        let client = self.client(frame);
        self.watched_as = verbatim_engine::watch::client_name(&client.client_id, &client.host).into();
        self.application = client.application().into();
        self.session.client_id.clone_from(&client.client_id);
        self.noted_as = self.shared.clusters.active().link.application_of(&client);
        self.needs.identify(&self.noted_as, &client.client_id);
        self.listing = Some(self.shared.clients.add(client, &self.session.client));
    }

    async fn translate(
        &mut self,
        api: &'static Api,
        mut frame: Frame<'a>,
        shapes: Shapes,
    ) -> Result<(), Closed> {
        let shared = self.shared;
        let own_id = resets::POSITIONING.contains(&api.key).then(|| client_id(&frame.bytes).into_owned());
        let fetch = (api.key == api::FETCH && shared.clusters.target.is_some()).then(|| frame.bytes.clone());
        let mut request =
            shapes.request(frame.version, std::mem::take(&mut frame.bytes)).map_err(Closed::because)?;
        self.needs.note_settings(api.key, &request);
        let ticket = self.ticket_for(api, frame.version, &request).await;
        let may_create_topics = ticket.may_create_topics;
        let Some(pass) = self.admit(ticket).await? else { return Ok(()) };
        let eras = Arc::clone(&pass.eras);
        let conversion = self.convert_offsets(&pass, shapes, &mut frame, &mut request);
        leader_epochs::for_cluster(&eras, &mut request);
        let principal = self.session.client.principal.name();
        let resuming = own_id.and_then(|id| eras.all().rev().find_map(|era| era.resuming(&id, principal)));
        let clusters = BTreeSet::from_iter(pass.subject.eras(&eras).map(|era| eras.is_away(era)));
        if clusters.len() < 2 && (api.destination == Destination::Coordinator || resuming.is_some()) {
            let kind = (api, frame.version, shapes);
            return Box::pin(self.exchange(kind, &pass, resuming, request, conversion)).await;
        } else if resuming.is_some() && api.key == api::LIST_OFFSETS {
            return Err(Closed::because("it resets positions by outdated metadata"));
        } else if api.key == api::FETCH && eras.are_several() {
            let is_away = eras.is_away(self.session.chosen_era(&eras));
            self.fetched.end_if_outdated(&mut request, clusters.contains(&!is_away));
        } else if eras.away.is_none() {
            topic_ids::for_cluster(&shared.clusters.switch.directory, &eras, Location::Home, &mut request);
        }
        let mut sent = Forwarded::new(api, &frame, Arc::clone(&eras), Some(pass.clone()));
        sent.conversion = conversion;
        sent.kind = match api.key {
            api::METADATA => Kind::Metadata { may_create_topics },
            api::LIST_OFFSETS => Kind::ListOffsets(Searches::of(&eras, &request)),
            _ => Kind::Other,
        };
        frame.bytes = request.into_frame();
        let Some(bytes) = fetch else { return self.pass_on(&mut frame, sent).await };
        let (recall, recalled) = oneshot::channel();
        sent.kind = Kind::Fetch { recalled };
        self.pass_on(&mut frame, sent).await?;
        self.fetching = Some(Box::new(Fetching { frame: Frame { bytes, ..frame }, pass, recall }));
        Ok(())
    }

    async fn send(&mut self, frame: impl Buf, sent: Forwarded<'a>) -> Result<(), Closed> {
        let era = if sent.api.destination == Destination::Home {
            &sent.eras.rest
        } else {
            self.session.chosen_era(&sent.eras)
        };
        let home = self.session.broker(era).await.map_err(upstream)?;
        self.send_parts(vec![(home, frame)], sent).await
    }

    async fn send_parts(
        &mut self,
        parts: Vec<(BrokerId, impl Buf)>,
        mut sent: Forwarded<'a>,
    ) -> Result<(), Closed> {
        let shared = self.shared;
        let pass = sent.pass.clone().filter(|_| !sent.api.only_reads());
        if let Source::Brokers(brokers) = &mut sent.source {
            brokers.extend(parts.iter().map(|(node, _)| *node));
        }
        sent.application = Arc::clone(&self.noted_as);
        for ((role, _), _) in &parts {
            self.require(*role, sent.api.key, sent.lowered().unwrap_or(sent.version), sent.pass.as_ref())?;
        }

        shared.counters.requests.add(1);
        shared.counters.request_bytes.add(parts.iter().map(|(_, frame)| frame.remaining()).sum());
        // A switch must know the result of each change, also if its client has gone.
        let is_awaited = pass.is_some() && shared.clusters.translates() && !Mutant::DroppedWrites.is_active();
        sent.unanswered = is_awaited.then(|| self.unanswered.clone());
        let has_response = !sent.has_acks_0() || shared.clusters.translates();
        let expected =
            if has_response { Expected::Response(Box::new(sent)) } else { Expected::Ready(Bytes::new()) };
        let is_allowed = || pass.as_ref().is_none_or(|pass| shared.clusters.switch.gate.honors(pass));
        only_while(is_allowed, self.session.send(parts, expected))
            .await
            .ok_or_else(|| Closed::because(NO_LEASE))?
            .map_err(upstream)
    }
}

fn client_id(frame: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(messages::split_header(frame).unwrap_or_default().0)
}

fn whole(response: Bytes) -> Bytes {
    let mut frame = framed(response);
    frame.copy_to_bytes(frame.remaining())
}

fn upstream(error: ClientError) -> Closed {
    Closed::because(format!("the way to its broker has failed: {error}"))
}
