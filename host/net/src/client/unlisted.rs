//! Requests about the positions of share groups (KIP-932), and about transactions. They are not in [`ApiKey`](verbatim_protocol::ApiKey), because programs
//! may match all of its variants.

use bytes::BytesMut;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    EndTxnRequest, EndTxnResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::shape::{self, Message};

use super::{Boxed, ClientError, Connection};

/// The keys and versions. Those for transactions are the last ones before KIP-890, in which a client adds its partitions.
const ADD_PARTITIONS: (i16, i16) = (24, 3);
const END_TXN: (i16, i16) = (26, 3);
const DESCRIBE: (i16, i16) = (90, 0);
const ALTER: (i16, i16) = (91, 0);

impl Connection {
    /// Sends DescribeShareGroupOffsets.
    ///
    /// # Errors
    /// As [`Connection::send`]. A broker without this API is [`ClientError::Refused`] with UNSUPPORTED_VERSION.
    pub fn describe_share_offsets<'a>(
        &'a self,
        request: &'a DescribeShareGroupOffsetsRequest,
    ) -> Boxed<'a, DescribeShareGroupOffsetsResponse> {
        Box::pin(self.call_unlisted(DESCRIBE, request, shape::share::DESCRIBED))
    }

    /// Sends AlterShareGroupOffsets.
    ///
    /// # Errors
    /// As [`Connection::describe_share_offsets`].
    pub fn alter_share_offsets<'a>(
        &'a self,
        request: &'a AlterShareGroupOffsetsRequest,
    ) -> Boxed<'a, AlterShareGroupOffsetsResponse> {
        Box::pin(self.call_unlisted(ALTER, request, shape::share::ALTERED))
    }

    /// Sends AddPartitionsToTxn in version 3.
    ///
    /// # Errors
    /// As [`Connection::describe_share_offsets`].
    pub fn add_partitions_to_txn<'a>(
        &'a self,
        request: &'a AddPartitionsToTxnRequest,
    ) -> Boxed<'a, AddPartitionsToTxnResponse> {
        Box::pin(self.call_unlisted(ADD_PARTITIONS, request, shape::transactions::ADDED))
    }

    /// Sends EndTxn in version 3.
    ///
    /// # Errors
    /// As [`Connection::describe_share_offsets`].
    pub fn end_txn<'a>(&'a self, request: &'a EndTxnRequest) -> Boxed<'a, EndTxnResponse> {
        Box::pin(self.call_unlisted(END_TXN, request, shape::transactions::ENDED))
    }

    /// Sends a request of any other API in a flexible version, given the shape of its response.
    #[doc(hidden)]
    pub async fn call_unlisted<A: Decodable>(
        &self,
        (key, version): (i16, i16),
        request: &impl Encodable,
        response: Message,
    ) -> Result<A, ClientError> {
        if self.versions().range_of(key).is_none_or(|(min, max)| !(min..=max).contains(&version)) {
            return Err(ClientError::Refused { code: ErrorCode::UnsupportedVersion.number() });
        }
        let malformed = |problem: String| ClientError::Closed {
            reason: format!("malformed message of API {key}: {problem}"),
        };
        let mut body = BytesMut::new();
        request.encode(&mut body, version).map_err(|error| malformed(error.to_string()))?;
        let frame = self.call_raw((key, version), &body).await?;
        let walk = |message, version, bytes: &[u8]| {
            shape::walk(message, version, bytes, self.config.limits)
                .map_err(|error| malformed(error.to_string()))
        };
        let header = walk(shape::RESPONSE_HEADER, 1, &frame)?;
        let mut body = frame.slice(header.bytes.min(frame.len())..);
        walk(response, version, &body)?;
        // All of these responses begin with the throttle time.
        self.throttle.note(body.first_chunk().copied().map_or(0, i32::from_be_bytes));
        A::decode(&mut body, version).map_err(|error| malformed(error.to_string()))
    }
}
