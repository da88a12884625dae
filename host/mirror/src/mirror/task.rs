//! The resources of the task that copies one partition.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use verbatim_client::cluster::{Cluster, ClusterError, Partition, PartitionInfo, Topics};

use super::config::{OnDataLost, is_purged};
use super::context::MirrorContext;
use super::partition_error::{FatalError, PartitionError, RetriableError, Side};
use super::state::Skipped;
use super::status::{NoteKind, StatusHandle};
use super::target::Writers;
use super::topic::Topic;

/// A topic is deleted if this number of responses lack it, with this pause between them. A broker that has just started
/// may not know all topics.
const LOOKS: u32 = 5;
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// The task of one partition.
#[derive(Debug, Clone)]
pub(super) struct Task {
    pub(super) context: Arc<MirrorContext>,
    pub(super) topic: Arc<Topic>,
    /// The source's partition.
    pub(super) partition: Partition,
    /// The target's partition, whose topic may have another name.
    pub(super) copy: Partition,
    pub(super) handle: Arc<StatusHandle>,
    pub(super) writers: Writers,
    pub(super) stop: CancellationToken,
}

impl Task {
    /// Returns the leader at the source, unless its topic is not the copied one.
    pub(super) async fn source_leader(&self, refresh: bool) -> Result<PartitionInfo, PartitionError> {
        match self.context.source.partition(&self.partition, refresh).await {
            Ok(info) if self.topic.is_other(info.topic_id) => {
                Err(PartitionError::Fatal(FatalError::recreated(self.topic.id, info.topic_id)))
            }
            Ok(info) => Ok(info),
            Err(error @ ClusterError::Unknown(_)) => Err(self.gone(error.to_string().into(), false).await),
            Err(error) => Err(PartitionError::of_cluster(Side::Source, &error)),
        }
    }

    /// Replaces the note about a difference that does not stop the copy.
    pub(super) fn note_difference(&self, difference: Option<&str>) {
        let index = self.partition.index;
        let text = difference.map(|text| format!("partition {index}: {text}"));
        self.context.registry.set_notes(&self.topic.name, NoteKind::Difference(index), text);
    }

    /// Applies the policy for a source that has deleted offsets before they were copied.
    pub(super) fn data_lost(&self, end: i64, source_start: i64) -> Result<(), PartitionError> {
        let fatal = FatalError::data_lost(end, source_start);
        if self.context.config.on_deleted_records(&self.topic.name) == OnDataLost::Stop {
            return Err(PartitionError::Fatal(fatal));
        }
        let text = format!("partition {}: offsets {end} to {source_start} are skipped", self.partition.index);
        self.context.registry.note(&self.topic.name, text);
        self.handle.skipped(Skipped { from: end, to: source_start, reason: fatal.reason });
        if !is_purged(&self.topic.name) {
            self.handle.note_loss();
        }
        Ok(())
    }

    /// Determines why the source does not know a partition: its topic was deleted or re-created, or the error
    /// is temporary. `is_confirmed` is true if the fetcher has already looked for the topic several times.
    pub(super) async fn gone(&self, said: RetriableError, is_confirmed: bool) -> PartitionError {
        self.explain_gone(said, is_confirmed).await.unwrap_or_else(PartitionError::of_source)
    }

    async fn explain_gone(
        &self,
        said: RetriableError,
        is_confirmed: bool,
    ) -> Result<PartitionError, ClusterError> {
        let source = &self.context.source;
        let topic = &self.topic;
        let named = vec![topic.name.clone()];
        if is_confirmed {
            topic.mark_gone();
        }
        match source.topics(Topics::Named(&named)).await?.first() {
            Some(found) if topic.is_other(found.id) => {
                return Ok(PartitionError::Fatal(FatalError::recreated(topic.id, found.id)));
            }
            // Without topic ids, the batches decide.
            Some(_) if is_confirmed && topic.id.is_nil() => return Ok(PartitionError::Realign(said.reason)),
            Some(_) => return Ok(PartitionError::Retriable(said)),
            None => {}
        }
        let mut deleted_at = topic.deleted_at.lock().await;
        if !is_confirmed && deleted_at.is_none_or(|at| at.elapsed() > LOOK_PAUSE) {
            if deleted(source, named).await?.is_empty() {
                return Ok(PartitionError::Retriable(said));
            }
            *deleted_at = Some(Instant::now());
        }
        drop(deleted_at);
        topic.mark_gone();
        Ok(PartitionError::Fatal(FatalError::deleted(topic.id)))
    }
}

/// Returns those of these topics that the source lacks in several responses over some seconds.
pub(super) async fn deleted(source: &Cluster, mut names: Vec<String>) -> Result<Vec<String>, ClusterError> {
    for look in 0..LOOKS {
        if names.is_empty() {
            break;
        } else if look > 0 {
            sleep(LOOK_PAUSE).await;
        }
        let found = source.topics(Topics::Named(&names)).await?;
        names.retain(|name| found.binary_search_by(|topic| topic.name.cmp(name)).is_err());
    }
    Ok(names)
}
