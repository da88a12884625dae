//! Functions shared by the requests for ACLs.

use verbatim_protocol::error::ErrorCode;

use crate::access::Access;
use crate::acls::Operation;
use crate::acls::filter::{Asked, Filter};
use crate::errors::ApiError;
use crate::host::Host;

/// Checks that the client may describe or alter ACLs, and that the host has an authorizer.
pub(super) fn check(host: &Host, access: &Access, operation: Operation) -> Result<(), ApiError> {
    access.cluster(operation)?;
    if host.config.authorizer.is_some() {
        return Ok(());
    }
    let text = "this host has no authorizer: start it with --authorizer";
    Err(ApiError::new(ErrorCode::SecurityDisabled, text))
}

/// Reads a filter.
///
/// # Errors
/// Returns INVALID_REQUEST with field and value.
pub(super) fn filter(asked: Asked<'_>) -> Result<Filter<'_>, ApiError> {
    Filter::read(asked).map_err(|(field, number)| unknown(field, number))
}

/// Creates the error for a number that has no meaning.
pub(super) fn unknown(field: &str, number: i8) -> ApiError {
    let text = format!("{field} must be a number that Kafka defines, {field}=`{number}`");
    ApiError::new(ErrorCode::InvalidRequest, text)
}
