//! Answers a batch whose first sequence was used before the switch: a retry, or new records of a producer that has begun again.

use std::collections::BTreeSet;

use anyhow::anyhow;
use tokio::time::timeout;
use verbatim_client::cluster::Producer;
use verbatim_protocol::ErrorCode;
use verbatim_switch::{Era, NextSequence, Participant, producer_ids};

use super::place::Batch;
use crate::produce::Answer;
use crate::produce::retries::{Found, LOOK_MAX, Log, SEARCH_BYTES_MAX, Search, distance};

/// Searches the logs of both clusters for the batch. `last_sequence` is that at the present leader, if the producer has
/// stored a batch there.
pub(super) async fn answer(
    switch: &Participant,
    era: &Era,
    batch: &Batch,
    next: NextSequence,
    last_sequence: Option<i32>,
) -> Answer {
    let out_of_order = Answer::error(ErrorCode::OutOfOrderSequenceNumber);
    // All transactions have ended before the switch, so none awaits a retry.
    if batch.sent.attributes.is_transactional() {
        return out_of_order;
    }
    // Applications can choose timestamps, so this only decides what the logs leave open.
    let is_likely = era.is_recent() && next.timestamp.is_none_or(|last| batch.sent.max_timestamp <= last);
    let mut search = Search::new(
        &batch.sent,
        last_sequence.unwrap_or(distance(1, next.sequence)),
        if is_likely { usize::MAX } else { SEARCH_BYTES_MAX },
    );
    let searched = timeout(LOOK_MAX, search_logs(switch, era, batch, &mut search)).await;
    let failure = searched.map_err(Into::into).flatten().err();
    match search.found() {
        // Without topic ids, the original may be in a topic that this one has replaced.
        Some(Found::Original(original))
            if era.handover.topic_ids.is_empty() && original.base_timestamp != batch.sent.base_timestamp =>
        {
            out_of_order
        }
        Some(Found::Original(original)) => Answer::Stored(original),
        None if is_likely || failure.is_some() && era.is_recent() => {
            tracing::info!(
                partition = batch.partition.to_string(),
                error = failure.map(|error| format!("{error:#}")),
                "it is unknown whether the former cluster has stored a batch; its producer tries again"
            );
            Answer::error(ErrorCode::NotLeaderOrFollower)
        }
        _ => out_of_order,
    }
}

/// Searches the logs of each era, the latest first. The producer has a different id in each.
async fn search_logs(
    switch: &Participant,
    era: &Era,
    batch: &Batch,
    search: &mut Search,
) -> anyhow::Result<()> {
    if search.found().is_some() {
        return Ok(());
    }
    let partition = &batch.partition;
    let id = batch.sent.producer_id;
    let mut logs = Vec::new();
    let present = &era.link.cluster;
    let former = &switch.former(era).await?.cluster;
    let described = tokio::try_join!(present.producers(partition), former.producers(partition));
    let (here, there) = described.map_err(|error| anyhow!(error.cause()))?;
    let mut seen = BTreeSet::new();
    for (number, is_here) in era.lineage().into_iter().rev() {
        let (cluster, producers) = if is_here { (present, &here) } else { (former, &there) };
        let producer_id = producer_ids::at_cluster(id, number);
        let is_own = |one: &&Producer| (one.id, one.epoch) == (producer_id, batch.sent.producer_epoch.into());
        logs.extend(
            producers
                .iter()
                .find(is_own)
                .filter(|_| seen.insert((is_here, producer_id)))
                .map(|own| (Log { cluster, partition, producer_id }, own.last_sequence)),
        );
    }
    for (place, (log, _)) in logs.iter().enumerate() {
        let earlier = logs.get(place + 1).map(|(_, last_sequence)| *last_sequence);
        log.search(search, earlier).await.map_err(|error| anyhow!(error.cause()))?;
    }
    Ok(())
}
