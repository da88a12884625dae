//! Asks the brokers of a cluster for its id and its controllers, before the host registers.

use tokio::task::JoinSet;
use verbatim_net::client::{ClientConfig, ClientError, Connection};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use verbatim_protocol::messages::describe_quorum_response::Node;
use verbatim_protocol::messages::{
    DescribeAclsRequest, DescribeClusterRequest, DescribeConfigsRequest, DescribeQuorumRequest,
    MetadataRequest, MetadataResponse, TopicName,
};

use super::errors::Setback;
use super::logins::{self, Settings};
use super::{Endpoint, JoinError, is_passing, quorum, text};
use crate::image::BROKER;

/// Any value, in the filter of DescribeAcls.
const ANY: i8 = 1;
/// The first version of DescribeQuorum with the addresses of the controllers.
const WITH_NODES: i16 = 2;
/// The operations on the cluster that a host performs, with their numbers.
const OPERATIONS: [(&str, u8); 4] =
    [("ClusterAction", 9), ("Create", 5), ("Alter", 7), ("DescribeConfigs", 10)];

/// A cluster as its brokers describe it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) id: String,
    /// The addresses of the controllers, the active one first. Empty if they are configured.
    pub(super) controllers: Vec<String>,
    /// The ids of these controllers.
    pub(super) voters: Vec<i32>,
    /// The name of the listener through which brokers connect to controllers.
    pub(super) controller_listener: String,
    /// The ids and addresses of all brokers that are not fenced.
    brokers: Vec<(i32, String)>,
    pub(super) has_authorizer: bool,
}

impl Cluster {
    /// Returns the address of the broker with this id, unless it is one of this host. A broker at the address of this host has
    /// crashed, and its session expires soon.
    pub(super) fn other_address(&self, id: i32, endpoints: &[Endpoint]) -> Option<String> {
        let is_here =
            |address: &str| endpoints.iter().any(|own| format!("{}:{}", own.host, own.port) == address);
        let other = self.brokers.iter().find(|(node, address)| *node == id && !is_here(address));
        other.map(|(_, address)| address.clone())
    }
}

/// Asks the first broker that answers. It must also name the controllers if `needs_controllers` is true.
pub(super) async fn discover(
    bootstrap: &[String],
    needs_controllers: bool,
    client: &ClientConfig,
) -> Result<Cluster, Setback> {
    let mut worst: Option<Setback> = None;
    for address in bootstrap {
        let setback = match Connection::connect(address, client.clone()).await {
            Ok(broker) => match ask(address, &broker, needs_controllers, client).await {
                Err(setback) if setback.can_pass => setback,
                decided => return decided,
            },
            Err(error) => unanswered(address, error),
        };
        // A broker that is stopped must not hide that another one refuses the login.
        worst = worst.filter(|worst| !worst.can_pass).or(Some(setback));
    }
    Err(worst.unwrap_or_else(|| JoinError::NoBootstrap.into()))
}

fn unanswered(address: &str, error: ClientError) -> Setback {
    Setback::new(is_passing(&error), JoinError::Broker { address: address.to_owned(), error })
}

async fn ask(
    address: &str,
    broker: &Connection,
    needs_controllers: bool,
    client: &ClientConfig,
) -> Result<Cluster, Setback> {
    let failed = |error| unanswered(address, error);
    let has_authorizer = has_authorizer(broker).await.map_err(failed)?;
    let response = metadata(broker).await.map_err(failed)?;
    let id = response.cluster_id.ok_or(JoinError::NotKafka { address: address.to_owned() })?.to_string();
    let brokers = response.brokers.iter();
    let brokers: Vec<(i32, String)> =
        brokers.map(|node| (node.node_id.0, format!("{}:{}", node.host.as_str(), node.port))).collect();
    let missing = missing_permissions(broker).await.map_err(failed)?;
    if !missing.is_empty() {
        return Err(JoinError::Permissions(missing.join(", ")).into());
    }
    let settings = settings(&brokers, client).await?;
    logins::check(&settings)?;
    let names = settings.get("controller.listener.names").and_then(|names| names.split(',').next());
    let controller_listener = names.unwrap_or_default().trim().to_owned();
    let quorum =
        if needs_controllers { voters(address, broker, &controller_listener).await? } else { Vec::new() };
    let (voters, controllers) = quorum.into_iter().unzip();
    Ok(Cluster { id, controllers, voters, controller_listener, brokers, has_authorizer })
}

/// Asks for the cluster's id and its brokers.
pub(super) async fn metadata(broker: &Connection) -> Result<MetadataResponse, ClientError> {
    broker.call(&MetadataRequest::default().with_topics(Some(Vec::new()))).await
}

/// Returns the operations on the cluster that this host needs but may not perform.
async fn missing_permissions(broker: &Connection) -> Result<Vec<&'static str>, ClientError> {
    let request = DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
    let allowed = broker.call(&request).await?.cluster_authorized_operations;
    Ok(OPERATIONS.iter().filter(|(_, number)| allowed & 1 << number == 0).map(|(name, _)| *name).collect())
}

/// Returns the settings of the stock broker that answers first. Each broker only reports its own.
async fn settings(brokers: &[(i32, String)], client: &ClientConfig) -> Result<Settings, Setback> {
    let mut asked = JoinSet::new();
    for (node, address) in brokers {
        let address = address.clone();
        let client = client.clone();
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text(&node.to_string()))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        asked.spawn(async move {
            let response = async { Connection::connect(&address, client).await?.call(&request).await }.await;
            response.map_err(|error| unanswered(&address, error))
        });
    }
    let none = "no Apache Kafka broker reports its settings; start the brokers of the cluster";
    let mut last = Setback::new(true, JoinError::Unsuitable(none.to_owned()));
    while let Some(Ok(response)) = asked.join_next().await {
        let results =
            response.map_err(|error| last = error).into_iter().flat_map(|response| response.results);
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
    let response = broker.call(&request).await?;
    Ok(response.error_code != ErrorCode::SecurityDisabled.number())
}

/// Returns the controllers' ids with the addresses of this listener, the active one first. There is at least one.
pub(super) async fn voters(
    address: &str,
    broker: &Connection,
    listener: &str,
) -> Result<Vec<(i32, String)>, Setback> {
    let failed = |error| unanswered(address, error);
    if broker.version_of(ApiKey::DescribeQuorum).map_err(failed)? < WITH_NODES {
        return Err(JoinError::ControllersUnknown.into());
    }
    let topic = TopicData::default()
        .with_topic_name(TopicName(text("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let response =
        broker.call(&DescribeQuorumRequest::default().with_topics(vec![topic])).await.map_err(failed)?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let code = partition.map_or(response.error_code, |partition| partition.error_code);
    if code != 0 {
        let problem = format!("broker {address} has no active controller: {}", describe(code));
        return Err(Setback::new(true, JoinError::Unsuitable(problem)));
    }
    let leader = partition.map(|partition| partition.leader_id);
    let voter = |node: &Node| {
        let listeners = node.listeners.iter();
        let listeners: Vec<_> = listeners
            .map(|one| (one.name.to_string(), format!("{}:{}", one.host.as_str(), one.port)))
            .collect();
        Some((node.node_id.0, quorum::address(&listeners, listener)?))
    };
    let mut nodes = response.nodes;
    nodes.sort_by_key(|node| Some(node.node_id) != leader);
    let voters: Vec<_> = nodes.iter().filter_map(voter).collect();
    if voters.is_empty() { Err(JoinError::ControllersUnknown.into()) } else { Ok(voters) }
}
