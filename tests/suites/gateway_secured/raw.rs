//! A connection with TLS that neither logs in nor renews its session by itself.

use super::setup::Running;
use anyhow::ensure;
use std::net::SocketAddr;
use tokio::runtime::{Builder, Runtime};
use verbatim_net::client::{ClientConfig, ClientError, Connection};
use verbatim_protocol::RequestBody;
use verbatim_protocol::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

pub(super) struct Raw {
    runtime: Runtime,
    connection: Connection,
}

impl Raw {
    pub(super) fn connect(running: &Running<'_>, address: SocketAddr) -> anyhow::Result<Self> {
        let config = ClientConfig {
            security: running.security(&running.cluster.trust("SSL"))?,
            ..ClientConfig::default()
        };
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self { connection: runtime.block_on(Connection::connect_raw(address, config))?, runtime })
    }

    /// Sends the first message of a login, which must be accepted.
    pub(super) fn begin(self, mechanism: &'static str, message: String) -> anyhow::Result<Self> {
        self.send(1, &SaslHandshakeRequest::default().with_mechanism(mechanism.into()))?;
        let response = self.send(1, &SaslAuthenticateRequest::default().with_auth_bytes(message.into()))?;
        ensure!(response.error_code == 0, "{response:?}");
        Ok(self)
    }

    /// Checks that a request of version 9 ends the connection.
    pub(super) fn is_closed_by(&self, request: &impl RequestBody) -> anyhow::Result<()> {
        let error = self.send(9, request).err();
        ensure!(matches!(error, Some(ClientError::Closed { .. })), "the connection is not closed: {error:?}");
        Ok(())
    }

    fn send<R: RequestBody>(&self, version: i16, request: &R) -> Result<R::Response, ClientError> {
        self.runtime.block_on(self.connection.send(version, request))
    }
}
