//! The HTTP listener for `/metrics`, `/healthz` and `/readyz`, the status page and its data `/status.json`. It
//! supports HTTP/1.1 with one request per connection, with or without TLS.
//!
//! **Limits.** There are at most [`CONNECTIONS_MAX`] connections; a new one replaces the oldest. Each
//! connection is closed after [`CONNECTION_TIME_MAX`]. The header of a request is limited to
//! [`HEAD_BYTES_MAX`], and its body is not read. At most [`TEXTS_MAX`] responses with metrics are in memory at
//! the same time; further requests wait. Concurrent requests for the status share one response.
//!
//! **Websites.** A website can let its own name resolve to the loopback address, so that the browser of someone
//! on this machine sends it the responses. Requests over loopback must therefore name an address or this machine,
//! unless they use TLS, where the browser compares the name with the certificate.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT, ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HOST, HeaderValue, REFERRER_POLICY,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::task::{AbortHandle, JoinHandle, JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};
use verbatim_net::server::{Protection, skip_proxy_header};

use crate::site::{self, Health, MetricsSource, Program, Site};
use crate::writer::Format;
use crate::{page, status};

/// The maximum number of connections.
const CONNECTIONS_MAX: usize = 64;
/// The maximum duration of a connection.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(30);
/// The maximum size of the request line and the headers.
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// The maximum number of headers.
const HEADERS_MAX: usize = 64;
/// The maximum number of responses with metrics in memory. Metrics take about 1 KiB per partition.
const TEXTS_MAX: u32 = 2;
/// The pause after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// An active HTTP listener. Dropping it stops it immediately.
#[derive(Debug)]
pub struct Endpoint {
    address: SocketAddr,
    stop: DropGuard,
    task: JoinHandle<()>,
}

impl Endpoint {
    /// Listens for a program without a host. `/metrics` contains the program's metrics. `/healthz` and
    /// `/readyz` succeed while it runs.
    ///
    /// # Errors
    /// Fails if it cannot listen on the address.
    pub async fn bind(
        address: SocketAddr,
        protection: Protection,
        more: Arc<dyn MetricsSource>,
    ) -> std::io::Result<Self> {
        let listener = TcpListener::bind(address).await?;
        let address = listener.local_addr()?;
        Ok(Self::start((listener, address), protection, Arc::new(Program(more))))
    }

    /// Starts serving on a bound listener with its address.
    #[must_use]
    pub fn start(
        (listener, address): (TcpListener, SocketAddr),
        protection: Protection,
        site: Arc<dyn Site>,
    ) -> Self {
        let stop = CancellationToken::new();
        let page = Page { site, texts: Arc::new(Semaphore::new(texts_max())), status: Arc::default() };
        let task = tokio::spawn(run(listener, protection, page, stop.clone()));
        Self { address, stop: stop.drop_guard(), task }
    }

    /// Returns the address on which it listens.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops the listener. Afterwards it holds no resources of the host.
    pub async fn end(self) {
        drop(self.stop);
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the task of the metrics listener failed");
        }
    }
}

fn texts_max() -> usize {
    usize::try_from(TEXTS_MAX).unwrap_or(1)
}

async fn run(listener: TcpListener, protection: Protection, page: Page, stop: CancellationToken) {
    let mut connections = JoinSet::new();
    let mut oldest_first = VecDeque::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => {
                    make_room(&mut oldest_first);
                    oldest_first.push_back(connections.spawn(serve(stream, protection.clone(), page.clone())));
                }
                Err(error) => {
                    tracing::debug!(%error, "accepting a connection for metrics failed");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    connections.shutdown().await;
    // A blocking thread may still be writing a text and cannot be stopped, so wait for it.
    let _ = page.texts.acquire_many(TEXTS_MAX).await;
    drop(page.status.lock().await);
}

fn make_room(oldest_first: &mut VecDeque<AbortHandle>) {
    oldest_first.retain(|connection| !connection.is_finished());
    if oldest_first.len() >= CONNECTIONS_MAX
        && let Some(oldest) = oldest_first.pop_front()
    {
        oldest.abort();
    }
}

async fn serve(stream: TcpStream, protection: Protection, page: Page) {
    match tokio::time::timeout(CONNECTION_TIME_MAX, answer(stream, protection, page)).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "a request for metrics failed"),
        Err(_) => tracing::debug!("a request for metrics took too long"),
    }
}

async fn answer(mut stream: TcpStream, protection: Protection, page: Page) -> std::io::Result<()> {
    let own = stream.local_addr()?.ip().to_canonical();
    let peer = stream.peer_addr()?.ip().to_canonical();
    // Some load balancers send the header with their health checks too.
    let is_proxied = skip_proxy_header(&mut stream).await?;
    // A service mesh passes on connections from another loopback address.
    let hides_page = protection.has_local_page() && (peer != own || is_proxied);
    let checks_name = own.is_loopback() && !protection.protocol().is_encrypted();
    let service = service_fn(move |request: Request<Incoming>| {
        let page = page.clone();
        async move {
            let host = request.headers().get(HOST).filter(|_| checks_name);
            Ok::<_, !>(match host {
                Some(host) if !is_local(host) => {
                    let text = "open this address as localhost or by its IP address: other names can belong to a website\n";
                    plain(StatusCode::MISDIRECTED_REQUEST, text)
                }
                _ if hides_page && matches!(request.uri().path(), "/" | "/status.json") => {
                    let text = "only the program's own machine may open the status page: forward the port from there\n";
                    plain(StatusCode::FORBIDDEN, text)
                }
                _ => page.response(&request).await,
            })
        }
    });
    let mut http = http1::Builder::new();
    http.keep_alive(false).max_buf_size(HEAD_BYTES_MAX).max_headers(HEADERS_MAX);
    let (reader, writer, _) = protection.accept(stream).await?;
    http.serve_connection(TokioIo::new(tokio::io::join(reader, writer)), service)
        .await
        .map_err(std::io::Error::other)
}

/// Returns true if the name in a `Host` header cannot belong to a website: an IP address, localhost, or a name without
/// a dot.
fn is_local(host: &HeaderValue) -> bool {
    let Ok(host) = host.to_str() else { return false };
    let is_port = |(_, port): &(&str, &str)| port.bytes().all(|byte| byte.is_ascii_digit());
    let name = host.rsplit_once(':').filter(is_port).map_or(host, |(name, _)| name);
    let address = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
    address.parse::<IpAddr>().is_ok() || !name.contains('.') || name.ends_with(".localhost")
}

#[derive(Clone)]
struct Page {
    site: Arc<dyn Site>,
    texts: Arc<Semaphore>,
    /// The latest status, locked while a new one is created.
    status: Arc<Mutex<Option<Status>>>,
}

/// A status, and the time at which its creation began.
struct Status {
    since: Instant,
    json: Bytes,
}

impl Page {
    async fn response(&self, request: &Request<Incoming>) -> Response<Full<Bytes>> {
        let path = request.uri().path();
        if !matches!(path, "/" | "/status.json" | "/metrics" | "/healthz" | "/readyz") {
            let paths = "the paths are / (status page), /status.json, /metrics, /healthz and /readyz\n";
            return plain(StatusCode::NOT_FOUND, paths);
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut response =
                plain(StatusCode::METHOD_NOT_ALLOWED, "the supported methods are GET and HEAD\n");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        let site = Arc::clone(&self.site);
        match path {
            "/healthz" => health(site.alive()),
            "/readyz" => in_background(move || health(site.ready())).await,
            "/" => html(),
            "/status.json" => self.status().await,
            _ => self.metrics(format(request.headers())).await,
        }
    }

    /// Answers with the status. A client that waited while another one's status was created receives the next one
    /// together with all others that waited.
    async fn status(&self) -> Response<Full<Bytes>> {
        let asked = Instant::now();
        let mut latest = Arc::clone(&self.status).lock_owned().await;
        let site = Arc::clone(&self.site);
        in_background(move || {
            if latest.as_ref().is_none_or(|latest| latest.since < asked) {
                let since = Instant::now();
                *latest = match site.sections().and_then(status::encode) {
                    Ok(json) => Some(Status { since, json: json.into() }),
                    Err(error) => return plain(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
                };
            }
            // Release the host before the lock, because `run` waits only for the lock.
            drop(site);
            let json = latest.as_ref().map(|latest| latest.json.clone()).unwrap_or_default();
            response(StatusCode::OK, "application/json", json)
        })
        .await
    }

    async fn metrics(&self, format: Format) -> Response<Full<Bytes>> {
        let Ok(permit) = Arc::clone(&self.texts).acquire_owned().await else {
            return plain(StatusCode::SERVICE_UNAVAILABLE, "shutting down\n");
        };
        let site = Arc::clone(&self.site);
        in_background(move || {
            // This releases the host before the permit, because `run` waits only for the permits.
            match site::text(site, format).map(String::into_bytes) {
                Ok(bytes) => {
                    let text = Bytes::from_owner(Text { bytes, _permit: permit });
                    response(StatusCode::OK, format.content_type(), text)
                }
                Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
            }
        })
        .await
    }
}

/// A response with metrics, which holds its permit until it has been sent.
struct Text {
    bytes: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Text {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Runs a function that visits every partition on a blocking thread.
async fn in_background(
    make: impl FnOnce() -> Response<Full<Bytes>> + Send + 'static,
) -> Response<Full<Bytes>> {
    let made = tokio::task::spawn_blocking(make).await;
    made.unwrap_or_else(|error| plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")))
}

/// Selects OpenMetrics if the client accepts it, as Prometheus does, and otherwise the older text format.
fn format(headers: &HeaderMap) -> Format {
    let accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let asked = accepted.into_iter().any(|value| value.contains("application/openmetrics-text"));
    if asked { Format::OpenMetrics } else { Format::Prometheus }
}

fn health(health: Health) -> Response<Full<Bytes>> {
    plain(if health.is_good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }, health.text)
}

/// Returns the status page.
fn html() -> Response<Full<Bytes>> {
    let mut response =
        response(StatusCode::OK, "text/html; charset=utf-8", Bytes::from_static(page::HTML.as_bytes()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, page::POLICY.clone());
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

fn plain(status: StatusCode, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
    response(status, "text/plain; charset=utf-8", text.into())
}

fn response(status: StatusCode, content_type: &'static str, text: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
