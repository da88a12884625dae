//! TLS for connections to brokers and to servers that issue tokens.
//!
//! rustls uses ring, which compiles much faster than aws-lc. The advantage of aws-lc is its post-quantum
//! algorithms, which Kafka's brokers do not offer.

mod probe;

use std::sync::Arc;

use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;

use super::address::host;
use super::checks::Checks;
use super::diagnosis;
use super::error::ClientError;
use crate::properties::stores::{self, Reloaded, Store};
use crate::properties::{Properties, PropertyError};
use crate::tls::{Identities, Protocols, Role, Trust, Validity, schemes};
use crate::transport::{Buffered, buffered};

/// Encrypts connections, and sends the client's certificate to servers that request it. Files that were
/// replaced are reloaded for the next connection.
#[derive(Debug)]
pub(crate) struct Tls {
    stores: Stores,
    config: Reloaded<ClientConfig>,
}

/// The locations of certificates and keys, and the checks.
#[derive(Debug)]
struct Stores {
    /// The trusted certificates.
    trusted: Vec<Store>,
    /// True if the system's certificate authorities are trusted as well.
    trusts_system: bool,
    /// The client's certificate and key.
    identity: Vec<Store>,
    /// The lists of revoked certificates.
    revoked: Vec<Store>,
    checks: Checks,
    protocols: Protocols,
}

impl Tls {
    /// Creates the settings for brokers. Without a trust store, the system's certificate authorities are
    /// trusted.
    pub(super) fn of_brokers(properties: &Properties) -> Result<Self, PropertyError> {
        let trusted = stores::trusted(properties);
        let trusts_system = trusted.is_empty();
        let identity = stores::identity(properties);
        let checks = Checks::new(properties)?;
        let revoked = stores::revoked(properties);
        let protocols = Protocols::new(properties, Role::Client);
        Self::new(Stores { trusted, trusts_system, identity, revoked, checks, protocols })
    }

    /// Creates the settings for servers that issue tokens. They may have a certificate of a public authority
    /// even if brokers use a private one.
    pub(crate) fn of_issuers(properties: &Properties) -> Result<Self, PropertyError> {
        let trusted = stores::trusted(properties);
        Self::new(Stores { trusted, trusts_system: true, ..Stores::only(Checks::All) })
    }

    /// Creates settings that accept any server, with the client certificate of other settings.
    pub(super) fn unverified(other: Option<&Self>) -> Result<Self, PropertyError> {
        let identity = other.map(|other| other.stores.identity.clone()).unwrap_or_default();
        Self::new(Stores { identity, ..Stores::only(Checks::Nothing) })
    }

    fn new(stores: Stores) -> Result<Self, PropertyError> {
        let config = Reloaded::new(stores.all(), || stores.load())?;
        Ok(Self { stores, config })
    }

    /// Encrypts a new connection to HOST:PORT.
    pub(super) async fn handshake(
        &self,
        address: &str,
        stream: TcpStream,
    ) -> Result<TlsStream<Buffered>, ClientError> {
        let host = host(address).to_owned();
        let name = ServerName::try_from(host).map_err(|_| ClientError::Denied {
            problem: format!("no certificate can be issued for the host of {address}"),
            remedy: "use the DNS name or IP address".to_owned(),
        })?;
        let connected = TlsConnector::from(self.config.get(self.stores.all(), || self.stores.load()))
            .connect(name, buffered(stream))
            .await;
        let error = match connected {
            Ok(stream) => return Ok(stream),
            Err(error) => error,
        };
        let incompatible = probe::incompatibility(address, &self.stores.protocols, &error).await;
        Err(incompatible.unwrap_or_else(|| diagnosis::of_handshake(address, self.has_identity(), &error)))
    }

    pub(super) fn validity(&self) -> Option<Validity> {
        let config =
            self.has_identity().then(|| self.config.get(self.stores.all(), || self.stores.load()))?;
        Validity::of(&config.client_auth_cert_resolver.resolve(&[], &schemes())?.cert)
    }

    /// Returns true if there is a client certificate.
    pub(super) fn has_identity(&self) -> bool {
        !self.stores.identity.is_empty()
    }
}

impl Stores {
    /// Returns settings without any store.
    fn only(checks: Checks) -> Self {
        Self {
            trusted: Vec::new(),
            trusts_system: false,
            identity: Vec::new(),
            revoked: Vec::new(),
            checks,
            protocols: Protocols::default(),
        }
    }

    fn all(&self) -> impl Iterator<Item = &Store> {
        self.trusted.iter().chain(&self.identity).chain(&self.revoked)
    }

    fn load(&self) -> Result<ClientConfig, PropertyError> {
        let builder = self.checks.builder(self.trust()?, &self.protocols)?;
        if self.identity.is_empty() {
            return Ok(builder.with_no_client_auth());
        }
        Ok(builder.with_client_cert_resolver(Arc::new(Identities::read(&self.identity)?)))
    }

    fn trust(&self) -> Result<Trust, PropertyError> {
        let mut trust = Trust::new(Role::Server, &self.trusted)?;
        trust.add_revocations(&self.revoked)?;
        if self.trusts_system {
            trust.add_system();
        }
        if trust.is_empty() && self.trusted.is_empty() && self.checks != Checks::Nothing {
            let why = "the system has no certificates of authorities, so no broker can be trusted";
            return Err(PropertyError::missing("ssl.truststore.location", why));
        }
        Ok(trust)
    }
}
