//! The time in which peers accept one of our own certificates.

use std::collections::BTreeMap;

use rustls_pki_types::CertificateDer;

use super::certificate::parse;

/// A period in seconds since 1970. The one that ends first is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Validity {
    /// Its last second.
    pub end: i64,
    /// Its first second.
    pub start: i64,
}

impl Validity {
    /// Returns that of the link which ends first. A chain can have an authority both before and after its renewal.
    pub(crate) fn of(chain: &[CertificateDer<'_>]) -> Option<Self> {
        let mut by_key = BTreeMap::<Vec<u8>, Self>::new();
        for one in chain.iter().filter_map(|der| parse(der).ok()) {
            let own = Self {
                end: one.validity().not_after.timestamp(),
                start: one.validity().not_before.timestamp(),
            };
            by_key
                .entry(one.public_key().raw.to_vec())
                .and_modify(|latest| *latest = own.max(*latest))
                .or_insert(own);
        }
        by_key.into_values().min()
    }
}
