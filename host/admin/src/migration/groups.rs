//! Reads the members and committed offsets of consumer groups, and commits offsets for them.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use regex::Regex;
use verbatim_client::cluster::{Cluster, ClusterError, GroupOffset, Partition};
use verbatim_mirror::selection::Selection;
use verbatim_protocol::ApiKey;
use verbatim_protocol::names::RECEIPT_PREFIX;

/// The first version of ListGroups with the states of groups.
const WITH_STATES: i16 = 4;
const SHARE: &str = "share";

/// Groups by id.
pub(super) type Groups = BTreeMap<String, Group>;

/// A group in one cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) coordinator: i32,
    pub(super) has_members: bool,
    /// True if it has ever had members, or is a share group.
    pub(super) is_used: bool,
    pub(super) is_share: bool,
    pub(super) offsets: Vec<GroupOffset>,
}

impl Group {
    pub(super) fn reads(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        self.offsets.iter().any(|one| is_meant(&one.partition.topic))
    }
}

/// Returns the offsets of one of these groups.
pub(super) fn offsets<'a>(groups: &'a Groups, id: &str) -> BTreeMap<&'a Partition, i64> {
    groups
        .get(id)
        .into_iter()
        .flat_map(|group| &group.offsets)
        .map(|one| (&one.partition, one.offset))
        .collect()
}

/// Returns the groups that these patterns select. With `has_receipts`, also returns the groups with their receipts.
pub(super) async fn read(
    cluster: &Cluster,
    patterns: &[Regex],
    has_receipts: bool,
) -> Result<Groups, ClusterError> {
    if patterns.is_empty() {
        return Ok(Groups::new());
    }
    let mut listing = cluster.list_groups().await?;
    if let Some((_, error)) = listing.failures.pop_first() {
        return Err(error);
    }
    let names = listing.groups.keys().map(|id| (id.strip_prefix(RECEIPT_PREFIX).unwrap_or(id), false));
    let selected = Selection::new(patterns, &[]).select(names).topics;
    listing.groups.retain(|id, _| {
        selected.contains(id.strip_prefix(RECEIPT_PREFIX).filter(|_| has_receipts).unwrap_or(id))
    });
    let mut by_node: BTreeMap<(i32, bool), Vec<&str>> = BTreeMap::new();
    listing
        .groups
        .iter()
        .for_each(|(id, one)| by_node.entry((one.node, one.protocol == SHARE)).or_default().push(id));
    let mut asked = Vec::new();
    for (place, ids) in &by_node {
        asked.push(of_coordinator(cluster, *place, ids));
    }
    let responses = try_join_all(asked).await?.into_iter().flatten();
    let group = |(id, (offsets, has_members)): (&&str, (Vec<GroupOffset>, bool))| {
        let listed = listing.groups.get(*id)?;
        let has_members = has_members || listed.has_members;
        let is_used = !listed.protocol.is_empty();
        let is_share = listed.protocol == SHARE;
        Some(((*id).to_owned(), Group { coordinator: listed.node, has_members, is_used, is_share, offsets }))
    };
    Ok(by_node.values().flatten().zip(responses).filter_map(group).collect())
}

/// Returns the offsets of each group, with true if it has members that the list of groups cannot show.
async fn of_coordinator(
    cluster: &Cluster,
    (node, is_share): (i32, bool),
    ids: &[&str],
) -> Result<Vec<(Vec<GroupOffset>, bool)>, ClusterError> {
    let mut offsets = Vec::new();
    if is_share {
        for id in ids {
            offsets.push(cluster.share_offsets(node, id).await?);
        }
    } else {
        offsets = cluster.offsets_of_groups(node, ids).await.into_iter().collect::<Result<_, _>>()?;
    }
    let mut members = Vec::new();
    if cluster.version_of(node, ApiKey::ListGroups).await? < WITH_STATES {
        members =
            try_join_all(ids.iter().map(|id| cluster.has_members(node, id)).collect::<Vec<_>>()).await?;
    }
    Ok(offsets.into_iter().zip(members.into_iter().chain(std::iter::repeat(false))).collect())
}

/// Commits offsets with their receipts, without which a repetition would undo a reset at the target. Returns true if all have arrived.
pub(super) async fn commit(
    target: &Cluster,
    id: &str,
    late: &[(i64, GroupOffset)],
) -> Result<bool, ClusterError> {
    let codes = target.swap_group_offsets((target.coordinator(id).await?, id), late).await?;
    let arrived = late.iter().zip(codes).filter(|(_, code)| *code == Some(0));
    let receipts =
        Vec::from_iter(arrived.map(|((_, one), _)| GroupOffset { metadata: String::new(), ..one.clone() }));
    if !receipts.is_empty() {
        let id = format!("{RECEIPT_PREFIX}{id}");
        match target.coordinator(&id).await {
            // Receipts are optional.
            Err(error) if error.is_unauthorized() => {}
            node => _ = target.commit_group_offsets(node?, &id, &receipts).await?,
        }
    }
    Ok(receipts.len() == late.len())
}
