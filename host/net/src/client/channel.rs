//! The requests of a login, for connections that a program drives itself.

use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::{Boxed, Connection};

/// A connection on which no other request is sent meanwhile.
pub trait Channel: Send {
    /// Returns the broker's HOST:PORT.
    fn address(&self) -> &str;

    /// Returns true if it uses TLS.
    fn is_encrypted(&self) -> bool;

    /// Sends SaslHandshake.
    fn handshake(&mut self, request: SaslHandshakeRequest) -> Boxed<'_, SaslHandshakeResponse>;

    /// Sends SaslAuthenticate.
    fn authenticate(&mut self, request: SaslAuthenticateRequest) -> Boxed<'_, SaslAuthenticateResponse>;
}

impl Channel for &Connection {
    fn address(&self) -> &str {
        &self.address
    }

    fn is_encrypted(&self) -> bool {
        self.config.security.tls.is_some()
    }

    fn handshake(&mut self, request: SaslHandshakeRequest) -> Boxed<'_, SaslHandshakeResponse> {
        Box::pin(async move { self.exchange(&request).await })
    }

    fn authenticate(&mut self, request: SaslAuthenticateRequest) -> Boxed<'_, SaslAuthenticateResponse> {
        Box::pin(async move { self.exchange(&request).await })
    }
}
