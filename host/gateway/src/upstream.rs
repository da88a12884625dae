//! A client's connection to a broker. The gateway logs in by itself, so that it needs the client neither to renew nor to replace it.

pub(crate) mod expected;
pub(crate) mod forwarded;
mod framing;
pub(crate) mod leaders;
pub(crate) mod opening;
pub(crate) mod pool;

use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::OptionFuture;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::oneshot;
use tokio::time::Instant;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Broker;
use verbatim_net::client::{Channel, ClientError, Security};
use verbatim_net::{Reader, Writer};
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{RequestBody, response};
use verbatim_switch::Spares;

use self::expected::{Expected, Queue};
use self::framing::first_response;
pub(crate) use self::framing::{closed, framed, own_frame, within};
use self::opening::{Caller, Opened, SASL_VERSION, Spare, renewal};
use crate::clusters::Role;

/// The time for which a broker may read nothing. It does so during a quota's delay, and clients give up sooner.
const WRITE_MAX: Duration = Duration::from_secs(60);
/// The time for renewing a session. An earlier request, such as JoinGroup, may still be waiting.
const RENEWAL_MAX: Duration = Duration::from_secs(330);

pub(crate) const NO_LEASE: &str = "the gateway has not read its rules and its route in time";

pub(crate) struct Upstream<'a> {
    broker: Broker,
    role: Role,
    security: Security,
    writer: Writer,
    /// The read half, which stays here until `attach`. A broker that refuses the login or is silent then affects no
    /// other connection of the client.
    reader: Option<Reader>,
    queue: Queue<'a>,
    /// The time of the last request.
    pub(crate) used: Instant,
    /// The time from which on the session is renewed before a request.
    due: Option<Instant>,
}

impl<'a> Upstream<'a> {
    /// Connects and logs in.
    pub(crate) async fn open(
        (role, broker): (Role, Broker),
        security: Security,
        caller: &Caller,
        spares: &Spares<Spare>,
        queue: Queue<'a>,
    ) -> Result<Self, ClientError> {
        let Opened { reader, writer, due, .. } = caller.connect(&broker.address, &security, spares).await?;
        Ok(Self { broker, role, security, writer, reader: Some(reader), queue, used: Instant::now(), due })
    }

    /// Hands the read half to the responding half of the client's connection.
    async fn attach(mut self) -> Result<Self, ClientError> {
        if let Some(reader) = self.reader.take() {
            self.queue.send(Expected::From((self.role, self.broker.id), reader)).await.map_err(closed)?;
        }
        Ok(self)
    }

    async fn log_in(&mut self) -> Result<(), ClientError> {
        self.due = renewal(self.security.clone().log_in(self).await?);
        Ok(())
    }

    /// Authenticates again if the SASL session is about to expire. Must be called before a request's entry is queued.
    async fn prepare(&mut self) -> Result<(), ClientError> {
        self.used = Instant::now();
        if self.due.is_some_and(|due| due <= self.used) {
            Box::pin(within("authentication", RENEWAL_MAX, self.log_in())).await?;
        }
        Ok(())
    }

    /// Forwards a request of the client, and returns the response to the caller. The broker may have to wait for `delay` first.
    pub(crate) async fn ask(&mut self, frame: Bytes, delay: Duration) -> Result<Bytes, ClientError> {
        self.prepare().await?;
        // The wait is limited, because a closed client connection is not noticed meanwhile.
        within("response", WRITE_MAX + delay, self.exchange(framed(frame))).await
    }

    /// Makes a request of the gateway with the client's login. It waits behind no request for another client.
    pub(crate) async fn look_up<R: RequestBody>(
        &mut self,
        version: i16,
        request: R,
    ) -> Result<R::Response, ClientError> {
        let frame = own_frame(version, &request)?.slice(LENGTH_BYTES..);
        let response = self.ask(frame, Duration::ZERO).await?;
        Ok(response::decode::<R>(version, response, Limits::RESPONSE)?)
    }

    async fn write(&mut self, mut frame: impl Buf) -> Result<(), ClientError> {
        within("progress of a request", WRITE_MAX, async {
            self.writer.write_all_buf(&mut frame).await.map_err(closed)?;
            self.writer.flush().await.map_err(closed)
        })
        .await
    }

    async fn submit(&mut self, frame: impl Buf) -> Result<oneshot::Receiver<Bytes>, ClientError> {
        let (sender, response) = oneshot::channel();
        self.queue.send(Expected::Own((self.role, self.broker.id), sender)).await.map_err(closed)?;
        self.write(frame).await.map(|()| response)
    }

    async fn exchange(&mut self, frame: impl Buf) -> Result<Bytes, ClientError> {
        if self.reader.is_none() {
            return self.submit(frame).await?.await.map_err(|_| closed("by the broker"));
        }
        self.write(frame).await?;
        let response = OptionFuture::from(self.reader.as_mut().map(first_response)).await;
        response.flatten().ok_or_else(|| closed("by the broker"))
    }

    async fn call<R: RequestBody>(&mut self, request: R) -> Result<R::Response, ClientError> {
        let frame = own_frame(SASL_VERSION, &request)?;
        Ok(response::decode::<R>(SASL_VERSION, self.exchange(frame).await?, Limits::RESPONSE)?)
    }
}

impl Channel for Upstream<'_> {
    fn address(&self) -> &str {
        &self.broker.address
    }

    fn is_encrypted(&self) -> bool {
        self.security.protocol().ends_with("SSL")
    }

    fn handshake(
        &mut self,
        request: SaslHandshakeRequest,
    ) -> BoxFuture<'_, Result<SaslHandshakeResponse, ClientError>> {
        Box::pin(self.call(request))
    }

    fn authenticate(
        &mut self,
        request: SaslAuthenticateRequest,
    ) -> BoxFuture<'_, Result<SaslAuthenticateResponse, ClientError>> {
        Box::pin(self.call(request))
    }
}
