//! Opens, configures, closes and removes partitions on their append thread.

use std::path::Path;
use std::sync::Arc;

use verbatim_log::{Config as LogConfig, DeferredSync, Io, Log, LogError, folder};

use super::append::report;
use super::local::LocalPartition;
use super::reader::Reader;
use super::role::Role;
use super::worker::{Setup, Worker};
use crate::catalogue::{PartitionId, Topic};
use crate::errors::ApiError;

/// The maximum number of segments that one request may begin in a partition before the last one is full. Each
/// costs several flushes, which delay other requests.
const EARLY_ROLLS_MAX: usize = 1;

/// The expected state of a partition's folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Folder {
    /// The folder does not exist.
    New,
    /// The folder exists.
    Present,
    /// The folder may exist because of an earlier crash.
    NewOrLeft,
}

impl Worker {
    /// Opens or creates a partition's log. The changes are durable after `together` is finished.
    pub(crate) fn open(
        &mut self,
        id: PartitionId,
        topic: &Arc<Topic>,
        path: &Path,
        kind: Folder,
        together: DeferredSync,
    ) -> Result<Arc<Reader>, ApiError> {
        let config = log_config(topic, self.setup.segment_bytes_min);
        let io: Arc<dyn Io> = Arc::new(together);
        let opened = match kind {
            Folder::New => Log::create(path, config, io),
            Folder::Present => reopen(topic, id, path, config, io),
            // Remains of a crash have never been visible to clients.
            Folder::NewOrLeft => {
                folder::remove_partition(&*io, path).and_then(|()| Log::create(path, config, io))
            }
        };
        let mut log = opened.map_err(|error| report(topic, id, &error))?;
        let Setup { node, flush, inflate_bytes_max, segment_bytes_min, .. } = self.setup;
        // In a cluster, the controller decides who leads.
        let role = if self.setup.is_member {
            Role::NotLeader
        } else {
            Role::lead(&mut log, node, flush).map_err(|error| report(topic, id, &error))?
        };
        let parts = (log, role);
        let own = LocalPartition::new(id, Arc::clone(topic), parts, inflate_bytes_max, segment_bytes_min);
        let reader = Arc::clone(own.reader());
        self.partitions.insert(id, own);
        Ok(reader)
    }

    /// Applies changed topic configs.
    pub(crate) fn configure(&mut self, id: PartitionId, topic: &Arc<Topic>) {
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.configure(topic, &log_config(topic, self.setup.segment_bytes_min));
        }
    }

    /// Closes a partition and removes its folder. The removal is durable after `together` is finished.
    pub(crate) fn remove(
        &mut self,
        id: PartitionId,
        path: &Path,
        together: &DeferredSync,
    ) -> Result<(), LogError> {
        if let Some(partition) = self.partitions.remove(&id) {
            let reader = Arc::clone(partition.reader());
            drop(partition);
            reader.set_deleted();
        }
        folder::remove_partition(together, path)
    }

    /// Closes all partitions. Afterwards, their data is durable.
    pub(super) fn close(self) {
        let together = DeferredSync::new(Arc::clone(&self.setup.io));
        for (id, partition) in self.partitions {
            let topic = partition.topic().name.clone();
            let reader = Arc::clone(partition.reader());
            if let Err(error) = partition.into_log().close_through(Arc::new(together.clone())) {
                tracing::error!(topic, partition = id.index, %error, "closing a partition failed; the next start recovers it");
            }
            reader.wake();
        }
        if let Err(error) = together.finish(&self.setup.data) {
            tracing::error!(%error, "closing partitions failed; the next start recovers them");
        }
    }
}

/// Returns the configuration of a topic's logs.
pub(crate) fn log_config(topic: &Topic, segment_bytes_min: u32) -> LogConfig {
    let config = &topic.config;
    LogConfig {
        exact: topic.is_exact_on_disk(),
        keeps_received: topic.is_exact_on_disk() && config.may_rewrite,
        topic_id: topic.id.as_u64_pair(),
        segment_bytes: config.segment_bytes.max(segment_bytes_min),
        segment_ms: config.segment_ms,
        segment_jitter_ms: config.segment_jitter_ms,
        segment_index_bytes: config.segment_index_bytes,
        index_interval_bytes: config.index_interval_bytes,
        early_rolls_max: EARLY_ROLLS_MAX,
    }
}

/// Opens the existing log of a partition.
pub(crate) fn reopen(
    topic: &Topic,
    id: PartitionId,
    path: &Path,
    config: LogConfig,
    io: Arc<dyn Io>,
) -> Result<Log, LogError> {
    let opened = Log::open(path, config.clone(), Arc::clone(&io)).or_else(|error| {
        // A log from before digests were kept has none. It is opened without them, and no records are
        // rewritten there.
        let without = LogConfig { keeps_received: false, ..config.clone() };
        let made_without = config.keeps_received.then(|| Log::open(path, without, io).ok()).flatten();
        made_without.ok_or(error)
    });
    let (log, recovery) = opened?;
    if recovery.clean {
        tracing::debug!(topic = topic.name, partition = id.index, end = recovery.end, "partition opened");
    } else {
        let scanned = recovery.scanned_bytes;
        let cut = recovery.cut_bytes;
        tracing::info!(
            topic = topic.name,
            partition = id.index,
            end = recovery.end,
            scanned,
            cut,
            "partition recovered"
        );
    }
    Ok(log)
}
