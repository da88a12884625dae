//! Asks the controller to reorder replicas and to elect leaders.

use std::collections::BTreeMap;

use verbatim_net::client::Connection;
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use verbatim_protocol::messages::elect_leaders_request::TopicPartitions;
use verbatim_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest};

use crate::connect::check;
use crate::status::logs::{Named, by_topic};

/// The time limit for the controller, as sent in requests.
const TIMEOUT_MS: i32 = 25_000;
/// The maximum number of partitions in one request. The controller elects at most 1,000 leaders at once.
const PARTITIONS_MAX: usize = 1_000;
/// The type of election that ignores the in-sync replicas.
const UNCLEAN: i8 = 1;
/// ELECTION_NOT_NEEDED: the partition has a leader.
const NOT_NEEDED: i16 = 84;

/// The partitions that the controller has refused, with the reason.
pub(super) type Refused = BTreeMap<Named, String>;

/// Gives partitions these replicas. Leaves out each broker other than the first that the controller refuses: a stopped host
/// remains cordoned, unless the request reaches the controller through a running one.
pub(super) async fn reorder(
    broker: &Connection,
    mut orders: Vec<(Named, Vec<i32>)>,
) -> anyhow::Result<Refused> {
    let mut refused = Refused::new();
    while !orders.is_empty() {
        let mut sent: BTreeMap<_, _> = orders.drain(..orders.len().min(PARTITIONS_MAX)).collect();
        let partitions = sent.iter().map(|(place, order)| {
            let replicas = order.iter().copied().map(BrokerId).collect();
            (
                place,
                ReassignablePartition::default().with_partition_index(place.1).with_replicas(Some(replicas)),
            )
        });
        let topics = by_topic(partitions)
            .map(|(name, all)| ReassignableTopic::default().with_name(name).with_partitions(all));
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(TIMEOUT_MS)
            .with_topics(topics.collect());
        let response = broker.call(&request).await?;
        check(response.error_code, response.error_message.as_ref())?;
        for (topic, result) in
            response.responses.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)))
        {
            let Err(error) = check(result.error_code, result.error_message.as_ref()) else { continue };
            let Some((place, mut order)) =
                sent.remove_entry(&(topic.name.to_string(), result.partition_index))
            else {
                continue;
            };
            let is_assignment = result.error_code == ErrorCode::InvalidReplicaAssignment.number();
            let named = result.error_message.as_deref().filter(|_| is_assignment).and_then(named_broker);
            match order.iter().position(|node| Some(*node) == named) {
                Some(position @ 1..) => {
                    order.remove(position);
                    orders.push((place, order));
                }
                _ => {
                    _ = refused
                        .insert(place, format!("the controller refuses to reorder its replicas: {error}"))
                }
            }
        }
    }
    Ok(refused)
}

/// Returns the broker in a message such as `The manual partition assignment includes broker 100, but ...`.
fn named_broker(message: &str) -> Option<i32> {
    message.split_once("includes broker ")?.1.split(|char: char| !char.is_ascii_digit()).next()?.parse().ok()
}

/// Elects the first running replica of each partition.
pub(super) async fn elect(broker: &Connection, places: &[Named]) -> anyhow::Result<Refused> {
    let mut refused = Refused::new();
    for places in places.chunks(PARTITIONS_MAX) {
        let topics = by_topic(places.iter().map(|place| (place, place.1)))
            .map(|(name, all)| TopicPartitions::default().with_topic(name).with_partitions(all));
        let request = ElectLeadersRequest::default()
            .with_election_type(UNCLEAN)
            .with_timeout_ms(TIMEOUT_MS)
            .with_topic_partitions(Some(topics.collect()));
        let response = broker.call(&request).await?;
        check(response.error_code, None)?;
        for topic in &response.replica_election_results {
            for result in topic.partition_result.iter().filter(|result| result.error_code != NOT_NEEDED) {
                if let Err(error) = check(result.error_code, result.error_message.as_ref()) {
                    let reason = format!("the controller refuses the election: {error}");
                    refused.insert((topic.topic.to_string(), result.partition_id), reason);
                }
            }
        }
    }
    Ok(refused)
}
