//! Asks the brokers of a cluster for its id and its controllers, before the host registers.

use tokio::task::JoinSet;
use verbatim_wire::client::{ClientConfig, ClientError, Connection};
use verbatim_wire::error::ErrorCode;
use verbatim_wire::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_wire::messages::describe_quorum_request::{PartitionData, TopicData};
use verbatim_wire::messages::describe_quorum_response::Node;
use verbatim_wire::messages::{
    DescribeAclsRequest, DescribeClusterRequest, DescribeConfigsRequest, DescribeQuorumRequest,
    MetadataRequest, TopicName,
};

use super::follow::text;
use super::logins::{self, Settings};
use super::{Endpoint, JoinError};
use crate::image::BROKER;

/// Any value, in the filter of DescribeAcls.
const ANY: i8 = 1;
/// The operations on the cluster that a host performs, with their numbers.
const OPERATIONS: [(&str, u8); 4] =
    [("ClusterAction", 9), ("Create", 5), ("Alter", 7), ("DescribeConfigs", 10)];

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
            Ok(broker) => return ask(address, &broker, controllers, client).await,
            Err(error) => last = Some((address, error)),
        }
    }
    let (address, error) = last.ok_or(JoinError::NoBootstrap)?;
    Err(JoinError::Broker { address: address.clone(), error })
}

async fn ask(
    address: &str,
    broker: &Connection,
    controllers: &[String],
    client: &ClientConfig,
) -> Result<Cluster, JoinError> {
    let failed = |error| JoinError::Broker { address: address.to_owned(), error };
    let has_authorizer = has_authorizer(broker).await.map_err(failed)?;
    let metadata = MetadataRequest::default().with_topics(Some(Vec::new()));
    let answer = broker.call(&metadata).await.map_err(failed)?;
    let id = answer.cluster_id.ok_or(JoinError::NotKafka { address: address.to_owned() })?.to_string();
    let brokers = answer.brokers.iter();
    let mut nodes: Vec<(i32, String)> =
        brokers.map(|node| (node.node_id.0, format!("{}:{}", node.host.as_str(), node.port))).collect();
    let missing = missing_permissions(broker).await.map_err(failed)?;
    if !missing.is_empty() {
        return Err(JoinError::Permissions(missing.join(", ")));
    }
    logins::check(&settings(&nodes, client).await?)?;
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

/// Returns the operations on the cluster that this host needs but may not perform.
async fn missing_permissions(broker: &Connection) -> Result<Vec<&'static str>, ClientError> {
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let allowed = broker.call(&request).await?.cluster_authorized_operations;
    Ok(OPERATIONS.iter().filter(|(_, number)| allowed & 1 << number == 0).map(|(name, _)| *name).collect())
}

/// Returns the settings of the stock broker that answers first. Each broker only reports its own.
async fn settings(brokers: &[(i32, String)], client: &ClientConfig) -> Result<Settings, JoinError> {
    let mut asked = JoinSet::new();
    for (node, address) in brokers.iter().cloned() {
        let client = client.clone();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text(&node.to_string()))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        asked.spawn(async move {
            let answer = async { Connection::connect(&address, client).await?.call(&request).await }.await;
            answer.map_err(|error| JoinError::Broker { address, error })
        });
    }
    let mut last = JoinError::Unsuitable(
        "no Apache Kafka broker reports its settings; start the brokers of the cluster".to_owned(),
    );
    while let Some(Ok(answer)) = asked.join_next().await {
        let results = answer.map_err(|error| last = error).into_iter().flat_map(|answer| answer.results);
        let rows = results.flat_map(|result| result.configs);
        let settings: Settings =
            rows.filter_map(|row| Some((row.name.to_string(), row.value?.to_string()))).collect();
        if settings.contains_key("process.roles") {
            return Ok(settings);
        }
    }
    Err(last)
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
