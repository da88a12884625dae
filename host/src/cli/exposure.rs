//! The rules for addresses that other machines can reach.

use std::net::SocketAddr;
use std::path::Path;

use verbatim::wire::server::{ListenerProperties, Protection, Protocol};

use super::Usage;
use super::values::{missing, wrong};

/// Returns true if other machines can reach an address.
pub(super) fn is_exposed(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

/// Refuses the former option `allow-plaintext` if it is enabled.
pub(super) fn refuse_allow_plaintext(place: &str, is_enabled: bool) -> Result<(), Usage> {
    if !is_enabled {
        return Ok(());
    }
    let expected = "omitted from flags, environment and configuration file, because the option was removed: for other \
                    machines, a host needs a secured listener or --listen PLAINTEXT://IP:PORT, and metrics need a \
                    certificate in --metrics-config";
    Err(wrong(place, "allow-plaintext", "true", expected))
}

/// Returns the encryption of the metrics address, which is required if other machines can reach it.
pub(super) fn metrics_protection(
    place: &str,
    listen: Option<SocketAddr>,
    config: Option<&Path>,
) -> Result<Protection, Usage> {
    match (listen, config) {
        (Some(_), Some(file)) => ListenerProperties::read(file)
            .and_then(|properties| properties.protection("metrics", Protocol::Ssl))
            .map_err(|error| Usage(format!("{place}: metrics-config: {error}"))),
        (None, Some(_)) => {
            Err(missing(place, "metrics-listen", "the address that metrics-config applies to"))
        }
        (Some(address), None) if is_exposed(address) => {
            let expected = "a loopback address, unless --metrics-config provides a certificate for TLS";
            Err(wrong(place, "metrics-listen", &address.to_string(), expected))
        }
        (_, None) => Ok(Protection::default()),
    }
}
