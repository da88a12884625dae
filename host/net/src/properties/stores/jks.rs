//! Java's own stores, JKS and JCEKS.
//!
//! The crate `jks` is not used: it panics on damaged keys, requires the password of a trust store, and misreads passwords
//! outside of ASCII.

use bytes::Buf as _;
use rustls_pki_types::CertificateDer;
use sha1::{Digest as _, Sha1};

use super::contents::{Key, Passwords, StoreContents, Unreadable};
use super::encryption;

const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const JCEKS: [u8; 4] = [0xce; 4];
/// The text that the checksum includes between the password and the entries.
const SALT: &[u8] = b"Mighty Aphrodite";

const PRIVATE_KEY: u32 = 1;
const TRUSTED_CERTIFICATE: u32 = 2;
const SECRET_KEY: u32 = 3;

/// Reads a store, or returns `None` for another format. As in Java, only a password allows the checksum to be verified.
pub(super) fn read(bytes: &[u8], passwords: &Passwords) -> Option<Result<StoreContents, Unreadable>> {
    let rest = bytes.strip_prefix(&JKS).or_else(|| bytes.strip_prefix(&JCEKS))?;
    let mut reader = Reader { rest, names_types: true };
    let damaged = || {
        Unreadable::because("it is a JKS store that is truncated or damaged; copy it again as a binary file")
    };
    Some(reader.entries(passwords).unwrap_or_else(|| Err(damaged())).and_then(|held| {
        let covered = bytes.get(..bytes.len() - reader.rest.len()).unwrap_or_default();
        let checksum = reader.take(Sha1::output_size()).ok_or_else(damaged)?;
        let Some(password) = &passwords.store else { return Ok(held) };
        let expected = Sha1::digest([&encryption::utf16(&password.0), SALT, covered].concat());
        if expected.as_slice() == checksum { Ok(held) } else { Err(Unreadable::StorePassword) }
    }))
}

struct Reader<'a> {
    rest: &'a [u8],
    /// True if the name of its type precedes each certificate, which is the case since version 2.
    names_types: bool,
}

impl<'a> Reader<'a> {
    /// Reads all entries, or returns `None` if they are damaged.
    fn entries(&mut self, passwords: &Passwords) -> Option<Result<StoreContents, Unreadable>> {
        self.names_types = self.number().filter(|version| matches!(version, 1 | 2))? == 2;
        let mut held = StoreContents::default();
        for _ in 0..self.number()? {
            let kind = self.number()?;
            let _alias = self.text()?;
            let _created = self.take(size_of::<u64>())?;
            match kind {
                PRIVATE_KEY => {
                    let der = encryption::pkcs8(self.bytes()?, passwords);
                    let chain = (0..self.number()?).map(|_| self.certificate()).collect::<Option<_>>()?;
                    held.keys.push(Key { der, chain });
                }
                TRUSTED_CERTIFICATE => held.certificates.push(self.certificate()?),
                // A serialized Java object without a length follows.
                SECRET_KEY => {
                    return Some(Err(Unreadable::because(
                        "it is a JCEKS store with a secret key; convert it with `keytool -importkeystore \
                         -deststoretype PKCS12`",
                    )));
                }
                _ => return None,
            }
        }
        Some(Ok(held))
    }

    fn certificate(&mut self) -> Option<CertificateDer<'static>> {
        if self.names_types {
            self.text()?;
        }
        Some(self.bytes()?.to_vec().into())
    }

    fn number(&mut self) -> Option<u32> {
        self.rest.try_get_u32().ok()
    }

    fn text(&mut self) -> Option<&'a [u8]> {
        let len = self.rest.try_get_u16().ok()?;
        self.take(len.into())
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?;
        self.take(len.try_into().ok()?)
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..len)
    }
}
