//! Verifies the tokens of OAUTHBEARER clients.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hyper::{Request, Uri};
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::{Map, Value};
use tokio::sync::Mutex;
use tokio::time::Instant;
use verbatim_protocol::files::{expand_home, read_text};

use crate::client::{Tls, http};
use crate::properties::{Properties, PropertyError};

const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";
/// The time after which the keys are read again.
const REFRESH: Duration = Duration::from_secs(3_600);
/// The time after which an unknown key causes another request. Otherwise clients could cause any number of them.
const REFRESH_MIN: Duration = Duration::from_secs(10);
/// The time within which the issuer must answer.
const PATIENCE: Duration = Duration::from_secs(5);

/// Verifies tokens with the public keys of their issuer.
pub(super) struct Tokens {
    source: Source,
    audience: Vec<String>,
    issuer: Option<String>,
    /// The claim with the user's name.
    subject: String,
    skew_seconds: u64,
    /// The keys, and the time at which they were read.
    keys: Mutex<Option<(JwkSet, Instant)>>,
    /// The time of the last attempt to read them. Locked during an attempt.
    asked: Mutex<Option<Instant>>,
}

enum Source {
    File(PathBuf),
    Server(Uri, Option<Box<Tls>>),
}

/// A valid token.
pub(super) struct Valid {
    pub(super) user: String,
    /// The remaining time for which it is valid.
    pub(super) lifetime: Duration,
}

impl Tokens {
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
        let audience = properties.text(&[AUDIENCE]).unwrap_or_default().split(',').map(str::trim);
        let skew_seconds = properties.text(&[SKEW]).unwrap_or("30").parse();
        Ok(Self {
            source,
            audience: audience.filter(|one| !one.is_empty()).map(ToOwned::to_owned).collect(),
            issuer: properties.text(&["sasl.oauthbearer.expected.issuer"]).map(ToOwned::to_owned),
            subject: properties.text(&["sasl.oauthbearer.sub.claim.name"]).unwrap_or("sub").to_owned(),
            skew_seconds: skew_seconds.map_err(|_| properties.wrong(SKEW, "a number of seconds"))?,
            keys: Mutex::new(None),
            asked: Mutex::new(None),
        })
    }

    /// Verifies the client's message, which contains a token. Boxed so that servers do not compile the HTTP client again.
    pub(super) fn verify<'a>(
        &'a self,
        message: &'a [u8],
    ) -> Pin<Box<dyn Future<Output = Result<Valid, String>> + Send + 'a>> {
        Box::pin(self.validate(message))
    }

    async fn validate(&self, message: &[u8]) -> Result<Valid, String> {
        let token = std::str::from_utf8(message).ok().and_then(|message| {
            message.split('\u{1}').find_map(|part| part.strip_prefix("auth=")?.split_once(' '))
        });
        let token =
            token.filter(|(kind, _)| kind.eq_ignore_ascii_case("bearer")).map(|(_, token)| token.trim());
        let token = token.ok_or("its message contains no token")?;
        let header = jsonwebtoken::decode_header(token).map_err(|error| error.to_string())?;
        if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
            return Err("its token is signed with a shared secret".to_owned());
        }
        let key = self.key(header.kid.as_deref()).await?;
        let mut validation = Validation::new(header.alg);
        validation.leeway = self.skew_seconds;
        validation.validate_nbf = true;
        // The library compares only the claims that a token has. Like Kafka, it refuses any audience if none is expected.
        if !self.audience.is_empty() {
            validation.set_audience(&self.audience);
            validation.required_spec_claims.insert("aud".to_owned());
        }
        if let Some(issuer) = &self.issuer {
            validation.set_issuer(&[issuer]);
            validation.required_spec_claims.insert("iss".to_owned());
        }
        let decoded = jsonwebtoken::decode::<Map<String, Value>>(token, &key, &validation);
        let claims = decoded.map_err(|error| format!("its token is refused: {error}"))?.claims;
        let user = claims.get(&self.subject).and_then(Value::as_str).filter(|user| !user.is_empty());
        let user = user.ok_or_else(|| format!("its token has no claim `{}`", self.subject))?.to_owned();
        let expires = claims.get("exp").and_then(Value::as_f64).unwrap_or_default();
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        // A token may be accepted for some seconds after its end.
        let lifetime = Duration::try_from_secs_f64((expires - now).max(1.0)).unwrap_or(REFRESH);
        Ok(Valid { user, lifetime })
    }

    /// Returns the issuer's key with this id, or its only key.
    async fn key(&self, id: Option<&str>) -> Result<DecodingKey, String> {
        if let Some(known) = self.known(id).await {
            return known;
        }
        let mut asked = self.asked.lock().await;
        if asked.is_none_or(|asked| asked.elapsed() >= REFRESH_MIN) {
            *asked = Some(Instant::now());
            let read = self.read().await.inspect_err(|error| {
                tracing::warn!(error, "the keys that verify tokens cannot be read");
            })?;
            *self.keys.lock().await = Some((read, Instant::now()));
        }
        self.known(id).await.ok_or("its token is signed with an unknown key")?
    }

    async fn known(&self, id: Option<&str>) -> Option<Result<DecodingKey, String>> {
        let keys = self.keys.lock().await;
        let (set, _) = keys.as_ref().filter(|(_, read)| read.elapsed() < REFRESH)?;
        let found = match id {
            Some(id) => set.find(id),
            None => set.keys.first().filter(|_| set.keys.len() == 1),
        };
        Some(DecodingKey::from_jwk(found?).map_err(|error| error.to_string()))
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
