//! The encryption of a listener, and the authentication of its clients.
//!
//! The settings have the names of a Kafka broker's properties. A property that begins with `listener.name.NAME.` applies to one
//! listener, and replaces the general one there.

mod access;
mod issuer_keys;
mod login;
mod names;
mod plain;
mod scram;
mod tls;
mod tokens;

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;

pub(super) use self::login::{Answered, Login, REQUEST_BYTES_MAX, refused};
use self::plain::PlainUsers;
pub use self::scram::{ScramKeys, ScramMechanism, UserKeys};
pub(super) use self::tls::Tls;
use self::tokens::Tokens;
use super::Principal;
use crate::properties::{JAAS, Properties, PropertyError};
use crate::tls::Validity;
use crate::transport::{Reader, Writer};

const SESSION: &str = "connections.max.reauth.ms";
const PAGE: &str = "verbatim.status.page";

/// The protocol of a listener, as in Kafka's `security.protocol`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Neither encryption nor authentication.
    #[default]
    Plaintext,
    /// TLS. Clients may have a certificate.
    Ssl,
    /// Authentication without encryption.
    SaslPlaintext,
    /// TLS, and authentication by SASL.
    SaslSsl,
}

impl Protocol {
    const ALL: [Self; 4] = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];

    /// Returns the name in Kafka's properties.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// Returns the number in Kafka's protocol.
    #[must_use]
    pub const fn number(self) -> i16 {
        match self {
            Self::Plaintext => 0,
            Self::Ssl => 1,
            Self::SaslPlaintext => 2,
            Self::SaslSsl => 3,
        }
    }

    /// Returns the protocol with this name. Case does not matter.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name.trim()))
    }

    /// Returns true if others cannot read the connections.
    #[must_use]
    pub fn is_encrypted(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    fn is_authenticated(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }
}

/// The properties of a Kafka broker for the encryption and authentication of its listeners, and for its authorizer.
#[derive(Clone, Debug)]
pub struct ListenerProperties(Properties);

impl ListenerProperties {
    /// Reads a file of properties, such as `server.properties`.
    ///
    /// # Errors
    /// The file cannot be read, or a property is invalid. The error contains no secrets.
    pub fn read(file: &Path) -> Result<Self, PropertyError> {
        Properties::read(file).map(Self)
    }

    /// Creates the settings from properties by name.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn new(properties: impl IntoIterator<Item = (String, String)>) -> Result<Self, PropertyError> {
        Properties::new(properties).map(Self)
    }

    /// Returns the protocol that `listener.security.protocol.map` defines for a listener.
    ///
    /// # Errors
    /// The map is invalid.
    pub fn protocol(&self, listener: &str) -> Result<Option<Protocol>, PropertyError> {
        const MAP: &str = "listener.security.protocol.map";
        let wrong = || {
            self.0.wrong(
                MAP,
                "NAME:PROTOCOL[,...], where PROTOCOL is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
            )
        };
        let mut found = None;
        for entry in
            self.0.text(&[MAP]).unwrap_or_default().split(',').filter(|entry| !entry.trim().is_empty())
        {
            let (name, protocol) = entry.split_once(':').ok_or_else(wrong)?;
            let protocol = Protocol::named(protocol).ok_or_else(wrong)?;
            if name.trim().eq_ignore_ascii_case(listener) {
                found = Some(protocol);
            }
        }
        Ok(found)
    }

    /// Creates the protection of a listener.
    ///
    /// # Errors
    /// A property is missing or invalid, or a file cannot be read.
    pub fn protection(&self, listener: &str, protocol: Protocol) -> Result<Protection, PropertyError> {
        let properties = self.0.of_listener(listener)?;
        let tls = protocol
            .is_encrypted()
            .then(|| Tls::new(&properties, &self.0, listener, protocol))
            .transpose()?;
        let sasl =
            protocol.is_authenticated().then(|| Sasl::new(&properties, &self.0, listener)).transpose()?;
        access::accept_default_principals(&properties);
        let has_local_page = match properties.text(&[PAGE]).map(str::to_ascii_lowercase).as_deref() {
            None | Some("public") => false,
            Some("local") => true,
            Some(_) => return Err(properties.wrong(PAGE, "local or public")),
        };
        Ok(Protection { tls: tls.map(Arc::new), sasl: sasl.map(Arc::new), has_local_page })
    }

    /// Returns true if these are the properties of a whole broker or controller, not only those of listeners.
    #[must_use]
    pub fn is_of_broker(&self) -> bool {
        let usual = [
            "listeners",
            "log.dirs",
            "log.dir",
            "node.id",
            "broker.id",
            "process.roles",
            "zookeeper.connect",
        ];
        usual.into_iter().any(|name| self.0.has(name))
    }

    /// Returns true if a property concerns TLS or SASL.
    #[must_use]
    pub fn has_security(&self) -> bool {
        self.0.has_security()
    }

    /// Returns the names of the security properties that no method has used so far. A server should report them at its start.
    #[must_use]
    pub fn unused(&self) -> Vec<&str> {
        self.0.unused()
    }
}

/// The encryption of a listener and the authentication of its clients. By default, there is neither.
#[derive(Clone, Default)]
pub struct Protection {
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) sasl: Option<Arc<Sasl>>,
    has_local_page: bool,
}

/// A connection after its TLS handshake, if it has one.
pub(super) struct Accepted {
    pub(super) reader: Reader,
    pub(super) writer: Writer,
    pub(super) principal: Principal,
    pub(super) server_name: Option<String>,
}

impl Accepted {
    pub(super) fn unencrypted(reader: Reader, writer: Writer) -> Self {
        Self { reader, writer, principal: Principal::anonymous(), server_name: None }
    }
}

impl Protection {
    /// Encrypts a new connection if the protocol requires it. Returns its halves, and the client's identity according to its
    /// certificate. The caller limits the time, and is responsible for SASL.
    ///
    /// # Errors
    /// The TLS handshake fails.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<(Reader, Writer, Principal)> {
        let Accepted { reader, writer, principal, .. } = self.open(stream).await?;
        Ok((reader, writer, principal))
    }

    pub(super) async fn open(&self, stream: TcpStream) -> io::Result<Accepted> {
        let Some(tls) = &self.tls else {
            let (reader, writer) = stream.into_split();
            return Ok(Accepted::unencrypted(Box::new(reader), Box::new(writer)));
        };
        let (stream, principal) = tls.accept(stream).await?;
        let server_name = stream.get_ref().1.server_name().map(str::to_owned);
        let (reader, writer) = tokio::io::split(stream);
        Ok(Accepted { reader: Box::new(reader), writer: Box::new(writer), principal, server_name })
    }

    /// Returns true if a listener for HTTP shows its status page only to this machine.
    #[doc(hidden)]
    #[must_use]
    pub fn has_local_page(&self) -> bool {
        self.has_local_page
    }

    /// Returns the validity of the certificate that the next client gets.
    #[doc(hidden)]
    #[must_use]
    pub fn validity(&self) -> Option<Validity> {
        self.tls.as_ref()?.validity()
    }

    /// Returns true if that certificate is valid for a host name.
    #[doc(hidden)]
    #[must_use]
    pub fn has_name(&self, host: &str) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.has_name(host))
    }

    /// Reads the users of PLAIN and the certificate again.
    #[doc(hidden)]
    pub fn refresh(&self) -> Result<(), PropertyError> {
        self.sasl.iter().flat_map(|sasl| &sasl.users).try_for_each(PlainUsers::refresh)?;
        self.tls.iter().try_for_each(|tls| tls.refresh())
    }

    /// Returns the reason why the last read of the keys for tokens has failed.
    #[doc(hidden)]
    #[must_use]
    pub fn issuer_failure(&self) -> Option<String> {
        self.sasl.as_ref()?.tokens.as_ref()?.keys.failure()
    }

    /// Starts the task that keeps reading these keys.
    pub(super) fn follow_issuer(&self, tasks: &mut JoinSet<()>) {
        if let Some(tokens) = self.sasl.as_ref().and_then(|sasl| sasl.tokens.as_ref()) {
            tasks.spawn(Arc::clone(&tokens.keys).keep_reading());
        }
    }

    /// Returns the names of the SASL mechanisms.
    #[doc(hidden)]
    pub fn mechanisms(&self) -> impl Iterator<Item = &'static str> {
        self.sasl.iter().flat_map(|sasl| &sasl.mechanisms).map(|mechanism| mechanism.name())
    }

    /// Returns the protocol that clients must use.
    #[must_use]
    pub fn protocol(&self) -> Protocol {
        match (&self.tls, &self.sasl) {
            (None, None) => Protocol::Plaintext,
            (Some(_), None) => Protocol::Ssl,
            (None, Some(_)) => Protocol::SaslPlaintext,
            (Some(_), Some(_)) => Protocol::SaslSsl,
        }
    }
}

impl fmt::Debug for Protection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.protocol().name())
    }
}

/// A SASL mechanism of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mechanism {
    Plain,
    Scram(ScramMechanism),
    OAuthBearer,
}

impl Mechanism {
    const ALL: [Self; 4] = [
        Self::Plain,
        Self::Scram(ScramMechanism::Sha256),
        Self::Scram(ScramMechanism::Sha512),
        Self::OAuthBearer,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::Scram(scram) => scram.name(),
            Self::OAuthBearer => "OAUTHBEARER",
        }
    }
}

/// The mechanisms of a listener with the users that its properties define.
pub(super) struct Sasl {
    mechanisms: Vec<Mechanism>,
    users: Option<PlainUsers>,
    tokens: Option<Tokens>,
    /// The time after which clients must authenticate again, for the mechanisms that have one.
    sessions_max: BTreeMap<&'static str, Duration>,
}

impl Sasl {
    fn new(properties: &Properties, all: &Properties, listener: &str) -> Result<Self, PropertyError> {
        const ENABLED: &str = "sasl.enabled.mechanisms";
        let expected = "a list of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";
        let enabled = properties.text(&[ENABLED]).ok_or_else(|| {
            PropertyError::missing(
                ENABLED,
                format!("the listener authenticates clients; expected {expected}"),
            )
        })?;
        let mut mechanisms = Vec::new();
        for asked in enabled.split(',').map(str::trim).filter(|asked| !asked.is_empty()) {
            if asked == "GSSAPI" {
                tracing::warn!(
                    "GSSAPI in {ENABLED} has no effect: clients cannot log in to a host with Kerberos"
                );
                continue;
            }
            let known = Mechanism::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(asked));
            mechanisms.push(known.ok_or_else(|| properties.wrong(ENABLED, expected))?);
        }
        if mechanisms.is_empty() {
            return Err(properties.wrong(ENABLED, expected));
        }
        let users =
            mechanisms.contains(&Mechanism::Plain).then(|| PlainUsers::new(all, listener)).transpose()?;
        let has_tokens = mechanisms.contains(&Mechanism::OAuthBearer);
        let tokens = has_tokens
            .then(|| Tokens::new(&properties.within(Mechanism::OAuthBearer.name())?))
            .transpose()?;
        let mut sessions_max = BTreeMap::new();
        for mechanism in &mechanisms {
            let own = properties.within(mechanism.name())?;
            check_handler(&own)?;
            if matches!(mechanism, Mechanism::Scram(_)) {
                // Kafka requires a login module, which says nothing about clients.
                properties.text(&[&format!("{}.{JAAS}", mechanism.name().to_lowercase())]);
            }
            sessions_max.extend(session_max(&own)?.map(|time| (mechanism.name(), time)));
        }
        limit_others(&mut sessions_max, &mechanisms);
        Ok(Self { mechanisms, users, tokens, sessions_max })
    }
}

/// Gives the shortest session to the mechanisms without a value, through which a removed user could otherwise stay connected.
/// Removes the values that stand for no limit.
fn limit_others(sessions_max: &mut BTreeMap<&'static str, Duration>, mechanisms: &[Mechanism]) {
    if let Some(shortest) = sessions_max.values().copied().filter(|time| !time.is_zero()).min() {
        for name in mechanisms.iter().map(|mechanism| mechanism.name()) {
            sessions_max.entry(name).or_insert_with(|| {
                tracing::warn!(
                    "the {SESSION} of another mechanism also limits {name}: set the general {SESSION}, to 0 for no limit"
                );
                shortest
            });
        }
    }
    sessions_max.retain(|_, time| !time.is_zero());
}

fn session_max(properties: &Properties) -> Result<Option<Duration>, PropertyError> {
    match properties.text(&[SESSION]).map(str::parse) {
        None => Ok(None),
        Some(Ok(ms)) => Ok(Some(Duration::from_millis(ms))),
        Some(Err(_)) => Err(properties.wrong(SESSION, "a number of milliseconds, or 0 for no limit")),
    }
}

/// Refuses a class that would check logins by other rules than Kafka's own.
fn check_handler(properties: &Properties) -> Result<(), PropertyError> {
    const HANDLER: &str = "sasl.server.callback.handler.class";
    match properties.text(&[HANDLER]) {
        Some(class) if !class.starts_with("org.apache.kafka.") => {
            Err(properties.wrong(HANDLER, "removed, because a host cannot run Java classes"))
        }
        _ => Ok(()),
    }
}
