//! The table of all supported APIs: key, name, advertised and supported versions, and message types.
//!
//! [`ApiKey`], [`Request`] and [`Response`] are generated from this table, so that every advertised API can
//! be decoded and every API has a version range. The second part of the table contains the APIs that this
//! project only sends, to the controllers and brokers of a cluster. The ranges are those of Kafka 4 clients and librdkafka 2,
//! limited by the versions that the message library can encode. Header versions are derived from the first
//! flexible version (KIP-482).

use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::messages;
use kafka_protocol::protocol::{Decodable, Encodable, Message};

/// The properties of one API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Api {
    /// The API.
    pub key: ApiKey,
    /// The lowest version that is advertised to clients. For Produce, it is below [`Api::min`], because
    /// librdkafka only compresses for brokers that advertise Produce v0 (Apache Kafka 4 does the same).
    pub advertised_min: i16,
    /// The lowest supported version.
    pub min: i16,
    /// The highest supported and advertised version.
    pub max: i16,
    /// The first flexible version, with compact lengths and tagged fields.
    pub flexible_from: i16,
}

impl Api {
    /// Returns true if this version is supported.
    pub const fn serves(&self, version: i16) -> bool {
        version >= self.min && version <= self.max
    }

    /// Returns the version of the request header: 2 with tagged fields from the flexible version on,
    /// otherwise 1.
    pub const fn request_header_version(&self, version: i16) -> i16 {
        if version >= self.flexible_from { 2 } else { 1 }
    }

    /// Returns the version of the response header: 1 with tagged fields from the flexible version on,
    /// otherwise 0. For ApiVersions it is always 0, so that a client can read the response to a version that
    /// the server does not support (KIP-511).
    pub const fn response_header_version(&self, version: i16) -> i16 {
        if version >= self.flexible_from && !matches!(self.key, ApiKey::ApiVersions) { 1 } else { 0 }
    }
}

/// The body of a request, and how it and the response's body are encoded. The implementations are compiled with this
/// crate, not in each crate that sends a request.
pub trait RequestBody {
    /// The API.
    const KEY: ApiKey;
    /// The body of the response.
    type Response;

    /// Encodes the body without a header.
    ///
    /// # Errors
    /// A field that the version does not support, or a string or array that is too long for it.
    fn encode_body(&self, version: i16, out: &mut BytesMut) -> Result<(), EncodeError>;

    /// Decodes the body of a response whose lengths were already checked.
    ///
    /// # Errors
    /// The message library's reason.
    fn decode_answer(version: i16, body: &mut Bytes) -> Result<Self::Response, String>;

    /// Returns the milliseconds for which a broker reads no further request after this response (KIP-219).
    #[doc(hidden)]
    fn throttle_ms(_response: &Self::Response) -> i32 {
        0
    }
}

/// Implements [`RequestBody::throttle_ms`] for an API whose response has the field.
macro_rules! throttle_ms {
    (SaslHandshake) => {};
    (SaslAuthenticate) => {};
    (WriteTxnMarkers) => {};
    ($other:ident) => {
        fn throttle_ms(response: &Self::Response) -> i32 {
            response.throttle_time_ms
        }
    };
}

macro_rules! apis {
    (served { $($(#[$doc:meta])* $name:ident = $number:literal, $request:ident, $response:ident,
       advertised $advertised:literal, served $min:literal ..= $max:literal, flexible $flexible:literal;)* }
     sent { $($(#[$sent_doc:meta])* $sent:ident = $sent_number:literal, $sent_request:ident, $sent_response:ident,
       versions $sent_min:literal ..= $sent_max:literal, flexible $sent_flexible:literal;)* }) => {
        /// A supported API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum ApiKey { $($(#[$doc])* $name,)* $($(#[$sent_doc])* $sent,)* }

        /// All APIs that a server can answer, in the order of their numbers.
        pub const APIS: &[Api] = &[$(ApiKey::$name.api(),)*];

        /// All APIs that only a client uses, in the order of their numbers. The message library may not know their latest
        /// versions, which only add tagged fields: a message can contain them as unknown ones.
        pub const SENT_APIS: &[Api] = &[$(ApiKey::$sent.api(),)*];

        impl ApiKey {
            /// Returns the API key in the protocol.
            pub const fn number(self) -> i16 {
                match self { $(Self::$name => $number,)* $(Self::$sent => $sent_number,)* }
            }

            /// Returns Kafka's name of the API.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* $(Self::$sent => stringify!($sent),)* }
            }

            /// Returns true if a server can answer this API, and false if only a client uses it.
            pub const fn is_served(self) -> bool {
                match self { $(Self::$name => true,)* $(Self::$sent => false,)* }
            }

            /// Returns the API with this key if it is supported.
            pub const fn from_number(number: i16) -> Option<Self> {
                match number {
                    $($number => Some(Self::$name),)*
                    $($sent_number => Some(Self::$sent),)*
                    _ => None
                }
            }

            /// Returns the API's row of the table.
            pub const fn api(self) -> Api {
                match self {
                    $(Self::$name => Api {
                        key: self, advertised_min: $advertised, min: $min, max: $max, flexible_from: $flexible,
                    },)*
                    $(Self::$sent => Api {
                        key: self, advertised_min: $sent_min, min: $sent_min, max: $sent_max,
                        flexible_from: $sent_flexible,
                    },)*
                }
            }
        }

        /// A request's body.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Request { $($(#[$doc])* $name(messages::$request),)* }

        impl Request {
            /// Returns the API of this request.
            pub const fn key(&self) -> ApiKey {
                match self { $(Self::$name(_) => ApiKey::$name,)* }
            }

            /// Decodes a body whose lengths were already checked. Only [`crate::request`] calls it.
            pub(crate) fn decode_walked(key: ApiKey, version: i16, body: &mut Bytes) -> Result<Self, String> {
                match key {
                    $(ApiKey::$name => Ok(Self::$name(decode(body, version)?)),)*
                    $(ApiKey::$sent)|* => Err("only clients use this API".to_owned()),
                }
            }

            /// Encodes the body without a header.
            ///
            /// # Errors
            /// A field that the version does not support, or a string or array that is too long for it.
            pub fn encode_body(&self, version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
                match self { $(Self::$name(body) => encode(body, ApiKey::$name, version, out),)* }
            }
        }

        /// A response's body.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Response { $($(#[$doc])* $name(messages::$response),)* }

        impl Response {
            /// Returns the API of this response.
            pub const fn key(&self) -> ApiKey {
                match self { $(Self::$name(_) => ApiKey::$name,)* }
            }

            /// Encodes the body without a header.
            ///
            /// # Errors
            /// A field that the version does not support, or a string or array that is too long for it.
            pub fn encode_body(&self, version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
                match self { $(Self::$name(body) => encode(body, ApiKey::$name, version, out),)* }
            }
        }

        $(impl RequestBody for messages::$sent_request {
            const KEY: ApiKey = ApiKey::$sent;
            type Response = messages::$sent_response;

            fn encode_body(&self, version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
                encode(self, Self::KEY, version, out)
            }

            fn decode_answer(version: i16, body: &mut Bytes) -> Result<Self::Response, String> {
                decode(body, version)
            }
        })*

        $(impl RequestBody for messages::$request {
            const KEY: ApiKey = ApiKey::$name;
            type Response = messages::$response;

            throttle_ms!($name);

            fn encode_body(&self, version: i16, out: &mut BytesMut) -> Result<(), EncodeError> {
                encode(self, Self::KEY, version, out)
            }

            fn decode_answer(version: i16, body: &mut Bytes) -> Result<Self::Response, String> {
                decode(body, version)
            }
        }
        impl From<messages::$request> for Request {
            fn from(body: messages::$request) -> Self { Self::$name(body) }
        }
        impl From<messages::$response> for Response {
            fn from(body: messages::$response) -> Self { Self::$name(body) }
        })*
    };
}

apis! {
    served {
        /// Writes batches.
        Produce = 0, ProduceRequest, ProduceResponse, advertised 0, served 3..=13, flexible 9;
        /// Reads batches.
        Fetch = 1, FetchRequest, FetchResponse, advertised 4, served 4..=18, flexible 12;
        /// Returns offsets by timestamp, and the start and end of a partition.
        ListOffsets = 2, ListOffsetsRequest, ListOffsetsResponse, advertised 1, served 1..=11, flexible 6;
        /// Returns topics, partitions and leaders.
        Metadata = 3, MetadataRequest, MetadataResponse, advertised 0, served 0..=13, flexible 9;
        /// Commits offsets of a group.
        OffsetCommit = 8, OffsetCommitRequest, OffsetCommitResponse, advertised 2, served 2..=9, flexible 8;
        /// Returns committed offsets of a group.
        OffsetFetch = 9, OffsetFetchRequest, OffsetFetchResponse, advertised 1, served 1..=9, flexible 6;
        /// Returns the coordinator of a group or transaction.
        FindCoordinator = 10, FindCoordinatorRequest, FindCoordinatorResponse,
            advertised 0, served 0..=6, flexible 3;
        /// Adds a member to a group, or starts a rebalance.
        JoinGroup = 11, JoinGroupRequest, JoinGroupResponse, advertised 2, served 2..=9, flexible 6;
        /// Confirms that a member is alive.
        Heartbeat = 12, HeartbeatRequest, HeartbeatResponse, advertised 0, served 0..=4, flexible 4;
        /// Removes members from a group.
        LeaveGroup = 13, LeaveGroupRequest, LeaveGroupResponse, advertised 0, served 0..=5, flexible 4;
        /// Distributes the assignment from the leader of a group to its members.
        SyncGroup = 14, SyncGroupRequest, SyncGroupResponse, advertised 0, served 0..=5, flexible 4;
        /// Returns the state and members of groups.
        DescribeGroups = 15, DescribeGroupsRequest, DescribeGroupsResponse, advertised 0, served 0..=6, flexible 5;
        /// Returns the existing groups.
        ListGroups = 16, ListGroupsRequest, ListGroupsResponse, advertised 0, served 0..=5, flexible 3;
        /// Selects the SASL mechanism for authentication.
        SaslHandshake = 17, SaslHandshakeRequest, SaslHandshakeResponse, advertised 0, served 0..=1, flexible 2;
        /// Returns this table.
        ApiVersions = 18, ApiVersionsRequest, ApiVersionsResponse, advertised 0, served 0..=4, flexible 3;
        /// Creates topics.
        CreateTopics = 19, CreateTopicsRequest, CreateTopicsResponse, advertised 2, served 2..=7, flexible 5;
        /// Deletes topics.
        DeleteTopics = 20, DeleteTopicsRequest, DeleteTopicsResponse, advertised 1, served 1..=6, flexible 4;
        /// Increases the log start offsets of partitions.
        DeleteRecords = 21, DeleteRecordsRequest, DeleteRecordsResponse, advertised 0, served 0..=2, flexible 2;
        /// Returns a producer id for an idempotent producer.
        InitProducerId = 22, InitProducerIdRequest, InitProducerIdResponse, advertised 0, served 0..=5, flexible 2;
        /// Returns the end offset of a leader epoch.
        OffsetForLeaderEpoch = 23, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
            advertised 2, served 2..=4, flexible 4;
        /// Ends transactions on behalf of a coordinator or an operator.
        WriteTxnMarkers = 27, WriteTxnMarkersRequest, WriteTxnMarkersResponse, advertised 1, served 1..=1, flexible 1;
        /// Returns access rules. The error code shows whether the server has an authorizer.
        DescribeAcls = 29, DescribeAclsRequest, DescribeAclsResponse, advertised 1, served 1..=3, flexible 2;
        /// Adds access rules.
        CreateAcls = 30, CreateAclsRequest, CreateAclsResponse, advertised 1, served 1..=3, flexible 2;
        /// Deletes access rules.
        DeleteAcls = 31, DeleteAclsRequest, DeleteAclsResponse, advertised 1, served 1..=3, flexible 2;
        /// Returns the settings of topics and brokers.
        DescribeConfigs = 32, DescribeConfigsRequest, DescribeConfigsResponse,
            advertised 1, served 1..=4, flexible 4;
        /// Replaces all settings of a resource.
        AlterConfigs = 33, AlterConfigsRequest, AlterConfigsResponse, advertised 0, served 0..=2, flexible 2;
        /// Returns the log directories and the sizes of their partitions.
        DescribeLogDirs = 35, DescribeLogDirsRequest, DescribeLogDirsResponse,
            advertised 1, served 1..=4, flexible 2;
        /// Transfers a message of a SASL mechanism.
        SaslAuthenticate = 36, SaslAuthenticateRequest, SaslAuthenticateResponse,
            advertised 0, served 0..=2, flexible 2;
        /// Adds partitions to topics.
        CreatePartitions = 37, CreatePartitionsRequest, CreatePartitionsResponse,
            advertised 0, served 0..=3, flexible 2;
        /// Deletes groups without members.
        DeleteGroups = 42, DeleteGroupsRequest, DeleteGroupsResponse, advertised 0, served 0..=2, flexible 2;
        /// Changes single settings of a resource.
        IncrementalAlterConfigs = 44, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
            advertised 0, served 0..=1, flexible 1;
        /// Deletes committed offsets of a group. It has no flexible version.
        OffsetDelete = 47, OffsetDeleteRequest, OffsetDeleteResponse, advertised 0, served 0..=0, flexible 1;
        /// Returns client quotas.
        DescribeClientQuotas = 48, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
            advertised 0, served 0..=1, flexible 1;
        /// Changes client quotas.
        AlterClientQuotas = 49, AlterClientQuotasRequest, AlterClientQuotasResponse,
            advertised 0, served 0..=1, flexible 1;
        /// Returns for which SCRAM mechanisms users have passwords.
        DescribeUserScramCredentials = 50, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
            advertised 0, served 0..=0, flexible 0;
        /// Changes the passwords of users for SCRAM.
        AlterUserScramCredentials = 51, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
            advertised 0, served 0..=0, flexible 0;
        /// Returns the brokers of the cluster.
        DescribeCluster = 60, DescribeClusterRequest, DescribeClusterResponse,
            advertised 0, served 0..=2, flexible 0;
        /// Returns the active producers of partitions with their open transactions.
        DescribeProducers = 61, DescribeProducersRequest, DescribeProducersResponse,
            advertised 0, served 0..=0, flexible 0;
        /// Returns the transactions that a coordinator manages.
        ListTransactions = 66, ListTransactionsRequest, ListTransactionsResponse,
            advertised 0, served 0..=2, flexible 0;
        /// Returns the resources with settings, by type.
        ListConfigResources = 74, ListConfigResourcesRequest, ListConfigResourcesResponse,
            advertised 0, served 0..=1, flexible 0;
        /// Returns topics and their partitions in pages.
        DescribeTopicPartitions = 75, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
            advertised 0, served 0..=0, flexible 0;
    }
    sent {
        /// Elects the preferred or any replica as leader.
        ElectLeaders = 43, ElectLeadersRequest, ElectLeadersResponse,
            versions 0..=2, flexible 2;
        /// Changes the replicas of partitions.
        AlterPartitionReassignments = 45, AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
            versions 0..=1, flexible 0;
        /// Returns the controllers and their leader.
        DescribeQuorum = 55, DescribeQuorumRequest, DescribeQuorumResponse,
            versions 0..=2, flexible 0;
        /// Proposes in-sync replicas to the controller.
        AlterPartition = 56, AlterPartitionRequest, AlterPartitionResponse,
            versions 2..=3, flexible 0;
        /// Contains the request of a client that a broker passes on to the controller.
        Envelope = 58, EnvelopeRequest, EnvelopeResponse,
            versions 0..=0, flexible 0;
        /// Reads a snapshot of the metadata log.
        FetchSnapshot = 59, FetchSnapshotRequest, FetchSnapshotResponse,
            versions 0..=1, flexible 0;
        /// Registers a broker at the controller.
        BrokerRegistration = 62, BrokerRegistrationRequest, BrokerRegistrationResponse,
            versions 0..=4, flexible 0;
        /// Confirms to the controller that a broker is alive.
        BrokerHeartbeat = 63, BrokerHeartbeatRequest, BrokerHeartbeatResponse,
            versions 0..=2, flexible 0;
        /// Removes a broker's registration.
        UnregisterBroker = 64, UnregisterBrokerRequest, UnregisterBrokerResponse,
            versions 0..=0, flexible 0;
        /// Requests a block of producer ids from the controller.
        AllocateProducerIds = 67, AllocateProducerIdsRequest, AllocateProducerIdsResponse,
            versions 0..=0, flexible 0;
        /// Tells the controller in which log directories a broker has its replicas.
        AssignReplicasToDirs = 73, AssignReplicasToDirsRequest, AssignReplicasToDirsResponse,
            versions 0..=0, flexible 0;
    }
}

/// A message that cannot be encoded in a version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{} v{version} cannot be encoded: {problem}", .api.name())]
pub struct EncodeError {
    /// The API of the message.
    pub api: ApiKey,
    /// The requested version.
    pub version: i16,
    /// The reason.
    pub problem: String,
}

/// Decodes a message. Versions that the library does not know yet only add tagged fields or values, so its latest one is used.
fn decode<T: Decodable + Message>(body: &mut Bytes, version: i16) -> Result<T, String> {
    T::decode(body, version.min(T::VERSIONS.max)).map_err(|error| error.to_string())
}

/// Appends the message, as [`decode`] reads it. Grows `out` only once, and leaves it unchanged after an error.
pub(crate) fn encode<T: Encodable + Message>(
    message: &T,
    api: ApiKey,
    version: i16,
    out: &mut BytesMut,
) -> Result<(), EncodeError> {
    let known = if version <= api.api().max { version.min(T::VERSIONS.max) } else { version };
    let before = out.len();
    let size = message.compute_size(known);
    let done = size.and_then(|size| {
        out.reserve(size);
        message.encode(out, known)
    });
    done.map_err(|error| {
        out.truncate(before);
        EncodeError { api, version, problem: error.to_string() }
    })
}

/// Encodes a frame with the body that `body` writes.
#[doc(hidden)]
pub fn encode_with(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
    body: &dyn Fn(&mut BytesMut) -> Result<(), EncodeError>,
) -> Result<Bytes, EncodeError> {
    let fail = |problem: &str| EncodeError { api: key, version, problem: problem.to_owned() };
    let mut out = BytesMut::with_capacity(64);
    out.put_u32(0);
    out.put_i16(key.number());
    out.put_i16(version);
    out.put_i32(correlation_id);
    match client_id {
        None => out.put_i16(-1),
        Some(id) => {
            out.put_i16(i16::try_from(id.len()).map_err(|_| fail("client id longer than 32767 bytes"))?);
            out.put_slice(id.as_bytes());
        }
    }
    if key.api().request_header_version(version) >= 2 {
        out.put_u8(0);
    }
    body(&mut out)?;
    crate::frame::seal(out).ok_or_else(|| fail("longer than 2147483647 bytes"))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use kafka_protocol::messages::ApiKey as TheirKey;

    use super::*;

    #[test]
    fn rows_are_sorted_and_found_by_number() {
        for (apis, served) in [(APIS, true), (SENT_APIS, false)] {
            assert!(apis.windows(2).all(|pair| matches!(pair, [a, b] if a.key.number() < b.key.number())));
            for api in apis {
                assert_eq!(ApiKey::from_number(api.key.number()), Some(api.key));
                assert_eq!(api.key.is_served(), served);
                assert!(api.advertised_min <= api.min && api.min <= api.max, "{api:?}");
            }
        }
        assert_eq!(ApiKey::from_number(9_999), None);
    }

    #[test]
    fn names_ranges_and_header_versions_agree_with_the_message_library() {
        for api in [APIS, SENT_APIS].concat() {
            let theirs = TheirKey::iter().find(|key| *key as i16 == api.key.number()).unwrap();
            assert_eq!(format!("{theirs:?}"), api.key.name());
            // Version 11 of ListOffsets only adds a value of the timestamp.
            let is_ahead = !api.key.is_served() || (api.key, api.max) == (ApiKey::ListOffsets, 11);
            for version in
                api.min..=api.max.min(if is_ahead { theirs.valid_versions().max } else { i16::MAX })
            {
                assert!(theirs.valid_versions().min <= version && version <= theirs.valid_versions().max);
                assert_eq!(
                    theirs.request_header_version(version),
                    api.request_header_version(version),
                    "{api:?}"
                );
                assert_eq!(
                    theirs.response_header_version(version),
                    api.response_header_version(version),
                    "{api:?}"
                );
            }
        }
    }

    #[test]
    fn a_message_that_does_not_fit_leaves_the_buffer_alone() {
        let mut out = BytesMut::from(&b"head"[..]);
        let body = Request::from(messages::ProduceRequest::default());
        let error = body.encode_body(99, &mut out).unwrap_err();
        assert_eq!(&out[..], b"head");
        assert!(error.to_string().starts_with("Produce v99 cannot be encoded"), "{error}");
    }
}
