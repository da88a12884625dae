//! SASL authentication.
//!
//! rsasl provides PLAIN, SCRAM and OAUTHBEARER. Delegation tokens are not supported, because they need an extension of
//! SCRAM that it lacks.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use rsasl::callback::{Context, Request, SessionCallback, SessionData};
use rsasl::config::SASLConfig;
use rsasl::mechanisms::scram::properties::{Iterations, Salt, SaltedPassword};
use rsasl::prelude::{Mechname, SASLClient, Session, SessionError};
use rsasl::property::{AuthId, OAuthBearerKV, OAuthBearerToken, Password};
use verbatim_protocol::error::{ErrorCode, describe};

use super::address::host;
use super::aws::{self, Aws};
use super::channel::Channel;
use super::error::ClientError;
use super::failure::{Failure, TOO_MANY_CONNECTS};
use super::kerberos::{self, Kerberos};
use super::oauth::{Issuer, extensions};
use super::quoted::short;
use super::salting::{Inputs, Salting};
use super::{Connection, diagnosis, scram};
use crate::properties::{JAAS, Properties, PropertyError, Secret};
use crate::scram::ScramMechanism;

/// The supported mechanisms.
const MECHANISMS: [&str; 6] =
    ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI", "AWS_MSK_IAM"];
/// Maximum number of messages, which is more than any mechanism needs.
const STEPS_MAX: usize = 8;

/// A mechanism with its credentials.
#[derive(Debug)]
pub(super) struct Sasl {
    mechanism: &'static str,
    credentials: Credentials,
    salting: Arc<Salting>,
    /// The same in the [former reading](Properties::former), if its password differs.
    pub(super) former: Option<Arc<Self>>,
    /// True if the last successful login has needed that one.
    pub(super) needs_former: AtomicBool,
}

#[derive(Debug)]
enum Credentials {
    /// Evaluated for each authentication, because the referenced files may change.
    Password(Mutex<Properties>),
    /// With the SASL extensions.
    Token(Issuer, Vec<(String, Secret)>),
    Kerberos(Arc<Kerberos>),
    Aws(Box<Aws>),
    /// The only message of a login, as a client has sent it to a gateway.
    Presented(Secret),
}

/// The credentials for one authentication.
#[derive(Clone, Default, PartialEq)]
struct PresentedCredentials {
    /// Empty if the secret already identifies the user.
    user: String,
    secret: Secret,
    extensions: Vec<(String, Secret)>,
}

impl Credentials {
    /// Returns the credentials in the former reading of the properties, if they differ.
    fn former(&self, properties: &Properties) -> Option<Self> {
        let former = properties.former();
        match self {
            Self::Password(_) => (password(&former).ok()? != password(properties).ok()?)
                .then(|| Self::Password(Mutex::new(former))),
            Self::Token(issuer, extensions) => {
                Some(Self::Token(issuer.with_other_secret(&former)?, extensions.clone()))
            }
            Self::Kerberos(_) | Self::Aws(_) | Self::Presented(_) => None,
        }
    }

    /// Returns true if an option of the login module has an effect.
    fn use_option(&self, properties: &Properties, option: &str) -> bool {
        match self {
            Self::Password(_) if ["username", "password"].contains(&option) => {
                !properties.has(&format!("sasl.{option}"))
            }
            Self::Password(_) => ["tokenauth", "serviceName"].contains(&option),
            Self::Token(issuer, _) => issuer.uses(option),
            Self::Kerberos(_) => kerberos::OPTIONS.contains(&option),
            Self::Aws(_) | Self::Presented(_) => true,
        }
    }
}

impl Sasl {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let names = ["sasl.mechanism", "sasl.mechanisms"];
        let expected = format!("one of {}", MECHANISMS.join(", "));
        let asked = properties.text(&names).or_else(|| Kerberos::is_meant(properties).then_some("GSSAPI"));
        let asked = asked.ok_or_else(|| {
            PropertyError::missing(names[0], format!("security.protocol asks for SASL; expected {expected}"))
        })?;
        let mechanism = MECHANISMS.into_iter().find(|name| name.eq_ignore_ascii_case(asked));
        let given = if properties.shown(names[0]).is_empty() { names[1] } else { names[0] };
        let mechanism = mechanism.ok_or_else(|| properties.wrong(given, &expected))?;
        let credentials = match mechanism {
            "OAUTHBEARER" => Credentials::Token(Issuer::new(properties)?, extensions::read(properties)?),
            "GSSAPI" => Credentials::Kerberos(Arc::new(Kerberos::new(properties)?)),
            "AWS_MSK_IAM" => {
                check_handler(properties)?;
                Credentials::Aws(Box::new(Aws::new(properties)?))
            }
            _ => {
                password(properties)?;
                Credentials::Password(Mutex::new(properties.clone()))
            }
        };
        let mut unused = properties.login_options();
        unused.retain(|option| !credentials.use_option(properties, option));
        if !unused.is_empty() && properties.is_login_valid() {
            tracing::warn!(options = unused.join(", "), "options in {JAAS} without effect");
        }
        let with = |credentials, former| Self {
            mechanism,
            credentials,
            salting: Arc::default(),
            former,
            needs_former: AtomicBool::new(false),
        };
        let former = credentials.former(properties).map(|former| Arc::new(with(former, None)));
        Ok(with(credentials, former))
    }

    /// Repeats the login of a client, whose mechanism has one message.
    pub(super) fn presenting(mechanism: &'static str, message: Secret) -> Self {
        Self {
            mechanism,
            credentials: Credentials::Presented(message),
            salting: Arc::default(),
            former: None,
            needs_former: AtomicBool::new(false),
        }
    }

    pub(super) fn user(&self) -> Option<String> {
        Some(self.user_and_password()?.user)
    }

    pub(super) fn password(&self) -> Option<Secret> {
        Some(self.user_and_password()?.secret)
    }

    fn user_and_password(&self) -> Option<PresentedCredentials> {
        let Credentials::Password(properties) = &self.credentials else { return None };
        let renewed = properties.lock().renewed();
        password(&renewed.ok()?).ok()
    }

    /// Authenticates a connection, initially or again. Returns the lifetime of the session if it is limited.
    pub(super) async fn authenticate(
        &self,
        connection: &mut dyn Channel,
    ) -> Result<Option<Duration>, ClientError> {
        self.greet(connection).await?;
        let address = &connection.address().to_owned();
        let shown = self.shown(address).await?;
        let failed = |problem: &str| self.failed(address, &shown.user, problem.into());
        if let Credentials::Kerberos(kerberos) = &self.credentials {
            return self.present_ticket(connection, kerberos, &shown).await;
        }
        if let Credentials::Aws(_) = &self.credentials {
            let (said, lifetime) = self.say(connection, &shown, shown.secret.0.clone().into()).await?;
            return aws::check(&said).map(|()| lifetime).map_err(|problem| failed(&problem));
        }
        if let Credentials::Presented(message) = &self.credentials {
            let (said, lifetime) = self.say(connection, &shown, message.0.clone().into()).await?;
            return if said.is_empty() { Ok(lifetime) } else { Err(failed("it refuses the token")) };
        }
        let mut session = self.session(shown.clone()).map_err(|problem| failed(&problem))?;
        let mut said: Option<Bytes> = None;
        let mut lifetime = None;
        for turn in 0..STEPS_MAX {
            if let Some(said) = &said {
                self.check(turn, said, &shown.secret).map_err(|problem| failed(&problem))?;
            }
            let mut message = Vec::new();
            let state = session.step(said.as_deref(), &mut message);
            // The only remaining error is an invalid proof of the broker.
            let state = state.map_err(|_| failed("it does not prove that it knows the password"))?;
            if state.has_sent_message() {
                let (response, session) = self.say(connection, &shown, message.into()).await?;
                said = Some(response);
                lifetime = session;
            }
            if state.is_finished() {
                return Ok(lifetime);
            }
        }
        Err(failed("the exchange does not end"))
    }

    /// Exchanges the messages of GSSAPI.
    async fn present_ticket(
        &self,
        connection: &mut dyn Channel,
        kerberos: &Arc<Kerberos>,
        shown: &PresentedCredentials,
    ) -> Result<Option<Duration>, ClientError> {
        let address = &connection.address().to_owned();
        let failed = |failure| self.failed(address, &shown.user, failure);
        let begun = kerberos.begin(host(address)).await;
        let (mut exchange, mut message) = begun.map_err(failed)?;
        let mut is_last = false;
        for _ in 0..STEPS_MAX {
            let (said, lifetime) = self.say(connection, shown, message.into()).await?;
            if is_last {
                return Ok(lifetime);
            }
            (message, is_last) = exchange.response(&said).map_err(failed)?;
        }
        Err(failed("the exchange does not end".into()))
    }

    /// Sends a message of the mechanism. Returns the broker's response, and the lifetime of the session if it
    /// is limited.
    async fn say(
        &self,
        connection: &mut dyn Channel,
        shown: &PresentedCredentials,
        message: Bytes,
    ) -> Result<(Bytes, Option<Duration>), ClientError> {
        let request = SaslAuthenticateRequest::default().with_auth_bytes(message);
        let response = connection.authenticate(request).await?;
        if response.error_code != ErrorCode::None.number() {
            let text = response.error_message.map(|text| shown.secret.removed_from(&text));
            let text = text.unwrap_or_else(|| describe(response.error_code));
            let is_temporary = ErrorCode::from_number(response.error_code)
                .is_some_and(ErrorCode::is_retriable)
                || text.to_ascii_lowercase().contains(TOO_MANY_CONNECTS);
            return Err(self.failed(connection.address(), &shown.user, Failure::new(text, is_temporary)));
        }
        let lifetime = u64::try_from(response.session_lifetime_ms).ok().filter(|ms| *ms > 0);
        Ok((response.auth_bytes, lifetime.map(Duration::from_millis)))
    }

    /// Checks a message of the broker before the library processes it.
    fn check(&self, turn: usize, said: &Bytes, secret: &Secret) -> Result<(), String> {
        match (&self.credentials, turn) {
            // The broker reports the reason, and waits for another message before it refuses the client.
            (Credentials::Token(..), _) if !said.is_empty() => {
                Err(secret.removed_from(&String::from_utf8_lossy(said)))
            }
            (Credentials::Password(_), 1) if self.mechanism != "PLAIN" => scram::check_first(said),
            (Credentials::Password(_), 2) if self.mechanism != "PLAIN" => scram::check_last(said),
            _ => Ok(()),
        }
    }

    /// Returns the current user and password, or a valid token.
    async fn shown(&self, address: &str) -> Result<PresentedCredentials, ClientError> {
        let properties = match &self.credentials {
            Credentials::Token(issuer, extensions) => {
                return Ok(PresentedCredentials {
                    secret: issuer.token().await?,
                    extensions: extensions.clone(),
                    ..PresentedCredentials::default()
                });
            }
            Credentials::Kerberos(kerberos) => {
                return Ok(PresentedCredentials {
                    user: kerberos.principal().to_owned(),
                    ..PresentedCredentials::default()
                });
            }
            Credentials::Aws(aws) => {
                return Ok(PresentedCredentials {
                    secret: aws.message(address).await?,
                    ..PresentedCredentials::default()
                });
            }
            Credentials::Presented(message) => {
                return Ok(PresentedCredentials {
                    secret: message.clone(),
                    ..PresentedCredentials::default()
                });
            }
            Credentials::Password(properties) => properties,
        };
        let mut properties = properties.lock();
        let renewed = properties.renewed().and_then(|renewed| Ok((password(&renewed)?, renewed)));
        match renewed {
            Ok((shown, renewed)) => {
                *properties = renewed;
                Ok(shown)
            }
            Err(error) => {
                tracing::warn!(%error, "the previous password is used");
                password(&properties).map_err(|error| self.failed(address, "", error.to_string().into()))
            }
        }
    }

    /// Selects the mechanism.
    async fn greet(&self, connection: &mut dyn Channel) -> Result<(), ClientError> {
        let address = &connection.address().to_owned();
        let mechanisms = match handshake(connection, self.mechanism).await? {
            Greeting::Accepted => return Ok(()),
            Greeting::Other(mechanisms) => mechanisms,
            Greeting::Unneeded => {
                let protocol = if connection.is_encrypted() { "SSL" } else { "PLAINTEXT" };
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

    fn session(&self, shown: PresentedCredentials) -> Result<Session, String> {
        let callback = Callback { mechanism: self.mechanism, shown, salting: Arc::clone(&self.salting) };
        let config = SASLConfig::builder().with_default_mechanisms().with_callback(callback);
        let client = SASLClient::new(config.map_err(|error| error.to_string())?);
        let name = Mechname::parse(self.mechanism.as_bytes()).map_err(|error| error.to_string())?;
        client.start_suggested([&name]).map_err(|error| error.to_string())
    }

    fn failed(&self, address: &str, user: &str, failure: Failure) -> ClientError {
        let remedy = match &self.credentials {
            Credentials::Password(_) => "check the user, its password and the address".to_owned(),
            Credentials::Presented(_) => {
                "check that the cluster accepts the client's own credentials".to_owned()
            }
            Credentials::Token(..) => {
                "check the token, its audience, its scope and the SASL extensions".to_owned()
            }
            Credentials::Kerberos(_) => format!(
                "check the principal and its keytab or run kinit, and check {} and krb5.conf (KRB5_CONFIG)",
                kerberos::SERVICE
            ),
            Credentials::Aws(_) => {
                "check that the credentials' policy allows kafka-cluster:Connect, and the region".to_owned()
            }
        };
        let mechanism = self.mechanism;
        let user = if user.is_empty() { String::new() } else { format!(" as `{user}`") };
        let sentence = |problem: &str| {
            format!("{address} does not authenticate this client{user} by {mechanism} ({problem})")
        };
        failure.within(sentence).into_error(remedy)
    }
}

/// Refuses Java classes that would use other credentials than this client.
fn check_handler(properties: &Properties) -> Result<(), PropertyError> {
    let name = "sasl.client.callback.handler.class";
    let class = "software.amazon.msk.auth.iam.IAMClientCallbackHandler";
    match properties.text(&[name]) {
        None => Ok(()),
        Some(given) if given == class => Ok(()),
        Some(_) => Err(properties.wrong(name, class)),
    }
}

fn password(properties: &Properties) -> Result<PresentedCredentials, PropertyError> {
    let of = |property: &'static str, option| -> Result<Secret, PropertyError> {
        let given = properties.secret(&[property]);
        let given = given.map_or_else(|| properties.login(option), |given| Ok(Some(given)))?;
        let why = format!("sasl.mechanism needs it; sasl.jaas.config can hold {option}");
        given.ok_or_else(|| PropertyError::missing(property, why))
    };
    if !properties.has("sasl.username")
        && properties.login("tokenauth")?.is_some_and(|value| value.0.eq_ignore_ascii_case("true"))
    {
        let expected =
            "left out, because delegation tokens are not supported: use the credentials of the token's owner";
        return Err(PropertyError::hidden(&format!("tokenauth in {JAAS}"), expected));
    }
    let user = of("sasl.username", "username")?.0;
    let secret = of("sasl.password", "password")?;
    Ok(PresentedCredentials { user, secret, ..PresentedCredentials::default() })
}

/// Answers the questions of the library during one authentication.
struct Callback {
    mechanism: &'static str,
    shown: PresentedCredentials,
    salting: Arc<Salting>,
}

impl Callback {
    fn salted(&self, context: &Context) -> Option<Vec<u8>> {
        Some(self.salting.salted(Inputs {
            mechanism: ScramMechanism::ALL.into_iter().find(|one| one.name() == self.mechanism)?,
            password: self.shown.secret.clone(),
            salt: context.get_ref::<Salt>()?.to_vec(),
            iterations: (*context.get_ref::<Iterations>()?).try_into().ok()?,
        }))
    }
}

impl SessionCallback for Callback {
    fn callback(
        &self,
        _: &SessionData,
        context: &Context,
        request: &mut Request<'_>,
    ) -> Result<(), SessionError> {
        if request.is::<SaltedPassword>()
            && let Some(salted) = self.salted(context)
        {
            request.satisfy::<SaltedPassword>(&salted)?;
        }
        let PresentedCredentials { user, secret, extensions } = &self.shown;
        let extensions: Vec<_> =
            extensions.iter().map(|(key, value)| (key.as_str(), value.0.as_str())).collect();
        request
            .satisfy::<OAuthBearerKV>(&extensions)?
            .satisfy::<AuthId>(user)?
            .satisfy::<Password>(secret.0.as_bytes())?
            .satisfy::<OAuthBearerToken>(&secret.0)?;
        Ok(())
    }
}

/// The response of a broker to the selection of a mechanism.
enum Greeting {
    Accepted,
    /// The mechanisms that it supports instead.
    Other(Vec<String>),
    /// The listener does not use SASL authentication.
    Unneeded,
}

async fn handshake(connection: &mut dyn Channel, mechanism: &str) -> Result<Greeting, ClientError> {
    let request = SaslHandshakeRequest::default().with_mechanism(StrBytes::from_string(mechanism.to_owned()));
    let response = connection.handshake(request).await?;
    Ok(match ErrorCode::from_number(response.error_code) {
        Some(ErrorCode::None) => Greeting::Accepted,
        Some(ErrorCode::IllegalSaslState) => Greeting::Unneeded,
        _ => Greeting::Other(response.mechanisms.iter().take(20).map(|name| name.to_string()).collect()),
    })
}

/// Verifies that a broker accepts clients without authentication. Otherwise it would close the connection at
/// the next request.
pub(super) async fn is_unneeded(mut connection: &Connection) -> Result<(), ClientError> {
    // No broker supports this mechanism, so a listener with SASL authentication answers with its mechanisms.
    let mechanisms = match handshake(&mut connection, "NONE").await? {
        Greeting::Unneeded => return Ok(()),
        Greeting::Accepted => Vec::new(),
        Greeting::Other(mechanisms) => mechanisms,
    };
    let is_encrypted = connection.config.security.tls.is_some();
    Err(diagnosis::requires_sasl(&connection.address, is_encrypted, &mechanisms))
}
