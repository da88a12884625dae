//! Signs requests in their query parameters (AWS Signature Version 4).

use std::fmt::Write as _;
use std::time::SystemTime;

use ring::{digest, hmac};
use time::UtcDateTime;

use super::credentials::Credentials;

/// The validity of a signature in seconds.
const LIFETIME: &str = "900";

/// A GET request without a body.
#[derive(Debug)]
pub(super) struct Request<'a> {
    pub(super) host: &'a str,
    pub(super) region: &'a str,
    pub(super) service: &'a str,
    pub(super) at: SystemTime,
    pub(super) parameters: Vec<(&'static str, String)>,
}

impl Request<'_> {
    /// Returns the parameters together with those of the signature.
    pub(super) fn sign(self, credentials: &Credentials) -> Vec<(&'static str, String)> {
        let region = self.region;
        let service = self.service;
        let at = UtcDateTime::from(self.at);
        let date = format!("{:04}{:02}{:02}", at.year(), u8::from(at.month()), at.day());
        let time = format!("{date}T{:02}{:02}{:02}Z", at.hour(), at.minute(), at.second());
        let scope = format!("{date}/{region}/{service}/aws4_request");
        let mut parameters = self.parameters;
        parameters.extend([
            ("X-Amz-Algorithm", "AWS4-HMAC-SHA256".to_owned()),
            ("X-Amz-Credential", format!("{}/{scope}", credentials.key.0)),
            ("X-Amz-Date", time.clone()),
            ("X-Amz-Expires", LIFETIME.to_owned()),
            ("X-Amz-SignedHeaders", "host".to_owned()),
        ]);
        let token = credentials.token.iter().map(|token| ("X-Amz-Security-Token", token.0.clone()));
        parameters.extend(token);
        parameters.sort();
        let query = query(&parameters);
        let host = self.host;
        let canonical = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", hash(""));
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hash(&canonical));
        let secret = format!("AWS4{}", credentials.secret.0).into_bytes();
        let signature = [&date, region, service, "aws4_request", &text].iter().fold(secret, |key, part| {
            hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec()
        });
        parameters.push(("X-Amz-Signature", hex(&signature)));
        parameters
    }
}

/// Formats parameters as the query of a URL.
pub(super) fn query(parameters: &[(&'static str, String)]) -> String {
    let pairs = parameters.iter().map(|(name, value)| format!("{name}={}", encode(value)));
    pairs.collect::<Vec<_>>().join("&")
}

/// Encodes all characters except the unreserved ones of RFC 3986.
fn encode(text: &str) -> String {
    text.bytes().fold(String::new(), |mut encoded, byte| {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => encoded.push(byte.into()),
            // Writing to a string does not fail.
            _ => drop(write!(encoded, "%{byte:02X}")),
        }
        encoded
    })
}

fn hash(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
