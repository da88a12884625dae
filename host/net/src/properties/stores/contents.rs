//! The contents of a store, independent of its format.

use rustls_pki_types::{CertificateDer, PrivateKeyDer};

use crate::properties::Secret;

/// The contents of a store.
#[derive(Default)]
pub(crate) struct StoreContents {
    /// The certificates that belong to no particular key. Those with OpenSSL's trust settings are followed by them.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    /// The certificates of a PKCS12 store that are not marked as trusted.
    pub(crate) unmarked: Vec<CertificateDer<'static>>,
    pub(crate) keys: Vec<Key>,
    /// The lists of revoked certificates.
    pub(crate) revocations: Vec<Vec<u8>>,
}

/// A private key.
pub(crate) struct Key {
    /// The key, or the reason why it cannot be read. A trust store is usable without its keys.
    pub(crate) der: Result<PrivateKeyDer<'static>, Unreadable>,
    /// The certificates that the store assigns to the key, beginning with its own.
    pub(crate) chain: Vec<CertificateDer<'static>>,
}

/// The passwords of a store and of its keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Passwords {
    pub(super) store: Option<Secret>,
    pub(super) key: Option<Secret>,
}

impl Passwords {
    /// Returns the password of the keys, which by default is that of the store.
    pub(super) fn of_keys(&self) -> Result<&str, Unreadable> {
        let password = self.key.as_ref().or(self.store.as_ref());
        password.map(|password| password.0.as_str()).ok_or(Unreadable::KeyPassword)
    }
}

/// The reason why a store or a key cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unreadable {
    #[error("the password of the store is missing or wrong")]
    StorePassword,
    #[error("the password of the key is missing or wrong")]
    KeyPassword,
    #[error("{0}")]
    Because(String),
}

impl Unreadable {
    pub(super) fn because(problem: impl ToString) -> Self {
        Self::Because(problem.to_string())
    }
}
