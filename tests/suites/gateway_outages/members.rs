//! Group members of franz-go with its defaults. It keeps a coordinator until a connection is refused, which a gateway's port never does.

use super::lost_broker::create;
use crate::gateway::wire::{Wire, produce};
use crate::gateway_differential::client::{Client, To};
use crate::gateway_differential::topics::produced;
use crate::gateway_faults::application::{ACKNOWLEDGED, Application};
use crate::gateway_faults::load::start;
use crate::gateway_faults::site::eventually;
use anyhow::{Context as _, ensure};
use std::net::SocketAddr;
use verbatim_protocol::messages::FindCoordinatorRequest;
use verbatim_tests::{BesideLog as _, tools};

/// Broker 1 leads it, so no failed fetch makes a member ask for new metadata.
const TOPIC: &str = "joined";

pub(super) struct Members {
    first: SocketAddr,
    members: Vec<Application>,
    values: Vec<(String, String)>,
}

impl Members {
    /// Starts a member of each protocol at each of these addresses, each in a group of its own with this coordinator. `first` is broker 1.
    pub(super) fn start(
        first: SocketAddr,
        coordinator: i32,
        addresses: &[(&'static str, SocketAddr)],
    ) -> anyhow::Result<Self> {
        create(first, TOPIC, &[&[1, 2, 3]])?;
        let mut members = Vec::new();
        for &(way, address) in addresses {
            for protocol in ["classic", "consumer"] {
                let find = || group_at(first, coordinator, &format!("{way}-{protocol}"));
                let group = eventually("a group with this coordinator", find)?;
                members.push(start(
                    way,
                    tools::find("go-member")?,
                    &[&address.to_string(), TOPIC, &group, protocol],
                )?);
            }
        }
        Ok(Self { first, members, values: Vec::new() })
    }

    /// Writes a value, and waits until each member has committed it. None may have had an error, or read a value twice.
    pub(super) fn commit(&mut self, value: &str) -> anyhow::Result<()> {
        let leader = To::Leader(TOPIC.to_owned(), 0);
        let request = produce(TOPIC, &[value])?;
        let response = Client::new(self.first, "").call(&leader, (9, &request), |one| produced(one).0)?;
        ensure!(produced(&response).0 == 0, "{response:?}");
        self.values.push((value.to_owned(), ACKNOWLEDGED.to_owned()));
        self.members.iter().try_for_each(|member| {
            let reported = eventually(&format!("commit of {value}"), || {
                let results = member.results()?;
                ensure!(results.len() >= self.values.len(), "{results:?}");
                Ok(results)
            });
            let is_right = reported.and_then(|results| {
                ensure!(results == self.values, "the member has reported {results:?}");
                Ok(())
            });
            is_right.beside(member.name, || member.log())
        })
    }
}

fn group_at(broker: SocketAddr, coordinator: i32, prefix: &str) -> anyhow::Result<String> {
    let keys = (0..10).map(|number| format!("{prefix}-{number}").into());
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys.collect());
    let found = Wire::connect(broker)?.call(4, &request)?.coordinators;
    let group = found.iter().find(|one| one.error_code == 0 && one.node_id == coordinator);
    Ok(group.with_context(|| format!("{found:?}"))?.key.to_string())
}
