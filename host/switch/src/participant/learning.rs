//! Asks the cluster for the offsets that a gateway has taken along at its end.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::sleep;
use verbatim_client::cluster::Topics;
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::{ListOffsetsRequest, TopicName};

use super::{Participant, WATCH_INTERVAL};
use crate::era::Era;
use crate::route::Stage;
use crate::usage::Resource;

const RETRY: Duration = Duration::from_secs(30);
const LATEST: i64 = -1;

impl Participant {
    /// Learns the ends of the topics in use at the start, and whenever another gateway has gone. Only a fail-over needs them.
    pub(super) async fn keep_learning_ends(&self) -> Infallible {
        let mut known: Option<BTreeSet<String>> = None;
        while self.second.is_some() {
            sleep(WATCH_INTERVAL).await;
            if !self.gate.has_lease() || self.gate.stage() != Stage::Serving {
                continue;
            }
            let era = self.gate.era();
            let Ok(peers) = era.site.latest_gateways(era.number) else { continue };
            let peers = BTreeSet::from_iter(peers.into_keys());
            let is_due = known.as_ref().map_or(!era.is_witnessed, |known| !known.is_subset(&peers));
            if is_due && learn_ends(&era).await.is_err() {
                sleep(RETRY).await;
            } else {
                known = Some(peers);
            }
        }
        std::future::pending().await
    }
}

async fn learn_ends(era: &Era) -> anyhow::Result<()> {
    let (cluster, used) = (&era.site.cluster, era.site.used_since(Resource::Topic, 0));
    if used.is_empty() {
        return Ok(());
    }
    let mut by_leader = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    let topics = cluster.topics(Topics::All).await?;
    for topic in topics.iter().filter(|topic| used.contains(&topic.name)) {
        era.ends.identify(&topic.name, topic.id.as_u128());
        for one in &topic.partitions {
            let asked =
                ListOffsetsPartition::default().with_partition_index(one.index).with_timestamp(LATEST);
            by_leader.entry(one.leader).or_default().entry(&topic.name).or_default().push(asked);
        }
    }
    let mut is_complete = true;
    for (leader, topics) in by_leader {
        let topics = topics.into_iter().map(|(name, partitions)| {
            ListOffsetsTopic::default().with_name(TopicName(name.clone().into())).with_partitions(partitions)
        });
        let request =
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics.collect());
        let response = cluster.call_broker(leader, "ListOffsets", 1, &request, |_| 0).await;
        is_complete &= response.is_ok();
        for topic in response.into_iter().flat_map(|response| response.topics) {
            for one in topic.partitions {
                match one.error_code {
                    0 => era.ends.raise(&topic.name, one.partition_index, one.offset),
                    _ => is_complete = false,
                }
            }
        }
    }
    ensure!(is_complete, "a leader has not answered");
    Ok(())
}
