//! Encodes responses as frames for servers, and decodes them for clients.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::ApiVersion;

use crate::api::{APIS, Api, ApiKey, EncodeError, RequestBody, Response};
use crate::error::ErrorCode;
use crate::request::check_body;
use crate::shape::{self, Limits, Problem, ShapeError};

/// Encodes a whole frame: length, header in the appropriate version, and body.
///
/// # Errors
/// [`EncodeError`] if the body does not fit the version or the frame does not fit the length field.
pub fn encode(version: i16, correlation_id: i32, response: &Response) -> Result<Bytes, EncodeError> {
    let api = response.key().api();
    let mut out = BytesMut::new();
    out.put_u32(0);
    out.put_i32(correlation_id);
    if api.response_header_version(version) >= 1 {
        out.put_u8(0);
    }
    response.encode_body(version, &mut out)?;
    crate::frame::seal(out).ok_or_else(|| EncodeError {
        api: api.key,
        version,
        problem: "longer than 2147483647 bytes".to_owned(),
    })
}

/// Returns the body of an ApiVersions response: the advertised versions of all APIs for which `serves` is true.
pub fn api_versions(serves: impl Fn(ApiKey) -> bool) -> ApiVersionsResponse {
    let row = |api: &Api| {
        ApiVersion::default()
            .with_api_key(api.key.number())
            .with_min_version(api.advertised_min)
            .with_max_version(api.max)
    };
    ApiVersionsResponse::default().with_api_keys(APIS.iter().filter(|api| serves(api.key)).map(row).collect())
}

/// Returns the response to an ApiVersions request in an unsupported version: version 0 with error 35 and the
/// table (KIP-511).
///
/// # Errors
/// Does not occur in practice; all encoding functions have this type.
pub fn unsupported_api_versions(
    correlation_id: i32,
    serves: impl Fn(ApiKey) -> bool,
) -> Result<Bytes, EncodeError> {
    let body = api_versions(serves).with_error_code(ErrorCode::UnsupportedVersion.number());
    encode(0, correlation_id, &Response::ApiVersions(body))
}

/// The reason why a response cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ResponseError {
    /// The header is malformed.
    #[error("{} v{version} response's header: {error}", .key.name())]
    Header {
        /// The API.
        key: ApiKey,
        /// The version of the request.
        version: i16,
        /// The field and the problem.
        error: ShapeError,
    },
    /// The body does not match the API and version.
    #[error("{} v{version} response: {error}", .key.name())]
    Body {
        /// The API.
        key: ApiKey,
        /// The version of the request.
        version: i16,
        /// The field and the problem.
        error: ShapeError,
    },
    /// The message library refuses a value, although the structure is correct.
    #[error("{} v{version} response: {problem}", .key.name())]
    Value {
        /// The API.
        key: ApiKey,
        /// The version of the request.
        version: i16,
        /// The library's message.
        problem: String,
    },
}

/// Reads the correlation id from the frame of a response. It is the first field in every header version.
pub fn correlation_id(frame: &[u8]) -> Option<i32> {
    frame.first_chunk::<4>().map(|bytes| i32::from_be_bytes(*bytes))
}

/// Decodes the response to a request `R` of this version from the bytes of one frame (without the length).
///
/// An ApiVersions response with error 35 is read as version 0, regardless of the request's version (KIP-511).
///
/// # Errors
/// [`ResponseError`], naming API, version and field.
pub fn decode<R: RequestBody>(
    version: i16,
    frame: Bytes,
    limits: Limits,
) -> Result<R::Response, ResponseError> {
    let key = R::KEY;
    let (version, mut body) = check(key, version, &frame, limits)?;
    let response = R::decode_answer(version, &mut body).map_err(|problem| ResponseError::Value {
        key,
        version,
        problem,
    })?;
    if body.is_empty() {
        return Ok(response);
    }
    let problem = Problem::Trailing { left: body.len() };
    let error = ShapeError { field: "end of message".to_owned(), offset: 0, problem };
    Err(ResponseError::Body { key, version, error })
}

/// Checks the lengths in a response, and returns its version and body.
fn check(key: ApiKey, version: i16, frame: &Bytes, limits: Limits) -> Result<(i16, Bytes), ResponseError> {
    let version = if key == ApiKey::ApiVersions && is_version_refusal(frame) { 0 } else { version };
    let header_version = key.api().response_header_version(version);
    let header = shape::walk(shape::RESPONSE_HEADER, header_version, frame, limits)
        .map_err(|error| ResponseError::Header { key, version, error })?;
    let body = frame.slice(header.bytes.min(frame.len())..);
    check_body(shape::response(key), version, &body, limits).map_err(|error| ResponseError::Body {
        key,
        version,
        error,
    })?;
    Ok((version, body))
}

fn is_version_refusal(frame: &[u8]) -> bool {
    let code = ErrorCode::UnsupportedVersion.number().to_be_bytes();
    frame.get(4..6) == Some(code.as_slice())
}
