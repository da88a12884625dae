//! Checks whether the brokers of a cluster answer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use verbatim_net::client::ClientError;
use verbatim_protocol::messages::ApiVersionsRequest;

use super::link::Link;
use super::{Cluster, Partition};
use crate::BoxFuture;

/// The maximum number of brokers that are checked. A source can list any number.
const BROKERS_MAX: usize = 500;

/// The result of a request that only checks whether a broker answers.
#[derive(Debug)]
pub struct ProbeResult {
    /// The broker's node id.
    pub node: i32,
    /// Its address.
    pub address: String,
    /// The reason why there was no response, if there was none.
    pub error: Option<ClientError>,
}

/// Sends requests to brokers over separate connections, because a quota may delay those that transfer data.
#[derive(Debug)]
pub struct BrokerProber {
    cluster: Cluster,
    links: BTreeMap<(i32, String), Arc<Link>>,
}

impl BrokerProber {
    /// Creates the checks for a cluster, without connecting yet.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster, links: BTreeMap::new() }
    }

    /// Sends a request that needs no waiting to each known broker, or to the bootstrap addresses while none
    /// is known.
    pub fn take(&mut self, answer_max: Duration) -> BoxFuture<'_, Vec<ProbeResult>> {
        let mut links: Vec<(i32, Arc<Link>)> =
            self.cluster.known().nodes().map(|(node, link)| (node, Arc::clone(link))).collect();
        // Brokers that transfer data come first.
        links.sort_by_key(|(_, link)| !link.is_up());
        links.truncate(BROKERS_MAX);
        let mut brokers: Vec<(i32, String)> =
            links.iter().map(|(node, link)| (*node, link.address().to_owned())).collect();
        if brokers.is_empty() {
            brokers = (i32::MIN..).zip(self.cluster.config().bootstrap.iter().cloned()).collect();
        }
        self.links.retain(|broker, _| brokers.contains(broker));
        let mut asking = JoinSet::new();
        for (node, address) in brokers {
            let link = self.links.entry((node, address.clone()));
            let link = Arc::clone(link.or_insert_with(|| Arc::new(Link::new(address.clone()))));
            let cluster = self.cluster.clone();
            asking.spawn(async move {
                let ask = async || {
                    // Version 0 has no fields that a broker could refuse.
                    let connection = link.connection(&cluster.inner).await?;
                    connection.send(0, &ApiVersionsRequest::default()).await
                };
                let asked = async {
                    match ask().await {
                        // A single lost connection is not an outage.
                        Err(ClientError::Closed { .. }) => sleep(cluster.config().pause_min).await,
                        answered => return answered,
                    }
                    ask().await
                };
                let error = match timeout(answer_max, asked).await {
                    Ok(answered) => answered.err(),
                    Err(_) => Some(ClientError::Timeout { what: "answer", waited: answer_max }),
                };
                if cluster.config().only_bootstrap && matches!(error, Some(ClientError::Timeout { .. })) {
                    cluster.avoid(node, &address).await;
                }
                ProbeResult { node, address, error }
            });
        }
        Box::pin(asking.join_all())
    }
}

impl Cluster {
    /// Keeps later requests from waiting on the open connections to a frozen broker.
    async fn avoid(&self, node: i32, address: &str) {
        let known = self.known().node(node).ok();
        let links = known.iter().chain(&self.inner.bootstrap);
        for link in links.filter(|link| link.address() == address && link.is_up()) {
            link.close().await;
        }
    }

    /// Returns the id of a partition's leader without a request: -1 if it has none, `None` if the partition
    /// is unknown.
    pub fn known_leader(&self, partition: &Partition) -> Option<i32> {
        let known = self.known();
        let leader = known.partition(partition)?.map_or(-1, |info| info.leader);
        Some(if known.node(leader).is_ok() { leader } else { -1 })
    }
}
