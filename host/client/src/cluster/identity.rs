//! Checks that each broker belongs to the cluster that named it. An advertised address such as `localhost:9092` can lead
//! to a broker of any other cluster.

use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::timeout;
use verbatim_net::client::{ClientConfig, ClientError, Connection};
use verbatim_protocol::messages::MetadataRequest;

use super::{Cluster, ClusterError, Topics};
use crate::BoxFuture;

/// The first version of Metadata with the cluster id.
const CLUSTER_ID_FROM: i16 = 2;
/// The time for which [`Cluster::check_brokers`] waits for a broker, and the maximum number of brokers.
const CHECK_MAX: Duration = Duration::from_secs(2);
const CHECKED_MAX: usize = 100;

/// The id of a cluster, as the first address that answered reported it.
#[derive(Debug, Default)]
pub(super) struct Identity(Mutex<Option<Origin>>);

#[derive(Debug, Clone)]
struct Origin {
    id: String,
    address: String,
}

impl Identity {
    /// Connects to a broker of this cluster.
    pub(super) async fn connect(
        &self,
        address: &str,
        config: ClientConfig,
    ) -> Result<Connection, ClientError> {
        let connection = Connection::connect(address, config.clone()).await?;
        match self.refusal(address, cluster_id(&connection).await?, config).await {
            Some(refusal) => Err(refusal),
            None => Ok(connection),
        }
    }

    /// Returns an error if a broker with this cluster id is a stranger.
    async fn refusal(&self, address: &str, id: Option<String>, config: ClientConfig) -> Option<ClientError> {
        let id = id?;
        let origin = self
            .0
            .lock()
            .get_or_insert_with(|| Origin { id: id.clone(), address: address.to_owned() })
            .clone();
        if origin.id == id {
            return None;
        }
        // If the first address also reports the new id, the whole cluster was replaced.
        let now = async {
            cluster_id(&Connection::connect(origin.address.as_str(), config).await.ok()?).await.ok()?
        };
        if origin.address == address || now.await.as_ref() == Some(&id) {
            *self.0.lock() = Some(Origin { id, address: origin.address.clone() });
            return None;
        }
        Some(stranger((address, &id), (&origin.address, &origin.id)))
    }
}

/// Checks that a broker belongs to the cluster with the id `expected`, which was reached at the address `origin`.
///
/// # Errors
/// The broker does not answer, or belongs to another cluster ([`ClientError::Denied`]).
pub async fn check_member(
    (broker, address): (&Connection, &str),
    (origin, expected): (&str, Option<&str>),
) -> Result<(), ClientError> {
    match (cluster_id(broker).await?, expected) {
        (Some(id), Some(expected)) if id != expected => Err(stranger((address, &id), (origin, expected))),
        _ => Ok(()),
    }
}

fn stranger((address, id): (&str, &str), (origin, expected): (&str, &str)) -> ClientError {
    let short = |id: &str| id.chars().take(100).collect::<String>();
    ClientError::Denied {
        problem: format!(
            "the broker at {address} belongs to another cluster than {origin}: its cluster id is {}, expected {}",
            short(id),
            short(expected)
        ),
        remedy: format!(
            "make {address} lead to the broker of {origin} that advertises it, or change that broker's advertised.listeners"
        ),
    }
}

/// Returns the cluster id that a broker reports, if it has one.
async fn cluster_id(broker: &Connection) -> Result<Option<String>, ClientError> {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let Ok(version) = super::call::version_of::<MetadataRequest>(broker, CLUSTER_ID_FROM) else {
        return Ok(None);
    };
    let id = broker.send(version, &request).await?.cluster_id;
    Ok(id.filter(|id| !id.is_empty()).map(|id| id.to_string()))
}

impl Cluster {
    /// Requests Metadata and returns the id of the cluster, if it reports one. The id changes if the cluster at the
    /// bootstrap address is replaced.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub async fn id(&self) -> Result<Option<String>, ClusterError> {
        self.topics(Topics::Named(&[])).await?;
        Ok(self.inner.identity.0.lock().as_ref().map(|origin| origin.id.clone()))
    }

    /// Checks now that the advertised addresses lead to this cluster, as each new connection does. Ignores brokers that
    /// do not answer.
    ///
    /// # Errors
    /// As [`Cluster::topics`], or a broker belongs to another cluster ([`ClusterError::Denied`]).
    pub fn check_brokers(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            let config = &self.inner.config.client;
            let check = |address: String| async move {
                let asked =
                    async { cluster_id(&Connection::connect(address.as_str(), config.clone()).await?).await };
                let id = timeout(CHECK_MAX, asked).await.ok()?.ok()?;
                self.inner.identity.refusal(&address, id, config.clone()).await
            };
            let brokers = self.brokers().await?.into_iter().take(CHECKED_MAX);
            let checks: Vec<_> = brokers.map(|broker| check(broker.address)).collect();
            let refusal = join_all(checks).await.into_iter().flatten().next();
            refusal.map_or(Ok(()), |refusal| Err(ClusterError::Denied(refusal)))
        })
    }
}
