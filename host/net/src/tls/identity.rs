//! The own certificates with their keys.

use std::sync::Arc;

use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Decode as _, Encode as _};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer, UnixTime};
use tokio_rustls::rustls::SignatureScheme;
use tokio_rustls::rustls::client::ResolvesClientCert;
use tokio_rustls::rustls::crypto::ring::sign::any_supported_type;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::{CertifiedKey, SigningKey};
use x509_parser::certificate::X509Certificate;

use super::algorithms::{self, KEYS};
use super::certificate::{check_period, names_issuer, parse};
use super::validity::Validity;
use crate::properties::PropertyError;
use crate::properties::stores::{Key, Store, StoreContents};

/// The largest RSA key with which ring signs.
const RSA_BITS_MAX: usize = 4096;

/// The keys of a key store with their chains, in the order of preference.
#[derive(Debug)]
pub(crate) struct Identities(Vec<Arc<CertifiedKey>>);

impl Identities {
    pub(crate) fn read(stores: &[Store]) -> Result<Self, PropertyError> {
        let held = stores.iter().map(Store::read).collect::<Result<Vec<StoreContents>, _>>()?;
        let loose = held.iter().flat_map(|held| held.unmarked.iter().chain(&held.certificates));
        let loose: Vec<&CertificateDer<'_>> = loose.collect();
        let keys =
            stores.iter().zip(&held).flat_map(|(store, held)| held.keys.iter().map(move |key| (store, key)));
        let mut usable = Vec::new();
        let mut errors = Vec::new();
        for (store, key) in keys {
            match certified(store, key, &loose) {
                Ok(one) => usable.push(Arc::new(one)),
                Err(error) => errors.push(error),
            }
        }
        if usable.is_empty() {
            let names: Vec<&str> = stores.iter().map(|store| store.property).collect();
            let why = format!("a certificate needs its key, and there is none in {}", names.join(" or "));
            return Err(errors
                .into_iter()
                .next()
                .unwrap_or_else(|| PropertyError::missing("ssl.keystore.key", why)));
        }
        for error in errors {
            tracing::warn!(%error, "one of several keys is not used");
        }
        // Stores often keep expired certificates, or the key of their authority.
        usable.sort_by_cached_key(|one| {
            let own = parse(one.cert.first()?).ok()?;
            Some((check_period(&own, UnixTime::now()).is_err(), own.is_ca()))
        });
        Ok(Self(usable))
    }

    pub(crate) fn validity(&self) -> Option<Validity> {
        Validity::of(&self.0.first()?.cert)
    }

    pub(crate) fn certificate(&self) -> Option<CertificateDer<'static>> {
        self.0.first()?.cert.first().cloned()
    }

    fn signing_with(&self, schemes: &[SignatureScheme]) -> impl Iterator<Item = &Arc<CertifiedKey>> {
        self.0.iter().filter(|one| one.key.choose_scheme(schemes).is_some())
    }
}

impl ResolvesClientCert for Identities {
    /// Prefers a certificate of an authority that the server names.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |der: &CertificateDer<'_>| {
            parse(der).is_ok_and(|one| authorities.contains(&one.issuer().as_raw()))
        };
        self.signing_with(schemes).min_by_key(|one| !one.cert.iter().any(is_named)).cloned()
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl ResolvesServerCert for Identities {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.signing_with(hello.signature_schemes()).next().or(self.0.first()).cloned()
    }
}

/// Finds the certificate of a key and its issuers, in any order.
fn certified(store: &Store, key: &Key, loose: &[&CertificateDer<'_>]) -> Result<CertifiedKey, PropertyError> {
    let der = key.der.as_ref().map_err(|unreadable| store.error(unreadable))?;
    let all = key.chain.iter().chain(loose.iter().copied()).map(|der| parse(der));
    let mut all = all
        .collect::<Result<Vec<_>, _>>()
        .map_err(|_| store.unusable("a certificate of its key is damaged"))?;
    let complete = any_supported_type(der).ok();
    let found = all.iter().enumerate().find_map(|(at, one)| {
        let signer = complete.clone().or_else(|| with_public_key(der, one))?;
        (*signer.public_key()? == *one.public_key().raw).then_some((at, signer))
    });
    let Some((at, signer)) = found else { return Err(unusable(store, all.first())) };
    let mut chain = vec![all.remove(at)];
    let mut next = 0;
    while let Some(link) = chain.get(next).cloned() {
        for issuer in all.extract_if(.., |one| names_issuer(&link, one) && !names_issuer(&link, &link)) {
            if chain.iter().all(|known| known.as_raw() != issuer.as_raw()) {
                chain.push(issuer);
            }
        }
        next += 1;
    }
    Ok(CertifiedKey::new(chain.iter().map(|one| one.as_raw().to_vec().into()).collect(), signer))
}

/// Explains why a key has no usable certificate.
fn unusable(store: &Store, first: Option<&X509Certificate<'_>>) -> PropertyError {
    let Some(first) = first else {
        let why = format!("the key in {} needs its certificate", store.property);
        return PropertyError::missing("ssl.keystore.certificate.chain", why);
    };
    let large = algorithms::rsa_bits(first).filter(|bits| *bits > RSA_BITS_MAX);
    match large
        .map(|bits| format!("an RSA key of {bits} bits"))
        .or_else(|| algorithms::unsupported_key(first))
    {
        Some(key) => store.unusable(&format!("its certificate has {key}, which is not supported; {KEYS}")),
        None => store.unusable(
            "its key belongs to none of the certificates; use the certificate that was issued for it",
        ),
    }
}

/// Adds the public key from a certificate to an elliptic-curve key. Java omits it, but ring requires it and checks that it fits.
fn with_public_key(
    key: &PrivateKeyDer<'_>,
    certificate: &X509Certificate<'_>,
) -> Option<Arc<dyn SigningKey>> {
    let info = pkcs8::PrivateKeyInfoRef::try_from(key.secret_der()).ok();
    let inner = info.as_ref().map_or(key.secret_der(), |info| info.private_key.as_bytes());
    let mut own = sec1::EcPrivateKey::from_der(inner).ok()?;
    own.public_key = Some(&certificate.public_key().subject_public_key.data);
    let own = own.to_der().ok()?;
    let completed = match info {
        Some(info) => {
            let completed = pkcs8::PrivateKeyInfoRef::new(info.algorithm, OctetStringRef::new(&own).ok()?);
            PrivatePkcs8KeyDer::from(completed.to_der().ok()?).into()
        }
        None => PrivateSec1KeyDer::from(own).into(),
    };
    any_supported_type(&completed).ok()
}
