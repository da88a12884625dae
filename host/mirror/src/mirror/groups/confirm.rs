//! Asks the source again before an offset is moved back or deleted.
//!
//! The first response may be older than a commit of another mirror. A coordinator also omits the offsets of topics that
//! were deleted or that this user may no longer describe, and their copies must keep them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;
use verbatim_client::cluster::{Cluster, Partition, Topics};

use super::copies::Copies;
use super::decide::{Action, Decision};
use crate::groups::AtSource;
use crate::inventory::State;

/// The time within which all brokers know that a topic was deleted.
const DELETION_KNOWN: Duration = Duration::from_secs(1);

/// Withdraws the backward actions that the source does not confirm.
pub(super) async fn confirm(source: &Cluster, decisions: &mut [Decision], copies: impl Fn() -> Copies) {
    let mut backward: Vec<&mut Decision> =
        decisions.iter_mut().filter(|one| one.rows.iter().any(|row| row.is_backward())).collect();
    if backward.is_empty() {
        return;
    }
    let rows = backward.iter().flat_map(|decision| &decision.rows).filter(|row| row.is_backward());
    let topics: BTreeSet<String> = rows.clone().map(|row| row.status.topic.clone()).collect();
    if rows.clone().any(|row| matches!(row.action, Some(Action::Delete(_)))) {
        sleep(DELETION_KNOWN).await;
    }
    let copies = copies();
    let mut present = BTreeSet::new();
    for topic in topics {
        let found = source.topics(Topics::Named(std::slice::from_ref(&topic))).await.unwrap_or_default();
        present.extend(
            found.into_iter().filter(|found| copies.id(&topic) == Some(found.id)).map(|found| found.name),
        );
    }
    let groups: Vec<&str> = backward.iter().map(|decision| decision.group.as_str()).collect();
    let again = AtSource::again(source, &groups).await;
    for decision in &mut backward {
        let offsets =
            again.get(&decision.group).and_then(|found| found.as_ref().ok()).map(|found| &found.offsets);
        for row in decision.rows.iter_mut().filter(|row| row.is_backward()) {
            let partition = Partition { topic: row.status.topic.clone(), index: row.status.partition };
            let holds = offsets.is_some_and(|offsets| match offsets.get(&partition) {
                Some(now) => row.status.source_offset >= 0 && now.offset < row.status.offset,
                None => row.status.source_offset < 0,
            });
            match offsets {
                Some(_) if !present.contains(&partition.topic) => {
                    row.hold(State::Pending, "the source no longer shows the topic")
                }
                _ if holds => {}
                // Another mirror has already copied a later commit.
                Some(offsets)
                    if offsets.get(&partition).is_some_and(|now| now.offset == row.status.offset) =>
                {
                    row.action = None;
                    row.status.source_offset = row.status.offset;
                }
                _ => row.hold(State::Unknown, "the source has not confirmed its reset or deletion"),
            }
        }
    }
}
