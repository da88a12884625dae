//! Connections to brokers, with error messages for operators.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::sleep;
use verbatim_client::cluster::ClusterConfig;
use verbatim_mirror::mirror::MirrorError;
use verbatim_net::client::{ClientConfig, ClientError, Connection, Security};
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::metadata_response::MetadataResponseBroker;
use verbatim_protocol::messages::{DescribeConfigsRequest, MetadataRequest, MetadataResponse};
use verbatim_protocol::protocol::StrBytes;

/// The time limit for establishing a connection, and for each response.
pub const CONNECT_MAX: Duration = Duration::from_secs(5);
/// The client id, which the quotas and logs of both clusters refer to.
const CLIENT_ID: &str = "verbatim-mirror";
/// The resource types in requests about settings, and the source of a topic's own settings in their responses.
pub(crate) const TOPIC_RESOURCE: i8 = 2;
const BROKER: i8 = 4;
pub(crate) const FROM_TOPIC: i8 = 1;
/// The setting with which hosts protect a copy at stock brokers.
pub(crate) const PROTECTION: (&str, &str) = ("max.message.bytes", "78");
/// A setting that only Verbatim hosts have.
const OWN_SETTING: StrBytes = StrBytes::from_static_str("verbatim.flush");
/// The delay before the next address is tried in parallel.
const HEAD_START: Duration = Duration::from_secs(1);

/// One of the clusters of a command, with the options that configure its connections.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Side {
    /// Its name in messages.
    pub name: &'static str,
    /// The option with its addresses.
    pub address: &'static str,
    /// The option with its client properties.
    pub properties: &'static str,
}

impl Side {
    /// The only cluster of a command.
    pub const CLUSTER: Self = Self::new("cluster", "bootstrap-server", "command-config");
    /// The cluster that is copied.
    pub const SOURCE: Self = Self::new("source", "source", "source-command-config");
    /// The cluster with the copies.
    pub const TARGET: Self = Self::new("target", "target", "command-config");
    /// The host of the same process or configuration.
    pub const HOST: Self = Self::new("host", "listen", "command-config");
    /// The brokers of the cluster that a host joins.
    pub const JOINED: Self = Self::new("cluster to join", "join", "join-config");
    /// The controllers of that cluster.
    pub const CONTROLLERS: Self = Self::new("controllers", "controllers", "controllers-config");

    const fn new(name: &'static str, address: &'static str, properties: &'static str) -> Self {
        Self { name, address, properties }
    }

    /// Adds the side and its options to the description of a failed connection.
    pub fn explain(self, failure: impl fmt::Display) -> String {
        let Self { name, address, properties } = self;
        format!("{failure} (the connection to the {name} uses --{address} and --{properties})")
    }

    /// Describes the error of a mirror, with the options of the side that caused it.
    pub fn explain_mirror(error: &MirrorError) -> String {
        match error {
            MirrorError::Source(_) => Self::SOURCE.explain(error),
            MirrorError::Target(_) => Self::TARGET.explain(error),
            _ => error.to_string(),
        }
    }
}

/// The addresses of a cluster and the security settings for connecting to it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Bootstrap {
    /// HOST:PORT, or several separated by commas.
    pub address: String,
    /// The encryption and authentication.
    pub security: Security,
    /// The options that errors name.
    pub side: Side,
}

impl Bootstrap {
    /// Describes a cluster by its addresses, separated by commas.
    pub fn new(address: impl Into<String>, security: Security, side: Side) -> Self {
        Self { address: address.into(), security, side }
    }

    /// Describes the cluster of a client.
    pub fn of(cluster: &ClusterConfig, side: Side) -> Self {
        Self::new(cluster.bootstrap.join(","), cluster.client.security.clone(), side)
    }

    /// Returns the configuration of a mirror's client for this cluster.
    pub fn cluster(&self) -> ClusterConfig {
        let mut cluster = ClusterConfig::new(self.addresses());
        CLIENT_ID.clone_into(&mut cluster.client.client_id);
        cluster.client.connect_max = CONNECT_MAX;
        cluster.client.security = self.security.clone();
        cluster
    }

    /// Returns each address.
    pub fn addresses(&self) -> Vec<String> {
        self.address.split_terminator(',').map(ToOwned::to_owned).collect()
    }
}

/// Connects to the first broker that accepts the client.
pub async fn connect(bootstrap: &Bootstrap) -> anyhow::Result<Connection> {
    let connected = connect_any(bootstrap.addresses().into_iter(), &bootstrap.security).await;
    connected.map_err(|failure| anyhow::anyhow!(bootstrap.side.explain(failure)))
}

/// Checks that a broker of the cluster responds, so that the operator does not have to wait for a dead or frozen one.
pub async fn reach(cluster: &ClusterConfig, side: Side) -> anyhow::Result<Connection> {
    connect(&Bootstrap::of(cluster, side)).await
}

/// Tries the addresses in order. If one does not respond in time, the next one is tried in parallel.
async fn connect_any(
    mut untried: impl Iterator<Item = String>,
    security: &Security,
) -> anyhow::Result<Connection> {
    let config =
        ClientConfig { connect_max: CONNECT_MAX, security: security.clone(), ..ClientConfig::default() };
    let mut trying = JoinSet::new();
    let mut failures = Vec::new();
    loop {
        let next = untried.next();
        let has_next = next.is_some();
        if let Some(address) = next {
            let config = config.clone();
            trying.spawn(async move {
                Connection::connect(&address, config).await.map_err(|error| explain(&address, &error))
            });
        }
        tokio::select! {
            ended = trying.join_next() => match ended {
                Some(Ok(Ok(connection))) => return Ok(connection),
                Some(Ok(Err(failure))) => failures.push(failure),
                Some(Err(error)) => failures.push(error.to_string()),
                None => anyhow::bail!("{}", failures.join("; ")),
            },
            () = sleep(HEAD_START), if has_next => {}
        }
    }
}

/// Returns true if the connected broker is the Verbatim host with this node id, or `None` if the user may not ask.
pub async fn is_host(broker: &Connection, id: i32) -> Result<Option<bool>, ClientError> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(StrBytes::from_string(id.to_string()))
        .with_configuration_keys(Some(vec![OWN_SETTING]));
    let described = broker.call(&DescribeConfigsRequest::default().with_resources(vec![resource])).await?;
    let mut settings = described.results.iter().flat_map(|result| &result.configs);
    let is_allowed = described
        .results
        .iter()
        .all(|result| result.error_code != ErrorCode::ClusterAuthorizationFailed.number());
    Ok(is_allowed.then(|| settings.any(|config| config.name == OWN_SETTING && config.value.is_some())))
}

/// Describes why a broker cannot be used, with its address and a remedy.
fn explain(address: &str, error: &ClientError) -> String {
    match error {
        // This error already contains both.
        ClientError::Denied { .. } => error.to_string(),
        ClientError::Connect(cause) if error.is_temporary_login_failure() => {
            format!("{address}: {cause}: {}", ClientError::LOGIN_REMEDY)
        }
        ClientError::Connect(_) | ClientError::Timeout { what: "connection", .. } => {
            format!(
                "cannot connect to {address} ({error}): check the address, and whether the broker is running"
            )
        }
        ClientError::Timeout { what: "answer", waited } => format!(
            "{address} accepts connections but did not respond within {waited:?}: restart the broker if it is frozen, or \
             specify another one"
        ),
        other => format!("{address}: {other}"),
    }
}

/// Returns the error code and message of a response as an error, unless the code is 0.
pub fn check(code: i16, text: Option<&StrBytes>) -> anyhow::Result<()> {
    let text = match (code, text) {
        (0, _) => return Ok(()),
        (code, Some(text)) if !text.is_empty() => format!("{}: {}", describe(code), text.as_str()),
        (code, _) => describe(code),
    };
    // Clients retry a missing topic because it may be created soon. An operator has usually mistyped its name.
    let may_pass = |code: ErrorCode| code.is_retriable() && code != ErrorCode::UnknownTopicOrPartition;
    Err(if ErrorCode::from_number(code).is_some_and(may_pass) {
        Temporary(text).into()
    } else {
        anyhow::anyhow!(text)
    })
}

/// Returns the brokers and the controller of a cluster, without topics.
pub async fn brokers(broker: &Connection) -> Result<MetadataResponse, ClientError> {
    broker.call(&MetadataRequest::default().with_topics(Some(Vec::new()))).await
}

/// Returns the same as [`brokers`], and all topics.
pub(crate) async fn all_topics(broker: &Connection) -> Result<MetadataResponse, ClientError> {
    broker.call(&MetadataRequest::default().with_topics(None)).await
}

/// Connects to a broker that Metadata lists.
pub(crate) async fn connect_listed(
    broker: &MetadataResponseBroker,
    security: &Security,
) -> anyhow::Result<Connection> {
    connect_any([address_of(broker)].into_iter(), security).await
}

/// Returns HOST:PORT of a broker that Metadata lists.
pub(crate) fn address_of(broker: &MetadataResponseBroker) -> String {
    let host = broker.host.as_str();
    let port = broker.port;
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The configs that are set for a topic itself, as opposed to defaults.
pub type Properties = BTreeMap<String, String>;

/// Returns the configs of these topics in order, with one request.
pub async fn own_properties(
    broker: &Connection,
    names: &[&str],
) -> anyhow::Result<Vec<anyhow::Result<Properties>>> {
    let resource = |name: &&str| {
        DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(StrBytes::from_string((*name).to_owned()))
            .with_configuration_keys(None)
    };
    let request = DescribeConfigsRequest::default().with_resources(names.iter().map(resource).collect());
    let response = broker.call(&request).await?;
    let properties = |name: &&str| {
        let result = response.results.iter().find(|result| result.resource_name.as_str() == *name);
        let result = result.context("the broker's response contains no topic")?;
        check(result.error_code, result.error_message.as_ref())?;
        let own = result.configs.iter().filter(|row| row.config_source == FROM_TOPIC);
        Ok(own
            .map(|row| {
                (row.name.to_string(), row.value.as_ref().map(ToString::to_string).unwrap_or_default())
            })
            .collect())
    };
    Ok(names.iter().map(properties).collect())
}

/// A failure that may end by itself, so that a retry makes sense.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Temporary(pub(crate) String);
