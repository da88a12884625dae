//! The reasons why a certificate is refused, in the words of an operator.

use std::sync::Arc;

use tokio_rustls::rustls::{CertificateError, Error, OtherError};

/// The remedy for a certificate that cannot be used as it is.
pub(super) const ISSUE_AGAIN: &str = "issue the certificate again";

/// The reason why a certificate is refused.
#[derive(Debug, thiserror::Error)]
#[error("{problem}: {remedy}")]
pub(crate) struct Refusal {
    /// The rest of a sentence that begins with "the certificate".
    pub(crate) problem: String,
    pub(crate) remedy: &'static str,
}

impl Refusal {
    pub(super) fn new(problem: impl ToString, remedy: &'static str) -> Self {
        Self { problem: problem.to_string(), remedy }
    }

    pub(super) fn malformed() -> Self {
        Self::new("or that of an issuer is malformed", ISSUE_AGAIN)
    }

    /// Returns the refusal that ended a handshake, if there is one.
    pub(crate) fn within(error: &Error) -> Option<&Self> {
        let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return None };
        other.0.downcast_ref()
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

impl From<webpki::Error> for Refusal {
    fn from(error: webpki::Error) -> Self {
        use webpki::Error as Webpki;
        let issuer = "issue the issuer's certificate again";
        let list = "put a current list in ssl.crl.location";
        let (problem, remedy) = match error {
            Webpki::CertExpired { .. } | Webpki::InvalidCertValidity => {
                ("has an issuer whose certificate has expired", "renew it, or set this machine's clock")
            }
            Webpki::CertNotValidYet { .. } => {
                ("has an issuer whose certificate is not valid yet", "set this machine's clock")
            }
            Webpki::EndEntityUsedAsCa => (
                "has an issuer that is not an authority",
                "issue the issuer's certificate with basicConstraints=CA:TRUE and the key usage keyCertSign",
            ),
            Webpki::PathLenConstraintViolated | Webpki::MaximumPathDepthExceeded => {
                ("has more issuers than their path length allows", "issue it by a higher authority")
            }
            Webpki::NameConstraintViolation | Webpki::MalformedDnsIdentifier => {
                ("has a name that the name constraints of an issuer do not allow", ISSUE_AGAIN)
            }
            Webpki::UnsupportedCriticalExtension => (
                "has an issuer with a critical extension that is not supported",
                "add the issuer's certificate to the trust store",
            ),
            Webpki::InvalidSignatureForPublicKey => (
                "is not trusted, because it is signed by another authority of the same name",
                "put the authority's current certificate in ssl.truststore.location",
            ),
            Webpki::CertRevoked => ("is revoked", ISSUE_AGAIN),
            Webpki::CrlExpired { .. } => {
                ("has an issuer whose list of revoked certificates has expired", list)
            }
            Webpki::UnknownRevocationStatus => ("has an issuer without a list of revoked certificates", list),
            Webpki::InvalidCrlSignatureForPublicKey
            | Webpki::IssuerNotCrlSigner
            | Webpki::UnsupportedCrlSignatureAlgorithmContext(_)
            | Webpki::UnsupportedCrlSignatureAlgorithmForPublicKeyContext(_) => {
                ("has an issuer whose list of revoked certificates has no valid signature", list)
            }
            Webpki::MaximumSignatureChecksExceeded
            | Webpki::MaximumPathBuildCallsExceeded
            | Webpki::MaximumNameConstraintComparisonsExceeded => {
                ("has too many possible issuers or names", "remove the others from the key store")
            }
            Webpki::EmptyEkuExtension => ("has an issuer with an empty extended key usage", issuer),
            _ => return Self::malformed(),
        };
        Self::new(problem, remedy)
    }
}
