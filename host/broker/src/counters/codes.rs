//! Finds the error codes in a response.

use verbatim_net::server::Reply;
use verbatim_protocol::Response;
use verbatim_protocol::error::ErrorCode;

/// The number of indices: codes -1 to 133 in ascending order, and one for all others.
pub(crate) const PLACES: usize = 136;
/// The index of all other codes.
const OTHER: usize = PLACES - 1;

/// A set of indices. It contains NONE only if there is no other code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Codes([u64; 3]);

/// Returns Kafka's name for the code at an index.
pub(crate) fn place_name(place: usize) -> &'static str {
    let number = i16::try_from(place).unwrap_or(i16::MAX).saturating_sub(1);
    ErrorCode::from_number(number).filter(|_| place != OTHER).map_or("OTHER", ErrorCode::name)
}

impl Codes {
    /// Returns the codes in a reply. If the connection is closed instead, this counts as
    /// UNKNOWN_SERVER_ERROR.
    pub(crate) fn of(reply: &Reply) -> Self {
        let mut codes = Self::default();
        match reply {
            Reply::Answer(response) => codes.read(response),
            Reply::Silent => {}
            Reply::Close { .. } => codes.add(ErrorCode::UnknownServerError.number()),
            Reply::Muted { reply, .. } => return Self::of(reply),
        }
        if codes == Self::default() {
            codes.set(place(ErrorCode::None.number()));
        }
        codes
    }

    /// Returns the indices in the set.
    pub(crate) fn places(self) -> impl Iterator<Item = usize> {
        let words = (0_usize..).step_by(64).zip(self.0).filter(|(_, word)| *word != 0);
        let bits = |(from, word): (usize, u64)| {
            (0..64_usize).filter(move |bit| word >> bit & 1 == 1).map(move |bit| from.saturating_add(bit))
        };
        words.flat_map(bits)
    }

    fn add(&mut self, code: i16) {
        if code != 0 {
            self.set(place(code));
        }
    }

    fn set(&mut self, place: usize) {
        if let Some(word) = self.0.get_mut(place / 64) {
            *word |= 1 << (place % 64);
        }
    }

    fn read(&mut self, response: &Response) {
        match response {
            Response::Produce(response) => {
                let parts = response.responses.iter().flat_map(|topic| &topic.partition_responses);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::Fetch(response) => {
                self.add(response.error_code);
                let parts = response.responses.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::ListOffsets(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::OffsetForLeaderEpoch(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::DeleteRecords(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::DescribeProducers(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::WriteTxnMarkers(response) => {
                let topics = response.markers.iter().flat_map(|marker| &marker.topics);
                topics.flat_map(|topic| &topic.partitions).for_each(|part| self.add(part.error_code));
            }
            Response::Metadata(response) => {
                for topic in &response.topics {
                    self.add(topic.error_code);
                    topic.partitions.iter().for_each(|part| self.add(part.error_code));
                }
            }
            Response::DescribeTopicPartitions(response) => {
                for topic in &response.topics {
                    self.add(topic.error_code);
                    topic.partitions.iter().for_each(|part| self.add(part.error_code));
                }
            }
            Response::OffsetCommit(_)
            | Response::OffsetFetch(_)
            | Response::JoinGroup(_)
            | Response::Heartbeat(_)
            | Response::LeaveGroup(_)
            | Response::SyncGroup(_)
            | Response::DescribeGroups(_)
            | Response::ListGroups(_)
            | Response::DeleteGroups(_)
            | Response::OffsetDelete(_) => self.read_group(response),
            flat => self.read_flat(flat),
        }
    }

    /// Reads responses for consumer groups.
    fn read_group(&mut self, response: &Response) {
        match response {
            Response::OffsetCommit(response) => {
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::OffsetFetch(response) => {
                self.add(response.error_code);
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
                for group in &response.groups {
                    self.add(group.error_code);
                    let parts = group.topics.iter().flat_map(|topic| &topic.partitions);
                    parts.for_each(|part| self.add(part.error_code));
                }
            }
            Response::LeaveGroup(response) => {
                self.add(response.error_code);
                response.members.iter().for_each(|one| self.add(one.error_code));
            }
            Response::OffsetDelete(response) => {
                self.add(response.error_code);
                let parts = response.topics.iter().flat_map(|topic| &topic.partitions);
                parts.for_each(|part| self.add(part.error_code));
            }
            Response::DescribeGroups(response) => {
                response.groups.iter().for_each(|one| self.add(one.error_code))
            }
            Response::DeleteGroups(response) => {
                response.results.iter().for_each(|one| self.add(one.error_code))
            }
            Response::JoinGroup(response) => self.add(response.error_code),
            Response::Heartbeat(response) => self.add(response.error_code),
            Response::SyncGroup(response) => self.add(response.error_code),
            Response::ListGroups(response) => self.add(response.error_code),
            _ => {}
        }
    }

    /// Reads responses without partitions.
    fn read_flat(&mut self, response: &Response) {
        match response {
            Response::FindCoordinator(body) => {
                self.add(body.error_code);
                body.coordinators.iter().for_each(|one| self.add(one.error_code));
            }
            Response::DescribeLogDirs(body) => {
                self.add(body.error_code);
                body.results.iter().for_each(|one| self.add(one.error_code));
            }
            Response::CreateTopics(body) => body.topics.iter().for_each(|one| self.add(one.error_code)),
            Response::DeleteTopics(body) => {
                body.responses.iter().for_each(|one| self.add(one.error_code));
            }
            Response::DescribeConfigs(body) => {
                body.results.iter().for_each(|one| self.add(one.error_code));
            }
            Response::AlterConfigs(body) => {
                body.responses.iter().for_each(|one| self.add(one.error_code));
            }
            Response::IncrementalAlterConfigs(body) => {
                body.responses.iter().for_each(|one| self.add(one.error_code));
            }
            Response::CreatePartitions(body) => {
                body.results.iter().for_each(|one| self.add(one.error_code));
            }
            Response::AlterClientQuotas(body) => {
                body.entries.iter().for_each(|one| self.add(one.error_code));
            }
            Response::DescribeAcls(body) => self.add(body.error_code),
            Response::CreateAcls(body) => body.results.iter().for_each(|one| self.add(one.error_code)),
            Response::DeleteAcls(body) => {
                body.filter_results.iter().for_each(|one| self.add(one.error_code));
            }
            Response::DescribeUserScramCredentials(body) => {
                self.add(body.error_code);
                body.results.iter().for_each(|one| self.add(one.error_code));
            }
            Response::AlterUserScramCredentials(body) => {
                body.results.iter().for_each(|one| self.add(one.error_code));
            }
            Response::DescribeClientQuotas(body) => self.add(body.error_code),
            Response::ListConfigResources(body) => self.add(body.error_code),
            Response::ListTransactions(body) => self.add(body.error_code),
            Response::SaslHandshake(body) => self.add(body.error_code),
            Response::SaslAuthenticate(body) => self.add(body.error_code),
            Response::ApiVersions(body) => self.add(body.error_code),
            Response::InitProducerId(body) => self.add(body.error_code),
            Response::DescribeCluster(body) => self.add(body.error_code),
            Response::Produce(_)
            | Response::Fetch(_)
            | Response::ListOffsets(_)
            | Response::OffsetForLeaderEpoch(_)
            | Response::DeleteRecords(_)
            | Response::DescribeProducers(_)
            | Response::WriteTxnMarkers(_)
            | Response::Metadata(_)
            | Response::DescribeTopicPartitions(_)
            | Response::OffsetCommit(_)
            | Response::OffsetFetch(_)
            | Response::JoinGroup(_)
            | Response::Heartbeat(_)
            | Response::LeaveGroup(_)
            | Response::SyncGroup(_)
            | Response::DescribeGroups(_)
            | Response::ListGroups(_)
            | Response::DeleteGroups(_)
            | Response::OffsetDelete(_) => {}
        }
    }
}

fn place(code: i16) -> usize {
    code.checked_add(1).and_then(|place| usize::try_from(place).ok()).map_or(OTHER, |place| place.min(OTHER))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::messages::{DescribeClusterResponse, FetchResponse};

    use super::*;

    fn names(reply: &Reply) -> Vec<&'static str> {
        Codes::of(reply).places().map(place_name).collect()
    }

    #[test]
    fn each_code_counts_once_and_none_only_if_nothing_failed() {
        let fetch = |codes: &[i16]| {
            let part = |code: &i16| PartitionData::default().with_error_code(*code);
            let topic = FetchableTopicResponse::default().with_partitions(codes.iter().map(part).collect());
            Reply::Answer(FetchResponse::default().with_responses(vec![topic]).into())
        };
        assert_eq!(names(&fetch(&[])), ["NONE"]);
        assert_eq!(names(&fetch(&[0, 0])), ["NONE"]);
        assert_eq!(
            names(&fetch(&[3, 0, 78, 3, 120])),
            ["UNKNOWN_TOPIC_OR_PARTITION", "OFFSET_NOT_AVAILABLE", "TRANSACTION_ABORTABLE"]
        );
        assert_eq!(names(&fetch(&[i16::MIN, i16::MAX, 134, -2])), ["OTHER"]);
    }

    #[test]
    fn replies_without_a_response_are_counted() {
        assert_eq!(names(&Reply::Silent), ["NONE"]);
        assert_eq!(names(&Reply::Close { reason: String::new() }), ["UNKNOWN_SERVER_ERROR"]);
        let muted = Reply::Answer(DescribeClusterResponse::default().with_error_code(42).into())
            .muted(std::time::Duration::from_secs(1));
        assert_eq!(names(&muted), ["INVALID_REQUEST"]);
    }

    #[test]
    fn every_known_error_code_has_a_label() {
        for code in ErrorCode::ALL {
            assert_eq!(place_name(place(code.number())), code.name());
        }
    }
}
