//! The server of the control protocol in a running host.
//!
//! The socket and the TCP address have separate limits, so that clients without a token cannot exclude clients that
//! may use the socket. Each limits how many requests are read at the same time, for how long, and how many are
//! processed.

use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _,
    BufReader,
};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use verbatim_engine::{Digest, MAX_MODULE_LEN};
use verbatim_modules::Requester;
use verbatim_protocol::files::read_text;

use super::super::Usage;
use super::super::exposure::is_exposed;
use super::super::values::address::listening;
use super::super::values::{missing, wrong};
use super::{Operation, REQUEST_LEN_MAX, Request, Response, SOCKET, socket};

/// The time limit for reading a request from the socket, excluding the module.
const REQUEST_MAX: Duration = Duration::from_secs(30);
/// The same limit for TCP, where any client can connect.
const REMOTE_REQUEST_MAX: Duration = Duration::from_secs(5);
/// The time limit for reading a module.
const MODULE_MAX: Duration = Duration::from_secs(30);
/// The time limit for writing a line of the response.
const WRITE_MAX: Duration = Duration::from_secs(10);
/// The maximum number of refused connections that are kept open until the client has read the error.
const REFUSED_MAX: usize = 32;
/// The time for which they are kept open.
const REFUSED_LINGER: Duration = Duration::from_secs(1);
/// The minimum length of a token. The token is the only protection of the modules against access over the network.
const TOKEN_LEN_MIN: usize = 16;

/// The numbers of requests that can be read, and processed, at the same time.
#[derive(Clone, Copy)]
struct Capacity {
    reading: usize,
    processing: usize,
}

/// A TCP address, and the digest of the token that clients must send.
#[derive(Debug)]
pub(crate) struct Remote {
    pub(crate) listen: SocketAddr,
    pub(crate) token: Digest,
}

impl Remote {
    /// Checks the options `control-listen` and `control-token-file` of a command. Returns `None` without an address.
    pub(crate) fn new(
        place: &str,
        listen: Option<&str>,
        token_file: Option<&Path>,
        allows_plaintext: bool,
    ) -> Result<Option<Self>, Usage> {
        let Some(listen) = listening(place, "control-listen", listen)? else { return Ok(None) };
        if is_exposed(listen) && !allows_plaintext {
            let expected = "a loopback address, because its connections are not encrypted: forward the port to other \
                            machines, for example with ssh -L";
            return Err(wrong(place, "control-listen", &listen.to_string(), expected));
        }
        let meaning = "file with the token that authorizes swapping modules over the network";
        let file = token_file.ok_or_else(|| missing(place, "control-token-file", meaning))?;
        Ok(Some(Self { listen, token: token(file)? }))
    }
}

/// Reads the token file and returns the digest of the token.
fn token(file: &Path) -> Result<Digest, Usage> {
    let shown = file.display();
    let text = read_text(file).map_err(|error| {
        Usage(format!("cannot read the token file, control-token-file=`{shown}`: {error}"))
    })?;
    if text.trim().len() < TOKEN_LEN_MIN {
        return Err(Usage(format!(
            "the token must have at least {TOKEN_LEN_MIN} characters, control-token-file=`{shown}`"
        )));
    }
    let mode = std::fs::metadata(file).map(|file| file.permissions().mode()).unwrap_or_default();
    if mode & 0o077 != 0 {
        let mode = format!("{:o}", mode & 0o777);
        tracing::warn!(control_token_file = %shown, mode, "other users can read the token file: set its mode to 600");
    }
    Ok(Digest::of(text.trim().as_bytes()))
}

/// Processes one request and reports its progress. It is called on a thread that may block.
pub(crate) type Handler = dyn Fn(Operation, Vec<u8>, &dyn Requester) -> Response + Send + Sync;

/// The listeners of a host's control protocol.
#[derive(Debug, Default)]
pub(crate) struct Control {
    stop: CancellationToken,
    /// Ends the listeners once the requests in progress have been answered.
    finish: CancellationToken,
    running: JoinSet<()>,
    /// The path of the socket, if it could be created.
    socket: Option<PathBuf>,
    /// The TCP address, if one is configured.
    pub(crate) remote: Option<SocketAddr>,
}

impl Control {
    /// Listens on the socket in the data folder, which this process has locked, and on the TCP address. Failing to
    /// create the socket does not prevent the host from starting.
    pub(crate) async fn start(
        data: &Path,
        remote: Option<Remote>,
        handler: Arc<Handler>,
    ) -> anyhow::Result<Self> {
        let mut control = Self::on_address(remote, &handler).await?;
        let path = data.join(SOCKET);
        match socket::bind(data) {
            Ok(listener) => {
                let next = async move || Ok(listener.accept().await?.0);
                control.running.spawn(accept(control.ends(), next, Service::local(handler)));
                control.socket = Some(path);
            }
            Err(error) => {
                tracing::warn!(%error, socket = %path.display(), "cannot create the control socket, so `verbatim module swap`, `status`, `rollback` and `history` cannot use it: resolve the error and restart the host");
            }
        }
        Ok(control)
    }

    /// Listens on the socket of the gateway with this port, and on the TCP address.
    pub(crate) async fn of_gateway(
        port: u16,
        remote: Option<Remote>,
        handler: Arc<Handler>,
    ) -> anyhow::Result<Self> {
        let mut control = Self::on_address(remote, &handler).await?;
        // Commands must never reach another program instead.
        let listener = socket::bind_gateway(port).with_context(|| {
            format!("another gateway on this machine has the port {port}: choose another one with --listen")
        })?;
        for listener in [listener].into_iter().chain(socket::bind_container()) {
            let next = async move || socket::accept_owner(&listener).await;
            control.running.spawn(accept(control.ends(), next, Service::local(Arc::clone(&handler))));
        }
        Ok(control)
    }

    async fn on_address(remote: Option<Remote>, handler: &Arc<Handler>) -> anyhow::Result<Self> {
        let mut control = Self::default();
        if let Some(Remote { listen, token }) = remote {
            let listener = TcpListener::bind(listen).await.with_context(|| {
                format!("cannot listen on the control address, control-listen=`{listen}`")
            })?;
            control.remote = Some(listener.local_addr()?);
            let service = Service::remote(Arc::clone(handler), token);
            control.running.spawn(accept(
                control.ends(),
                async move || Ok(listener.accept().await?.0),
                service,
            ));
        }
        Ok(control)
    }

    fn ends(&self) -> [CancellationToken; 2] {
        [self.stop.clone(), self.finish.clone()]
    }

    /// Stops accepting requests, and waits for a moment until those in progress have been answered.
    pub(crate) async fn finish(mut self) {
        self.finish.cancel();
        let _ = timeout(WRITE_MAX, async { while self.running.join_next().await.is_some() {} }).await;
        self.stop().await;
    }

    /// Stops accepting requests, and abandons swaps that have not changed anything yet.
    pub(crate) async fn stop(mut self) {
        self.stop.cancel();
        while self.running.join_next().await.is_some() {}
        if let Some(socket) = self.socket {
            // A remaining socket is replaced at the next start.
            let _ = std::fs::remove_file(socket);
        }
    }
}

async fn accept<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    [stop, finish]: [CancellationToken; 2],
    mut next: impl AsyncFnMut() -> io::Result<S>,
    service: Service,
) {
    let service = Arc::new(service);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = finish.cancelled() => {
                while connections.join_next().await.is_some() {}
                return;
            }
            Some(_) = connections.join_next() => {}
            accepted = next() => match accepted {
                Ok(stream) => {
                    connections.spawn(Arc::clone(&service).serve(stream));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a control connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
        }
    }
}

/// The limits and the token of one listener.
struct Service {
    handler: Arc<Handler>,
    /// The token that clients must send.
    token: Option<Digest>,
    /// The time limit for reading a request.
    request_max: Duration,
    /// Permits for reading requests.
    reading: Semaphore,
    /// Permits for processing requests.
    processing: Semaphore,
    /// Permits for refused connections.
    refused: Semaphore,
}

/// The connection of a client that waits for a response, as seen by the processing thread.
struct Connection {
    progress: mpsc::UnboundedSender<String>,
    gone: CancellationToken,
}

impl Requester for Connection {
    fn report(&self, step: String) {
        // The client may have disconnected.
        let _ = self.progress.send(step);
    }

    fn is_disconnected(&self) -> bool {
        self.gone.is_cancelled()
    }
}

impl Service {
    fn local(handler: Arc<Handler>) -> Self {
        Self::new(handler, None, REQUEST_MAX, Capacity { reading: 16, processing: 8 })
    }

    fn remote(handler: Arc<Handler>, token: Digest) -> Self {
        Self::new(handler, Some(token), REMOTE_REQUEST_MAX, Capacity { reading: 8, processing: 4 })
    }

    fn new(
        handler: Arc<Handler>,
        token: Option<Digest>,
        request_max: Duration,
        Capacity { reading, processing }: Capacity,
    ) -> Self {
        let [reading, processing, refused] = [reading, processing, REFUSED_MAX].map(Semaphore::new);
        Self { handler, token, request_max, reading, processing, refused }
    }

    async fn serve<S: AsyncRead + AsyncWrite + Unpin + Send>(self: Arc<Self>, stream: S) {
        let mut stream = BufReader::new(stream);
        match self.receive(&mut stream).await {
            Ok((ask, module, _place)) => self.process(ask, module, &mut stream).await,
            Err(response) => self.refuse(&response, &mut stream).await,
        }
    }

    /// Reads a request with its module and acquires a permit for processing it. Otherwise, returns the response that
    /// explains the refusal.
    async fn receive(
        &self,
        stream: &mut (impl AsyncBufRead + Unpin),
    ) -> Result<(Operation, Vec<u8>, SemaphorePermit<'_>), Response> {
        let busy = |_| Response::Failed("the host is busy with other requests: try again later".to_owned());
        let reading = self.reading.try_acquire().map_err(busy)?;
        let request_max = self.request_max;
        let late = |max| format!("incomplete after {max:?}");
        let ask = timeout(request_max, request(stream, self.token)).await;
        let ask = ask.unwrap_or_else(|_| Err(format!("the request is {}", late(request_max))));
        let ask = ask.map_err(Response::Wrong)?;
        let place = self.processing.try_acquire().map_err(busy)?;
        drop(reading);
        let read = timeout(MODULE_MAX, module(stream, &ask)).await;
        let read = read.unwrap_or_else(|_| Err(format!("the module is {}", late(MODULE_MAX))));
        Ok((ask, read.map_err(Response::Wrong)?, place))
    }

    async fn process<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        ask: Operation,
        module: Vec<u8>,
        stream: &mut BufReader<S>,
    ) {
        let (progress, mut steps) = mpsc::unbounded_channel();
        let gone = CancellationToken::new();
        // The drop guard also covers the shutdown of the host.
        let _gone = gone.clone().drop_guard();
        let handler = Arc::clone(&self.handler);
        let requester = Connection { progress, gone: gone.clone() };
        let handler = tokio::task::spawn_blocking(move || handler(ask, module, &requester));
        loop {
            let is_disconnected = gone.is_cancelled();
            tokio::select! {
                step = steps.recv() => match step {
                    None => break,
                    Some(_) if is_disconnected => {}
                    Some(text) => if write(stream, &Response::Progress(text)).await.is_err() {
                        gone.cancel();
                    },
                },
                () = drain(stream), if !is_disconnected => gone.cancel(),
            }
        }
        let response =
            handler.await.unwrap_or_else(|error| Response::Failed(format!("the host failed: {error}")));
        // A client that did not wait for the response finds the outcome in the history.
        let _ = write(stream, &response).await;
    }

    /// Sends an error, then discards further input for a while. Closing a connection with unread input would discard
    /// the response.
    async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        response: &Response,
        stream: &mut BufReader<S>,
    ) {
        let Ok(_place) = self.refused.try_acquire() else { return };
        if write(stream, response).await.is_ok() && stream.shutdown().await.is_ok() {
            let most = u64::try_from(MAX_MODULE_LEN).unwrap_or(u64::MAX);
            let _ = timeout(REFUSED_LINGER, drain(&mut stream.take(most))).await;
        }
    }
}

/// Discards input until the client closes the connection.
async fn drain(stream: &mut (impl AsyncRead + Unpin)) {
    let mut unread = [0; 4096];
    while stream.read(&mut unread).await.is_ok_and(|read| read > 0) {}
}

/// Reads a request and checks its token.
async fn request(
    stream: &mut (impl AsyncBufRead + Unpin),
    token: Option<Digest>,
) -> Result<Operation, String> {
    let mut line = Vec::new();
    let read = (&mut *stream).take(REQUEST_LEN_MAX).read_until(b'\n', &mut line).await;
    read.map_err(|error| format!("cannot read the request: {error}"))?;
    let request: Request =
        serde_json::from_slice(&line).map_err(|error| format!("invalid request: {error}"))?;
    if let Some(expected) = token {
        // Comparing digests does not reveal through its timing how much of the token is correct.
        let given = request.token.map(|token| Digest::of(token.as_bytes()));
        if given != Some(expected) {
            return Err("the token does not match the host's token".to_owned());
        }
    }
    Ok(request.ask)
}

/// Reads the module that follows a swap request.
async fn module(stream: &mut (impl AsyncBufRead + Unpin), ask: &Operation) -> Result<Vec<u8>, String> {
    let mut module = Vec::new();
    if let Operation::Swap { length, .. } | Operation::Deploy { length, .. } = *ask {
        let max = u64::try_from(MAX_MODULE_LEN).unwrap_or(u64::MAX);
        if length > max {
            return Err(format!("a module can have at most {max} bytes, length=`{length}`"));
        }
        let read = stream.take(length).read_to_end(&mut module).await;
        read.map_err(|error| format!("cannot read the module: {error}"))?;
        if module.len() as u64 != length {
            return Err(format!("the module is incomplete, bytes=`{}`, expected {length}", module.len()));
        }
    }
    Ok(module)
}

async fn write(stream: &mut (impl AsyncWrite + Unpin), response: &Response) -> io::Result<()> {
    let mut line = serde_json::to_vec(response)?;
    line.push(b'\n');
    let written = async {
        stream.write_all(&line).await?;
        stream.flush().await
    };
    timeout(WRITE_MAX, written).await?
}
