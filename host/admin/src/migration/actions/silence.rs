//! Finds the unresponsive brokers that may have made a hold time out. Once the mirror has stopped, nothing else reports
//! them in time.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use verbatim_client::cluster::{Cluster, ClusterConfig};

use crate::migration::clusters::{Clusters, named};
use crate::migration::machine::Cause;

const RESPONSE_MAX: Duration = Duration::from_secs(2);

/// Names the unresponsive brokers as the cause of a hold that has timed out without a known obstacle.
pub(super) async fn explain(cause: Cause, Clusters { source, target }: &Clusters) -> Cause {
    let Cause::HeldTooLong(limit, None) = cause else { return cause };
    let silent = join_all([source, target].map(|client| silent(client.cluster.config()))).await.concat();
    Cause::HeldTooLong(
        limit,
        (!silent.is_empty()).then(|| format!("broker {} does not answer", named(&silent)).into()),
    )
}

async fn silent(config: &ClusterConfig) -> Vec<String> {
    let mut known = BTreeSet::from_iter(config.bootstrap.clone());
    let mut silent = Vec::new();
    let mut due = Vec::from_iter(known.clone());
    // The second round asks the brokers that the first has named.
    for _ in 0..2 {
        let responses = join_all(Vec::from_iter(due.iter().map(|address| brokers(config, address)))).await;
        for (address, response) in std::mem::take(&mut due).into_iter().zip(responses) {
            match response {
                Some(listed) => due.extend(listed.into_iter().filter(|other| known.insert(other.clone()))),
                None => silent.push(address),
            }
        }
    }
    silent
}

/// Returns the addresses that one broker lists.
async fn brokers(config: &ClusterConfig, address: &str) -> Option<Vec<String>> {
    let cluster = Cluster::new(ClusterConfig {
        bootstrap: vec![address.to_owned()],
        attempts_max: 1,
        ..config.clone()
    });
    let listed = timeout(RESPONSE_MAX, cluster.brokers()).await.ok()?.ok()?;
    Some(listed.into_iter().map(|broker| broker.address).collect())
}
