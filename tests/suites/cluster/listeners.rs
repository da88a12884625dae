//! Brokers and clients use different listeners, and each of them has its own addresses.

use super::{NODE, PATIENCE, Trial};
use anyhow::ensure;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use verbatim_protocol::messages::MetadataRequest;
use verbatim_protocol::messages::metadata_response::MetadataResponseBroker;
use verbatim_tests::client::Client;

/// Brokers connect to each other by their own listener, and clients by the one named PLAINTEXT.
pub(super) const SETTINGS: [&str; 3] = [
    "listeners=INTERNAL://127.0.0.1:0",
    "inter.broker.listener.name=INTERNAL",
    "listener.security.protocol.map=CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,PLAINTEXT:PLAINTEXT",
];

impl Trial {
    /// Checks that host and stock brokers name the same addresses to clients of the same listener.
    pub(super) fn each_listener_has_its_own_addresses(&self, internal: SocketAddr) -> anyhow::Result<()> {
        let mut seen = BTreeSet::new();
        for own in [self.host.address(), internal] {
            let same = verbatim_tests::wait_for("equal addresses", PATIENCE, || {
                let all = addresses_at(own)?;
                let Some(&stock) = all.get(&1) else { return Ok(None) };
                let is_complete = all.len() == 4 && all.get(&NODE) == Some(&own);
                Ok((is_complete && addresses_at(stock)? == all).then_some(all))
            })?;
            seen.extend(same.into_values());
        }
        ensure!(seen.len() == 8, "{seen:?}");
        Ok(())
    }
}

/// Returns the addresses of all brokers, as the one at this address describes them.
fn addresses_at(address: SocketAddr) -> anyhow::Result<BTreeMap<i32, SocketAddr>> {
    let response =
        Client::connect(address)?.call(&MetadataRequest::default().with_topics(Some(Vec::new())))?;
    let broker = |broker: &MetadataResponseBroker| {
        anyhow::Ok((broker.node_id.0, format!("{}:{}", broker.host.as_str(), broker.port).parse()?))
    };
    response.brokers.iter().map(broker).collect()
}
