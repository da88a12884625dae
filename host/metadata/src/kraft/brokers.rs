//! Reaches other brokers directly, for what the controller does not know or cannot tell at the moment.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use verbatim_net::client::{ClientConfig, ClientError};
use verbatim_net::server::Protocol;
use verbatim_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

use super::text;
use crate::Pool;
use crate::image::Broker;

/// The time within which a broker must answer to count as running.
const RESPONSE_MAX: Duration = Duration::from_secs(1);

/// Connections to other brokers.
#[derive(Debug)]
pub(super) struct Brokers {
    pub(super) client: ClientConfig,
    pool: Pool,
}

impl Brokers {
    pub(super) fn new(client: ClientConfig) -> Self {
        Self { pool: Pool::new(client.clone()), client }
    }

    /// Returns the addresses of a broker's listeners that have the protocol of this host's connections.
    pub(super) fn addresses(&self, broker: &Broker) -> Vec<String> {
        let protocol = Protocol::named(self.client.security.protocol()).map(Protocol::number);
        let usable = broker.listeners.iter().filter(|listener| Some(listener.protocol) == protocol);
        usable.map(|listener| format!("{}:{}", listener.host, listener.port)).collect()
    }

    /// Asks a broker for its versions and features.
    pub(super) async fn versions(&self, address: &str) -> Result<ApiVersionsResponse, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("verbatim"))
            .with_client_software_version(text(env!("CARGO_PKG_VERSION")));
        self.pool.send(address, i16::MAX, &request).await
    }

    /// Returns true if a broker answers at one of these addresses. The controller notices a failure only after the session timeout.
    pub(super) async fn is_running(self: &Arc<Self>, addresses: Vec<String>) -> bool {
        let mut asked = JoinSet::new();
        for address in addresses {
            let brokers = Arc::clone(self);
            asked.spawn(async move { tokio::time::timeout(RESPONSE_MAX, brokers.versions(&address)).await });
        }
        while let Some(response) = asked.join_next().await {
            if matches!(response, Ok(Ok(Ok(_) | Err(ClientError::Denied { .. })))) {
                return true;
            }
        }
        false
    }
}
