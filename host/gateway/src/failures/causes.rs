//! The errors with which an application can fail, what each proves, and the reason and remedy that the operator reads. Makes no request.

use verbatim_protocol::error::describe;
use verbatim_protocol::{ErrorCode, messages};
use verbatim_switch::{FailureCause, Resource};

const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i16 = 20;
const INVALID_TRANSACTION_TIMEOUT: i16 = 50;
const UNSUPPORTED_ASSIGNOR: i16 = 112;
const INVALID_REGULAR_EXPRESSION: i16 = 128;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Code(i16),
    /// The cluster lacks this version of the request.
    Version(i16),
    Login,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The same request fails until somebody changes the cluster or the client.
    Final,
    /// It concerns the content of one batch or commit, so the success of another one proves little.
    OfContent,
    /// It also follows an error from which clients recover, so it counts only if no success comes.
    Doubtful,
    /// Each switch and each new leader causes it, so it counts only if it keeps coming.
    Passing,
}

impl Cause {
    /// Returns `None` for a success, and for the errors of a healthy application, such as those of a rebalance.
    pub(crate) fn of(code: i16) -> Option<Self> {
        kind_of(code).map(|_| Self::Code(code))
    }

    pub(crate) const fn code(self) -> i16 {
        match self {
            Self::Code(code) => code,
            Self::Version(_) => ErrorCode::UnsupportedVersion.number(),
            Self::Login => ErrorCode::SaslAuthenticationFailed.number(),
        }
    }

    pub(super) fn kind(self) -> Kind {
        kind_of(self.code()).unwrap_or(Kind::Final)
    }

    /// Returns true if a broker refuses the user, whatever else is wrong with the request.
    pub(crate) fn is_denial(self) -> bool {
        use ErrorCode::*;
        matches!(
            ErrorCode::from_number(self.code()),
            Some(
                TopicAuthorizationFailed
                    | GroupAuthorizationFailed
                    | ClusterAuthorizationFailed
                    | TransactionalIdAuthorizationFailed
            )
        )
    }

    pub(crate) fn is_doubtful(self) -> bool {
        self.kind() == Kind::Doubtful
    }

    pub(crate) fn described(
        self,
        api: i16,
        subject: Option<(Resource, &str)>,
        topic: Option<&str>,
    ) -> FailureCause {
        let request =
            messages::ApiKey::try_from(api).map_or_else(|_| format!("API {api}"), |key| format!("{key:?}"));
        let named = |(resource, name): (Resource, &str)| {
            format!("the {} {}", resource.word().replace('-', " "), name.escape_debug())
        };
        let names = subject.into_iter().chain(topic.map(|topic| (Resource::Topic, topic))).map(named);
        let names = names.reduce(|all, one| format!("{all} and {one}"));
        let names = names.map(|names| format!(" for {names}")).unwrap_or_default();
        let with_number = describe(self.code());
        let error = with_number.split(" (").next().unwrap_or_default().replace(' ', "_");
        let reason = match self {
            Self::Code(_) if self.kind() == Kind::Passing => {
                format!("{request}{names} keeps getting {error}")
            }
            Self::Code(_) => format!("{request}{names} gets {error}"),
            Self::Version(version) => format!("the cluster lacks version {version} of {request}"),
            Self::Login => "the cluster refuses its login".to_owned(),
        };
        FailureCause { error, reason, remedy: self.remedy().to_owned() }
    }

    fn remedy(self) -> &'static str {
        use ErrorCode::*;
        match (ErrorCode::from_number(self.code()), self.code()) {
            _ if self.is_denial() => "grant the permission",
            (Some(SaslAuthenticationFailed), _) => "correct its user or its file of logins",
            (Some(UnsupportedVersion), _) => "use a library or a setting whose requests the cluster has",
            (Some(InvalidSessionTimeout), _) => "let the cluster allow its session.timeout.ms",
            (_, INVALID_TRANSACTION_TIMEOUT) => "raise transaction.max.timeout.ms",
            (Some(GroupMaxSizeReached), _) => "raise the cluster's limit for the size of groups",
            (Some(MessageTooLarge), _) => "raise the topic's max.message.bytes",
            (Some(RecordListTooLarge), _) => "raise the topic's segment.bytes",
            (Some(InvalidTimestamp), _) => "widen the topic's limits for timestamps",
            (Some(UnsupportedCompressionType), _) => "choose another compression.type",
            (Some(InvalidRecord | CorruptMessage), _) => {
                "compare the topic's configs, such as cleanup.policy"
            }
            (Some(OffsetMetadataTooLarge), _) => "raise offset.metadata.max.bytes",
            (Some(NotEnoughReplicas), _) | (_, NOT_ENOUGH_REPLICAS_AFTER_APPEND) => {
                "restore the replicas, or lower min.insync.replicas"
            }
            (
                Some(
                    OutOfOrderSequenceNumber | UnknownProducerId | InvalidProducerIdMapping | InvalidTxnState,
                ),
                _,
            ) => "restart the producer",
            _ => "look for the cause in the brokers' logs",
        }
    }
}

fn kind_of(code: i16) -> Option<Kind> {
    use ErrorCode::*;
    let kind = match code {
        INVALID_TRANSACTION_TIMEOUT | UNSUPPORTED_ASSIGNOR | INVALID_REGULAR_EXPRESSION => Kind::Final,
        NOT_ENOUGH_REPLICAS_AFTER_APPEND => Kind::Passing,
        _ => match ErrorCode::from_number(code)? {
            TopicAuthorizationFailed
            | GroupAuthorizationFailed
            | ClusterAuthorizationFailed
            | TransactionalIdAuthorizationFailed
            | UnsupportedVersion
            | UnsupportedForMessageFormat
            | InvalidSessionTimeout
            | InvalidGroupId
            | GroupMaxSizeReached
            | InvalidRequiredAcks
            | PolicyViolation => Kind::Final,
            MessageTooLarge
            | RecordListTooLarge
            | InvalidTimestamp
            | InvalidRecord
            | CorruptMessage
            | UnsupportedCompressionType
            | OffsetMetadataTooLarge
            | InvalidCommitOffsetSize => Kind::OfContent,
            OutOfOrderSequenceNumber
            | UnknownProducerId
            | InvalidProducerIdMapping
            | InvalidTxnState
            | InconsistentGroupProtocol
            | InvalidRequest
            | UnknownServerError => Kind::Doubtful,
            NotEnoughReplicas
            | LeaderNotAvailable
            | NotLeaderOrFollower
            | RequestTimedOut
            | KafkaStorageError
            | CoordinatorNotAvailable
            | NotCoordinator => Kind::Passing,
            _ => return Option::None,
        },
    };
    Some(kind)
}
