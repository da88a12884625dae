//! Applies the decisions about groups to the target.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use futures_util::future::join_all;
use tokio::time::Instant;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterError, GroupOffset, Partition};
use verbatim_protocol::error::{ErrorCode, describe};

use super::decide::{Action, Decision, GroupSyncState, HAS_MEMBERS, Row};
use crate::concurrently;
use crate::groups::{Receipt, failed, receipt_group};
use crate::inventory::State;

/// A broker answers the requests of a connection one after another, and a commit waits for its replicas. Many groups
/// therefore need several connections: one for each `PER_CONNECTION` groups, up to a maximum.
const PER_CONNECTION: usize = 16;
const CONNECTIONS_MAX: usize = 32;
/// The maximum number of groups that are written at the same time, for each coordinator.
const WRITING_MAX: usize = 512;

/// The receipts that the target has not stored.
type Unstored = BTreeMap<Partition, Receipt>;

/// Performs all actions, and updates the decisions with the results. `more` keeps the further clients between rounds.
pub(super) async fn write(
    target: &Cluster,
    more: &mut Vec<Cluster>,
    decisions: &mut [Decision],
    memories: &mut BTreeMap<String, GroupSyncState>,
) {
    let has_work = |decision: &Decision| decision.rows.iter().any(|row| row.action.is_some());
    let count = decisions.iter().filter(|decision| has_work(decision)).count();
    let needed = count.div_ceil(PER_CONNECTION).min(CONNECTIONS_MAX).saturating_sub(1);
    more.resize_with(needed.max(more.len()), || Cluster::new(target.config().clone()).with_permit_of(target));
    let clients: Vec<&Cluster> = [target].into_iter().chain(&*more).collect();
    let lost: BTreeMap<i32, OnceLock<ClusterError>> =
        decisions.iter().map(|one| (one.target.0, OnceLock::new())).collect();
    for decision in decisions.iter().filter(|decision| has_work(decision)) {
        memories.entry(decision.group.clone()).or_default();
    }
    let mut memories: BTreeMap<&String, &mut GroupSyncState> = memories.iter_mut().collect();
    let mut by_node: BTreeMap<i32, Vec<BoxFuture<'_, ()>>> = BTreeMap::new();
    for (decision, client) in
        decisions.iter_mut().filter(|decision| has_work(decision)).zip(clients.iter().cycle())
    {
        let (Some(memory), Some(lost)) = (memories.remove(&decision.group), lost.get(&decision.target.0))
        else {
            continue;
        };
        by_node.entry(decision.target.0).or_default().push(Box::pin(group(client, decision, memory, lost)));
    }
    let writing: Vec<_> = by_node.into_values().map(|groups| concurrently(WRITING_MAX, groups)).collect();
    join_all(writing).await;
}

/// Writes one group. `lost` contains the error once its coordinator has not answered, so that other groups do not wait.
async fn group(
    target: &Cluster,
    decision: &mut Decision,
    memory: &mut GroupSyncState,
    lost: &OnceLock<ClusterError>,
) {
    let written = match lost.get() {
        Some(error) => Err(error.clone()),
        None => actions(target, decision, &mut memory.unstored).await,
    };
    match written {
        Ok(()) if decision.renews && decision.failure.is_none() => memory.renewed = Some(Instant::now()),
        Ok(()) => {}
        Err(error) => {
            let item = failed(&decision.group, "target", &error);
            for row in decision
                .rows
                .iter_mut()
                .filter(|row| matches!(row.action, Some(Action::Commit(_) | Action::Delete(_))))
            {
                row.hold(item.state, item.reason.clone().unwrap_or_default());
                decision.failure = Some(item.clone());
            }
            if matches!(error, ClusterError::Unavailable { .. }) {
                lost.get_or_init(|| error);
            }
        }
    }
}

async fn actions(
    target: &Cluster,
    decision: &mut Decision,
    unstored: &mut Unstored,
) -> Result<(), ClusterError> {
    let receipt = |row: &Row| {
        let before = Some(row.status.offset).filter(|before| *before >= 0);
        match row.action.as_ref()? {
            Action::Commit(commit) => {
                Some((commit.partition.clone(), Receipt { offset: commit.offset, before }))
            }
            Action::Adopt(copy) => Some((copy.clone(), Receipt { offset: row.status.offset, before: None })),
            Action::Delete(_) => None,
        }
    };
    let receipts: Unstored = decision.rows.iter().filter_map(receipt).collect();
    store(target, decision, receipts.clone(), unstored).await;
    commit(target, decision).await?;
    // From now on, only someone else can commit the earlier offset or one in between.
    let is_done = |copy: &Partition, offset| {
        decision.rows.iter().any(|Row { status, .. }| {
            (&status.target_topic, status.partition, status.offset) == (&copy.topic, copy.index, offset)
        })
    };
    let done = receipts.into_iter().filter(|(copy, receipt)| {
        receipt.before.is_some_and(|before| before != receipt.offset) && is_done(copy, receipt.offset)
    });
    let done = done.map(|(copy, receipt)| (copy, Receipt { before: None, ..receipt })).collect();
    store(target, decision, done, unstored).await;
    delete(target, decision, unstored).await
}

/// Stores receipts at the target. If this fails, only this mirror knows them until the next attempt.
async fn store(target: &Cluster, decision: &mut Decision, receipts: Unstored, unstored: &mut Unstored) {
    unstored.extend(receipts);
    let Some((node, _)) = decision.receipts.filter(|_| !unstored.is_empty()) else { return };
    let offsets: Vec<GroupOffset> =
        unstored.iter().map(|(copy, receipt)| receipt.stored(copy.clone())).collect();
    let id = receipt_group(&decision.group);
    let codes = target.commit_group_offsets(node, &id, &offsets).await;
    match codes
        .and_then(|codes| codes.into_iter().find(|code| *code != 0).map_or(Ok(()), |code| Err(refused(code))))
    {
        Ok(()) => unstored.clear(),
        Err(error) if error.is_temporary() => {
            decision.failure.get_or_insert_with(|| failed(&decision.group, "target", &error));
        }
        Err(error) => decision.receipts_refused = Some(error),
    }
}

async fn commit(target: &Cluster, decision: &mut Decision) -> Result<(), ClusterError> {
    let Decision { group, rows, target: (node, _), failure, .. } = decision;
    let commit = |row: &Row| match &row.action {
        Some(Action::Commit(commit)) => Some((row.status.offset, commit.clone())),
        _ => None,
    };
    let changes: Vec<(i64, GroupOffset)> = rows.iter().filter_map(commit).collect();
    let offsets: Vec<GroupOffset> = changes.iter().map(|(_, commit)| commit.clone()).collect();
    let codes = match decision.is_share_group {
        _ if offsets.is_empty() => return Ok(()),
        true => {
            target.set_share_offsets(*node, group, &offsets).await.map(|()| vec![Some(0); offsets.len()])?
        }
        false => target.swap_group_offsets((*node, group), &changes).await?,
    };
    let committed = rows.iter_mut().filter(|row| matches!(row.action, Some(Action::Commit(_))));
    for ((row, offset), code) in committed.zip(offsets).zip(codes) {
        row.action = None;
        let Some(code) = code else {
            row.hold(State::Unknown, "someone else has committed at the target meanwhile");
            continue;
        };
        match code {
            0 => row.status.offset = offset.offset,
            _ if code == ErrorCode::UnknownMemberId.number() => row.hold(State::Pending, HAS_MEMBERS),
            _ => {
                let item = failed(group, "target", &refused(code));
                row.hold(item.state, format!("the target refused it: {}", describe(code)));
                *failure = Some(item);
            }
        }
    }
    Ok(())
}

async fn delete(
    target: &Cluster,
    decision: &mut Decision,
    unstored: &mut Unstored,
) -> Result<(), ClusterError> {
    let deleted =
        |row: &Row| if let Some(Action::Delete(copy)) = &row.action { Some(copy.clone()) } else { None };
    let copies: Vec<Partition> = decision.rows.iter().filter_map(deleted).collect();
    if copies.is_empty() {
        return Ok(());
    }
    // A group without offsets would remain in the list for some time.
    let is_all = decision.rows.iter().all(|row| row.status.source_offset < 0 || row.state == State::Excluded);
    let remove = async |group: &str, (node, count): (i32, usize)| {
        if is_all && count <= copies.len() {
            target.delete_group(node, group).await
        } else {
            target.delete_group_offsets(node, group, &copies).await
        }
    };
    if decision.is_share_group && !(is_all && decision.target.1 <= copies.len()) {
        let reason =
            "the source has deleted this position; delete it at the target with kafka-share-groups.sh";
        decision
            .rows
            .iter_mut()
            .filter(|row| deleted(row).is_some())
            .for_each(|row| row.hold(State::Unsupported, reason));
        return Ok(());
    }
    remove(&decision.group, decision.target).await?;
    unstored.retain(|copy, _| !copies.contains(copy));
    if let Some(receipts) = decision.receipts
        && let Err(error) = remove(&receipt_group(&decision.group), receipts).await
    {
        tracing::debug!(group = decision.group, %error, "receipts remain until they expire");
    }
    decision
        .rows
        .iter_mut()
        .filter(|row| deleted(row).is_some())
        .for_each(|row| (row.action, row.status.offset) = (None, -1));
    Ok(())
}

fn refused(code: i16) -> ClusterError {
    ClusterError::Refused { what: "OffsetCommit".to_owned(), code }
}
