//! Derives the configuration of a host from the cluster that it joins, runs it, and removes it.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, anyhow, bail};
use serde::Serialize;
use verbatim_broker::{Broker, Config, Join, Listener};
use verbatim_client::cluster::{self, Cluster, ClusterConfig, ClusterError, Topics};
use verbatim_net::client::Security;
use verbatim_net::server::{Protection, Protocol};
use verbatim_protocol::ApiKey;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::names::{HOSTS_TOPIC, all_of};

use super::clusters::{Client, Clusters};
use super::config::{HostOptions, MigrationConfig};

/// The default node ids. Brokers rarely have such high ones.
const NODE_MIN: u64 = 20_000;
const NODES: u64 = 10_000;
/// The first version of DescribeQuorum with the addresses of the controllers.
const WITH_NODES: i16 = 2;
/// Every client of a cluster may connect to a member.
const CONNECTIONS_MAX: usize = 10_000;
const LISTENER_CONFIG: &str = "add --listener-config with a copy of a broker's server.properties that has this machine's certificate, or add --direct";

/// A host that has not started.
#[derive(Debug)]
pub(super) struct HostPlan {
    options: HostOptions,
    config: Config,
    /// The address at which the mirror's login works.
    address: String,
}

/// A member of the target's cluster.
#[derive(Debug)]
pub(super) struct Host {
    broker: Broker,
    data: PathBuf,
    pub(super) address: String,
}

/// The settings of a stock broker that a host must share.
struct BrokerSettings {
    broker: cluster::Broker,
    /// The advertised addresses by the name of their listener, and the protocols of all names.
    addresses: BTreeMap<String, String>,
    protocols: BTreeMap<String, Protocol>,
    controller_listener: String,
    controllers: Vec<String>,
}

pub(super) async fn derive(config: &MigrationConfig, clusters: &Clusters) -> anyhow::Result<HostPlan> {
    let options =
        config.host.clone().context("exact copies need a host; configure one, or make direct copies")?;
    let target = &clusters.target;
    let digest = clusters.digest(&[]).await?;
    let node = options.node_id.map_or_else(|| i32::try_from(NODE_MIN + digest % NODES), Ok)?;
    let stock = BrokerSettings::ask(target, node).await?;
    let has_authorizer = !matches!(target.cluster.acls().await, Err(ClusterError::Refused { code, .. }) if code == ErrorCode::SecurityDisabled.number());
    let secured: Vec<&String> =
        stock.addresses.keys().filter(|name| stock.protocol(name) != Protocol::Plaintext).collect();
    let lacks_listeners = options.listeners.is_none() && !secured.is_empty();
    let lacking = [
        lacks_listeners.then(|| format!("certificates or users for the listeners {}", all_of(&secured))),
        (has_authorizer && options.authorizer.is_none())
            .then(|| "the brokers' authorizer.class.name and super.users".to_owned()),
    ];
    if let Some(lacking) = lacking.into_iter().flatten().reduce(|one, other| format!("{one}, and {other}")) {
        bail!("the host that joins {} needs {lacking}; {LISTENER_CONFIG}", target.address());
    }
    let listen = listeners(&options, &stock)?;
    let address = stock.address_for(&listen, &target.bootstrap.security)?;
    let join = options.join.as_ref().unwrap_or(&target.bootstrap);
    let is_open = stock.protocol(&stock.controller_listener) == Protocol::Plaintext;
    let default = if is_open { Security::default() } else { join.security.clone() };
    let join = Join {
        brokers: join.addresses(),
        controllers: if options.controllers.is_empty() {
            stock.controllers
        } else {
            options.controllers.clone()
        },
        security: join.security.clone(),
        controller_security: options.controller_security.clone().unwrap_or(default),
    };
    let mut config = Config::new(
        options.folder.join(format!("verbatim-migration-{node}")),
        (Ipv4Addr::LOCALHOST, 0).into(),
    );
    config.listen = listen;
    config.node_id = node;
    config.join = Some(join);
    config.authorizer = options.authorizer.clone();
    config.limits.connections_max = CONNECTIONS_MAX;
    Ok(HostPlan { options, config, address })
}

impl BrokerSettings {
    async fn ask(target: &Client, own: i32) -> anyhow::Result<Self> {
        let cluster = &Cluster::new(ClusterConfig { attempts_max: 2, ..target.cluster.config().clone() });
        for broker in
            target.with_address(cluster.brokers().await)?.into_iter().filter(|broker| broker.id != own)
        {
            let list = async |name| {
                let value = cluster.broker_setting(broker.id, name).await.ok().flatten().unwrap_or_default();
                value
                    .split(',')
                    .map(str::trim)
                    .filter(|item| !item.is_empty())
                    .map(str::to_owned)
                    .collect::<Vec<_>>()
            };
            if list("process.roles").await.is_empty() {
                continue;
            }
            let of_controllers = list("controller.listener.names").await;
            let map = list("listener.security.protocol.map").await;
            let advertised = list("advertised.listeners").await;
            let all = list("listeners").await;
            let given = if advertised.is_empty() { all } else { advertised };
            let addresses = given.iter().filter_map(|one| one.split_once("://"));
            let addresses = addresses
                .filter(|(name, _)| !of_controllers.iter().any(|other| other.eq_ignore_ascii_case(name)));
            let protocols = map.iter().filter_map(|one| one.split_once(':'));
            let voters = list("controller.quorum.voters").await;
            let reports_controllers = cluster
                .version_of(broker.id, ApiKey::DescribeQuorum)
                .await
                .is_ok_and(|version| version >= WITH_NODES);
            let controllers = voters
                .iter()
                .filter(|_| !reports_controllers)
                .filter_map(|voter| Some(voter.split_once('@')?.1.to_owned()));
            return Ok(Self {
                addresses: addresses
                    .map(|(name, address)| (name.to_uppercase(), address.to_owned()))
                    .collect(),
                protocols: protocols
                    .filter_map(|(name, protocol)| Some((name.to_uppercase(), Protocol::named(protocol)?)))
                    .collect(),
                controller_listener: of_controllers
                    .first()
                    .map(|name| name.to_uppercase())
                    .unwrap_or_default(),
                controllers: controllers.collect(),
                broker,
            });
        }
        bail!(
            "a host cannot join {}: no broker shows this user the settings of Apache Kafka with KRaft; use a super user, or add --direct",
            target.address()
        )
    }

    fn protocol(&self, listener: &str) -> Protocol {
        self.protocols.get(listener).copied().or_else(|| Protocol::named(listener)).unwrap_or_default()
    }

    /// Returns the address of the host's listener that corresponds to the one at which a client has reached the broker.
    fn address_for(&self, listeners: &[Listener], security: &Security) -> anyhow::Result<String> {
        let is_used =
            |listener: &&Listener| self.addresses.get(&listener.name()) == Some(&self.broker.address);
        let fits = |listener: &&Listener| listener.protection.protocol().name() == security.protocol();
        let found = listeners.iter().find(is_used).or_else(|| listeners.iter().find(fits));
        found.map(advertised).with_context(|| {
            format!("the brokers report no listener with {}; add --direct", security.protocol())
        })
    }
}

/// Returns a listener for each one of the brokers.
fn listeners(options: &HostOptions, stock: &BrokerSettings) -> anyhow::Result<Vec<Listener>> {
    let own = own_address(&stock.broker.address)
        .with_context(|| format!("there is no route to broker {}", stock.broker.address))?;
    // Listen on all interfaces if a name is advertised, because it may resolve to any of them.
    let ip = match own {
        _ if own.is_loopback() || options.advertise.is_none() => own,
        IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let mut listeners = Vec::new();
    let mut reserved = Vec::new();
    for (place, name) in (0..).zip(stock.addresses.keys()) {
        let port = options
            .port
            .map_or(Some(0), |first| first.checked_add(place))
            .context("--port is too high for all listeners")?;
        let socket = TcpListener::bind((ip, port))
            .with_context(|| format!("the host cannot listen on {ip}:{port}; choose another --port"))?;
        let address = socket.local_addr()?;
        let protocol = stock.protocol(name);
        reserved.push(socket);
        let protection = match options.listeners.as_ref().filter(|_| protocol != Protocol::Plaintext) {
            Some(properties) => properties
                .protection(name, protocol)
                .map_err(|error| anyhow!("--listener-config, listener {name}: {error}"))?,
            None => Protection::default(),
        };
        let advertise = options.advertise.clone().map(|host| (host, address.port()));
        listeners.push(Listener { name: Some(name.clone()), address, advertise, protection });
    }
    Ok(listeners)
}

/// Returns the address from which this machine reaches a broker. No packet is sent.
fn own_address(broker: &str) -> std::io::Result<IpAddr> {
    let any: [SocketAddr; 2] = [(Ipv4Addr::UNSPECIFIED, 0).into(), (Ipv6Addr::UNSPECIFIED, 0).into()];
    let [first, second] = any.map(|any| {
        let socket = UdpSocket::bind(any)?;
        socket.connect(broker).and_then(|()| socket.local_addr())
    });
    first.or(second).map(|address| address.ip())
}

fn advertised(listener: &Listener) -> String {
    match &listener.advertise {
        Some((host, port)) if host.contains(':') => format!("[{host}]:{port}"),
        Some((host, port)) => format!("{host}:{port}"),
        None => listener.address.to_string(),
    }
}

impl HostPlan {
    pub(super) fn describe(&self) -> PlannedHost {
        let listeners = self.config.listen.iter().map(|one| format!("{}://{}", one.name(), advertised(one)));
        PlannedHost {
            node_id: self.config.node_id,
            listeners: listeners.collect(),
            data: self.config.data.display().to_string(),
        }
    }

    /// Checks that the cluster accepts the host, without reading an existing data folder.
    pub(super) async fn check(&self) -> anyhow::Result<()> {
        let (folder, _) = self.free_bytes().context("the folder of --data is not accessible")?;
        rustix::fs::access(folder, rustix::fs::Access::WRITE_OK).map_err(|error| {
            anyhow!(
                "the host cannot write to {}: {error}; choose another folder with --data",
                folder.display()
            )
        })?;
        let empty = tempfile::tempdir().context("cannot create a temporary folder; set TMPDIR")?;
        let config = Config { data: empty.path().join("data"), ..self.config.clone() };
        let checked = Broker::dry_run(config, self.options.judges.clone()).await;
        checked.map(drop).map_err(|error| anyhow!("the host cannot join: {error}; --direct needs no host"))
    }

    /// Returns the existing folder above the data, and its free space.
    pub(super) fn free_bytes(&self) -> Option<(&Path, u64)> {
        let folders = self.config.data.ancestors().chain([Path::new(".")]);
        let (folder, disk) =
            folders.into_iter().find_map(|folder| Some((folder, rustix::fs::statvfs(folder).ok()?)))?;
        Some((folder, disk.f_bavail.saturating_mul(disk.f_frsize)))
    }

    /// Joins the cluster. Waits for it without a limit.
    pub(super) async fn start(&self, target: &Client) -> anyhow::Result<Host> {
        let data = self.config.data.clone();
        // The migration that has left this folder was completed or aborted on another machine.
        if data.exists()
            && target
                .with_address(target.cluster.topics(Topics::Named(&[HOSTS_TOPIC.to_owned()])).await)?
                .is_empty()
        {
            remove(&data)?;
        }
        let broker = Broker::start_waiting(self.config.clone(), self.options.judges.clone()).await;
        Ok(Host { broker: broker.context("the host cannot join")?, data, address: self.address.clone() })
    }
}

impl Host {
    /// Waits until the host cannot remain a member.
    pub(super) async fn failed(&self) -> anyhow::Error {
        anyhow!("the host had to stop: {}", self.broker.failed().await)
    }

    /// Stops the host, which remains registered. Other brokers lead its copies meanwhile.
    pub(super) async fn stop(self) {
        self.broker.shutdown().await;
    }

    /// Leaves the cluster and removes the data, unless `stop` completes while partitions are moved.
    pub(super) async fn leave(self, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let departure = tokio::select! {
            departure = self.broker.move_away(&|_, _| {}) => departure.map_err(anyhow::Error::new),
            () = stop => Err(anyhow!("it was stopped")),
        };
        self.broker.shutdown().await;
        departure?.unregister().await?;
        remove(&self.data)
    }
}

fn remove(data: &Path) -> anyhow::Result<()> {
    std::fs::remove_dir_all(data)
        .with_context(|| format!("cannot remove the host's data folder {}", data.display()))
}

/// The host of exact copies.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct PlannedHost {
    /// Its node id.
    pub node_id: i32,
    /// Its listeners, as NAME://HOST:PORT.
    pub listeners: Vec<String>,
    /// Its data folder.
    pub data: String,
}
