//! Opens a connection, and asks the broker for its versions.

use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::StrBytes;
use tokio_rustls::rustls::AlertDescription;
use verbatim_protocol::api::ApiKey;
use verbatim_protocol::error::ErrorCode;

use super::first_exchange::of_first_exchange;
use super::{BrokerVersions, ClientConfig, ClientError, Connection, within};

const NEWEST: i16 = ApiKey::ApiVersions.api().max;
/// Azure Event Hubs resets the connection at any later version, instead of naming its own.
const CAUTIOUS: i16 = 3;

/// The error of a first request, with the TLS alert that has ended its connection.
type Failed = (ClientError, Option<AlertDescription>);

impl Connection {
    /// Returns a connection that knows the broker's versions.
    pub(super) async fn greeted(address: &str, config: &ClientConfig) -> Result<Self, ClientError> {
        let open = || Self::open(address.to_owned(), config.clone());
        let greeted = match open().await {
            Ok(connection) => match connection.greet(NEWEST).await {
                Err(failed @ (ClientError::Closed { .. }, None)) => match open().await {
                    Ok(second) => second.greet(CAUTIOUS).await,
                    Err(_) => Err(failed),
                },
                greeted => greeted,
            },
            Err(error @ ClientError::Closed { .. }) => Err((error, None)),
            Err(error) => return Err(error),
        };
        match greeted {
            Ok(connection) => Ok(connection),
            Err((error, alert)) => Err(of_first_exchange(address, &config.security, alert, error).await),
        }
    }

    async fn greet(mut self, version: i16) -> Result<Self, Failed> {
        let negotiated = within("answer", self.config.connect_max, self.negotiate(version)).await.flatten();
        let alert = self.waiting.lock().alert;
        self.versions = negotiated.map_err(|error| (error, alert))?;
        Ok(self)
    }

    async fn negotiate(&self, highest: i16) -> Result<BrokerVersions, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("verbatim"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let mut response = self.send(highest, &request).await?;
        if response.error_code == ErrorCode::UnsupportedVersion.number() {
            let version =
                BrokerVersions::from(&response).highest(ApiKey::ApiVersions, 0, highest).unwrap_or(0);
            response = self.send(version, &request).await?;
        }
        match response.error_code {
            0 => Ok(BrokerVersions::from(&response)),
            code => Err(ClientError::Refused { code }),
        }
    }
}
