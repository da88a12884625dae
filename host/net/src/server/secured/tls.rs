//! The TLS side of a listener.

use std::io;
use std::sync::Arc;

use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::AlertDescription::{
    BadCertificate, CertificateExpired, CertificateUnknown, UnknownCA,
};
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use tokio_rustls::server::TlsStream;

use super::super::Principal;
use super::Protocol;
use super::names::Rules;
use crate::properties::stores::{self, Reloaded, Store};
use crate::properties::{Properties, PropertyError};
use crate::tls::{self, Identities, Protocols, Refusal, Role, Trust, Validity};
use crate::transport::{Buffered, buffered};

const CLIENTS: &str = "ssl.client.auth";

/// Encrypts the connections of a listener. Certificates that were replaced apply to the next connection.
#[derive(Debug)]
pub(crate) struct Tls {
    stores: Stores,
    loaded: Reloaded<Loaded>,
    names: Rules,
}

#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    validity: Option<Validity>,
    certificate: Option<CertificateDer<'static>>,
}

#[derive(Debug)]
struct Stores {
    identity: Vec<Store>,
    /// The authorities of clients' certificates.
    trusted: Vec<Store>,
    clients: ClientCertificate,
    protocols: Protocols,
}

/// Whether clients need a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientCertificate {
    Ignored,
    Optional,
    Required,
}

impl ClientCertificate {
    fn new(properties: &Properties) -> Result<Self, PropertyError> {
        match properties.text(&[CLIENTS]).map(str::to_ascii_lowercase).as_deref() {
            None | Some("none") => Ok(Self::Ignored),
            Some("requested") => Ok(Self::Optional),
            Some("required") => Ok(Self::Required),
            Some(_) => Err(properties.wrong(CLIENTS, "none, requested or required")),
        }
    }

    /// Returns the effect of the general property on a listener with SASL, where Kafka ignores it. `own` is the listener's property.
    fn beside_sasl(self, listener: &str, own: &str) -> Self {
        match self {
            Self::Ignored => self,
            // An optional certificate keeps nobody out, and SASL names the user.
            Self::Optional => {
                tracing::warn!(
                    "the listener {listener} asks for no client certificate: as in Kafka, {CLIENTS}=requested does not apply \
                     to SASL_SSL; set {own} to required, requested or none"
                );
                Self::Ignored
            }
            Self::Required => {
                tracing::warn!(
                    "the listener {listener} requires client certificates because of {CLIENTS}, unlike a SASL_SSL listener \
                     of Kafka: set {own}=required to confirm this, or {own}=none to admit clients without one"
                );
                self
            }
        }
    }
}

impl Tls {
    /// Creates the settings of a listener from its `properties`. `all` are those of the whole file.
    pub(super) fn new(
        properties: &Properties,
        all: &Properties,
        listener: &str,
        protocol: Protocol,
    ) -> Result<Self, PropertyError> {
        let mut clients = ClientCertificate::new(properties)?;
        let own = format!("listener.name.{}.{CLIENTS}", listener.to_lowercase());
        if protocol == Protocol::SaslSsl && all.text(&[&own]).is_none() {
            clients = clients.beside_sasl(listener, &own);
        }
        let identity = stores::identity(properties);
        if identity.is_empty() {
            let why = "a listener with TLS needs a certificate with its key, in PEM, PKCS12 or JKS format";
            return Err(PropertyError::missing("ssl.keystore.location", why));
        }
        let protocols = Protocols::new(properties, Role::Server);
        let stores = Stores { identity, trusted: stores::trusted(properties), clients, protocols };
        let loaded = Reloaded::new(stores.all(), || stores.load())?;
        Ok(Self { loaded, stores, names: Rules::new(properties)? })
    }

    fn current(&self) -> Arc<Loaded> {
        self.loaded.get(self.stores.all(), || self.stores.load())
    }

    pub(super) fn refresh(&self) -> Result<(), PropertyError> {
        self.current();
        self.loaded.failure().map_or(Ok(()), Err)
    }

    pub(super) fn validity(&self) -> Option<Validity> {
        self.current().validity
    }

    pub(super) fn has_name(&self, host: &str) -> bool {
        let loaded = self.current();
        let own = loaded.certificate.as_ref().and_then(|der| webpki::EndEntityCert::try_from(der).ok());
        own.zip(ServerName::try_from(host).ok())
            .is_some_and(|(own, name)| own.verify_is_valid_for_subject_name(&name).is_ok())
    }

    /// Encrypts a connection, and returns it with the client's identity according to its certificate.
    pub(crate) async fn accept(&self, stream: TcpStream) -> io::Result<(TlsStream<Buffered>, Principal)> {
        let config = Arc::clone(&self.current().config);
        let stream = TlsAcceptor::from(config).accept(buffered(stream)).await.map_err(explained)?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let principal = certificate.map_or_else(|| Ok(Principal::anonymous()), |one| self.principal(one))?;
        Ok((stream, principal))
    }

    fn principal(&self, certificate: &CertificateDer<'_>) -> io::Result<Principal> {
        let denied = |problem: String| io::Error::new(io::ErrorKind::PermissionDenied, problem);
        let certificate = tls::parse(certificate)
            .map_err(|refusal| denied(format!("the client's certificate {refusal}")))?;
        let name = tls::distinguished_name(certificate.subject());
        let former = Some(tls::hexadecimal_name(certificate.subject())).filter(|former| *former != name);
        let former = former.and_then(|former| self.names.apply_to_hexadecimal(&former));
        let user = self.names.apply(&name).or_else(|| former.clone()).ok_or_else(|| {
            denied(format!(
                "no rule of ssl.principal.mapping.rules applies to the client's certificate of {name}"
            ))
        })?;
        Ok(Principal::user(&user).with_alias(former.as_deref()))
    }
}

impl Stores {
    fn all(&self) -> impl Iterator<Item = &Store> {
        self.identity.iter().chain(&self.trusted)
    }

    fn load(&self) -> Result<Loaded, PropertyError> {
        let builder = ServerConfig::builder_with_provider(self.protocols.provider())
            .with_protocol_versions(&self.protocols.versions())
            .map_err(|error| PropertyError::hidden("security.protocol", error))?;
        let builder = if self.clients == ClientCertificate::Ignored {
            builder.with_no_client_auth()
        } else {
            let trust = Trust::new(Role::Client, &self.trusted)?;
            if trust.is_empty() {
                let why = format!("{CLIENTS} needs the authorities of clients' certificates");
                return Err(PropertyError::missing("ssl.truststore.location", why));
            }
            builder.with_client_cert_verifier(Arc::new(Verifier {
                subjects: trust.subjects(),
                trust,
                clients: self.clients,
            }))
        };
        let identities = Arc::new(Identities::read(&self.identity)?);
        Ok(Loaded {
            validity: identities.validity(),
            certificate: identities.certificate(),
            config: Arc::new(builder.with_cert_resolver(identities)),
        })
    }
}

/// Replaces the error of a handshake by its cause and remedy, as far as they are known.
fn explained(error: io::Error) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else { return error };
    let text = match (Refusal::within(cause), cause) {
        (Some(refusal), _) => format!("the client's certificate {refusal}"),
        (_, Error::NoCertificatesPresented) => {
            "the client sent no certificate: it has none, or none of an authority in ssl.truststore.location".to_owned()
        }
        (_, Error::PeerIncompatible(_)) => "the client offers no version, cipher suite or signature that the listener \
                                            allows: compare ssl.enabled.protocols and ssl.cipher.suites of both sides"
            .to_owned(),
        (_, Error::AlertReceived(BadCertificate | CertificateExpired | CertificateUnknown | UnknownCA)) => {
            "the client refuses the host's certificate: its own error has the reason".to_owned()
        }
        _ => return error,
    };
    io::Error::new(error.kind(), text)
}

/// Verifies the certificates of clients.
#[derive(Debug)]
struct Verifier {
    trust: Trust,
    subjects: Vec<DistinguishedName>,
    clients: ClientCertificate,
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.clients == ClientCertificate::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(certificate, others, None, now)?;
        Ok(ClientCertVerified::assertion())
    }

    tls::verify_handshakes!();
}
