//! A form of a peer's certificate that webpki accepts.
//!
//! webpki builds and verifies the path to a trusted authority. Unlike Java, it refuses a peer's certificate that has version 1 or
//! declares itself an authority. It therefore gets a stand-in of version 3 with the same issuer, serial number, period, names, key
//! and signature. The signature is verified against the original's bytes, and the caller checks the original's extensions.

use std::net::IpAddr;

use pkcs8::der::asn1::AnyRef;
use pkcs8::der::{self, Decode as _, Encode as _, Tag, TagNumber, Tagged as _};
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::certificate::X509Certificate;
use x509_parser::der_parser::asn1_rs::Oid;
use x509_parser::extensions::GeneralName;
use x509_parser::oid_registry::{OID_X509_EXT_CRL_DISTRIBUTION_POINTS, OID_X509_EXT_SUBJECT_ALT_NAME};

use super::algorithms;

const VERSION: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
const EXTENSIONS: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(3) };
const MAIL_ADDRESS: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(1) };
const IP_ADDRESS: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(7) };
const DNS_NAME: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber(2) };
/// The number of fields from the serial number to the key, which all versions have.
const COMMON_FIELDS: usize = 6;

#[derive(Debug)]
pub(super) struct StandIn<'a> {
    pub(super) der: CertificateDer<'static>,
    /// The part of the stand-in that a signature covers.
    own: Vec<u8>,
    /// The part of the original that its signature covers.
    original: &'a [u8],
}

impl<'a> StandIn<'a> {
    /// Creates a stand-in. `name` becomes another DNS name, so that name constraints apply to it.
    pub(super) fn new(certificate: &'a X509Certificate<'a>, name: Option<&str>) -> der::Result<Self> {
        let original = certificate.tbs_certificate.as_ref();
        let mut fields = encoded(VERSION, &2_u8.to_der()?)?;
        let given = Vec::<AnyRef<'_>>::from_der(original)?;
        for field in given.iter().skip_while(|field| field.tag() == VERSION).take(COMMON_FIELDS) {
            field.encode_to_vec(&mut fields)?;
        }
        fields.extend(encoded(EXTENSIONS, &extensions(certificate, name)?)?);
        let own = encoded(Tag::Sequence, &fields)?;
        let mut parts = own.clone();
        for part in Vec::<AnyRef<'_>>::from_der(certificate.as_raw())?.iter().skip(1) {
            part.encode_to_vec(&mut parts)?;
        }
        Ok(Self { der: encoded(Tag::Sequence, &parts)?.into(), own, original })
    }

    /// Returns the algorithms that verify a path which begins with this stand-in.
    pub(super) fn algorithms(&self) -> Vec<OfOriginal<'_>> {
        algorithms::of_certificates().map(|algorithm| OfOriginal { algorithm, stand_in: self }).collect()
    }
}

/// Returns the extensions that webpki needs for name constraints and for lists of revoked certificates.
fn extensions(certificate: &X509Certificate<'_>, name: Option<&str>) -> der::Result<Vec<u8>> {
    let given = |id: &Oid<'_>| certificate.iter_extensions().find(|one| one.oid == *id).map(|one| one.value);
    let extension = |id: &Oid<'_>, value: &[u8]| {
        let parts = [encoded(Tag::ObjectIdentifier, id.as_bytes())?, encoded(Tag::OctetString, value)?];
        encoded(Tag::Sequence, &parts.concat())
    };
    let names = given(&OID_X509_EXT_SUBJECT_ALT_NAME).map(AnyRef::from_der).transpose()?;
    let mut names = names.map(|names| names.value().to_vec()).unwrap_or_default();
    names.extend(names_in_subject(certificate)?);
    if let Some(name) = name.filter(|name| name.parse::<IpAddr>().is_err()) {
        names.extend(encoded(DNS_NAME, name.as_bytes())?);
    }
    let mut all = extension(&OID_X509_EXT_SUBJECT_ALT_NAME, &encoded(Tag::Sequence, &names)?)?;
    if let Some(points) = given(&OID_X509_EXT_CRL_DISTRIBUTION_POINTS) {
        all.extend(extension(&OID_X509_EXT_CRL_DISTRIBUTION_POINTS, points)?);
    }
    encoded(Tag::Sequence, &all)
}

/// Returns the addresses in the subject to which Java applies name constraints, because no alternative name replaces them.
fn names_in_subject(certificate: &X509Certificate<'_>) -> der::Result<Vec<u8>> {
    let given = certificate.subject_alternative_name().ok().flatten();
    let given = given.map(|names| names.value.general_names.as_slice()).unwrap_or_default();
    let mut names = Vec::new();
    for mail in certificate.subject().iter_email().filter(|_| given.is_empty()) {
        names.extend(encoded(MAIL_ADDRESS, mail.as_slice())?);
    }
    if !given.iter().any(|name| matches!(name, GeneralName::IPAddress(_))) {
        for address in
            certificate.subject().iter_common_name().filter_map(|name| name.as_str().ok()?.parse().ok())
        {
            names.extend(match address {
                IpAddr::V4(address) => encoded(IP_ADDRESS, &address.octets())?,
                IpAddr::V6(address) => encoded(IP_ADDRESS, &address.octets())?,
            });
        }
    }
    Ok(names)
}

fn encoded(tag: Tag, value: &[u8]) -> der::Result<Vec<u8>> {
    AnyRef::new(tag, value)?.to_der()
}

/// An algorithm that verifies the original instead of its stand-in, and everything else unchanged.
#[derive(Debug)]
pub(super) struct OfOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    stand_in: &'a StandIn<'a>,
}

impl SignatureVerificationAlgorithm for OfOriginal<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message = if message == self.stand_in.own { self.stand_in.original } else { message };
        self.algorithm.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
