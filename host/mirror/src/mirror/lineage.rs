//! Recognizes a re-created topic if its copy was made without topic ids (Kafka before 2.8).
//!
//! Its leader epochs begin at 0 again, so they may agree with those of the copy. But one leader epoch never has two
//! different batches at the same offset, and never loses its own batches. A partition without a batch to compare asks
//! another one of its topic. Between two such checks, the fetcher watches (`fetch/witness.rs` in `host/client`).

use std::ops::Range;
use std::slice::from_ref;

use verbatim_batch::{Header, frames};
use verbatim_client::cluster::{At, Cluster, Partition, TopicSettings, Topics};
use verbatim_protocol::topic_properties::REPORT;

use super::audit::{Audit, stable};
use super::comparing::difference;
use super::partition_error::{FatalError, PartitionError, Side};
use super::peek::{batch_at, batches_from, offset, question, read};
use super::state::SHORTER;
use super::target::{DirectTarget, TopicSync, count, of_target};
use super::task::Task;
use super::topic::Topic;
use crate::direct::Remote;
use crate::direct::claims::Claims;
use crate::direct::records::{Checkpoint, HeldConfigs};
use crate::inventory::{Inventory, Item};
use crate::requests::PartitionAt;

/// The source, and the access to the copies.
pub(super) type Sides<'a> = (&'a Cluster, &'a TopicSync<'a>);

/// The relation between the batches of a copy and its source, unless they contradict each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// Both have the same batch.
    Same,
    /// The copy has no batches.
    Empty,
    /// The source has deleted all offsets of the copy, which will do the same.
    Deleted,
    /// The source has offsets of the copy, but none of its batches.
    Unmatched,
}

/// Checks that the source's topic is the one that was copied. Returns true if only a comparison of all keys can tell,
/// because compaction may have removed every copied batch from the source.
///
/// # Errors
/// A halt, which also ends the other partitions of the topic.
pub(super) async fn check(task: &Task) -> Result<bool, PartitionError> {
    let sides = (&task.context.source, &task.context.topic_sync());
    let topic = &*task.topic;
    if !topic.lacks_id() {
        return Ok(false);
    }
    let own = evidence(sides, topic, task.partition.index).await?;
    if own == Evidence::Same {
        return Ok(false);
    }
    match witness(task).await? {
        None if own == Evidence::Empty => Ok(false),
        _ if topic.was_gone() => is_recognized(sides, topic).await.map(|_| false),
        Some(index) => match evidence(sides, topic, index).await? {
            Evidence::Same => Ok(false),
            // A new topic with later leader epochs looks like an unclean election, which only the other partition can resolve.
            Evidence::Unmatched
                if own != Evidence::Unmatched
                    && topic.tombstone_retention().is_none()
                    && !is_recognized(sides, topic).await? =>
            {
                let reason = format!(
                    "the source's topic may be a new one, because partition {index} has none of its copied batches"
                );
                Err(PartitionError::retriable(reason))
            }
            _ => Ok(own == Evidence::Unmatched),
        },
        None => Ok(own == Evidence::Unmatched),
    }
}

/// Repeats the verdict of an earlier mirror that the topic was deleted, unless the source has a copied batch again. The source's
/// retention may have removed all other evidence since.
///
/// # Errors
/// As [`check`].
pub(super) async fn check_report(
    sides: Sides<'_>,
    topic: &Topic,
    copy: &TopicSettings,
) -> Result<(), PartitionError> {
    let report = copy.value(REPORT).and_then(Inventory::from_report).unwrap_or_default();
    if topic.lacks_id()
        && report.items.iter().any(Item::reports_deletion)
        && !is_recognized(sides, topic).await?
    {
        return Err(replaced(
            topic,
            "an earlier mirror has found this, and it has none of the copied batches",
        ));
    }
    Ok(())
}

/// Returns true if the source has a batch of any partition of the copy, or if the copy has no batches.
///
/// # Errors
/// As [`check`]. For a topic that was missing, the lack of such a batch is a halt.
pub(super) async fn is_recognized(sides: Sides<'_>, topic: &Topic) -> Result<bool, PartitionError> {
    let (source, topic_sync) = sides;
    let copied = topic_sync.find(topic).await?.as_ref().map_or(0, count);
    let listed = question(Side::Source, source.topics(Topics::Named(from_ref(&topic.name)))).await?;
    let Some(present) = listed.first().map(count) else {
        return Err(PartitionError::retriable("the source does not list the topic"));
    };
    let mut is_empty = true;
    for index in 0..copied {
        is_empty &= if let Some(direct) = topic_sync.admin.direct() {
            match direct_evidence(source, direct, topic, index, index < present).await? {
                Evidence::Same => return Ok(true),
                other => other == Evidence::Empty,
            }
        } else if index < present {
            match evidence(sides, topic, index).await? {
                Evidence::Same => return Ok(true),
                other => other == Evidence::Empty,
            }
        } else {
            bounds(Side::Target, topic_sync.target, &Partition { topic: topic.copy.clone(), index })
                .await?
                .is_empty()
        };
    }
    if !is_empty && topic.was_gone() {
        return Err(replaced(topic, "it was missing, and now has none of the copied batches"));
    }
    Ok(is_empty)
}

/// Returns another partition of the topic whose copy has batches, if there is one, and forgets empty ones.
async fn witness(task: &Task) -> Result<Option<i32>, PartitionError> {
    let witnesses = &task.topic.witnesses;
    let mut has_earlier = witnesses.has_earlier.lock().await;
    if !*has_earlier {
        let copy = task.context.topic_sync().find(&task.topic).await?;
        copy.iter().flat_map(|copy| &copy.partitions).for_each(|info| witnesses.add(info.index));
        *has_earlier = true;
    }
    // It is removed before the request, so that a write in the meantime adds it again.
    while let Some(index) = witnesses.take_other(task.partition.index) {
        let found =
            bounds(Side::Target, &task.context.target, &Partition { index, ..task.copy.clone() }).await;
        if !found.as_ref().is_ok_and(Range::is_empty) {
            witnesses.add(index);
            return found.map(|_| Some(index));
        }
    }
    drop(has_earlier);
    Ok(None)
}

async fn evidence(sides: Sides<'_>, topic: &Topic, index: i32) -> Result<Evidence, PartitionError> {
    let source = sides.0;
    let target = sides.1.target;
    let [partition, copy] = partitions(topic, index);
    let ours = bounds(Side::Target, target, &copy).await?;
    if ours.is_empty() {
        return Ok(Evidence::Empty);
    }
    let theirs = bounds(Side::Source, source, &partition).await?;
    let common = ours.start.max(theirs.start)..ours.end.min(theirs.end);
    for place in [common.end.saturating_sub(1), common.start] {
        if common.contains(&place) && has_same_batch(sides, topic, index, place..common.end).await? {
            return Ok(Evidence::Same);
        }
    }
    let batch = match batch_at(Side::Target, target, &copy, ours.end.saturating_sub(1)).await? {
        Some(last) => Some(last),
        None => batch_at(Side::Target, target, &copy, ours.start).await?,
    };
    let Some(Header { leader_epoch: copied, .. }) = batch else { return Ok(Evidence::Empty) };
    let epoch = question(Side::Source, source.partition(&partition, false)).await?.leader_epoch;
    if epoch < copied || (epoch == copied && theirs.end < ours.end) {
        let end = theirs.end;
        let finding = format!(
            "{SHORTER}: partition {index} ends at {end} under leader epoch {epoch}, its copy at {} under leader epoch {copied}",
            ours.end
        );
        return Err(replaced(topic, &finding));
    }
    Ok(if theirs.start >= ours.end { Evidence::Deleted } else { Evidence::Unmatched })
}

/// Does the same for a direct copy, by the last record of its checkpoint. The source may lack the partition.
async fn direct_evidence(
    source: &Cluster,
    direct: &DirectTarget,
    topic: &Topic,
    index: i32,
    is_present: bool,
) -> Result<Evidence, PartitionError> {
    let Claims { cluster: target, store, .. } = &direct.claims;
    let [partition, copy] = partitions(topic, index);
    let claim = store.state(&topic.copy).map_err(of_target)?.claim.clone();
    let checkpoint = store.get::<Checkpoint>(&claim, Some(index)).map_err(of_target)?;
    let Some(last) = checkpoint.and_then(|checkpoint| checkpoint.last_record) else {
        return Ok(Evidence::Empty);
    };
    if !is_present || !bounds(Side::Target, target, &copy).await?.contains(&last) {
        return Ok(Evidence::Unmatched);
    }
    let stable = stable(Side::Source, source, &partition).await?;
    let is_compacted = topic.tombstone_retention().is_some();
    let configs: HeldConfigs = store.get(&claim, None).map_err(of_target)?.unwrap_or_default();
    let remote =
        Remote { properties: configs.properties(), is_compacted, ..Remote::new(copy.clone(), claim.copy_id) };
    let rewriting = direct.config.rewriting(remote);
    let audit = Audit {
        source: PartitionAt { cluster: source, partition: &partition },
        copy: PartitionAt { cluster: target, partition: &copy },
        stable,
        is_compacted,
        rewriting,
        producer: None,
    };
    let found = audit.compare(last..last.saturating_add(1)).await?;
    match found.difference {
        Some((_, difference)) => Err(replaced(topic, &format!("in partition {index}, {difference}"))),
        None => Ok(if found.has_match { Evidence::Same } else { Evidence::Unmatched }),
    }
}

/// Returns true if the copy has the source's first batch in this range.
async fn has_same_batch(
    (source, topic_sync): Sides<'_>,
    topic: &Topic,
    index: i32,
    range: Range<i64>,
) -> Result<bool, PartitionError> {
    let [partition, copy] = partitions(topic, index);
    let first = |batches: &[u8]| frames(batches).next().and_then(|frame| frame.header());
    let theirs =
        read(source, &partition, range.start, 1).await.map_err(|stop| match stop.is_old_format() {
            true => {
                replaced(topic, &format!("partition {index} has an old message format at a copied offset"))
            }
            false => PartitionError::of_stop(Side::Source, &partition, stop),
        })?;
    let Some(their) = first(&theirs).filter(|batch| batch.base_offset < range.end) else { return Ok(false) };
    let place = range.start.max(their.base_offset);
    let ours = batches_from(Side::Target, topic_sync.target, &copy, place, 1).await?;
    let Some(our) = first(&ours).filter(|batch| Some(batch.base_offset) <= their.last_offset()) else {
        return Ok(false);
    };
    match difference(topic_sync, topic, &theirs, &ours).await? {
        Some(difference) if our.leader_epoch == their.leader_epoch => {
            Err(replaced(topic, &format!("in partition {index}, {}", difference.what)))
        }
        difference => Ok(difference.is_none()),
    }
}

/// Returns a partition of the source and its copy.
fn partitions(topic: &Topic, index: i32) -> [Partition; 2] {
    [&topic.name, &topic.copy].map(|name| Partition { topic: name.clone(), index })
}

async fn bounds(side: Side, cluster: &Cluster, partition: &Partition) -> Result<Range<i64>, PartitionError> {
    Ok(offset(side, cluster, partition, At::Earliest).await?
        ..offset(side, cluster, partition, At::Latest).await?)
}

/// Ends all partitions of a topic that is not the copied one.
fn replaced(topic: &Topic, finding: &str) -> PartitionError {
    let fatal = FatalError::replaced(finding);
    topic.replace(fatal.clone());
    PartitionError::Fatal(fatal)
}
