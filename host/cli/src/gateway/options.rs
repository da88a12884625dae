//! The options of a gateway, and their conversion into its configuration.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use ipnet::IpNet;
use serde::Deserialize;
use verbatim_admin::connect::Side;
use verbatim_broker::Listener;
use verbatim_client::cluster::ClusterConfig;
use verbatim_gateway::{Access, BrokerNames, Config, Logins};
use verbatim_net::server::{self, Balancers, ListenerProperties};

use super::super::Usage;
use super::super::client::{Client, ClientProperties, FurtherNames, NamedProperties};
use super::super::control::server::Remote;
use super::super::exposure::{metrics_protection, warn_of_unused};
use super::super::serve::{parse_listeners, protect, warn_of_plaintext};
use super::super::values::address::{listening, split};
use super::super::values::{Size, joined, missing, path, wrong};

pub(super) const PLACE: &str = "gateway";
const LISTEN: &str = "127.0.0.1:9192";
/// Every client of the cluster may connect, as at a host that has joined it.
const CONNECTIONS_MAX: usize = 10_000;

/// The options of `verbatim gateway`, which are also the fields of the table `[gateway]`.
#[derive(Args, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct GatewayOptions {
    /// Bootstrap servers of the cluster that the gateway serves, which is the old one in a migration [default: the value of --bootstrap-server]
    #[arg(long, env = "VERBATIM_GATEWAY_SOURCE", value_name = "HOST:PORT,..")]
    #[serde(deserialize_with = "joined")]
    source: Option<String>,
    /// File with the gateway's own client properties for that cluster [default: the value of --command-config]
    #[arg(long, env = "VERBATIM_GATEWAY_SOURCE_COMMAND_CONFIG", value_name = "FILE")]
    source_command_config: Option<ClientProperties>,
    /// Address for the clients' bootstrap.servers; each broker gets one of the ports after it [default: 127.0.0.1:9192]
    ///
    /// An address that other machines can reach needs a protocol, as in SASL_SSL://0.0.0.0:9192 or PLAINTEXT://0.0.0.0:9192. Port 0
    /// selects free ports, which are printed.
    #[arg(long, env = "VERBATIM_GATEWAY_LISTEN", value_name = "[PROTOCOL://]HOST:PORT")]
    listen: Option<String>,
    /// Host and first port that clients connect to, such as those of a load balancer [default: the listening address]
    #[arg(long, env = "VERBATIM_GATEWAY_ADVERTISE", value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Host names for the brokers, such as b{id}-kafka.example, so that all share the port of --advertise; needs TLS [default: a port for each]
    #[arg(long, env = "VERBATIM_GATEWAY_ADVERTISE_BROKERS", value_name = "PATTERN")]
    advertise_brokers: Option<String>,
    /// Addresses or networks of the load balancers that begin each connection with a PROXY header [default: none]
    #[arg(long, env = "VERBATIM_GATEWAY_PROXY_PROTOCOL_FROM", value_name = "IP[/BITS],..")]
    #[serde(deserialize_with = "joined")]
    proxy_protocol_from: Option<String>,
    /// File with the certificate and the SASL mechanisms of the listener, in the format of Kafka's server.properties
    #[arg(long, env = "VERBATIM_GATEWAY_LISTENER_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    listener_config: Option<PathBuf>,
    /// Folder with a file NAME.properties for each user: the client properties with which it reaches the cluster
    #[arg(long, env = "VERBATIM_GATEWAY_LOGINS", value_name = "DIR")]
    #[serde(deserialize_with = "path::one")]
    logins: Option<PathBuf>,
    /// Bootstrap servers of the cluster to which `migrate --live` can move the clients [default: none]
    #[arg(long, env = "VERBATIM_GATEWAY_TARGET", value_name = "HOST:PORT,..")]
    #[serde(deserialize_with = "joined")]
    target: Option<String>,
    /// File with the gateway's own client properties for that cluster
    #[arg(long, env = "VERBATIM_GATEWAY_TARGET_COMMAND_CONFIG", value_name = "FILE")]
    target_command_config: Option<ClientProperties>,
    /// Folder like --logins, for that cluster
    #[arg(long, env = "VERBATIM_GATEWAY_TARGET_LOGINS", value_name = "DIR")]
    #[serde(deserialize_with = "path::one")]
    target_logins: Option<PathBuf>,
    /// File with the login at the schema registry that rules ask, in the properties of Confluent's clients
    #[arg(long, env = "VERBATIM_GATEWAY_REGISTRY_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    pub(super) registry_config: Option<PathBuf>,
    /// Address to serve a status page, /metrics, /healthz and /readyz on [default: none]
    #[arg(long, env = "VERBATIM_GATEWAY_METRICS_LISTEN", value_name = "HOST:PORT")]
    metrics_listen: Option<String>,
    /// File with a certificate for TLS at that address; required unless it is a loopback address
    #[arg(long, env = "VERBATIM_GATEWAY_METRICS_CONFIG", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    metrics_config: Option<PathBuf>,
    /// Loopback address at which other users of this machine manage modules [default: none]
    #[arg(long, env = "VERBATIM_GATEWAY_CONTROL_LISTEN", value_name = "HOST:PORT")]
    control_listen: Option<String>,
    /// File with the token that they must send, with at least 16 characters
    #[arg(long, env = "VERBATIM_GATEWAY_CONTROL_TOKEN_FILE", value_name = "FILE")]
    #[serde(deserialize_with = "path::one")]
    control_token_file: Option<PathBuf>,
    /// Maximum number of connections [default: 10000]
    #[arg(long, env = "VERBATIM_GATEWAY_CONNECTIONS_MAX", value_name = "N")]
    connections_max: Option<usize>,
    /// Maximum number of connections from one IP address [default: no limit]
    #[arg(long, env = "VERBATIM_GATEWAY_CONNECTIONS_PER_IP_MAX", value_name = "N")]
    connections_per_ip_max: Option<usize>,
    /// Maximum size of a request; a larger one closes the connection [default: 104857600]
    #[arg(long, env = "VERBATIM_GATEWAY_REQUEST_BYTES_MAX", value_name = "BYTES")]
    request_bytes_max: Option<Size>,
    /// Memory for all requests, and as much again for all responses [default: 268435456]
    #[arg(long, env = "VERBATIM_GATEWAY_IN_FLIGHT_BYTES_MAX", value_name = "BYTES")]
    in_flight_bytes_max: Option<Size>,
}

impl GatewayOptions {
    /// Returns the options that have the meaning of the global ones here.
    pub(crate) fn further_names(&self) -> FurtherNames {
        FurtherNames {
            source: self.source.clone(),
            properties: NamedProperties::new("source-command-config", self.source_command_config.clone()),
        }
    }

    /// Combines flags with the table of the configuration file. Flags take precedence.
    pub(super) fn or(self, file: Self) -> Self {
        Self {
            source: self.source.or(file.source),
            source_command_config: self.source_command_config.or(file.source_command_config),
            listen: self.listen.or(file.listen),
            advertise: self.advertise.or(file.advertise),
            advertise_brokers: self.advertise_brokers.or(file.advertise_brokers),
            proxy_protocol_from: self.proxy_protocol_from.or(file.proxy_protocol_from),
            listener_config: self.listener_config.or(file.listener_config),
            logins: self.logins.or(file.logins),
            target: self.target.or(file.target),
            target_command_config: self.target_command_config.or(file.target_command_config),
            target_logins: self.target_logins.or(file.target_logins),
            registry_config: self.registry_config.or(file.registry_config),
            metrics_listen: self.metrics_listen.or(file.metrics_listen),
            metrics_config: self.metrics_config.or(file.metrics_config),
            control_listen: self.control_listen.or(file.control_listen),
            control_token_file: self.control_token_file.or(file.control_token_file),
            connections_max: self.connections_max.or(file.connections_max),
            connections_per_ip_max: self.connections_per_ip_max.or(file.connections_per_ip_max),
            request_bytes_max: self.request_bytes_max.or(file.request_bytes_max),
            in_flight_bytes_max: self.in_flight_bytes_max.or(file.in_flight_bytes_max),
        }
    }

    /// Returns the arguments with which another command reads the properties for the target, if a file has them.
    pub(super) fn target_arguments(&self, option: &str) -> Vec<String> {
        match &self.target_command_config {
            Some(ClientProperties::File(file)) => vec![option.to_owned(), file.display().to_string()],
            _ => Vec::new(),
        }
    }

    pub(super) fn remote(&self) -> Result<Option<Remote>, Usage> {
        Remote::new(PLACE, self.control_listen.as_deref(), self.control_token_file.as_deref(), false)
    }

    pub(super) fn config(self, cluster: ClusterConfig) -> Result<Config, Usage> {
        let listener = self.listener()?;
        let limits = self.limits()?;
        let address = listening(PLACE, "metrics-listen", self.metrics_listen.as_deref())?;
        let protection = metrics_protection(PLACE, address, self.metrics_config.as_deref(), false)?;
        let access = |own: ClusterConfig, folder: &Option<PathBuf>, options| {
            let logins =
                Logins::read(folder.clone(), own.client.security.clone(), &listener.protection, options);
            logins.map(|logins| Access { own, logins }).map_err(|error| Usage(format!("{PLACE}: {error:#}")))
        };
        let cluster = access(cluster, &self.logins, "")?;
        let target =
            self.target(&cluster.own)?.map(|own| access(own, &self.target_logins, "target-")).transpose()?;
        if let Some(theirs) =
            target.as_ref().filter(|_| self.target_logins.is_some()).map(|target| target.logins.names())
        {
            for name in cluster.logins.names().iter().filter(|name| !theirs.contains(name)) {
                tracing::warn!(
                    user = name,
                    "the folder --target-logins has no file NAME.properties for this user"
                );
            }
        }
        Ok(Config {
            cluster,
            target,
            broker_names: self.broker_names(&listener)?,
            balancers: self.balancers()?,
            listener,
            limits,
            metrics: address.map(|address| (address, protection)),
        })
    }

    fn target(&self, cluster: &ClusterConfig) -> Result<Option<ClusterConfig>, Usage> {
        let side = target_side();
        let client = Client::read(self.target_command_config.as_ref(), side.properties)?;
        match client.bootstrap(PLACE, side, self.target.as_deref())? {
            None if self.target_command_config.is_some() || self.target_logins.is_some() => {
                Err(missing(PLACE, "target", "HOST:PORT of the new cluster"))
            }
            Some(target) if target.addresses().iter().any(|address| cluster.bootstrap.contains(address)) => {
                Err(wrong(PLACE, "target", &target.address, "another cluster than --bootstrap-server"))
            }
            target => Ok(target.map(|target| target.cluster())),
        }
    }

    fn listener(&self) -> Result<Listener, Usage> {
        let listen = self.listen.as_deref().unwrap_or(LISTEN);
        let mut listeners = parse_listeners(&[listen.to_owned()], self.advertise.as_slice())?;
        let invalid = |error| Usage(format!("--listener-config: {error}"));
        let properties =
            self.listener_config.as_deref().map(ListenerProperties::read).transpose().map_err(invalid)?;
        protect(&mut listeners, properties.as_ref(), false)?;
        properties.inspect(|properties| warn_of_unused("listener-config", properties));
        let [listener] = <[Listener; 1]>::try_from(listeners)
            .map_err(|_| wrong(PLACE, "listen", listen, "one address"))?;
        match (&listener.advertise, listener.address) {
            (None, address) if address.ip().is_unspecified() => {
                return Err(missing(
                    PLACE,
                    "advertise",
                    "the host and port at which clients reach this machine",
                ));
            }
            (Some(_), address) if address.port() == 0 => {
                return Err(wrong(PLACE, "listen", listen, "a fixed port, because of --advertise"));
            }
            _ => warn_of_plaintext(std::slice::from_ref(&listener)),
        }
        Ok(listener)
    }

    fn broker_names(&self, listener: &Listener) -> Result<Option<BrokerNames>, Usage> {
        let Some(pattern) = self.advertise_brokers.as_deref() else { return Ok(None) };
        let wrong = |expected| wrong(PLACE, "advertise-brokers", pattern, expected);
        let names: BrokerNames = pattern.parse().map_err(wrong)?;
        if !listener.protection.protocol().is_encrypted() {
            return Err(wrong(
                "left out unless --listen has SSL:// or SASL_SSL://, because only TLS carries the name",
            ));
        } else if listener.advertise.as_ref().is_some_and(|(host, _)| names.id_in(host).is_some()) {
            return Err(wrong("a pattern that does not match the host in --advertise"));
        }
        Ok(Some(names))
    }

    fn balancers(&self) -> Result<Balancers, Usage> {
        let network = |text: &str| {
            let found = text
                .parse::<IpNet>()
                .or_else(|_| text.parse::<IpAddr>().map(|one| one.to_canonical().into()));
            found.map_err(|_| {
                wrong(
                    PLACE,
                    "proxy-protocol-from",
                    text,
                    "IP addresses or networks, such as 10.0.0.7,10.1.0.0/16",
                )
            })
        };
        let all = split(self.proxy_protocol_from.as_deref().unwrap_or_default());
        all.into_iter().filter(|text| !text.is_empty()).map(network).collect::<Result<_, _>>().map(Balancers)
    }

    fn limits(&self) -> Result<server::Config, Usage> {
        let default = server::Config::default();
        let in_flight_bytes_max = self.in_flight_bytes_max.map_or(default.in_flight_bytes_max, Size::get);
        let limits = server::Config {
            connections_max: self.connections_max.unwrap_or(CONNECTIONS_MAX),
            connections_per_ip_max: self.connections_per_ip_max.unwrap_or(default.connections_per_ip_max),
            request_bytes_max: self.request_bytes_max.map_or(default.request_bytes_max, Size::get),
            in_flight_bytes_per_connection_max: in_flight_bytes_max / 2,
            in_flight_bytes_max,
            ..default
        };
        if limits.request_bytes_max > in_flight_bytes_max / 2 {
            let expected = format!("at least twice request-bytes-max, which is {}", limits.request_bytes_max);
            return Err(wrong(PLACE, "in-flight-bytes-max", &in_flight_bytes_max.to_string(), &expected));
        }
        limits.check().map_err(|error| Usage(format!("--{error}").replace('_', "-")))?;
        Ok(limits)
    }
}

/// Returns the names of the options for the second cluster.
pub(super) fn target_side() -> Side {
    let mut side = Side::TARGET;
    side.properties = "target-command-config";
    side
}
