//! The settings of a client connection.

use std::path::Path;
use std::time::Duration;

use verbatim_protocol::frame::FRAME_BYTES_MAX;
use verbatim_protocol::shape::Limits;

use super::security::Security;
use crate::properties::{Properties, PropertyError};

/// Settings of a client connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientConfig {
    /// The client id in every request header.
    pub client_id: String,
    /// The timeout for connecting, and then for the broker's first response.
    pub connect_max: Duration,
    /// The timeout for a response.
    pub answer_max: Duration,
    /// Maximum size of a response in bytes.
    pub answer_bytes_max: usize,
    /// Limits for decoding a response.
    pub limits: Limits,
    /// The settings for encryption and authentication.
    pub security: Security,
    /// The kind of node to connect to.
    pub peer: Peer,
}

/// The kind of node at the other end of a connection. A controller answers other requests than a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Peer {
    /// A broker.
    #[default]
    Broker,
    /// A controller of a KRaft cluster.
    Controller,
}

impl Default for ClientConfig {
    fn default() -> Self {
        Self {
            client_id: "verbatim".to_owned(),
            connect_max: Duration::from_secs(10),
            answer_max: Duration::from_secs(30),
            answer_bytes_max: FRAME_BYTES_MAX,
            limits: Limits::RESPONSE,
            security: Security::default(),
            peer: Peer::Broker,
        }
    }
}

/// The properties of a Java client or of librdkafka, for programs that need the addresses in them as well.
#[derive(Clone, Debug)]
pub struct ClientProperties(Properties);

impl ClientProperties {
    /// Reads a file of properties, as used by Kafka's tools with `--command-config`.
    ///
    /// # Errors
    /// The file cannot be read, or a property is invalid. The error contains no secrets.
    pub fn read(file: &Path) -> Result<Self, PropertyError> {
        Properties::read(file).map(Self)
    }

    /// Creates them from properties by name.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn new(properties: impl IntoIterator<Item = (String, String)>) -> Result<Self, PropertyError> {
        Properties::new(properties).map(Self)
    }

    /// Returns the value of `bootstrap.servers`, or of librdkafka's `metadata.broker.list`.
    #[must_use]
    pub fn bootstrap_servers(&self) -> Option<&str> {
        self.0.text(&["bootstrap.servers", "metadata.broker.list"]).filter(|servers| !servers.is_empty())
    }

    /// Returns the user of a gateway to whom this login belongs.
    #[doc(hidden)]
    #[must_use]
    pub fn gateway_user(&self) -> Option<&str> {
        self.0.text(&["verbatim.user"]).filter(|user| !user.is_empty())
    }

    /// Returns the settings for encryption and authentication.
    ///
    /// # Errors
    /// A property is missing or invalid, or a file cannot be read.
    pub fn security(&self) -> Result<Security, PropertyError> {
        Security::new(&self.0)
    }
}
