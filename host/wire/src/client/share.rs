//! Requests about the positions of share groups (KIP-932). They are not in [`ApiKey`](crate::ApiKey), because programs
//! may match all of its variants.

use bytes::BytesMut;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use super::{Boxed, ClientError, Connection};
use crate::error::ErrorCode;
use crate::shape::{self, Message};

const DESCRIBE: i16 = 90;
const ALTER: i16 = 91;
const VERSION: i16 = 0;

impl Connection {
    /// Sends DescribeShareGroupOffsets.
    ///
    /// # Errors
    /// As [`Connection::send`]. A broker without this API is [`ClientError::Refused`] with UNSUPPORTED_VERSION.
    pub fn describe_share_offsets<'a>(
        &'a self,
        request: &'a DescribeShareGroupOffsetsRequest,
    ) -> Boxed<'a, DescribeShareGroupOffsetsResponse> {
        Box::pin(self.call_share(DESCRIBE, request, shape::share::DESCRIBED))
    }

    /// Sends AlterShareGroupOffsets.
    ///
    /// # Errors
    /// As [`Connection::describe_share_offsets`].
    pub fn alter_share_offsets<'a>(
        &'a self,
        request: &'a AlterShareGroupOffsetsRequest,
    ) -> Boxed<'a, AlterShareGroupOffsetsResponse> {
        Box::pin(self.call_share(ALTER, request, shape::share::ALTERED))
    }

    async fn call_share<A: Decodable>(
        &self,
        key: i16,
        request: &impl Encodable,
        answer: Message,
    ) -> Result<A, ClientError> {
        if self.versions().range_of(key).is_none_or(|(min, _)| min > VERSION) {
            return Err(ClientError::Refused { code: ErrorCode::UnsupportedVersion.number() });
        }
        let malformed = |problem: String| ClientError::Closed {
            reason: format!("malformed message of API {key}: {problem}"),
        };
        let mut body = BytesMut::new();
        request.encode(&mut body, VERSION).map_err(|error| malformed(error.to_string()))?;
        let frame = self.call_raw((key, VERSION), &body).await?;
        let walk = |message, version, bytes: &[u8]| {
            shape::walk(message, version, bytes, self.config.limits)
                .map_err(|error| malformed(error.to_string()))
        };
        let header = walk(shape::RESPONSE_HEADER, 1, &frame)?;
        let mut body = frame.slice(header.bytes.min(frame.len())..);
        walk(answer, VERSION, &body)?;
        A::decode(&mut body, VERSION).map_err(|error| malformed(error.to_string()))
    }
}
