//! The configs that a member of a cluster reports for itself in DescribeConfigs.
//!
//! Tools read the defaults of a cluster, such as `default.replication.factor`, from any broker. A member therefore reports the values
//! of a stock broker, except for configs that describe a single node.

use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::protocol::StrBytes;

use super::configs::FROM_DEFAULT;
use crate::cluster::Cluster;

/// Source of a value: a change for one broker while it runs.
const FROM_ONE_BROKER: i8 = 2;

/// The configs that describe a single node. Joining hosts recognize a stock broker by `process.roles`.
const OF_NODE: [&str; 13] = [
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "cordoned.log.dirs",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "process.roles",
    "sasl.jaas.config",
    "socket.request.max.bytes",
];
/// The prefixes of further ones.
const OF_NODE_PREFIXES: [&str; 4] = ["listener.name.", "max.connections", "ssl.", "verbatim."];

/// The part of a request that concerns this host.
pub(super) struct Asked {
    /// `None` stands for all configs.
    pub(super) keys: Option<Vec<StrBytes>>,
    pub(super) synonyms: bool,
    pub(super) docs: bool,
}

fn is_of_node(name: &str) -> bool {
    OF_NODE.contains(&name) || OF_NODE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Replaces the defaults of a standalone host by those of the cluster. If no stock broker answers, the result is a retriable error.
pub(super) async fn adopt(cluster: &Cluster, asked: Asked, result: &mut DescribeConfigsResult) {
    result.configs.retain(|row| is_of_node(&row.name));
    if asked.keys.as_ref().is_some_and(|keys| keys.iter().all(|key| is_of_node(key))) {
        return;
    }
    match cluster.peers.described(asked.keys, asked.docs).await {
        Ok(rows) => {
            let shared = rows.into_iter().filter(|row| !is_of_node(&row.name));
            result.configs.extend(shared.map(|row| inherited(row, asked.synonyms)));
        }
        Err(error) => {
            (result.error_code, result.error_message) = error.fields();
            result.configs.clear();
        }
    }
}

/// Returns a config without the changes for the broker that has reported it. It cannot be changed for this host.
fn inherited(mut row: DescribeConfigsResourceResult, with_synonyms: bool) -> DescribeConfigsResourceResult {
    row.synonyms.retain(|synonym| synonym.source != FROM_ONE_BROKER);
    if row.config_source == FROM_ONE_BROKER {
        // A synonym with another name may have another unit.
        let next = row.synonyms.iter().find(|synonym| synonym.name == row.name);
        (row.value, row.config_source) =
            next.map_or((None, FROM_DEFAULT), |next| (next.value.clone(), next.source));
    }
    if !with_synonyms {
        row.synonyms.clear();
    }
    row.with_read_only(true)
}
