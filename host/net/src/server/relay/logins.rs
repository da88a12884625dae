//! The logins of clients at a gateway, which logs in at a cluster for them.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use parking_lot::Mutex;
use verbatim_protocol::request::Decoded;
use verbatim_protocol::{ApiKey, ErrorCode, Request, RequestHead, Response, response};

use super::closed::Closed;
use crate::client::Security;
use crate::properties::Secret;
use crate::server::ended::Ended;
use crate::server::secured::{Answered, Login, UserKeys, refused};
use crate::server::{Principal, ScramKeys, ScramMechanism};

type Keys<'a> = &'a (dyn Fn(ScramMechanism, &str) -> UserKeys + Sync);

/// A request for the authentication, with its response.
pub struct LoginStep {
    /// `None` for the messages after version 0 of SaslHandshake.
    head: Option<RequestHead>,
    answered: Answered,
    /// The client, if it is authenticated by this step.
    pub identity: Option<Identity>,
}

impl LoginStep {
    pub(super) async fn of_request(
        login: &mut Login,
        Decoded { head, request }: Decoded,
        keys: Keys<'_>,
    ) -> Result<Box<Self>, Ended> {
        if let Request::SaslAuthenticate(request) = &request
            && login.is_under_way()
        {
            return Self::of_message(login, Some(head), &request.auth_bytes, keys).await;
        }
        let answered = login.response(&request, head.version, keys).await?;
        let answered =
            answered.unwrap_or_else(|| Answered { response: without_sasl(head.key), refusal: None });
        Ok(Box::new(Self { head: Some(head), answered, identity: None }))
    }

    pub(super) async fn of_message(
        login: &mut Login,
        head: Option<RequestHead>,
        message: &[u8],
        keys: Keys<'_>,
    ) -> Result<Box<Self>, Ended> {
        let repeatable = login.repeatable();
        let answered = login.step(message, keys).await?;
        let identity = (answered.refusal.is_none() && !login.is_under_way()).then(|| Identity {
            principal: login.principal().clone(),
            presented: repeatable
                .map(|mechanism| (mechanism, Secret(String::from_utf8_lossy(message).into_owned()))),
        });
        Ok(Box::new(Self { head, answered, identity }))
    }

    /// Lets the login fail after all. The client does not learn the problem.
    pub async fn refuse(&mut self, problem: String) {
        self.answered = refused(Ended::Service(format!("authentication failed: {problem}"))).await;
    }

    /// Returns the whole frame of the response, and the reason to close the connection after it.
    pub fn finish(self) -> Result<(Bytes, Option<Closed>), Closed> {
        let Some(head) = self.head else { return Ok((self.answered.into_bare()?, None)) };
        let frame = response::encode(head.version, head.correlation_id, &self.answered.response);
        Ok((frame.map_err(Ended::from)?, self.answered.refusal.map(Closed::from)))
    }
}

/// Returns Kafka's response to a login at a listener that has none.
fn without_sasl(key: ApiKey) -> Response {
    let code = ErrorCode::IllegalSaslState.number();
    match key {
        ApiKey::SaslHandshake => SaslHandshakeResponse::default().with_error_code(code).into(),
        _ => SaslAuthenticateResponse::default().with_error_code(code).into(),
    }
}

/// A client, as far as the listener has authenticated it.
pub struct Identity {
    pub principal: Principal,
    /// The mechanism and the message of a login that can be repeated elsewhere.
    pub(super) presented: Option<(&'static str, Secret)>,
}

impl Identity {
    /// Returns true for a login with a password or a token that the gateway has seen, unlike one with SCRAM.
    pub const fn is_repeatable(&self) -> bool {
        self.presented.is_some()
    }

    /// Returns these settings with the client's own password or token as the login, if both sides allow this.
    pub fn presented_with(&self, security: &Security) -> Option<Security> {
        let (mechanism, message) = self.presented.clone()?;
        security.presenting(mechanism, message)
    }
}

/// The password that a login has at one moment. It may be in a file that changes.
#[derive(PartialEq, Eq)]
pub struct Password(Secret);

impl Password {
    pub fn of(login: &Security) -> Option<Self> {
        login.password().map(Self)
    }
}

/// The keys for the password of one user, which take milliseconds to derive.
#[derive(Default)]
pub struct DerivedKeys(Mutex<BTreeMap<ScramMechanism, (Password, ScramKeys)>>);

impl DerivedKeys {
    pub fn of(&self, mechanism: ScramMechanism, user: &str, password: Password) -> Option<ScramKeys> {
        let mut known = self.0.lock();
        if known.get(&mechanism).is_none_or(|(its, _)| *its != password) {
            let keys = ScramKeys::of_password(mechanism, user, &password.0.0)?;
            known.insert(mechanism, (password, keys));
        }
        known.get(&mechanism).map(|(_, keys)| keys.clone())
    }
}
