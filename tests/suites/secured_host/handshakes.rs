//! Thousands of invalid, incomplete and slow handshakes.

use anyhow::{Context as _, ensure};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::VecDeque;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::runtime::Runtime;
use tokio::time::timeout;
use verbatim_net::client::Security;
use verbatim_net::{Reader, Writer};
use verbatim_protocol::messages::{MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{Request, request};
use verbatim_tests::client::Client;
use verbatim_tests::exact::batch;
use verbatim_tests::host::Home;
use verbatim_tests::secured_host::{ADMIN, PASSWORD, SecuredHost};
use verbatim_tests::{BesideLog as _, wait_for};

/// The number of connections in each wave, which exceeds the 1,000 that a host keeps.
const WAVE: usize = 1_100;
/// The limit of docs/reference/host-limits.md for 1,000 connections.
const MEMORY_KIB_MAX: u64 = 1_000 * 128 + 16 * 1_024;
/// A size just below the limit for clients that are not authenticated.
const LARGE: usize = 500 * 1_024;
/// A wrong password.
const GUESS: &str = "guessed-secret";
const PATIENCE: Duration = Duration::from_secs(120);

/// The way by which bytes reach the host.
#[derive(Clone, Copy)]
enum Way {
    /// To a listener with TLS, in place of a TLS handshake.
    BeforeTls,
    /// After a complete TLS handshake.
    InsideTls,
    /// To a listener with SASL only.
    Plain,
}

/// The way and the first bytes of a connection.
type Attempt = (Way, Vec<u8>);

#[test]
fn clients_that_never_authenticate_affect_no_others() -> anyhow::Result<()> {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    // The connections accumulate also on a slow machine.
    let home = Home::new()?.arguments(&["--handshake-ms-max", "600000"]);
    let home = home.environment(("VERBATIM_LOG", "info,verbatim_wire=trace,verbatim_broker=trace"));
    let Some(secured) = SecuredHost::start_in(home)? else { return Ok(()) };
    let log_in =
        || secured.connect("SASL_SSL", secured.properties("SASL_SSL", "SCRAM-SHA-256", ADMIN, PASSWORD));
    let client = log_in()?;
    let runtime = Runtime::new()?;
    client.create_topic("orders", 1, &[])?;
    writes_and_reads(&client)?;
    let before = secured.host.status_kib("VmRSS")?;
    let tls = Security::from_properties(secured.with_authority(&[("security.protocol", "SSL")]))?;
    let token = secured.token(ADMIN, -600, None)?;
    let mut open = VecDeque::new();
    for wave in waves(&token)? {
        for (number, attempt) in (1..=WAVE).zip(wave.iter().cycle()) {
            open.truncate(WAVE);
            open.push_front(runtime.block_on(begin(&secured, &tls, attempt))?);
            if number % (WAVE / 4) == 0 {
                open.iter_mut().for_each(|(_, writer)| runtime.block_on(offer(writer, &[0])));
                let served = writes_and_reads(&client).and_then(|()| writes_and_reads(&log_in()?));
                served.beside("the host", || secured.host.log())?;
            }
        }
        let more = secured.host.status_kib("VmHWM")?.saturating_sub(before);
        ensure!(more < MEMORY_KIB_MAX, "{more} KiB for handshakes");
    }
    drop(open);
    let key = std::fs::read_to_string(secured.file("server.pem"))?;
    secured.host.stop()?;
    let log = secured.home.log();
    for secret in [PASSWORD, GUESS, &token, key.lines().nth(2).context("no key")?] {
        ensure!(!log.contains(secret), "the output contains {secret}");
    }
    Ok(())
}

#[test]
fn clients_that_do_not_authenticate_are_disconnected() -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("listeners.properties").display().to_string();
    let users = format!("plain.sasl.jaas.config=PlainLoginModule required user_{ADMIN}=\"{PASSWORD}\";");
    let protocol = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT";
    std::fs::write(&file, format!("{protocol}\nsasl.enabled.mechanisms=PLAIN\n{users}"))?;
    let home = Home::new()?.arguments(&["--listener-config", &file, "--handshake-ms-max", "1000"]);
    let host = home.start()?;
    let exchange = |bytes: &[u8]| {
        let mut stream = TcpStream::connect(host.address())?;
        let mut response = Vec::new();
        stream.write_all(bytes)?;
        // The host may reset the connection.
        let _ = stream.read_to_end(&mut response);
        anyhow::Ok(String::from_utf8_lossy(&response).into_owned())
    };
    ensure!(exchange(&frame(MetadataRequest::default())?)?.is_empty());
    // These refusals are so few that each is logged. Users sometimes enter the password as their name.
    let responses = exchange(&login("PLAIN", format!("\0{ADMIN}\0{GUESS}"))?)?
        + &exchange(&login("PLAIN", format!("\0{PASSWORD}\0{ADMIN}"))?)?;
    let mut slow = TcpStream::connect(host.address())?;
    slow.write_all(&u32::try_from(LARGE)?.to_be_bytes())?;
    wait_for("end of a slow login", PATIENCE, || Ok(slow.write_all(&[0]).err()))?;
    host.stop()?;
    let output = responses + &home.log();
    ensure!(output.contains("neither authenticated nor"), "{output}");
    ensure!(!output.contains(GUESS) && !output.contains(PASSWORD), "{output}");
    Ok(())
}

/// Some clients ask for versions only on their first connection, and begin the others with a write.
#[test]
fn the_first_request_may_be_large_without_sasl() -> anyhow::Result<()> {
    let home = Home::new()?;
    let host = home.start()?;
    let mut stream = TcpStream::connect(host.address())?;
    stream
        .write_all(&frame(SaslAuthenticateRequest::default().with_auth_bytes(vec![0; 2 * LARGE].into()))?)?;
    stream.read_exact(&mut [0; 8]).with_context(|| host.log())?;
    host.stop()
}

/// Returns the attempts of each wave: invalid ones, then those that occupy the most memory in each stage of a handshake.
fn waves(token: &str) -> anyhow::Result<[Vec<Attempt>; 4]> {
    let both = |bytes: Vec<u8>| vec![(Way::InsideTls, bytes.clone()), (Way::Plain, bytes)];
    let invalid = [
        login("PLAIN", format!("\0{ADMIN}\0{GUESS}"))?,
        login("OAUTHBEARER", format!("n,,\x01auth=Bearer {token}\x01\x01"))?,
        login("SCRAM-SHA-512", PASSWORD.to_owned())?,
        login("GSSAPI", PASSWORD.to_owned())?,
        b"GET / HTTP/1.1\r\n\r\n".to_vec(),
        vec![6, 0, 0, 0, 0, 3, 0, 12],
        Vec::new(),
    ];
    let ways = |bytes: &Vec<u8>| [Way::InsideTls, Way::Plain, Way::BeforeTls].map(|way| (way, bytes.clone()));
    // Most of a ClientHello of 65,000 bytes, in TLS records of 16 KiB.
    let record = [&[0x16, 3, 1, 0x40, 0, 1, 0, 0xfd, 0xe8][..], &[3; 16_380]].concat();
    let hello = record.into_iter().cycle().take(64_000).collect();
    let mut incomplete = login("PLAIN", "x".repeat(LARGE))?;
    incomplete.truncate(LARGE - 100);
    let scram = |nonce| login("SCRAM-SHA-256", format!("n,,n={ADMIN},r={}", "x".repeat(nonce))).map(both);
    Ok([
        invalid.iter().flat_map(ways).collect(),
        [scram(4_000)?, scram(LARGE)?].concat(),
        vec![(Way::BeforeTls, hello)],
        both(incomplete),
    ])
}

/// Returns the requests that select a mechanism and send its first message.
fn login(mechanism: &'static str, message: String) -> anyhow::Result<Vec<u8>> {
    let select = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(mechanism));
    Ok([frame(select)?, frame(SaslAuthenticateRequest::default().with_auth_bytes(message.into()))?].concat())
}

fn frame(body: impl Into<Request>) -> anyhow::Result<Vec<u8>> {
    Ok(request::encode(1, 0, None, &body.into())?.to_vec())
}

async fn begin(
    secured: &SecuredHost,
    tls: &Security,
    (way, bytes): &Attempt,
) -> anyhow::Result<(Reader, Writer)> {
    let (security, protocol) = match way {
        Way::BeforeTls => (&Security::default(), "SASL_SSL"),
        Way::InsideTls => (tls, "SASL_SSL"),
        Way::Plain => (&Security::default(), "SASL_PLAINTEXT"),
    };
    let (reader, mut writer) = timeout(PATIENCE, security.open(&secured.address(protocol))).await??;
    offer(&mut writer, bytes).await;
    Ok((reader, writer))
}

/// Sends as many bytes as the host accepts. It may have closed the connection, or stopped reading from it.
async fn offer(writer: &mut Writer, bytes: &[u8]) {
    let _ = timeout(Duration::from_millis(2), writer.write_all(bytes)).await;
}

/// Writes and reads a batch that needs memory from the budget of all connections.
fn writes_and_reads(client: &Client) -> anyhow::Result<()> {
    let (end, _) = client.latest(("orders", 0))?;
    let records = batch(0, -1, &[&"x".repeat(2 * LARGE)])?;
    let response = client.produce(("orders", 0), None, &records)?;
    ensure!(response.error_code == 0, "{response:?}");
    ensure!(client.fetch(("orders", 0), end)?.records.len() == records.len());
    Ok(())
}
