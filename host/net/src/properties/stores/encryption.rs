//! The encryptions of private keys.
//!
//! The crate pkcs8 implements the current one, PBES2. The older ones differ only in how they derive a cipher's key from the password.

use aes::{Aes128, Aes192, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, KeyInit, KeyIvInit as _};
use des::{Des, TdesEde2, TdesEde3};
use md5::Md5;
use pkcs8::EncryptedPrivateKeyInfoRef;
use pkcs8::der::{AnyRef, Decode as _};
use pkcs8::pkcs5::pbes2::Kdf;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rc2::Rc2;
use rustls_pki_types::PrivateKeyDer;
use sha1::{Digest, Sha1};

use super::contents::{Passwords, Unreadable};

/// The maximum number of rounds of a derivation, and of bytes for scrypt. A damaged file could demand hours or terabytes.
const ROUNDS_MAX: u32 = 10_000_000;
const SCRYPT_BYTES_MAX: u64 = 1 << 30;
/// The block size of DES and RC2.
const BLOCK: usize = 8;

/// A cipher in CBC mode: returns the plain text for a key, an initialization vector and data.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

/// Returns a key that is not encrypted, or `None` for other bytes.
pub(super) fn plain(der: Vec<u8>) -> Option<PrivateKeyDer<'static>> {
    AnyRef::from_der(&der).ok()?;
    der.try_into().ok()
}

/// Returns true for an encrypted key in PKCS #8 format.
pub(super) fn is_pkcs8(der: &[u8]) -> bool {
    EncryptedPrivateKeyInfo::from_der(der).is_ok()
}

/// Decrypts a key in PKCS #8 format.
pub(super) fn pkcs8(der: &[u8], passwords: &Passwords) -> Result<PrivateKeyDer<'static>, Unreadable> {
    let info =
        EncryptedPrivateKeyInfo::from_der(der).map_err(|_| Unreadable::because("its key is damaged"))?;
    let password = passwords.of_keys()?;
    let data = info.encrypted_data.as_bytes();
    let scheme = info.encryption_algorithm.oid.to_string();
    let parameters = || {
        let parameters = info.encryption_algorithm.parameters.as_ref();
        let parameters = parameters.and_then(|any| any.decode_as::<Pkcs12PbeParams>().ok());
        let is_usable = |one: &Pkcs12PbeParams| (1..=ROUNDS_MAX.cast_signed()).contains(&one.iterations);
        parameters.filter(is_usable).ok_or_else(|| unsupported("unusual parameters"))
    };
    let decrypted = match scheme.as_str() {
        "1.2.840.113549.1.5.13" => pbes2(der, password)?,
        "1.2.840.113549.1.5.3" => pbes1::<Md5>(password, &parameters()?, data),
        "1.2.840.113549.1.5.10" => pbes1::<Sha1>(password, &parameters()?, data),
        "1.2.840.113549.1.12.1.3" => pkcs12(cbc::<TdesEde3>, 24, password, &parameters()?, data),
        "1.2.840.113549.1.12.1.4" => pkcs12(cbc::<TdesEde2>, 16, password, &parameters()?, data),
        "1.2.840.113549.1.12.1.5" => pkcs12(cbc::<Rc2>, 16, password, &parameters()?, data),
        "1.2.840.113549.1.12.1.6" => pkcs12(cbc::<Rc2>, 5, password, &parameters()?, data),
        "1.3.6.1.4.1.42.2.17.1.1" => jks(password, data),
        "1.3.6.1.4.1.42.2.19.1" => jceks(password, &parameters()?, data),
        "1.2.840.113549.1.12.1.1" | "1.2.840.113549.1.12.1.2" => return Err(unsupported("RC4")),
        other => return Err(unsupported(&format!("the scheme {other}"))),
    };
    decrypted.and_then(plain).ok_or(Unreadable::KeyPassword)
}

/// Decrypts a key in OpenSSL's traditional format. `header` is the value of `DEK-Info`.
pub(super) fn traditional(
    header: &str,
    data: &[u8],
    passwords: &Passwords,
) -> Result<PrivateKeyDer<'static>, Unreadable> {
    let (name, digits) = header.split_once(',').unwrap_or_default();
    let (cipher, key_len): (Cipher, usize) = match name {
        "AES-128-CBC" => (cbc::<Aes128>, 16),
        "AES-192-CBC" => (cbc::<Aes192>, 24),
        "AES-256-CBC" => (cbc::<Aes256>, 32),
        "DES-EDE3-CBC" => (cbc::<TdesEde3>, 24),
        "DES-CBC" => (cbc::<Des>, 8),
        other => return Err(unsupported(&format!("the cipher {other:.20}"))),
    };
    let password = passwords.of_keys()?.as_bytes();
    let decrypted = || {
        let vector = u128::from_str_radix(digits, 16).ok()?.to_be_bytes();
        let vector = vector.get(vector.len().checked_sub(digits.len() / 2)?..)?;
        let seed = [password, vector.get(..BLOCK)?].concat();
        let first = Md5::digest(&seed);
        let key = [first, Md5::new().chain_update(first).chain_update(&seed).finalize()].concat();
        plain(cipher(key.get(..key_len)?, vector, data)?)
    };
    decrypted().ok_or(Unreadable::KeyPassword)
}

fn unsupported(encryption: &str) -> Unreadable {
    Unreadable::because(format!(
        "its key is encrypted with {encryption}, which is not supported; convert it with `openssl pkcs8 -topk8 -v2 aes256`"
    ))
}

fn cbc<C: BlockCipherDecrypt + KeyInit>(key: &[u8], vector: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    cbc::Decryptor::<C>::new_from_slices(key, vector).ok()?.decrypt_padded_vec::<Pkcs7>(data).ok()
}

fn pbes2(der: &[u8], password: &str) -> Result<Option<Vec<u8>>, Unreadable> {
    let info = EncryptedPrivateKeyInfoRef::try_from(der);
    let info = info.map_err(|_| unsupported("PBES2 and another cipher than AES or DES"))?;
    let is_affordable = info.encryption_algorithm.pbes2().is_some_and(|scheme| match &scheme.kdf {
        Kdf::Pbkdf2(pbkdf2) => pbkdf2.iteration_count <= ROUNDS_MAX,
        Kdf::Scrypt(scrypt) => {
            let bytes = 128 * u64::from(scrypt.block_size) * u64::from(scrypt.parallelization);
            (1..=SCRYPT_BYTES_MAX).contains(&bytes.saturating_mul(scrypt.cost_parameter))
        }
        _ => false,
    });
    if !is_affordable {
        return Err(unsupported("unusual parameters"));
    }
    Ok(info.decrypt(password).ok().map(|plain| plain.as_bytes().to_vec()))
}

/// Decrypts as in RFC 8018, section 6.1.
fn pbes1<D: Digest>(password: &str, parameters: &Pkcs12PbeParams, data: &[u8]) -> Option<Vec<u8>> {
    let seed = [password.as_bytes(), parameters.salt.as_bytes()].concat();
    let derived = (1..parameters.iterations).fold(D::digest(seed), |digest, _| D::digest(digest));
    cbc::<Des>(derived.get(..BLOCK)?, derived.get(BLOCK..2 * BLOCK)?, data)
}

/// Decrypts as in RFC 7292, appendix C.
fn pkcs12(
    cipher: Cipher,
    key_len: usize,
    password: &str,
    Pkcs12PbeParams { salt, iterations }: &Pkcs12PbeParams,
    data: &[u8],
) -> Option<Vec<u8>> {
    let derive = |kind, len| derive_key_utf8::<Sha1>(password, salt.as_bytes(), kind, *iterations, len).ok();
    cipher(&derive(Pkcs12KeyType::EncryptionKey, key_len)?, &derive(Pkcs12KeyType::Iv, BLOCK)?, data)
}

/// Decrypts a key of a JKS store: a salt, the key combined with a chain of hashes, and a checksum.
fn jks(password: &str, data: &[u8]) -> Option<Vec<u8>> {
    let password = utf16(password);
    let hash = |bytes: &[u8]| -> [u8; 20] {
        Sha1::new().chain_update(&password).chain_update(bytes).finalize().into()
    };
    let (salt, rest) = data.split_first_chunk::<20>()?;
    let (encrypted, checksum) = rest.split_last_chunk::<20>()?;
    let masks = std::iter::successors(Some(hash(salt)), |before| Some(hash(before))).flatten();
    let key: Vec<u8> = encrypted.iter().zip(masks).map(|(byte, mask)| byte ^ mask).collect();
    (hash(&key) == *checksum).then_some(key)
}

/// Decrypts a key of a JCEKS store, which Java calls `PBEWithMD5AndTripleDES`.
fn jceks(password: &str, parameters: &Pkcs12PbeParams, data: &[u8]) -> Option<Vec<u8>> {
    let round =
        |before: Vec<u8>, _| Md5::new().chain_update(before).chain_update(password).finalize().to_vec();
    let halves = parameters.salt.as_bytes().as_array::<BLOCK>()?.chunks(BLOCK / 2);
    let derived: Vec<u8> =
        halves.flat_map(|half| (0..parameters.iterations).fold(half.to_vec(), round)).collect();
    let (key, vector) = derived.split_last_chunk::<BLOCK>()?;
    cbc::<TdesEde3>(key, vector, data)
}

/// Returns the bytes of a password in Java.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
