//! Requests about many groups at once. The failure of a group or a broker affects only the groups that depend on it.

use std::collections::{BTreeMap, HashMap};

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::iter;
use verbatim_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use verbatim_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use verbatim_protocol::messages::{
    FindCoordinatorRequest, ListGroupsRequest, OffsetFetchRequest, OffsetFetchResponse,
};

use super::ask::NOT_ANSWERED;
use super::groups::{COORDINATORS_FROM, GROUPS_FROM, group_id, read_offsets, refuse, refuse_unless_absent};
use super::{Cluster, ClusterError, GroupOffset};
use crate::BoxFuture;
use crate::speculation::speculate;

/// The maximum number of groups in a request for coordinators, and in one for offsets.
const KEYS_MAX: usize = 1_000;
const GROUPS_MAX: usize = 100;
/// The maximum number of concurrent requests with many groups, and of those with a single one.
const BATCHES_MAX: usize = 8;
const SINGLES_MAX: usize = 128;

/// A group as its coordinator lists it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedGroup {
    /// The id of its coordinator.
    pub node: i32,
    /// The protocol of its current or last members, such as `consumer`, `connect` or `share`. It is empty if the group
    /// has never had members.
    pub protocol: String,
    /// True if it has members. Kafka reports this since version 2.6.
    pub has_members: bool,
}

/// The groups of a cluster.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct GroupListing {
    /// The groups by id.
    pub groups: BTreeMap<String, ListedGroup>,
    /// The brokers that have listed their groups.
    pub answered: Vec<i32>,
    /// The brokers whose groups are missing, with the cause.
    pub failures: BTreeMap<i32, ClusterError>,
}

/// A result for each requested group, in order.
type Each<T> = Vec<Result<T, ClusterError>>;

impl Cluster {
    /// Asks all brokers for their groups at the same time.
    ///
    /// # Errors
    /// As [`Cluster::topics`].
    pub fn list_groups(&self) -> BoxFuture<'_, Result<GroupListing, ClusterError>> {
        Box::pin(async move {
            let list = |node: i32| async move {
                let what = format!("groups of broker {node}");
                let request = ListGroupsRequest::default();
                let response = self.call_broker(node, &what, 0, &request, |one| one.error_code).await;
                (
                    node,
                    response
                        .and_then(|response| refuse(&what, response.error_code).map(|()| response.groups)),
                )
            };
            let nodes = || Vec::from_iter(self.known().nodes().map(|(id, _)| id));
            let known = nodes();
            let ask = |nodes: Vec<i32>| join_all(Vec::from_iter(nodes.into_iter().map(list)));
            let (brokers, lists) =
                speculate(self.brokers(), ask(known.clone()), |found| found.is_ok() && nodes() == known)
                    .await;
            let lists = match brokers.map(|_| lists)? {
                Some(lists) => lists,
                None => ask(nodes()).await,
            };
            let mut listing = GroupListing::default();
            for (node, listed) in lists {
                match &listed {
                    Ok(_) => listing.answered.push(node),
                    Err(error) => _ = listing.failures.insert(node, error.clone()),
                }
                listing.groups.extend(listed.into_iter().flatten().map(|group| {
                    let has_members = !matches!(group.group_state.as_str(), "Empty" | "Dead" | "");
                    (
                        group.group_id.to_string(),
                        ListedGroup { node, protocol: group.protocol_type.to_string(), has_members },
                    )
                }));
            }
            Ok(listing)
        })
    }

    /// Asks a broker for the coordinators of these groups.
    pub fn coordinators<'a>(&'a self, node: i32, groups: &'a [&'a str]) -> BoxFuture<'a, Each<i32>> {
        Box::pin(async move {
            let batch = |groups: &'a [&'a str]| async move {
                let keys = groups.iter().map(|group| group_id(group).0).collect();
                let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
                let response =
                    self.call_broker(node, "FindCoordinator", COORDINATORS_FROM, &request, |_| 0).await?;
                let found: HashMap<&str, _> = response
                    .coordinators
                    .iter()
                    .map(|one| (one.key.as_str(), (one.error_code, one.node_id.0)))
                    .collect();
                let of = |group: &&str| {
                    let (code, node) = found.get(group).copied().unwrap_or((NOT_ANSWERED, -1));
                    refuse("FindCoordinator", code).map(|()| node)
                };
                Ok(groups.iter().map(of).collect())
            };
            batched(groups, KEYS_MAX, batch, |group| self.coordinator(group)).await
        })
    }

    /// Asks a coordinator for the committed offsets of these groups. A group that does not exist has none.
    pub fn offsets_of_groups<'a>(
        &'a self,
        node: i32,
        groups: &'a [&'a str],
    ) -> BoxFuture<'a, Each<Vec<GroupOffset>>> {
        Box::pin(async move {
            let batch = |groups: &'a [&'a str]| async move {
                let asked = |group: &&str| {
                    OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(None)
                };
                let request = OffsetFetchRequest::default().with_groups(groups.iter().map(asked).collect());
                let response = self.call_broker(node, "OffsetFetch", GROUPS_FROM, &request, |_| 0).await?;
                let mut found: HashMap<String, _> =
                    response.groups.into_iter().map(|one| (one.group_id.to_string(), one)).collect();
                Ok(groups.iter().map(|group| offsets_of(found.remove(*group))).collect())
            };
            batched(groups, GROUPS_MAX, batch, |group| self.group_offsets(node, group)).await
        })
    }
}

fn offsets_of(group: Option<OffsetFetchResponseGroup>) -> Result<Vec<GroupOffset>, ClusterError> {
    let what = "OffsetFetch";
    let group = group.ok_or_else(|| ClusterError::Refused { what: what.to_owned(), code: NOT_ANSWERED })?;
    refuse_unless_absent(what, group.error_code)?;
    group
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .try_for_each(|one| refuse(what, one.error_code))?;
    Ok(read_offsets(OffsetFetchResponse::default().with_groups(vec![group])))
}

/// Asks about groups in batches of this size, or one by one if the broker is too old for batches.
async fn batched<'a, T: Clone + Send, B>(
    groups: &'a [&'a str],
    size: usize,
    batch: impl Fn(&'a [&'a str]) -> B,
    single: impl Fn(&'a str) -> BoxFuture<'a, Result<T, ClusterError>>,
) -> Each<T>
where
    B: Future<Output = Result<Each<T>, ClusterError>> + Send + 'a,
{
    let mut batches: Vec<BoxFuture<'a, _>> = Vec::new();
    for groups in groups.chunks(size) {
        batches.push(Box::pin(batch(groups)));
    }
    let mut batches = iter(batches).buffered(BATCHES_MAX);
    let mut all = Each::new();
    while let Some(response) = batches.next().await {
        match response {
            Ok(results) => all.extend(results),
            Err(ClusterError::Unsupported(_)) => break,
            // The other requests would only wait for the same broker.
            Err(error) => {
                all.resize(groups.len(), Err(error));
                return all;
            }
        }
    }
    drop(batches);
    let mut singles = Vec::new();
    for group in groups.get(all.len()..).unwrap_or_default() {
        singles.push(single(group));
    }
    let mut singles = iter(singles).buffered(SINGLES_MAX);
    while let Some(result) = singles.next().await {
        all.push(result);
    }
    all
}
