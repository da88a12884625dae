//! FindCoordinator, v0 to v6.
//!
//! - Groups (key type 0) are coordinated by this host. A group id that is empty or longer than 1,000 bytes is
//!   24.
//! - Transactions (key type 1) have no coordinator. The error is chosen so that a transactional producer
//!   fails immediately: Java clients, which use v4 or later, show the message of 42, INVALID_REQUEST.
//!   librdkafka, which uses v2, treats only 53, TRANSACTIONAL_ID_AUTHORIZATION_FAILED, as fatal.
//! - Share groups (key type 2) have no coordinator either. Their keys are answered with 15,
//!   COORDINATOR_NOT_AVAILABLE.
//! - Needs Describe for the group (otherwise 30) or transactional id (otherwise 53), and ClusterAction for share
//!   groups (otherwise 31).
//! - Other key types are 42, INVALID_REQUEST. A key that is named several times is answered once.
//!
//! Not supported: coordinators of transactions and share groups.

use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

use super::names;
use crate::access::Access;
use crate::acls::Operation;
use crate::errors::ApiError;
use crate::groups::coordinator::check_id;
use crate::host::Host;

/// The first version in which a request names several keys.
pub(super) const BATCHED_FROM: i16 = 4;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    version: i16,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let kind = request.key_type;
    if version >= BATCHED_FROM {
        let responses = names::once(request.coordinator_keys, StrBytes::clone)
            .map(|key| coordinator(host, access, version, kind, key));
        return FindCoordinatorResponse::default().with_coordinators(responses.collect());
    }
    single(coordinator(host, access, version, kind, request.key))
}

/// Returns the response of a version that names only one key.
pub(super) fn single(one: Coordinator) -> FindCoordinatorResponse {
    FindCoordinatorResponse::default()
        .with_error_code(one.error_code)
        .with_error_message(one.error_message)
        .with_node_id(one.node_id)
        .with_port(one.port)
}

fn coordinator(host: &Host, access: &Access, version: i16, kind: i8, key: StrBytes) -> Coordinator {
    let judged = check_access(access, kind, &key).and_then(|()| judge(version, kind, &key));
    match judged {
        Ok(()) => Coordinator::default().with_key(key).with_node_id(host.node()).with_port(-1),
        Err(error) => refused(key, &error),
    }
}

pub(super) fn refused(key: StrBytes, error: &ApiError) -> Coordinator {
    let (code, text) = error.fields();
    Coordinator::default()
        .with_key(key)
        .with_node_id(BrokerId(-1))
        .with_port(-1)
        .with_error_code(code)
        .with_error_message(text)
}

/// Checks whether the client may find the coordinator of a group or transactional id.
pub(super) fn check_access(access: &Access, kind: i8, key: &str) -> Result<(), ApiError> {
    match kind {
        0 => access.group(Operation::Describe, key),
        1 => access.transaction(Operation::Describe, key),
        2 => access.cluster(Operation::ClusterAction),
        _ => Ok(()),
    }
}

fn judge(version: i16, kind: i8, key: &str) -> Result<(), ApiError> {
    let (code, text) = match kind {
        0 => {
            let text = || format!("a group id must have 1 to 1000 bytes, bytes=`{}`", key.len());
            return check_id(key).map_err(|code| ApiError::new(code, text()));
        }
        1 => {
            let code = if version >= BATCHED_FROM {
                ErrorCode::InvalidRequest
            } else {
                ErrorCode::TransactionalIdAuthorizationFailed
            };
            let text = "this host does not support transactions: produce without a transactional id and without exactly-once \
                        semantics, or to a Kafka cluster";
            (code, text.to_owned())
        }
        2 => (ErrorCode::CoordinatorNotAvailable, "this version does not support share groups".to_owned()),
        _ => (
            ErrorCode::InvalidRequest,
            format!("key_type must be 0 (group), 1 (transaction) or 2 (share group), key_type=`{kind}`"),
        ),
    };
    Err(ApiError::new(code, text))
}
