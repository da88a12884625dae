//! Asks a broker about the logs of its replicas, which works for followers and without a leader.

use std::collections::BTreeMap;

use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::fetch_response::PartitionData;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, TopicName};

/// The replica id with which followers also answer ListOffsets.
const ANY_REPLICA: i32 = -2;
/// The timestamp that stands for the log end in ListOffsets.
const LATEST: i64 = -1;
/// The version of Fetch that has both topic names and the last fetched epoch.
const FETCH_VERSION: i16 = 12;

/// A partition by topic name and number.
pub(crate) type Named = (String, i32);

/// Groups the entries of a request by topic.
pub(crate) fn by_topic<'a, T>(
    entries: impl Iterator<Item = (&'a Named, T)>,
) -> impl Iterator<Item = (TopicName, Vec<T>)> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    entries.for_each(|(place, entry)| topics.entry(&place.0).or_default().push(entry));
    topics.into_iter().map(|(name, entries)| (TopicName(name.to_owned().into()), entries))
}

/// Returns the log ends of these partitions, or the error code for each one without an end.
pub(crate) async fn ends<'a>(
    broker: &Connection,
    places: impl Iterator<Item = &'a Named>,
) -> Result<BTreeMap<Named, Result<i64, i16>>, ClientError> {
    let partition =
        |index| ListOffsetsPartition::default().with_partition_index(index).with_timestamp(LATEST);
    let topics = by_topic(places.map(|place| (place, partition(place.1))))
        .map(|(name, partitions)| ListOffsetsTopic::default().with_name(name).with_partitions(partitions));
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(ANY_REPLICA)).with_topics(topics.collect());
    let listed = if request.topics.is_empty() { Vec::new() } else { broker.call(&request).await?.topics };
    let ends = listed.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            let end = if one.error_code == 0 { Ok(one.offset) } else { Err(one.error_code) };
            ((topic.name.to_string(), one.partition_index), end)
        })
    });
    Ok(ends.collect())
}

/// The search for the last leader epoch of a log, up to a limit.
#[derive(Debug)]
struct Search {
    /// The epochs that remain to be asked about, and the next of them.
    low: i32,
    high: i32,
    next: i32,
    /// The highest epoch so far, and its end.
    found: Option<(i32, i64)>,
}

impl Search {
    fn new(limit: i32) -> Self {
        Self { low: 0, high: limit, next: limit, found: None }
    }

    fn is_open(&self) -> bool {
        self.low <= self.high
    }

    /// Evaluates the response about the epoch `next`. A broker knows no end for an epoch above its last one.
    fn answered(&mut self, response: Option<&PartitionData>) {
        match response {
            Some(one) if one.error_code == ErrorCode::OffsetOutOfRange.number() => {
                self.high = self.next.saturating_sub(1)
            }
            Some(one) if one.error_code == 0 && one.diverging_epoch.epoch >= 0 => {
                let epoch = one.diverging_epoch.epoch;
                let end = one.diverging_epoch.end_offset;
                // For an epoch below the first one, the broker returns the requested epoch.
                self.found = (end > one.log_start_offset).then_some((epoch, end));
                self.low = self.next.saturating_add(1);
            }
            _ => {
                self.found = None;
                self.high = -1;
            }
        }
        self.next = self.low.midpoint(self.high);
    }
}

/// Returns the last leader epoch with records below a boundary, and its end, for each partition for which a stock broker tells it.
///
/// Only leaders answer OffsetForLeaderEpoch. Followers give the same response to a fetch that diverges, which reads no records.
pub(crate) async fn last_epochs(
    broker: &Connection,
    boundaries: impl Iterator<Item = (Named, i32)>,
) -> Result<BTreeMap<Named, (i32, i64)>, ClientError> {
    let mut searches: BTreeMap<Named, Search> =
        boundaries.map(|(place, boundary)| (place, Search::new(boundary.saturating_sub(1)))).collect();
    while searches.values().any(Search::is_open) {
        let open = searches.iter().filter(|(_, search)| search.is_open()).map(|(place, search)| {
            let partition = FetchPartition::default().with_partition(place.1).with_fetch_offset(i64::MAX);
            (place, partition.with_last_fetched_epoch(search.next).with_partition_max_bytes(1))
        });
        let topics =
            by_topic(open).map(|(name, all)| FetchTopic::default().with_topic(name).with_partitions(all));
        let request = FetchRequest::default().with_max_bytes(1).with_topics(topics.collect());
        let response = broker.send(FETCH_VERSION, &request).await?;
        let responses = response.responses.iter().flat_map(|topic| {
            topic.partitions.iter().map(|one| ((topic.topic.as_str(), one.partition_index), one))
        });
        let responses: BTreeMap<_, _> = responses.collect();
        for ((topic, index), search) in searches.iter_mut().filter(|(_, search)| search.is_open()) {
            search.answered(responses.get(&(topic.as_str(), *index)).copied());
        }
    }
    Ok(searches.into_iter().filter_map(|(place, search)| Some((place, search.found?))).collect())
}

#[cfg(test)]
mod tests {
    use verbatim_protocol::messages::fetch_response::EpochEndOffset;

    use super::*;

    /// Answers like Kafka for a log from 0 to 50 with these epochs and their starts.
    fn response(epochs: &[(i32, i64)], asked: i32) -> PartitionData {
        let higher = epochs.iter().find(|(epoch, _)| *epoch > asked).map(|(_, start)| *start);
        let floor = epochs.iter().rfind(|(epoch, _)| *epoch <= asked).map(|(epoch, _)| *epoch);
        match higher.or((floor == Some(asked)).then_some(50)) {
            Some(end) => PartitionData::default().with_log_start_offset(0).with_diverging_epoch(
                EpochEndOffset::default().with_epoch(floor.unwrap_or(asked)).with_end_offset(end),
            ),
            None => PartitionData::default().with_error_code(ErrorCode::OffsetOutOfRange.number()),
        }
    }

    #[test]
    fn the_search_finds_the_last_epoch_below_the_boundary() {
        let found = |epochs: &[(i32, i64)], limit| {
            let mut search = Search::new(limit);
            while search.is_open() {
                search.answered(Some(&response(epochs, search.next)));
            }
            search.found
        };
        for last in 1..100 {
            assert_eq!(found(&[(0, 0), (last, 20)], 99), Some((last, 50)));
            assert_eq!(found(&[(last, 0), (104, 40)], 99), Some((last, 40)));
            assert_eq!(found(&[(last, 0)], i32::MAX - 1), Some((last, 50)));
        }
        assert_eq!(found(&[(0, 0)], 99), Some((0, 50)));
        assert_eq!([found(&[], 99), found(&[(104, 0)], 99), found(&[(0, 0)], -1)], [None; 3]);
    }
}
