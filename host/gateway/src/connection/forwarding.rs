//! The half of a connection that reads the client's requests.

mod routing;
mod withholding;
mod writes;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::sync::oneshot;
use tokio::time::timeout;
use verbatim_net::Writer;
use verbatim_net::client::ClientError;
use verbatim_net::server::relay::{BUFFER_BYTES, Closed, Frame, LoginStep, Received, Requests};
use verbatim_protocol::shape::fields::Shapes;
use verbatim_protocol::{ApiKey, response};
use verbatim_switch::mutant::Mutant;
use verbatim_switch::{Client, Era, Pass, Stage, only_while};

use super::session::Session;
use crate::brokers::Entrance;
use crate::clients::Listing;
use crate::produce::Gaps;
use crate::shared::Shared;
use crate::translation::{self, Exchange, logs, offers, resets, transactions};
use crate::upstream::expected::{Expected, Forwarded, Queue, Unanswered};
use crate::upstream::pool::Pool;
use crate::upstream::{NO_LEASE, framed};
use crate::versions;

/// The time for which a request waits for the end of a hold, and otherwise for a new lease.
const HOLD_MAX: Duration = Duration::from_secs(40);
const WAIT_MAX: Duration = Duration::from_secs(10);
const CLIENT_ID_CHARS_MAX: usize = 128;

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
    application: Arc<str>,
    gaps: Gaps,
    fetching: Option<Box<Fetching<'a>>>,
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
        let session = Session::new(shared, entrance, requests.identity(), queue.clone());
        Self {
            shared,
            requests,
            queue,
            unanswered,
            session,
            listing: None,
            application: Arc::default(),
            gaps: Gaps::default(),
            fetching: None,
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
        let gate = &self.shared.switch.gate;
        let has_switched = async {
            tokio::select! {
                biased;
                () = recall.closed() => false,
                () = gate.after(era) => true,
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

    async fn offer(&mut self, frame: Frame<'a>) -> Result<(), Closed> {
        let era = self.shared.switch.gate.era();
        let mut known = self.session.versions(&era).await?;
        if self.shared.translates(&era) {
            offers::restrict(
                &mut known,
                era.number,
                self.shared.other_side(&era).and_then(|other| other.versions.last()),
            );
        }
        let (version, offered) = versions::offer(known, frame.version);
        if offered.error_code == 0 && frame.bytes.len() <= BUFFER_BYTES {
            self.session.greeting = Some(frame.bytes);
        }
        self.respond(
            response::encode(version, frame.correlation_id, &offered.into()).map_err(Closed::because)?,
        )
        .await
    }

    /// Answers a step of the login. The last one succeeds only if the cluster accepts the client too.
    async fn log_in(&mut self, mut step: LoginStep) -> Result<(), Closed> {
        if let Some(client) = step.identity.take() {
            self.listing = None;
            match self.session.log_in(&self.shared.switch.gate.era(), client).await {
                Err(denied @ ClientError::Denied { .. }) => step.refuse(denied.to_string()).await,
                // Clients would take a refusal as final.
                other => other.map_err(upstream)?,
            }
        }
        let (frame, refusal) = step.finish()?;
        self.respond(frame).await?;
        refusal.map_or(Ok(()), Err)
    }

    async fn forward(&mut self, mut frame: Frame<'a>) -> Result<(), Closed> {
        let (Frame { key, version, .. }, gate) = (&frame, &self.shared.switch.gate);
        let (era, is_produce) = (gate.era(), *key == ApiKey::Produce.number());
        let translates = self.shared.translates(&era);
        if !versions::is_offered(*key, *version)
            || is_produce && *version < ApiKey::Produce.api().min
            || translates && !offers::range(*key, era.number).is_some_and(|range| range.contains(version))
        {
            return Err(Closed::because(format!(
                "the gateway does not offer version {version} of API {key}"
            )));
        }
        if self.listing.is_none() {
            self.list(&frame.bytes);
        }
        if is_produce {
            return self.produce(frame).await;
        } else if self.requests.has_closed() {
            return Ok(());
        } else if !translates && gate.stage() < Stage::Holding {
            let sent = forwarded(&frame, era, None);
            return self.pass_on(&mut frame, sent).await;
        } else if let Some(shapes) = translation::shapes(*key) {
            return Box::pin(self.translate(frame, shapes)).await;
        }
        let admitted = async {
            let pass = admit(self.shared, *key, "").await?;
            if translation::DELETING.contains(key) {
                pass.era.until_arrived(|group| translation::may_name(&frame.bytes, group)).await;
            }
            Ok::<_, Closed>(pass)
        };
        let Some(pass) = self.requests.unless_closed(admitted).await.transpose()? else { return Ok(()) };
        if offers::IMMOVABLE_HEARTBEATS.contains(key) {
            let broker = self.session.at_home(&pass.era).await.map_err(upstream)?;
            let response = broker.ask(frame.bytes.clone(), Duration::ZERO).await.map_err(upstream)?;
            offers::note_immovable(&pass.era, &self.application, &frame.bytes, &response);
            return self.respond(whole(response)).await;
        }
        let sent = forwarded(&frame, Arc::clone(&pass.era), Some(pass));
        self.pass_on(&mut frame, sent).await
    }

    async fn pass_on(&mut self, frame: &mut Frame<'a>, mut sent: Forwarded<'a>) -> Result<(), Closed> {
        sent.withheld = self.withhold(&sent.era, frame).await?;
        match self.reroute(&sent.era, frame).await? {
            Some(parts) => self.send_parts(parts, sent).await,
            None => self.send(framed(frame.bytes.clone()), sent).await,
        }
    }

    fn list(&mut self, frame: &[u8]) {
        let client = Client {
            principal: self.session.client.principal.name().to_owned(),
            client_id: client_id(frame).chars().take(CLIENT_ID_CHARS_MAX).collect(),
            host: self.requests.host().to_string(),
        };
        self.application = self.shared.active().site.application_of(&client);
        self.listing = Some(self.shared.clients.add(client, &self.session.client));
    }

    async fn translate(&mut self, mut frame: Frame<'a>, shapes: Shapes) -> Result<(), Closed> {
        let (shared, key, version, bytes) = (self.shared, frame.key, frame.version, frame.bytes.len());
        let own_id = resets::POSITIONING.contains(&key).then(|| client_id(&frame.bytes).into_owned());
        let fetch = (key == ApiKey::Fetch.number() && shared.target.is_some()).then(|| frame.bytes.clone());
        let mut request =
            shapes.request(version, std::mem::take(&mut frame.bytes)).map_err(Closed::because)?;
        let name =
            if translation::COORDINATED.contains(&key) { request.text("transactional_id") } else { "" };
        let begun = if transactions::BEGINNING.contains(&key) { name } else { "" };
        let Some(pass) = self.requests.unless_closed(admit(shared, key, begun)).await.transpose()? else {
            return Ok(());
        };
        pass.era.usage.renew(name);
        logs::for_cluster(&pass.era, &mut request);
        let resuming = own_id.and_then(|id| pass.era.resuming(&id, self.session.client.principal.name()));
        if !translation::COORDINATED.contains(&key) && resuming.is_none() {
            frame.bytes = request.into_frame();
            return self.pass_on_translated(frame, fetch, pass).await;
        }
        let (client, pool) = (&mut self.requests, self.session.upstream(&pass.era).await.map_err(upstream)?);
        let mut exchange = Exchange {
            shared,
            era: &pass.era,
            application: &self.application,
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
        pass: Pass,
    ) -> Result<(), Closed> {
        let (era, mut sent) = (pass.era.number, forwarded(&frame, Arc::clone(&pass.era), Some(pass)));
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
        sent.application = Arc::clone(&self.application);
        sent.is_rerouted = sent.brokers != [pool.home.id];
        shared.counters.requests.add(1);
        shared.counters.request_bytes.add(parts.iter().map(|(_, frame)| frame.remaining()).sum());
        // A switch must know the fate of each change, also if its client has gone.
        let is_awaited = pass.is_some() && shared.translates(&sent.era) && !Mutant::DroppedWrites.is_active();
        sent.unanswered = is_awaited.then(|| self.unanswered.clone());
        let has_response = !sent.is_unwanted || shared.translates(&sent.era);
        let expected =
            if has_response { Expected::Response(Box::new(sent)) } else { Expected::Ready(Bytes::new()) };
        let is_allowed = || pass.as_ref().is_none_or(|pass| shared.switch.gate.honors(pass));
        only_while(is_allowed, pool.send(parts, expected))
            .await
            .ok_or_else(|| Closed::because(NO_LEASE))?
            .map_err(upstream)
    }
}

/// Waits at the gate. `transactional_id` is empty unless the request may begin a transaction.
async fn admit(shared: &Shared, key: i16, transactional_id: &str) -> Result<Pass, Closed> {
    let (gate, limit) = (&shared.switch.gate, if shared.target.is_some() { HOLD_MAX } else { WAIT_MAX });
    let entered = async {
        if key == ApiKey::Produce.number() {
            gate.until_current().await;
        }
        match transactional_id {
            "" => gate.enter(!translation::only_reads(key)).await,
            id => gate.enter_transaction(id).await,
        }
    };
    timeout(limit, entered).await.map_err(|_| {
        let why = shared.switch.obstacle().unwrap_or_else(|| "a switch holds the clients".to_owned());
        Closed::because(format!("a request was not forwarded: {why}"))
    })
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
        written: Default::default(),
        sequences: Default::default(),
        enlarged: Default::default(),
        era,
        application: Arc::default(),
        pass,
        unanswered: None,
        producer: None,
        is_unwanted: false,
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
