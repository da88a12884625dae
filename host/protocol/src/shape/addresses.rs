//! Replaces the addresses of brokers in a response without decoding it. Each is a node id, a host and a port in a row.

use bytes::Bytes;

use super::walk::hosts;
use super::{Limits, Message, RESPONSE_HEADER, ShapeError, response, share, walk, write};
use crate::ApiKey;

const SHARE_FETCH: i16 = 78;
const SHARE_ACKNOWLEDGE: i16 = 79;

/// Returns the shape of an API's response if it can contain the address of a broker in this version.
pub fn shape(key: i16, version: i16) -> Option<Message> {
    match (ApiKey::from_number(key), version) {
        (Some(key @ (ApiKey::Metadata | ApiKey::FindCoordinator | ApiKey::DescribeCluster)), _)
        | (Some(key @ ApiKey::Produce), 10..)
        | (Some(key @ ApiKey::Fetch), 16..) => Some(response(key)),
        _ if key == SHARE_FETCH => Some(share::FETCHED),
        _ if key == SHARE_ACKNOWLEDGE => Some(share::ACKNOWLEDGED),
        _ => None,
    }
}

/// Gives each broker in a frame the host and the port that `address_of` returns for its id, host and port. An empty host, as
/// in an error, remains.
pub fn replace<H: AsRef<str>>(
    (message, version): (Message, i16),
    frame: Bytes,
    mut address_of: impl FnMut(i32, &str, i32) -> (H, u16),
) -> Result<Bytes, ShapeError> {
    let is_flexible = version >= message.flexible_from;
    let header = walk(RESPONSE_HEADER, is_flexible.into(), &frame, Limits::RESPONSE)?.bytes;
    let (head, body) = frame.split_at_checked(header).unwrap_or_default();
    let found = hosts(message, version, body)?;
    if found.fields.is_empty() {
        return Ok(frame);
    }
    let number = |at: usize| {
        body.get(at..).and_then(|rest| rest.first_chunk().copied()).map_or(-1, i32::from_be_bytes)
    };
    let mut out = head.to_vec();
    let mut done = 0;
    for field in found.fields {
        let bytes = body.get(field.clone()).unwrap_or_default();
        let skipped =
            if is_flexible { bytes.iter().take_while(|byte| **byte >= 0x80).count() + 1 } else { 2 };
        let host = String::from_utf8_lossy(bytes.get(skipped..).unwrap_or_default());
        if host.is_empty() {
            continue;
        }
        let (own, port) = address_of(number(field.start.saturating_sub(4)), &host, number(field.end));
        out.extend_from_slice(body.get(done..field.start).unwrap_or_default());
        write::length(Some(own.as_ref().len()), 2, is_flexible, &mut out);
        out.extend_from_slice(own.as_ref().as_bytes());
        out.extend_from_slice(&i32::from(port).to_be_bytes());
        done = field.end + 4;
    }
    out.extend_from_slice(body.get(done..).unwrap_or_default());
    if let Some((place, size)) = found.tag_size {
        let mut encoded = Vec::new();
        write::varint((size + out.len()).saturating_sub(frame.len()), &mut encoded);
        out.splice(header + place.start..header + place.end, encoded);
    }
    Ok(out.into())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::*;
    use kafka_protocol::protocol::{Encodable, StrBytes};

    use super::*;

    /// Checks that the result equals the response that a broker with the new address would send.
    fn check<T: Encodable>(
        key: i16,
        versions: std::ops::RangeInclusive<i16>,
        with: impl Fn(StrBytes, i32) -> T,
    ) {
        let long = "x".repeat(200);
        for (version, (old, new)) in
            versions.flat_map(|version| [(version, ("a", &*long)), (version, (&*long, "b"))])
        {
            let message = shape(key, version).unwrap();
            let frame = |host: &str, port| {
                let mut frame = BytesMut::zeroed(4 + usize::from(version >= message.flexible_from));
                with(host.to_owned().into(), port).encode(&mut frame, version).unwrap();
                frame.freeze()
            };
            let replaced = replace((message, version), frame(old, 9092), |node, host, port| {
                assert_eq!((node, host, port), (7, old, 9092));
                (new, 50_000)
            });
            assert_eq!(replaced.unwrap(), frame(new, 50_000), "API {key}, version {version}");
            assert_eq!(
                replace((message, version), frame("", -1), |_, _, _| (new, 1)).unwrap(),
                frame("", -1)
            );
        }
    }

    #[test]
    fn each_response_with_addresses_gets_the_new_ones() {
        macro_rules! list {
            ($response:ty, $list:ident, $node:ty, $id:ident) => {
                |host, port| {
                    <$response>::default().$list(vec![
                        <$node>::default()
                            .$id(7.into())
                            .with_host(host)
                            .with_port(port);
                        3
                    ])
                }
            };
        }
        check(
            0,
            10..=13,
            list!(ProduceResponse, with_node_endpoints, produce_response::NodeEndpoint, with_node_id),
        );
        check(
            1,
            16..=18,
            list!(FetchResponse, with_node_endpoints, fetch_response::NodeEndpoint, with_node_id),
        );
        check(
            3,
            0..=13,
            list!(MetadataResponse, with_brokers, metadata_response::MetadataResponseBroker, with_node_id),
        );
        check(10, 0..=3, |host, port| {
            FindCoordinatorResponse::default().with_node_id(7.into()).with_host(host).with_port(port)
        });
        check(
            10,
            4..=6,
            list!(
                FindCoordinatorResponse,
                with_coordinators,
                find_coordinator_response::Coordinator,
                with_node_id
            ),
        );
        check(
            60,
            0..=2,
            list!(
                DescribeClusterResponse,
                with_brokers,
                describe_cluster_response::DescribeClusterBroker,
                with_broker_id
            ),
        );
        check(
            78,
            1..=1,
            list!(ShareFetchResponse, with_node_endpoints, share_fetch_response::NodeEndpoint, with_node_id),
        );
        check(
            79,
            1..=1,
            list!(
                ShareAcknowledgeResponse,
                with_node_endpoints,
                share_acknowledge_response::NodeEndpoint,
                with_node_id
            ),
        );
    }
}
