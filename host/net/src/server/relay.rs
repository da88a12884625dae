//! Connections whose frames a gateway passes on. They have the encryption, the logins and the limits of a server.

mod closed;
mod logins;

use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Buf, BufMut as _, Bytes};
use tokio::io::{AsyncReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::coop::unconstrained;
use verbatim_protocol::ApiKey;
use verbatim_protocol::request::{self, Decoded};

pub use self::closed::Closed;
pub use self::logins::{DerivedKeys, Identity, LoginStep, Password};
use super::account::{Account, Budget};
use super::connection::{Handler, Link};
use super::ended::Ended;
use super::reading::{self, Frames, Taken};
pub use super::secured::UserKeys;
use super::{Event, Protection, ScramMechanism, Server, writing};
pub use crate::tls::Validity;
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

    fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> UserKeys;

    fn observe_refusal(&self, host: IpAddr, refused: Refused<'_>);

    fn observe(&self, event: Event);
}

/// A client that the listener has not let in.
pub enum Refused<'a> {
    Handshake { reason: String },
    Login { user: Option<&'a str>, reason: &'a str },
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

    fn report_end(&self, peer: SocketAddr, error: &Ended) {
        let refused = match error {
            Ended::Tls(_) => Refused::Handshake { reason: error.to_string() },
            Ended::Unauthenticated(denial) => {
                Refused::Login { user: denial.user.as_deref(), reason: &denial.reason }
            }
            _ => return,
        };
        self.relay.observe_refusal(peer.ip().to_canonical(), refused);
    }

    async fn handle(link: &Link<'_, Self>, frames: &mut Frames, writer: Writer) -> Result<(), Ended> {
        let Self { relay, responses } = &*link.shared.service;
        let account = &Account::new(Arc::clone(responses), usize::MAX);
        let unbuffered = std::mem::replace(&mut frames.reader, Box::new(tokio::io::empty()));
        frames.reader = Box::new(BufReader::with_capacity(BUFFER_BYTES, unbuffered));
        let relayed = relay
            .relay(Requests { link, frames, has_closed: false }, Responses { link, writer, account })
            .await;
        frames.login.check_mechanism().and(relayed.map_err(|closed| *closed.0))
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

    pub fn host(&self) -> IpAddr {
        self.link.client.peer.ip().to_canonical()
    }

    /// Returns the client without its credentials.
    pub fn identity(&self) -> Identity {
        Identity { principal: self.frames.login.principal().clone(), presented: None }
    }

    /// Lets the connection go on after the server has begun to shut down, until this value is true.
    pub fn stop_with(&mut self, stopped: watch::Receiver<bool>) {
        self.frames.stopped = stopped;
    }

    pub fn awaits_login(&self) -> bool {
        !self.frames.login.is_complete()
    }

    /// Waits for the next request. Each needs one call of [`Responses::done`].
    pub async fn next(&mut self) -> Result<Received<'a>, Closed> {
        let Some(Taken { frame: bytes, held }) = self.frames.next(self.link).await? else {
            return Ok(if *self.frames.stopped.borrow() { Received::Stopping } else { Received::Closed });
        };
        let reserved = Reserved { account: &self.link.account, bytes: held };
        let was_known = self.frames.login.is_complete();
        if self.frames.login.expects_bare() {
            let step = Box::pin(self.log_in_bare(bytes)).await?;
            drop(reserved);
            self.frames.admitted(self.link, was_known);
            return Ok(Received::Login(step));
        }
        let (key, version, correlation_id) = request::fixed_part(&bytes).map_err(Ended::from)?;
        let frame = Frame { key, version, correlation_id, bytes, reserved };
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

    /// Returns true if the end of the connection has arrived by now, without waiting for it.
    pub fn look_for_end(&mut self) -> bool {
        pin!(unconstrained(self.until_closed())).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    /// Returns true once [`Self::unless_closed`] or [`Self::look_for_end`] has seen the end. Further requests may lie before it.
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
        let request = self.decode(&mut frame).await?;
        let relay = &self.link.shared.service.relay;
        Ok(LoginStep::of_request(&mut self.frames.login, request, &|mechanism, user| {
            relay.scram_keys(mechanism, user)
        })
        .await?)
    }

    async fn log_in_bare(&mut self, message: Bytes) -> Result<Box<LoginStep>, Closed> {
        let relay = &self.link.shared.service.relay;
        Ok(LoginStep::of_message(&mut self.frames.login, None, &message, &|mechanism, user| {
            relay.scram_keys(mechanism, user)
        })
        .await?)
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
