//! Tagged fields about copies in a Kafka cluster. Other brokers and clients ignore them.

use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use uuid::Uuid;

use crate::tag::TAG;

/// Tells the host the replication factor of the source. A copy without a replication factor of its own then gets at
/// least as many replicas, if the cluster has enough brokers.
pub fn set_source_replicas(topic: &mut CreatableTopic, replicas: i16) {
    topic.unknown_tagged_fields.insert(TAG, replicas.to_be_bytes().to_vec().into());
}

/// Returns the value of [`set_source_replicas`].
pub fn source_replicas(topic: &CreatableTopic) -> Option<i16> {
    Some(i16::from_be_bytes(*topic.unknown_tagged_fields.get(&TAG)?.first_chunk()?))
}

/// The hosts' record of a topic that is or was a copy. It is a tagged field in their responses to DescribeConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordedCopy {
    /// The id of the source topic; nil if it is unknown.
    pub source_topic_id: Uuid,
    /// The number of replicas on stock brokers.
    pub replicas: i16,
    /// True from the beginning of the promotion on.
    pub is_promoted: bool,
}

impl RecordedCopy {
    /// Creates the value.
    pub const fn new(source_topic_id: Uuid, replicas: i16, is_promoted: bool) -> Self {
        Self { source_topic_id, replicas, is_promoted }
    }

    /// Reads the field. Returns `None` if the response lacks it.
    pub fn of(response: &DescribeConfigsResult) -> Option<Self> {
        let (id, rest) = response.unknown_tagged_fields.get(&TAG)?.split_first_chunk()?;
        let (replicas, rest) = rest.split_first_chunk()?;
        Some(Self::new(Uuid::from_bytes(*id), i16::from_be_bytes(*replicas), *rest.first()? != 0))
    }

    /// Adds the field to a response.
    pub fn add_to(self, response: &mut DescribeConfigsResult) {
        let parts: [&[u8]; 3] =
            [self.source_topic_id.as_bytes(), &self.replicas.to_be_bytes(), &[u8::from(self.is_promoted)]];
        response.unknown_tagged_fields.insert(TAG, parts.concat().into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_read_back() {
        let mut topic = CreatableTopic::default();
        let mut response = DescribeConfigsResult::default();
        assert_eq!((source_replicas(&topic), RecordedCopy::of(&response)), (None, None));
        let copy = RecordedCopy::new(Uuid::from_u128(7), 3, true);
        set_source_replicas(&mut topic, 5);
        copy.add_to(&mut response);
        assert_eq!((source_replicas(&topic), RecordedCopy::of(&response)), (Some(5), Some(copy)));
    }
}
