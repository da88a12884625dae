//! Decodes a broker's response, and encodes it again after a change.
//!
//! It adds the results for the topics that the broker has not seen, and converts a response to the client's version.

use bytes::{BufMut as _, Bytes, BytesMut};
use verbatim_net::server::relay::Closed;
use verbatim_protocol::protocol::Encodable;
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{RequestBody, Response, messages, response};

use crate::messages::conversion::Conversion;
use crate::upstream::forwarded::Forwarded;

/// Adds the results for the topics that the broker has not seen.
pub(super) fn with_withheld(request: &Forwarded<'_>, frame: Bytes) -> Result<Bytes, Closed> {
    macro_rules! adding {
        ($($api:ident $request:ident $results:ident,)*) => {
            match request.withheld.as_deref() {
                $(Some(Response::$api(own)) => {
                    edited::<messages::$request>(request, frame, |all| all.$results.extend_from_slice(&own.$results))
                })*
                _ => Ok(frame),
            }
        };
    }
    adding! {
        Fetch FetchRequest responses,
        Metadata MetadataRequest topics,
        CreateTopics CreateTopicsRequest topics,
        DeleteTopics DeleteTopicsRequest responses,
        DeleteRecords DeleteRecordsRequest topics,
        CreatePartitions CreatePartitionsRequest results,
        AlterConfigs AlterConfigsRequest responses,
        IncrementalAlterConfigs IncrementalAlterConfigsRequest responses,
    }
}

pub(super) fn edited<R: RequestBody<Response: Encodable>>(
    request: &Forwarded<'_>,
    frame: Bytes,
    edit: impl FnOnce(&mut R::Response),
) -> Result<Bytes, Closed> {
    let mut response = decoded::<R>(request, frame)?;
    edit(&mut response);
    encoded::<R>(request, &response)
}

/// Converts a response to the client's version, if the broker has got the request in a `lowered` one.
pub(super) fn raised<R: RequestBody<Response: Encodable>>(
    request: &Forwarded<'_>,
    lowered: Option<i16>,
    frame: Bytes,
) -> Result<Bytes, Closed> {
    let Some(version) = lowered else { return Ok(frame) };
    encoded::<R>(request, &response::decode::<R>(version, frame, Limits::RESPONSE).map_err(Closed::because)?)
}

/// Does the same for a request that was converted before all other steps.
pub(super) fn in_clients_version(conversion: Option<&Conversion>, frame: Bytes) -> Result<Bytes, Closed> {
    match conversion {
        Some(conversion) => conversion.raise(frame).map_err(Closed::because),
        None => Ok(frame),
    }
}

pub(super) fn decoded<R: RequestBody>(request: &Forwarded<'_>, frame: Bytes) -> Result<R::Response, Closed> {
    response::decode::<R>(request.version, frame, Limits::RESPONSE).map_err(Closed::because)
}

pub(super) fn encoded<R: RequestBody<Response: Encodable>>(
    request: &Forwarded<'_>,
    response: &R::Response,
) -> Result<Bytes, Closed> {
    let mut frame = BytesMut::from(&request.correlation_id.to_be_bytes()[..]);
    // The header has no tagged fields.
    frame.put_bytes(0, usize::from(R::KEY.api().response_header_version(request.version) > 0));
    response.encode(&mut frame, request.version).map(|()| frame.freeze()).map_err(Closed::because)
}
