//! The section about consumer groups: their members, and how far they are behind.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::Serialize;
use verbatim_monitor::{Listed, Section};
use verbatim_protocol::names::RECEIPT_PREFIX;

use crate::catalogue::PartitionId;
use crate::groups::offsets::OfGroup;
use crate::host::Host;
use crate::partition::PartitionView;

/// The maximum number of listed groups.
const GROUPS_MAX: usize = 50;

#[derive(Serialize)]
struct Group {
    group: String,
    /// The state in Kafka's classic protocol. A group that only has committed offsets is `Empty`.
    state: &'static str,
    members: usize,
    partitions: usize,
    /// The number of offsets between the committed offsets and the ends of their partitions.
    lag_records: i64,
    /// The time of the last commit, in milliseconds since 1970.
    committed_ms: Option<i64>,
}

pub(super) fn section(host: &Host, partitions: &[PartitionView]) -> serde_json::Result<Section> {
    let groups = &host.groups;
    let alive =
        groups.inspect_all(|id, group| (Arc::clone(id), (group.state().name(), group.members().count())));
    let mut all: BTreeMap<Arc<str>, (&'static str, usize)> =
        groups.offset_store().offsets().groups().map(|(id, _)| (Arc::clone(id), ("Empty", 0))).collect();
    all.extend(alive);
    all.retain(|id, _| !id.starts_with(RECEIPT_PREFIX));
    // Groups with members come first.
    let mut all: Vec<_> = all.into_iter().collect();
    all.sort_by_key(|(_, (_, members))| *members == 0);
    let end = |one: &PartitionView| Some(one.slot.as_ref().ok()?.view().high_watermark);
    let ends = partitions
        .iter()
        .filter_map(|one| Some((PartitionId { topic: one.topic.id, index: one.index }, end(one)?)));
    let ends: HashMap<PartitionId, i64> = if all.is_empty() { HashMap::new() } else { ends.collect() };
    let row = |(id, (state, members)): &(Arc<str>, (&'static str, usize))| {
        // The lock is taken for each group, so that commits do not wait for the whole list.
        let offsets = groups.offset_store().offsets();
        let offsets = offsets.group(id);
        Group {
            group: id.to_string(),
            state,
            members: *members,
            partitions: offsets.map_or(0, BTreeMap::len),
            lag_records: offsets.map_or(0, |offsets| lag(offsets, &ends)),
            committed_ms: offsets.and_then(|offsets| offsets.values().map(|one| one.at_ms).max()),
        }
    };
    let listed = Listed {
        first: all.iter().take(GROUPS_MAX).map(row).collect(),
        omitted: all.len().saturating_sub(GROUPS_MAX),
    };
    Ok(Section { name: "groups", content: serde_json::to_value(listed)?, problems: Vec::new() })
}

fn lag(offsets: &OfGroup, ends: &HashMap<PartitionId, i64>) -> i64 {
    let behind = offsets.iter().filter_map(|(id, one)| Some(ends.get(id)?.saturating_sub(one.offset).max(0)));
    behind.fold(0, i64::saturating_add)
}
