//! Connections to brokers, with error messages for operators.

use std::time::Duration;

use anyhow::Context as _;
use tokio::task::JoinSet;
use tokio::time::sleep;
use verbatim::client::cluster::ClusterConfig;
use verbatim::wire::client::{ClientConfig, ClientError, Connection, Security};
use verbatim::wire::error::{ErrorCode, describe};
use verbatim::wire::messages::DescribeConfigsRequest;
use verbatim::wire::messages::describe_configs_request::DescribeConfigsResource;
use verbatim::wire::messages::metadata_response::MetadataResponseBroker;
use verbatim::wire::protocol::StrBytes;

use super::client::{Bootstrap, Side};
use super::patience::Temporary;

/// The time limit for establishing a connection, and for each response.
pub(super) const CONNECT_MAX: Duration = Duration::from_secs(5);
/// The resource type of brokers in DescribeConfigs.
const BROKER: i8 = 4;
/// A setting that only Verbatim hosts have.
const OWN_SETTING: StrBytes = StrBytes::from_static_str("verbatim.flush");
/// The delay before the next address is tried in parallel.
const HEAD_START: Duration = Duration::from_secs(1);

/// Runs the future of a client command to completion.
pub(super) fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the runtime")?.block_on(work)
}

/// Connects to the first broker that accepts the client.
pub(super) async fn connect(bootstrap: &Bootstrap) -> anyhow::Result<Connection> {
    let connected = connect_any(bootstrap.addresses().into_iter(), &bootstrap.security).await;
    connected.map_err(|failure| anyhow::anyhow!(bootstrap.side.explain(failure)))
}

/// Checks that a broker of the cluster responds, so that the operator does not have to wait for a dead or frozen one.
pub(super) async fn reach(cluster: &ClusterConfig, side: Side) -> anyhow::Result<Connection> {
    connect(&Bootstrap {
        address: cluster.bootstrap.join(","),
        security: cluster.client.security.clone(),
        side,
    })
    .await
}

/// Tries the addresses in order. If one does not respond in time, the next one is tried in parallel.
async fn connect_any(
    mut untried: impl Iterator<Item = String>,
    security: &Security,
) -> anyhow::Result<Connection> {
    let config =
        ClientConfig { connect_max: CONNECT_MAX, security: security.clone(), ..ClientConfig::default() };
    let (mut trying, mut failures) = (JoinSet::new(), Vec::new());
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
pub(super) async fn is_host(broker: &Connection, id: i32) -> Result<Option<bool>, ClientError> {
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
pub(super) fn check(code: i16, text: Option<&StrBytes>) -> anyhow::Result<()> {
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

/// Connects to a broker that Metadata lists.
pub(super) async fn connect_listed(
    broker: &MetadataResponseBroker,
    security: &Security,
) -> anyhow::Result<Connection> {
    connect_any([address_of(broker)].into_iter(), security).await
}

/// Returns HOST:PORT of a broker that Metadata lists.
pub(super) fn address_of(broker: &MetadataResponseBroker) -> String {
    let (host, port) = (broker.host.as_str(), broker.port);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
