//! Finds out which broker a new connection is meant for.
//!
//! If brokers have names, a client whose server name is missing or does not fit the pattern is served as at the bootstrap address.

use std::net::IpAddr;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::{Brokers, Entrance};

/// Another gateway may have told the client of a new broker before this one has asked the cluster again.
const KNOWN_WITHIN: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn find(brokers: &Brokers, port: u16, name: Option<&str>, client: IpAddr) -> Entrance {
    let Some(names) = &brokers.names else {
        return if port == brokers.bootstrap.port() { Entrance::Bootstrap } else { Entrance::Port(port) };
    };
    let is_due = || brokers.unknown_names.is_due(name.map(str::to_owned));
    let Some(id) = name.and_then(|name| names.id_in(name)) else {
        let pattern = names.to_string();
        let bootstrap = brokers.host.as_str();
        match name {
            Some(name) if !name.eq_ignore_ascii_case(bootstrap.trim_end_matches('.')) && is_due() => {
                tracing::warn!(
                    name, %client, bootstrap, pattern,
                    "a client has asked for an unknown server name, and is served as at the bootstrap address; if it means a broker, correct --advertise-brokers"
                )
            }
            None if bootstrap.parse::<IpAddr>().is_err() && is_due() => tracing::warn!(
                %client, bootstrap,
                "a client has sent no server name, and is served as at the bootstrap address; if it means a broker, let it send SNI, and let the load balancer pass TLS through"
            ),
            _ => {}
        }
        return Entrance::Bootstrap;
    };
    let known = async {
        while !brokers.has(id) {
            sleep(INTERVAL).await;
        }
    };
    if timeout(KNOWN_WITHIN, known).await.is_err() && is_due() {
        tracing::warn!(name, %client, "a client has asked for an unknown server name: the cluster has no broker {id}");
    }
    Entrance::Name(id)
}
