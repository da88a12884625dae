//! The `min.insync.replicas` of a copy that is written in [chains](super::chains).
//!
//! With too few replicas, a leader refuses markers but stores appends with `acks=0`, which would take the offsets of the markers.
//! So such a copy has the value 1 until it is sealed, and Verbatim itself applies the final value to each write.

use verbatim_client::cluster::{Cluster, ClusterError, Partition, TopicSettings};
use verbatim_protocol::messages::MetadataResponse;

use super::held::{LOWERED, is_lowered};
use super::records::{Claim, HeldConfigs, Lowering};
use super::store::Store;
use crate::configs::{Change, MIN_INSYNC};
use crate::mutant::Mutant;
use crate::requests::{METADATA_FROM, metadata};

impl Lowering {
    /// Returns the record for a topic with these configs, unless they need no change.
    pub(crate) fn of(real: &TopicSettings) -> Option<Self> {
        let setting = real.all.get(MIN_INSYNC).filter(|_| !is_lowered(real))?;
        let own = setting.value.clone().filter(|_| setting.is_override);
        Some(Self { own, default: setting.default.clone().or(setting.value.clone())? })
    }

    /// Makes it a held config, unless it is one.
    pub(crate) fn hold_in(self, configs: &mut HeldConfigs) {
        if !configs.holds(MIN_INSYNC) {
            configs.overrides.extend(self.own.map(|own| (MIN_INSYNC.to_owned(), own)));
            configs.defaults.insert(MIN_INSYNC.to_owned(), self.default);
        }
    }
}

/// Returns the change that chains need.
pub(crate) fn change() -> Change {
    (MIN_INSYNC.to_owned(), Some(LOWERED.to_owned()))
}

/// Returns the number of in-sync replicas that the writes of a copy need, if its leaders may not require them, and otherwise 1.
pub(crate) fn min_insync(store: &Store, copy: &Claim) -> usize {
    if Mutant::UncountedReplicas.is_active() || matches!(store.get::<Lowering>(copy, None), Ok(None)) {
        return 1;
    }
    let number = store.held_configs(copy).ok().and_then(|configs| configs.number(MIN_INSYNC));
    number.and_then(|number| number.try_into().ok()).unwrap_or(usize::MAX)
}

/// Describes a partition of a lowered copy whose last records may have too few replicas.
pub(crate) async fn check(
    cluster: &Cluster,
    partition: &Partition,
    needed: usize,
) -> Result<Option<String>, ClusterError> {
    if needed <= 1 {
        return Ok(None);
    }
    let leader = cluster.partition(partition, false).await?.leader;
    let request = metadata([partition.topic.as_str()]);
    let response = cluster.call_broker(leader, "Metadata", METADATA_FROM, &request, |_| 0).await?;
    Ok(shortage(&response, partition, needed))
}

/// Describes a partition that has fewer in-sync replicas than this. Like Kafka, it requires no more than all replicas.
pub(super) fn shortage(response: &MetadataResponse, of: &Partition, needed: usize) -> Option<String> {
    if needed <= 1 {
        return None;
    }
    let topic = response.topics.iter().find(|one| one.name.as_ref().is_some_and(|name| **name == *of.topic));
    let found = topic.and_then(|topic| topic.partitions.iter().find(|one| one.partition_index == of.index));
    let Some(found) = found else { return Some(format!("the replicas of {of} are unknown")) };
    let in_sync = found.isr_nodes.len();
    let needed = needed.min(found.replica_nodes.len());
    (in_sync < needed)
        .then(|| format!("{of} has {in_sync} of the {needed} in-sync replicas that {MIN_INSYNC} requires"))
}
