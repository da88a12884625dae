//! Connections to the other brokers of the cluster.

use std::collections::HashMap;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OnceCell;
use verbatim_metadata::image::{Broker, Listener};
use verbatim_metadata::{Image, Member, Pool};
use verbatim_net::client::{ClientConfig, ClientError, Connection};
use verbatim_net::server::Protocol;
use verbatim_protocol::RequestBody;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::DescribeConfigsRequest;
use verbatim_protocol::messages::describe_configs_request::DescribeConfigsResource;
use verbatim_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use verbatim_protocol::protocol::StrBytes;

use crate::errors::ApiError;

/// The time limit for the response of a certain broker.
const RESPONSE_MAX: Duration = Duration::from_secs(2);
/// The resource type of brokers in DescribeConfigs.
const BROKER: i8 = 4;
/// The config with the name of the listener through which brokers connect to each other, and the one that applies if it
/// has no value.
const BETWEEN_BROKERS: [&str; 2] = ["inter.broker.listener.name", "security.inter.broker.protocol"];

/// The other brokers of the cluster, each with at most one connection.
pub(crate) struct Peers {
    member: Arc<Member>,
    /// The name of the listener through which brokers connect to each other, once a broker has reported it.
    listener: OnceCell<String>,
    client: ClientConfig,
    for_clients: Pool,
    open: Mutex<HashMap<i32, Peer>>,
    /// Selects the broker for the next request that any broker can answer.
    turn: AtomicUsize,
    /// Whether the last attempt to connect has failed because of the security settings.
    denied: AtomicBool,
}

struct Peer {
    address: String,
    connection: Arc<Connection>,
}

impl Peers {
    pub(super) fn new(member: Arc<Member>, client: ClientConfig) -> Self {
        let listener = OnceCell::new();
        let open = Mutex::default();
        let turn = AtomicUsize::new(0);
        let for_clients = Pool::new(client.clone());
        let denied = AtomicBool::new(false);
        Self { member, listener, for_clients, client, open, turn, denied }
    }

    /// Returns true if the last attempt to connect has failed because of the security settings.
    pub(super) fn is_denied(&self) -> bool {
        self.denied.load(Ordering::Relaxed)
    }

    /// Returns the connection to a broker.
    ///
    /// # Errors
    /// Returns a retriable error if the broker is unknown or cannot be reached.
    pub(crate) async fn connection(&self, node: i32) -> Result<Arc<Connection>, ApiError> {
        let address = self.address(node).await?;
        if let Some(peer) = self.open.lock().get(&node)
            && peer.address == address
            && !peer.connection.is_closed()
        {
            return Ok(Arc::clone(&peer.connection));
        }
        let connection = Arc::new(self.connect_to(node, &address).await?);
        self.open.lock().insert(node, Peer { address, connection: Arc::clone(&connection) });
        Ok(connection)
    }

    /// Opens a separate connection to a broker, for requests that wait for data.
    ///
    /// # Errors
    /// As [`Self::connection`].
    pub(crate) async fn connect(&self, node: i32) -> Result<Connection, ApiError> {
        self.connect_to(node, &self.address(node).await?).await
    }

    async fn connect_to(&self, node: i32, address: &str) -> Result<Connection, ApiError> {
        let connected = Connection::connect(address, self.client.clone()).await;
        self.denied.store(matches!(connected, Err(ClientError::Denied { .. })), Ordering::Relaxed);
        connected.map_err(|error| unavailable(format!("broker {node} at {address}: {error}")))
    }

    /// Returns the address at which a broker accepts connections of other brokers.
    async fn address(&self, node: i32) -> Result<String, ApiError> {
        let name = self.listener.get_or_try_init(|| self.listener_between_brokers()).await?;
        let image = self.member.image();
        let listener = image.listener(node, name);
        listener.map(address).ok_or_else(|| unavailable(format!("broker {node} has no listener `{name}`")))
    }

    /// Asks a stock broker for the listener through which brokers connect to each other. The cluster's metadata does not
    /// contain it, and others may be unreachable from this host.
    async fn listener_between_brokers(&self) -> Result<String, ApiError> {
        let image = self.member.image();
        let mut last = unavailable("no stock broker of the cluster is running".to_owned());
        let protocol = Protocol::named(self.client.security.protocol()).map(Protocol::number);
        for node in self.nodes() {
            let listeners = image.brokers.get(&node).map(|broker| broker.listeners.iter());
            let fits = |listener: &&Listener| Some(listener.protocol) == protocol;
            let listeners: Vec<&Listener> = listeners.into_iter().flatten().filter(fits).collect();
            if let [only] = listeners.as_slice() {
                return Ok(only.name.clone());
            }
            for listener in listeners {
                let asked = async {
                    let connection = self.connect_to(node, &address(listener)).await?;
                    config(&connection, node, BETWEEN_BROKERS).await
                };
                match asked.await {
                    Ok([Some(name), _] | [None, Some(name)]) => return Ok(name.to_uppercase()),
                    Ok([None, None]) => last = unreported(node, BETWEEN_BROKERS[0]),
                    Err(error) => last = error,
                }
            }
        }
        Err(last)
    }

    /// Returns any stock broker that can be reached, with the connection to it.
    pub(super) async fn any(&self) -> Result<(i32, Arc<Connection>), ApiError> {
        let nodes = self.nodes();
        let first = self.turn.fetch_add(1, Ordering::Relaxed);
        let mut last = unavailable("no stock broker of the cluster is running".to_owned());
        for node in nodes.iter().cycle().skip(first.checked_rem(nodes.len()).unwrap_or(0)).take(nodes.len()) {
            match self.while_running(*node, self.connection(*node)).await {
                Ok(connection) => return Ok((*node, connection)),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Sends a request with the identity of this host to a certain stock broker, or to any that can be reached. The request may
    /// come from a client.
    ///
    /// # Errors
    /// Returns a retriable error if there is no response.
    pub(crate) async fn send<R: RequestBody>(
        &self,
        node: Option<i32>,
        version: i16,
        request: &R,
    ) -> Result<R::Response, ApiError> {
        let node = match node {
            Some(node) => node,
            None => self.any().await?.0,
        };
        let address = self.address(node).await?;
        let response =
            async { self.for_clients.send(&address, version, request).await.map_err(|error| failed(&error)) };
        self.while_running(node, response).await
    }

    /// Waits for the response of a broker, but not after it has lost its session. A paused broker keeps its connections open.
    pub(super) async fn while_running<T>(
        &self,
        node: i32,
        response: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<T, ApiError> {
        let mut images = self.member.images();
        let is_lost = |image: &Arc<Image>| image.brokers.get(&node).is_none_or(|broker| broker.fenced);
        tokio::select! {
            response = response => response,
            _ = images.wait_for(is_lost) => Err(unavailable(format!("broker {node} has stopped answering"))),
        }
    }

    /// Sends a request that a broker answers without delay.
    ///
    /// # Errors
    /// Returns a retriable error if there is no response in time.
    pub(super) async fn ask<R: RequestBody>(&self, node: i32, request: &R) -> Result<R::Response, ApiError> {
        let asked =
            async { self.connection(node).await?.call(request).await.map_err(|error| failed(&error)) };
        let response = tokio::time::timeout(RESPONSE_MAX, asked).await;
        response.map_err(|_| unavailable(format!("broker {node} does not answer")))?
    }

    /// Returns the versions of an API that all connected brokers support.
    pub(super) fn range_of(&self, api: i16) -> Option<(i16, i16)> {
        let open = self.open.lock();
        let ranges = open.values().map(|peer| peer.connection.versions().range_of(api));
        let common = ranges.reduce(|one, other| {
            let (min, max) = one?;
            let (low, high) = other?;
            Some((min.max(low), max.min(high)))
        });
        common.flatten().filter(|(min, max)| min <= max)
    }

    /// Returns the ids of all stock brokers that are running.
    pub(crate) fn nodes(&self) -> Vec<i32> {
        let image = self.member.image();
        let is_running = |broker: &Broker| broker.is_active() && !broker.is_host;
        image.brokers.iter().filter(|(_, broker)| is_running(broker)).map(|(node, _)| *node).collect()
    }

    /// Returns a config of the stock brokers, such as `default.replication.factor`.
    ///
    /// # Errors
    /// No stock broker can be reached.
    pub(super) async fn setting<T: FromStr>(&self, name: &'static str) -> Result<T, ApiError> {
        let (node, connection) = self.any().await?;
        let [value] = self.while_running(node, config(&connection, node, [name])).await?;
        value.and_then(|value| value.parse().ok()).ok_or_else(|| unreported(node, name))
    }

    /// Asks any stock broker for its own configs with their synonyms. `keys` is `None` for all of them.
    ///
    /// # Errors
    /// No stock broker can be reached, or it refuses the request.
    pub(crate) async fn described(
        &self,
        keys: Option<Vec<StrBytes>>,
        with_documentation: bool,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
        let (node, _) = self.any().await?;
        let request = DescribeConfigsRequest::default()
            .with_resources(vec![resource(node, keys)])
            .with_include_synonyms(true)
            .with_include_documentation(with_documentation);
        let result = self.send(Some(node), i16::MAX, &request).await?.results.pop();
        let result = result.filter(|result| result.error_code == 0);
        result.map(|result| result.configs).ok_or_else(|| unreported(node, "its settings"))
    }
}

fn address(listener: &Listener) -> String {
    format!("{}:{}", listener.host, listener.port)
}

fn resource(node: i32, keys: Option<Vec<StrBytes>>) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(StrBytes::from_string(node.to_string()))
        .with_configuration_keys(keys)
}

/// Asks a broker for configs. Some have no value.
async fn config<const N: usize>(
    broker: &Connection,
    node: i32,
    names: [&'static str; N],
) -> Result<[Option<String>; N], ApiError> {
    let resource = resource(node, Some(names.map(StrBytes::from_static_str).to_vec()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = broker.call(&request).await.map_err(|error| failed(&error))?;
    let value = |name: &str| {
        let mut configs = response.results.iter().flat_map(|result| &result.configs);
        configs.find(|config| config.name.as_str() == name)?.value.as_ref().map(ToString::to_string)
    };
    Ok(names.map(value))
}

fn unreported(node: i32, name: &str) -> ApiError {
    unavailable(format!("broker {node} does not report {name}"))
}

fn unavailable(text: String) -> ApiError {
    ApiError::new(ErrorCode::RequestTimedOut, text)
}

/// Converts the failure of a request to another broker to a retriable error.
pub(super) fn failed(error: &ClientError) -> ApiError {
    unavailable(format!("another broker of the cluster does not answer: {error}"))
}
