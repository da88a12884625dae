//! Tells where the members of a dissolved group resume in partitions without a commit.
//!
//! With `auto.offset.reset=latest`, they would skip all that is written during the move. A commit in their place would be wrong for any
//! other policy, and would outlive them. So only a member that asks for the end of such a partition gets the one from before the switch.

use std::collections::BTreeMap;
use std::time::Duration;

use verbatim_client::cluster::Partition;

use super::MovedGroup;
use crate::era::Era;

/// The time in which members get their partitions again.
const RESUMED_WITHIN: Duration = Duration::from_secs(60);

impl Era {
    /// Returns the groups in which a member with this client id may still look for its positions.
    pub fn resuming(&self, client_id: &str) -> Vec<MovedGroup<'_>> {
        let mut groups = if self.is_recent() { self.groups() } else { Vec::new() };
        groups.retain(|moved| {
            !moved.group.ends.is_empty()
                && moved.group.members.iter().any(|member| member.client_id == client_id)
                && (moved.settled().is_none() || moved.age() < RESUMED_WITHIN)
        });
        groups
    }
}

impl MovedGroup<'_> {
    /// Lowers the ends of the group's partitions that have no commit to those from before the switch.
    pub async fn lower_ends(self, ends: &mut BTreeMap<Partition, i64>) {
        let mut lower = BTreeMap::from_iter(ends.iter().filter_map(|(partition, end)| {
            let earlier = self.group.ends.get(&partition.topic)?.get(&partition.index)?;
            (earlier < end).then(|| (partition.clone(), *earlier))
        }));
        if lower.is_empty() {
            return;
        }
        let (cluster, id) = (&self.era.site.cluster, &self.group.id);
        let commits = async { cluster.group_offsets(cluster.coordinator(id).await?, id).await };
        // In doubt, reading a record twice is better than skipping it.
        for commit in commits.await.unwrap_or_default() {
            lower.remove(&commit.partition);
        }
        ends.extend(lower);
    }
}
