//! Asks brokers for their versions. Clients need them before their login, and thus before they have a connection to a broker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};

/// The time for which a result serves all clients. It is short, because a response also has the cluster's features.
const FRESH: Duration = Duration::from_millis(100);

type Last = tokio::sync::Mutex<Option<(Instant, Result<ApiVersionsResponse, ClusterError>)>>;

#[derive(Default)]
pub(crate) struct Versions {
    brokers: Mutex<BTreeMap<i32, Arc<Last>>>,
    /// The last response of each broker, and that of any broker. They differ during a rolling upgrade.
    known: Mutex<BTreeMap<Option<i32>, Arc<ApiVersionsResponse>>>,
}

impl Versions {
    pub(crate) async fn ask_any(&self, cluster: &Cluster) -> Result<(), ClusterError> {
        let response = cluster.call_any("ApiVersions", 0, &request(), |response| response.error_code).await?;
        self.known.lock().insert(None, Arc::new(response));
        Ok(())
    }

    /// Returns the versions of some broker, without waiting for it.
    pub(crate) fn last(&self) -> Option<Arc<ApiVersionsResponse>> {
        self.known.lock().values().next().cloned()
    }

    /// Returns true if brokers have answered, and none has this version.
    pub(crate) fn lack(&self, key: i16, version: i16) -> bool {
        let known = self.known.lock();
        let mut all = known.values().flat_map(|response| &response.api_keys);
        !known.is_empty()
            && !all.any(|api| api.api_key == key && (api.min_version..=api.max_version).contains(&version))
    }

    /// Returns the highest version of an API that all brokers have.
    pub(crate) fn highest(&self, key: i16) -> Option<i16> {
        let known = self.known.lock();
        let all = known.values().flat_map(|response| &response.api_keys);
        all.filter(|api| api.api_key == key).map(|api| api.max_version).min()
    }

    pub(crate) async fn of(
        &self,
        cluster: &Cluster,
        broker: i32,
    ) -> Result<ApiVersionsResponse, ClusterError> {
        let last = Arc::clone(self.brokers.lock().entry(broker).or_default());
        let mut last = last.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(at, _)| at.elapsed() < FRESH) {
            return result.clone();
        }
        let asked =
            cluster.call_broker(broker, "ApiVersions", 0, &request(), |response| response.error_code).await;
        if let Ok(response) = &asked {
            self.known.lock().insert(Some(broker), Arc::new(response.clone()));
        }
        let result = match (asked, last.take()) {
            // Keep the last result if only the gateway's own user is denied: the logins of clients may still work.
            (Err(error), Some((_, earlier))) if error.is_denied() => earlier,
            (result, _) => result,
        };
        last.insert((Instant::now(), result)).1.clone()
    }
}

fn request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name("verbatim".into())
        .with_client_software_version(env!("CARGO_PKG_VERSION").into())
}
