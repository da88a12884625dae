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
        let lifetime = Duration::try_from_secs_f64((expires - now).max(1.0)).unwrap_or(LIFETIME);
        Ok(Valid { user, lifetime })
    }
}
