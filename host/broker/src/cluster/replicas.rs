//! Questions about the brokers and the replicas in the cluster's metadata.

use uuid::Uuid;
use verbatim_metadata::Image;
use verbatim_metadata::image::{Broker, Partition};
use verbatim_protocol::names::first_of;

use crate::catalogue::PartitionId;
use crate::errors::ApiError;

/// A partition by topic name and number.
pub(crate) type Place = (String, i32);

pub(crate) fn place(topic: &str, index: usize) -> Place {
    (topic.to_owned(), i32::try_from(index).unwrap_or(i32::MAX))
}

pub(crate) fn id_of(topic: Uuid, index: usize) -> PartitionId {
    PartitionId { topic, index: u32::try_from(index).unwrap_or(u32::MAX) }
}

/// Returns the partition at a place.
pub(crate) fn at<'a>(image: &'a Image, (topic, index): &Place) -> Option<&'a Partition> {
    Some(image.topic(topic)?.partitions.get(usize::try_from(*index).ok()?)?)
}

/// Returns true if a broker is registered and not fenced.
pub(crate) fn is_running(image: &Image, node: i32) -> bool {
    image.brokers.get(&node).is_some_and(|broker| !broker.fenced)
}

/// Returns true if a broker is running and not shutting down.
pub(crate) fn is_active(image: &Image, node: i32) -> bool {
    image.brokers.get(&node).is_some_and(|broker| broker.is_active())
}

pub(crate) fn is_stock(image: &Image, node: i32) -> bool {
    image.brokers.get(&node).is_some_and(|broker| !broker.is_host)
}

/// Returns true for a registered host, but not for its spare broker.
pub(crate) fn is_host(image: &Image, node: i32) -> bool {
    image.brokers.get(&node).is_some_and(|broker| broker.is_host) && !is_spare(image, node)
}

/// Returns the node id of a host's spare broker, or that of a spare broker's host.
pub(crate) fn spare_of(host: i32) -> i32 {
    i32::MAX.saturating_sub(host)
}

/// Returns true for the spare broker of a host, even if it is not registered at the moment.
pub(crate) fn is_spare(image: &Image, node: i32) -> bool {
    let Some(host) = image.brokers.get(&spare_of(node)).filter(|broker| broker.is_host) else { return false };
    // Beside a stopped host, the ids do not suffice, because that of the host may be the higher one. The spare broker registers after
    // its host, and a later start of the host has another incarnation.
    let is_second = |spare: &Broker| {
        node > spare_of(node) && (spare.incarnation == host.incarnation) == (spare.epoch > host.epoch)
    };
    image
        .brokers
        .get(&node)
        .is_none_or(|broker| broker.is_host && broker.fenced && (!host.fenced || is_second(broker)))
}

/// Returns the active hosts in the order of their ids.
pub(crate) fn active_hosts(image: &Image) -> impl Iterator<Item = i32> {
    image.brokers.iter().filter(|(_, broker)| broker.is_host && broker.is_active()).map(|(node, _)| *node)
}

/// Returns the replicas of a partition in order, first those on hosts, then those on stock brokers. Omits spare brokers, and brokers
/// that were removed from the cluster.
pub(crate) fn split(image: &Image, partition: &Partition) -> (Vec<i32>, Vec<i32>) {
    known(image, partition).partition(|node| is_host(image, *node))
}

/// Returns the replicas that a request to the controller may name.
pub(crate) fn known(image: &Image, partition: &Partition) -> impl Iterator<Item = i32> {
    partition.replicas.iter().copied().filter(|node| is_stock(image, *node) || is_host(image, *node))
}

/// Returns the spare broker among the replicas of a partition.
pub(crate) fn spare_in(image: &Image, partition: &Partition) -> Option<i32> {
    partition.replicas.iter().copied().find(|node| is_spare(image, *node))
}

/// Returns true if the replicas of a partition are not being changed.
pub(crate) fn is_settled(partition: &Partition) -> bool {
    partition.adding.is_empty() && partition.removing.is_empty()
}

/// Returns the replicas that a partition has after its current move.
pub(crate) fn target(partition: &Partition) -> Vec<i32> {
    partition.replicas.iter().copied().filter(|node| !partition.removing.contains(node)).collect()
}

/// Returns the value of `min.insync.replicas` that a leader applies to a topic. `default` is that of the brokers' files.
pub(crate) fn min_insync(image: &Image, topic: &str, leader: i32, default: usize) -> usize {
    let name = "min.insync.replicas";
    let value = image.topic_setting(topic, name).or_else(|| image.broker_setting(leader, name));
    value.and_then(|value| value.trim().parse().ok()).unwrap_or(default)
}

/// Returns the replicas on cordoned stock brokers. The controller refuses every change that keeps one.
pub(crate) fn cordoned(image: &Image, partition: &Partition) -> impl Iterator<Item = i32> {
    let is_cordoned = |node: &i32| {
        image.brokers.get(node).is_some_and(|broker| !broker.is_host && !broker.accepts_replicas())
    };
    partition.replicas.iter().copied().filter(is_cordoned)
}

/// Checks that these partitions have no replica on a cordoned stock broker.
pub(crate) fn check_uncordoned<'a>(
    image: &Image,
    partitions: impl IntoIterator<Item = (&'a str, usize, &'a Partition)>,
) -> Result<(), ApiError> {
    let found = partitions.into_iter().flat_map(|(topic, index, partition)| {
        cordoned(image, partition).map(move |node| format!("{topic}-{index} on broker {node}"))
    });
    let found: Vec<String> = found.collect();
    if found.is_empty() {
        return Ok(());
    }
    Err(ApiError::policy(format!(
        "replicas are on cordoned brokers: {}; move them with kafka-reassign-partitions, or remove cordoned.log.dirs",
        first_of(&found, found.len())
    )))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn spare_and_removed_brokers_are_neither_hosts_nor_stock_brokers() {
        let spare = spare_of(100);
        let high = 2_000_000_000;
        let brokers = [(1, false), (100, true), (spare, true), (high, false), (spare_of(high), true)];
        let broker = |(node, fenced)| {
            let epoch = i64::from([spare, spare_of(high)].contains(&node));
            (node, Arc::new(Broker { is_host: node > 1, fenced, epoch, ..Broker::default() }))
        };
        let mut image = Image::default();
        image.brokers = brokers.map(broker).into();
        let replicas = vec![100, high, 3, 1, spare, spare_of(high)];
        let partition = Partition { replicas, ..Partition::default() };
        assert_eq!(split(&image, &partition), (vec![100, high], vec![1]));
        image.brokers.extend([broker((high, true))]);
        assert!(!is_spare(&image, high), "a stopped host with a high id is kept");
        image.brokers.remove(&spare);
        assert_eq!(spare_in(&image, &partition), Some(spare));
    }
}
