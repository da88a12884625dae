//! Determines why a server has nothing in common with this client.
//!
//! Such a server only sends an alert. Its response to a greeting that offers everything shows its version, cipher suite and key.
//! rustls cannot send such a greeting. The connection ends before any key is exchanged.

use std::io;
use std::time::Duration;

use bytes::Buf as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::rustls::{AlertDescription, Error};

use crate::client::address::host;
use crate::client::error::ClientError;
use crate::tls::{self, KEYS, Protocols};

const PATIENCE: Duration = Duration::from_secs(3);
/// The maximum number of records up to the end of the server's certificates.
const RECORDS_MAX: usize = 8;
const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const SERVER_HELLO: u8 = 2;
const CERTIFICATE: u8 = 11;
const TLS12: u16 = 0x0303;

/// The choices of a server.
struct Chosen {
    version: u16,
    suite: u16,
    /// The description of its key, if that is not supported.
    unsupported_key: Option<String>,
}

/// Returns the reason for a failed handshake, if it is a version, a cipher suite or the type of a key.
pub(super) async fn incompatibility(
    address: &str,
    protocols: &Protocols,
    error: &io::Error,
) -> Option<ClientError> {
    use AlertDescription::{HandshakeFailure, InsufficientSecurity, InternalError, ProtocolVersion};
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    let is_of_version = matches!(error, Error::AlertReceived(ProtocolVersion) | Error::PeerIncompatible(_));
    let is_of_suite = matches!(error, Error::AlertReceived(HandshakeFailure | InsufficientSecurity));
    // Java reports an internal error if the client supports no signature of its key.
    if !is_of_version && !is_of_suite && *error != Error::AlertReceived(InternalError) {
        return None;
    }
    let own = protocols.of_tls12();
    let all: Vec<u16> = (0x01..=0xc5).chain(0xc001..=0xc032).chain(0xcca8..=0xccaa).collect();
    let chosen = match ask(address, &own).await {
        None => ask(address, &all).await,
        chosen => chosen,
    };
    let properties = "compare ssl.enabled.protocols, ssl.protocol and ssl.cipher.suites of both sides";
    let (problem, remedy) = match chosen {
        Some(Chosen { version: version @ ..TLS12, .. }) => (
            format!(
                "{address} offers at most TLS 1.{}, which is not supported",
                version.saturating_sub(0x0301)
            ),
            "add TLSv1.2 to the broker's ssl.enabled.protocols",
        ),
        Some(Chosen { unsupported_key: Some(key), .. }) => {
            (format!("the certificate of {address} has {key}, which is not supported"), KEYS)
        }
        _ if is_of_version => {
            (format!("{address} has no version of TLS in common with this client"), properties)
        }
        Some(Chosen { suite, .. }) if is_of_suite && !own.contains(&suite) => (
            format!(
                "{address} has no cipher suite in common with this client (it chooses the suite {suite:#06X})"
            ),
            "allow a suite with ECDHE and GCM in ssl.cipher.suites of both sides",
        ),
        _ => return None,
    };
    Some(ClientError::Denied { problem, remedy: remedy.to_owned() })
}

async fn ask(address: &str, suites: &[u16]) -> Option<Chosen> {
    let attempt = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(&greeting(host(address), suites)).await.ok()?;
        let mut messages = Vec::new();
        for _ in 0..RECORDS_MAX {
            let mut head = [0; 5];
            stream.read_exact(&mut head).await.ok()?;
            let [HANDSHAKE, _, _, high, low] = head else { return None };
            let len = u16::from_be_bytes([high, low]);
            (&mut stream).take(len.into()).read_to_end(&mut messages).await.ok()?;
            if let Some(chosen) = chosen(&messages) {
                return Some(chosen);
            }
        }
        None
    };
    timeout(PATIENCE, attempt).await.ok().flatten()
}

/// Returns a ClientHello of TLS 1.2 with all curves and signatures.
fn greeting(host: &str, suites: &[u16]) -> Vec<u8> {
    let sized =
        |bytes: &[u8]| [&u16::try_from(bytes.len()).unwrap_or_default().to_be_bytes(), bytes].concat();
    let list = |numbers: Vec<u16>| sized(&numbers.into_iter().flat_map(u16::to_be_bytes).collect::<Vec<_>>());
    let extension = |kind: u16, value: &[u8]| [&kind.to_be_bytes()[..], &sized(value)].concat();
    let signatures = (2..=6).flat_map(|hash| (1..=3).map(move |key| hash << 8 | key)).chain(0x0804..=0x080b);
    let extensions = [
        // The server's name, the curves, uncompressed points, and the signatures.
        extension(0, &sized(&[&[0][..], &sized(host.as_bytes())].concat())),
        extension(10, &list((22..=30).collect())),
        extension(11, &[1, 0]),
        extension(13, &list(signatures.collect())),
    ];
    // Zeros replace the random bytes and the length of the session's id. One method of compression follows the suites: none.
    let hello =
        [&TLS12.to_be_bytes()[..], &[0; 33], &list(suites.to_vec()), &[1, 0], &sized(&extensions.concat())];
    let message = [&[CLIENT_HELLO, 0][..], &sized(&hello.concat())].concat();
    [&[HANDSHAKE, 3, 1][..], &sized(&message)].concat()
}

/// Reads a ServerHello and the first certificate after it.
fn chosen(mut messages: &[u8]) -> Option<Chosen> {
    fn sized<'a>(bytes: &mut &'a [u8], width: usize) -> Option<&'a [u8]> {
        let len = bytes.try_get_uint(width).ok()?;
        bytes.split_off(..len.try_into().ok()?)
    }
    messages = messages.strip_prefix(&[SERVER_HELLO])?;
    let mut hello = sized(&mut messages, 3)?;
    let version = hello.try_get_u16().ok()?;
    let _random = hello.split_off(..32)?;
    let _session = sized(&mut hello, 1)?;
    messages = messages.strip_prefix(&[CERTIFICATE])?;
    let certificate = sized(&mut sized(&mut sized(&mut messages, 3)?, 3)?, 3)?;
    let unsupported_key = tls::unsupported_key(&tls::parse(certificate).ok()?);
    Some(Chosen { version, suite: hello.try_get_u16().ok()?, unsupported_key })
}
