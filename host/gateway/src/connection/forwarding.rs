//! The half of a connection that reads the client's requests.

use bytes::{Buf, Bytes};
use verbatim_client::cluster::Broker;
use verbatim_net::Writer;
use verbatim_net::client::ClientError;
use verbatim_net::server::relay::{BUFFER_BYTES, Closed, Frame, Identity, LoginStep, Received, Requests};
use verbatim_protocol::messages::ApiVersionsResponse;
use verbatim_protocol::outgoing::Outgoing;
use verbatim_protocol::request::Decoded;
use verbatim_protocol::{ApiKey, Request, response};

use super::expected::{Expected, Forwarded, Queue};
use super::upstream::{Upstream, framed};
use crate::produce::{self, Judged};
use crate::shared::Shared;
use crate::versions;

const NO_BROKER: &str = "no broker runs behind this port";
const LOGIN_REMEDY: &str =
    "Put client properties that the cluster accepts into its file in the folder --logins.";

pub(super) enum End {
    ClientGone,
    Shutdown,
}

pub(super) struct Forwarder<'a> {
    shared: &'a Shared,
    requests: Requests<'a, Shared>,
    queue: Queue<'a>,
    /// The brokers that may serve the connection. Only one remains once the client knows its versions.
    brokers: Vec<Broker>,
    greeting: Option<Bytes>,
    upstream: Option<Upstream<'a>>,
}

impl<'a> Forwarder<'a> {
    pub(super) fn new(shared: &'a Shared, requests: Requests<'a, Shared>, queue: Queue<'a>) -> Self {
        Self {
            shared,
            brokers: shared.brokers.behind(requests.port()),
            requests,
            queue,
            greeting: None,
            upstream: None,
        }
    }

    pub(super) async fn run(&mut self) -> Result<End, Closed> {
        // The futures are boxed, because most connections are idle.
        loop {
            match self.requests.next().await? {
                Received::Closed => return Ok(End::ClientGone),
                Received::Stopping => return Ok(End::Shutdown),
                Received::Login(step) => Box::pin(self.log_in(*step)).await?,
                Received::Request(frame) if frame.key == ApiKey::ApiVersions.number() => {
                    Box::pin(self.offer(frame)).await?
                }
                Received::Request(frame) => Box::pin(self.forward(frame)).await?,
            }
        }
    }

    /// Ends the queue, and returns what keeps the connection to the broker open.
    pub(super) fn finish(self) -> Option<Writer> {
        self.upstream.map(|upstream| upstream.writer)
    }

    async fn respond(&mut self, frame: Bytes) -> Result<(), Closed> {
        self.queue.send(Expected::Ready(frame)).await.map_err(Closed::because)
    }

    async fn offer(&mut self, frame: Frame<'a>) -> Result<(), Closed> {
        let (version, offered) = versions::offer(self.versions().await?, frame.version);
        if offered.error_code == 0 && frame.bytes.len() <= BUFFER_BYTES {
            self.greeting = Some(frame.bytes);
        }
        self.respond(
            response::encode(version, frame.correlation_id, &offered.into()).map_err(Closed::because)?,
        )
        .await
    }

    async fn versions(&mut self) -> Result<ApiVersionsResponse, Closed> {
        let mut problem = NO_BROKER.to_owned();
        for broker in std::mem::take(&mut self.brokers) {
            match self.shared.versions.of(&self.shared.cluster, broker.id).await {
                Ok(response) => {
                    self.brokers = vec![broker];
                    return Ok(response);
                }
                Err(error) => problem = format!("broker {} does not respond: {}", broker.id, error.cause()),
            }
        }
        Err(Closed::because(problem))
    }

    /// Answers a step of the login. The last one succeeds only if the cluster accepts the client too.
    async fn log_in(&mut self, mut step: LoginStep) -> Result<(), Closed> {
        if let Some(client) = step.identity.take() {
            match self.act_as(&client).await {
                Err(denied @ ClientError::Denied { .. }) => step.refuse(denied.to_string()).await,
                // Clients would take a refusal as final.
                other => other.map_err(upstream)?,
            }
        }
        let (frame, refusal) = step.finish()?;
        self.respond(frame).await?;
        refusal.map_or(Ok(()), Err)
    }

    async fn act_as(&mut self, client: &Identity) -> Result<(), ClientError> {
        let connected = self.connect(client).await;
        if let Ok(()) | Err(ClientError::Denied { .. }) = &connected {
            self.shared.problems.set(
                &format!("client {}", client.principal),
                connected.as_ref().err(),
                LOGIN_REMEDY,
            );
        }
        connected
    }

    async fn connect(&mut self, client: &Identity) -> Result<(), ClientError> {
        let denied = |remedy| ClientError::Denied {
            problem: format!("{} has no login at the cluster", client.principal),
            remedy,
        };
        let security = self.shared.logins.of(client).map_err(denied)?;
        if let Some(upstream) = &mut self.upstream {
            upstream.security = security;
            return Ok(());
        }
        let mut opened = Err(ClientError::Closed { reason: NO_BROKER.to_owned() });
        for broker in std::mem::take(&mut self.brokers) {
            opened = Upstream::open(
                broker.address.clone(),
                security.clone(),
                self.greeting.clone(),
                self.queue.clone(),
            )
            .await;
            self.brokers = vec![broker];
            if !matches!(opened, Err(ClientError::Connect(_))) {
                break;
            }
        }
        opened.map(|upstream| self.upstream = Some(upstream))
    }

    async fn forward(&mut self, mut frame: Frame<'a>) -> Result<(), Closed> {
        let Frame { key, version, correlation_id, .. } = frame;
        if !versions::is_offered(key, version)
            || key == ApiKey::Produce.number() && version < ApiKey::Produce.api().min
        {
            return Err(Closed::because(format!(
                "the gateway does not offer version {version} of API {key}"
            )));
        }
        if self.upstream.is_none() {
            let client = self.requests.identity();
            Box::pin(self.act_as(&client)).await.map_err(upstream)?;
        }
        let response = |refused| Expected::Response(Forwarded { key, version, correlation_id, refused });
        if key != ApiKey::Produce.number() {
            return self.send(framed(frame.bytes), response(None)).await;
        }
        let Decoded { head, request: Request::Produce(request) } = self.requests.decode(&mut frame).await?
        else {
            return Err(Closed::because("the request is not of its API"));
        };
        let acks = request.acks;
        let expected = |refused| if acks == 0 { Expected::Ready(Bytes::new()) } else { response(refused) };
        let Some(Judged { request, refused, .. }) =
            produce::judge(self.shared, request, version).await.map_err(Closed::because)?
        else {
            return self.send(framed(frame.bytes), expected(None)).await;
        };
        if request.topic_data.is_empty() {
            return self.respond(Bytes::new()).await;
        }
        let changed = Outgoing::produce(version, correlation_id, head.client_id.as_deref(), request)
            .map_err(Closed::because)?;
        let refused =
            if refused.is_empty() || acks == 0 { None } else { Some(Box::new((refused, frame.reserved))) };
        self.send(changed, expected(refused)).await
    }

    async fn send(&mut self, frame: impl Buf, expected: Expected<'a>) -> Result<(), Closed> {
        self.shared.counters.requests.add(1);
        self.shared.counters.request_bytes.add(frame.remaining());
        self.upstream
            .as_mut()
            .ok_or_else(|| Closed::because(NO_BROKER))?
            .send(frame, expected)
            .await
            .map_err(upstream)
    }
}

fn upstream(error: ClientError) -> Closed {
    Closed::because(format!("the way to its broker has failed: {error}"))
}
