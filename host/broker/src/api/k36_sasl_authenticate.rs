//! SaslAuthenticate, v0 to v2.
//!
//! - A [secured listener](verbatim_net::server::Protection) answers this request itself. Others return 34, ILLEGAL_SASL_STATE.

use kafka_protocol::messages::SaslAuthenticateResponse;
use verbatim_protocol::error::ErrorCode;

use crate::errors::ApiError;

pub(super) fn handle() -> SaslAuthenticateResponse {
    let text = "this listener does not support SASL authentication";
    let (code, text) = ApiError::new(ErrorCode::IllegalSaslState, text).fields();
    SaslAuthenticateResponse::default().with_error_code(code).with_error_message(text)
}
