//! Connections whose frames a gateway passes on. They have the encryption, the logins and the limits of a server.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BufMut as _, Bytes};
use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use tokio::io::{AsyncReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::coop::unconstrained;
use verbatim_protocol::request::{self, Decoded};
use verbatim_protocol::{ApiKey, ErrorCode, Request, RequestHead, Response, response};

use super::account::{Account, Budget};
use super::connection::{Handler, Link};
use super::ended::Ended;
use super::reading::{self, Frames, Taken};
use super::secured::{Answered, refused};
use super::{Event, Principal, Protection, ScramKeys, ScramMechanism, Server, writing};
use crate::client::Security;
use crate::properties::Secret;
use crate::transport::Writer;

/// The size of the buffer with which one read gets a small frame and its length.
pub const BUFFER_BYTES: usize = 1024;
/// The bytes behind a waiting request within which the end of its connection is noticed.
const AHEAD_BYTES_MAX: usize = 16 << 10;

pub trait Relay: Send + Sync + Sized + 'static {
    /// Serves a connection until it ends.
    fn relay<'a>(
        &'a self,
        requests: Requests<'a, Self>,
        responses: Responses<'a, Self>,
    ) -> impl Future<Output = Result<(), Closed>> + Send + 'a;

    fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys>;

    fn observe(&self, event: Event);
}

/// The reason why a connection is closed, for the log.
#[derive(Debug)]
pub struct Closed(Box<Ended>);

impl Closed {
    pub fn because(reason: impl ToString) -> Self {
        Ended::Service(reason.to_string()).into()
    }
}

impl From<Ended> for Closed {
    fn from(ended: Ended) -> Self {
        Self(Box::new(ended))
    }
}

impl Server {
    /// Works like [`Self::run`] for a relay, on the sockets that arrive in `ports`.
    #[doc(hidden)]
    pub async fn relay<R: Relay>(
        mut self,
        relay: Arc<R>,
        protection: Protection,
        ports: mpsc::UnboundedReceiver<TcpListener>,
        shutdown: impl Future<Output = ()>,
    ) {
        self.protections.push(protection);
        let responses = Arc::new(Budget::new(self.config.in_flight_bytes_max));
        self.accept_for(Arc::new(Relayed { relay, responses }), ports, shutdown).await;
    }
}

struct Relayed<R> {
    relay: Arc<R>,
    /// Responses have their own budget, so that slow consumers cannot stop producers.
    responses: Arc<Budget>,
}

impl<R: Relay> Handler for Relayed<R> {
    fn report(&self, event: Event) {
        self.relay.observe(event);
    }

    async fn handle(link: &Link<'_, Self>, frames: &mut Frames, writer: Writer) -> Result<(), Ended> {
        let Self { relay, responses } = &*link.shared.service;
        let account = &Account::new(Arc::clone(responses), usize::MAX);
        let unbuffered = std::mem::replace(&mut frames.reader, Box::new(tokio::io::empty()));
        frames.reader = Box::new(BufReader::with_capacity(BUFFER_BYTES, unbuffered));
        relay
            .relay(Requests { link, frames, has_closed: false }, Responses { link, writer, account })
            .await
            .map_err(|closed| *closed.0)
    }
}

/// Memory of a connection, which is released on drop.
pub struct Reserved<'a> {
    account: &'a Account,
    bytes: usize,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.account.give(self.bytes);
    }
}

/// A request that is not decoded.
pub struct Frame<'a> {
    pub key: i16,
    pub version: i16,
    pub correlation_id: i32,
    /// The header and the body.
    pub bytes: Bytes,
    pub reserved: Reserved<'a>,
}

pub enum Received<'a> {
    /// A request that the client may send. Before its login, this is only ApiVersions.
    Request(Frame<'a>),
    Login(Box<LoginStep>),
    /// The client has closed the connection.
    Closed,
    /// The server shuts down.
    Stopping,
}

/// A request for the authentication, with its response.
pub struct LoginStep {
    head: RequestHead,
    answered: Answered,
    /// The client, if it is authenticated by this step.
    pub identity: Option<Identity>,
}

impl LoginStep {
    /// Lets the login fail after all. Only the log shows the problem.
    pub async fn refuse(&mut self, problem: String) {
        self.answered = refused(problem).await;
    }

    /// Returns the whole frame of the response, and the reason to close the connection after it.
    pub fn finish(self) -> Result<(Bytes, Option<Closed>), Closed> {
        let frame = response::encode(self.head.version, self.head.correlation_id, &self.answered.response);
        Ok((frame.map_err(Ended::from)?, self.answered.refusal.map(Closed::from)))
    }
}

/// A client, as far as the listener has authenticated it.
pub struct Identity {
    pub principal: Principal,
    /// The mechanism and the message of a login that can be repeated elsewhere.
    presented: Option<(&'static str, Secret)>,
}

impl Identity {
    /// Returns these settings with the client's own password or token as the login, if both sides allow this.
    pub fn presented_with(&self, security: &Security) -> Option<Security> {
        let (mechanism, message) = self.presented.clone()?;
        security.presenting(mechanism, message)
    }
}

/// The keys for the password of a login, which take milliseconds to derive. The password may be in a file that changes.
#[derive(Default)]
pub struct DerivedKeys(Mutex<BTreeMap<ScramMechanism, (Secret, ScramKeys)>>);

impl DerivedKeys {
    pub fn of(&self, login: &Security, mechanism: ScramMechanism) -> Option<ScramKeys> {
        let (password, mut known) =
            (login.password()?, self.0.lock().unwrap_or_else(PoisonError::into_inner));
        if known.get(&mechanism).is_none_or(|(its, _)| *its != password) {
            let keys = ScramKeys::of_password(mechanism, &password.0)?;
            known.insert(mechanism, (password, keys));
        }
        known.get(&mechanism).map(|(_, keys)| keys.clone())
    }
}

/// The reading half of a connection.
pub struct Requests<'a, R> {
    link: &'a Link<'a, Relayed<R>>,
    frames: &'a mut Frames,
    has_closed: bool,
}

impl<'a, R: Relay> Requests<'a, R> {
    /// Returns the port that the client has connected to.
    pub fn port(&self) -> u16 {
        self.link.client.port
    }

    /// Returns the host that the client has named in its TLS handshake, in lower case.
    pub fn server_name(&self) -> Option<&'a str> {
        self.link.server_name.get().map(|name| name.trim_end_matches('.'))
    }

    pub fn host(&self) -> std::net::IpAddr {
        self.link.client.peer.ip().to_canonical()
    }

    /// Returns the client without its credentials.
    pub fn identity(&self) -> Identity {
        Identity { principal: self.frames.login.principal().clone(), presented: None }
    }

    pub fn awaits_login(&self) -> bool {
        !self.frames.login.is_complete()
    }

    /// Waits for the next request. Each needs one call of [`Responses::done`].
    pub async fn next(&mut self) -> Result<Received<'a>, Closed> {
        let Some(Taken { frame: bytes, held }) = self.frames.next(self.link).await? else {
            return Ok(if *self.frames.stopped.borrow() { Received::Stopping } else { Received::Closed });
        };
        let (key, version, correlation_id) = request::fixed_part(&bytes).map_err(Ended::from)?;
        let reserved = Reserved { account: &self.link.account, bytes: held };
        let frame = Frame { key, version, correlation_id, bytes, reserved };
        let was_known = self.frames.login.is_complete();
        let received = match ApiKey::from_number(key) {
            Some(ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) => {
                Received::Login(Box::pin(self.log_in(frame)).await?)
            }
            Some(ApiKey::ApiVersions) => Received::Request(frame),
            known => {
                self.frames.login.admit(known.map_or("a request", ApiKey::name))?;
                Received::Request(frame)
            }
        };
        self.frames.admitted(self.link, was_known);
        Ok(received)
    }

    /// Lets a request wait. Returns `None` if it has to, and its client closes the connection meanwhile.
    pub async fn unless_closed<T>(&mut self, wait: impl Future<Output = T>) -> Option<T> {
        let mut wait = pin!(wait);
        if let Poll::Ready(done) =
            pin!(unconstrained(&mut wait)).poll(&mut Context::from_waker(Waker::noop()))
        {
            return Some(done);
        }
        tokio::select! {
            biased;
            () = self.until_closed() => None,
            done = wait => Some(done),
        }
    }

    /// Waits while the client is silent. Returns `None` once [`Self::next`] has something to report.
    pub async fn while_silent<T>(&mut self, wait: impl Future<Output = T>) -> Option<T> {
        let Frames { reader, ahead, stopped, .. } = &mut *self.frames;
        if !ahead.is_empty() {
            return None;
        }
        let mut room = ahead.limit(BUFFER_BYTES);
        tokio::select! {
            biased;
            done = wait => return Some(done),
            _ = stopped.wait_for(|stop| *stop) => {}
            _ = reader.read_buf(&mut room) => {}
        }
        None
    }

    /// Returns true once [`Self::unless_closed`] has seen the end. Further requests may lie before it.
    pub fn has_closed(&self) -> bool {
        self.has_closed
    }

    async fn until_closed(&mut self) {
        let Frames { reader, ahead, .. } = &mut *self.frames;
        while !self.has_closed {
            let room = AHEAD_BYTES_MAX.saturating_sub(ahead.len());
            if room == 0 {
                return std::future::pending().await;
            }
            self.has_closed = !matches!(reader.read_buf(&mut ahead.limit(room)).await, Ok(1..));
        }
    }

    /// Decodes a request within the limits of the server.
    pub async fn decode(&mut self, frame: &mut Frame<'a>) -> Result<Decoded, Closed> {
        let checked =
            request::check(&frame.bytes, self.link.shared.config.limits, |_| true).map_err(Ended::from)?;
        Ok(reading::decode(self.link, checked, &mut frame.reserved.bytes).await?)
    }

    async fn log_in(&mut self, mut frame: Frame<'a>) -> Result<Box<LoginStep>, Closed> {
        let Decoded { head, request } = self.decode(&mut frame).await?;
        let (login, relay) = (&mut self.frames.login, &self.link.shared.service.relay);
        let repeatable = login.repeatable();
        let keys = |mechanism, user: &str| relay.scram_keys(mechanism, user);
        let Some(answered) = login.response(&request, head.version, keys).await? else {
            let answered = Answered { response: without_sasl(head.key), refusal: None };
            return Ok(Box::new(LoginStep { head, answered, identity: None }));
        };
        let identity = match request {
            Request::SaslAuthenticate(last) if answered.refusal.is_none() && !login.is_under_way() => {
                let message = Secret(String::from_utf8_lossy(&last.auth_bytes).into_owned());
                Some(Identity {
                    presented: repeatable.map(|mechanism| (mechanism, message)),
                    ..self.identity()
                })
            }
            _ => None,
        };
        Ok(Box::new(LoginStep { head, answered, identity }))
    }
}

/// Returns Kafka's response to a login at a listener that has none.
fn without_sasl(key: ApiKey) -> Response {
    let code = ErrorCode::IllegalSaslState.number();
    match key {
        ApiKey::SaslHandshake => SaslHandshakeResponse::default().with_error_code(code).into(),
        _ => SaslAuthenticateResponse::default().with_error_code(code).into(),
    }
}

/// The writing half of a connection.
pub struct Responses<'a, R> {
    link: &'a Link<'a, Relayed<R>>,
    writer: Writer,
    account: &'a Account,
}

impl<'a, R: Relay> Responses<'a, R> {
    /// Waits until there is memory for these bytes of a response.
    pub async fn reserve(&self, bytes: usize) -> Result<Reserved<'a>, Closed> {
        self.account.take_ahead(bytes, self.link.shared.config.stall_max).await.map_err(Ended::from)?;
        Ok(Reserved { account: self.account, bytes })
    }

    /// Writes a response or a part of it.
    pub async fn write(&mut self, bytes: impl Buf) -> Result<(), Closed> {
        Ok(writing::write_all(self.link, &mut self.writer, bytes, false).await?)
    }

    /// Counts a request as answered.
    pub fn done(&self) {
        self.link.idle_tracker.end();
    }
}
