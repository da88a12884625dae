//! SaslHandshake, v0 and v1.
//!
//! - A [secured listener](verbatim_net::server::Protection) answers this request itself. Others return 34, ILLEGAL_SASL_STATE,
//!   as in Apache Kafka.

use kafka_protocol::messages::SaslHandshakeResponse;
use verbatim_protocol::error::ErrorCode;

pub(super) fn handle() -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.number())
}
