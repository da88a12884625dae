//! Keeps listing the broker ids that a switch has removed.
//!
//! A producer of librdkafka waits for ever for a group coordinator that is no longer listed. At its port, any broker tells it to find the new one.

use verbatim_protocol::clock::now_ms;
use verbatim_protocol::messages::MetadataResponse;
use verbatim_protocol::messages::metadata_response::MetadataResponseBroker;
use verbatim_switch::Era;

use crate::shared::Shared;

const LISTED_MS: i64 = 24 * 3_600_000;

pub(crate) fn has_former(era: &Era) -> bool {
    era.number > 0 && now_ms().saturating_sub(era.handover.at_ms) < LISTED_MS
}

pub(crate) fn add_former(shared: &Shared, era: &Era, response: &mut MetadataResponse) {
    let former = shared.brokers.absent_from(shared.side(era).role).into_iter().map(|(id, port)| {
        MetadataResponseBroker::default()
            .with_node_id(id.into())
            .with_host(shared.brokers.host_of(id).into_owned().into())
            .with_port(port.into())
    });
    response.brokers.extend(former);
}
