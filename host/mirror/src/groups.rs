//! Reads the committed offsets of many groups from both sides, for mirrors, their dry runs and verifications.

mod receipt;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use verbatim_client::cluster::{
    Cluster, ClusterConfig, ClusterError, GroupListing, GroupOffset, ListedGroup, Partition, Topics,
};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::names::RECEIPT_PREFIX;

use crate::concurrently;
use crate::inventory::{ALL, Item, Kind, State};
use crate::selection::Patterns;
pub(crate) use receipt::{Receipt, receipt_group};

/// The time limit for a response. A broker that does not answer delays all groups by this time.
const RESPONSE_MAX: Duration = Duration::from_secs(10);
/// The maximum number of share groups that are requested at the same time.
const SHARE_GROUPS_MAX: usize = 32;
/// The protocol of share groups.
const SHARE: &str = "share";
/// The topic whose leaders are the coordinators.
const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// Committed offsets by partition.
pub(crate) type Offsets = BTreeMap<Partition, GroupOffset>;

/// A group at one side.
#[derive(Debug, Clone, Default)]
pub(crate) struct GroupState {
    /// The id of its coordinator.
    pub(crate) node: i32,
    /// Its entry in the list of groups, if it has one.
    pub(crate) listed: Option<ListedGroup>,
    pub(crate) offsets: Offsets,
}

/// The result for each group.
pub(crate) type ByGroup = BTreeMap<String, Result<GroupState, ClusterError>>;

/// The groups that one side lists.
#[derive(Debug)]
pub(crate) struct Listing {
    listed: Result<GroupListing, ClusterError>,
    /// The number of partitions of [`OFFSETS_TOPIC`] without a leader. No broker lists their groups.
    offline: usize,
}

/// The selected groups at the source.
#[derive(Debug, Default)]
pub(crate) struct AtSource {
    /// The groups that the source lists or that a pattern names.
    pub(crate) requested: BTreeSet<String>,
    /// These groups, and the selected ones that only the target has.
    pub(crate) groups: ByGroup,
    /// An item if its list of groups is incomplete.
    pub(crate) gap: Option<Item>,
    /// Warnings about patterns.
    pub(crate) warnings: Vec<String>,
    /// True if it certainly has no selected group.
    pub(crate) is_empty: bool,
}

/// The selected groups at the target.
#[derive(Debug, Default)]
pub(crate) struct AtTarget {
    pub(crate) groups: ByGroup,
    /// The receipts by the id of their group.
    pub(crate) receipts: ByGroup,
}

/// The pattern for all groups. It is no mistake if there are none.
pub(crate) const EVERY_GROUP: &str = ".*";

/// Returns false if a list of groups may lack those that this user may not describe.
pub(crate) async fn shows_all_groups(cluster: &Cluster) -> bool {
    matches!(cluster.cluster_operations().await, Ok(Some(allowed)) if allowed & (1 << crate::authorizer::DESCRIBE) != 0)
}

/// Returns a client for requests about groups. It gives up early, because the callers repeat whole rounds.
pub(crate) fn client(config: &ClusterConfig) -> Cluster {
    let mut config = ClusterConfig { attempts_max: 1, ..config.clone() };
    config.client.answer_max = config.client.answer_max.min(RESPONSE_MAX);
    Cluster::new(config)
}

impl GroupState {
    pub(crate) fn is_share_group(&self) -> bool {
        self.protocol() == SHARE
    }

    pub(crate) fn protocol(&self) -> &str {
        self.listed.as_ref().map_or("", |listed| &listed.protocol)
    }

    pub(crate) fn has_members(&self) -> bool {
        self.listed.as_ref().is_some_and(|listed| listed.has_members)
    }

    /// Returns true if the group has or had members. The coordinator does not tell this about a share group without
    /// members, nor about consumers that choose their partitions themselves.
    pub(crate) fn had_members(&self) -> bool {
        self.has_members() || !matches!(self.protocol(), "" | SHARE)
    }
}

impl Listing {
    pub(crate) async fn of(cluster: &Cluster) -> Self {
        let names = [OFFSETS_TOPIC.to_owned()];
        let (listed, found) =
            tokio::join!(biased; cluster.list_groups(), cluster.topics(Topics::Named(&names)));
        // Not every user may describe this topic.
        let partitions = found.iter().flatten().flat_map(|topic| &topic.partitions);
        let offline = partitions.filter(|one| one.leader < 0).count();
        Self { listed, offline }
    }

    fn selected<'a>(&'a self, patterns: &'a Patterns) -> impl Iterator<Item = &'a String> {
        let all = self.listed.iter().flat_map(|listed| listed.groups.keys());
        all.filter(|group| patterns.matches(group) && !group.starts_with(RECEIPT_PREFIX))
    }

    /// Returns an item if selected groups may be missing. Those that a pattern names are requested anyway.
    pub(crate) fn gap(&self, side: &str, patterns: &Patterns) -> Option<Item> {
        if patterns
            .are_names(|name| self.listed.as_ref().is_ok_and(|listed| listed.groups.contains_key(name)))
        {
            return None;
        }
        let failed = match &self.listed {
            Ok(listed) => listed.failures.values().next(),
            Err(error) => Some(error),
        };
        let offline = || {
            let reason = format!(
                "{side}: {} partitions of {OFFSETS_TOPIC} have no leader, so groups may be missing",
                self.offline
            );
            Item::new(Kind::Group, ALL, State::Unknown).because(reason).remedy("Start the stopped brokers.")
        };
        failed
            .map(|error| Item::failed(Kind::Group, ALL, side, error))
            .or_else(|| (self.offline > 0).then(offline))
    }

    /// Requests the offsets of these groups. Those that are not listed are share groups if `is_share` says so.
    async fn fetch(
        &self,
        cluster: &Cluster,
        groups: &[&str],
        is_share: &(dyn Fn(&str) -> bool + Sync),
    ) -> ByGroup {
        let listing = match &self.listed {
            Ok(listing) => listing,
            Err(error) => {
                return groups.iter().map(|group| ((*group).to_owned(), Err(error.clone()))).collect();
            }
        };
        let mut all = find(cluster, listing, groups).await;
        let mut by_node: BTreeMap<(i32, bool), Vec<&str>> = BTreeMap::new();
        for group in groups {
            let Some(Ok(found)) = all.get(*group) else { continue };
            let is_share = if found.listed.is_some() { found.is_share_group() } else { is_share(group) };
            by_node.entry((found.node, is_share)).or_default().push(group);
        }
        let asked: Vec<_> = by_node.iter().map(|(place, groups)| offsets(cluster, *place, groups)).collect();
        for (group, offsets) in by_node.values().flatten().zip(join_all(asked).await.into_iter().flatten()) {
            match (all.get_mut(*group), offsets) {
                (Some(Ok(found)), Ok(offsets)) => {
                    found.offsets = offsets.into_iter().map(|one| (one.partition.clone(), one)).collect()
                }
                (Some(found), Err(error)) => *found = Err(error),
                _ => {}
            }
        }
        all
    }
}

/// Returns the coordinators of groups, without their offsets.
async fn find(cluster: &Cluster, listing: &GroupListing, groups: &[&str]) -> ByGroup {
    let mut all = ByGroup::new();
    let mut unlisted = Vec::new();
    for group in groups {
        match listing.groups.get(*group) {
            Some(listed) => {
                let found =
                    GroupState { node: listed.node, listed: Some(listed.clone()), offsets: Offsets::new() };
                all.insert((*group).to_owned(), Ok(found));
            }
            None => unlisted.push(*group),
        }
    }
    let asked = listing.answered.first().or(listing.failures.keys().next()).copied().unwrap_or(-1);
    for (group, node) in unlisted.iter().zip(cluster.coordinators(asked, &unlisted).await) {
        let found = node.and_then(|node| match listing.failures.get(&node) {
            Some(error) => Err(error.clone()),
            None => Ok(GroupState { node, ..GroupState::default() }),
        });
        all.insert((*group).to_owned(), found);
    }
    all
}

async fn offsets(
    cluster: &Cluster,
    (node, is_share): (i32, bool),
    groups: &[&str],
) -> Vec<Result<Vec<GroupOffset>, ClusterError>> {
    if !is_share {
        return cluster.offsets_of_groups(node, groups).await;
    }
    let asked = groups.iter().map(|group| cluster.share_offsets(node, group)).collect();
    concurrently(SHARE_GROUPS_MAX, asked).await
}

impl AtSource {
    /// Reads the selected groups of the source. `known` contains groups that it had before. A list may be incomplete, so
    /// these and the groups of the target are requested by name.
    pub(crate) async fn read(
        source: &Cluster,
        target: &Listing,
        patterns: &Patterns,
        known: &BTreeSet<String>,
    ) -> Self {
        let listing = Listing::of(source).await;
        let mut requested: BTreeSet<String> = listing.selected(patterns).cloned().collect();
        let named: Vec<String> = patterns.names().collect();
        let all: Vec<&str> =
            listing.listed.iter().flat_map(|listed| listed.groups.keys()).map(String::as_str).collect();
        let warnings = patterns.globs(&all);
        requested.extend(named.into_iter().chain(known.iter().cloned()));
        let names: BTreeSet<&str> =
            requested.iter().chain(target.selected(patterns)).map(String::as_str).collect();
        let groups = listing.fetch(source, &Vec::from_iter(names), &|_| false).await;
        let is_empty = requested.is_empty() && shows_all_groups(source).await;
        Self { requested, groups, gap: listing.gap("source", patterns), warnings, is_empty }
    }

    /// Requests these groups again.
    pub(crate) async fn again(source: &Cluster, groups: &[&str]) -> ByGroup {
        Listing::of(source).await.fetch(source, groups, &|_| false).await
    }
}

impl AtTarget {
    /// Reads the groups of the source at the target, with their receipts.
    pub(crate) async fn read(target: &Cluster, listing: &Listing, source: &ByGroup) -> Self {
        let names: Vec<&str> = source.keys().map(String::as_str).collect();
        let is_share = |group: &str| matches!(source.get(group), Some(Ok(found)) if found.is_share_group());
        let of_receipts: Vec<String> = names.iter().map(|group| receipt_group(group)).collect();
        let of_receipts: Vec<&str> = of_receipts.iter().map(String::as_str).collect();
        let read_receipts = || listing.fetch(target, &of_receipts, &|_| false);
        let (groups, mut receipts) =
            tokio::join!(biased; listing.fetch(target, &names, &is_share), read_receipts());
        if !are_covered(&groups, &receipts) {
            // A mirror writes a receipt before the offsets, so one that is read later covers them.
            receipts = read_receipts().await;
        }
        let receipts = receipts
            .into_iter()
            .filter_map(|(id, found)| Some((id.strip_prefix(RECEIPT_PREFIX)?.to_owned(), found)));
        Self { groups, receipts: receipts.collect() }
    }
}

/// Returns true if each offset has a receipt that covers it.
fn are_covered(groups: &ByGroup, receipts: &ByGroup) -> bool {
    groups.iter().all(|(id, group)| {
        let receipts = receipts.get(&receipt_group(id)).and_then(|found| found.as_ref().ok());
        group.iter().flat_map(|group| &group.offsets).all(|(of, one)| {
            receipts
                .and_then(|found| found.offsets.get(of))
                .is_some_and(|stored| Receipt::read(stored).covers(one.offset))
        })
    })
}

/// Returns the item of a group about which a request has failed.
pub(crate) fn failed(group: &str, side: &str, error: &ClusterError) -> Item {
    if matches!(error, ClusterError::Refused { code, .. } if *code == ErrorCode::UnsupportedVersion.number())
    {
        return Item::new(Kind::Group, group, State::Unsupported)
            .because(format!("it is a share group, and the {side} cannot read or set the positions of share groups"))
            .remedy("Use a host that has joined a cluster with share groups, or select the other groups only (--groups).");
    }
    Item::failed(Kind::Group, group, side, error)
}
