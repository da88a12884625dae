//! Opens the connection of a client to a broker, or takes a spare that was opened before a switch.
//!
//! Services also limit the rate of logins, so a spare logs in if the credentials are from a file. It never does with those
//! that a client has presented: the cluster checks these, and another client with the same name must not skip that.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::Instant;
use verbatim_client::BoxFuture;
use verbatim_net::client::{Channel, ClientError, Security};
use verbatim_net::server::relay::Identity;
use verbatim_net::{Reader, Writer};
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::{
    ApiVersionsRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{RequestBody, response};
use verbatim_switch::{Spares, Wish};

use super::framing::{closed, first_response, framed, own_frame, within};

const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Apache Kafka lets a client authenticate again only once a second.
const SESSION_MIN: Duration = Duration::from_millis(1_100);
/// The first version with the lifetime of a session.
pub(crate) const SASL_VERSION: i16 = 1;

/// What a broker learns of a client before its login.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) client: Arc<Identity>,
    /// The client's ApiVersions request, which tells the broker the name of its software.
    pub(crate) greeting: Option<Bytes>,
    /// The part of it that follows the client id.
    pub(crate) software: Bytes,
}

/// A connection that a client will need after a switch.
pub(crate) struct Spare {
    pub(crate) address: String,
    pub(crate) caller: Caller,
    pub(crate) security: Security,
    /// True if all clients with its principal get these settings.
    pub(crate) is_shared: bool,
}

/// A connection that has carried no request of a client yet, apart from its greeting.
pub(crate) struct Opened {
    pub(crate) reader: Reader,
    pub(crate) writer: Writer,
    /// The time from which on its session must be renewed.
    pub(crate) due: Option<Instant>,
    address: String,
    is_encrypted: bool,
    /// The settings with which it has logged in.
    login: Option<Security>,
}

impl Caller {
    /// Returns what a spare must have in common with it. The principal decides the certificate.
    pub(crate) fn kind(&self) -> (String, Bytes) {
        (self.client.principal.name().to_owned(), self.software.clone())
    }

    /// Returns a connection that has logged in with these settings.
    pub(crate) async fn connect(
        &self,
        address: &str,
        security: &Security,
        spares: &Spares<Spare>,
    ) -> Result<Opened, ClientError> {
        let fits = |spare: &Opened| spare.login.as_ref().is_none_or(|login| login == security);
        within("connection", CONNECT_MAX, async {
            match spares.take(address, &self.kind()).filter(fits) {
                Some(spare) if spare.login.is_some() => Ok(spare),
                Some(spare) => spare.log_in(security).await,
                None => Opened::new(address, security, self.greeting.clone()).await?.log_in(security).await,
            }
        })
        .await
    }
}

impl Wish for Spare {
    type Kind = (String, Bytes);
    type Connection = Opened;

    fn address(&self) -> &str {
        &self.address
    }

    fn kind(&self) -> Self::Kind {
        self.caller.kind()
    }

    fn open(&self) -> BoxFuture<'_, Result<Opened, ClientError>> {
        Box::pin(within("connection", CONNECT_MAX, async {
            let own = own_frame(0, &ApiVersionsRequest::default())?.slice(LENGTH_BYTES..);
            let greeting = self.caller.greeting.clone().unwrap_or(own);
            let opened = Opened::new(&self.address, &self.security, Some(greeting)).await?;
            if self.is_shared { opened.log_in(&self.security).await } else { Ok(opened) }
        }))
    }

    fn is_open(opened: &mut Opened) -> bool {
        opened.reader.read_u8().now_or_never().is_none()
    }
}

impl Opened {
    async fn new(address: &str, security: &Security, greeting: Option<Bytes>) -> Result<Self, ClientError> {
        let (reader, writer) = security.open(address).await?;
        let is_encrypted = security.protocol().ends_with("SSL");
        let mut opened =
            Self { reader, writer, due: None, address: address.to_owned(), is_encrypted, login: None };
        if let Some(greeting) = greeting {
            opened.exchange(greeting).await?;
        }
        Ok(opened)
    }

    async fn log_in(mut self, security: &Security) -> Result<Self, ClientError> {
        self.due = renewal(security.log_in(&mut self).await?);
        Ok(Self { login: Some(security.clone()), ..self })
    }

    async fn exchange(&mut self, frame: Bytes) -> Result<Bytes, ClientError> {
        self.writer.write_all_buf(&mut framed(frame)).await.map_err(closed)?;
        self.writer.flush().await.map_err(closed)?;
        first_response(&mut self.reader).await.ok_or_else(|| closed("by the broker"))
    }

    async fn call<R: RequestBody>(&mut self, request: R) -> Result<R::Response, ClientError> {
        let frame = own_frame(SASL_VERSION, &request)?.slice(LENGTH_BYTES..);
        Ok(response::decode::<R>(SASL_VERSION, self.exchange(frame).await?, Limits::RESPONSE)?)
    }
}

impl Channel for Opened {
    fn address(&self) -> &str {
        &self.address
    }

    fn is_encrypted(&self) -> bool {
        self.is_encrypted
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

/// Returns the time from which on a new session with this lifetime is renewed before a request.
pub(crate) fn renewal(lifetime: Option<Duration>) -> Option<Instant> {
    lifetime.and_then(|lifetime| Instant::now().checked_add((lifetime / 5 * 4).max(SESSION_MIN)))
}
