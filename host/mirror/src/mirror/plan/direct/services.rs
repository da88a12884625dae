//! Foresees two restrictions of services that no permission explains.

use verbatim_client::cluster::{Cluster, TopicSettings};

use super::super::partitions::SourceLogs;
use super::super::types::{DirectNote, PlannedTopic, Step};
use super::TargetAbilities;
use super::gaps::Fillable;
use super::policy::refuses;
use crate::direct::Effort;
use crate::direct::gap_method::is_redpanda;
use crate::direct::held::{CLEANUP_POLICY, DIRTY_RATIO, ROLLING};
use crate::direct::permissions::Operation;
use crate::mirror::partition_error::PartitionError;
use crate::mirror::target::DirectTarget;

/// The topics of applications in Redpanda's default of `kafka_nodelete_topics`.
const PROTECTED: [&str; 2] = ["_schemas", "_redpanda.audit_log"];
const PROTECTION: &str = "Redpanda protects this topic from all users, so its copy can get no fillers, and --abort cannot delete it; \
    remove it from Redpanda's kafka_nodelete_topics until the promotion";

/// Returns the explanation if it is Redpanda, and no ACL, that denies these operations.
pub(super) async fn protection(cluster: &Cluster, topic: &str, denied: &[Operation]) -> Option<DirectNote> {
    if !PROTECTED.contains(&topic) || !denied.contains(&Operation::AlterConfigs) {
        return None;
    }
    let node = cluster.brokers().await.ok()?.first()?.id;
    is_redpanda(cluster, node).await.ok()?.then(|| DirectNote::Caveat(PROTECTION.to_owned()))
}

impl TargetAbilities {
    /// Does the same as [`Self::check_gaps`], but expects no fillers in gaps if the target refuses their configs.
    pub(in crate::mirror::plan) async fn foresee_gaps(
        &self,
        source: &SourceLogs<'_>,
        direct: &DirectTarget,
        planned: &PlannedTopic,
        topic: &TopicSettings,
        denied: &[Operation],
        notes: &mut Vec<DirectNote>,
    ) -> Result<Effort, PartitionError> {
        let assumed = Fillable::assumed(topic, denied);
        let ask = || {
            refuses(
                &direct.claims,
                &planned.target_topic,
                &[(CLEANUP_POLICY, "compact")],
                &[ROLLING, DIRTY_RATIO],
            )
        };
        if assumed.gaps && planned.step == Step::Create && *self.refuses_cleaning.get_or_init(ask).await {
            let mut found = Vec::new();
            let narrower = Fillable { gaps: false, ..assumed };
            // A policy may judge a change otherwise than a creation, so only the rehearsal refuses a topic for this.
            if let Ok(effort) = self.check_gaps(source, direct, planned, topic, narrower, &mut found).await {
                notes.append(&mut found);
                return Ok(effort);
            }
        }
        self.check_gaps(source, direct, planned, topic, assumed, notes).await
    }
}
