//! Copies the commits that groups have made at the source after the cut-over. It never moves an offset back.

use std::collections::BTreeSet;

use verbatim_client::cluster::GroupOffset;
use verbatim_mirror::direct::Mandate;
use verbatim_protocol::names::{RECEIPT_PREFIX, all_of};

use super::Moved;
use crate::migration::clusters::Clusters;
use crate::migration::groups::{self, Groups, offsets};
use crate::migration::report::Report;
use crate::offsets::Ends;

impl Moved<'_> {
    /// Lists the groups of a source with these ends, and reports those that cannot follow it.
    pub(super) async fn move_late_commits(
        &self,
        ends: &Ends,
        mandate: &Mandate,
        report: &mut Report,
    ) -> anyhow::Result<()> {
        let Clusters { source, target } = self.clusters;
        let patterns = &self.config.mirror.groups;
        let theirs = target.with_address(groups::read(&target.cluster, patterns, true).await)?;
        let mut ours = source.with_address(groups::read(&source.cluster, patterns, false).await)?;
        let topics: BTreeSet<&str> = self.topics.iter().map(|topic| topic.name()).collect();
        ours.retain(|_, group| group.reads(|topic| topics.contains(topic)));
        // After a return, a running mirror copies the newer commits to the cluster that the groups have left.
        let is_mirrored = self.config.part.as_ref().is_some_and(|part| part.movement.is_return())
            || self.topics.iter().any(|topic| topic.has_standby);
        let mirrored = match is_mirrored {
            true => target.with_address(groups::read(&target.cluster, patterns, false).await)?,
            false => Groups::new(),
        };
        let cluster = target.cluster.with_permit(mandate.clone());
        let mut active = Vec::new();
        let mut behind = Vec::new();
        for (id, group) in &ours {
            let mut late = self.late(id, &group.offsets, &theirs);
            let reached = offsets(&mirrored, id);
            late.retain(|(_, one)| {
                ends.contains_key(&one.partition) && reached.get(&one.partition) < Some(&one.offset)
            });
            let is_forward = |(present, one): &(i64, GroupOffset)| {
                *present < one.offset && ends.get(&one.partition).is_some_and(|end| one.offset <= end.written)
            };
            let is_used = theirs.get(id).is_some_and(|there| there.is_used);
            if group.has_members && !group.reads(|topic| !topics.contains(topic)) {
                active.push(id);
            } else if !late.is_empty()
                && (is_used || !report.problems.is_empty() || !late.iter().all(is_forward))
            {
                behind.push(id);
            } else if !late.is_empty() {
                behind
                    .extend((!target.with_address(groups::commit(&cluster, id, &late).await)?).then_some(id));
            }
            report.groups.push(id.clone());
        }
        let from = source.address();
        let to = target.address();
        let ahead = Vec::from_iter(
            ours.keys().filter(|id| self.promoted.is_none() && is_unexplained(id, &ours, &theirs)),
        );
        report.notes.extend((!ahead.is_empty()).then(|| format!(
            "warning: {} is further at {to} than at {from}; if it started there without its offsets, it has skipped records", all_of(&ahead)
        )));
        report.problems.extend((!active.is_empty()).then(|| {
            format!(
                "consumers are still active at {from} in {}; stop them, and repeat the command",
                all_of(&active)
            )
        }));
        report.problems.extend((!behind.is_empty()).then(|| {
            format!("{} has committed at {from} after the cut-over, so records may be read twice; check its offsets at {to} with kafka-consumer-groups.sh", all_of(&behind))
        }));
        Ok(())
    }

    /// Returns those of these commits that the target has not got, each with its present offset there or -1.
    fn late(&self, id: &str, commits: &[GroupOffset], theirs: &Groups) -> Vec<(i64, GroupOffset)> {
        let present = offsets(theirs, id);
        let receipts = offsets(theirs, &format!("{RECEIPT_PREFIX}{id}"));
        let copied = self.promoted.map(|promoted| offsets(&promoted.source.groups, id)).unwrap_or_default();
        let late = commits.iter().filter_map(|one| {
            let present = present.get(&one.partition).copied().unwrap_or(-1);
            // If the offset was copied, a lower one at the target is a reset.
            let is_lacking = present < one.offset && receipts.get(&one.partition) != Some(&one.offset);
            let has_changed = copied.get(&one.partition).is_some_and(|copied| *copied != one.offset);
            (is_lacking || has_changed && present != one.offset)
                .then(|| (present, GroupOffset { leader_epoch: -1, ..one.clone() }))
        });
        late.collect()
    }
}

/// Returns true if a group is ahead at the target, and no receipt shows that it began at a copied offset.
fn is_unexplained(id: &str, ours: &Groups, theirs: &Groups) -> bool {
    let present = offsets(theirs, id);
    let receipts = offsets(theirs, &format!("{RECEIPT_PREFIX}{id}"));
    offsets(ours, id).iter().any(|(of, offset)| present.get(of) > Some(offset) && !receipts.contains_key(of))
}
