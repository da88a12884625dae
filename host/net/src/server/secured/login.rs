//! The authentication of a connection's client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;
use verbatim_protocol::api::{Request, Response};
use verbatim_protocol::error::ErrorCode;

use super::super::Principal;
use super::super::ended::{Denial, Ended};
use super::scram::Exchange;
use super::{Mechanism, Sasl, ScramMechanism, UserKeys};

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
    /// True if the client has selected it with version 0, after which the messages of the mechanism have no header.
    is_bare: bool,
    lacks_mechanism: bool,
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

impl Answered {
    /// Returns the frame for a message [without a header](Login::expects_bare). A refused client only sees the connection close.
    pub(crate) fn into_bare(self) -> Result<Bytes, Ended> {
        self.refusal.map_or(Ok(()), Err)?;
        let message = match self.response {
            Response::SaslAuthenticate(response) => response.auth_bytes,
            _ => Bytes::new(),
        };
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
        Ok([&length[..], &message].concat().into())
    }
}

impl Login {
    pub(crate) fn new(sasl: Option<Arc<Sasl>>, principal: Principal) -> Self {
        Self {
            is_complete: sasl.is_none(),
            sasl,
            principal,
            ends: None,
            step: None,
            session_max: None,
            is_bare: false,
            lacks_mechanism: false,
        }
    }

    /// Returns true if the client is authenticated, or need not be.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns true between the messages of an authentication.
    pub(crate) fn is_under_way(&self) -> bool {
        self.step.is_some()
    }

    /// Returns true if the next frame is no request, but a message for [`Self::step`].
    pub(crate) fn expects_bare(&self) -> bool {
        self.is_bare && self.is_under_way()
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
        keys: impl Fn(ScramMechanism, &str) -> UserKeys + Send,
    ) -> Result<Option<Answered>, Ended> {
        let Some(sasl) = self.sasl.clone() else { return Ok(None) };
        match request {
            Request::ApiVersions(_) => Ok(None),
            Request::SaslHandshake(request) => {
                self.is_bare = version == 0;
                Ok(Some(self.select(&sasl, request)))
            }
            Request::SaslAuthenticate(request) => self.step(&request.auth_bytes, keys).await.map(Some),
            other => self.admit(other.key().name()).map(|()| None),
        }
    }

    /// Checks whether the client may send other requests.
    pub(crate) fn admit(&self, request: &str) -> Result<(), Ended> {
        if !self.is_complete {
            let text = format!(
                "{request} before the authentication; set security.protocol and sasl.mechanism in the client's properties"
            );
            return Err(Denial::from(text).into());
        }
        self.check_time()
    }

    /// Checks that the authentication has not expired.
    pub(crate) fn check_time(&self) -> Result<(), Ended> {
        match self.ends.filter(|ends| *ends <= Instant::now()) {
            Some(_) => Err(Ended::Expired),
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
        self.lacks_mechanism = selected.is_none();
        Answered { response: response.into(), refusal: None }
    }

    /// Returns the refusal of a client that has left after it has asked for a mechanism which is not enabled.
    pub(crate) fn check_mechanism(&self) -> Result<(), Ended> {
        match self.lacks_mechanism {
            true => Err(Denial::from("its sasl.mechanism is not among the sasl.enabled.mechanisms").into()),
            false => Ok(()),
        }
    }

    /// Answers a message of the selected mechanism.
    pub(crate) async fn step(
        &mut self,
        message: &[u8],
        keys: impl Fn(ScramMechanism, &str) -> UserKeys + Send,
    ) -> Result<Answered, Ended> {
        let outcome = match self.sasl.clone().zip(self.step.take()) {
            None => Err("no mechanism is selected".into()),
            Some((sasl, step)) => self.continued(&sasl, *step, message, keys).await,
        };
        let answer = outcome.and_then(|outcome| match outcome {
            Outcome::Continue(message) => Ok((message, None)),
            Outcome::Done { user, lifetime, message } => Ok((message, self.complete(&user, lifetime)?)),
        });
        let (message, lifetime) = match answer {
            Ok(answer) => answer,
            Err(denial) if denial.is_temporary => return Err(denial.into()),
            Err(denial) => return Ok(refused(denial.into()).await),
        };
        let lifetime = lifetime.map_or(0, |lifetime| i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX));
        let response = SaslAuthenticateResponse::default()
            .with_auth_bytes(message.into())
            .with_session_lifetime_ms(lifetime);
        Ok(Answered { response: response.into(), refusal: None })
    }

    async fn continued(
        &mut self,
        sasl: &Sasl,
        step: Step,
        message: &[u8],
        keys: impl Fn(ScramMechanism, &str) -> UserKeys + Send,
    ) -> Result<Outcome, Denial> {
        match step {
            Step::Selected(Mechanism::Plain) => {
                let user = sasl.users.as_ref().ok_or("the mechanism is not enabled")?.verify(message)?;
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
                let message =
                    exchange.finish(message).map_err(|reason| Denial::of(&exchange.user, reason))?;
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
        self.principal = principal;
        self.is_complete = true;
        Ok(lifetime)
    }
}

/// Refuses a client. The log names the reason, but the client does not learn whether the user exists.
pub(crate) async fn refused(refusal: Ended) -> Answered {
    tokio::time::sleep(REFUSAL_DELAY).await;
    let text =
        "authentication failed: check the user, the password or the token; the server's log names the reason";
    let response = SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::SaslAuthenticationFailed.number())
        .with_error_message(Some(StrBytes::from_static_str(text)));
    Answered { response: response.into(), refusal: Some(refusal) }
}
