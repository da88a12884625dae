//! Reads and writes the frames that the gateway exchanges with a broker.

use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use verbatim_net::Reader;
use verbatim_net::client::ClientError;
use verbatim_protocol::{RequestBody, api};

/// The metadata of a whole cluster must fit.
const RESPONSE_BYTES_MAX: u32 = 100 << 20;

pub(crate) fn own_frame<R: RequestBody>(version: i16, request: &R) -> Result<Bytes, api::EncodeError> {
    api::encode_with(R::KEY, version, 0, Some("verbatim-gateway"), &|out| request.encode_body(version, out))
}

pub(crate) async fn first_response(reader: &mut Reader) -> Option<Bytes> {
    let length = reader.read_u32().await.ok().filter(|length| *length <= RESPONSE_BYTES_MAX)?;
    let mut frame = Vec::new();
    let read = reader.take(length.into()).read_to_end(&mut frame).await.ok()?;
    (read.try_into() == Ok(length)).then(|| frame.into())
}

/// Puts the length before a frame.
pub(crate) fn framed(frame: Bytes) -> impl Buf {
    Buf::chain(std::io::Cursor::new(i32::try_from(frame.len()).unwrap_or(i32::MAX).to_be_bytes()), frame)
}

pub(crate) async fn within<T>(
    what: &'static str,
    waited: Duration,
    work: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    timeout(waited, work).await.unwrap_or(Err(ClientError::Timeout { what, waited }))
}

pub(crate) fn closed(reason: impl ToString) -> ClientError {
    ClientError::Closed { reason: reason.to_string() }
}
