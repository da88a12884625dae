//! Hides the addresses for which the gateway has no port.

use verbatim_protocol::messages::{DescribeConfigsResponse, DescribeQuorumResponse};

use crate::messages::items::BROKER;

/// The suffixes of the broker configs that contain addresses.
const NAMES: [&str; 6] =
    ["listeners", "host.name", "quorum.voters", "bootstrap.servers", "zookeeper.connect", "advertised.port"];

/// Removes the values of these configs.
pub(super) fn configs(response: &mut DescribeConfigsResponse) {
    let configs = response
        .results
        .iter_mut()
        .filter(|result| result.resource_type == BROKER)
        .flat_map(|result| &mut result.configs);
    for config in configs
        .filter(|config| config.value.is_some() && NAMES.iter().any(|name| config.name.ends_with(name)))
    {
        config.value = None;
        config.synonyms.iter_mut().for_each(|synonym| synonym.value = None);
    }
}

pub(super) fn controllers(response: &mut DescribeQuorumResponse) {
    response.nodes.iter_mut().for_each(|node| node.listeners.clear());
}
