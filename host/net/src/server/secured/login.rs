//! The authentication of a connection's client.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;
use ring::hmac;
use tokio::time::Instant;
use verbatim_protocol::api::{Request, Response};
use verbatim_protocol::error::ErrorCode;

use super::super::Principal;
use super::super::ended::Ended;
use super::scram::Exchange;
use super::{Mechanism, Sasl, ScramKeys, ScramMechanism};

/// Maximum size of a request from a client that is not authenticated yet, as in Kafka.
pub(crate) const REQUEST_BYTES_MAX: usize = 512 * 1024;
/// The delay of a refusal, which slows down guessing.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

/// The identity of a connection's client, and the state of its authentication.
pub(crate) struct Login {
    sasl: Option<Arc<Sasl>>,
    principal: Principal,
    /// Whether the client may send requests other than those for its authentication.
    is_complete: bool,
    /// The end of an authentication that is limited in time.
    ends: Option<Instant>,
    step: Option<Box<Step>>,
    /// The longest session that the selected mechanism allows.
    session_max: Option<Duration>,
}

/// The progress of an exchange.
enum Step {
    /// The client has selected a mechanism.
    Selected(Mechanism),
    /// The client has sent its first message for SCRAM.
    Scram(Exchange),
}

/// The result of a message.
enum Outcome {
    Continue(String),
    Done { user: String, lifetime: Option<Duration>, message: String },
}

/// The response to a request for the authentication.
pub(crate) struct Answered {
    pub(crate) response: Response,
    /// The reason to close the connection after the response.
    pub(crate) refusal: Option<Ended>,
}

impl Login {
    pub(crate) fn new(sasl: Option<Arc<Sasl>>, principal: Principal) -> Self {
        Self { is_complete: sasl.is_none(), sasl, principal, ends: None, step: None, session_max: None }
    }

    /// Returns true if the client is authenticated, or need not be.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns true between the messages of an authentication.
    pub(crate) fn is_under_way(&self) -> bool {
        self.step.is_some()
    }

    /// Returns the selected mechanism if the client's next message is all that it needs.
    pub(crate) fn repeatable(&self) -> Option<&'static str> {
        match self.step.as_deref()? {
            Step::Selected(mechanism @ (Mechanism::Plain | Mechanism::OAuthBearer)) => Some(mechanism.name()),
            _ => None,
        }
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Answers a request if it belongs to the authentication. Returns `None` if the service must answer it.
    pub(crate) async fn response(
        &mut self,
        request: &Request,
        version: i16,
        keys: impl Fn(ScramMechanism, &str) -> Option<ScramKeys> + Send,
    ) -> Result<Option<Answered>, Ended> {
        let Some(sasl) = self.sasl.clone() else { return Ok(None) };
        match request {
            Request::ApiVersions(_) => Ok(None),
            Request::SaslHandshake(_) if version == 0 => Err(Ended::Unauthenticated(
                "the client uses SaslHandshake version 0; use a client that supports Kafka 1.0 or later"
                    .to_owned(),
            )),
            Request::SaslHandshake(request) => Ok(Some(self.select(&sasl, request))),
            Request::SaslAuthenticate(request) => Ok(Some(self.step(&sasl, request, keys).await)),
            other => self.admit(other.key().name()).map(|()| None),
        }
    }

    /// Checks whether the client may send other requests.
    pub(crate) fn admit(&self, request: &str) -> Result<(), Ended> {
        if !self.is_complete {
            let text = format!(
                "{request} before the authentication; set security.protocol and sasl.mechanism in the client's properties"
            );
            return Err(Ended::Unauthenticated(text));
        }
        self.check_time()
    }

    /// Checks that the authentication has not expired.
    pub(crate) fn check_time(&self) -> Result<(), Ended> {
        match self.ends.filter(|ends| *ends <= Instant::now()) {
            Some(_) => {
                Err(Ended::Unauthenticated("the client did not authenticate again in time".to_owned()))
            }
            None => Ok(()),
        }
    }

    fn select(&mut self, sasl: &Sasl, request: &SaslHandshakeRequest) -> Answered {
        let selected = sasl.mechanisms.iter().find(|one| one.name() == request.mechanism.as_str());
        self.step = selected.map(|mechanism| Box::new(Step::Selected(*mechanism)));
        self.session_max = selected.and_then(|mechanism| sasl.sessions_max.get(mechanism.name())).copied();
        let code = if selected.is_some() { ErrorCode::None } else { ErrorCode::UnsupportedSaslMechanism };
        let names = sasl.mechanisms.iter().map(|one| StrBytes::from_static_str(one.name()));
        let response =
            SaslHandshakeResponse::default().with_error_code(code.number()).with_mechanisms(names.collect());
        // The client learns the supported mechanisms, and may select another one.
        Answered { response: response.into(), refusal: None }
    }

    async fn step(
        &mut self,
        sasl: &Sasl,
        request: &SaslAuthenticateRequest,
        keys: impl Fn(ScramMechanism, &str) -> Option<ScramKeys> + Send,
    ) -> Answered {
        let outcome = match self.step.take() {
            None => Err("no mechanism is selected".to_owned()),
            Some(step) => self.continued(sasl, *step, &request.auth_bytes, keys).await,
        };
        let response = SaslAuthenticateResponse::default();
        let (message, lifetime) = match outcome {
            Ok(Outcome::Continue(message)) => (message, None),
            Ok(Outcome::Done { user, lifetime, message }) => match self.complete(&user, lifetime) {
                Ok(lifetime) => (message, lifetime),
                Err(problem) => return refused(problem).await,
            },
            Err(problem) => return refused(problem).await,
        };
        let lifetime = lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
        let response = response.with_auth_bytes(message.into()).with_session_lifetime_ms(lifetime);
        Answered { response: response.into(), refusal: None }
    }

    async fn continued(
        &mut self,
        sasl: &Sasl,
        step: Step,
        message: &[u8],
        keys: impl Fn(ScramMechanism, &str) -> Option<ScramKeys> + Send,
    ) -> Result<Outcome, String> {
        match step {
            Step::Selected(Mechanism::Plain) => {
                let user = plain(sasl, message)?;
                Ok(Outcome::Done { user, lifetime: None, message: String::new() })
            }
            Step::Selected(Mechanism::Scram(mechanism)) => {
                let (exchange, response) = Exchange::begin(mechanism, message, |user| keys(mechanism, user))?;
                self.step = Some(Box::new(Step::Scram(exchange)));
                Ok(Outcome::Continue(response))
            }
            Step::Selected(Mechanism::OAuthBearer) => {
                let tokens = sasl.tokens.as_ref().ok_or("the mechanism is not enabled")?;
                let valid = tokens.verify(message).await?;
                Ok(Outcome::Done { user: valid.user, lifetime: Some(valid.lifetime), message: String::new() })
            }
            Step::Scram(exchange) => {
                let message = exchange.finish(message)?;
                Ok(Outcome::Done { user: exchange.user, lifetime: None, message })
            }
        }
    }

    /// Records the client's identity. Returns the time until it must authenticate again.
    fn complete(&mut self, user: &str, lifetime: Option<Duration>) -> Result<Option<Duration>, String> {
        let principal = Principal::user(user);
        if self.is_complete && principal != self.principal {
            return Err(format!("{} cannot become {principal} on the same connection", self.principal));
        }
        let lifetime = lifetime.into_iter().chain(self.session_max).min();
        self.ends = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        (self.principal, self.is_complete) = (principal, true);
        Ok(lifetime)
    }
}

/// Verifies a message of PLAIN: the user to act as, which is empty or the same, the user and the password.
fn plain(sasl: &Sasl, message: &[u8]) -> Result<String, &'static str> {
    let message = std::str::from_utf8(message).map_err(|_| "its message is not UTF-8")?;
    let mut parts = message.split('\0');
    let (Some(as_user), Some(user), Some(password), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err("its message must have three parts");
    };
    if !as_user.is_empty() && as_user != user {
        return Err("it asks to act as another user");
    }
    let expected = sasl.users.get(user).ok_or("the user or the password is wrong")?;
    // Comparing signatures takes the same time for all wrong passwords.
    let key = hmac::Key::new(hmac::HMAC_SHA256, user.as_bytes());
    let mut signed = expected.iter().map(|expected| hmac::sign(&key, expected.0.as_bytes()));
    let is_right = signed.any(|signed| hmac::verify(&key, password.as_bytes(), signed.as_ref()).is_ok());
    is_right.then(|| user.to_owned()).ok_or("the user or the password is wrong")
}

/// Refuses a client. The log names the reason, but the client does not learn whether the user exists.
pub(crate) async fn refused(problem: String) -> Answered {
    tokio::time::sleep(REFUSAL_DELAY).await;
    let text =
        "authentication failed: check the user, the password or the token; the server's log names the reason";
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::SaslAuthenticationFailed.number())
        .with_error_message(Some(StrBytes::from_static_str(text)));
    let refusal = Ended::Unauthenticated(format!("authentication failed: {problem}"));
    Answered { response: response.into(), refusal: Some(refusal) }
}
