//! Asks the coordinator what the members of a group want, without joining it.

use std::collections::BTreeSet;

use verbatim_protocol::messages::{DescribeGroupsRequest, GroupId};

use super::payload::{Subscription, decode};
use crate::cluster::Cluster;

/// Returns the topics of the partitions that members want or still use, unless they are unknown, as during a rebalance.
pub async fn wanted_topics(cluster: &Cluster, group: &str) -> Option<BTreeSet<String>> {
    let node = cluster.coordinator(group).await.ok()?;
    let mut topics = BTreeSet::new();
    if !cluster.has_members(node, group).await.ok()? {
        return Some(topics);
    }
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(group.to_owned().into())]);
    let described = cluster.call_broker(node, "DescribeGroups", 0, &request, |_| 0).await.ok()?.groups.pop();
    for member in
        described.filter(|group| group.error_code == 0 && group.group_state.as_str() == "Stable")?.members
    {
        let Subscription { wanted, releasing, .. } = decode(member.member_metadata).ok()?;
        topics.extend(wanted.iter().chain(releasing.iter()).map(|(topic, _)| topic.to_owned()));
    }
    Some(topics)
}
