//! Asks replicas that do not lead where their logs end.

use std::collections::BTreeMap;

use verbatim_metadata::Image;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};

use super::Cluster;
use super::placement::text;
use super::replicas::{Place, at, is_stock};
use crate::errors::ApiError;

/// The replica id with which followers also answer ListOffsets.
const ANY_REPLICA: i32 = -2;
/// The timestamp that stands for the log end.
pub(super) const LATEST: i64 = -1;

impl Cluster {
    /// Returns the log ends of a broker's replicas. Omits those for which a stock broker does not know the leader epoch in `image`:
    /// it may still fetch from the previous leader.
    ///
    /// # Errors
    /// The broker cannot be reached.
    pub(crate) async fn ends(
        &self,
        image: &Image,
        node: i32,
        partitions: &[Place],
    ) -> Result<BTreeMap<Place, i64>, ApiError> {
        let partition = |place: &Place| {
            let epoch = at(image, place).filter(|_| is_stock(image, node)).map_or(-1, |one| one.leader_epoch);
            let partition = ListOffsetsPartition::default().with_partition_index(place.1);
            partition.with_current_leader_epoch(epoch).with_timestamp(LATEST)
        };
        let topic = |places: &[Place]| {
            let topic = ListOffsetsTopic::default().with_name(TopicName(text(&places.first()?.0)));
            Some(topic.with_partitions(places.iter().map(partition).collect()))
        };
        let topics = partitions.chunk_by(|one, next| one.0 == next.0).filter_map(topic).collect();
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(ANY_REPLICA)).with_topics(topics);
        let mut ends = BTreeMap::new();
        for topic in self.peers.ask(node, &request).await?.topics {
            let known = topic.partitions.iter().filter(|one| one.error_code == 0 && one.offset >= 0);
            ends.extend(known.map(|one| ((topic.name.to_string(), one.partition_index), one.offset)));
        }
        Ok(ends)
    }
}
