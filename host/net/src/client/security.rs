//! Encryption and authentication of connections to a cluster.

use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::channel::Channel;
use super::error::ClientError;
use super::http;
use super::sasl::Sasl;
use super::tls::Tls;
use super::{Boxed, transport};
use crate::properties::{Properties, PropertyError, Secret};
use crate::tls::Validity;
use crate::transport::{Reader, Writer};

/// The security settings for connections to a cluster. By default, connections are neither encrypted nor
/// authenticated.
///
/// The settings are created from the properties of Kafka's Java clients or the corresponding ones of
/// librdkafka. Certificates, keys and tokens are reloaded when their files change. The file of the properties is read
/// again when a broker refuses the login.
#[derive(Clone, Default)]
pub struct Security {
    pub(super) tls: Option<Arc<Tls>>,
    pub(super) sasl: Option<Arc<Sasl>>,
    pub(super) accepted: Option<Arc<Accepted>>,
}

/// The properties that a cluster has accepted last, or else the first ones, with their settings.
pub(super) struct Accepted(Mutex<Arc<(Properties, Security)>>);

impl Accepted {
    pub(super) fn lock(&self) -> MutexGuard<'_, Arc<(Properties, Security)>> {
        self.0.lock()
    }
}

/// Settings with encryption or authentication equal only their clones, because their files can change.
impl PartialEq for Security {
    fn eq(&self, other: &Self) -> bool {
        self.tls.as_ref().map(Arc::as_ptr) == other.tls.as_ref().map(Arc::as_ptr)
            && self.sasl.as_ref().map(Arc::as_ptr) == other.sasl.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for Security {}

impl Security {
    /// Reads a file of properties, as used by Kafka's tools with `--command-config`.
    ///
    /// # Errors
    /// The file cannot be read, or a property is invalid. The error contains no secrets.
    pub fn read(file: &Path) -> Result<Self, PropertyError> {
        Self::new(&Properties::read(file)?)
    }

    /// Creates the settings from properties by name.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn from_properties(
        properties: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, PropertyError> {
        Self::new(&Properties::new(properties)?)
    }

    pub(super) fn new(properties: &Properties) -> Result<Self, PropertyError> {
        let fixed = Self::fixed(properties)?;
        Ok(Self {
            accepted: Some(Arc::new(Accepted(Mutex::new(Arc::new((properties.clone(), fixed.clone())))))),
            ..fixed
        })
    }

    /// Creates settings that do not follow the file of their properties.
    pub(super) fn fixed(properties: &Properties) -> Result<Self, PropertyError> {
        let protocol = properties.text(&["security.protocol"]).map(str::to_ascii_uppercase);
        let protocol = protocol.unwrap_or_else(|| {
            tracing::warn!(
                "client properties without security.protocol: nothing is encrypted or authenticated"
            );
            "PLAINTEXT".to_owned()
        });
        let (is_encrypted, is_authenticated) = match protocol.as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                let expected = "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL";
                return Err(properties.wrong("security.protocol", expected));
            }
        };
        let tls = is_encrypted.then(|| Tls::of_brokers(properties)).transpose()?;
        let sasl = is_authenticated.then(|| Sasl::new(properties)).transpose()?;
        properties.warn_of_unused();
        Ok(Self { tls: tls.map(Arc::new), sasl: sasl.map(Arc::new), accepted: None })
    }

    /// Returns settings with TLS that accept any server, for health checks that send no secret. They keep only the client
    /// certificate.
    ///
    /// # Errors
    /// The client certificate cannot be read.
    pub fn unverified(&self) -> Result<Self, PropertyError> {
        Ok(Self { tls: Some(Arc::new(Tls::unverified(self.tls.as_deref())?)), ..Self::default() })
    }

    /// Connects to HOST:PORT for another protocol than Kafka's: with TLS if it is configured, but without SASL.
    ///
    /// # Errors
    /// The connection or the TLS handshake fails.
    pub async fn open(&self, address: &str) -> Result<(Reader, Writer), ClientError> {
        transport::open(address, self.tls.as_deref()).await
    }

    /// Requests a page, with TLS if it is configured. Returns its status and its body, or `None` if the server does not speak HTTP.
    #[doc(hidden)]
    pub async fn get(
        &self,
        address: SocketAddr,
        path: &str,
        patience: Duration,
    ) -> Result<Option<(u16, Bytes)>, ClientError> {
        let asked = async {
            let (reader, writer) = self.open(&address.to_string()).await?;
            Ok(http::get(tokio::io::join(reader, writer), &address.to_string(), path).await)
        };
        timeout(patience, asked)
            .await
            .unwrap_or(Err(ClientError::Timeout { what: "response", waited: patience }))
    }

    /// Authenticates a connection of [`Self::open`], initially or again. Returns the lifetime of the session if it is limited.
    #[doc(hidden)]
    pub fn log_in<'a>(&'a self, channel: &'a mut dyn Channel) -> Boxed<'a, Option<Duration>> {
        Box::pin(async move {
            match &self.sasl {
                Some(sasl) => sasl.authenticate(channel).await,
                None => Ok(None),
            }
        })
    }

    /// Returns true if these settings have neither a login nor a client certificate.
    #[doc(hidden)]
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        self.sasl.is_none() && !self.has_certificate()
    }

    fn has_certificate(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.has_identity())
    }

    /// Replaces the login by the message of another client. Returns `None` without SASL, or with a client certificate, which
    /// might grant something too.
    pub(crate) fn presenting(&self, mechanism: &'static str, message: Secret) -> Option<Self> {
        let current =
            Some(self.current()).filter(|current| current.sasl.is_some() && !current.has_certificate())?;
        Some(Self { sasl: Some(Arc::new(Sasl::presenting(mechanism, message))), ..current })
    }

    fn current(&self) -> Self {
        self.accepted.as_ref().map_or_else(|| self.clone(), |accepted| accepted.lock().1.clone())
    }

    /// Returns the validity of the client certificate.
    #[doc(hidden)]
    #[must_use]
    pub fn validity(&self) -> Option<Validity> {
        self.current().tls?.validity()
    }

    /// Returns the user of a login with a password.
    #[doc(hidden)]
    #[must_use]
    pub fn user(&self) -> Option<String> {
        self.current().sasl?.user()
    }

    pub(crate) fn password(&self) -> Option<Secret> {
        self.sasl.as_ref()?.password()
    }

    /// Returns the value of `security.protocol`.
    #[must_use]
    pub fn protocol(&self) -> &'static str {
        match (&self.tls, &self.sasl) {
            (None, None) => "PLAINTEXT",
            (Some(_), None) => "SSL",
            (None, Some(_)) => "SASL_PLAINTEXT",
            (Some(_), Some(_)) => "SASL_SSL",
        }
    }
}

impl fmt::Debug for Security {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.protocol())
    }
}
