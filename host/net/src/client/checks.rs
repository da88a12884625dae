//! Verification of a server's certificate.

use std::sync::Arc;

use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::client::WantsClientCert;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::{ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, SignatureScheme};

use crate::properties::{MAY_BE_EMPTY, Properties, PropertyError};
use crate::tls::{self, Protocols, Trust};

/// The properties of a server's certificate that are verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Checks {
    /// The issuer, the validity period and the server's name.
    All,
    /// The issuer and the validity period.
    AllButName,
    /// Nothing, so that anyone can impersonate the server.
    Nothing,
}

impl Checks {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let verification = "enable.ssl.certificate.verification";
        match properties.text(&[verification]).map(str::to_ascii_lowercase).as_deref() {
            None | Some("true" | "t" | "1") => {}
            Some("false" | "f" | "0") => {
                tracing::warn!("{verification}=false: anybody can pose as the broker");
                return Ok(Self::Nothing);
            }
            Some(_) => return Err(properties.wrong(verification, "true or false")),
        }
        match properties.text(&[MAY_BE_EMPTY]).map(str::to_ascii_lowercase).as_deref() {
            None | Some("https") => Ok(Self::All),
            Some("" | "none") => Ok(Self::AllButName),
            Some(_) => Err(properties.wrong(MAY_BE_EMPTY, "https, or empty for no check of names")),
        }
    }

    /// Returns the first part of a TLS configuration with these checks.
    pub(super) fn builder(
        self,
        trust: Trust,
        protocols: &Protocols,
    ) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, PropertyError> {
        let builder = ClientConfig::builder_with_provider(protocols.provider())
            .with_protocol_versions(&protocols.versions())
            .map_err(|error| PropertyError::hidden("security.protocol", error))?;
        Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier { checks: self, trust })))
    }
}

/// Applies the checks. In any case, the server must have the key of its certificate.
#[derive(Debug)]
struct Verifier {
    checks: Checks,
    trust: Trust,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.checks != Checks::Nothing {
            self.trust.verify(certificate, others, (self.checks == Checks::All).then_some(host), now)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    tls::verify_handshakes!();
}
