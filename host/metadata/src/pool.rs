//! Connections for requests on behalf of clients.

use std::collections::HashSet;
use std::panic::RefUnwindSafe;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use verbatim_net::client::{ClientConfig, ClientError, Connection};
use verbatim_protocol::RequestBody;

/// The maximum number of concurrent requests, and of idle connections beyond the first one to each node.
const CONNECTIONS_MAX: usize = 8;
/// The maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 32 << 20;

/// Connections that carry one request at a time. A node closes a connection after an invalid request, which must affect neither
/// other clients nor the host's own requests.
#[derive(Debug)]
pub struct Pool {
    client: ClientConfig,
    turns: Semaphore,
    idle: Mutex<Vec<(String, Connection)>>,
}

impl Pool {
    /// Creates an empty pool.
    #[must_use]
    pub fn new(client: ClientConfig) -> Self {
        let client = ClientConfig { answer_bytes_max: RESPONSE_BYTES_MAX, ..client };
        Self { client, turns: Semaphore::new(CONNECTIONS_MAX), idle: Mutex::default() }
    }

    /// Sends a request in this version, or in the node's highest one if that is lower.
    ///
    /// # Errors
    /// The node cannot be reached, or does not answer.
    pub async fn send<R: RequestBody>(
        &self,
        address: &str,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let _turn = self.turns.acquire().await;
        let idle = self
            .idle
            .lock()
            .extract_if(.., |(to, connection)| to == address && !connection.is_closed())
            .next();
        let connection = match idle {
            Some((_, connection)) => connection,
            None => Connection::connect(address, self.client.clone()).await?,
        };
        let response = connection.send(connection.version_of(R::KEY)?.min(version), request).await?;
        let mut idle = self.idle.lock();
        idle.insert(0, (address.to_owned(), connection));
        idle.retain(|(_, connection)| !connection.is_closed());
        trim(&mut idle);
        Ok(response)
    }
}

/// Removes surplus connections from the end. One to each node remains, because callers take the nodes in turn.
fn trim<T>(idle: &mut Vec<(String, T)>) {
    let mut nodes = HashSet::new();
    let mut further = 0..CONNECTIONS_MAX;
    idle.retain(|(address, _)| nodes.insert(address.clone()) || further.next().is_some());
}

// Earlier releases have these marker traits, which the compiler does not derive through the locks of parking_lot.
impl RefUnwindSafe for Pool {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_connection_to_each_node_remains() {
        let mut idle: Vec<_> =
            (0..90).map(|number| (format!("kafka-{}:9092", number % 30), number)).collect();
        trim(&mut idle);
        assert!(idle.iter().map(|(_, number)| *number).eq(0..30 + CONNECTIONS_MAX));
    }
}
