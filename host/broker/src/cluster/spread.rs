//! Selects the stock brokers that get new replicas.

use std::collections::BTreeMap;

use verbatim_metadata::Image;
use verbatim_metadata::image::Broker;

use super::replicas::is_active;
use crate::catalogue::PartitionId;

/// Adds stock brokers to the replicas of a partition until there are `wanted` of them, or no broker is left.
///
/// Prefers active brokers, and among them those in the racks with the fewest replicas. Omits cordoned brokers. All hosts select the
/// same brokers.
pub(crate) fn filled(image: &Image, id: PartitionId, mut replicas: Vec<i32>, wanted: usize) -> Vec<i32> {
    let mut free = free_brokers(image, &replicas);
    // Each topic and partition begins with another broker, so that the brokers share the load.
    let turn = usize::from(id.topic.as_fields().1).saturating_add(usize::try_from(id.index).unwrap_or(0));
    let active = free.partition_point(|(_, broker)| broker.is_active());
    if let Some((active, first)) = free.get_mut(..active).zip(turn.checked_rem(active)) {
        active.rotate_left(first);
    }
    while replicas.len() < wanted {
        let best = free.iter().filter(|(node, _)| !replicas.contains(node)).min_by_key(|(_, broker)| {
            let present = replicas.iter().filter_map(|node| image.brokers.get(node));
            (!broker.is_active(), present.filter(|other| other.rack == broker.rack).count())
        });
        let Some((node, _)) = best else { break };
        replicas.push(*node);
    }
    replicas
}

/// Does the same as [`filled`], but adds only active brokers.
pub(crate) fn filled_with_active(
    image: &Image,
    id: PartitionId,
    replicas: &[i32],
    wanted: usize,
) -> Vec<i32> {
    let mut filled = filled(image, id, replicas.to_vec(), wanted);
    filled.retain(|node| replicas.contains(node) || is_active(image, *node));
    filled
}

/// Returns the brokers that can get a replica: active ones first, and with alternating racks.
fn free_brokers<'a>(image: &'a Image, replicas: &[i32]) -> Vec<(i32, &'a Broker)> {
    let mut counts = BTreeMap::new();
    let mut ordered = BTreeMap::new();
    for (node, broker) in &image.brokers {
        if broker.accepts_replicas() && !replicas.contains(node) {
            let count = counts.entry(&broker.rack).or_insert(0_usize);
            *count = count.saturating_add(1);
            ordered.insert((!broker.is_active(), *count, &broker.rack), (*node, &**broker));
        }
    }
    ordered.into_values().collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use uuid::Uuid;

    use super::*;

    fn cluster(brokers: impl IntoIterator<Item = Broker>) -> Image {
        let mut image = Image::default();
        image.brokers = (0..).zip(brokers.into_iter().map(Arc::new)).collect();
        image
    }

    #[test]
    fn replicas_are_in_different_racks_and_brokers_share_the_load() {
        let in_rack = |node: i32| Broker { rack: Some((node / 2).to_string()), ..Broker::default() };
        let image = cluster((0..6).map(in_rack));
        let of_one_topic = (0..12).map(|index| PartitionId { topic: Uuid::nil(), index });
        let of_many = (0..12).map(|id| PartitionId { topic: Uuid::from_fields(0, id, 0, &[0; 8]), index: 0 });
        let all: Vec<_> = of_one_topic.chain(of_many).map(|id| filled(&image, id, Vec::new(), 3)).collect();
        for replicas in &all {
            assert_eq!(
                replicas.iter().map(|node| node / 2).collect::<BTreeSet<_>>().len(),
                3,
                "{replicas:?}"
            );
        }
        for node in 0..6 {
            assert_eq!(all.iter().filter(|replicas| replicas.contains(&node)).count(), 12, "{all:?}");
            assert_eq!(all.iter().filter(|replicas| replicas.first() == Some(&node)).count(), 4, "{all:?}");
        }
        let id = PartitionId { topic: Uuid::nil(), index: 0 };
        assert_eq!(filled(&image, id, vec![0, 2], 3), [0, 2, 4]);
    }

    #[test]
    fn stopped_brokers_come_last_and_cordoned_ones_never() {
        let stock = Broker::default;
        let folders = vec![Uuid::max()];
        let image = cluster([
            Broker { is_host: true, ..stock() },
            Broker { directories: folders.clone(), cordoned: folders, ..stock() },
            Broker { fenced: true, ..stock() },
            stock(),
        ]);
        for index in 0..4 {
            assert_eq!(filled(&image, PartitionId { topic: Uuid::nil(), index }, Vec::new(), 4), [3, 2]);
        }
    }
}
