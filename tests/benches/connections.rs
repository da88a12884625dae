//! Measures the cost of idle connections: 100 working connections, alone and together with 9,900 idle ones.
//!
//! Each of the 100 connections writes 20 batches per second to the same host: alone, together with the idle
//! connections, and alone again. Latencies are printed as absolute values and as ratios of the middle part to the
//! mean of the others; the ratios are more reliable. The memory is that of the host. The disk is excluded by `--flush
//! never`, because its latency would hide the effect. `VERBATIM_BENCH_SECONDS` sets the duration of each part,
//! `VERBATIM_BENCH_CONNECTIONS` the number of connections.

#![expect(clippy::print_stdout, reason = "a benchmark prints what it measured")]

use anyhow::{Context as _, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::Instant;
use verbatim_protocol::messages::ApiVersionsRequest;
use verbatim_protocol::{Request, frame, request};
use verbatim_tests::host::{Home, Host};
use verbatim_tests::load::{Load, Times, setting};

const TOPIC: &str = "busy";
const WORKING: usize = 100;
const PARTITIONS: i32 = 10;
/// The interval between the writes of a connection.
const PAUSE: Duration = Duration::from_millis(50);
/// The number of connections that are opened in parallel.
const OPENING: usize = 64;
/// The maximum length of the response to a handshake.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

fn main() -> anyhow::Result<()> {
    let seconds = Duration::from_secs(setting("VERBATIM_BENCH_SECONDS", 10)?);
    let connections = usize::try_from(setting("VERBATIM_BENCH_CONNECTIONS", 10_000)?)?;
    let idle = connections.checked_sub(WORKING).context("at least 100 connections")?;
    raise_open_files(connections)?;
    let most = connections.saturating_add(10).to_string();
    let home = Home::new()?.arguments(&["--flush", "never", "--connections-max", &most]);
    let host = home.start()?;
    host.create_topic(TOPIC, u32::try_from(PARTITIONS)?, &[])?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(&host, idle, seconds))?;
    host.stop()
}

async fn measure(host: &Host, idle: usize, seconds: Duration) -> anyhow::Result<()> {
    let places = (0..PARTITIONS).cycle().take(WORKING).map(|partition| (TOPIC, partition));
    let load = Load::connect(host.address(), places, PAUSE).await?;
    // Exclude memory that is allocated once by the first requests.
    load.write(seconds / 4).await?;
    let before = load.write(seconds).await?;
    let rss_before = host.status_kib("VmRSS")?;
    let began = Instant::now();
    let held = hold(host.address(), idle).await?;
    let opened = began.elapsed();
    let rss_held = host.status_kib("VmRSS")?;
    let beside = load.write(seconds).await?;
    let rss_worked = host.status_kib("VmRSS")?;
    ensure!(held.iter().all(is_open), "a held connection was closed");
    drop(held);
    let after = load.write(seconds).await?;
    println!("{WORKING} working connections, {idle} held beside them, opened in {opened:.1?}\n");
    print!("{}", Times::table("produce, ms", [&before, &beside, &after]));
    let per_connection = 1_024.0 * (real(rss_held)? - real(rss_before)?) / real(u64::try_from(idle)?)?;
    println!(
        "\nmemory of the host, KiB: alone {rss_before}, held {rss_held}, after the work beside {rss_worked}"
    );
    println!("bytes of a held connection: {per_connection:.0}");
    Ok(())
}

/// Opens this number of connections, each with a handshake.
async fn hold(address: SocketAddr, count: usize) -> anyhow::Result<Vec<TcpStream>> {
    let hello = request::encode(0, 1, None, &Request::ApiVersions(ApiVersionsRequest::default()))?;
    let mut opening = JoinSet::new();
    let mut held = Vec::with_capacity(count);
    for index in 0..count {
        if index >= OPENING {
            held.push(opening.join_next().await.context("nothing is opening")???);
        }
        let hello = hello.clone();
        opening.spawn(async move { greet(address, &hello).await });
    }
    while let Some(greeted) = opening.join_next().await {
        held.push(greeted??);
    }
    Ok(held)
}

async fn greet(address: SocketAddr, hello: &[u8]) -> anyhow::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await.context("connecting")?;
    tokio::io::AsyncWriteExt::write_all(&mut stream, hello).await?;
    frame::read(&mut stream, RESPONSE_BYTES_MAX)
        .await?
        .context("the host closed the connection without a response")?;
    Ok(stream)
}

/// Returns true if the host has neither closed the connection nor sent data.
fn is_open(stream: &TcpStream) -> bool {
    let read = stream.try_read(&mut [0]);
    read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
}

fn raise_open_files(connections: usize) -> anyhow::Result<()> {
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })?;
    let needed = u64::try_from(connections)?.saturating_add(500);
    ensure!(
        most.is_none_or(|most| most >= needed),
        "the limit of open files is {most:?}, but {needed} are required"
    );
    Ok(())
}

fn real(number: u64) -> anyhow::Result<f64> {
    Ok(f64::from(u32::try_from(number)?))
}
