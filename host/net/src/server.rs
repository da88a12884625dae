//! Accepts connections, decodes requests, passes them to a [`Service`], and writes the responses in order.
//!
//! **Order.** The requests of a connection are *admitted* one after another, and answered in the same order,
//! as Kafka clients expect. Work that must be done in order, such as queueing an append, belongs in
//! [`Service::admit`]. Work that may wait, such as a flush or a long poll, belongs in the returned future. Up
//! to [`Config::in_flight_requests_per_connection_max`] requests of a connection may be admitted and
//! unanswered. Their futures are awaited one after another, so a connection prepares only one response at a
//! time.
//!
//! **Invalid input.** If a frame is too long or incomplete, or if a request has an unknown API key, an
//! unsupported version or a malformed body, the server answers the previous requests and then closes the
//! connection. It logs one warning with the peer and the field. Only an unsupported version of ApiVersions
//! has a response in the protocol (KIP-511).
//!
//! **Memory.** The server accounts for received requests, the memory for decoding them, and responses that the
//! client does not read immediately, until the response is written. Each connection has 16 KiB of its own.
//! Additional memory comes from one budget for the whole server, of which no connection gets more than
//! remains for the others. The service itself limits fetch responses before it reads their data. A connection
//! without requests in flight has no buffer.
//!
//! **Security.** Each listener has its own [`Protection`]. Until a client is authenticated, it may only send small requests
//! for this purpose, has the same time limit as for its first request, and is closed first if there are too many connections.
//! Its memory comes from a separate budget.
//!
//! **Back-pressure.** The server stops reading from connections that exceed their in-flight limits, in
//! requests or bytes, until some requests are answered. It closes a connection only if the client is inactive
//! for too long (within a frame, before its first request, or between requests), if the client does not read
//! its responses, or if there is no memory for its request after some time.
//!
//! **Logging.** Each closed or refused connection is logged in one line with the peer and the reason. If
//! there are many, only some are logged, with the number of the others.

mod account;
mod config;
mod connection;
mod ended;
mod event;
mod limiter;
mod listener;
mod notices;
mod pace;
mod principal;
mod proxied;
mod reading;
#[doc(hidden)]
pub mod relay;
mod secured;
mod stream;
mod writing;

use std::future::{Future, poll_fn};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream, ToSocketAddrs};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use verbatim_protocol::api::{ApiKey, Request, Response};
use verbatim_protocol::request::RequestHead;

use self::account::{Budget, LOGIN_BYTES_MAX};
pub use self::config::{Config, ConfigError};
use self::connection::Handler;
pub use self::event::{Event, InFlight, RefusedBy};
use self::limiter::{ConnectionLimiter, Ticket};
pub use self::listener::Listener;
use self::notices::Notices;
pub use self::principal::Principal;
#[doc(hidden)]
pub use self::proxied::{Balancers, skip_proxy_header};
pub use self::secured::{ListenerProperties, Protection, Protocol, ScramKeys, ScramMechanism};
#[doc(hidden)]
pub use self::stream::Simulated;
use self::stream::Stream;

/// The client and the header of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestContext {
    /// The peer's address.
    pub peer: SocketAddr,
    /// The number of the address that the client connected to, in the order of [`Server::listen`]. The first one is 0.
    pub listener: usize,
    /// The client's identity.
    pub principal: Principal,
    /// The API, version, correlation id and client id.
    pub head: RequestHead,
}

/// The reaction of a service to a request.
#[derive(Debug, Clone, PartialEq)]
pub enum Reply {
    /// Send this response. It must belong to the API of the request.
    Answer(Response),
    /// Send nothing: a successful Produce request with acks = 0.
    Silent,
    /// Close the connection after the previous responses. This is the only way to report a failed request with
    /// acks = 0.
    Close {
        /// The reason for the log.
        reason: String,
    },
    /// Process `reply` immediately, then stop reading from the connection for some time, at most
    /// [`Config::mute_max`] (KIP-219). Requests that were admitted before are still answered. Created by
    /// [`Reply::muted`].
    Muted {
        /// The actual reply. The response itself contains the `throttle_time_ms`.
        reply: Box<Self>,
        /// The time without reading.
        mute: Duration,
    },
}

impl Reply {
    /// Returns this reply with a time during which the server does not read from the connection. This is the
    /// server's part of throttling (KIP-219). The client's part is the `throttle_time_ms` in the response,
    /// which the service must set. A zero duration has no effect. If there are several durations, the longest
    /// one applies.
    #[must_use]
    pub fn muted(self, mute: Duration) -> Self {
        match self {
            reply if mute.is_zero() => reply,
            Self::Muted { reply, mute: before } => Self::Muted { reply, mute: before.max(mute) },
            reply => Self::Muted { reply: Box::new(reply), mute },
        }
    }

    /// Returns the actual reply, and the time without reading after it.
    fn split(self) -> (Self, Duration) {
        match self {
            Self::Muted { reply, mute } => (*reply, mute),
            reply => (reply, Duration::ZERO),
        }
    }
}

/// The future of a reply. It is dropped only after its response was written, so it may own a reservation for
/// the response.
pub type ReplyFuture = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// A request whose API the service does not support.
#[derive(Clone, Debug)]
pub struct Unserved {
    /// The number of the API.
    pub key: i16,
    /// The request without its length.
    pub frame: Bytes,
    /// The client's address.
    pub peer: SocketAddr,
    /// The client's identity.
    pub principal: Principal,
}

/// Answers requests. Implemented by the broker, and by tests.
pub trait Service: Send + Sync + 'static {
    /// Admits one request. Awaited before the connection's next request is read, so everything in this method
    /// happens in the order of the requests. The returned future creates the reply, and is awaited in the
    /// same order.
    fn admit(&self, context: RequestContext, request: Request) -> impl Future<Output = ReplyFuture> + Send;

    /// Returns true if the service supports this API. Others are neither advertised nor admitted, but may be
    /// passed on.
    fn serves(&self, key: ApiKey) -> bool {
        let _ = key;
        true
    }

    /// Answers a request whose API the service or this crate does not support. Returns the whole frame of the response, or `None`
    /// to close the connection.
    fn pass_on(&self, request: Unserved) -> impl Future<Output = Option<Bytes>> + Send {
        let _ = request;
        std::future::ready(None)
    }

    /// Returns the keys that verify a user's password by SCRAM.
    fn scram_keys(&self, mechanism: ScramMechanism, user: &str) -> Option<ScramKeys> {
        let _ = (mechanism, user);
        None
    }

    /// Receives events that do not belong to a request. Must return quickly.
    fn observe(&self, event: Event) {
        let _ = event;
    }
}

/// A server that is not running yet.
#[derive(Debug)]
pub struct Server {
    listeners: Vec<TcpListener>,
    protections: Vec<Protection>,
    config: Config,
    budget: Arc<Budget>,
    /// See [`Self::replace_idle_connections`].
    replaced_after: Option<Duration>,
    simulated: Simulated,
    balancers: Option<Balancers>,
}

impl Server {
    /// Creates a server without an address.
    ///
    /// # Errors
    /// Limits contradict each other.
    pub fn new(config: Config) -> Result<Self, ConfigError> {
        config.check()?;
        let budget = Arc::new(Budget::new(config.in_flight_bytes_max));
        Ok(Self {
            listeners: Vec::new(),
            protections: Vec::new(),
            config,
            budget,
            replaced_after: None,
            simulated: mpsc::unbounded_channel().1,
            balancers: None,
        })
    }

    /// Serves these connections too, as those of the first listener.
    #[doc(hidden)]
    pub fn serve_simulated(&mut self, connections: Simulated) {
        self.simulated = connections;
    }

    /// Takes the addresses of clients from the PROXY headers of these load balancers, and refuses such headers from others.
    #[doc(hidden)]
    pub fn trust(&mut self, balancers: Balancers) {
        self.balancers = Some(balancers);
    }

    /// Lets a new connection that would be refused at [`Config::connections_max`] replace the one that has gone longest without a request,
    /// if this is at least `after`.
    pub fn replace_idle_connections(&mut self, after: Duration) {
        self.replaced_after = Some(after);
    }

    /// Creates a server that listens on this address. Port 0 selects a free port; see [`Server::local_addr`].
    ///
    /// # Errors
    /// The operating system's error, or `InvalidInput` if limits contradict each other.
    pub async fn bind(address: impl ToSocketAddrs, config: Config) -> io::Result<Self> {
        let server = Self::new(config);
        let mut server = server.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        server.listen(address, Protection::default()).await?;
        Ok(server)
    }

    /// Binds a further address and returns it with the port that was selected. The limits apply to the connections of all
    /// addresses together.
    ///
    /// # Errors
    /// The operating system's error.
    pub async fn listen(
        &mut self,
        address: impl ToSocketAddrs,
        protection: Protection,
    ) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        self.listeners.push(listener);
        self.protections.push(protection);
        Ok(address)
    }

    /// Returns the first address.
    ///
    /// # Errors
    /// The operating system's error, or `NotConnected` if there is no address.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listeners.first().ok_or(io::ErrorKind::NotConnected)?.local_addr()
    }

    /// Returns a handle that reports the number of bytes in flight, also while the server runs.
    #[must_use]
    pub fn in_flight(&self) -> InFlight {
        InFlight { budget: Arc::clone(&self.budget), all: self.config.in_flight_bytes_max }
    }

    /// Serves until `shutdown` completes. Then stops accepting and reading, waits up to [`Config::drain_max`]
    /// for admitted requests, and returns. Dropping the future closes all connections immediately.
    pub async fn run<S: Service>(self, service: Arc<S>, shutdown: impl Future<Output = ()>) {
        self.accept_for(service, mpsc::unbounded_channel().1, shutdown).await;
    }

    /// Implements [`Self::run`]. The sockets in `added` are further ports of the last listener.
    async fn accept_for<S: Handler>(
        self,
        service: Arc<S>,
        mut added: mpsc::UnboundedReceiver<TcpListener>,
        shutdown: impl Future<Output = ()>,
    ) {
        let Self { mut listeners, protections, config, budget, replaced_after, mut simulated, balancers } =
            self;
        let (stop, stopped) = watch::channel(false);
        let shared = Arc::new(Shared { balancers, ..Shared::new(config, budget, protections, service) });
        shared.limiter.replace_idle(replaced_after);
        let mut issuers = JoinSet::new();
        shared.protections.iter().for_each(|protection| protection.follow_issuer(&mut issuers));
        let mut connections = JoinSet::new();
        let mut turn = 0;
        tokio::pin!(shutdown);
        loop {
            tokio::select! {
                biased;
                () = &mut shutdown => break,
                Some(ended) = connections.join_next() => report_panic(ended),
                Some(socket) = added.recv() => listeners.push(socket),
                Some((port, stream)) = simulated.recv() => {
                    let client = Client { peer: (Ipv4Addr::LOCALHOST, 0).into(), listener: 0, port };
                    admit_connection(&mut connections, &shared, Stream::Simulated(stream), client, stopped.clone());
                }
                (listener, accepted) = accept(&listeners, turn) => match accepted {
                    Ok((stream, peer)) => {
                        turn = listener.saturating_add(1);
                        let listener = listener.min(shared.protections.len().saturating_sub(1));
                        let port = stream.local_addr().map_or(0, |own| own.port());
                        let client = Client { peer, listener, port };
                        admit_connection(&mut connections, &shared, Stream::Tcp(stream), client, stopped.clone());
                    }
                    Err(error) => {
                        if let Some(unsaid) = shared.notices.next() {
                            tracing::warn!(%error, unsaid, "accepting a connection failed");
                        }
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
            }
        }
        drop(listeners);
        // Sending fails only if there are no connections left.
        let _ = stop.send(true);
        drain(connections, shared.config.drain_max).await;
    }
}

/// The pause after a failed accept, which avoids a busy loop if file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// TCP keepalive settings. They release the connections of peers whose machines are down before the idle
/// timeout.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(10))
    .with_retries(5);

/// The state that all connections of a server share.
struct Shared<S> {
    config: Config,
    /// The protection of each listener.
    protections: Vec<Protection>,
    service: Arc<S>,
    budget: Arc<Budget>,
    /// The budget of clients that have yet to authenticate.
    login_budget: Arc<Budget>,
    limiter: Arc<ConnectionLimiter>,
    notices: Notices,
    /// `None` if the server does not know the PROXY protocol.
    balancers: Option<Balancers>,
}

impl<S: Handler> Shared<S> {
    fn new(config: Config, budget: Arc<Budget>, protections: Vec<Protection>, service: Arc<S>) -> Self {
        let limiter = Arc::new(ConnectionLimiter::new(config.connections_max, config.connections_per_ip_max));
        let login_budget = Arc::new(Budget::new(LOGIN_BYTES_MAX));
        Self {
            config,
            protections,
            service,
            budget,
            login_budget,
            limiter,
            notices: Notices::new(),
            balancers: None,
        }
    }

    fn is_balancer(&self, peer: SocketAddr) -> bool {
        self.balancers.as_ref().is_some_and(|balancers| balancers.contains(peer.ip()))
    }

    /// Counts a connection, or reports its refusal. Only that of a client counts for its address.
    fn enter(&self, peer: SocketAddr, is_client: bool, listener: usize) -> Option<Ticket> {
        let entered = self.limiter.enter(is_client.then(|| peer.ip()), listener).inspect_err(|error| {
            self.service.report(Event::Refused(RefusedBy::from(error)));
            if let Some(unsaid) = self.notices.next() {
                tracing::warn!(%peer, %error, unsaid, "connection refused");
            }
        });
        entered.ok()
    }
}

/// The other side of a connection.
#[derive(Clone, Copy)]
struct Client {
    peer: SocketAddr,
    /// See [`RequestContext::listener`].
    listener: usize,
    /// The port that it has connected to.
    port: u16,
}

/// Accepts a connection, and returns it with the number of its listener. The one with the number `turn` has
/// precedence, so that a busy listener does not delay the connections of others.
async fn accept(listeners: &[TcpListener], turn: usize) -> (usize, io::Result<(TcpStream, SocketAddr)>) {
    poll_fn(|context| {
        let in_turn = listeners.iter().enumerate().cycle().skip(turn).take(listeners.len());
        for (number, listener) in in_turn {
            if let Poll::Ready(accepted) = listener.poll_accept(context) {
                return Poll::Ready((number, accepted));
            }
        }
        Poll::Pending
    })
    .await
}

fn admit_connection<S: Handler>(
    connections: &mut JoinSet<()>,
    shared: &Arc<Shared<S>>,
    stream: Stream,
    client: Client,
    stopped: watch::Receiver<bool>,
) {
    let peer = client.peer;
    let Some(ticket) = shared.enter(peer, !shared.is_balancer(peer), client.listener) else { return };
    if let Stream::Tcp(stream) = &stream {
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%peer, %error, "TCP_NODELAY could not be set");
        }
        if let Err(error) = SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE) {
            tracing::debug!(%peer, %error, "SO_KEEPALIVE could not be set");
        }
    }
    let shared = Arc::clone(shared);
    match stream {
        Stream::Tcp(stream) if shared.balancers.is_some() => {
            connections.spawn(proxied::serve(shared, stream, client, ticket, stopped))
        }
        stream => connections.spawn(connection::serve(shared, stream, client, ticket, stopped)),
    };
}

async fn drain(mut connections: JoinSet<()>, drain_max: Duration) {
    let all = async {
        while let Some(ended) = connections.join_next().await {
            report_panic(ended);
        }
    };
    if tokio::time::timeout(drain_max, all).await.is_err() {
        tracing::warn!(
            connections = connections.len(),
            "connections closed: requests did not finish in time"
        );
        connections.shutdown().await;
    }
}

fn report_panic(ended: Result<(), JoinError>) {
    if let Err(error) = ended {
        tracing::error!(%error, "a connection's task failed");
    }
}
