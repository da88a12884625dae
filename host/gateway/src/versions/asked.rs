//! Asks brokers for their versions. Clients need them before their login, and thus before they have a connection to a broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

/// The time for which a result serves all clients. It is short, because a response also has the cluster's features.
const FRESH: Duration = Duration::from_millis(100);

type Last = tokio::sync::Mutex<Option<(Instant, Result<ApiVersionsResponse, ClusterError>)>>;

#[derive(Default)]
pub(crate) struct Asked(Mutex<BTreeMap<i32, Arc<Last>>>);

impl Asked {
    pub(crate) async fn of(
        &self,
        cluster: &Cluster,
        broker: i32,
    ) -> Result<ApiVersionsResponse, ClusterError> {
        let last =
            Arc::clone(self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(broker).or_default());
        let mut last = last.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return result.clone();
        }
        let request = ApiVersionsRequest::default()
            .with_client_software_name("verbatim".into())
            .with_client_software_version(env!("CARGO_PKG_VERSION").into());
        let asked =
            cluster.call_broker(broker, "ApiVersions", 0, &request, |response| response.error_code).await;
        let result = match (asked, last.take()) {
            // The logins of clients may still work.
            (Err(error), Some((_, earlier))) if error.is_denied() => earlier,
            (result, _) => result,
        };
        last.insert((Instant::now(), result)).1.clone()
    }
}
