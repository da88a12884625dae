//! The addresses of a schema registry and the login at it, with the properties of Confluent's clients.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use hyper::header::{ACCEPT, HeaderValue};
use hyper::{Request, Uri};

use super::failure::Failure;
use super::http;
use super::tls::Tls;
use crate::properties::{Properties, PropertyError};

/// Java's serializers put it before the properties of the registry's client.
const SCOPE: &str = "schema.registry";
const URL: &str = "schema.registry.url";
const USER_INFO: &str = "basic.auth.user.info";
const TOKEN: &str = "bearer.auth.token";
/// The properties that choose where a login comes from, each with the only supported value and the property that it needs.
const SOURCES: [(&str, &str, &str); 2] = [
    ("basic.auth.credentials.source", "USER_INFO", USER_INFO),
    ("bearer.auth.credentials.source", "STATIC_TOKEN", TOKEN),
];
/// The properties that Confluent Cloud needs beside a token, and their headers.
const CLOUD: [(&str, &str); 2] = [
    ("bearer.auth.logical.cluster", "target-sr-cluster"),
    ("bearer.auth.identity.pool.id", "confluent-identity-pool-id"),
];
const AUTHORIZATION: &str = "authorization";
const PATIENCE: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// The address of one server of a registry. It has neither a login nor a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryUrl(String);

impl RegistryUrl {
    /// Reads addresses that are separated by commas. The error is the expectation, without the text.
    pub fn parse_all(text: &str) -> Result<Vec<Self>, &'static str> {
        if text.contains('@') {
            return Err(
                "an address without a user or password: put the login into the file of --registry-config",
            );
        }
        let all = text.trim().trim_end_matches(',').split(',').map(Self::parse).collect::<Option<_>>();
        all.ok_or("an address such as http://localhost:8081 or https://registry.example, without a query")
    }

    fn parse(text: &str) -> Option<Self> {
        let uri: Uri = Some(text.trim()).filter(|text| !text.contains(['?', '#']))?.parse().ok()?;
        let usual = match uri.scheme_str()? {
            "http" => 80,
            "https" => 443,
            _ => return None,
        };
        let scheme = uri.scheme_str()?;
        let host = uri.host().filter(|host| !host.is_empty())?.to_lowercase();
        let port = match uri.authority()?.as_str().get(host.len()..)? {
            "" => usual,
            _ => uri.port_u16()?,
        };
        let port = if port == usual { String::new() } else { format!(":{port}") };
        Some(Self(format!("{scheme}://{host}{port}{}", uri.path().trim_end_matches('/'))))
    }
}

impl fmt::Display for RegistryUrl {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// The login at a registry.
#[derive(Debug)]
pub struct RegistryLogin {
    /// The only addresses that may be called; `None` without a file.
    urls: Option<Vec<RegistryUrl>>,
    headers: Vec<(&'static str, HeaderValue)>,
    /// The error concerns only addresses with https.
    tls: Result<Tls, PropertyError>,
}

impl RegistryLogin {
    /// Returns the access to any registry without a login, which trusts the system's certificate authorities.
    pub fn none() -> Self {
        let tls = Properties::new([]).and_then(|none| Tls::of_brokers(&none));
        Self { urls: None, headers: Vec::new(), tls }
    }

    /// Reads a file of properties.
    pub fn read(file: &Path) -> Result<Self, PropertyError> {
        let all = Properties::read(file)?;
        let own = all.within(SCOPE)?;
        let why = "it names the addresses to which this login may be sent";
        let urls = own.text(&["url"]).ok_or_else(|| PropertyError::missing(URL, why))?;
        let urls = RegistryUrl::parse_all(urls).map_err(|expected| PropertyError::hidden(URL, expected))?;
        // In the file of a Kafka client, the other stores are those for the brokers.
        let stores = if all.has("security.protocol") { all.only(SCOPE)? } else { own.clone() };
        let tls = match Tls::of_brokers(&stores) {
            Err(error) if urls.iter().any(|url| url.0.starts_with("https:")) => return Err(error),
            tls => tls,
        };
        Ok(Self { urls: Some(urls), headers: headers(&own)?, tls })
    }

    /// Requests a path, whose parts must be encoded already, and returns the status, and the body unless it is too large. Follows
    /// no redirection.
    pub async fn get(&self, url: &RegistryUrl, path: &str) -> Result<(u16, Option<Bytes>), String> {
        if self.urls.as_ref().is_some_and(|urls| !urls.contains(url)) {
            return Err(format!("this address is not in {URL} of the file of --registry-config"));
        }
        let tls = match &self.tls {
            Err(error) if url.0.starts_with("https:") => return Err(error.to_string()),
            tls => tls.as_ref().ok(),
        };
        let request = Request::get(format!("{url}{path}"))
            .header(ACCEPT, "application/vnd.schemaregistry.v1+json, application/json");
        let request =
            self.headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        let request = request.body(String::new()).map_err(|error| error.to_string())?;
        match http::ask_within(request, tls, PATIENCE, RESPONSE_BYTES_MAX).await {
            Ok((status, body)) => Ok((status.as_u16(), Some(body))),
            Err(Failure { status: Some(status), .. }) => Ok((status.as_u16(), None)),
            Err(failure) => Err(failure.text),
        }
    }
}

/// Finds the mistakes that would only show as the registry's refusal.
fn check_login(properties: &Properties) -> Result<(), PropertyError> {
    for (source, supported, needed) in SOURCES {
        match properties.text(&[source]) {
            Some(other) if !other.eq_ignore_ascii_case(supported) => {
                return Err(properties.wrong(source, &format!("{supported}, with the login in {needed}")));
            }
            Some(_) if !properties.has(needed) => {
                return Err(PropertyError::missing(needed, format!("{source} needs it")));
            }
            _ => {}
        }
    }
    let is_known = |name: &str| {
        SOURCES.iter().any(|(source, _, needed)| [*source, *needed].contains(&name))
            || CLOUD.iter().any(|(known, _)| *known == name)
    };
    let is_of_login =
        |name: &str| ["basic", "bearer"].iter().any(|begin| name.to_lowercase().starts_with(begin));
    if let Some(name) = properties.names().find(|name| is_of_login(name) && !is_known(name))
        && ![USER_INFO, TOKEN].iter().any(|login| properties.has(login))
    {
        return Err(PropertyError::hidden(name, format!("replaced by {USER_INFO} or {TOKEN}")));
    }
    for name in [USER_INFO, TOKEN] {
        let is_quoted =
            |text: &str| ['"', '\''].iter().any(|&quote| text.starts_with(quote) && text.ends_with(quote));
        if properties.text(&[name]).is_some_and(is_quoted) {
            return Err(PropertyError::hidden(name, "written without quotes around it"));
        }
    }
    Ok(())
}

fn headers(properties: &Properties) -> Result<Vec<(&'static str, HeaderValue)>, PropertyError> {
    check_login(properties)?;
    let login = match (properties.text(&[USER_INFO]), properties.text(&[TOKEN])) {
        (Some(_), Some(_)) => {
            return Err(PropertyError::hidden(TOKEN, format!("left out if {USER_INFO} is set")));
        }
        (Some(user), _) if !user.contains(':') || user.contains("${file:") || user.contains("${env:") => {
            return Err(PropertyError::hidden(
                USER_INFO,
                "USER:PASSWORD, or a reference that config.providers can resolve",
            ));
        }
        (Some(user), _) => Some((USER_INFO, format!("Basic {}", BASE64_STANDARD.encode(user)))),
        (_, token) => token.map(|token| (TOKEN, format!("Bearer {token}"))),
    };
    let login = login.map(|(name, value)| (name, AUTHORIZATION, value));
    let cloud = CLOUD
        .into_iter()
        .filter_map(|(name, header)| Some((name, header, properties.text(&[name])?.to_owned())));
    let header = |(name, header, value): (&str, &'static str, String)| {
        let mut value =
            HeaderValue::try_from(value).map_err(|_| PropertyError::hidden(name, "one line of text"))?;
        value.set_sensitive(true);
        Ok((header, value))
    };
    login.into_iter().chain(cloud).map(header).collect()
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<RegistryLogin, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        RegistryLogin::read(file.path()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_spellings_of_an_address_are_equal() {
        let parsed =
            RegistryUrl::parse_all(" https://Registry.example:443/apis/ , http://[::1]:8081,").unwrap();
        assert_eq!(
            parsed,
            ["https://registry.example/apis", "http://[::1]:8081"].map(|url| RegistryUrl(url.into()))
        );
        for wrong in [
            "",
            "host:8081",
            "file:///x",
            "http://a:b@c",
            "http://a?b=c",
            "http://a#b",
            "http://a:99999",
            "http://a:secret",
            "http://",
        ] {
            assert!(RegistryUrl::parse_all(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn the_files_of_java_and_python_give_the_same_login() {
        let java = "security.protocol=SSL\nssl.truststore.location=/of/brokers\nschema.registry.url=https://r\n\
            basic.auth.credentials.source=USER_INFO\nschema.registry.basic.auth.user.info=ann:hunter2 \r\n";
        for text in [java, "\u{feff}url=https://r\nbasic.auth.user.info=ann:hunter2"] {
            let login = read(text).unwrap();
            assert_eq!(login.headers, [(AUTHORIZATION, HeaderValue::from_static("Basic YW5uOmh1bnRlcjI="))]);
            assert!(!format!("{login:?}").contains("YW5u"));
        }
    }

    #[test]
    fn a_wrong_file_is_explained_without_its_secret() {
        for (text, expected) in [
            ("basic.auth.user.info=ann:hunter2", "schema.registry.url is missing"),
            ("url=http://ann:hunter2@r", "without a user or password"),
            ("url=http://r\nbasic.auth.user.info=hunter2", "must be USER:PASSWORD"),
            ("url=http://r\nbasic.auth.credentials.source=SASL_INHERIT", "must be USER_INFO"),
            ("url=http://r\nbearer.auth.credentials.source=STATIC_TOKEN", "bearer.auth.token is missing"),
            ("url=http://r\nbasic.auth.userinfo=ann:hunter2", "must be replaced by basic.auth.user.info"),
            ("url=http://r\nbasic.auth.user.info=\"ann:hunter2\"", "without quotes"),
            ("url=https://r\nschema.registry.ssl.truststore.location=/absent", "/absent"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
