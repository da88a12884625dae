//! What a live migration cannot do with an old version of Kafka.

use anyhow::Context as _;
use verbatim_client::cluster::ClusterError;
use verbatim_protocol::ApiKey;

use crate::cluster::coordinators::MANY_KEYS;
use crate::cluster::link::ClusterLink;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortcoming {
    /// False if it only keeps transactional producers from moving.
    pub prevents_switch: bool,
    pub text: String,
}

impl ClusterLink {
    pub async fn shortcoming(&self) -> anyhow::Result<Option<Shortcoming>> {
        let (cluster, address) = (&self.cluster, self.address());
        let any =
            self.with_address(cluster.brokers().await)?.first().context("the cluster lists no brokers")?.id;
        if let Err(ClusterError::Unsupported(_)) = cluster.version_of(any, ApiKey::DescribeProducers).await {
            let text = format!(
                "{address} does not describe producers, like Kafka before 2.8, so no client can move live; upgrade it, or migrate without --live"
            );
            return Ok(Some(Shortcoming { prevents_switch: true, text }));
        }
        // DescribeTransactions came with the same release.
        let is_old = self.with_address(cluster.version_of(any, ApiKey::FindCoordinator).await)? < MANY_KEYS;
        let text = format!(
            "{address} is older than Kafka 3.0, so transactional producers must be stopped for a cut-over"
        );
        Ok(is_old.then_some(Shortcoming { prevents_switch: false, text }))
    }
}
