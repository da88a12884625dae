//! The settings of a gateway.

use std::net::SocketAddr;

use verbatim_broker::Listener;
use verbatim_client::cluster::ClusterConfig;
use verbatim_net::server::{self, Protection};

/// The settings of a gateway.
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster, with the gateway's own login.
    pub cluster: ClusterConfig,
    /// The address for `bootstrap.servers`. The brokers get the ports after it, or any free ones if its port is 0.
    pub listener: Listener,
    /// The limits for clients.
    pub limits: server::Config,
    /// The address of the metrics and the status page.
    pub metrics: Option<(SocketAddr, Protection)>,
}
