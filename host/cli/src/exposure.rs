//! The rules for addresses that other machines can reach.

use std::net::SocketAddr;
use std::path::Path;

use verbatim_net::server::{ListenerProperties, Protection, Protocol};

use super::Usage;
use super::values::{missing, wrong};

/// Returns true if other machines can reach an address.
pub(super) fn is_exposed(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

/// Logs the only warning about missing encryption if the deprecated option `allow-plaintext` is enabled.
pub(super) fn warn_of_allow_plaintext() {
    tracing::warn!(
        "allow-plaintext is deprecated, because it lets other machines connect to all addresses without encryption: \
         use --listen SASL_SSL://IP:PORT or PLAINTEXT://IP:PORT, --metrics-config, and a loopback address for \
         --control-listen"
    );
}

/// Logs the security properties in the file of an option that have no effect.
pub(super) fn warn_of_unused(option: &str, properties: &ListenerProperties) {
    let unused = properties.unused();
    if !unused.is_empty() {
        tracing::warn!(option, properties = unused.join(", "), "security properties without effect");
    }
}

/// Returns the encryption of the metrics address, which is required if other machines can reach it, unless
/// plaintext is allowed.
pub(super) fn metrics_protection(
    place: &str,
    listen: Option<SocketAddr>,
    config: Option<&Path>,
    allows_plaintext: bool,
) -> Result<Protection, Usage> {
    match (listen, config) {
        (Some(_), Some(file)) => ListenerProperties::read(file)
            .and_then(|properties| {
                let protection = properties.protection("metrics", Protocol::Ssl);
                protection.inspect(|_| warn_of_unused("metrics-config", &properties))
            })
            .map_err(|error| Usage(format!("{place}: metrics-config: {error}"))),
        (None, Some(_)) => {
            Err(missing(place, "metrics-listen", "the address that metrics-config applies to"))
        }
        (Some(address), None) if is_exposed(address) && !allows_plaintext => {
            let expected = "a loopback address, unless --metrics-config provides a certificate for TLS";
            Err(wrong(place, "metrics-listen", &address.to_string(), expected))
        }
        (_, None) => Ok(Protection::default()),
    }
}
