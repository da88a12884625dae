//! The settings of a gateway.

use std::net::SocketAddr;

use verbatim_client::cluster::ClusterConfig;
use verbatim_net::server::{self, Balancers, Listener, Protection};

use crate::brokers::BrokerNames;
use crate::logins::Logins;

/// How a gateway and its clients reach a cluster.
pub struct Access {
    /// The addresses, with the gateway's own login.
    pub own: ClusterConfig,
    /// The logins of the clients.
    pub logins: Logins,
}

/// The settings of a gateway.
pub struct Config {
    /// The cluster of `--bootstrap-server`.
    pub cluster: Access,
    /// The cluster to which a live migration may move the clients.
    pub target: Option<Access>,
    /// The address for `bootstrap.servers`. The brokers get the ports after it, or any free ones if its port is 0.
    pub listener: Listener,
    /// The host names of the brokers, if they share the port of the listener.
    pub broker_names: Option<BrokerNames>,
    /// The load balancers that send the addresses of their clients.
    pub balancers: Balancers,
    /// The limits for clients.
    pub limits: server::Config,
    /// The address of the metrics and the status page.
    pub metrics: Option<(SocketAddr, Protection)>,
}
