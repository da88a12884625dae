//! The copies of a host in a cluster: those that it creates, and those that the cluster assigns to it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_protocol::error::ErrorCode;

use super::locks::Locked;
use super::{NewTopic, Topics};
use crate::catalogue::topic_config::TopicConfig;
use crate::catalogue::values::Values;
use crate::catalogue::{PartitionId, Snapshot, Topic};
use crate::cluster::Cluster;
use crate::errors::ApiError;
use crate::partition::Folder;

/// The time for which a request about many topics waits for other changes of them.
const LOCK_MAX: Duration = Duration::from_secs(5);

impl Topics {
    /// Locks the topics of a request. A topic whose other change takes long is refused, so that the rest can continue.
    pub(super) async fn lock_all(&self, names: Vec<&str>) -> Vec<Result<Locked<'_>, ApiError>> {
        let deadline = Instant::now() + LOCK_MAX;
        let mut all = Vec::new();
        for name in names {
            all.push(tokio::time::timeout_at(deadline, self.locks.lock(name)).await.map_err(|_| {
                let text = format!("another change of the topic is in progress, try again, topic=`{name}`");
                ApiError::new(ErrorCode::RequestTimedOut, text)
            }));
        }
        all
    }

    /// Creates copies in the cluster and on this host, with few requests and flushes for all of them.
    pub(super) async fn create_copies(
        &self,
        cluster: &Cluster,
        new: Vec<NewTopic>,
        validate_only: bool,
    ) -> Vec<Result<Topic, ApiError>> {
        let locks = self.lock_all(new.iter().map(|new| new.name.as_str()).collect()).await;
        let mut draft = Snapshot::clone(&self.catalogue.snapshot());
        let mut copies = Vec::new();
        let mut results = Vec::new();
        let mut asked = Vec::new();
        for (new, lock) in new.into_iter().zip(&locks) {
            let replicas = new.replicas;
            let values = new.values.clone();
            let prepared = match lock.as_ref().map_err(Clone::clone).and_then(|_| self.check_room(cluster)) {
                Ok(()) => self.prepare(&draft, new, validate_only).await,
                Err(error) => Err(error),
            };
            if let Ok(topic) = &prepared {
                draft.put(topic.clone());
                copies.push((topic.clone(), replicas));
                asked.push(values);
            }
            results.push(prepared);
        }
        if validate_only {
            return results;
        }
        let ids = cluster.create(&copies).await;
        for ((result, id), asked) in results.iter_mut().filter(|result| result.is_ok()).zip(ids).zip(asked) {
            *result = id.and_then(|id| result.clone().map(|topic| Topic { id, ..topic }));
            let Ok(topic) = result.clone() else { continue };
            *result = self.cover_recorded(cluster, &topic, asked).await;
            if result.is_err() {
                undo(cluster, &topic).await;
            }
        }
        let created: Vec<Arc<Topic>> = results.iter().flatten().cloned().map(Arc::new).collect();
        let opened = self.open_new(&created).await;
        for ((result, opened), topic) in
            results.iter_mut().filter(|one| one.is_ok()).zip(opened).zip(&created)
        {
            let Err(error) = opened else {
                tracing::info!(
                    topic = topic.name,
                    partitions = topic.partitions,
                    exact = true,
                    "topic created"
                );
                continue;
            };
            undo(cluster, topic).await;
            *result = Err(error);
        }
        results
    }

    /// Checks that this host can take another copy.
    fn check_room(&self, cluster: &Cluster) -> Result<(), ApiError> {
        let text = if cluster.is_leaving() {
            "this host is leaving the cluster; create the copy at another host"
        } else if self.partitions.is_disk_full() {
            "the disk of this host is full; make room, or create the copy at another host"
        } else {
            return Ok(());
        };
        Err(ApiError::new(ErrorCode::NotController, text))
    }

    /// Adds copies that the cluster has assigned to this host. They are empty until their data has been fetched. The caller must
    /// hold their locks.
    pub(crate) async fn adopt(&self, topics: &[Arc<Topic>]) -> Vec<Result<(), ApiError>> {
        let of = |topic: &Arc<Topic>| {
            let id = topic.id;
            (0..topic.partitions).map(move |index| PartitionId { topic: id, index })
        };
        if let Err(error) = self.mark_incomplete(topics.iter().flat_map(of).collect()) {
            return vec![Err(error); topics.len()];
        }
        let opened = self.open_new(topics).await;
        for (topic, _) in topics.iter().zip(&opened).filter(|(_, opened)| opened.is_ok()) {
            tracing::info!(
                topic = topic.name,
                partitions = topic.partitions,
                "a copy is fetched from the cluster"
            );
        }
        opened
    }

    /// Applies the recorded configs of a copy, so that a change of them does not undo that of another host. The caller must hold
    /// its lock.
    pub(super) async fn catch_up(&self, name: &str) -> Result<(), ApiError> {
        let (Some(cluster), Some(topic)) = (&self.cluster, self.catalogue.snapshot().topic(name).cloned())
        else {
            return Ok(());
        };
        cluster.refresh().await?;
        match cluster.copy(topic.id).filter(|copy| copy.is_for_hosts() && copy.properties != topic.values) {
            Some(copy) => self.align(&topic, topic.partitions, copy.properties).await,
            None => Ok(()),
        }
    }

    /// Applies what other hosts have changed: the configs of a copy, and its number of partitions. The caller must hold its lock.
    pub(crate) async fn align(
        &self,
        topic: &Arc<Topic>,
        partitions: u32,
        values: Values,
    ) -> Result<(), ApiError> {
        let aligned = Topic {
            partitions: partitions.max(topic.partitions),
            config: TopicConfig::read(&values)?,
            values,
            generation: topic.generation.saturating_add(1),
            ..Topic::clone(topic)
        };
        let added =
            (topic.partitions..aligned.partitions).map(|index| PartitionId { topic: topic.id, index });
        self.mark_incomplete(added.collect())?;
        self.open_added(topic, &aligned).await?;
        self.apply_here(aligned).await
    }

    /// Replaces a partition of a copy by an empty one. Its data is then fetched from its leader. The caller must hold the topic's lock.
    pub(crate) async fn replace_partition(&self, topic: &Arc<Topic>, index: u32) -> Result<(), ApiError> {
        self.mark_incomplete(vec![PartitionId { topic: topic.id, index }])?;
        self.partitions.open_partitions(topic, index..index.saturating_add(1), Folder::NewOrLeft).await
    }

    /// Records that partitions lack data, before their empty logs exist. This host must not lead them, because the other replicas
    /// would remove everything that it lacks.
    fn mark_incomplete(&self, ids: Vec<PartitionId>) -> Result<(), ApiError> {
        if ids.is_empty() {
            return Ok(());
        }
        self.catalogue.update(|draft| {
            draft.incomplete.extend(ids);
            Ok(())
        })
    }
}

/// Deletes a copy whose creation has failed, so that another host can create it. The reconciler removes the remains, or stores it later.
async fn undo(cluster: &Cluster, topic: &Topic) {
    if let Err(left) = cluster.delete(topic.id).await {
        tracing::warn!(topic = topic.name, error = %left, "a copy that this host cannot store remains in the cluster");
    }
}
