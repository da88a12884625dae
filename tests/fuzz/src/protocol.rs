//! The frames of requests and responses, and the exact-produce tag.

use bytes::{Bytes, BytesMut};
use verbatim_net::client::ClientConfig;
use verbatim_protocol::protocol::Encodable;
use verbatim_protocol::tag::{AnswerTag, EpochEntry, RequestTag};
use verbatim_protocol::{Api, RequestBody, messages, request, response};

/// The functions for one API.
struct Messages {
    api: Api,
    /// Returns the bodies of a request and a response with default values.
    defaults: fn(i16) -> (BytesMut, BytesMut),
    decode: fn(i16, Bytes) -> bool,
}

const fn messages<R: RequestBody<Response: Default + Encodable> + Default>() -> Messages {
    Messages {
        api: R::KEY.api(),
        defaults: |version| {
            let mut asked = BytesMut::new();
            let mut answered = BytesMut::new();
            // An incomplete body is a seed as well.
            drop((
                R::default().encode_body(version, &mut asked),
                R::Response::default().encode(&mut answered, version),
            ));
            (asked, answered)
        },
        decode: |version, frame| {
            response::decode::<R>(version, frame, ClientConfig::default().limits).is_ok()
        },
    }
}

macro_rules! all {
    ($($request:ident)*) => { &[$(messages::<messages::$request>()),*] };
}

const ALL: &[Messages] = all! {
    AllocateProducerIdsRequest AlterClientQuotasRequest AlterConfigsRequest AlterPartitionReassignmentsRequest
    AlterPartitionRequest AlterUserScramCredentialsRequest ApiVersionsRequest AssignReplicasToDirsRequest
    BrokerHeartbeatRequest BrokerRegistrationRequest CreateAclsRequest CreatePartitionsRequest
    CreateTopicsRequest DeleteAclsRequest DeleteGroupsRequest DeleteRecordsRequest DeleteTopicsRequest
    DescribeAclsRequest DescribeClientQuotasRequest DescribeClusterRequest DescribeConfigsRequest
    DescribeGroupsRequest DescribeLogDirsRequest DescribeProducersRequest DescribeQuorumRequest
    DescribeTopicPartitionsRequest DescribeUserScramCredentialsRequest ElectLeadersRequest EnvelopeRequest
    FetchRequest FetchSnapshotRequest FindCoordinatorRequest HeartbeatRequest IncrementalAlterConfigsRequest
    InitProducerIdRequest JoinGroupRequest LeaveGroupRequest ListConfigResourcesRequest ListGroupsRequest
    ListOffsetsRequest ListTransactionsRequest MetadataRequest OffsetCommitRequest OffsetDeleteRequest
    OffsetFetchRequest OffsetForLeaderEpochRequest ProduceRequest SaslAuthenticateRequest SaslHandshakeRequest
    SyncGroupRequest UnregisterBrokerRequest WriteTxnMarkersRequest
};

/// Returns each API's place in [`ALL`] with each of its versions.
fn versions() -> impl Iterator<Item = (u8, &'static Messages, i16)> {
    (0..).zip(ALL).flat_map(|(place, of)| (of.api.min..=of.api.max).map(move |version| (place, of, version)))
}

pub(crate) fn request(frame: &[u8]) -> bool {
    let decoded = request::decode(&Bytes::copy_from_slice(frame), ClientConfig::default().limits);
    decoded.map_err(|error| error.to_string()).is_ok()
}

pub(crate) fn requests() -> Vec<Vec<u8>> {
    let seed = |(_, of, version): (u8, &Messages, i16)| {
        // The correlation id, an empty client id, and no tagged fields.
        let rest = vec![0; if of.api.request_header_version(version) < 2 { 6 } else { 7 }];
        [&of.api.key.number().to_be_bytes()[..], &version.to_be_bytes(), &rest, &(of.defaults)(version).0]
            .concat()
    };
    versions().map(seed).collect()
}

/// Reads a response whose first two bytes select the API and the version.
pub(crate) fn response(input: &[u8]) -> bool {
    let [place, version, frame @ ..] = input else { return false };
    let of = &ALL[usize::from(*place) % ALL.len()];
    let version = i16::from(*version);
    of.api.serves(version) && (of.decode)(version, Bytes::copy_from_slice(frame))
}

pub(crate) fn responses() -> Vec<Vec<u8>> {
    assert_eq!(
        ALL.len(),
        verbatim_protocol::APIS.len() + verbatim_protocol::SENT_APIS.len(),
        "an API is missing here"
    );
    let seed = |(place, of, version): (u8, &Messages, i16)| {
        let header = vec![0; if of.api.response_header_version(version) == 0 { 4 } else { 5 }];
        [&[place, u8::try_from(version).unwrap()][..], &header, &(of.defaults)(version).1].concat()
    };
    versions().map(seed).collect()
}

pub(crate) fn tag(bytes: &[u8]) -> bool {
    let asked = RequestTag::decode(bytes);
    let answered = AnswerTag::decode(bytes);
    if let Ok(tag) = &asked {
        assert_eq!(RequestTag::decode(&tag.encode().unwrap()).unwrap(), *tag);
    }
    if let Ok(tag) = &answered {
        assert_eq!(AnswerTag::decode(&tag.encode()).unwrap(), *tag);
    }
    asked.is_ok() || answered.is_ok()
}

pub(crate) fn tags() -> Vec<Vec<u8>> {
    let tag = RequestTag {
        source_topic_id: [1; 16],
        expected_end: 5,
        epoch_before: 1,
        source_start: 0,
        source_end: 9,
        source_epoch: 2,
        end_to: Some(9),
        truncate_to: Some(3),
        entries: vec![EpochEntry { epoch: 2, start: 5 }],
    };
    let response = AnswerTag { end: 9, shown_epoch: 2, last_epoch: 1, diverged: Some(3) };
    vec![tag.encode().unwrap().to_vec(), response.encode().to_vec()]
}
