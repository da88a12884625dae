//! Finds the coordinators of groups and of transactional ids.

use verbatim_client::cluster::{Cluster, ClusterError};
use verbatim_protocol::messages::FindCoordinatorRequest;
use verbatim_protocol::messages::find_coordinator_response::Coordinator;

/// The first version of FindCoordinator with several keys (Kafka 3.0).
const MANY_KEYS: i16 = 4;
/// The number of keys in a request.
pub(crate) const KEYS_MAX: usize = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyType {
    Group = 0,
    Transaction = 1,
}

pub(crate) async fn find_coordinators(
    cluster: &Cluster,
    kind: KeyType,
    keys: &[String],
) -> Result<Vec<Coordinator>, ClusterError> {
    let mut all = Vec::new();
    for keys in keys.chunks(KEYS_MAX) {
        let keys = keys.iter().map(|key| key.clone().into()).collect();
        let request = FindCoordinatorRequest::default().with_key_type(kind as i8).with_coordinator_keys(keys);
        all.extend(cluster.call_any("FindCoordinator", MANY_KEYS, &request, |_| 0).await?.coordinators);
    }
    Ok(all)
}
