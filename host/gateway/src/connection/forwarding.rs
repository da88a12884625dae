//! The half of a connection that reads the client's requests.

mod admission;
mod greeting;
mod ownership;
mod routing;
mod withholding;
mod writes;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::sync::oneshot;
use verbatim_net::Writer;
use verbatim_net::client::ClientError;
use verbatim_net::server::relay::{Closed, Frame, Received, Requests};
use verbatim_protocol::ApiKey;
use verbatim_protocol::shape::fields::Shapes;
use verbatim_protocol::shape::transactions::TXN_OFFSET_COMMIT;
use verbatim_switch::mutant::Mutant;
use verbatim_switch::{Client, Effect, Era, Pass, Stage, only_while};

use self::admission::{admit, effect};
use super::session::Session;
use crate::brokers::Entrance;
use crate::clients::Listing;
use crate::copies::Positions;
use crate::field;
use crate::produce::Unforwarded;
use crate::shared::Shared;
use crate::translation::{self, Exchange, logs, offers, resets, transactions};
use crate::upstream::expected::{Expected, Forwarded, Queue, Unanswered};
use crate::upstream::pool::Pool;
use crate::upstream::{NO_LEASE, framed};
use crate::versions;

const CLIENT_ID_CHARS_MAX: usize = 128;
/// ListGroups, AlterReplicaLogDirs, DescribeLogDirs and ListTransactions. They name no broker, so a substitute would answer for itself.
const ABOUT_ONE_BROKER: [i16; 4] = [16, 34, 35, 66];

pub(super) enum End {
    /// With the reason for which it gets no more responses, unless it has closed the connection.
    ClientGone(Result<(), Closed>),
    Shutdown,
}

pub(super) struct Forwarder<'a> {
    shared: &'a Shared,
    requests: Requests<'a, Shared>,
    queue: Queue<'a>,
    unanswered: Unanswered,
    session: Session<'a>,
    listing: Option<Listing<'a>>,
    /// It decides the era. The name under which its accesses are noted differs if there are too many applications.
    application: Arc<str>,
    noted_as: Arc<str>,
    unforwarded: Unforwarded,
    fetching: Option<Box<Fetching<'a>>>,
    /// True once a fetch has needed a correction. The later ones of its session need not name the topic again.
    has_positions: bool,
    is_librdkafka: bool,
}

/// The last request, if it is a fetch. At a switch, it is repeated at the next cluster instead of waiting for its time limit.
struct Fetching<'a> {
    frame: Frame<'a>,
    era: u16,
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
            listing: None,
            application: Arc::default(),
            noted_as: Arc::default(),
            unforwarded: Unforwarded::default(),
            fetching: None,
            has_positions: false,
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
    pub(super) fn finish(self) -> Option<Vec<Writer>> {
        self.session.upstream.map(Pool::into_writers)
    }

    async fn follow_fetch(
        &mut self,
        Fetching { frame, era, mut recall }: Fetching<'a>,
    ) -> Result<(), Closed> {
        let (gate, application) = (&self.shared.switch.gate, Arc::clone(&self.application));
        let has_switched = async {
            tokio::select! {
                biased;
                () = recall.closed() => false,
                () = gate.after(&application, era) => true,
            }
        };
        if self.requests.while_silent(has_switched).await == Some(true) && recall.send(()).is_ok() {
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
        let (Frame { key, version, .. }, gate) = (&frame, &self.shared.switch.gate);
        let (translates, is_produce) = (self.shared.translates(), *key == ApiKey::Produce.number());
        let is_translated = || {
            offers::range(*key, gate.eras().number_of(&self.application))
                .is_some_and(|all| all.contains(version))
        };
        if !versions::is_offered(*key, *version)
            || is_produce && *version < ApiKey::Produce.api().min
            || translates && !is_translated()
        {
            return Err(Closed::because(format!(
                "the gateway does not offer version {version} of API {key}"
            )));
        }
        if is_produce {
            return self.produce(frame).await;
        } else if self.requests.has_closed() {
            return Ok(());
        } else if !translates && gate.stage() < Stage::Holding {
            let sent = forwarded(&frame, gate.era(), None);
            return self.pass_on(&mut frame, sent).await;
        } else if let Some(shapes) = translation::shapes(*key) {
            return Box::pin(self.translate(frame, shapes)).await;
        }
        let admitted = async {
            let pass = admit(self.shared, &self.application, effect(*key), "").await?;
            if translation::DELETING.contains(key) {
                pass.era.until_arrived(|group| translation::may_name(&frame.bytes, group)).await;
            }
            Ok::<_, Closed>(pass)
        };
        let Some(pass) = self.requests.unless_closed(admitted).await.transpose()? else { return Ok(()) };
        let key = *key;
        if let Some(split) = pass.split.as_ref().filter(|_| translation::DELETING.contains(&key))
            && let Some(reason) = Box::pin(self.foreign_deletion(split, &mut frame)).await?
        {
            drop(pass);
            return ownership::refuse(reason).await;
        }
        if offers::IMMOVABLE_HEARTBEATS.contains(&key) {
            let broker = self.session.at_home(&pass.era).await.map_err(upstream)?;
            let response = broker.ask(frame.bytes.clone(), Duration::ZERO).await.map_err(upstream)?;
            offers::note_immovable(&self.shared.switch.usage, &self.noted_as, &frame.bytes, &response);
            return self.respond(whole(response)).await;
        }
        let sent = forwarded(&frame, Arc::clone(&pass.era), Some(pass));
        self.pass_on(&mut frame, sent).await
    }

    async fn pass_on(&mut self, frame: &mut Frame<'a>, mut sent: Forwarded<'a>) -> Result<(), Closed> {
        if ABOUT_ONE_BROKER.contains(&frame.key) && self.session.has_lost_its_broker(&sent.era) {
            return Err(Closed::because("its broker has left the cluster"));
        }
        sent.withheld = self.withhold(&sent, frame).await?;
        match self.reroute(&sent.era, frame).await? {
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
        self.application = client.application().into();
        self.noted_as = self.shared.active().site.application_of(&client);
        self.listing = Some(self.shared.clients.add(client, &self.session.client));
    }

    async fn translate(&mut self, mut frame: Frame<'a>, shapes: Shapes) -> Result<(), Closed> {
        let (shared, key, version, bytes) = (self.shared, frame.key, frame.version, frame.bytes.len());
        let own_id = resets::POSITIONING.contains(&key).then(|| client_id(&frame.bytes).into_owned());
        let fetch = (key == ApiKey::Fetch.number() && shared.target.is_some()).then(|| frame.bytes.clone());
        let mut request =
            shapes.request(version, std::mem::take(&mut frame.bytes)).map_err(Closed::because)?;
        let name =
            if translation::COORDINATED.contains(&key) { request.text(field::TRANSACTIONAL_ID) } else { "" };
        let begun = if transactions::BEGINNING.contains(&key) { name } else { "" };
        // The marker of a transaction is a write to each of its partitions.
        let marked = transactions::added_topics(key, &request);
        let effect = if marked.is_empty() { effect(key) } else { Effect::Writes(&marked) };
        let admitted = admit(shared, &self.application, effect, begun);
        let Some(pass) = self.requests.unless_closed(admitted).await.transpose()? else { return Ok(()) };
        if let Some(split) = &pass.split
            && let Some(reason) = Box::pin(self.foreign_request(split, key, &request, &marked)).await?
        {
            drop(pass);
            return ownership::refuse(reason).await;
        }
        shared.switch.usage.renew(name);
        logs::for_cluster(&pass.era, &mut request);
        let resuming = own_id.and_then(|id| pass.era.resuming(&id, self.session.client.principal.name()));
        if !translation::COORDINATED.contains(&key) && resuming.is_none() {
            let split = pass.split.as_ref().filter(|_| fetch.is_some());
            let positions =
                split.and_then(|split| Positions::of(split, &self.application, &request, self.has_positions));
            self.has_positions |= positions.is_some();
            let sent = Forwarded { positions, ..forwarded(&frame, Arc::clone(&pass.era), Some(pass)) };
            frame.bytes = request.into_frame();
            return self.pass_on_translated(frame, fetch, sent).await;
        }
        let (client, pool) = (&mut self.requests, self.session.upstream(&pass.era).await.map_err(upstream)?);
        let mut exchange = Exchange {
            shared,
            era: &pass.era,
            application: &self.noted_as,
            key,
            version,
            shapes,
            client,
            pool,
        };
        let exchanged = async {
            match &resuming {
                None => exchange.with_transaction(request).await,
                Some(client) => exchange.with_resets(client, request).await,
            }
        };
        let response = only_while(|| shared.switch.gate.honors(&pass), exchanged).await;
        if self.requests.has_closed() {
            return Ok(());
        }
        let mut response = response
            .ok_or_else(|| Closed::because(NO_LEASE))?
            .map_err(|error| Closed::because(format!("{error:#}")))?;
        logs::for_client(&pass.era, key, &mut response);
        let response = whole(response.into_frame());
        shared.counters.requests.add(1);
        shared.counters.request_bytes.add(bytes);
        shared.counters.response_bytes.add(response.len());
        self.respond(response).await
    }

    /// Passes on a request. `fetch` has the bytes of one that a switch may have to repeat.
    async fn pass_on_translated(
        &mut self,
        mut frame: Frame<'a>,
        fetch: Option<Bytes>,
        mut sent: Forwarded<'a>,
    ) -> Result<(), Closed> {
        let era = sent.era.number;
        let Some(bytes) = fetch else { return self.pass_on(&mut frame, sent).await };
        let (recall, recalled) = oneshot::channel();
        sent.recalled = Some(recalled);
        self.pass_on(&mut frame, sent).await?;
        self.fetching = Some(Box::new(Fetching { frame: Frame { bytes, ..frame }, era, recall }));
        Ok(())
    }

    async fn send(&mut self, frame: impl Buf, sent: Forwarded<'a>) -> Result<(), Closed> {
        let home = self.session.upstream(&sent.era).await.map_err(upstream)?.home.id;
        self.send_parts(vec![(home, frame)], sent).await
    }

    async fn send_parts(
        &mut self,
        parts: Vec<(i32, impl Buf)>,
        mut sent: Forwarded<'a>,
    ) -> Result<(), Closed> {
        let (shared, pass) = (self.shared, sent.pass.clone().filter(|_| !translation::only_reads(sent.key)));
        // The parts are for the connections that it has now.
        let pool = self.session.upstream.as_mut().ok_or_else(|| Closed::because("it has no broker"))?;
        sent.brokers = parts.iter().map(|(node, _)| *node).collect();
        sent.application = Arc::clone(&self.noted_as);
        sent.is_rerouted = sent.brokers != [pool.home.id];
        shared.counters.requests.add(1);
        shared.counters.request_bytes.add(parts.iter().map(|(_, frame)| frame.remaining()).sum());
        // A switch must know the result of each change, also if its client has gone.
        let is_awaited = pass.is_some() && shared.translates() && !Mutant::DroppedWrites.is_active();
        sent.unanswered = is_awaited.then(|| self.unanswered.clone());
        let has_response = !sent.has_acks_0 || shared.translates();
        let expected =
            if has_response { Expected::Response(Box::new(sent)) } else { Expected::Ready(Bytes::new()) };
        let is_allowed = || pass.as_ref().is_none_or(|pass| shared.switch.gate.honors(pass));
        only_while(is_allowed, pool.send(parts, expected))
            .await
            .ok_or_else(|| Closed::because(NO_LEASE))?
            .map_err(upstream)
    }
}

fn forwarded<'a>(frame: &Frame<'a>, era: Arc<Era>, pass: Option<Pass>) -> Forwarded<'a> {
    let Frame { key, version, correlation_id, .. } = *frame;
    Forwarded {
        key,
        version,
        correlation_id,
        brokers: Vec::new(),
        is_rerouted: false,
        detour: None,
        recalled: None,
        refused: None,
        withheld: None,
        positions: None,
        written: Default::default(),
        first_batches: Vec::new(),
        sequences: Default::default(),
        enlarged: Default::default(),
        era,
        application: Arc::default(),
        pass,
        unanswered: None,
        producer: None,
        has_acks_0: false,
    }
}

fn client_id(frame: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(translation::split_header(frame).unwrap_or_default().0)
}

fn whole(response: Bytes) -> Bytes {
    let mut frame = framed(response);
    frame.copy_to_bytes(frame.remaining())
}

fn upstream(error: ClientError) -> Closed {
    Closed::because(format!("the way to its broker has failed: {error}"))
}
