//! DescribeCluster, v0 to v2.
//!
//! - Returns the single broker, which is also the controller, and the cluster id, which is chosen when the
//!   data folder is created. A member of a cluster returns all its brokers.
//! - Endpoint type 1 (brokers) is supported. Type 2 (controllers) is 114, MISMATCHED_ENDPOINT_TYPE. Any other
//!   is 115, UNSUPPORTED_ENDPOINT_TYPE.
//! - Authorized operations are included on request. The broker is never fenced (v2).

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::{from_image, operations};
use crate::access::Access;
use crate::errors::ApiError;
use crate::host::Host;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    request: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let response = DescribeClusterResponse::default()
        .with_cluster_id(StrBytes::from_string(host.catalogue.snapshot().cluster_id.clone()));
    if version >= 1 && request.endpoint_type != BROKERS {
        let code = if request.endpoint_type == CONTROLLERS {
            ErrorCode::MismatchedEndpointType
        } else {
            ErrorCode::UnsupportedEndpointType
        };
        let text = format!("endpoint_type must be 1 (brokers), endpoint_type=`{}`", request.endpoint_type);
        let (code, text) = ApiError::new(code, text).fields();
        return response.with_error_code(code).with_error_message(text);
    }
    let operations = operations::on_cluster(access, request.include_cluster_authorized_operations);
    let response = response.with_cluster_authorized_operations(operations);
    let brokers = match &host.cluster {
        Some(cluster) => from_image::brokers(&cluster.member.image(), request.include_fenced_brokers),
        None => vec![DescribeClusterBroker::default().with_broker_id(host.node())],
    };
    response.with_endpoint_type(BROKERS).with_controller_id(host.node()).with_brokers(brokers)
}
