//! ListConfigResources, v0 and v1.
//!
//! - v0 returns the client-metrics subscriptions of KIP-714, of which there are none.
//! - v1 returns resources of the requested types, or of all types: topics (2), brokers (4), broker loggers
//!   (8, by the broker's id, as in Kafka), client metrics (16) and groups (32). There are none of the last
//!   two. Any other type is 35, UNSUPPORTED_VERSION.
//! - Needs DescribeConfigs for the cluster. Otherwise, the error is 31.

use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::configs::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use super::size::{Size, TooLarge};
use crate::access::Access;
use crate::acls::Operation;
use crate::host::Host;

/// All resource types in ascending order.
const TYPES: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

/// The first version in which a request names resource types.
const TYPES_FROM: i16 = 1;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    request: &ListConfigResourcesRequest,
) -> Result<ListConfigResourcesResponse, TooLarge> {
    if let Err(error) = access.cluster(Operation::DescribeConfigs) {
        return Ok(ListConfigResourcesResponse::default().with_error_code(error.code.number()));
    }
    let asked = &request.resource_types;
    if asked.iter().any(|kind| !TYPES.contains(kind)) {
        let code = ErrorCode::UnsupportedVersion.number();
        return Ok(ListConfigResourcesResponse::default().with_error_code(code));
    }
    let wanted = |kind: i8| {
        if version < TYPES_FROM { kind == CLIENT_METRICS } else { asked.is_empty() || asked.contains(&kind) }
    };
    if wanted(TOPIC) {
        let mut size = Size::new(host);
        let snapshot = host.catalogue.snapshot();
        snapshot.visible().try_for_each(|topic| size.add(1, topic.name.len()))?;
    }
    let listed = TYPES.into_iter().filter(|kind| wanted(*kind)).flat_map(|kind| resources(host, kind));
    Ok(ListConfigResourcesResponse::default().with_config_resources(listed.collect()))
}

fn resources(host: &Host, kind: i8) -> Vec<ConfigResource> {
    let names = match kind {
        TOPIC => host.catalogue.snapshot().visible().map(|topic| topic.name.clone()).collect(),
        BROKER | BROKER_LOGGER => vec![host.config.node_id.to_string()],
        _ => Vec::new(),
    };
    let resource = |name| {
        let name = StrBytes::from_string(name);
        ConfigResource::default().with_resource_name(name).with_resource_type(kind)
    };
    names.into_iter().map(resource).collect()
}
