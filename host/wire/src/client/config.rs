//! The settings of a client connection.

use std::time::Duration;

use super::security::Security;
use crate::frame::FRAME_BYTES_MAX;
use crate::shape::Limits;

/// Settings of a client connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientConfig {
    /// The client id in every request header.
    pub client_id: String,
    /// The timeout for connecting, and then for the broker's first answer.
    pub connect_max: Duration,
    /// The timeout for an answer.
    pub answer_max: Duration,
    /// Maximum size of an answer in bytes.
    pub answer_bytes_max: usize,
    /// Limits for decoding an answer.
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
