//! InitProducerId, v0 to v5.
//!
//! - An idempotent producer gets a new id with epoch 0. The id consists of the data folder's random 31-bit
//!   prefix and a counter, so it does not conflict with ids in mirrored logs.
//! - A producer that sends its previous id and epoch (since v3) also gets a new id, which is always valid for
//!   an idempotent producer.
//! - Needs IdempotentWrite for the cluster, or Write for any topic. Otherwise, the error is 31.
//!
//! Not supported: transactional ids, which are refused with 53, TRANSACTIONAL_ID_AUTHORIZATION_FAILED (R36b),
//! or with 42 if they are empty, as in Kafka.

use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::{CLUSTER, Operation, Resource};
use crate::errors::ApiError;
use crate::host::Host;

pub(super) fn handle(
    host: &Host,
    access: &Access,
    request: &InitProducerIdRequest,
) -> InitProducerIdResponse {
    if let Err(error) = check_access(access, request) {
        return refused(error.code);
    }
    if request.transactional_id.as_ref().is_some_and(|id| id.is_empty()) {
        return refused(ErrorCode::InvalidRequest);
    }
    if request.transactional_id.is_some() {
        return refused(ErrorCode::TransactionalIdAuthorizationFailed);
    }
    match host.catalogue.producer_id() {
        Ok(id) => InitProducerIdResponse::default().with_producer_id(ProducerId(id)).with_producer_epoch(0),
        Err(error) => refused(error.code),
    }
}

/// Checks whether the client may get a producer id.
pub(super) fn check_access(access: &Access, request: &InitProducerIdRequest) -> Result<(), ApiError> {
    match &request.transactional_id {
        Some(id) => access.transaction(Operation::Write, id),
        None if access.may(Operation::IdempotentWrite, Resource::Cluster, CLUSTER) => Ok(()),
        None if access.may_write_anywhere() => Ok(()),
        None => access.cluster(Operation::IdempotentWrite),
    }
}

pub(super) fn refused(code: ErrorCode) -> InitProducerIdResponse {
    let response = InitProducerIdResponse::default().with_error_code(code.number());
    response.with_producer_id(ProducerId(-1)).with_producer_epoch(-1)
}
