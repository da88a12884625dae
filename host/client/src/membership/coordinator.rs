//! Finds a group's coordinator, and sends requests to it.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::RequestBody;
use verbatim_protocol::messages::GroupId;
use verbatim_protocol::protocol::StrBytes;

use crate::cluster::{Cluster, ClusterConfig, ClusterError, Fault};

/// The interval at which the brokers are asked in turn. A coordinator that is stopped or cut off does not tell that it
/// was replaced.
const LOOKUP_EVERY: Duration = Duration::from_secs(1);
/// The time after which a lookup tries another broker.
const LOOKUP_RESPONSE_MAX: Duration = Duration::from_secs(3);
const LOOKUP_ATTEMPTS: u32 = 5;

#[derive(Debug)]
pub(super) struct Coordinator {
    cluster: Cluster,
    pub(super) group: GroupId,
    /// The coordinator's id, or the reason why it has never been found.
    node: watch::Sender<Option<Result<i32, ClusterError>>>,
}

/// A connection to the coordinator with this id. A broker answers the requests of a connection in order, so heartbeats
/// need another one than the requests that wait for a rebalance.
#[derive(Debug, Default)]
pub(super) struct CoordinatorConnection(Option<(i32, Connection)>);

impl Coordinator {
    pub(super) fn new(mut config: ClusterConfig, group: &str) -> Self {
        config.attempts_max = LOOKUP_ATTEMPTS;
        config.client.answer_max = config.client.answer_max.min(LOOKUP_RESPONSE_MAX);
        let group = GroupId(StrBytes::from_string(group.to_owned()));
        Self { cluster: Cluster::new(config), group, node: watch::Sender::new(None) }
    }

    /// Keeps the coordinator's id up to date. Never returns.
    pub(super) async fn track(&self) {
        loop {
            // A broker may have another address after a restart.
            let found = match self.cluster.brokers().await {
                Ok(_) => self.cluster.coordinator(&self.group).await,
                Err(error) => Err(error),
            };
            self.node.send_if_modified(|known| {
                let is_news = match (&*known, &found) {
                    (Some(Ok(known)), Ok(found)) => known != found,
                    (Some(Ok(_)), Err(_)) => false,
                    _ => true,
                };
                if is_news {
                    *known = Some(found);
                }
                is_news
            });
            sleep(LOOKUP_EVERY).await;
        }
    }

    /// Sends the request that `build` creates for a connection. Gives up if no response arrives within `patience`, or if
    /// another broker becomes the coordinator. Cancel safe: the connection is then closed.
    pub(super) async fn call<R: RequestBody>(
        &self,
        line: &mut CoordinatorConnection,
        patience: Duration,
        build: impl FnOnce(&Connection) -> R,
    ) -> Result<R::Response, Fault> {
        let mut known = self.node.subscribe();
        let lookup = timeout(self.cluster.config().client.connect_max, known.wait_for(Option::is_some));
        let found = lookup.await.ok().and_then(|found| found.ok()?.clone());
        let node = found
            .ok_or_else(|| Fault::Passing("no broker has named the coordinator".to_owned()))?
            .map_err(fault)?;
        let exchange = async {
            let connection = match line.0.take() {
                Some((to, connection)) if to == node && !connection.is_closed() => connection,
                _ => self.dial(node).await?,
            };
            connection.until_unthrottled().await;
            let response = timeout(patience, connection.call(&build(&connection))).await;
            let response =
                response.map_err(|_| ClientError::Timeout { what: "answer", waited: patience })??;
            line.0 = Some((node, connection));
            Ok(response)
        };
        tokio::select! {
            response = exchange => response,
            _ = known.changed() => Err(Fault::Passing("another broker is the coordinator now".to_owned())),
        }
    }

    async fn dial(&self, node: i32) -> Result<Connection, Fault> {
        let mut config = self.cluster.config().client.clone();
        // Each request has its own limit.
        config.answer_max = Duration::from_secs(3_600);
        self.cluster.dial(node, config).await
    }
}

fn fault(error: ClusterError) -> Fault {
    match error {
        ClusterError::Unavailable { last, .. } => Fault::Passing(last),
        error => Fault::Final(error),
    }
}
