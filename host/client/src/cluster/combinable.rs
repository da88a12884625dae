//! Merges requests about single partitions, and divides the response. Makes no request.

use verbatim_batch::frames;
use verbatim_protocol::api::RequestBody;
use verbatim_protocol::messages::fetch_request::FetchTopic;
use verbatim_protocol::messages::{FetchRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest};

pub(crate) trait Combinable: RequestBody<Response: Send> + Clone + Send + Sync + 'static {
    /// The number of requests that may be added to one.
    const OTHERS_MAX: usize = 127;

    /// Adds the partition of another request, unless this has it already, or has other parameters.
    fn add(&mut self, other: &Self) -> bool;

    /// Returns the response to this request, unless it could be another if it were sent by itself.
    fn part(&self, whole: &Self::Response) -> Option<Self::Response>;
}

impl Combinable for ListOffsetsRequest {
    fn add(&mut self, other: &Self) -> bool {
        self.isolation_level == other.isolation_level
            && self.unknown_tagged_fields == other.unknown_tagged_fields
            && merge(
                &mut self.topics,
                &other.topics,
                |topic| (&topic.name, &mut topic.partitions),
                |one| one.partition_index,
            )
    }

    fn part(&self, whole: &Self::Response) -> Option<Self::Response> {
        Some(whole.clone())
    }
}

impl Combinable for OffsetForLeaderEpochRequest {
    fn add(&mut self, other: &Self) -> bool {
        self.unknown_tagged_fields == other.unknown_tagged_fields
            && merge(
                &mut self.topics,
                &other.topics,
                |topic| (&topic.topic, &mut topic.partitions),
                |one| one.partition,
            )
    }

    fn part(&self, whole: &Self::Response) -> Option<Self::Response> {
        Some(whole.clone())
    }
}

impl Combinable for FetchRequest {
    const OTHERS_MAX: usize = 15;

    fn add(&mut self, other: &Self) -> bool {
        let is_replaced = |new: &FetchTopic| {
            self.topics.iter().any(|one| one.topic == new.topic && one.topic_id != new.topic_id)
        };
        let is_added = self.isolation_level == other.isolation_level
            && !other.topics.iter().any(is_replaced)
            && merge(
                &mut self.topics,
                &other.topics,
                |topic| (&topic.topic, &mut topic.partitions),
                |one| one.partition,
            );
        if is_added {
            self.max_bytes = self.max_bytes.saturating_add(other.max_bytes);
            self.max_wait_ms = 0;
        }
        is_added
    }

    /// Takes only whole batches. The lack of data proves nothing here, because a broker exceeds the limits only for one partition.
    fn part(&self, whole: &Self::Response) -> Option<Self::Response> {
        let asked = self.topics.first()?;
        let mut part = whole.clone();
        let index = asked.partitions.first()?.partition;
        part.responses.retain(|one| {
            one.topic == asked.topic || !one.topic_id.is_nil() && one.topic_id == asked.topic_id
        });
        part.responses
            .iter_mut()
            .for_each(|topic| topic.partitions.retain(|one| one.partition_index == index));
        let records = part.responses.iter().flat_map(|topic| &topic.partitions).next()?.records.as_ref()?;
        let has_batch = frames(records).next().is_some();
        (has_batch && part.throttle_time_ms == 0).then_some(part)
    }
}

/// Adds a topic with one partition to a list, unless that has the partition.
fn merge<T: Clone, N: PartialEq, P>(
    all: &mut Vec<T>,
    new: &[T],
    open: fn(&mut T) -> (&N, &mut Vec<P>),
    index: fn(&P) -> i32,
) -> bool {
    let [new] = new else { return false };
    let mut new = new.clone();
    let (name, added) = open(&mut new);
    match all.iter_mut().map(open).find(|(known, _)| *known == name) {
        Some((_, known)) if known.iter().any(|one| added.iter().any(|new| index(new) == index(one))) => {
            return false;
        }
        Some((_, known)) => known.append(added),
        None => all.push(new),
    }
    true
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_protocol::messages::fetch_request::FetchPartition;
    use verbatim_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use verbatim_protocol::messages::{FetchResponse, TopicName};

    use super::*;

    fn fetch(topic: &'static str, index: i32) -> FetchRequest {
        let topic = FetchTopic::default()
            .with_topic(TopicName(topic.into()))
            .with_partitions(vec![FetchPartition::default().with_partition(index)]);
        FetchRequest::default().with_max_bytes(100).with_topics(vec![topic])
    }

    #[test]
    fn a_request_has_each_partition_once_and_one_isolation_level() {
        let mut all = fetch("a", 0);
        let others = [fetch("a", 1), fetch("b", 0), fetch("a", 0), fetch("c", 0).with_isolation_level(1)];
        assert_eq!(others.map(|other| all.add(&other)), [true, true, false, false]);
        assert_eq!((all.topics.len(), all.max_bytes), (2, 300));
    }

    #[test]
    fn a_partition_without_a_whole_batch_is_fetched_again() {
        let batch = bytes::Bytes::from(
            verbatim_batch::BatchBuilder::new(0)
                .record(verbatim_batch::NewRecord::new(0, 0))
                .build()
                .unwrap(),
        );
        let data = (0..).zip([batch.len(), batch.len() - 1, 0]).map(|(index, len)| {
            PartitionData::default().with_partition_index(index).with_records(Some(batch.slice(..len)))
        });
        let topic = FetchableTopicResponse::default()
            .with_topic(TopicName("a".into()))
            .with_partitions(data.collect());
        let whole = FetchResponse::default().with_responses(vec![topic]);
        assert_eq!(fetch("a", 0).part(&whole).unwrap().responses.pop().unwrap().partitions.len(), 1);
        assert!([fetch("a", 1), fetch("a", 2), fetch("b", 0)].iter().all(|one| one.part(&whole).is_none()));
        assert!(fetch("a", 0).part(&whole.with_throttle_time_ms(1)).is_none());
    }
}
