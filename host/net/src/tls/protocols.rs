//! The versions and cipher suites of TLS that the properties allow.

use std::sync::Arc;

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{SupportedCipherSuite, SupportedProtocolVersion};

use super::certificate::Role;
use crate::properties::Properties;
use crate::transport;

const ENABLED: &str = "ssl.enabled.protocols";
const PROTOCOL: &str = "ssl.protocol";
const SUITES: &str = "ssl.cipher.suites";

/// The allowed cipher suites, each of which belongs to one version.
#[derive(Debug, Clone)]
pub(crate) struct Protocols(Vec<SupportedCipherSuite>);

impl Default for Protocols {
    fn default() -> Self {
        Self(transport::provider().cipher_suites)
    }
}

impl Protocols {
    /// Reads the properties of the side with this role.
    pub(crate) fn new(properties: &Properties, role: Role) -> Self {
        let Self(mut suites) = Self::default();
        let list = |name| properties.text(&[name]).filter(|list| !list.is_empty());
        if let Some(enabled) = list(ENABLED) {
            restrict(&mut suites, ENABLED, |suite| {
                items(enabled).any(|one| one.eq_ignore_ascii_case(version_name(suite)))
            });
        }
        // In Java, this is the newest version of a client, and means nothing to a server.
        match list(PROTOCOL).filter(|_| role == Role::Client).map(str::to_ascii_uppercase).as_deref() {
            None | Some("TLSV1.3" | "TLS" | "SSL" | "DEFAULT") => {}
            Some("TLSV1.2") if suites.iter().any(is_tls12) => suites.retain(is_tls12),
            Some(_) => tracing::warn!(
                "{PROTOCOL} has no effect: the versions are TLSv1.2 and TLSv1.3, as far as {ENABLED} allows"
            ),
        }
        if let Some(wanted) = list(SUITES) {
            let is_of_java = items(wanted).all(|one| one.starts_with("TLS_") || one.starts_with("SSL_"));
            restrict(&mut suites, SUITES, |suite| match is_of_java {
                true => items(wanted).any(|one| one == java_name(suite)),
                false => !is_tls12(suite) || openssl_selects(wanted, suite),
            });
            if wanted.contains("@SECLEVEL") {
                tracing::warn!("@SECLEVEL in {SUITES} has no effect");
            }
        }
        // A client names these properties when its first connection fails.
        if role == Role::Server && suites.len() < Self::default().0.len() {
            tracing::info!(
                suites = listed(&suites),
                "a listener refuses clients without one of these suites: extend or remove {ENABLED} and {SUITES} to admit them"
            );
        }
        Self(suites)
    }

    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        Arc::new(CryptoProvider { cipher_suites: self.0.clone(), ..transport::provider() })
    }

    pub(crate) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let is_used =
            |version: &&SupportedProtocolVersion| self.0.iter().any(|suite| suite.version() == *version);
        [&TLS13, &TLS12].into_iter().filter(is_used).collect()
    }

    /// Returns the numbers of the suites for TLS 1.2.
    pub(crate) fn of_tls12(&self) -> Vec<u16> {
        self.0.iter().filter(|suite| is_tls12(suite)).map(|suite| suite.suite().into()).collect()
    }
}

/// Keeps the suites that a property allows. If it allows none, all remain, because none of them is weak.
fn restrict(
    suites: &mut Vec<SupportedCipherSuite>,
    property: &str,
    allows: impl Fn(&SupportedCipherSuite) -> bool,
) {
    if suites.iter().any(&allows) {
        suites.retain(allows);
    } else {
        tracing::warn!(
            suites = listed(suites),
            "{property} has no effect, because it allows none of these suites of TLSv1.2 and TLSv1.3: correct or remove it"
        );
    }
}

fn listed(suites: &[SupportedCipherSuite]) -> String {
    suites.iter().map(java_name).collect::<Vec<_>>().join(", ")
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ':', ' ']).map(str::trim).filter(|item| !item.is_empty())
}

fn is_tls12(suite: &SupportedCipherSuite) -> bool {
    suite.version() == &TLS12
}

fn version_name(suite: &SupportedCipherSuite) -> &'static str {
    if is_tls12(suite) { "TLSv1.2" } else { "TLSv1.3" }
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

/// Returns true if a list in the syntax of OpenSSL, which librdkafka uses for TLS 1.2, selects a suite.
fn openssl_selects(list: &str, suite: &SupportedCipherSuite) -> bool {
    let name = java_name(suite).replace("TLS_", "").replace("WITH_", "").replace("AES_", "AES");
    let name = name.replace("POLY1305_SHA256", "POLY1305").replace('_', "-");
    let describes = |word: &str| match word {
        "ALL" | "DEFAULT" | "HIGH" | "TLSv1.2" | "ECDHE" | "EECDH" | "ECDH" | "kECDHE" | "kEECDH" => true,
        "AES" | "AESGCM" => name.contains("AES"),
        "AES128" | "AES256" | "CHACHA20" | "ECDSA" => name.contains(word),
        "aECDSA" => name.contains("ECDSA"),
        "aRSA" => name.contains("RSA"),
        other => other == name,
    };
    let mut is_selected = false;
    for item in items(list).filter_map(|item| item.split('@').next()) {
        let (action, words) = item.split_at(usize::from(item.starts_with(['!', '-', '+'])));
        match action {
            _ if !words.split('+').all(describes) => {}
            "!" => return false,
            "+" => {}
            action => is_selected = action.is_empty(),
        }
    }
    is_selected
}
