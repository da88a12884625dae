//! Converts frames to requests with a checked header and a decoded body, and back.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use crate::api::{ApiKey, EncodeError, Request, encode_with};
use crate::shape::{self, Limits, Problem, ShapeError};

/// The header of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHead {
    /// The API.
    pub key: ApiKey,
    /// The version of the API.
    pub version: i16,
    /// The correlation id, which the response repeats.
    pub correlation_id: i32,
    /// The client id, if there is one.
    pub client_id: Option<StrBytes>,
}

/// A decoded request.
#[derive(Debug, Clone, PartialEq)]
pub struct Decoded {
    /// The header.
    pub head: RequestHead,
    /// The body.
    pub request: Request,
}

/// The reason why a request cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The API key is unknown.
    #[error("API key {key} version {version} is not known, correlation id {correlation_id}")]
    UnknownApi {
        /// The key received.
        key: i16,
        /// The version received.
        version: i16,
        /// The correlation id received.
        correlation_id: i32,
    },
    /// The version is not supported. Only for ApiVersions, the protocol defines a response to this (KIP-511).
    #[error("{} version {version} is not served, only {} to {}", .key.name(), .key.api().min, .key.api().max)]
    UnsupportedVersion {
        /// The API.
        key: ApiKey,
        /// The version received.
        version: i16,
        /// The correlation id received.
        correlation_id: i32,
    },
    /// The header is malformed.
    #[error("request header: {0}")]
    Header(ShapeError),
    /// The body does not match the API and version.
    #[error("{} v{version} request, correlation id {correlation_id}: {error}", .key.name())]
    Body {
        /// The API.
        key: ApiKey,
        /// The version.
        version: i16,
        /// The correlation id received.
        correlation_id: i32,
        /// The field and the problem.
        error: ShapeError,
    },
    /// The message library refuses a value, although the structure is correct.
    #[error("{} v{version} request, correlation id {correlation_id}: {problem}", .key.name())]
    Value {
        /// The API.
        key: ApiKey,
        /// The version.
        version: i16,
        /// The correlation id received.
        correlation_id: i32,
        /// The library's message.
        problem: String,
    },
}

/// A request whose lengths were checked, ready to be decoded.
#[derive(Debug, Clone)]
pub struct Checked {
    /// The header.
    pub head: RequestHead,
    /// Number of array elements and tagged fields in the body, which determine the memory for decoding.
    pub elements: usize,
    body: Bytes,
}

/// Decodes a request from the bytes of one frame (without the length). Byte fields such as records remain
/// slices of `frame` and are not copied.
///
/// # Errors
/// [`RequestError`]. Checks the header, the API key, the version and the body in this order.
pub fn decode(frame: &Bytes, limits: Limits) -> Result<Decoded, RequestError> {
    check(frame, limits, |_| true)?.decode()
}

/// Checks a request without decoding it or allocating memory. APIs for which `serves` is false are unknown.
///
/// # Errors
/// As [`decode`].
pub fn check(
    frame: &Bytes,
    limits: Limits,
    serves: impl Fn(ApiKey) -> bool,
) -> Result<Checked, RequestError> {
    let (key, version, correlation_id) = fixed_part(frame)?;
    let known = ApiKey::from_number(key).filter(|key| key.is_served() && serves(*key));
    let key = known.ok_or(RequestError::UnknownApi { key, version, correlation_id })?;
    if !key.api().serves(version) {
        return Err(RequestError::UnsupportedVersion { key, version, correlation_id });
    }
    let header_version = key.api().request_header_version(version);
    let header =
        shape::walk(shape::REQUEST_HEADER, header_version, frame, limits).map_err(RequestError::Header)?;
    let client_id = client_id(frame);
    let mut body = frame.slice(header.bytes.min(frame.len())..);
    if key == ApiKey::Metadata {
        // To request all topics, librdkafka 2 writes the null list in four bytes instead of a compact one,
        // which leaves three bytes at the end. Apache Kafka ignores such bytes, so they are permitted here as
        // well.
        let walked = shape::walk(shape::request(key), version, &body, limits);
        body.truncate(walked.map_or(body.len(), |walked| walked.bytes));
    }
    let elements = check_body(shape::request(key), version, &body, limits)
        .map_err(|error| RequestError::Body { key, version, correlation_id, error })?;
    let head = RequestHead { key, version, correlation_id, client_id };
    Ok(Checked { head, elements: elements.saturating_add(header.elements), body })
}

impl Checked {
    /// Decodes the body.
    ///
    /// # Errors
    /// [`RequestError::Value`].
    pub fn decode(self) -> Result<Decoded, RequestError> {
        let Self { head, mut body, .. } = self;
        let RequestHead { key, version, correlation_id, .. } = head;
        let request = Request::decode_walked(key, version, &mut body)
            .map_err(|problem| RequestError::Value { key, version, correlation_id, problem })?;
        if body.is_empty() {
            return Ok(Decoded { head, request });
        }
        let problem = format!("{} bytes left over after decoding", body.len());
        Err(RequestError::Value { key, version, correlation_id, problem })
    }
}

/// Encodes a whole frame: length, header and body.
///
/// # Errors
/// [`EncodeError`] if the body does not fit the version or the frame does not fit the length field.
pub fn encode(
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
    request: &Request,
) -> Result<Bytes, EncodeError> {
    encode_with(request.key(), version, correlation_id, client_id, &|out| request.encode_body(version, out))
}

/// Checks the structure of a body, refuses bytes after its last field, and returns the number of its
/// elements.
pub(crate) fn check_body(
    message: shape::Message,
    version: i16,
    body: &[u8],
    limits: Limits,
) -> Result<usize, ShapeError> {
    let walked = shape::walk(message, version, body, limits)?;
    match body.len().checked_sub(walked.bytes) {
        None | Some(0) => Ok(walked.elements),
        Some(left) => Err(ShapeError {
            field: "end of message".to_owned(),
            offset: walked.bytes,
            problem: Problem::Trailing { left },
        }),
    }
}

/// Reads API key, version and correlation id, which have the same position in every header version.
#[doc(hidden)]
pub fn fixed_part(frame: &[u8]) -> Result<(i16, i16, i32), RequestError> {
    let short = || {
        RequestError::Header(ShapeError {
            field: "request_api_key, request_api_version, correlation_id".to_owned(),
            offset: 0,
            problem: Problem::Short { needed: 8, left: frame.len() },
        })
    };
    let head = frame.first_chunk::<8>().ok_or_else(short)?;
    let [k0, k1, v0, v1, c0, c1, c2, c3] = *head;
    Ok((i16::from_be_bytes([k0, k1]), i16::from_be_bytes([v0, v1]), i32::from_be_bytes([c0, c1, c2, c3])))
}

/// Reads the client id of a checked header. Its length is in two bytes at position 8 in every header version.
fn client_id(frame: &Bytes) -> Option<StrBytes> {
    let [high, low] = *frame.get(8..)?.first_chunk::<2>()?;
    let length = usize::try_from(i16::from_be_bytes([high, low])).ok()?;
    let end = length.checked_add(10)?;
    if end > frame.len() {
        return None;
    }
    StrBytes::try_from(frame.slice(10..end)).ok()
}
