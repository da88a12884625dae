//! Asks the brokers of a cluster for its id and its controllers, before the host registers.

use verbatim_wire::client::{ClientConfig, ClientError, Connection};
use verbatim_wire::error::ErrorCode;
use verbatim_wire::messages::describe_quorum_request::{PartitionData, TopicData};
use verbatim_wire::messages::describe_quorum_response::Node;
use verbatim_wire::messages::{DescribeAclsRequest, DescribeQuorumRequest, MetadataRequest, TopicName};

use super::follow::text;
use super::{Endpoint, JoinError};

/// Any value, in the filter of DescribeAcls.
const ANY: i8 = 1;

/// A cluster as its brokers describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) id: String,
    /// The addresses of the controllers, the active one first.
    pub(super) controllers: Vec<String>,
    /// The ids and addresses of all running brokers and controllers.
    nodes: Vec<(i32, String)>,
    pub(super) has_authorizer: bool,
}

impl Cluster {
    /// Returns true if a node at another address has this id. A broker at the address of this host has crashed, and its
    /// session expires soon.
    pub(super) fn is_used(&self, id: i32, endpoints: &[Endpoint]) -> bool {
        let is_here =
            |address: &str| endpoints.iter().any(|own| format!("{}:{}", own.host, own.port) == address);
        self.nodes.iter().any(|(node, address)| *node == id && !is_here(address))
    }
}

/// Asks the first broker that answers. `controllers` are the configured addresses, if there are any.
pub(super) async fn discover(
    bootstrap: &[String],
    controllers: &[String],
    client: &ClientConfig,
) -> Result<Cluster, JoinError> {
    let mut last = None;
    for address in bootstrap {
        match Connection::connect(address, client.clone()).await {
            Ok(broker) => return ask(address, &broker, controllers).await,
            Err(error) => last = Some((address, error)),
        }
    }
    let (address, error) = last.ok_or(JoinError::NoBootstrap)?;
    Err(JoinError::Broker { address: address.clone(), error })
}

async fn ask(address: &str, broker: &Connection, controllers: &[String]) -> Result<Cluster, JoinError> {
    let failed = |error| JoinError::Broker { address: address.to_owned(), error };
    let has_authorizer = has_authorizer(broker).await.map_err(failed)?;
    let metadata = MetadataRequest::default().with_topics(Some(Vec::new()));
    let answer = broker.call(&metadata).await.map_err(failed)?;
    let id = answer.cluster_id.ok_or(JoinError::NotKafka { address: address.to_owned() })?.to_string();
    let brokers = answer.brokers.iter();
    let mut nodes: Vec<(i32, String)> =
        brokers.map(|node| (node.node_id.0, format!("{}:{}", node.host.as_str(), node.port))).collect();
    let controllers = match controllers {
        [] => {
            let quorum = quorum(broker).await.map_err(failed)?;
            nodes.extend_from_slice(&quorum);
            quorum.into_iter().map(|(_, address)| address).collect()
        }
        configured => configured.to_vec(),
    };
    if controllers.is_empty() {
        return Err(JoinError::ControllersUnknown);
    }
    Ok(Cluster { id, controllers, nodes, has_authorizer })
}

/// Returns true if the cluster has an authorizer, even if it does not show its rules.
async fn has_authorizer(broker: &Connection) -> Result<bool, ClientError> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_operation(ANY)
        .with_permission_type(ANY);
    let answer = broker.call(&request).await?;
    Ok(answer.error_code != ErrorCode::SecurityDisabled.number())
}

/// Returns the controllers' ids and addresses, the active one first, or nothing if the brokers do not report them (Kafka 3.8
/// and older).
async fn quorum(broker: &Connection) -> Result<Vec<(i32, String)>, ClientError> {
    let topic = TopicData::default()
        .with_topic_name(TopicName(text("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let answer = broker.call(&DescribeQuorumRequest::default().with_topics(vec![topic])).await?;
    let partition = answer.topics.first().and_then(|topic| topic.partitions.first());
    let leader = partition.map(|partition| partition.leader_id);
    let address = |node: &Node| {
        let listener = node.listeners.first()?;
        Some((node.node_id.0, format!("{}:{}", listener.host.as_str(), listener.port)))
    };
    let mut nodes = answer.nodes;
    nodes.sort_by_key(|node| Some(node.node_id) != leader);
    Ok(nodes.iter().filter_map(address).collect())
}
