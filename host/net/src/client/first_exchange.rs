//! Finds out why the first request on a connection has failed, by further connections.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::AlertDescription;

use super::Security;
use super::address::host;
use super::checks::Checks;
use super::diagnosis::{alert, denied, of_alert};
use super::error::ClientError;
use super::transport::open_probe;
use crate::tls::{Protocols, Role, Trust};

/// The timeout for each additional connection.
const PATIENCE: Duration = Duration::from_secs(3);

/// An ApiVersions request: length, API key, version 0, correlation id 1 and no client id.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];

/// A request that every HTTP server answers.
const HTTP: &[u8] = b"GET / HTTP/1.0\r\n\r\n";

/// Determines why the first request of a connection failed. `error` is the known error.
pub(super) async fn of_first_exchange(
    address: &str,
    security: &Security,
    alert: Option<AlertDescription>,
    error: ClientError,
) -> ClientError {
    if !matches!(error, ClientError::Closed { .. } | ClientError::Timeout { .. } | ClientError::Response(_)) {
        return error;
    }
    if let Some(alert) = alert {
        return of_alert(address, security.tls.as_ref().is_some_and(|tls| tls.has_identity()), alert);
    }
    let sasl = if security.sasl.is_some() { "SASL_" } else { "" };
    // Concurrently, because an unresponsive broker answers none of them.
    let (speaks_tls, to_kafka, to_http) =
        tokio::join!(speaks_tls(address), response(address, &API_VERSIONS), response(address, HTTP));
    if security.tls.is_none() && speaks_tls {
        return denied(
            format!("{address} expects TLS"),
            &format!("set security.protocol={sasl}SSL in the client properties"),
        );
    }
    // An HTTP server may wait for the end of a line, or answer the other request with a page alone.
    let http = to_http.filter(|response| response.starts_with(b"HTTP"));
    match http.or(to_kafka).or(to_http) {
        Some([b'H', b'T', b'T', b'P', ..]) => denied(
            format!("{address} speaks HTTP, not Kafka's protocol"),
            "use the address of a broker's listener",
        ),
        // The correlation id of the request after the length.
        Some([_, _, _, _, 0, 0, 0, 1]) if security.tls.is_some() => denied(
            format!("{address} does not speak TLS"),
            &format!(
                "set security.protocol={sasl}PLAINTEXT in the client properties if the network is trusted, or use the \
                 address of a listener with TLS"
            ),
        ),
        _ => error,
    }
}

/// Returns true if a server continues a TLS handshake.
async fn speaks_tls(address: &str) -> bool {
    let builder =
        Trust::new(Role::Server, &[]).and_then(|trust| Checks::Nothing.builder(trust, &Protocols::default()));
    let Ok(builder) = builder else { return false };
    let connector = TlsConnector::from(std::sync::Arc::new(builder.with_no_client_auth()));
    let attempt = async {
        let stream = open_probe(address).await?;
        let name = rustls_pki_types::ServerName::try_from(host(address).to_owned()).ok()?;
        match connector.connect(name, stream).await {
            Ok(_) => Some(()),
            // A server that sends an alert supports TLS.
            Err(error) => alert(&error).map(|_| ()),
        }
    };
    timeout(PATIENCE, attempt).await.ok().flatten().is_some()
}

/// Returns the first bytes of a server's response without encryption.
async fn response(address: &str, question: &[u8]) -> Option<[u8; 8]> {
    let attempt = async {
        let mut stream = open_probe(address).await?;
        stream.write_all(question).await.ok()?;
        let mut bytes = [0; 8];
        stream.read_exact(&mut bytes).await.ok()?;
        Some(bytes)
    };
    timeout(PATIENCE, attempt).await.ok().flatten()
}
