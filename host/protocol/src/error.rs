//! The supported Kafka error codes: number, name, and whether they are retriable.
//!
//! They correspond to the table of error codes in the Kafka protocol guide. Retriable means that a client may
//! send the same request again, usually after refreshing its metadata.

use std::fmt;

use kafka_protocol::ResponseError;

macro_rules! error_codes {
    ($($(#[$doc:meta])* $variant:ident = $number:literal, $name:literal, $retriable:literal;)*) => {
        /// A Kafka error code.
        ///
        /// [`ErrorCode::number`] returns the number, and [`ErrorCode::name`] the name that Kafka's
        /// documentation and tools use.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum ErrorCode { $($(#[$doc])* $variant,)* }

        impl ErrorCode {
            /// All codes in the order of their numbers.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the number in the protocol.
            pub const fn number(self) -> i16 {
                match self { $(Self::$variant => $number,)* }
            }

            /// Returns Kafka's name of the code, such as `OFFSET_OUT_OF_RANGE`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns true if a client may send the request again.
            pub const fn is_retriable(self) -> bool {
                match self { $(Self::$variant => $retriable,)* }
            }

            /// Returns the code with this number, or `None` if the table does not contain it.
            pub const fn from_number(number: i16) -> Option<Self> {
                match number { $($number => Some(Self::$variant),)* _ => None }
            }
        }
    };
}

error_codes! {
    /// An unexpected server error.
    UnknownServerError = -1, "UNKNOWN_SERVER_ERROR", false;
    /// Success.
    None = 0, "NONE", false;
    /// The offset is outside the log, or an expected end or epoch does not match (R22, R43).
    OffsetOutOfRange = 1, "OFFSET_OUT_OF_RANGE", false;
    /// A batch has an incorrect checksum, length or magic byte (R2 to R4).
    CorruptMessage = 2, "CORRUPT_MESSAGE", true;
    /// The topic or partition does not exist on this broker.
    UnknownTopicOrPartition = 3, "UNKNOWN_TOPIC_OR_PARTITION", true;
    /// The partition currently has no leader.
    LeaderNotAvailable = 5, "LEADER_NOT_AVAILABLE", true;
    /// This broker is not the partition's leader.
    NotLeaderOrFollower = 6, "NOT_LEADER_OR_FOLLOWER", true;
    /// The request was not completed in time.
    RequestTimedOut = 7, "REQUEST_TIMED_OUT", true;
    /// A batch or request is larger than allowed (R12).
    MessageTooLarge = 10, "MESSAGE_TOO_LARGE", false;
    /// A committed offset's metadata is longer than allowed.
    OffsetMetadataTooLarge = 12, "OFFSET_METADATA_TOO_LARGE", false;
    /// The coordinator is still loading.
    CoordinatorLoadInProgress = 14, "COORDINATOR_LOAD_IN_PROGRESS", true;
    /// No coordinator is available.
    CoordinatorNotAvailable = 15, "COORDINATOR_NOT_AVAILABLE", true;
    /// Another broker is the coordinator.
    NotCoordinator = 16, "NOT_COORDINATOR", true;
    /// The topic name is not allowed.
    InvalidTopicException = 17, "INVALID_TOPIC_EXCEPTION", false;
    /// A batch is larger than a segment (R12).
    RecordListTooLarge = 18, "RECORD_LIST_TOO_LARGE", false;
    /// There are fewer in-sync replicas than min.insync.replicas (R41).
    NotEnoughReplicas = 19, "NOT_ENOUGH_REPLICAS", true;
    /// Acks is not 0, 1 or -1.
    InvalidRequiredAcks = 21, "INVALID_REQUIRED_ACKS", false;
    /// The generation does not match that of the group.
    IllegalGeneration = 22, "ILLEGAL_GENERATION", false;
    /// The member supports none of the group's protocols.
    InconsistentGroupProtocol = 23, "INCONSISTENT_GROUP_PROTOCOL", false;
    /// The group id is not allowed.
    InvalidGroupId = 24, "INVALID_GROUP_ID", false;
    /// The group does not have this member.
    UnknownMemberId = 25, "UNKNOWN_MEMBER_ID", false;
    /// The session timeout is not allowed.
    InvalidSessionTimeout = 26, "INVALID_SESSION_TIMEOUT", false;
    /// The group is rebalancing; members must join again.
    RebalanceInProgress = 27, "REBALANCE_IN_PROGRESS", false;
    /// The committed offsets would exceed the memory limit.
    InvalidCommitOffsetSize = 28, "INVALID_COMMIT_OFFSET_SIZE", false;
    /// The client may not use the topic in this way.
    TopicAuthorizationFailed = 29, "TOPIC_AUTHORIZATION_FAILED", false;
    /// The client may not use the group in this way.
    GroupAuthorizationFailed = 30, "GROUP_AUTHORIZATION_FAILED", false;
    /// The client may not use the cluster in this way.
    ClusterAuthorizationFailed = 31, "CLUSTER_AUTHORIZATION_FAILED", false;
    /// A timestamp is out of range (R16).
    InvalidTimestamp = 32, "INVALID_TIMESTAMP", false;
    /// The SASL mechanism is not enabled.
    UnsupportedSaslMechanism = 33, "UNSUPPORTED_SASL_MECHANISM", false;
    /// SASL authentication is not possible on this listener or in this state.
    IllegalSaslState = 34, "ILLEGAL_SASL_STATE", false;
    /// The version of the API is not supported.
    UnsupportedVersion = 35, "UNSUPPORTED_VERSION", false;
    /// A topic of this name exists.
    TopicAlreadyExists = 36, "TOPIC_ALREADY_EXISTS", false;
    /// The number of partitions is not allowed.
    InvalidPartitions = 37, "INVALID_PARTITIONS", false;
    /// The replication factor is not allowed.
    InvalidReplicationFactor = 38, "INVALID_REPLICATION_FACTOR", false;
    /// The replica assignment is not allowed.
    InvalidReplicaAssignment = 39, "INVALID_REPLICA_ASSIGNMENT", false;
    /// A configuration key or value is not allowed.
    InvalidConfig = 40, "INVALID_CONFIG", false;
    /// Another broker is the controller.
    NotController = 41, "NOT_CONTROLLER", true;
    /// The request is malformed (for the tag: R26a).
    InvalidRequest = 42, "INVALID_REQUEST", false;
    /// The partition cannot store a transaction marker.
    UnsupportedForMessageFormat = 43, "UNSUPPORTED_FOR_MESSAGE_FORMAT", false;
    /// The request violates a policy (R26, R31).
    PolicyViolation = 44, "POLICY_VIOLATION", false;
    /// A producer's sequence number does not follow its previous one (R35, R36).
    OutOfOrderSequenceNumber = 45, "OUT_OF_ORDER_SEQUENCE_NUMBER", false;
    /// A producer's epoch is older than the known one (R34).
    InvalidProducerEpoch = 47, "INVALID_PRODUCER_EPOCH", false;
    /// The transaction's state does not permit the request (R36b, R37).
    InvalidTxnState = 48, "INVALID_TXN_STATE", false;
    /// The producer id does not belong to the transactional id.
    InvalidProducerIdMapping = 49, "INVALID_PRODUCER_ID_MAPPING", false;
    /// Another coordinator has taken over the producer's transactions.
    TransactionCoordinatorFenced = 52, "TRANSACTION_COORDINATOR_FENCED", false;
    /// The client must not use the transactional id (R36b).
    TransactionalIdAuthorizationFailed = 53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", false;
    /// The host or cluster has no authorizer.
    SecurityDisabled = 54, "SECURITY_DISABLED", false;
    /// The disk or the topic's module failed; nothing was written.
    KafkaStorageError = 56, "KAFKA_STORAGE_ERROR", true;
    /// The authentication failed.
    SaslAuthenticationFailed = 58, "SASL_AUTHENTICATION_FAILED", false;
    /// The producer id is unknown.
    UnknownProducerId = 59, "UNKNOWN_PRODUCER_ID", false;
    /// Partitions are being moved to other brokers.
    ReassignmentInProgress = 60, "REASSIGNMENT_IN_PROGRESS", false;
    /// The group has members.
    NonEmptyGroup = 68, "NON_EMPTY_GROUP", false;
    /// The group does not exist.
    GroupIdNotFound = 69, "GROUP_ID_NOT_FOUND", false;
    /// The fetch session does not exist.
    FetchSessionIdNotFound = 70, "FETCH_SESSION_ID_NOT_FOUND", true;
    /// The fetch session has another epoch.
    InvalidFetchSessionEpoch = 71, "INVALID_FETCH_SESSION_EPOCH", true;
    /// The leader epoch is older than the current one (R28, R32).
    FencedLeaderEpoch = 74, "FENCED_LEADER_EPOCH", true;
    /// The leader epoch is newer than the current one (R32).
    UnknownLeaderEpoch = 75, "UNKNOWN_LEADER_EPOCH", true;
    /// The codec is not supported in this version (R47).
    UnsupportedCompressionType = 76, "UNSUPPORTED_COMPRESSION_TYPE", false;
    /// The broker has been registered again.
    StaleBrokerEpoch = 77, "STALE_BROKER_EPOCH", false;
    /// The offset exists but is not readable yet (R43b).
    OffsetNotAvailable = 78, "OFFSET_NOT_AVAILABLE", true;
    /// The member has no id. It must join again with the id in the response (KIP-394).
    MemberIdRequired = 79, "MEMBER_ID_REQUIRED", false;
    /// The group has reached its maximum size.
    GroupMaxSizeReached = 81, "GROUP_MAX_SIZE_REACHED", false;
    /// Another member uses the same static id (KIP-345).
    FencedInstanceId = 82, "FENCED_INSTANCE_ID", false;
    /// There is no reassignment to cancel.
    NoReassignmentInProgress = 85, "NO_REASSIGNMENT_IN_PROGRESS", false;
    /// The group is subscribed to the topic.
    GroupSubscribedToTopic = 86, "GROUP_SUBSCRIBED_TO_TOPIC", false;
    /// A batch or record is invalid (R1, R5 to R9, R14 and others).
    InvalidRecord = 87, "INVALID_RECORD", false;
    /// The client has exceeded a quota.
    ThrottlingQuotaExceeded = 89, "THROTTLING_QUOTA_EXCEEDED", true;
    /// The user has no such password.
    ResourceNotFound = 91, "RESOURCE_NOT_FOUND", false;
    /// The request names a user more than once.
    DuplicateResource = 92, "DUPLICATE_RESOURCE", false;
    /// The user's name or password is not allowed.
    UnacceptableCredential = 93, "UNACCEPTABLE_CREDENTIAL", false;
    /// The partition has changed in the meantime.
    InvalidUpdateVersion = 95, "INVALID_UPDATE_VERSION", false;
    /// No topic has this id on this broker.
    UnknownTopicId = 100, "UNKNOWN_TOPIC_ID", true;
    /// Another broker uses the node id.
    DuplicateBrokerRegistration = 101, "DUPLICATE_BROKER_REGISTRATION", false;
    /// The broker is not registered.
    BrokerIdNotRegistered = 102, "BROKER_ID_NOT_REGISTERED", false;
    /// The topic id does not match (R26).
    InconsistentTopicId = 103, "INCONSISTENT_TOPIC_ID", true;
    /// The request was sent to another cluster.
    InconsistentClusterId = 104, "INCONSISTENT_CLUSTER_ID", false;
    /// The fetch session uses topic ids but the request uses names, or the reverse.
    FetchSessionTopicIdError = 106, "FETCH_SESSION_TOPIC_ID_ERROR", true;
    /// A replica may not join the in-sync replicas now.
    IneligibleReplica = 107, "INELIGIBLE_REPLICA", false;
    /// The request is for another type of endpoint, such as a controller.
    MismatchedEndpointType = 114, "MISMATCHED_ENDPOINT_TYPE", false;
    /// The type of endpoint is not supported.
    UnsupportedEndpointType = 115, "UNSUPPORTED_ENDPOINT_TYPE", false;
    /// The transaction must be aborted (R36b, Produce v12 on).
    TransactionAbortable = 120, "TRANSACTION_ABORTABLE", false;
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name(), self.number())
    }
}

impl From<ErrorCode> for i16 {
    fn from(code: ErrorCode) -> Self {
        code.number()
    }
}

/// Returns a readable name for any error number: Kafka's name if the table contains it, otherwise `error N`.
pub fn describe(number: i16) -> String {
    let name = match (ErrorCode::from_number(number), ResponseError::try_from_code(number)) {
        (Some(code), _) => return code.to_string(),
        (None, None | Some(ResponseError::Unknown(_))) => return format!("error {number}"),
        (None, Some(known)) => format!("{known:?}"),
    };
    let words = name.char_indices().flat_map(|(at, letter)| {
        (at > 0 && letter.is_ascii_uppercase())
            .then_some('_')
            .into_iter()
            .chain([letter.to_ascii_uppercase()])
    });
    format!("{} ({number})", words.collect::<String>())
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn codes_that_only_kafka_sends_have_names() {
        assert_eq!(describe(73), "TOPIC_DELETION_DISABLED (73)");
        assert_eq!(describe(30_000), "error 30000");
    }

    #[test]
    fn the_table_is_total_and_unique() {
        for (index, code) in ErrorCode::ALL.iter().enumerate() {
            assert_eq!(ErrorCode::from_number(code.number()), Some(*code));
            for other in ErrorCode::ALL.iter().skip(index + 1) {
                assert!(code.number() < other.number(), "{code} before {other}");
                assert_ne!(code.name(), other.name());
            }
        }
        let known = (i16::MIN..=i16::MAX).filter(|number| ErrorCode::from_number(*number).is_some()).count();
        assert_eq!(known, ErrorCode::ALL.len());
    }

    #[test]
    fn numbers_names_and_retriable_agree_with_the_protocol_library() {
        for code in ErrorCode::ALL.iter().filter(|code| **code != ErrorCode::None) {
            let theirs = ResponseError::try_from_code(code.number()).unwrap();
            assert_eq!(theirs.is_retriable(), code.is_retriable(), "{code}");
            let squeezed = code.name().replace('_', "").to_lowercase();
            assert_eq!(format!("{theirs:?}").to_lowercase(), squeezed, "{code}");
        }
    }

    #[test]
    fn a_code_shows_its_name_and_number() {
        assert_eq!(ErrorCode::InvalidRecord.to_string(), "INVALID_RECORD (87)");
        assert_eq!(describe(1), "OFFSET_OUT_OF_RANGE (1)");
        assert_eq!(describe(999), "error 999");
    }
}
