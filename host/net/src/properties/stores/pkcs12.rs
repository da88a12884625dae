//! Stores in PKCS12 format.
//!
//! p12-keystore reads them, because it knows the encryption of the stores that Java writes.

use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive};
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use super::contents::{Key, Passwords, StoreContents, Unreadable};

/// The first field of a store.
const VERSION: [u8; 3] = [2, 1, 3];
const CONVERT: &str = "save it again with `keytool -importkeystore -deststoretype PKCS12`";

/// Reads a store, or returns `None` for another format.
pub(super) fn read(bytes: &[u8], passwords: &Passwords) -> Option<Result<StoreContents, Unreadable>> {
    let [0x30, len @ 0x80..=0x84, rest @ ..] = bytes else { return None };
    rest.get(usize::from(len & 0x7f)..)?.strip_prefix(&VERSION)?;
    let password = passwords.store.as_ref().or(passwords.key.as_ref()).map_or("", |password| &password.0);
    let archive = Pkcs12Archive::from_pkcs12(bytes, password).map_err(|error| match error {
        Error::MacError(_) => Unreadable::StorePassword,
        Error::UnpadError | Error::Pkcs5Error(_) if passwords.store.is_none() => Unreadable::StorePassword,
        Error::UnpadError | Error::Pkcs5Error(_) => Unreadable::because(format!(
            "it is a PKCS12 store with a part that the store's password does not open; if a key has its own \
             password, {CONVERT}"
        )),
        Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm | Error::InvalidParameters => {
            Unreadable::because(format!("it is a PKCS12 store with an unsupported encryption; {CONVERT}"))
        }
        _ => Unreadable::because(format!(
            "it is a PKCS12 store that is damaged, or in the encoding BER, as Bouncy Castle writes it; {CONVERT}"
        )),
    });
    Some(archive.map(|archive| contents(&archive)))
}

fn contents(archive: &Pkcs12Archive) -> StoreContents {
    let der = |bag: &CertificateBag| CertificateDer::from(bag.cert.as_der().to_vec());
    let marked = |trusted| archive.certs.iter().filter(|bag| bag.trusted == trusted).map(der).collect();
    let keys = archive.keys.iter().map(|key| {
        let id: Option<&[u8]> = key.local_key_id.as_ref().map(AsRef::as_ref);
        let own = archive.certs.iter().find(|bag| id.is_some() && bag.local_key_id.as_deref() == id);
        let der_of_key = PrivatePkcs8KeyDer::from(key.key.as_der().to_vec());
        Key { der: Ok(der_of_key.into()), chain: own.map(der).into_iter().collect() }
    });
    StoreContents {
        certificates: marked(true),
        unmarked: marked(false),
        keys: keys.collect(),
        revocations: Vec::new(),
    }
}
