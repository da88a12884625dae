//! Determines why a connection fails, and describes the address, the cause and the remedy.
//!
//! If a client uses the wrong protocol, a broker closes the connection or sends bytes that are not a frame.
//! The expected protocol is therefore determined with additional connections (`first_exchange.rs`), over which no secrets are sent.

use std::io;

use tokio_rustls::rustls::{AlertDescription, Error};

use super::error::ClientError;
use super::quoted::short;
use crate::tls::Refusal;

pub(super) fn denied(problem: String, remedy: &str) -> ClientError {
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
pub(super) fn of_alert(address: &str, has_identity: bool, alert: AlertDescription) -> ClientError {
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
