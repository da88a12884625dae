//! SASL authentication.
//!
//! rsasl provides the mechanisms. Delegation tokens are not supported, because they need an extension of
//! SCRAM that it lacks.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::config::SASLConfig;
use rsasl::prelude::{Mechname, SASLClient, Session, SessionError};
use rsasl::property::{AuthId, OAuthBearerToken, Password};

use super::Connection;
use super::aws::{self, Aws};
use super::diagnosis;
use super::error::ClientError;
use super::oauth::Issuer;
use super::quoted::short;
use super::scram;
use crate::error::{ErrorCode, describe};
use crate::properties::Secret;
use crate::properties::{Properties, PropertyError};

/// The supported mechanisms.
const MECHANISMS: [&str; 5] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "AWS_MSK_IAM"];
/// Maximum number of messages, which is more than any mechanism needs.
const STEPS_MAX: usize = 8;

/// A mechanism with its credentials.
#[derive(Debug)]
pub(super) struct Sasl {
    mechanism: &'static str,
    credentials: Credentials,
}

#[derive(Debug)]
enum Credentials {
    /// Evaluated for each authentication, because the referenced files may change.
    Password(Mutex<Properties>),
    Token(Issuer),
    Aws(Box<Aws>),
}

/// The credentials for one authentication.
#[derive(Clone)]
struct Shown {
    /// Empty if the secret already identifies the user.
    user: String,
    secret: Secret,
}

impl Sasl {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let names = ["sasl.mechanism", "sasl.mechanisms"];
        let expected = format!("one of {}", MECHANISMS.join(", "));
        let asked = properties.text(&names).ok_or_else(|| {
            PropertyError::missing(names[0], format!("security.protocol asks for SASL; expected {expected}"))
        })?;
        let mechanism = MECHANISMS.into_iter().find(|name| name.eq_ignore_ascii_case(asked));
        let given = if properties.shown(names[0]).is_empty() { names[1] } else { names[0] };
        let mechanism = mechanism.ok_or_else(|| properties.wrong(given, &expected))?;
        let credentials = match mechanism {
            "OAUTHBEARER" => Credentials::Token(Issuer::new(properties)?),
            "AWS_MSK_IAM" => {
                check_handler(properties)?;
                Credentials::Aws(Box::new(Aws::new(properties)?))
            }
            _ => {
                password(properties)?;
                Credentials::Password(Mutex::new(properties.clone()))
            }
        };
        Ok(Self { mechanism, credentials })
    }

    /// Authenticates a connection, initially or again. Returns the lifetime of the session if it is limited.
    pub(super) async fn authenticate(
        &self,
        connection: &Connection,
    ) -> Result<Option<Duration>, ClientError> {
        self.greet(connection).await?;
        let address = &connection.address;
        let shown = self.shown(address).await?;
        let failed = |problem: &str| self.failed(address, &shown.user, problem);
        if let Credentials::Aws(_) = &self.credentials {
            let (said, lifetime) = self.say(connection, &shown, shown.secret.0.clone().into()).await?;
            return aws::check(&said).map(|()| lifetime).map_err(|problem| failed(&problem));
        }
        let mut session = self.session(shown.clone()).map_err(|problem| failed(&problem))?;
        let (mut said, mut lifetime): (Option<Bytes>, _) = (None, None);
        for turn in 0..STEPS_MAX {
            if let Some(said) = &said {
                self.check(turn, said, &shown.secret).map_err(|problem| failed(&problem))?;
            }
            let mut message = Vec::new();
            let state = session.step(said.as_deref(), &mut message);
            // The only remaining error is an invalid proof of the broker.
            let state = state.map_err(|_| failed("it does not prove that it knows the password"))?;
            if state.has_sent_message() {
                let (answer, session) = self.say(connection, &shown, message.into()).await?;
                (said, lifetime) = (Some(answer), session);
            }
            if state.is_finished() {
                return Ok(lifetime);
            }
        }
        Err(failed("the exchange does not end"))
    }

    /// Sends a message of the mechanism. Returns the broker's answer, and the lifetime of the session if it
    /// is limited.
    async fn say(
        &self,
        connection: &Connection,
        shown: &Shown,
        message: Bytes,
    ) -> Result<(Bytes, Option<Duration>), ClientError> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message);
        let answer = connection.exchange(&request).await?;
        if answer.error_code != ErrorCode::None.number() {
            let text = answer.error_message.map(|text| shown.secret.removed_from(&text));
            let text = text.unwrap_or_else(|| describe(answer.error_code));
            return Err(self.failed(&connection.address, &shown.user, &text));
        }
        let lifetime = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
        Ok((answer.auth_bytes, lifetime.map(Duration::from_millis)))
    }

    /// Checks a message of the broker before the library processes it.
    fn check(&self, turn: usize, said: &Bytes, secret: &Secret) -> Result<(), String> {
        match (&self.credentials, turn) {
            // The broker reports the reason, and waits for another message before it refuses the client.
            (Credentials::Token(_), _) if !said.is_empty() => {
                Err(secret.removed_from(&String::from_utf8_lossy(said)))
            }
            (Credentials::Password(_), 1) if self.mechanism != "PLAIN" => scram::check_first(said),
            (Credentials::Password(_), 2) if self.mechanism != "PLAIN" => scram::check_last(said),
            _ => Ok(()),
        }
    }

    /// Returns the current user and password, or a valid token.
    async fn shown(&self, address: &str) -> Result<Shown, ClientError> {
        let properties = match &self.credentials {
            Credentials::Token(issuer) => {
                return Ok(Shown { user: String::new(), secret: issuer.token().await? });
            }
            Credentials::Aws(aws) => {
                return Ok(Shown { user: String::new(), secret: aws.message(address).await? });
            }
            Credentials::Password(properties) => properties,
        };
        let mut properties = properties.lock().unwrap_or_else(PoisonError::into_inner);
        let renewed = properties.renewed().and_then(|renewed| Ok((password(&renewed)?, renewed)));
        match renewed {
            Ok((shown, renewed)) => {
                *properties = renewed;
                Ok(shown)
            }
            Err(error) => {
                tracing::warn!(%error, "the previous password is used");
                password(&properties).map_err(|error| self.failed(address, "", &error.to_string()))
            }
        }
    }

    /// Selects the mechanism.
    async fn greet(&self, connection: &Connection) -> Result<(), ClientError> {
        let address = &connection.address;
        let mechanisms = match handshake(connection, self.mechanism).await? {
            Greeting::Accepted => return Ok(()),
            Greeting::Other(mechanisms) => mechanisms,
            Greeting::Unneeded => {
                let protocol = if connection.config.security.tls.is_some() { "SSL" } else { "PLAINTEXT" };
                return Err(ClientError::Denied {
                    problem: format!("{address} does not authenticate clients by SASL"),
                    remedy: format!("set security.protocol={protocol} in the client properties"),
                });
            }
        };
        Err(ClientError::Denied {
            problem: format!("{address} does not support the SASL mechanism {}", self.mechanism),
            remedy: format!("set sasl.mechanism to one of {}", short(&mechanisms.join(", "))),
        })
    }

    fn session(&self, shown: Shown) -> Result<Session, String> {
        let config = SASLConfig::builder().with_default_mechanisms().with_callback(shown);
        let client = SASLClient::new(config.map_err(|error| error.to_string())?);
        let name = Mechname::parse(self.mechanism.as_bytes()).map_err(|error| error.to_string())?;
        client.start_suggested([&name]).map_err(|error| error.to_string())
    }

    fn failed(&self, address: &str, user: &str, problem: &str) -> ClientError {
        let (shown, remedy) = match &self.credentials {
            Credentials::Password(_) => {
                (format!(" as `{user}`"), "check the user, its password and the address")
            }
            Credentials::Token(_) => (String::new(), "check the token, its audience and its scope"),
            Credentials::Aws(_) => (
                String::new(),
                "check that the credentials' policy allows kafka-cluster:Connect, and the region",
            ),
        };
        let mechanism = self.mechanism;
        ClientError::Denied {
            problem: format!("{address} does not authenticate this client{shown} by {mechanism} ({problem})"),
            remedy: remedy.to_owned(),
        }
    }
}

/// Refuses Java classes that would use other credentials than this client.
fn check_handler(properties: &Properties) -> Result<(), PropertyError> {
    let (name, class) =
        ("sasl.client.callback.handler.class", "software.amazon.msk.auth.iam.IAMClientCallbackHandler");
    match properties.text(&[name]) {
        None => Ok(()),
        Some(given) if given == class => Ok(()),
        Some(_) => Err(properties.wrong(name, class)),
    }
}

fn password(properties: &Properties) -> Result<Shown, PropertyError> {
    let of = |property: &'static str, option| -> Result<Secret, PropertyError> {
        let given = properties.secret(&[property]);
        let given = given.map_or_else(|| properties.login(option), |given| Ok(Some(given)))?;
        let why = format!("sasl.mechanism needs it; sasl.jaas.config can hold {option}");
        given.ok_or_else(|| PropertyError::missing(property, why))
    };
    Ok(Shown { user: of("sasl.username", "username")?.0, secret: of("sasl.password", "password")? })
}

impl SessionCallback for Shown {
    fn callback(&self, _: &SessionData, _: &Context, request: &mut Request<'_>) -> Result<(), SessionError> {
        request
            .satisfy::<AuthId>(&self.user)?
            .satisfy::<Password>(self.secret.0.as_bytes())?
            .satisfy::<OAuthBearerToken>(&self.secret.0)?;
        Ok(())
    }
}

/// The answer of a broker to the selection of a mechanism.
enum Greeting {
    Accepted,
    /// The mechanisms that it supports instead.
    Other(Vec<String>),
    /// The listener does not use SASL authentication.
    Unneeded,
}

async fn handshake(connection: &Connection, mechanism: &str) -> Result<Greeting, ClientError> {
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_string(mechanism.to_owned()));
    let answer = connection.exchange(&request).await?;
    Ok(match ErrorCode::from_number(answer.error_code) {
        Some(ErrorCode::None) => Greeting::Accepted,
        Some(ErrorCode::IllegalSaslState) => Greeting::Unneeded,
        _ => Greeting::Other(answer.mechanisms.iter().take(20).map(|name| name.to_string()).collect()),
    })
}

/// Verifies that a broker accepts clients without authentication. Otherwise it would close the connection at
/// the next request.
pub(super) async fn is_unneeded(connection: &Connection) -> Result<(), ClientError> {
    // No broker supports this mechanism, so a listener with SASL authentication answers with its mechanisms.
    let mechanisms = match handshake(connection, "NONE").await? {
        Greeting::Unneeded => return Ok(()),
        Greeting::Accepted => Vec::new(),
        Greeting::Other(mechanisms) => mechanisms,
    };
    let is_encrypted = connection.config.security.tls.is_some();
    Err(diagnosis::requires_sasl(&connection.address, is_encrypted, &mechanisms))
}
