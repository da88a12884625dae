//! Keeps the empty placeholders of the lost cluster's topics as these topics. Deleting one would delete the commits of
//! the survivor's groups, and stop the applications that use it.
//!
//! It also chooses those that lack too many offsets to skip, and so begin at offset 0 again.

use std::collections::{BTreeMap, BTreeSet};

use verbatim_mirror::direct::DirectConfig;

use super::offsets::Offsets;
use crate::cluster::link::ClusterLink;
use crate::cluster::placeholders::PLACEHOLDERS;

/// Returns the placeholders that begin at offset 0 again. A placeholder lacks all offsets of its topic, and each takes
/// a marker while the clients wait. So all placeholders together get the limit of one partition, shortest first.
pub(super) fn too_long(placeholders: &BTreeSet<String>, ends: &Offsets, known: &Offsets) -> BTreeSet<String> {
    let mut lacking = BTreeMap::<_, u64>::new();
    for (partition, end) in ends.iter().filter(|(partition, _)| placeholders.contains(&partition.topic)) {
        let offsets = known.get(partition).map_or(0, |known| known.max(end).abs_diff(*end));
        let sum = lacking.entry(&partition.topic).or_default();
        *sum = sum.saturating_add(offsets);
    }
    let mut by_length = Vec::from_iter(lacking);
    by_length.sort_by_key(|(_, offsets)| *offsets);
    let mut total = 0_u64;
    let beyond = by_length.into_iter().skip_while(|(_, offsets)| {
        total = total.saturating_add(*offsets);
        total <= DirectConfig::default().markers_max
    });
    beyond.map(|(topic, _)| topic.clone()).collect()
}

/// Removes the marks by which a mirror would claim these topics, and a later command would delete them.
pub(super) async fn make_ordinary(link: &ClusterLink, topics: &BTreeSet<String>) -> anyhow::Result<()> {
    let names = Vec::from_iter(topics.iter().map(String::as_str));
    link.with_address(link.copies.withdraw_intents(&names).await)?;
    let marks = names.iter().map(|name| format!("{PLACEHOLDERS}{name}"));
    let stored = marks.filter(|key| link.store.age(key).is_some());
    link.store.write(&Vec::from_iter(stored.map(|key| (key, None)))).await
}

#[cfg(test)]
mod tests {
    use verbatim_client::cluster::Partition;

    use super::*;

    fn offsets(all: &[(&str, i32, i64)]) -> Offsets {
        all.iter().map(|&(topic, index, end)| (Partition { topic: topic.to_owned(), index }, end)).collect()
    }

    #[test]
    fn the_shortest_placeholders_share_the_limit() {
        let placeholders = BTreeSet::from(["a", "b", "unused"].map(str::to_owned));
        let ends = offsets(&[("a", 0, 0), ("a", 1, 0), ("b", 0, 0), ("unused", 0, 0), ("copy", 0, 0)]);
        for (known, expected) in [
            (&[("a", 0, 5_000_000), ("b", 0, 5_000_000), ("copy", 0, 9)][..], &[][..]),
            (&[("a", 0, 3_000_000), ("a", 1, 3_000_000), ("b", 0, 5_000_000)], &["a"]),
            (&[("a", 0, i64::MAX), ("a", 1, i64::MAX), ("b", 0, 10_000_001)], &["a", "b"]),
        ] {
            assert_eq!(Vec::from_iter(too_long(&placeholders, &ends, &offsets(known))), expected);
        }
    }
}
