//! A long line to a broker, which adds a round-trip time to every connection without limiting its throughput.

mod counting;

use self::counting::{Counter, Counts};
use crate::kafka::Kafka;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Handle, Runtime};
use verbatim_protocol::ApiKey;

/// A line that begins at a free loopback port. Dropping it closes all connections.
#[derive(Debug)]
pub struct Line {
    listener: Arc<TcpListener>,
    address: SocketAddr,
    round_trip: Duration,
    counts: Counts,
    runtime: Runtime,
}

impl Line {
    /// Creates a line. Connections wait until [`Line::forward_to`] is called.
    ///
    /// # Errors
    /// Fails if there is no free port.
    pub fn bind(round_trip: Duration) -> anyhow::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = Arc::new(runtime.block_on(TcpListener::bind("127.0.0.1:0"))?);
        Ok(Self { address: listener.local_addr()?, listener, round_trip, counts: Counts::default(), runtime })
    }

    /// Starts a broker with these settings, which has this line to a second listener. Returns `None` if Kafka is missing.
    ///
    /// # Errors
    /// Fails if the broker does not start.
    pub fn start_broker(&self, settings: &[&str]) -> anyhow::Result<Option<Kafka>> {
        start_brokers(std::slice::from_ref(self), settings)
    }

    /// Returns the address that the broker must advertise.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Forwards all connections to this broker.
    pub fn forward_to(&self, broker: SocketAddr) {
        self.runtime.spawn(relay_all(
            Arc::clone(&self.listener),
            broker,
            self.round_trip,
            self.counts.clone(),
        ));
    }

    /// Returns the number of this API's requests so far. It means nothing with TLS.
    pub fn requests(&self, key: ApiKey) -> usize {
        self.counts.of(|_| true).remove(&key.number()).unwrap_or(0)
    }

    /// Returns the numbers of requests so far by API key, without the connections whose first client id begins like this.
    pub fn requests_except_of(&self, prefix: &str) -> BTreeMap<i16, usize> {
        self.counts.of(|caller| !caller.starts_with(prefix.as_bytes()))
    }

    /// Returns the number of connections so far whose first client id begins like this.
    pub fn connections_of(&self, prefix: &str) -> usize {
        self.counts.callers(prefix)
    }
}

/// Starts a cluster with these settings, whose brokers each have one of these lines to a second listener. Returns `None` if Kafka
/// is missing.
///
/// # Errors
/// Fails if a broker does not start.
pub fn start_brokers(lines: &[Line], settings: &[&str]) -> anyhow::Result<Option<Kafka>> {
    let listeners = [
        "listeners=FAR://127.0.0.1:0",
        "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT",
    ];
    let advertise = |(id, line): (usize, &Line)| {
        format!("{id}:advertised.listeners=PLAINTEXT://{{address}},FAR://{}", line.address)
    };
    let advertised = Vec::from_iter((1..).zip(lines).map(advertise));
    let all = Vec::from_iter(
        settings.iter().copied().chain(listeners).chain(advertised.iter().map(String::as_str)),
    );
    let Some(kafka) = Kafka::start_with(lines.len(), &all)? else { return Ok(None) };
    for (id, line) in (1..).zip(lines) {
        line.forward_to(kafka.listener(id, "FAR")?);
    }
    Ok(Some(kafka))
}

async fn relay_all(
    listener: Arc<TcpListener>,
    broker: SocketAddr,
    rtt: Duration,
    counts: Counts,
) -> std::io::Result<()> {
    loop {
        let (client, _) = listener.accept().await?;
        let Ok(server) = TcpStream::connect(broker).await else { continue };
        client.set_nodelay(true).and(server.set_nodelay(true))?;
        let client = client.into_split();
        let server = server.into_split();
        tokio::spawn(delay(client.0, server.1, rtt / 2, Some(counts.counter())));
        tokio::spawn(delay(server.0, client.1, rtt / 2, None));
    }
}

/// Forwards each byte after a fixed time.
async fn delay(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    time: Duration,
    mut counter: Option<Counter>,
) -> std::io::Result<()> {
    let (sender, line) = std::sync::mpsc::channel::<(Instant, Vec<u8>)>();
    let runtime = Handle::current();
    // Tokio's timers are up to two milliseconds late, which would double a short distance.
    std::thread::Builder::new().spawn(move || {
        line.into_iter().try_for_each(|(due, bytes)| {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            runtime.block_on(to.write_all(&bytes))
        })
    })?;
    let mut buffer = vec![0; 1 << 16];
    while let count @ 1.. = from.read(&mut buffer).await? {
        let bytes = buffer.get(..count).unwrap_or_default();
        counter.iter_mut().for_each(|counter| counter.read(bytes));
        if sender.send((Instant::now() + time, bytes.to_vec())).is_err() {
            break;
        }
    }
    Ok(())
}
