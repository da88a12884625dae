//! Measures the round-trip time of a cluster for estimates.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::Cluster;
use verbatim_protocol::messages::MetadataRequest;

/// The numbers of requests, and the time after which the smaller number suffices.
const REQUESTS_MIN: usize = 3;
const REQUESTS_MAX: usize = 40;
const ENOUGH: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_secs(10);

/// Returns the shortest time in which the first broker answers; zero if it does not. A broker that has just started answers most
/// requests several times more slowly than it will during the copy.
pub fn round_trip(cluster: &Cluster) -> BoxFuture<'_, Duration> {
    let measured = async {
        let connection = cluster.connect_to(cluster.brokers().await.ok()?.first()?.id).await.ok()?;
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let begun = Instant::now();
        let mut times = Vec::new();
        while times.len() < if begun.elapsed() < ENOUGH { REQUESTS_MAX } else { REQUESTS_MIN } {
            let sent = Instant::now();
            connection.call(&request).await.ok()?;
            times.push(sent.elapsed());
        }
        times.into_iter().min()
    };
    Box::pin(async { timeout(PATIENCE, measured).await.ok().flatten().unwrap_or_default() })
}
