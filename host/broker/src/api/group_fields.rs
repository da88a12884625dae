//! Functions shared by the requests for consumer groups.

use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

/// The maximum length of a protocol name or instance id in bytes.
const NAME_BYTES_MAX: usize = 255;

/// Returns true if responses of every version can contain the names.
pub(super) fn are_short<'a>(names: impl IntoIterator<Item = &'a StrBytes>) -> bool {
    names.into_iter().all(|name| name.len() <= NAME_BYTES_MAX)
}

/// Returns the error code for a response.
pub(super) fn code(outcome: Result<(), ErrorCode>) -> i16 {
    outcome.err().unwrap_or(ErrorCode::None).number()
}
