//! Creates the state topic.

use verbatim_client::cluster::{ClusterError, TopicSettings, Topics};

use super::STATE_TOPIC;
use super::claims::Claims;
use super::held::{CLEANUP_POLICY, SEGMENT_BYTES};
use crate::configs::is_compacted;
use crate::requests::{self, Denied, incomplete};

/// The replicas of the state topic, if the cluster has that many brokers.
const STATE_REPLICAS: i16 = 3;
/// Segments are small, because each starting mirror reads the whole uncompacted active segment.
const STATE_SEGMENT_BYTES: &str = "16777216";

impl Claims {
    /// Returns true if the state topic exists, and this user may see it.
    pub(crate) async fn has_state_topic(&self) -> Result<bool, ClusterError> {
        match self.cluster.topics(Topics::Named(&[STATE_TOPIC.to_owned()])).await {
            // A cluster answers like this whether or not the topic exists.
            Err(error) if error.is_unauthorized() => Ok(false),
            listed => Ok(!listed?.is_empty()),
        }
    }

    /// Reads the state topic, unless there is none that this user may read.
    pub(crate) async fn sync_if_readable(&self) -> Result<(), ClusterError> {
        // A state topic with claims is never deleted, so only a broker that lags could report it missing.
        let is_known = self.store.revision() > 0;
        if !is_known && !self.has_state_topic().await? {
            return Ok(());
        }
        match self.store.sync().await {
            Err(error) if error.is_unauthorized() && !is_known => Ok(()),
            synced => synced,
        }
    }

    /// Checks the state topic, or else creates it or checks whether that is possible.
    pub(crate) async fn prepare_state_topic(&self, only_check: bool) -> Result<(), Denied> {
        let found = self.cluster.topics(Topics::Named(&[STATE_TOPIC.to_owned()])).await?.pop();
        if let Some(found) = found {
            let is_usable =
                found.partitions.len() >= 2 && keeps_state(&self.real_configs(STATE_TOPIC).await?);
            let text = format!("the topic {STATE_TOPIC} needs two partitions and cleanup.policy=compact");
            return if is_usable { Ok(()) } else { Err(Denied::Unsupported(text)) };
        }
        let compact = (CLEANUP_POLICY, "compact");
        let replicas = self.brokers().await?.min(STATE_REPLICAS);
        let mut last = incomplete();
        for topic in [
            requests::topic(STATE_TOPIC, 2, Some(replicas), [compact, (SEGMENT_BYTES, STATE_SEGMENT_BYTES)]),
            requests::topic(STATE_TOPIC, 2, None, [compact]),
        ] {
            match self.create(vec![topic], only_check).await.pop().ok_or_else(incomplete)? {
                Err(Denied::Refused { code, text }) => {
                    last = Denied::Refused { code, text: format!("topic {STATE_TOPIC}: {text}") }
                }
                Ok(Some((real, _))) if real.value(CLEANUP_POLICY).is_some() && !keeps_state(&real) => {
                    return Err(Denied::Unsupported(format!(
                        "the topic {STATE_TOPIC} needs cleanup.policy=compact, which the target does not store; let it allow compacted topics"
                    )));
                }
                created => return created.map(drop),
            }
        }
        Err(last)
    }

    pub(crate) async fn brokers(&self) -> Result<i16, Denied> {
        Ok(i16::try_from(self.cluster.brokers().await?.len()).unwrap_or(i16::MAX).max(1))
    }
}

fn keeps_state(real: &TopicSettings) -> bool {
    is_compacted(real) && !real.value(CLEANUP_POLICY).is_some_and(|policy| policy.contains("delete"))
}
