//! Keeps listing the broker ids that a switch has removed.
//!
//! A producer of librdkafka waits for ever for a group coordinator that is no longer listed. At its port, any broker tells it to find the new one.

use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::MetadataResponse;
use verbatim_protocol::messages::metadata_response::MetadataResponseBroker;
use verbatim_switch::Eras;

use crate::brokers::{Brokers, ids};
use crate::clusters::Role;

const LISTED_MS: i64 = 24 * 3_600_000;

pub(crate) fn has_former(eras: &Eras) -> bool {
    // A wave removes brokers only if it is the last one to return.
    let mut switches = eras.all().filter(|era| eras.away.is_none() || era.number == eras.rest.number);
    switches.any(|era| era.number > 0 && now_ms().saturating_sub(era.handover.at_ms) < LISTED_MS)
}

/// Adds them to a response. `role` is that of the cluster with the route.
pub(crate) fn add_former(brokers: &Brokers, role: Role, eras: &Eras, response: &mut MetadataResponse) {
    // Like Kafka, list no address whose broker is down: tools would wait for it.
    let is_up = |id| {
        let own = brokers.behind_alias(role, id);
        own.is_none_or(|own| response.brokers.iter().any(|broker| broker.node_id.0 == own))
    };
    let former = brokers
        .absent_from(role)
        .into_iter()
        .filter(|(id, _)| eras.away.is_none() || ids::real(*id).is_none())
        .filter(|(id, _)| is_up(*id))
        .map(|(id, port)| {
            MetadataResponseBroker::default()
                .with_node_id(id.into())
                .with_host(brokers.host_of(id).into_owned().into())
                .with_port(port.into())
        });
    let former = Vec::from_iter(former);
    response.brokers.extend(former);
}
