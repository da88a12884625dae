//! Converts a request to an earlier version, and its response back. Makes no request.

use bytes::Bytes;
use verbatim_protocol::frame::LENGTH_BYTES;
use verbatim_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use verbatim_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use verbatim_protocol::messages::{
    GroupId, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest, OffsetFetchResponse,
};
use verbatim_protocol::request::{self, Decoded, RequestHead};
use verbatim_protocol::shape::Limits;
use verbatim_protocol::{Request, Response, response};

/// The first version of OffsetFetch with a list of groups.
const GROUPS_FROM: i16 = 8;
/// The lowest special timestamp that every version of ListOffsets knows.
const EARLIEST: i64 = -2;

/// What is needed to give a client the response to a converted request about offsets.
pub(crate) struct Conversion {
    head: RequestHead,
    lowered: i16,
    kind: Kind,
}

enum Kind {
    ListOffsets,
    OffsetCommit,
    /// With the group that the earlier version does not name in its response.
    OffsetFetch(Option<GroupId>),
}

impl Conversion {
    /// Returns the request in the `lowered` version, unless it is of another API or would lose its meaning.
    pub(crate) fn of_offsets(frame: &Bytes, lowered: i16) -> Option<(Bytes, Self)> {
        let Decoded { head, mut request } = request::decode(frame, Limits::RESPONSE).ok()?;
        let kind = match &mut request {
            Request::ListOffsets(request) if asks_only_for_times_and_ends(request) => Kind::ListOffsets,
            Request::OffsetCommit(_) => Kind::OffsetCommit,
            Request::OffsetFetch(request) if (lowered + 1..=head.version).contains(&GROUPS_FROM) => {
                *request = of_only_group(request)?;
                Kind::OffsetFetch(Some(request.group_id.clone()))
            }
            Request::OffsetFetch(_) => Kind::OffsetFetch(None),
            _ => return None,
        };
        Some((encoded(&head, lowered, &request)?, Self { head, lowered, kind }))
    }

    /// Returns the response in the client's version.
    pub(crate) fn raise(&self, frame: Bytes) -> anyhow::Result<Bytes> {
        let version = self.lowered;
        let limits = Limits::RESPONSE;
        let raised: Response = match &self.kind {
            Kind::ListOffsets => response::decode::<ListOffsetsRequest>(version, frame, limits)?.into(),
            Kind::OffsetCommit => response::decode::<OffsetCommitRequest>(version, frame, limits)?.into(),
            Kind::OffsetFetch(None) => response::decode::<OffsetFetchRequest>(version, frame, limits)?.into(),
            Kind::OffsetFetch(Some(group)) => {
                with_group(group, response::decode::<OffsetFetchRequest>(version, frame, limits)?).into()
            }
        };
        Ok(response::encode(self.head.version, self.head.correlation_id, &raised)?.slice(LENGTH_BYTES..))
    }
}

/// Encodes a request again, unless that version lacks one of its fields.
pub(crate) fn in_version(frame: &Bytes, version: i16) -> Option<Bytes> {
    let Decoded { head, request } = request::decode(frame, Limits::RESPONSE).ok()?;
    encoded(&head, version, &request)
}

fn encoded(head: &RequestHead, version: i16, request: &Request) -> Option<Bytes> {
    let whole = request::encode(version, head.correlation_id, head.client_id.as_deref(), request).ok()?;
    Some(whole.slice(LENGTH_BYTES..))
}

/// Returns false for a later special timestamp, which an earlier version would take for a time.
fn asks_only_for_times_and_ends(request: &ListOffsetsRequest) -> bool {
    request.topics.iter().flat_map(|topic| &topic.partitions).all(|one| one.timestamp >= EARLIEST)
}

fn of_only_group(request: &OffsetFetchRequest) -> Option<OffsetFetchRequest> {
    let [group] = request.groups.as_slice() else { return None };
    let topics = group.topics.as_ref().map(|topics| {
        Vec::from_iter(topics.iter().map(|topic| {
            OffsetFetchRequestTopic::default()
                .with_name(topic.name.clone())
                .with_partition_indexes(topic.partition_indexes.clone())
        }))
    });
    let single = OffsetFetchRequest::default().with_group_id(group.group_id.clone()).with_topics(topics);
    Some(single.with_require_stable(request.require_stable))
}

fn with_group(group: &GroupId, response: OffsetFetchResponse) -> OffsetFetchResponse {
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|one| {
            OffsetFetchResponsePartitions::default()
                .with_partition_index(one.partition_index)
                .with_committed_offset(one.committed_offset)
                .with_committed_leader_epoch(one.committed_leader_epoch)
                .with_metadata(one.metadata)
                .with_error_code(one.error_code)
        });
        OffsetFetchResponseTopics::default().with_name(topic.name).with_partitions(partitions.collect())
    });
    let only = OffsetFetchResponseGroup::default()
        .with_group_id(group.clone())
        .with_topics(topics.collect())
        .with_error_code(response.error_code);
    OffsetFetchResponse::default().with_throttle_time_ms(response.throttle_time_ms).with_groups(vec![only])
}

#[cfg(test)]
#[expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests {
    use verbatim_protocol::messages::TopicName;
    use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    use verbatim_protocol::messages::offset_fetch_request::{
        OffsetFetchRequestGroup, OffsetFetchRequestTopics,
    };
    use verbatim_protocol::messages::offset_fetch_response::{
        OffsetFetchResponsePartition, OffsetFetchResponseTopic,
    };

    use super::*;

    const ID: i32 = 7;

    fn convert(request: impl Into<Request>, version: i16, lowered: i16) -> Option<(Request, Conversion)> {
        let frame = request::encode(version, ID, Some("shop"), &request.into()).unwrap();
        let (frame, conversion) = Conversion::of_offsets(&frame.slice(LENGTH_BYTES..), lowered)?;
        let Decoded { head, request } = request::decode(&frame, Limits::RESPONSE).unwrap();
        assert_eq!((head.version, head.correlation_id), (lowered, ID));
        Some((request, conversion))
    }

    fn orders() -> TopicName {
        TopicName("orders".into())
    }

    fn fetch(groups: &[&'static str]) -> OffsetFetchRequest {
        let topic = OffsetFetchRequestTopics::default().with_name(orders()).with_partition_indexes(vec![2]);
        let groups = groups.iter().map(|id| {
            OffsetFetchRequestGroup::default()
                .with_group_id(GroupId((*id).into()))
                .with_topics(Some(vec![topic.clone()]))
        });
        OffsetFetchRequest::default().with_groups(groups.collect()).with_require_stable(true)
    }

    #[test]
    fn a_group_gets_its_offsets_from_a_version_without_lists() {
        let (request, conversion) = convert(fetch(&["shop"]), 9, 7).unwrap();
        let topic = OffsetFetchRequestTopic::default().with_name(orders()).with_partition_indexes(vec![2]);
        let expected = OffsetFetchRequest::default().with_group_id(GroupId("shop".into()));
        assert_eq!(request, expected.with_topics(Some(vec![topic])).with_require_stable(true).into());

        let partition = OffsetFetchResponsePartition::default()
            .with_partition_index(2)
            .with_committed_offset(50)
            .with_committed_leader_epoch(3)
            .with_metadata(Some("note".into()))
            .with_error_code(88);
        let topic = OffsetFetchResponseTopic::default().with_name(orders()).with_partitions(vec![partition]);
        let answer = OffsetFetchResponse::default().with_topics(vec![topic]).with_error_code(14);
        let frame = response::encode(7, ID, &answer.into()).unwrap().slice(LENGTH_BYTES..);
        let raised = conversion.raise(frame).unwrap();
        assert_eq!(response::correlation_id(&raised), Some(ID));
        let group = &response::decode::<OffsetFetchRequest>(9, raised, Limits::RESPONSE).unwrap().groups[0];
        assert_eq!(
            (group.group_id.as_str(), group.error_code, &group.topics[0].name),
            ("shop", 14, &orders())
        );
        let one = &group.topics[0].partitions[0];
        let numbers = (one.partition_index, one.committed_offset, one.committed_leader_epoch, one.error_code);
        assert_eq!((numbers, one.metadata.as_deref()), ((2, 50, 3, 88), Some("note")));
    }

    #[test]
    fn a_request_that_would_lose_its_meaning_is_not_converted() {
        let list = |timestamp| {
            let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
            ListOffsetsRequest::default()
                .with_topics(vec![ListOffsetsTopic::default().with_partitions(partitions)])
        };
        assert_eq!(
            [5, -2, -3].map(|timestamp| convert(list(timestamp), 7, 6).is_some()),
            [true, true, false]
        );
        assert_eq!([8, 7].map(|lowered| convert(fetch(&["a", "b"]), 9, lowered).is_some()), [true, false]);
    }
}
