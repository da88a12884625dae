//! The parts of a promotion that hosts and their clients must both know.
//!
//! A client removes the config [`EXACT`](crate::topic_properties::EXACT), and sets
//! [`PROMOTION`](crate::topic_properties::PROMOTION) to the words for what it accepts.

use std::time::Duration;

use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;

use crate::tag::TAG;

/// Accepts that open transactions are aborted.
pub const ABORT: &str = "abort";
/// Accepts that the copy lacks records of its source.
pub const MISSING_RECORDS: &str = "missing-records";
/// Accepts brokers that do not answer, and could assign copied producer ids.
pub const UNRESPONSIVE_BROKERS: &str = "unresponsive-brokers";
/// Stands for both [`MISSING_RECORDS`] and [`UNRESPONSIVE_BROKERS`].
pub const BEHIND: &str = "behind";
/// Requests a promotion in a cluster.
pub const HAND_OVER: &str = "hand-over";

/// A reason for which a host refuses a promotion. The message of a refusal has a token for each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// No mirror has reported the end of the source.
    SourceUnknown,
    /// The copy ends before its source.
    Behind,
    /// A transaction is open.
    OpenTransactions,
    /// A broker does not answer.
    UnresponsiveBroker,
    /// An offset, epoch or producer id leaves no room for new writes.
    Limit,
}

impl Obstacle {
    const ALL: [Self; 5] =
        [Self::SourceUnknown, Self::Behind, Self::OpenTransactions, Self::UnresponsiveBroker, Self::Limit];

    /// Returns the name that is used in messages and JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Self::SourceUnknown => "source-unknown",
            Self::Behind => "behind",
            Self::OpenTransactions => "open-transactions",
            Self::UnresponsiveBroker => "unresponsive-broker",
            Self::Limit => "limit",
        }
    }

    /// Returns the field that stands for this obstacle in a message.
    pub fn token(self) -> String {
        format!("reason=`{}`", self.name())
    }

    /// Returns the obstacles whose tokens a message contains.
    pub fn all_in(message: &str) -> Vec<Self> {
        Self::ALL.into_iter().filter(|obstacle| message.contains(&obstacle.token())).collect()
    }

    /// Returns true if a running mirror can remove this obstacle.
    pub const fn may_pass(self) -> bool {
        matches!(self, Self::SourceUnknown | Self::Behind | Self::OpenTransactions)
    }
}

/// The knowledge of a host about the source of a copy. It is a tagged field in responses to IncrementalAlterConfigs that
/// only validate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceActivity {
    /// The time for which mirrors have reported the same ends of the source.
    pub quiet: Duration,
    /// The time since the last report of a mirror.
    pub silent: Duration,
    /// The same for the partition that has waited longest for a further report.
    pub unconfirmed: Duration,
}

impl SourceActivity {
    /// Creates the value.
    pub const fn new(quiet: Duration, silent: Duration, unconfirmed: Duration) -> Self {
        Self { quiet, silent, unconfirmed }
    }

    /// Reads the field. Returns `None` if the response lacks it.
    pub fn of(response: &AlterConfigsResourceResponse) -> Option<Self> {
        let (fields, _) = response.unknown_tagged_fields.get(&TAG)?.as_chunks();
        let [quiet, silent, unconfirmed] =
            fields.first_chunk()?.map(u64::from_be_bytes).map(Duration::from_millis);
        Some(Self::new(quiet, silent, unconfirmed))
    }

    /// Adds the field to a response.
    pub fn add_to(self, response: &mut AlterConfigsResourceResponse) {
        let bytes = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX).to_be_bytes();
        response
            .unknown_tagged_fields
            .insert(TAG, [self.quiet, self.silent, self.unconfirmed].map(bytes).concat().into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn obstacles_are_found_by_their_tokens_alone() {
        let message = format!("any words, {}; others, {}", Obstacle::Limit.token(), Obstacle::Behind.token());
        assert_eq!(Obstacle::all_in(&message), [Obstacle::Behind, Obstacle::Limit]);
        assert_eq!(Obstacle::all_in("transactions are open, topic=`behind`"), []);
    }

    #[test]
    fn the_activity_is_read_back_unless_it_is_missing_or_short() {
        let mut response = AlterConfigsResourceResponse::default();
        assert_eq!(SourceActivity::of(&response), None);
        let activity = SourceActivity::new(
            Duration::from_millis(7_001),
            Duration::from_millis(3),
            Duration::from_millis(9),
        );
        activity.add_to(&mut response);
        assert_eq!(SourceActivity::of(&response), Some(activity));
        response.unknown_tagged_fields.insert(TAG, vec![0; 23].into());
        assert_eq!(SourceActivity::of(&response), None);
    }
}
