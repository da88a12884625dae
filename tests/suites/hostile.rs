//! Misbehaving peers connect to a host with 512 MiB of address space. Each of them receives an error or a closed
//! connection and is logged once, and other clients are not affected.

use anyhow::{Context, ensure};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;
use verbatim_fakes::Random;
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::{Home, Host};
use verbatim_tests::wait_for;

const PATIENCE: Duration = Duration::from_secs(20);
const ADDRESS_SPACE_BYTES: u64 = 512 << 20;
const GROWTH_KIB_MAX: u64 = 32 << 10;
/// The number of closed connections that a host logs individually before it only counts them.
const TOLD_AT_ONCE: usize = 20;

#[test]
fn invalid_frames_close_the_connection_and_are_logged_once() -> anyhow::Result<()> {
    let (home, mut host) = start()?;
    let hostile: &[(&str, Vec<u8>)] = &[
        ("length -1", framed(-1, &[0; 8])),
        ("the least length", framed(i32::MIN, &[0; 8])),
        ("the greatest length", framed(i32::MAX, &[0; 64])),
        ("a length of 0", framed(0, &[])),
        ("a length below the header's", framed(3, &[0; 3])),
        ("text", b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec()),
        ("an unknown API key", request(9_999, 0, &[0; 4])),
        ("a negative API key", request(-1, 0, &[0; 4])),
        ("an unknown version", request(3, 99, &[0; 4])),
        // A compact array with a length of 290 million topics in five bytes.
        ("an absurd count", request(3, 12, &[0, 0xff, 0xff, 0xff, 0x8a, 0x01])),
        ("an absurd count in an old version", request(3, 1, &[0x7f, 0xff, 0xff, 0xff])),
        ("an absurd string", request(3, 1, &[0, 0, 0, 1, 0x7f, 0xff])),
        (
            "an absurd count in Produce",
            request(0, 3, &[0xff, 0xff, 0, 1, 0, 0, 0, 1, 0x7f, 0xff, 0xff, 0xff]),
        ),
    ];
    let mut peers = Vec::new();
    let mut refuse = |bytes: &[u8], end| {
        let (peer, response) = exchange(host.address(), bytes, end)?;
        ensure!(response.is_empty(), "answered {response:02x?}");
        peers.push(peer);
        // A host logs after it has closed the connection, so later peers could use up the permitted lines first.
        let is_logged = || peers.len() > TOLD_AT_ONCE || logged_peers(&home.log()) == peers;
        wait_for(&format!("single line about {peer}"), PATIENCE, || Ok(is_logged().then_some(())))
            .with_context(|| home.log())
    };
    for (what, bytes) in hostile {
        refuse(bytes, false).context(*what)?;
    }
    // A valid request that is truncated after each byte but the last.
    let whole = request(3, 1, &[0, 0, 0, 1, 0, 4, b's', b'e', b'e', b'n']);
    for len in 1..whole.len() {
        refuse(whole.get(..len).unwrap_or_default(), true).context(format!("cut after {len} bytes"))?;
    }
    still_serves(&mut host, "afterwards")?;
    host.stop()?;
    let logged = logged_peers(&home.log());
    for peer in &peers {
        // The system may give two connections the same port.
        let count = |all: &[SocketAddr]| all.iter().filter(|one| *one == peer).count();
        ensure!(count(&logged) <= count(&peers), "{peer} is logged again:\n{}", home.log());
    }
    Ok(())
}

#[test]
fn the_log_in_json_contains_the_peer() -> anyhow::Result<()> {
    let home = Home::new()?.arguments(&["--log-format", "json"]);
    let host = home.start()?;
    let (peer, _) = exchange(host.address(), &framed(-1, &[0; 8]), false)?;
    host.stop()?;
    let mut named = 0;
    // The start line is written to stdout and is not part of the log.
    for line in home.log().lines().filter(|line| !line.starts_with("verbatim ")) {
        let event: serde_json::Value = serde_json::from_str(line).with_context(|| format!("{line:?}"))?;
        let of_peer = event.pointer("/peer").is_some_and(|named| *named == peer.to_string().as_str());
        named += usize::from(of_peer && event.pointer("/level").is_some_and(|level| *level == "WARN"));
    }
    assert_eq!(named, 1, "{}", home.log());
    Ok(())
}

#[test]
fn random_data_and_incomplete_requests_have_no_lasting_effect() -> anyhow::Result<()> {
    let mut random = Random::announced("random_data_and_incomplete_requests_have_no_lasting_effect");
    let (home, mut host) = start()?;
    still_serves(&mut host, "before")?;
    let before_kib = host.status_kib("VmRSS")?;

    // Send every API in every version with a random body.
    for key in 0..100_u8 {
        for version in 0..20_u8 {
            let body_len = usize::try_from(random.below(60))?;
            let body = random.bytes(body_len);
            exchange(host.address(), &request(key.into(), version.into(), &body), true)?;
        }
    }
    // Send random bytes.
    for _ in 0..if verbatim_tests::soak() { 20_000 } else { 500 } {
        let len = usize::try_from(random.below(3_000))?;
        exchange(host.address(), &random.bytes(len), true)?;
    }
    // Many peers announce large requests without sending them, while another client works.
    let idle: Vec<TcpStream> = (0..100)
        .map(|_| -> anyhow::Result<TcpStream> {
            let mut stream = TcpStream::connect(host.address())?;
            stream.write_all(&framed(60 << 20, &[0; 10]))?;
            Ok(stream)
        })
        .collect::<Result<_, _>>()?;
    still_serves(&mut host, "beside idle peers")?;
    drop(idle);

    let growth_kib = host.status_kib("VmRSS")?.saturating_sub(before_kib);
    ensure!(growth_kib < GROWTH_KIB_MAX, "the host grew by {growth_kib} KiB");
    still_serves(&mut host, "afterwards")?;
    host.stop()?;
    drop(home);
    Ok(())
}

/// Returns the peer of each line that names one.
fn logged_peers(log: &str) -> Vec<SocketAddr> {
    log.lines().filter_map(|line| line.split_once("peer=")?.1.split_once(' ')?.0.parse().ok()).collect()
}

fn start() -> anyhow::Result<(Home, Host)> {
    // By default, the allocator reserves 64 MiB of address space for each thread.
    let home = Home::new()?.address_space(ADDRESS_SPACE_BYTES).environment(("MALLOC_ARENA_MAX", "1"));
    let host = home.start()?;
    Ok((home, host))
}

/// Sends bytes on a new connection, optionally closes the sending side, and reads until the host closes the
/// connection. Returns the local address, which identifies the peer in the host's log, and the response.
fn exchange(address: SocketAddr, bytes: &[u8], end: bool) -> anyhow::Result<(SocketAddr, Vec<u8>)> {
    let mut stream = TcpStream::connect(address)?;
    let own = stream.local_addr()?;
    stream.set_read_timeout(Some(PATIENCE))?;
    // The host may close the connection before it has read everything. The resulting write error is ignored.
    let _ = stream.write_all(bytes);
    if end {
        let _ = stream.shutdown(Shutdown::Write);
    }
    let mut response = Vec::new();
    match stream.read_to_end(&mut response) {
        Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
            anyhow::bail!("the host keeps the connection open after {bytes:02x?}")
        }
        // A reset also counts as closed.
        Ok(_) | Err(_) => Ok((own, response)),
    }
}

/// Checks that the host is running, has not panicked, and serves a correct client.
fn still_serves(host: &mut Host, when: &str) -> anyhow::Result<()> {
    ensure!(host.is_running(), "{when}: the host ended\n{}", host.log());
    let log = host.log();
    ensure!(!log.contains("panicked") && !log.contains("memory allocation"), "{when}: {log}");
    let client = Client::connect(host.address()).context("a client that behaves")?;
    // This fails without consequences if the topic already exists.
    let _ = client.create_topic("seen", 1, &[]);
    let response = client.produce(("seen", 0), None, &batch(0, 0, &["x"])?)?;
    ensure!(response.error_code == 0, "{when}: {response:?}");
    Ok(())
}

fn framed(len: i32, bytes: &[u8]) -> Vec<u8> {
    [&len.to_be_bytes(), bytes].concat()
}

/// Creates a frame with a request header: key, version, correlation id 1, client id `h`, and no tagged fields for
/// flexible versions of Metadata, whose count is the first byte of the body.
fn request(key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let header =
        [&key.to_be_bytes()[..], &version.to_be_bytes(), &1_i32.to_be_bytes(), &[0, 1, b'h']].concat();
    let frame = [header.as_slice(), body].concat();
    framed(i32::try_from(frame.len()).unwrap_or(i32::MAX), &frame)
}
