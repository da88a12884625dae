//! Verifies the tokens of OAUTHBEARER clients.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jsonwebtoken::crypto::rust_crypto;
use jsonwebtoken::{Algorithm, Validation};
use serde_json::{Map, Value};

use super::issuer_keys::IssuerKeys;
use crate::properties::{Properties, PropertyError};
use crate::server::ended::Denial;

const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";
/// The session of a token whose end lies beyond all clocks.
const LIFETIME: Duration = Duration::from_secs(3_600);

/// Verifies tokens with the public keys of their issuer.
pub(super) struct Tokens {
    pub(super) keys: Arc<IssuerKeys>,
    audience: Vec<String>,
    issuer: Option<String>,
    /// The claim with the user's name.
    subject: String,
    skew_seconds: u64,
}

/// A valid token.
pub(super) struct Valid {
    pub(super) user: String,
    /// The remaining time for which it is valid.
    pub(super) lifetime: Duration,
}

impl Tokens {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        // The library would panic in a program that also enables its other provider, and installs neither.
        let _ = rust_crypto::DEFAULT_PROVIDER.install_default();
        let keys = Arc::new(IssuerKeys::new(properties)?);
        let audience = properties.text(&[AUDIENCE]).unwrap_or_default().split(',').map(str::trim);
        let skew_seconds = properties.text(&[SKEW]).unwrap_or("30").parse();
        Ok(Self {
            keys,
            audience: audience.filter(|one| !one.is_empty()).map(ToOwned::to_owned).collect(),
            issuer: properties.text(&["sasl.oauthbearer.expected.issuer"]).map(ToOwned::to_owned),
            subject: properties.text(&["sasl.oauthbearer.sub.claim.name"]).unwrap_or("sub").to_owned(),
            skew_seconds: skew_seconds.map_err(|_| properties.wrong(SKEW, "a number of seconds"))?,
        })
    }

    /// Verifies the client's message, which contains a token. Boxed so that servers do not compile the HTTP client again.
    pub(super) fn verify<'a>(
        &'a self,
        message: &'a [u8],
    ) -> Pin<Box<dyn Future<Output = Result<Valid, Denial>> + Send + 'a>> {
        Box::pin(self.validate(message))
    }

    async fn validate(&self, message: &[u8]) -> Result<Valid, Denial> {
        let token = std::str::from_utf8(message).ok().and_then(|message| {
            message.split('\u{1}').find_map(|part| part.strip_prefix("auth=")?.split_once(' '))
        });
        let token =
            token.filter(|(kind, _)| kind.eq_ignore_ascii_case("bearer")).map(|(_, token)| token.trim());
        let token = token.ok_or("its message contains no token")?;
        let header = jsonwebtoken::decode_header(token).map_err(|error| error.to_string())?;
        if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
            return Err("its token is signed with a shared secret".into());
        }
        let key = self.keys.find(header.kid.as_deref()).await?;
        let mut validation = Validation::new(header.alg);
        validation.leeway = self.skew_seconds;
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
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        // The library's own check would also refuse an `nbf` that is `null`, which issuers write for a missing one.
        let latest = now.saturating_add(Duration::from_secs(self.skew_seconds)).as_secs_f64();
        if claims.get("nbf").and_then(Value::as_f64).is_some_and(|begins| begins > latest) {
            return Err(
                "its token is not valid yet: compare the clocks of its issuer and this machine".into()
            );
        }
        let user = claims.get(&self.subject).and_then(Value::as_str).filter(|user| !user.is_empty());
        let user = user.ok_or_else(|| format!("its token has no claim `{}`", self.subject))?.to_owned();
        let expires = claims.get("exp").and_then(Value::as_f64).unwrap_or_default();
        // A token may be accepted for some seconds after its end.
        let lifetime =
            Duration::try_from_secs_f64((expires - now.as_secs_f64()).max(1.0)).unwrap_or(LIFETIME);
        Ok(Valid { user, lifetime })
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
    use ring::signature::{Ed25519KeyPair, KeyPair as _};
    use serde_json::json;

    use super::*;

    fn issuer() -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap()
    }

    fn now() -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
    }

    /// Returns the user of the issuer's token with this `nbf`, or the reason for its refusal.
    async fn log_in(public_key: &[u8], begins: Value) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64_URL_SAFE_NO_PAD.encode(public_key) });
        std::fs::write(&file, json!({ "keys": [key] }).to_string()).unwrap();
        let url = format!("file://{}", file.path().display());
        let properties = Properties::new([("sasl.oauthbearer.jwks.endpoint.url".to_owned(), url)]).unwrap();
        let tokens = Tokens::new(&properties).unwrap();
        let parts = [json!({ "alg": "EdDSA" }), json!({ "sub": "alice", "exp": now() + 900, "nbf": begins })];
        let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = BASE64_URL_SAFE_NO_PAD.encode(issuer().sign(signed.as_bytes()));
        let message = format!("n,,\u{1}auth=Bearer {signed}.{signature}\u{1}\u{1}");
        tokens.verify(message.as_bytes()).await.map(|valid| valid.user).map_err(|denial| denial.reason)
    }

    #[tokio::test]
    async fn only_a_time_in_the_future_delays_a_token() {
        let cases = [
            (json!(now() - 600), true),
            (json!(now() + 20), true),
            (json!(now() + 600), false),
            (Value::Null, true),
        ];
        for (begins, is_valid) in cases {
            let result = log_in(issuer().public_key().as_ref(), begins.clone()).await;
            let is_early = result.as_ref().is_err_and(|reason| reason.contains("not valid yet"));
            assert_eq!([result.is_ok(), is_early], [is_valid, !is_valid], "{begins}: {result:?}");
        }
    }

    #[tokio::test]
    async fn a_truncated_key_refuses_the_login() {
        let reason = log_in(&[1, 2, 3], Value::Null).await.unwrap_err();
        assert!(reason.contains("3 bytes instead of 32"), "{reason}");
    }
}
