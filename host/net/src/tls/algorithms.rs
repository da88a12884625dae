//! The algorithms of keys and signatures.

use ring::signature::{self, RsaParameters, UnparsedPublicKey};
use rustls_pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, alg_id,
};
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::{DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::der_parser::asn1_rs::Tag;
use x509_parser::public_key::PublicKey;

use super::certificate::parse;
use super::refusal::Refusal;
use super::subject;
use crate::transport;

/// The remedy for a key that is not supported.
pub(crate) const KEYS: &str =
    "use a key of the type RSA with 2048 to 4096 bits, EC on P-256 or P-384, or Ed25519";

const RSA_SHA1: &str = "1.2.840.113549.1.1.5";
const RSA_SHA1_ID: AlgorithmIdentifier =
    AlgorithmIdentifier::from_slice(&[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 5, 5, 0]);

/// The signatures of old authorities, which Java accepts: with SHA-1, or with keys from 1024 bits.
static OLD: [OldRsa; 3] = [
    OldRsa(RSA_SHA1_ID, &signature::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY),
    OldRsa(alg_id::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY),
    OldRsa(alg_id::RSA_PKCS1_SHA512, &signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY),
];

#[derive(Debug)]
struct OldRsa(AlgorithmIdentifier, &'static RsaParameters);

impl SignatureVerificationAlgorithm for OldRsa {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        UnparsedPublicKey::new(self.1, key).verify(message, signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0
    }
}

fn current() -> WebPkiSupportedAlgorithms {
    transport::provider().signature_verification_algorithms
}

/// Returns the algorithms for the signatures of certificates. The first one that fits is used.
pub(super) fn of_certificates() -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
    OLD.iter().map(|old| old as _).chain(current().all.iter().copied())
}

/// Returns the algorithms for the signatures of handshakes.
pub(crate) fn schemes() -> Vec<SignatureScheme> {
    current().supported_schemes()
}

/// Verifies that a peer has the key of its certificate. The function of rustls refuses certificates of version 1.
pub(crate) fn verify_tls12(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_handshake(certificate, |key| {
        let Ok(key) = webpki::RawPublicKeyEntity::try_from(key) else { return false };
        let fitting = current().mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = fitting.flat_map(|(_, algorithms)| *algorithms);
        algorithms.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok())
    })
}

/// Does the same as [`verify_tls12`] for TLS 1.3.
pub(crate) fn verify_tls13(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_handshake(certificate, |key| {
        crypto::verify_tls13_signature_with_raw_key(message, key, signed, &current()).is_ok()
    })
}

fn verify_handshake(
    certificate: &[u8],
    is_signed_by: impl FnOnce(&SubjectPublicKeyInfoDer<'_>) -> bool,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = parse(certificate)?;
    if is_signed_by(&certificate.public_key().raw.into()) {
        return Ok(HandshakeSignatureValid::assertion());
    }
    Err(Error::from(match unsupported_key(&certificate) {
        Some(key) => Refusal::new(format!("has {key}, which is not supported"), KEYS),
        None => Refusal::new("does not belong to the key that signed the handshake", "correct the key store"),
    }))
}

/// Returns the size of a certificate's key if its type is RSA.
pub(super) fn rsa_bits(certificate: &X509Certificate<'_>) -> Option<usize> {
    let Ok(PublicKey::RSA(key)) = certificate.public_key().parsed() else { return None };
    let first = key.modulus.iter().position(|byte| *byte != 0)?;
    Some((key.modulus.len() - first) * 8 - usize::try_from(key.modulus.get(first)?.leading_zeros()).ok()?)
}

/// Describes the key of a certificate if it cannot be verified in a handshake.
pub(crate) fn unsupported_key(certificate: &X509Certificate<'_>) -> Option<String> {
    if let Some(bits) = rsa_bits(certificate) {
        return (!(2048..=8192).contains(&bits)).then(|| format!("an RSA key of {bits} bits"));
    }
    let algorithm = &certificate.public_key().algorithm;
    let curve =
        algorithm.parameters.as_ref().filter(|any| any.tag() == Tag::Oid).and_then(|any| any.as_oid().ok());
    let key = match curve.as_ref().unwrap_or(&algorithm.algorithm).to_id_string().as_str() {
        // P-256, P-384 and Ed25519.
        "1.2.840.10045.3.1.7" | "1.3.132.0.34" | "1.3.101.112" => return None,
        "1.2.840.10040.4.1" => "a DSA key",
        "1.2.840.10045.2.1" => "an EC key with explicit parameters instead of a named curve",
        "1.2.840.113549.1.1.10" => "a key of the type RSASSA-PSS",
        "1.3.101.113" => "an Ed448 key",
        "1.3.132.0.10" => "an EC key on the curve secp256k1",
        "1.3.132.0.35" => "an EC key on the curve P-521",
        other => return Some(format!("a key of the type {}", subject::shown(other))),
    };
    Some(key.to_owned())
}

/// Returns the name of the algorithm that signed a certificate, if it is not supported.
pub(super) fn unsupported_signature(certificate: &X509Certificate<'_>) -> Option<String> {
    let name = match certificate.signature_algorithm.algorithm.to_id_string().as_str() {
        RSA_SHA1 | "1.2.840.113549.1.1.11" | "1.2.840.113549.1.1.12" | "1.2.840.113549.1.1.13" => {
            return None;
        }
        "1.2.840.10045.4.3.2" | "1.2.840.10045.4.3.3" | "1.3.101.112" => return None,
        "1.2.840.113549.1.1.4" => "MD5withRSA",
        "1.2.840.113549.1.1.10" => "RSASSA-PSS with a salt or mask that does not fit its hash",
        "1.2.840.113549.1.1.14" => "SHA224withRSA",
        "1.2.840.10045.4.1" => "SHA1withECDSA",
        "1.2.840.10045.4.3.1" => "SHA224withECDSA",
        "1.2.840.10045.4.3.4" => "SHA512withECDSA",
        other => return Some(format!("the algorithm {}", subject::shown(other))),
    };
    Some(name.to_owned())
}

pub(super) fn is_signed_with_sha1(certificate: &X509Certificate<'_>) -> bool {
    certificate.signature_algorithm.algorithm.to_id_string() == RSA_SHA1
}

/// Implements the methods that rustls requires of the verifiers of both sides.
macro_rules! verify_handshakes {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $crate::tls::verify_tls12(message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            $crate::tls::verify_tls13(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            $crate::tls::schemes()
        }
    };
}
pub(crate) use verify_handshakes;
