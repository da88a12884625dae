//! Certificates and keys in PEM and PKCS12 format.
//!
//! p12-keystore reads the latter, because it knows the encryption of the stores that Java writes.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::der::Encode as _;
use pkcs8::der::asn1::OctetStringRef;
use rustls_pki_types::pem::{PemObject as _, SectionKind};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio_rustls::rustls::RootCertStore;

use super::{Properties, PropertyError, Secret};

/// The first bytes of a store in Java's own format.
const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

/// The times and sizes of files, which change when a file is replaced.
type Stamps = Vec<Option<(SystemTime, u64)>>;

/// A TLS configuration that is created again when one of its files has changed.
#[derive(Debug)]
pub(crate) struct Reloaded<C>(Mutex<(Stamps, Arc<C>)>);

impl<C> Reloaded<C> {
    pub(crate) fn new<'a>(
        stores: impl Iterator<Item = &'a Store>,
        load: impl FnOnce() -> Result<C, PropertyError>,
    ) -> Result<Self, PropertyError> {
        Ok(Self(Mutex::new((stores.map(Store::stamp).collect(), Arc::new(load()?)))))
    }

    /// Returns the configuration. Loads it again if a file has changed, and keeps the previous one if that fails.
    pub(crate) fn get<'a>(
        &self,
        stores: impl Iterator<Item = &'a Store>,
        load: impl FnOnce() -> Result<C, PropertyError>,
    ) -> Arc<C> {
        let mut loaded = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let stamps: Stamps = stores.map(Store::stamp).collect();
        if stamps != loaded.0 {
            loaded.0 = stamps;
            match load() {
                Ok(renewed) => loaded.1 = Arc::new(renewed),
                Err(error) => {
                    tracing::warn!(%error, "new certificates cannot be used, the previous ones remain in use");
                }
            }
        }
        Arc::clone(&loaded.1)
    }
}

/// The location of certificates or keys.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    /// A file in PEM or PKCS12 format.
    File(PathBuf),
    /// A text in PEM format, which may contain a key.
    Text(Secret),
}

/// A source with the name of its property and its password.
#[derive(Debug, Clone)]
pub(crate) struct Store {
    pub(crate) property: &'static str,
    /// The value of the property as given, for messages.
    pub(crate) shown: String,
    pub(crate) source: Source,
    pub(crate) password: Option<Secret>,
}

/// The contents of a store.
#[derive(Default)]
pub(crate) struct Held {
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pub(crate) key: Option<PrivateKeyDer<'static>>,
    /// The certificates that belong to the key, beginning with the client's own, if the store defines them.
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

impl Store {
    /// Returns a value that changes when the file is replaced, or `None` for a text.
    pub(crate) fn stamp(&self) -> Option<(SystemTime, u64)> {
        let Source::File(file) = &self.source else { return None };
        let metadata = std::fs::metadata(file).ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    }

    pub(crate) fn read(&self) -> Result<Held, PropertyError> {
        let bytes = match &self.source {
            Source::Text(text) => in_lines(&text.0.replace("\\n", "\n")).into_bytes(),
            Source::File(file) if file.to_string_lossy().contains("-----BEGIN ") => {
                return Err(PropertyError::hidden(self.property, "the path of a file, not its content"));
            }
            Source::File(file) => std::fs::read(file).map_err(|error| {
                PropertyError::file("the certificate or key store", Path::new(&self.shown), error)
            })?,
        };
        if bytes.starts_with(&JKS) {
            return Err(self.wrong(
                "in PKCS12 or PEM; convert it by keytool -importkeystore -deststoretype PKCS12 -srckeystore .. -destkeystore ..",
            ));
        }
        let held = if is_pem(&bytes) { self.pem(&bytes)? } else { self.pkcs12(&bytes)? };
        if held.certificates.is_empty() && held.key.is_none() {
            return Err(self.wrong("a store that holds a certificate or a key"));
        }
        Ok(held)
    }

    fn pem(&self, bytes: &[u8]) -> Result<Held, PropertyError> {
        let mut held = Held::default();
        for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(bytes) {
            let (kind, der) = section.map_err(|_| self.wrong("valid PEM"))?;
            match kind {
                SectionKind::Certificate => held.certificates.push(der.into()),
                _ => held.key = held.key.or(PrivateKeyDer::from_pem(kind, der)),
            }
        }
        if held.key.is_none() && contains(bytes, b"BEGIN ENCRYPTED PRIVATE KEY") {
            held.key = Some(self.encrypted_key(bytes)?);
        }
        Ok(held)
    }

    fn encrypted_key(&self, bytes: &[u8]) -> Result<PrivateKeyDer<'static>, PropertyError> {
        let password = self.password.as_ref().ok_or_else(|| {
            PropertyError::missing("ssl.key.password", format!("the key of {} is encrypted", self.property))
        })?;
        let wrong = || {
            PropertyError::hidden("ssl.key.password", format!("the password of the key of {}", self.property))
        };
        let text = String::from_utf8_lossy(bytes);
        let begin = text.find("-----BEGIN ENCRYPTED PRIVATE KEY").and_then(|at| text.get(at..));
        let (_, der) = pkcs8::SecretDocument::from_pem(begin.unwrap_or_default()).map_err(|_| wrong())?;
        let encrypted = EncryptedPrivateKeyInfoRef::try_from(der.as_bytes()).map_err(|_| wrong())?;
        let plain = encrypted.decrypt(password.0.as_bytes()).map_err(|_| wrong())?;
        Ok(PrivatePkcs8KeyDer::from(plain.as_bytes().to_vec()).into())
    }

    fn pkcs12(&self, bytes: &[u8]) -> Result<Held, PropertyError> {
        let password = self.password.as_ref().map_or("", |password| &password.0);
        let store = KeyStore::from_pkcs12(bytes, password, Pkcs12ImportPolicy::Relaxed).map_err(|error| {
            let property = self.property.replace(".location", ".password");
            self.wrong(format!("a PKCS12 or PEM file that {property} opens ({error})"))
        })?;
        let mut held = Held::default();
        for (_, entry) in store.entries() {
            match entry {
                KeyStoreEntry::Certificate(one) => held.certificates.push(one.as_der().to_vec().into()),
                KeyStoreEntry::PrivateKeyChain(chain) => {
                    if held.key.is_some() {
                        return Err(self.wrong("a store with one key"));
                    }
                    held.chain = chain.certs().iter().map(|one| one.as_der().to_vec().into()).collect();
                    let key = with_public_key(chain.key().as_der(), held.chain.first());
                    held.key = Some(PrivatePkcs8KeyDer::from(key).into());
                }
                KeyStoreEntry::Secret(_) => {}
            }
        }
        Ok(held)
    }

    fn wrong(&self, expected: impl ToString) -> PropertyError {
        match &self.source {
            Source::File(_) => PropertyError::wrong(self.property, &self.shown, &expected.to_string()),
            Source::Text(_) => PropertyError::hidden(self.property, expected),
        }
    }
}

/// Reads a certificate with its chain and its key.
pub(crate) fn read_identity(
    stores: &[Store],
) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), PropertyError> {
    let (mut certificates, mut chain, mut key) = (Vec::new(), Vec::new(), None);
    for store in stores {
        let held = store.read()?;
        certificates.extend(held.certificates);
        chain.extend(held.chain);
        key = key.or(held.key);
    }
    if !chain.is_empty() {
        // The other certificates are those of authorities.
        certificates = chain;
    }
    let key = key.ok_or_else(|| PropertyError::missing("ssl.keystore.key", "a certificate needs its key"))?;
    Ok((certificates, key))
}

/// Adds the certificates in these stores to the trusted ones.
pub(crate) fn add_trusted(roots: &mut RootCertStore, stores: &[Store]) -> Result<(), PropertyError> {
    for store in stores {
        let held = store.read()?;
        for certificate in held.certificates.into_iter().chain(held.chain) {
            roots.add(certificate).map_err(|error| {
                PropertyError::hidden(store.property, format!("a store of valid certificates ({error})"))
            })?;
        }
    }
    Ok(())
}

/// Returns the stores of trusted certificates.
pub(crate) fn trusted(properties: &Properties) -> Vec<Store> {
    // The type is detected from the contents of a store.
    properties.text(&["ssl.truststore.type"]);
    let password = properties.secret(&["ssl.truststore.password"]);
    let files = ["ssl.truststore.location", "ssl.ca.location"];
    let texts = ["ssl.truststore.certificates", "ssl.ca.pem"];
    stores(properties, &files, &texts, password.as_ref())
}

/// Returns the stores of the own certificate and its key.
pub(crate) fn identity(properties: &Properties) -> Vec<Store> {
    properties.text(&["ssl.keystore.type"]);
    let key_password = properties.secret(&["ssl.key.password"]);
    let password = properties.secret(&["ssl.keystore.password"]).or_else(|| key_password.clone());
    let certificates = stores(
        properties,
        &["ssl.keystore.location", "ssl.certificate.location"],
        &["ssl.keystore.certificate.chain", "ssl.certificate.pem"],
        password.as_ref(),
    );
    let keys = stores(
        properties,
        &["ssl.key.location"],
        &["ssl.keystore.key", "ssl.key.pem"],
        key_password.as_ref(),
    );
    certificates.into_iter().chain(keys).collect()
}

/// Returns the stores in these properties: paths of files, and PEM texts.
fn stores(
    properties: &Properties,
    files: &[&'static str],
    texts: &[&'static str],
    password: Option<&Secret>,
) -> Vec<Store> {
    let files = files.iter().filter_map(|property| {
        let source = Source::File(properties.path(&[property])?);
        Some(Store { property, shown: properties.shown(property), source, password: password.cloned() })
    });
    let texts = texts.iter().filter_map(|property| {
        let source = Source::Text(properties.secret(&[property])?);
        Some(Store { property, shown: properties.shown(property), source, password: password.cloned() })
    });
    files.chain(texts).collect()
}

/// Adds the public key from the certificate to an elliptic-curve key. Java omits it, but ring requires it.
fn with_public_key(key: &[u8], certificate: Option<&CertificateDer<'_>>) -> Vec<u8> {
    let completed = || {
        let info = pkcs8::PrivateKeyInfoRef::try_from(key).ok()?;
        let mut own = sec1::EcPrivateKey::try_from(info.private_key.as_bytes()).ok()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate?).ok()?;
        let public = certificate.public_key().subject_public_key.data.to_vec();
        own.public_key = Some(&public);
        let own = own.to_der().ok()?;
        let completed = pkcs8::PrivateKeyInfoRef::new(info.algorithm, OctetStringRef::new(&own).ok()?);
        completed.to_der().ok()
    };
    completed().unwrap_or_else(|| key.to_vec())
}

/// Restores the line breaks of a PEM text that was written in one line with spaces, which Java accepts.
fn in_lines(text: &str) -> String {
    let parts = text.split("-----").map(str::trim).filter(|part| !part.is_empty());
    let lines = parts.map(|part| match part.starts_with("BEGIN ") || part.starts_with("END ") {
        true => format!("-----{part}-----\n"),
        false => part.split_whitespace().map(|line| format!("{line}\n")).collect(),
    });
    lines.collect()
}

fn is_pem(bytes: &[u8]) -> bool {
    contains(bytes, b"-----BEGIN ")
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
