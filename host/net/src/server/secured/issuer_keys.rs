//! The public keys of a token issuer. The last ones stay valid during its outage.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper::{Request, Uri};
use jsonwebtoken::jwk::{Jwk, JwkSet};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, DecodingKeyKind};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use verbatim_protocol::files::{expand_home, read_text};

use crate::client::{Tls, http};
use crate::properties::{Properties, PropertyError};
use crate::server::ended::Denial;

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
/// The interval between two reads from a server that answers, and that for a file or after a failure.
const USUAL: Duration = Duration::from_secs(300);
const SOON: Duration = Duration::from_secs(2);
/// The time after which an unknown key causes another request. Otherwise clients could cause any number of them.
const ASKED_MIN: Duration = Duration::from_secs(10);
/// The time within which the issuer must answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// Shorter keys can be broken, and the library accepts them.
const RSA_BITS_MIN: usize = 2_048;
/// The library panics at a shorter key.
const ED25519_BYTES: usize = 32;

pub(super) struct IssuerKeys {
    source: Source,
    known: Mutex<Known>,
    /// The time of the last read that a client has caused. Locked during any read.
    asked: tokio::sync::Mutex<Option<Instant>>,
}

enum Source {
    File(PathBuf),
    Server(Uri, Option<Box<Tls>>),
}

#[derive(Default)]
struct Known {
    /// With the time at which they were read.
    keys: Option<(JwkSet, Instant)>,
    /// The error of the last read.
    failure: Option<String>,
}

impl IssuerKeys {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let why =
            "OAUTHBEARER needs the public keys that verify tokens: https://.. of the issuer, or file:///PATH";
        let url = properties.text(&[URL]).ok_or_else(|| PropertyError::missing(URL, why))?;
        let source = match url.strip_prefix("file://").or_else(|| url.strip_prefix("file:")) {
            Some(path) => Source::File(expand_home(Path::new(path))),
            None => {
                let expected = "an address that begins with https://, http:// or file:///";
                let uri: Uri = url.parse().map_err(|_| properties.wrong(URL, expected))?;
                let tls = match uri.scheme_str() {
                    Some("https") => Some(Box::new(Tls::of_issuers(properties)?)),
                    Some("http") => None,
                    _ => return Err(properties.wrong(URL, expected)),
                };
                Source::Server(uri, tls)
            }
        };
        Ok(Self { source, known: Mutex::default(), asked: tokio::sync::Mutex::default() })
    }

    pub(super) async fn keep_reading(self: Arc<Self>) {
        loop {
            let is_fresh = matches!(
                (&self.source, &*self.known.lock()),
                (Source::Server(..), Known { keys: Some((_, read)), failure: None }) if read.elapsed() < USUAL
            );
            if !is_fresh {
                let _alone = self.asked.lock().await;
                self.refresh().await;
            }
            sleep(SOON).await;
        }
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.known.lock().failure.clone()
    }

    /// Returns the key with this id, or the only key.
    pub(super) async fn find(&self, id: Option<&str>) -> Result<DecodingKey, Denial> {
        if let Some(key) = self.get(id) {
            return key;
        }
        let mut asked = self.asked.lock().await;
        let may_ask = asked.is_none_or(|asked| asked.elapsed() >= ASKED_MIN);
        if self.get(id).is_none() && may_ask {
            *asked = Some(Instant::now());
            self.refresh().await;
        }
        // Only a list that was just read proves that the issuer lacks the key.
        self.get(id).ok_or_else(|| match self.failure() {
            Some(why) => {
                Denial { is_temporary: true, ..format!("its token cannot be verified now: {why}").into() }
            }
            None => Denial { is_temporary: !may_ask, .."its token is signed with an unknown key".into() },
        })?
    }

    fn get(&self, id: Option<&str>) -> Option<Result<DecodingKey, Denial>> {
        let known = self.known.lock();
        let (set, _) = known.keys.as_ref()?;
        let found = match id {
            Some(id) => set.find(id),
            None => set.keys.first().filter(|_| set.keys.len() == 1),
        };
        Some(trusted(found?).map_err(Denial::from))
    }

    async fn refresh(&self) {
        match self.read().await {
            Ok(keys) => *self.known.lock() = Known { keys: Some((keys, Instant::now())), failure: None },
            Err(error) => {
                if self.known.lock().failure.replace(error.clone()).is_none() {
                    tracing::warn!(error, "the keys that verify tokens cannot be read");
                }
            }
        }
    }

    async fn read(&self) -> Result<JwkSet, String> {
        let text = match &self.source {
            Source::File(file) => {
                read_text(file).map_err(|error| format!("{URL}=file://{}: {error}", file.display()))?.into()
            }
            Source::Server(uri, tls) => {
                let request =
                    Request::get(uri.clone()).body(String::new()).map_err(|error| error.to_string())?;
                let (status, body) = http::ask(request, tls.as_deref(), PATIENCE).await?;
                if !status.is_success() {
                    return Err(format!("{URL}: HTTP status {status}"));
                }
                body
            }
        };
        serde_json::from_slice(&text).map_err(|error| format!("{URL} is no set of JSON web keys: {error}"))
    }
}

fn trusted(key: &Jwk) -> Result<DecodingKey, String> {
    let key = DecodingKey::from_jwk(key).map_err(|error| error.to_string())?;
    if let DecodingKeyKind::RsaModulusExponent { n: modulus, .. } = key.kind() {
        let bits = 8 * modulus.iter().skip_while(|&&byte| byte == 0).count();
        if bits < RSA_BITS_MIN {
            return Err(format!(
                "its token is signed with an RSA key of {bits} bits: the issuer needs one of at least {RSA_BITS_MIN}"
            ));
        }
    }
    if key.family() == AlgorithmFamily::Ed {
        let bytes = key.try_get_as_bytes().map_or(0, <[u8]>::len);
        if bytes != ED25519_BYTES {
            return Err(format!(
                "the issuer's Ed25519 key has {bytes} bytes instead of {ED25519_BYTES}: correct it at {URL}"
            ));
        }
    }
    Ok(key)
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

    use super::*;

    #[test]
    fn short_rsa_keys_are_refused() {
        for (zeros, bytes, is_trusted) in
            [(0, 128, false), (128, 128, false), (0, 256, true), (1, 256, true), (0, 512, true)]
        {
            let modulus = BASE64_URL_SAFE_NO_PAD.encode([vec![0; zeros], vec![0xff; bytes]].concat());
            let key = serde_json::json!({ "kty": "RSA", "n": modulus, "e": "AQAB" });
            assert_eq!(
                trusted(&serde_json::from_value(key).unwrap()).is_ok(),
                is_trusted,
                "{zeros} + {bytes}"
            );
        }
    }
}
