//! Converts failures of the broker to Kafka's error codes. All conversions are in this file.

use kafka_protocol::protocol::StrBytes;
use verbatim_protocol::error::ErrorCode;

/// The maximum length of an error message in bytes. Messages quote the request and may be repeated for each
/// partition, and strings are limited to 32,767 bytes in older versions.
const TEXT_BYTES_MAX: usize = 4_096;
/// The maximum length of a quoted name in bytes, which is the maximum length of a topic name.
const NAME_BYTES_MAX: usize = 249;

/// A failure with its Kafka error code and a message with field, value and expectation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {text}")]
pub(crate) struct ApiError {
    /// The Kafka error code.
    pub(crate) code: ErrorCode,
    /// The message.
    pub(crate) text: String,
}

/// The topics for which a step has failed or must wait, with the reasons.
pub(crate) type Failures = std::collections::BTreeMap<uuid::Uuid, ApiError>;

impl ApiError {
    /// Creates an error. Messages above the maximum length are truncated.
    pub(crate) fn new(code: ErrorCode, text: impl Into<String>) -> Self {
        let mut text = text.into();
        if text.len() > TEXT_BYTES_MAX {
            text = format!("{} ...", beginning(&text, TEXT_BYTES_MAX));
        }
        Self { code, text }
    }

    /// Creates an INVALID_CONFIG error (40).
    pub(crate) fn config(text: impl Into<String>) -> Self {
        Self::new(ErrorCode::InvalidConfig, text)
    }

    /// Creates a POLICY_VIOLATION error (44).
    pub(crate) fn policy(text: impl Into<String>) -> Self {
        Self::new(ErrorCode::PolicyViolation, text)
    }

    /// Creates an UNKNOWN_TOPIC_OR_PARTITION error (3) for a topic.
    #[must_use]
    pub(crate) fn unknown_topic(name: &str) -> Self {
        let name = beginning(name, NAME_BYTES_MAX);
        let text = format!("unknown topic, topic=`{name}`");
        Self::new(ErrorCode::UnknownTopicOrPartition, text)
    }

    /// Creates an UNKNOWN_TOPIC_OR_PARTITION error (3) for a partition.
    #[must_use]
    pub(crate) fn unknown_partition(topic: &str, partition: i32) -> Self {
        let text = format!("unknown partition of topic `{topic}`, partition=`{partition}`");
        Self::new(ErrorCode::UnknownTopicOrPartition, text)
    }

    /// Creates an UNKNOWN_TOPIC_ID error (100).
    #[must_use]
    pub(crate) fn unknown_topic_id(id: uuid::Uuid) -> Self {
        let text = format!("unknown topic id, topic_id=`{}`", crate::topic_id::format(id));
        Self::new(ErrorCode::UnknownTopicId, text)
    }

    /// Creates a KAFKA_STORAGE_ERROR (56) for a failure of the disk or of a module.
    pub(crate) fn storage(text: impl Into<String>) -> Self {
        Self::new(ErrorCode::KafkaStorageError, text)
    }

    /// Returns error code and message as the fields of a response.
    #[must_use]
    pub(crate) fn fields(&self) -> (i16, Option<StrBytes>) {
        (self.code.number(), Some(StrBytes::from_string(self.text.clone())))
    }
}

fn beginning(text: &str, bytes_max: usize) -> &str {
    text.get(..text.floor_char_boundary(bytes_max)).unwrap_or(text)
}

/// Returns the error code for a refusal by a module, according to the engine's table. Unknown codes become
/// INVALID_RECORD (87).
#[must_use]
pub(crate) fn refusal_code(reason: verbatim_contract::Reason) -> ErrorCode {
    wire_code(verbatim_engine::refusal_code(reason))
}

/// Returns the error code for a failure of a module, according to the engine's table.
#[must_use]
pub(crate) fn failure_code(failure: &verbatim_engine::Failure) -> ErrorCode {
    wire_code(verbatim_engine::failure_code(failure))
}

/// Returns the error code for a batch on which the module failed too often, according to the engine's table.
#[must_use]
pub(crate) fn poisoned_code() -> ErrorCode {
    wire_code(verbatim_engine::poisoned_code())
}

fn wire_code(code: verbatim_engine::Code) -> ErrorCode {
    ErrorCode::from_number(code.number).unwrap_or(ErrorCode::InvalidRecord)
}

/// Returns error code and message of a result as the fields of a response.
#[must_use]
pub(crate) fn fields<T>(result: &Result<T, ApiError>) -> (i16, Option<StrBytes>) {
    result.as_ref().err().map_or((0, None), ApiError::fields)
}
