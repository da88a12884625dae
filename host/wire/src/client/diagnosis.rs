//! Determines why a connection fails, and describes the address, the cause and the remedy.
//!
//! If a client uses the wrong protocol, a broker closes the connection or sends bytes that are not a frame.
//! The expected protocol is therefore determined with additional connections, over which no secrets are sent.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::{AlertDescription, Error};

use super::checks::Checks;
use super::error::ClientError;
use super::quoted::short;
use super::{Security, transport};
use crate::tls::{Protocols, Refusal, Role, Trust};

/// The timeout for each additional connection.
const PATIENCE: Duration = Duration::from_secs(3);
/// An ApiVersions request: length, API key, version 0, correlation id 1 and no client id.
const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
/// A request that every HTTP server answers.
const HTTP: &[u8] = b"GET / HTTP/1.0\r\n\r\n";

fn denied(problem: String, remedy: &str) -> ClientError {
    ClientError::Denied { problem, remedy: remedy.to_owned() }
}

/// Describes a failed TLS handshake.
pub(super) fn of_handshake(address: &str, has_identity: bool, error: &io::Error) -> ClientError {
    let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
        return ClientError::Closed { reason: format!("during the TLS handshake: {error}") };
    };
    match (Refusal::within(tls), tls) {
        (Some(Refusal { problem, remedy }), _) => {
            denied(format!("the certificate of {address} {problem}"), remedy)
        }
        (_, Error::AlertReceived(alert)) => of_alert(address, has_identity, *alert),
        // Old versions of Kafka and Java send no valid alert.
        (_, Error::InappropriateMessage { .. } | Error::InvalidMessage(_)) => {
            let certificate = if has_identity {
                "refuse the client's certificate"
            } else {
                "require a client's certificate"
            };
            let reason = format!(
                "the server broke off the TLS handshake ({tls}); it may {certificate}, or allow none of the client's \
                 ssl.enabled.protocols"
            );
            ClientError::Closed { reason }
        }
        (_, other) => ClientError::Closed { reason: format!("during the TLS handshake: {other}") },
    }
}

/// Describes an alert from the server, which may also be sent after the handshake.
fn of_alert(address: &str, has_identity: bool, alert: AlertDescription) -> ClientError {
    let identity = "set ssl.keystore.location to a certificate that it trusts";
    match alert {
        AlertDescription::CertificateRequired | AlertDescription::BadCertificate if !has_identity => {
            denied(format!("{address} requires a client's certificate"), identity)
        }
        AlertDescription::CertificateExpired => {
            denied(format!("{address} refuses the client's certificate, because it has expired"), "renew it")
        }
        AlertDescription::CertificateRequired
        | AlertDescription::BadCertificate
        | AlertDescription::UnknownCA
        | AlertDescription::UnsupportedCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::CertificateRevoked => {
            denied(format!("{address} refuses the client's certificate (its log has the reason)"), identity)
        }
        AlertDescription::HandshakeFailure => ClientError::Closed {
            reason:
                "the server ended the TLS handshake; it requires a client's certificate, allows none of the \
                     client's ssl.cipher.suites, or has a key of a type that is not supported"
                    .to_owned(),
        },
        other => ClientError::Closed { reason: format!("the server sent the TLS alert {other:?}") },
    }
}

/// Returns the alert that closed a connection after its handshake, if there is one.
pub(super) fn alert(error: &io::Error) -> Option<AlertDescription> {
    match error.get_ref()?.downcast_ref::<Error>()? {
        Error::AlertReceived(alert) => Some(*alert),
        _ => None,
    }
}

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
        tokio::join!(speaks_tls(address), answer(address, &API_VERSIONS), answer(address, HTTP));
    if security.tls.is_none() && speaks_tls {
        return denied(
            format!("{address} expects TLS"),
            &format!("set security.protocol={sasl}SSL in the client properties"),
        );
    }
    // An HTTP server may wait for the end of a line, or answer the other request with a page alone.
    let http = to_http.filter(|answer| answer.starts_with(b"HTTP"));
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
        let stream = TcpStream::connect(address).await.ok()?;
        let name = rustls_pki_types::ServerName::try_from(transport::host(address).to_owned()).ok()?;
        match connector.connect(name, stream).await {
            Ok(_) => Some(()),
            // A server that sends an alert supports TLS.
            Err(error) => alert(&error).map(|_| ()),
        }
    };
    timeout(PATIENCE, attempt).await.ok().flatten().is_some()
}

/// Returns the first bytes of a server's answer without encryption.
async fn answer(address: &str, question: &[u8]) -> Option<[u8; 8]> {
    let attempt = async {
        let mut stream = TcpStream::connect(address).await.ok()?;
        stream.write_all(question).await.ok()?;
        let mut bytes = [0; 8];
        stream.read_exact(&mut bytes).await.ok()?;
        Some(bytes)
    };
    timeout(PATIENCE, attempt).await.ok().flatten()
}

/// Describes a listener that requires authentication, which is not configured for this client.
pub(super) fn requires_sasl(address: &str, is_encrypted: bool, mechanisms: &[String]) -> ClientError {
    let protocol = if is_encrypted { "SASL_SSL" } else { "SASL_PLAINTEXT" };
    let mechanisms =
        if mechanisms.is_empty() { String::new() } else { format!(" ({})", short(&mechanisms.join(", "))) };
    denied(
        format!("{address} requires SASL authentication{mechanisms}"),
        &format!(
            "set security.protocol={protocol}, sasl.mechanism and sasl.jaas.config in the client properties"
        ),
    )
}

/// Describes a listener for controllers.
pub(super) fn controllers_listener(address: &str) -> ClientError {
    denied(format!("{address} is a listener for controllers"), "use the address of a broker's listener")
}

/// Describes a listener for clients or brokers.
pub(super) fn brokers_listener(address: &str) -> ClientError {
    denied(format!("{address} is a broker's listener"), "use the address of a controller's listener")
}
