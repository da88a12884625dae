//! Certificates and keys in PEM format, and without its text form (DER).
//!
//! The parsers of libraries insist on the lines of RFC 7468. Java does not, and properties often hold PEM in a single line.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rustls_pki_types::PrivateKeyDer;

use super::contents::{Key, Passwords, StoreContents, Unreadable};
use super::encryption;

/// Returns the ASCII text in UTF-8, UTF-16 or Latin-1. Other characters, such as byte order marks, and escaped line breaks become
/// white space.
pub(super) fn ascii(bytes: &[u8]) -> String {
    let letters = bytes.iter().filter(|byte| **byte != 0);
    let text: String = letters.map(|byte| if byte.is_ascii() { char::from(*byte) } else { ' ' }).collect();
    text.replace("\\n", "\n").replace("\\r", "\n").replace('\\', " ")
}

/// Reads PEM, or returns `None` for another format.
pub(super) fn read(bytes: &[u8], passwords: &Passwords) -> Option<Result<StoreContents, Unreadable>> {
    let text = ascii(bytes);
    let lines = text.split(['\n', '\r']).filter(|line| !line.trim_start().starts_with('#'));
    text.contains("--BEGIN").then(|| sections(&lines.collect::<Vec<_>>().join("\n"), passwords))
}

fn sections(text: &str, passwords: &Passwords) -> Result<StoreContents, Unreadable> {
    let mut held = StoreContents::default();
    let mut other = None;
    let parts = text.split("--").map(|part| part.trim_matches('-')).filter(|part| !part.is_empty());
    let mut parts = parts.map(|part| part.split_whitespace().collect::<Vec<_>>());
    while let Some(part) = parts.next() {
        let ["BEGIN", label @ ..] = part.as_slice() else { continue };
        let label = label.join(" ");
        let body = parts.next().unwrap_or_default();
        let end = parts.next().unwrap_or_default();
        if end.first() != Some(&"END") {
            return Err(Unreadable::because("a section of PEM has no END line; copy the whole text again"));
        }
        let (cipher, body) = match body.as_slice() {
            ["Proc-Type:", _, "DEK-Info:", cipher, body @ ..] => (Some(*cipher), body),
            body => (None, body),
        };
        let der = BASE64_STANDARD.decode(body.concat()).map_err(|_| {
            Unreadable::because("a section of PEM is not valid Base64; copy the whole text again")
        });
        let key = |der| Key { der, chain: Vec::new() };
        match (label.as_str(), cipher) {
            ("CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE", _) => {
                held.certificates.push(der?.into())
            }
            ("X509 CRL", _) => held.revocations.push(der?),
            ("ENCRYPTED PRIVATE KEY", _) => held.keys.push(key(encryption::pkcs8(&der?, passwords))),
            ("PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" | "DSA PRIVATE KEY", Some(cipher)) => {
                held.keys.push(key(encryption::traditional(cipher, &der?, passwords)));
            }
            ("PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" | "DSA PRIVATE KEY", None) => {
                let damaged = || Unreadable::because("its key is damaged; copy the whole text again");
                held.keys.push(key(encryption::plain(der?).ok_or_else(damaged)));
            }
            _ => other = Some(label),
        }
    }
    if held.certificates.is_empty() && held.keys.is_empty() && held.revocations.is_empty() {
        return Err(Unreadable::because(of_other(other.as_deref().unwrap_or_default())));
    }
    Ok(held)
}

/// Describes PEM with only a section of this kind.
fn of_other(label: &str) -> &'static str {
    match label {
        "PKCS7" | "CMS" => "it has the format PKCS #7; convert it with `openssl pkcs7 -print_certs`",
        "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => {
            "it holds a request for a certificate; use the certificate that the authority has issued for it"
        }
        "OPENSSH PRIVATE KEY" => "it holds a key for SSH; use the key of the certificate",
        "PUBLIC KEY" | "RSA PUBLIC KEY" => {
            "it holds only a public key; use the certificate or the private key"
        }
        _ => "it holds neither a certificate nor a private key outside of comments",
    }
}

/// Reads certificates, a key or a list of revoked certificates in DER, or returns `None` for another format.
pub(super) fn read_der(bytes: &[u8], passwords: &Passwords) -> Option<StoreContents> {
    let mut held = StoreContents::default();
    let mut rest = bytes;
    while let Ok((after, certificate)) = x509_parser::parse_x509_certificate(rest) {
        held.certificates.push(certificate.as_raw().to_vec().into());
        rest = after;
    }
    if !held.certificates.is_empty() {
        return rest.trim_ascii().is_empty().then_some(held);
    }
    if x509_parser::parse_x509_crl(bytes).is_ok() {
        held.revocations.push(bytes.to_vec());
        return Some(held);
    }
    let der: Result<PrivateKeyDer<'_>, _> = match encryption::is_pkcs8(bytes) {
        true => encryption::pkcs8(bytes, passwords),
        false => Ok(encryption::plain(bytes.to_vec())?),
    };
    held.keys.push(Key { der, chain: Vec::new() });
    Some(held)
}
