//! Finds, opens and removes partitions.

use std::collections::HashMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;
use uuid::Uuid;
use verbatim_log::folder::DataFolder;
use verbatim_log::{DeferredSync, Io};
use verbatim_metadata::Image;

use super::append::Appender;
use super::disk::Disk;
use super::open::Folder;
use super::reader::{Reader, not_leader};
use super::segments::SegmentSizes;
use super::worker::Worker;
use crate::catalogue::{PartitionId, Snapshot, Topic};
use crate::errors::ApiError;

/// A partition's reader, or the reason why the partition is offline.
type Slot = Result<Arc<Reader>, String>;

/// A partition with its topic.
pub(crate) struct PartitionView {
    pub(crate) topic: Arc<Topic>,
    pub(crate) index: u32,
    pub(crate) slot: Slot,
}

impl PartitionView {
    /// Returns the reason if the partition is offline.
    pub(crate) fn offline(&self) -> Option<String> {
        match &self.slot {
            Ok(reader) => reader.view().offline.as_ref().map(ToString::to_string),
            Err(reason) => Some(reason.clone()),
        }
    }
}

/// The partitions of a host with their readers and append threads.
pub(crate) struct Partitions {
    pub(crate) folder: DataFolder,
    disk: Disk,
    pub(crate) appenders: Vec<Appender>,
    pub(crate) segment_sizes: Arc<SegmentSizes>,
    table: RwLock<HashMap<PartitionId, Slot>>,
    /// The metadata of the cluster that this host has joined.
    cluster: Option<watch::Receiver<Arc<Image>>>,
}

impl Partitions {
    pub(crate) fn new(
        folder: DataFolder,
        io: Arc<dyn Io>,
        appenders: Vec<Appender>,
        cluster: Option<watch::Receiver<Arc<Image>>>,
    ) -> Self {
        let disk = Disk::new(io, folder.path());
        let segment_sizes = Arc::new(SegmentSizes::new(cluster.clone()));
        Self { folder, disk, appenders, segment_sizes, table: RwLock::default(), cluster }
    }

    /// Returns true from a write that failed for lack of space until [`Self::watch_disk`] has found room again.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.disk.is_full()
    }

    /// Tests every second whether a full disk has room again, until the task is cancelled.
    pub(crate) async fn watch_disk(&self) {
        self.disk.clone().watch().await;
    }

    /// Creates the error for a topic that this host does not have. Another broker of the cluster may lead it.
    pub(crate) fn missing(&self, name: &str) -> ApiError {
        let elsewhere = self.cluster.as_ref().is_some_and(|images| images.borrow().topic(name).is_some());
        if elsewhere { not_leader(name, 0) } else { ApiError::unknown_topic(name) }
    }

    /// Does the same as [`Self::missing`] for a topic id.
    pub(crate) fn missing_id(&self, id: Uuid) -> ApiError {
        let image = self.cluster.as_ref().map(|images| Arc::clone(&images.borrow()));
        let elsewhere = image.as_ref().and_then(|image| image.topic_by_id(id));
        elsewhere.map_or_else(|| ApiError::unknown_topic_id(id), |topic| not_leader(&topic.name, 0))
    }

    /// Returns the append thread that owns a partition. It never changes while the host runs.
    pub(crate) fn appender(&self, id: PartitionId) -> Appender {
        let low = id.topic.as_u64_pair().1.wrapping_add(u64::from(id.index));
        let count = u64::try_from(self.appenders.len()).unwrap_or(1).max(1);
        let index = usize::try_from(low % count).unwrap_or(0);
        // There is always at least one thread, and the index is below their number.
        self.appenders.get(index).cloned().unwrap_or_else(Appender::ended)
    }

    /// Returns a partition for reading. `index` is the number in the client's request.
    pub(crate) fn find(&self, topic: &Topic, index: i32) -> Result<Arc<Reader>, ApiError> {
        let known = u32::try_from(index).ok().filter(|index| *index < topic.partitions);
        self.partition(topic, known.ok_or_else(|| ApiError::unknown_partition(&topic.name, index))?)
    }

    /// Returns a partition for reading. Fails if it is offline.
    pub(crate) fn partition(&self, topic: &Topic, index: u32) -> Result<Arc<Reader>, ApiError> {
        let reader = self.opened(topic, index)?;
        reader.check_leads()?;
        match &reader.view().offline {
            Some(reason) => Err(offline(topic, index, reason)),
            None => Ok(Arc::clone(&reader)),
        }
    }

    /// Returns a partition for writing, even if it went offline after it was opened. Its append thread
    /// reports the details.
    pub(crate) fn find_for_writing(&self, topic: &Topic, index: i32) -> Result<Arc<Reader>, ApiError> {
        let known = u32::try_from(index).ok().filter(|index| *index < topic.partitions);
        self.opened(topic, known.ok_or_else(|| ApiError::unknown_partition(&topic.name, index))?)
    }

    /// Returns a partition that was opened, even if it went offline later.
    pub(crate) fn opened(&self, topic: &Topic, index: u32) -> Result<Arc<Reader>, ApiError> {
        let partitions = self.table.read();
        match partitions.get(&PartitionId { topic: topic.id, index }) {
            Some(Ok(reader)) => Ok(Arc::clone(reader)),
            Some(Err(reason)) => Err(offline(topic, index, reason)),
            None => Err(ApiError::unknown_partition(&topic.name, i32::try_from(index).unwrap_or(i32::MAX))),
        }
    }

    /// Returns all partitions of visible topics, ordered by topic and number. Partitions that have not been
    /// opened yet are omitted.
    pub(crate) fn each(&self, snapshot: &Snapshot) -> Vec<PartitionView> {
        let partitions = self.table.read();
        let all = snapshot.visible().flat_map(|topic| (0..topic.partitions).map(move |index| (topic, index)));
        let view = |(topic, index): (&Arc<Topic>, u32)| {
            let slot = partitions.get(&PartitionId { topic: topic.id, index })?.clone();
            Some(PartitionView { topic: Arc::clone(topic), index, slot })
        };
        all.filter_map(view).collect()
    }

    /// Opens partitions on all append threads and makes the changes durable. After an error, the remaining
    /// partitions are still opened, and the first error is returned.
    pub(crate) async fn open_partitions(
        &self,
        topic: &Arc<Topic>,
        indices: Range<u32>,
        kind: Folder,
    ) -> Result<(), ApiError> {
        let together = self.together();
        let opened = self.open_together(topic, indices, kind, &together).await;
        self.finish(together).await?;
        opened
    }

    /// Does the same as [`Self::open_partitions`], but the changes are durable only after `together` is
    /// finished.
    pub(crate) async fn open_together(
        &self,
        topic: &Arc<Topic>,
        indices: Range<u32>,
        kind: Folder,
        together: &DeferredSync,
    ) -> Result<(), ApiError> {
        let mut opening = Vec::new();
        for index in indices {
            let id = PartitionId { topic: topic.id, index };
            let path = self.path(topic, index);
            let topic = Arc::clone(topic);
            let together = together.clone();
            let open = move |worker: &mut Worker| worker.open(id, &topic, &path, kind, together);
            opening.push((id, self.appender(id).begin(open).await?));
        }
        let mut first = Ok(());
        for (id, opened) in opening {
            let slot = opened.await.unwrap_or_else(|_| Err(ApiError::storage("the host is shutting down")));
            if let (Ok(()), Err(error)) = (&first, &slot) {
                first = Err(error.clone());
            }
            self.table.write().insert(id, slot.map_err(|error| error.text));
        }
        first
    }

    /// Removes partitions and durably deletes their folders. After an error, the remaining partitions are
    /// still removed, and the first error is returned.
    pub(crate) async fn remove_partitions(
        &self,
        topic: &Topic,
        indices: impl IntoIterator<Item = u32>,
    ) -> Result<(), ApiError> {
        let together = self.together();
        let mut removing = Vec::new();
        for index in indices {
            let id = PartitionId { topic: topic.id, index };
            self.table.write().remove(&id);
            let path = self.path(topic, index);
            let together = together.clone();
            let remove = move |worker: &mut Worker| worker.remove(id, &path, &together);
            removing.push((id, self.appender(id).begin(remove).await?));
        }
        let mut first = Ok(());
        for (id, removed) in removing {
            let removed = removed.await.map_err(|_| ApiError::storage("the host is shutting down"))?;
            if let Err(error) = removed {
                tracing::error!(topic = topic.name, partition = id.index, %error, "a partition's folder cannot be removed");
                first = first.and(Err(ApiError::storage(error.to_string())));
            }
        }
        first.and(self.finish(together).await)
    }

    /// Returns a group of changes that a single sync makes durable.
    pub(crate) fn together(&self) -> DeferredSync {
        DeferredSync::new(Arc::new(self.disk.clone()))
    }

    /// Makes the changes in the group durable.
    pub(crate) async fn finish(&self, together: DeferredSync) -> Result<(), ApiError> {
        let data = self.folder.path().to_owned();
        let finished = tokio::task::spawn_blocking(move || together.finish(&data)).await;
        let finished = finished.map_err(|error| ApiError::storage(error.to_string()))?;
        finished.map_err(|error| {
            tracing::error!(%error, "partitions cannot be made durable");
            ApiError::storage(error.to_string())
        })
    }

    fn path(&self, topic: &Topic, index: u32) -> PathBuf {
        self.folder.partition_path(&topic.name, index)
    }
}

fn offline(topic: &Topic, index: u32, reason: &str) -> ApiError {
    ApiError::storage(format!("partition is offline: {reason}, topic=`{}`, partition=`{index}`", topic.name))
}
