//! Serves one connection with two tasks, one that reads and admits requests and one that writes the responses,
//! joined by a bounded queue.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout_at};
use verbatim_protocol::api::ApiKey;
use verbatim_protocol::request::RequestHead;

use super::account::Account;
use super::ended::Ended;
use super::event::{Event, RefusedBy};
use super::limiter::Ticket;
use super::pace::after;
use super::reading::Frames;
use super::secured::{Accepted, Login};
use super::stream::Stream;
use super::{Client, ReplyFuture, Service, Shared};
use crate::server::{reading, writing};
use crate::transport::{Reader, Writer};

/// The shared state of both halves of a connection.
pub(super) struct Link<'a, S> {
    pub(super) shared: &'a Shared<S>,
    pub(super) client: Client,
    /// The host that the client has named in its TLS handshake (SNI).
    pub(super) server_name: OnceLock<Box<str>>,
    pub(super) ticket: &'a Ticket,
    pub(super) account: Account,
    pub(super) mute: Mute,
    pub(super) idle_tracker: IdleTracker,
}

/// A request that waits for its response. Boxed in the queue, because the queue allocates space for many
/// entries in advance.
pub(super) enum Pending {
    /// A reply that is being created. Its memory is released when the response is written.
    Reply { head: RequestHead, reply: ReplyFuture, held: usize },
    /// An encoded response. The key is missing if another server has answered, or if the response has no header.
    Ready { key: Option<ApiKey>, response: Bytes, held: usize },
}

/// Handles the requests of connections: a [`Service`] answers them, and a relay passes them on.
pub(super) trait Handler: Send + Sync + Sized + 'static {
    fn report(&self, event: Event);

    /// Receives the reason for each end that is not ordinary.
    fn report_end(&self, _peer: SocketAddr, _error: &Ended) {}

    fn handle(
        link: &Link<'_, Self>,
        frames: &mut Frames,
        writer: Writer,
    ) -> impl Future<Output = Result<(), Ended>> + Send;
}

impl<S: Service> Handler for S {
    fn report(&self, event: Event) {
        self.observe(event);
    }

    async fn handle(link: &Link<'_, Self>, frames: &mut Frames, writer: Writer) -> Result<(), Ended> {
        let (queue, pending) = mpsc::channel(link.shared.config.in_flight_requests_per_connection_max.max(1));
        let reading = reading::read_requests(link, frames, queue);
        let writing = writing::write_responses(link, writer, pending);
        tokio::pin!(reading, writing);
        tokio::select! {
            written = &mut writing => written,
            read = &mut reading => {
                let written = writing.await;
                read.and(written)
            }
        }
    }
}

/// Serves a connection until it ends, and logs the reason once with the peer's address.
pub(super) async fn serve<S: Handler>(
    shared: Arc<Shared<S>>,
    stream: Stream,
    client: Client,
    ticket: Ticket,
    stopped: watch::Receiver<bool>,
) {
    let _open = Open::new(&*shared.service);
    let peer = client.peer;
    tracing::debug!(%peer, "connection opened");
    let config = &shared.config;
    let account = Account::new(Arc::clone(&shared.budget), config.in_flight_bytes_per_connection_max);
    let link = Link {
        shared: &shared,
        client,
        server_name: OnceLock::new(),
        ticket: &ticket,
        account,
        mute: Mute::default(),
        idle_tracker: IdleTracker::new(),
    };
    match run(&link, stream, stopped).await {
        Ok(()) => tracing::debug!(%peer, "connection closed"),
        Err(error) => log_end(&shared, peer, &error),
    }
}

pub(super) fn log_end<S: Handler>(shared: &Shared<S>, peer: SocketAddr, error: &Ended) {
    if error.is_ordinary() {
        return tracing::debug!(%peer, %error, "connection closed");
    }
    shared.service.report_end(peer, error);
    if matches!(error, Ended::GaveWay) {
        shared.service.report(Event::Refused(RefusedBy::GaveWay));
    }
    if let Some(unsaid) = shared.notices.next() {
        tracing::warn!(%peer, error = %error.one_line(), unsaid, "connection closed");
    }
}

async fn run<S: Handler>(
    link: &Link<'_, S>,
    stream: Stream,
    stopped: watch::Receiver<bool>,
) -> Result<(), Ended> {
    // The deadline for the authentication and the first whole request.
    let handshake = after(link.shared.config.handshake_max);
    // Boxed, because the state of a TLS handshake is large.
    let opened = Box::pin(open(link, stream, handshake));
    let Opened { reader, writer, login } = tokio::select! {
        () = link.ticket.lost() => return Err(Ended::GaveWay),
        opened = opened => opened?,
    };
    let mut frames = Frames::new(link, reader, login, handshake, stopped);
    tokio::select! {
        () = link.ticket.lost() => Err(Ended::GaveWay),
        ended = S::handle(link, &mut frames, writer) => ended,
    }
}

/// A connection that is encrypted if its listener requires it.
struct Opened {
    reader: Reader,
    writer: Writer,
    login: Login,
}

async fn open<S>(link: &Link<'_, S>, stream: Stream, due: Instant) -> Result<Opened, Ended> {
    let config = &link.shared.config;
    let protection = link.shared.protections.get(link.client.listener).cloned().unwrap_or_default();
    let accepted = timeout_at(due, stream.open(&protection)).await;
    let Accepted { reader, writer, principal, server_name } =
        accepted.map_err(|_| Ended::NoHandshake(config.handshake_max))?.map_err(Ended::Tls)?;
    server_name.inspect(|name| _ = link.server_name.set(name.as_str().into()));
    Ok(Opened { reader, writer, login: Login::new(protection.sasl, principal) })
}

/// Reports the end of a connection to the service when it is dropped.
struct Open<'a, S: Handler>(&'a S);

impl<'a, S: Handler> Open<'a, S> {
    fn new(service: &'a S) -> Self {
        service.report(Event::Opened);
        Self(service)
    }
}

impl<S: Handler> Drop for Open<'_, S> {
    fn drop(&mut self) {
        self.0.report(Event::Closed);
    }
}

/// The time until which the reading half must not read, as set by the writing half.
#[derive(Default)]
pub(super) struct Mute(Mutex<Option<Instant>>);

impl Mute {
    pub(super) fn begin(&self, mute: Duration) {
        if mute.is_zero() {
            return;
        }
        let mut until = self.0.lock();
        *until = (*until).max(Some(after(mute)));
    }

    /// Waits until the end, even if it is extended meanwhile.
    pub(super) async fn over(&self) {
        while let Some(until) = self.until() {
            sleep_until(until).await;
        }
    }

    fn until(&self) -> Option<Instant> {
        let mut until = self.0.lock();
        *until = until.filter(|until| *until > Instant::now());
        *until
    }
}

/// The number of unanswered requests, and the time since there are none.
pub(super) struct IdleTracker(Mutex<Beat>);

struct Beat {
    under_way: usize,
    quiet_since: Instant,
}

impl IdleTracker {
    fn new() -> Self {
        Self(Mutex::new(Beat { under_way: 0, quiet_since: Instant::now() }))
    }

    /// Counts an admitted request.
    pub(super) fn begin(&self) {
        let mut beat = self.0.lock();
        beat.under_way = beat.under_way.saturating_add(1);
    }

    /// Counts an answered request.
    pub(super) fn end(&self) {
        let mut beat = self.0.lock();
        beat.under_way = beat.under_way.saturating_sub(1);
        beat.quiet_since = Instant::now();
    }

    /// Returns the remaining time for which the connection may be idle. This is the full time while there are
    /// unanswered requests.
    pub(super) fn idle_left(&self, idle_max: Duration) -> Duration {
        let beat = self.0.lock();
        match beat.under_way {
            0 => idle_max.saturating_sub(beat.quiet_since.elapsed()),
            _ => idle_max,
        }
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_protocol::api::Request;

    use super::super::account::Budget;
    use super::super::{Config, Reply, RequestContext};
    use super::*;

    struct Large;

    impl Service for Large {
        async fn admit(&self, _: RequestContext, _: Request) -> ReplyFuture {
            let kept = [0_u8; 10_000];
            tokio::task::yield_now().await;
            let length = kept.len();
            Box::pin(async move { Reply::Close { reason: length.to_string() } })
        }
    }

    /// There are many connections, and most of them wait for a request.
    #[tokio::test]
    async fn an_idle_connection_is_small_regardless_of_its_service() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let budget = Arc::new(Budget::new(0));
        let (_stop, stopped) = watch::channel(false);
        let shared = Arc::new(Shared::new(Config::default(), budget, Vec::new(), Arc::new(Large)));
        let ticket = shared.limiter.enter(None, 0).unwrap();
        let client = Client { peer: stream.local_addr().unwrap(), listener: 0, port: 0 };
        let bytes = size_of_val(&serve(shared, Stream::Tcp(stream), client, ticket, stopped));
        assert!(bytes <= 3_072, "{bytes} bytes");
    }
}
