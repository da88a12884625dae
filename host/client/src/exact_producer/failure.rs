//! The reasons for failed writes, and how to react to them.

use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::tag::AnswerTag;

/// The reason why a write failed. The partition then stops: all later writes fail with the same error until
/// [`ExactPartition::resume_at`](super::ExactPartition::resume_at) sets a new position. Acknowledged data is
/// kept.
///
/// A failed write may still be stored completely or partly, because its response may have been lost. Sending it
/// again is harmless (R21). If possible, `message` is the host's own text with the field, its value and the
/// expectation.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExactError {
    /// The partition's end or last epoch does not result from these writes (error 1, R22), or no position was
    /// set yet. Compare with the source ([`align()`](super::align())), then resume.
    #[error(
        "the partition ends at {} with last epoch {}, which does not match these \
         writes", .found.end, .found.last_epoch
    )]
    Realign {
        /// The state of the partition.
        found: TargetState,
    },
    /// The partition contains other bytes at this position (R23).
    #[error("diverged from offset {offset} on: {message}")]
    Diverged {
        /// The first different offset.
        offset: i64,
        /// The host's message.
        message: String,
    },
    /// A leader epoch is below one that the partition knows: the source's leader was replaced, or the
    /// histories diverge (74, R28, R28a).
    #[error("fenced: {message}")]
    Fenced {
        /// The host's message.
        message: String,
    },
    /// The topic is the copy of another source topic (103, R26).
    #[error("another source topic: {message}")]
    SourceTopicIdMismatch {
        /// The host's message.
        message: String,
    },
    /// The topic or partition does not exist, or was re-created since it was opened (3, 100).
    #[error("no such partition: {message}")]
    UnknownPartition {
        /// The missing topic or partition.
        message: String,
    },
    /// The broker is not a Verbatim host, or the topic is not exact. No records were sent.
    #[error("not an exact topic: {message}")]
    NotExact {
        /// The reason.
        message: String,
    },
    /// A policy does not permit it, such as a truncation while `produce.at.offset.rewind` is `refuse` (44).
    #[error("refused by policy: {message}")]
    PolicyViolation {
        /// The host's message.
        message: String,
    },
    /// A batch is damaged or invalid (2, 87).
    #[error("invalid records: {message}")]
    InvalidRecord {
        /// The host's message.
        message: String,
    },
    /// A batch exceeds the host's limit (10, R12).
    #[error("too large: {message}")]
    TooLarge {
        /// The host's message.
        message: String,
    },
    /// The call contradicts itself or previous calls, or the host refuses the tag as invalid (42, R26a).
    #[error("invalid write: {message}")]
    InvalidWrite {
        /// The contradiction.
        message: String,
    },
    /// A retriable error persisted after all attempts that [`Retry`](super::Retry) allows.
    #[error("gave up after {attempts} attempts: {message}")]
    Unavailable {
        /// The number of attempts.
        attempts: u32,
        /// The last failure.
        message: String,
    },
    /// The host refused the write with an unexpected error.
    #[error("refused: {}: {message}", describe(*.code))]
    Refused {
        /// Kafka's error code.
        code: i16,
        /// The host's message.
        message: String,
    },
    /// The producer's task ended together with its runtime.
    #[error("the producer has ended")]
    Ended,
}

/// The possible reactions of a caller to an [`ExactError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Advice {
    /// Resume later, because the error may be temporary.
    Retry,
    /// Find the offset at which source and copy diverge with [`align()`](super::align()), then resume or
    /// truncate.
    Realign,
    /// Stop and compare source and copy. An operator must decide.
    Stop,
    /// Read the batches again, or correct them.
    FixData,
    /// Correct the calling program.
    FixCall,
    /// Change the topic or the configuration.
    Operator,
}

impl ExactError {
    /// Returns the recommended reaction.
    pub const fn advice(&self) -> Advice {
        match self {
            Self::Unavailable { .. } | Self::Ended => Advice::Retry,
            Self::Realign { .. } | Self::Fenced { .. } => Advice::Realign,
            Self::Diverged { .. } | Self::SourceTopicIdMismatch { .. } | Self::UnknownPartition { .. } => {
                Advice::Stop
            }
            Self::InvalidRecord { .. } => Advice::FixData,
            Self::InvalidWrite { .. } | Self::TooLarge { .. } => Advice::FixCall,
            Self::NotExact { .. } | Self::PolicyViolation { .. } | Self::Refused { .. } => Advice::Operator,
        }
    }
}

/// The class of a partition's error code.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Class {
    /// The position differs (error 1).
    Position,
    /// A retriable error.
    Passing,
    /// An error that is not retriable.
    Fatal(ExactError),
}

/// Classifies a partition's refusal. `diverged` is the first diverged offset in its tag.
pub(super) fn class(code: i16, message: &str, diverged: Option<i64>) -> Class {
    let message = if message.is_empty() { describe(code) } else { message.to_owned() };
    let Some(known) = ErrorCode::from_number(code) else {
        return Class::Fatal(ExactError::Refused { code, message });
    };
    Class::Fatal(match known {
        ErrorCode::OffsetOutOfRange => return Class::Position,
        ErrorCode::InvalidRecord => match diverged {
            Some(offset) => ExactError::Diverged { offset, message },
            None => ExactError::InvalidRecord { message },
        },
        ErrorCode::CorruptMessage => ExactError::InvalidRecord { message },
        ErrorCode::FencedLeaderEpoch => ExactError::Fenced { message },
        ErrorCode::InconsistentTopicId => ExactError::SourceTopicIdMismatch { message },
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => {
            ExactError::UnknownPartition { message }
        }
        ErrorCode::PolicyViolation => ExactError::PolicyViolation { message },
        ErrorCode::MessageTooLarge => ExactError::TooLarge { message },
        ErrorCode::InvalidRequest => ExactError::InvalidWrite { message },
        passing if passing.is_retriable() => return Class::Passing,
        _ => ExactError::Refused { code, message },
    })
}

/// The state of a partition, from the tag of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetState {
    /// The end of the log: the offset after the last one.
    pub end: i64,
    /// The largest epoch that was stored or declared; -1 if there is none.
    pub shown_epoch: i32,
    /// The epoch of the last epoch entry; -1 if there is none.
    pub last_epoch: i32,
}

impl From<AnswerTag> for TargetState {
    fn from(tag: AnswerTag) -> Self {
        Self { end: tag.end, shown_epoch: tag.shown_epoch, last_epoch: tag.last_epoch }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_of_the_tags_page_has_its_class_and_advice() {
        assert_eq!(class(1, "", None), Class::Position);
        assert_eq!(class(19, "", None), Class::Passing);
        assert_eq!(class(56, "", None), Class::Passing);
        let advice = |code, diverged| match class(code, "said", diverged) {
            Class::Fatal(error) => {
                assert!(error.to_string().contains("said"), "{error}");
                error.advice()
            }
            class => unreachable!("{class:?}"),
        };
        let table = [
            (2, None, Advice::FixData),
            (3, None, Advice::Stop),
            (10, None, Advice::FixCall),
            (42, None, Advice::FixCall),
            (44, None, Advice::Operator),
            (74, None, Advice::Realign),
            (87, None, Advice::FixData),
            (87, Some(4), Advice::Stop),
            (100, None, Advice::Stop),
            (103, None, Advice::Stop),
            (53, None, Advice::Operator),
            (9_999, None, Advice::Operator),
        ];
        for (code, diverged, expected) in table {
            assert_eq!(advice(code, diverged), expected, "{code}");
        }
    }

    #[test]
    fn a_refusal_without_a_message_shows_the_name_of_its_code() {
        let Class::Fatal(error) = class(44, "", None) else { unreachable!("44 does not pass") };
        assert_eq!(error.to_string(), "refused by policy: POLICY_VIOLATION (44)");
    }
}
