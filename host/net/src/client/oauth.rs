//! Tokens for OAUTHBEARER from a file, or from a server that issues them for client credentials (RFC 6749,
//! section 4.4).

pub(super) mod extensions;

use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Request, Uri};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::aws::Aws;
use super::error::ClientError;
use super::failure::Failure;
use super::http;
use super::tls::Tls;
use crate::properties::{JAAS, Properties, PropertyError, Secret};

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// The time within which a server must issue a token.
const PATIENCE: Duration = Duration::from_secs(20);
const HANDLER: &str = "sasl.login.callback.handler.class";
/// Amazon's class that creates tokens from AWS credentials.
const HANDLER_OF_AWS: &str = "software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler";
/// The names of Kafka's own class for tokens, in all versions.
const HANDLERS_OF_KAFKA: [&str; 2] = [
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerLoginCallbackHandler",
];
/// Properties that select a grant with a signed assertion (RFC 7523).
const ASSERTIONS: [&str; 2] =
    ["sasl.oauthbearer.assertion.file", "sasl.oauthbearer.assertion.private.key.file"];
/// The trusted authorities for the server that issues tokens, as Java's options.
const TRUST: &str = "ssl.truststore.";

/// The source of tokens.
#[derive(Debug)]
pub(super) enum Issuer {
    /// Read for each authentication, so that another program can renew the token.
    File(PathBuf),
    Server(Box<Server>),
    /// Signed by the client itself.
    Aws(Box<Aws>),
}

/// A server that issues tokens.
#[derive(Debug)]
pub(super) struct Server {
    url: Uri,
    tls: Option<Tls>,
    credentials: Secret,
    form: String,
    /// The last token, and the time until which it is used.
    last: Mutex<Option<(Secret, Instant)>>,
}

impl Issuer {
    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        // In librdkafka, this property selects between this method and a callback of the application.
        properties.text(&["sasl.oauthbearer.method"]);
        let handler = properties.text(&[HANDLER]);
        if handler == Some(HANDLER_OF_AWS) {
            return Ok(Self::Aws(Box::new(Aws::new(properties)?)));
        }
        let foreign = handler.filter(|handler| !HANDLERS_OF_KAFKA.contains(handler));
        let url = properties.text(&[URL]).ok_or_else(|| without_url(properties, foreign.is_some()))?;
        if foreign.is_some() {
            tracing::warn!(
                "{HANDLER} has no effect, because Java classes cannot be run: tokens come from {URL}"
            );
        }
        if let Some(path) = url.strip_prefix("file://").or_else(|| url.strip_prefix("file:")) {
            return Ok(Self::File(PathBuf::from(path)));
        }
        if let Some(name) = ASSERTIONS.into_iter().find(|name| !properties.shown(name).is_empty()) {
            let expected = format!(
                "left out, because assertions are not supported: use a client's secret, or {URL}=file:///PATH of a token \
                 that another program renews"
            );
            return Err(PropertyError::hidden(name, expected));
        }
        Ok(Self::Server(Box::new(Server::new(properties, url)?)))
    }

    /// Returns the same server with the credentials in these properties, if they differ.
    pub(super) fn with_other_secret(&self, properties: &Properties) -> Option<Self> {
        let Self::Server(server) = self else { return None };
        (authorization(properties).ok()? != server.credentials).then(|| Self::new(properties).ok())?
    }

    /// Returns true for the options of the login module that have an effect.
    pub(super) fn uses(&self, option: &str) -> bool {
        let of_issuer = match self {
            Self::File(_) => false,
            Self::Server(_) => {
                ["clientId", "clientSecret", "scope"].contains(&option) || option.starts_with(TRUST)
            }
            Self::Aws(_) => true,
        };
        of_issuer || option.starts_with(extensions::PREFIX)
    }

    /// Returns a valid token.
    pub(super) async fn token(&self) -> Result<Secret, ClientError> {
        match self {
            Self::File(file) => read(file),
            Self::Server(server) => server.token().await,
            Self::Aws(aws) => aws.token().await,
        }
    }
}

/// Returns the error for properties whose tokens come from an unsupported source, or from none.
fn without_url(properties: &Properties, has_own_class: bool) -> PropertyError {
    let is_unsecured = properties.login_options().iter().any(|option| option.starts_with("unsecuredLogin"))
        || properties.text(&["enable.sasl.oauthbearer.unsecure.jwt"]) == Some("true");
    let cause = match (has_own_class, is_unsecured) {
        (true, _) => format!("the Java class in {HANDLER} cannot be run, and "),
        (false, true) => "unsecured tokens are not created, and ".to_owned(),
        (false, false) => String::new(),
    };
    let need = "OAUTHBEARER needs a token: file:///PATH of one, or the https:// address of a server that issues them";
    PropertyError::missing(URL, format!("{cause}{need}"))
}

fn read(file: &Path) -> Result<Secret, ClientError> {
    let text = verbatim_protocol::files::read_text(&verbatim_protocol::files::expand_home(file)).map_err(
        |error| ClientError::Denied {
            problem: format!("the token cannot be read from {}: {error}", file.display()),
            remedy: format!("write it there, or change {URL}"),
        },
    )?;
    Ok(Secret(text.trim().to_owned()))
}

/// Returns the settings for the server. Both reference clients can name other authorities for it than for the brokers.
fn tls(properties: &Properties) -> Result<Tls, PropertyError> {
    let mut own = properties.login_secrets(&[JAAS])?;
    own.retain(|(name, _)| name.starts_with(TRUST));
    for form in ["location", "pem"] {
        own.extend(
            properties.secret(&[&format!("https.ca.{form}")]).map(|ca| (format!("ssl.ca.{form}"), ca)),
        );
    }
    own.retain(|(_, value)| !value.0.is_empty());
    let is_store = |name: &str| !name.ends_with(".type") && !name.ends_with(".password");
    if own.iter().any(|(name, _)| is_store(name)) {
        // Like the brokers' trust store, this one replaces the system's.
        return Tls::of_brokers(&properties.replaced(own.into_iter().collect()));
    }
    Tls::of_issuers(properties)
}

/// Returns the header with the id and the secret of the client.
fn authorization(properties: &Properties) -> Result<Secret, PropertyError> {
    let client = |what: &str, option| -> Result<Secret, PropertyError> {
        let name = format!("sasl.oauthbearer.client.credentials.client.{what}");
        let given = properties.secret(&[&name, &format!("sasl.oauthbearer.client.{what}")]);
        let given = given.map_or_else(|| properties.login(option), |given| Ok(Some(given)))?;
        let why = format!("{URL} needs it; sasl.jaas.config can hold {option}");
        given.ok_or_else(|| PropertyError::missing(&name, why))
    };
    let mut credentials = [client("id", "clientId")?.0, client("secret", "clientSecret")?.0];
    if properties
        .text(&["sasl.oauthbearer.header.urlencode"])
        .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    {
        credentials = credentials.map(|text| form_urlencoded::byte_serialize(text.as_bytes()).collect());
    }
    Ok(Secret(format!("Basic {}", BASE64_STANDARD.encode(credentials.join(":")))))
}

impl Server {
    fn new(properties: &Properties, url: &str) -> Result<Self, PropertyError> {
        // The address itself may contain secrets, so errors omit it.
        let wrong = |expected: &str| PropertyError::hidden(URL, expected);
        if url.contains('@') {
            return Err(wrong("an address without a user, as credentials have properties of their own"));
        }
        let expected = "an address that begins with https://, http:// or file:///";
        let url: Uri = url.parse().map_err(|_| wrong(expected))?;
        url.host().ok_or_else(|| wrong(expected))?;
        let tls = match url.scheme_str() {
            Some("https") => Some(tls(properties)?),
            Some("http") => None,
            _ => return Err(wrong(expected)),
        };
        let credentials = authorization(properties)?;
        let mut form = form_urlencoded::Serializer::new(String::new());
        form.append_pair("grant_type", "client_credentials");
        let scope = properties.secret(&["sasl.oauthbearer.scope"]);
        if let Some(scope) = scope.map_or_else(|| properties.login("scope"), |scope| Ok(Some(scope)))? {
            form.append_pair("scope", &scope.0);
        }
        let form = form.finish();
        let last = Mutex::new(None);
        Ok(Self { url, tls, credentials, form, last })
    }

    async fn token(&self) -> Result<Secret, ClientError> {
        let mut last = self.last.lock().await;
        if let Some((token, _)) = last.as_ref().filter(|(_, until)| *until > Instant::now()) {
            return Ok(token.clone());
        }
        let (token, lifetime) = self.ask().await.map_err(|failure| {
            let server = http::address(&self.url).unwrap_or_default();
            let failure =
                failure.within(|problem| format!("no token from {server}{}: {problem}", self.url.path()));
            failure.into_error(format!("check {URL}, the client's id and its secret"))
        })?;
        // The token is renewed before it expires.
        *last = Some((token.clone(), Instant::now() + lifetime.mul_f32(0.8)));
        Ok(token)
    }

    async fn ask(&self) -> Result<(Secret, Duration), Failure> {
        let request = Request::post(self.url.clone())
            .header(AUTHORIZATION, &self.credentials.0)
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json")
            .body(self.form.clone())
            .map_err(|error| error.to_string())?;
        let (status, body) = http::ask(request, self.tls.as_ref(), PATIENCE).await?;
        if !status.is_success() {
            return Err(Failure::of_status(status));
        }
        let response: serde_json::Value =
            serde_json::from_slice(&body).map_err(|_| "its response is not JSON".to_owned())?;
        let token = response.get("access_token").and_then(serde_json::Value::as_str);
        let seconds = response.get("expires_in").and_then(serde_json::Value::as_u64).unwrap_or_default();
        let token = token.ok_or_else(|| "its response has no access_token".to_owned())?;
        Ok((Secret(token.to_owned()), Duration::from_secs(seconds.min(u64::from(u32::MAX)))))
    }
}
