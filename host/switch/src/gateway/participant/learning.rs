//! Reads end offsets from the cluster, to replace those that a stopped gateway had kept only in memory.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::sleep;
use verbatim_client::cluster::Topics;

use super::{Participant, WATCH_INTERVAL};
use crate::gateway::eras::Eras;
use crate::ignored::Ignored as _;
use crate::records::route::Stage;
use crate::records::usage::Resource;

const RETRY: Duration = Duration::from_secs(30);

impl Participant {
    /// Learns the ends of the topics in use at the start, and whenever another gateway has gone. Only a fail-over needs them.
    pub(super) async fn keep_learning_ends(&self) -> ! {
        let mut known: Option<BTreeSet<String>> = None;
        while self.second.is_some() {
            sleep(WATCH_INTERVAL).await;
            if !self.gate.has_lease() || self.gate.stage() != Stage::Serving {
                continue;
            }
            let eras = self.gate.eras();
            let era = &eras.rest;
            let Ok(peers) = era.link.latest_gateways(era.number) else { continue };
            let peers = BTreeSet::from_iter(peers.into_keys());
            let is_due = known.as_ref().map_or(!era.is_witnessed, |known| !known.is_subset(&peers));
            if is_due
                && learn_ends(&eras)
                    .await
                    .ignored("the end offsets for a fail-over are not known yet")
                    .is_none()
            {
                sleep(RETRY).await;
            } else {
                known = Some(peers);
            }
        }
        std::future::pending().await
    }
}

async fn learn_ends(eras: &Eras) -> anyhow::Result<()> {
    let used = eras.rest.link.used_since(Resource::Topic, 0);
    let mut is_complete = true;
    for era in [&eras.rest].into_iter().chain(eras.any_away()).filter(|_| !used.is_empty()) {
        let mut topics = era.link.cluster.topics(Topics::All).await?;
        topics.retain(|topic| {
            used.contains(&topic.name) && Arc::ptr_eq(&eras.of_topic(&topic.name).link, &era.link)
        });
        topics.iter().for_each(|topic| era.ends.identify(&topic.name, topic.id.as_u128()));
        let ends = era.link.ends(&topics, false).await;
        is_complete &= ends.len() == topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
        ends.iter().for_each(|(partition, end)| era.ends.raise(&partition.topic, partition.index, *end));
    }
    ensure!(is_complete, "a leader has not answered");
    Ok(())
}
