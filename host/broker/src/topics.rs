//! Creates, deletes and alters topics and adds partitions. The changes of a topic are serialized, and each one
//! is durable before its response.
//!
//! The catalogue contains the intended state, and the append threads own the partitions. A new topic is in
//! the catalogue as `creating` before its folders are created. A deleted topic remains there as `deleting`
//! until its folders are removed. At startup, the host removes topics in either state.

mod candidate;
mod copies;
mod deployment;
mod locks;
mod mirrors;
mod module_usage;
mod modules;
mod patterns;
pub(crate) mod promotion;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::runtime::Handle;
use uuid::Uuid;
use verbatim_protocol::error::ErrorCode;

pub(crate) use self::locks::Locked;
use self::locks::Locks;
use self::mirrors::Mirrors;
pub use self::module_usage::ModuleUsage;
pub(crate) use self::modules::check_module;
use self::promotion::Progress;
use crate::catalogue::properties::{self, PROPERTIES};
use crate::catalogue::topic_config::{self, TopicConfig};
use crate::catalogue::values::{ConfigChange, Values, text};
use crate::catalogue::{self, Catalogue, PartitionId, Snapshot, State, Topic, module_keys};
use crate::cluster::Cluster;
use crate::config::Config;
use crate::errors::ApiError;
use crate::groups::Groups;
use crate::partition::{Folder, Judges, Partitions};

/// A topic to create.
#[derive(Clone, Debug)]
pub(crate) struct NewTopic {
    /// Its name.
    pub(crate) name: String,
    /// The number of partitions; -1 = the host's default.
    pub(crate) partitions: i32,
    /// The number of replicas. In a cluster, the host itself does not count.
    pub(crate) replicas: usize,
    /// Its own configs.
    pub(crate) values: Values,
}

/// A requested change of a topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change<'a> {
    /// The topic's name.
    pub(crate) topic: &'a str,
    /// Whether the request carries the mirror's tag.
    pub(crate) by_mirror: bool,
    /// Whether to only validate the change.
    pub(crate) validate_only: bool,
}

/// The topics of a host.
pub(crate) struct Topics {
    config: Arc<Config>,
    catalogue: Arc<Catalogue>,
    partitions: Arc<Partitions>,
    groups: Arc<Groups>,
    pub(crate) judges: Arc<dyn Judges>,
    /// The cluster that this host has joined.
    cluster: Option<Arc<Cluster>>,
    /// The clients that write to exact topics.
    pub(crate) mirrors: Mirrors,
    pub(crate) locks: Locks,
    pub(crate) progress: Progress,
    /// The runtime of the host, for changes that other threads request.
    runtime: Handle,
}

impl Topics {
    pub(crate) fn new(
        config: Arc<Config>,
        catalogue: Arc<Catalogue>,
        partitions: Arc<Partitions>,
        groups: Arc<Groups>,
        judges: Arc<dyn Judges>,
        cluster: Option<Arc<Cluster>>,
    ) -> Self {
        Self {
            config,
            catalogue,
            partitions,
            groups,
            judges,
            cluster,
            mirrors: Mirrors::default(),
            locks: Locks::default(),
            progress: Progress::default(),
            runtime: Handle::current(),
        }
    }

    /// Waits for the permission to change a topic. A standalone host changes one topic at a time, because it never waits for others.
    async fn lock(&self, name: &str) -> Locked<'_> {
        self.locks.lock(if self.cluster.is_some() { name } else { "" }).await
    }

    /// Creates topics with different names, and returns them in the same order. With `validate_only`, only returns the topics that
    /// would be created.
    pub(crate) async fn create_all(
        &self,
        new: Vec<NewTopic>,
        validate_only: bool,
    ) -> Vec<Result<Topic, ApiError>> {
        if let Some(cluster) = &self.cluster {
            return self.create_copies(cluster, new, validate_only).await;
        }
        let mut created = Vec::new();
        for new in new {
            created.push(self.create(new, validate_only).await);
        }
        created
    }

    /// Creates a topic on a standalone host.
    pub(crate) async fn create(&self, new: NewTopic, validate_only: bool) -> Result<Topic, ApiError> {
        let _locked = self.lock(&new.name).await;
        let topic = self.prepare(&self.catalogue.snapshot(), new, validate_only).await?;
        if validate_only {
            return Ok(topic);
        }
        if let Some(Err(error)) = self.open_new(&[Arc::new(topic.clone())]).await.pop() {
            // The client has no confirmation yet, so undo the creation.
            if let Err(left) = self.remove(&topic).await {
                tracing::error!(topic = topic.name, error = %left, "the remains of a failed topic creation are not removed yet");
            }
            return Err(error);
        }
        let partitions = topic.partitions;
        let exact = topic.config.exact;
        tracing::info!(topic = topic.name, partitions, exact, "topic created");
        Ok(topic)
    }

    /// Checks a new topic, and removes one of the same name whose creation or deletion has failed.
    async fn prepare(
        &self,
        snapshot: &Snapshot,
        new: NewTopic,
        validate_only: bool,
    ) -> Result<Topic, ApiError> {
        let name = new.name.clone();
        let explained = |error| self.with_patterns(&name, error);
        let topic = self.judged(snapshot, new).map_err(explained)?;
        let keys = self.validate_keys(ConfigChange { before: &Values::new(), after: &topic.values }).await;
        keys.map_err(explained)?;
        if let Some(left) = snapshot.topics.get(&topic.name).filter(|_| !validate_only) {
            self.remove(left).await?;
        }
        Ok(topic)
    }

    /// Creates the partitions of topics, then shows the topics. Returns their results in the same order.
    async fn open_new(&self, topics: &[Arc<Topic>]) -> Vec<Result<(), ApiError>> {
        let opened = async {
            self.put_all(topics.iter().map(|topic| Topic { state: State::Creating, ..Topic::clone(topic) }))?;
            let together = self.partitions.together();
            let mut opened = Vec::new();
            for topic in topics {
                opened.push(
                    self.partitions.open_together(topic, 0..topic.partitions, Folder::New, &together).await,
                );
            }
            self.partitions.finish(together).await?;
            let complete = topics.iter().zip(&opened).filter(|(_, opened)| opened.is_ok());
            self.put_all(complete.map(|(topic, _)| Topic::clone(topic)))?;
            Ok(opened)
        };
        opened.await.unwrap_or_else(|error| vec![Err(error); topics.len()])
    }

    /// Deletes the topic of a standalone host that `find` returns, with its data. `find` is called when no other
    /// change is in progress.
    pub(crate) async fn delete(
        &self,
        find: impl FnOnce(&Snapshot) -> Result<Arc<Topic>, ApiError>,
    ) -> Result<Arc<Topic>, ApiError> {
        let _locked = self.lock("").await;
        let topic = find(&self.catalogue.snapshot())?;
        self.remove(&topic).await?;
        tracing::info!(topic = topic.name, "topic deleted");
        if self.config.auto_create_topics && !self.catalogue.snapshot().may_be_auto_created(&topic.name) {
            tracing::info!(
                topic = topic.name,
                "auto-creation is disabled for this topic, because a new topic would lack the deleted one's configs"
            );
        }
        Ok(topic)
    }

    /// Changes a topic's configs. `edit` modifies them.
    pub(crate) async fn alter(
        &self,
        change: Change<'_>,
        edit: impl FnOnce(&mut Values) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        let _locked = self.lock(change.topic).await;
        if !change.validate_only {
            self.catch_up(change.topic).await?;
        }
        let snapshot = self.catalogue.snapshot();
        let topic = snapshot.topic(change.topic).ok_or_else(|| ApiError::unknown_topic(change.topic))?;
        let mut values = topic.values.clone();
        edit(&mut values)?;
        let names = self.judges.names();
        let inactive = topic.known_inactive_keys(&names);
        let edit = ConfigChange { before: &topic.values, after: &values };
        module_keys::check_change(&names, edit, &inactive, change.by_mirror)?;
        topic_config::check_lengths(edit)?;
        snapshot.check_room(edit)?;
        let config = TopicConfig::read(&values)?;
        config.check_segment_bytes(edit, self.config.limits.segment_bytes_min)?;
        modules::check_selected(&*self.judges, &topic.config, &config)?;
        check_change(topic, &config, &values, change.by_mirror)?;
        self.validate_keys(edit).await?;
        let mut altered =
            Topic { config, values, generation: topic.generation.saturating_add(1), ..Topic::clone(topic) };
        altered.narrow_inactive_keys(&names);
        let promotes = topic.config.exact || topic.state == State::Promoting;
        self.check_cluster(&altered.config)?;
        if promotes && !altered.config.exact {
            return self.promote(altered, change.validate_only).await;
        }
        if !change.validate_only {
            self.apply(altered).await?;
        }
        Ok(())
    }

    /// Increases the number of partitions of a topic to `count`.
    pub(crate) async fn grow(&self, change: Change<'_>, count: i32) -> Result<(), ApiError> {
        let _locked = self.lock(change.topic).await;
        let snapshot = self.catalogue.snapshot();
        let topic = snapshot.topic(change.topic).ok_or_else(|| ApiError::unknown_topic(change.topic))?;
        if topic.config.is_copy() && !change.by_mirror {
            let text = format!("only its mirror can add partitions to a copy, topic=`{}`", topic.name);
            return Err(ApiError::policy(text));
        }
        let total = self.partition_total(count)?;
        let present = topic.partitions;
        if total <= present {
            let text = format!(
                "the topic already has {present} partitions and the new number must be higher, count=`{count}`"
            );
            return Err(ApiError::new(ErrorCode::InvalidPartitions, text));
        }
        if change.validate_only {
            return Ok(());
        }
        if let Some(cluster) = &self.cluster {
            cluster.grow(topic, total).await?;
        }
        let grown = Topic { partitions: total, ..Topic::clone(topic) };
        self.open_added(topic, &grown).await?;
        self.apply_here(grown).await
    }

    /// Creates the partitions that `grown` has in addition to `topic`. This comes first, because the catalogue must list only existing
    /// partitions.
    async fn open_added(&self, topic: &Arc<Topic>, grown: &Topic) -> Result<(), ApiError> {
        let added = topic.partitions..grown.partitions;
        let opened =
            self.partitions.open_partitions(&Arc::new(grown.clone()), added, Folder::NewOrLeft).await;
        if opened.is_err() {
            self.remove_unused_partitions(|name| (name == topic.name).then_some(topic)).await;
        }
        opened
    }

    /// Records changed configs in the cluster, then applies them on this host.
    async fn apply(&self, topic: Topic) -> Result<(), ApiError> {
        if let Some(cluster) = &self.cluster {
            cluster.alter(&topic).await?;
        }
        self.apply_here(topic).await
    }

    /// Stores a changed topic in the catalogue, then passes it to the append threads.
    async fn apply_here(&self, topic: Topic) -> Result<(), ApiError> {
        self.put(&topic)?;
        let topic = Arc::new(topic);
        for index in 0..topic.partitions {
            let id = PartitionId { topic: topic.id, index };
            let topic = Arc::clone(&topic);
            self.partitions.appender(id).call(move |worker| worker.configure(id, &topic)).await?;
        }
        Ok(())
    }

    /// Removes a topic and its data. Also completes the removal of a partly removed topic.
    pub(crate) async fn remove(&self, topic: &Topic) -> Result<(), ApiError> {
        self.remove_all(&[Arc::new(topic.clone())]).await.pop().unwrap_or(Ok(()))
    }

    /// Does the same as [`Self::remove`] for several topics, and returns their results in the same order.
    pub(crate) async fn remove_all(&self, topics: &[Arc<Topic>]) -> Vec<Result<(), ApiError>> {
        let removed = async {
            self.put_all(topics.iter().map(|topic| Topic { state: State::Deleting, ..Topic::clone(topic) }))?;
            let mut results = Vec::new();
            let mut gone = BTreeMap::new();
            for topic in topics {
                let removed = self.partitions.remove_partitions(topic, 0..topic.partitions).await;
                gone.extend(removed.is_ok().then_some((topic.name.as_str(), topic)));
                results.push(removed);
            }
            if gone.is_empty() {
                return Ok(results);
            }
            self.remove_unused_partitions(|name| gone.get(name).copied()).await;
            self.catalogue.update(|draft| {
                gone.keys().for_each(|name| draft.remove(name));
                Ok(())
            })?;
            for topic in gone.values() {
                self.groups.forget_topic(topic.id).await;
            }
            Ok(results)
        };
        removed.await.unwrap_or_else(|error| vec![Err(error); topics.len()])
    }

    /// Removes partition folders that are not in the catalogue, which an interrupted increase of the partition
    /// count can leave. `topics` returns the topics to check. After a failure, the next start tries again.
    pub(crate) async fn remove_unused_partitions<'a>(&self, topics: impl Fn(&str) -> Option<&'a Arc<Topic>>) {
        let there = self.partitions.folder.partitions().unwrap_or_else(|error| {
            tracing::error!(%error, "the data folder cannot be searched for unused partition folders");
            Vec::new()
        });
        let mut strays = BTreeMap::<String, Vec<u32>>::new();
        for (name, index) in there {
            if topics(&name).is_some_and(|topic| index >= topic.partitions) {
                strays.entry(name).or_default().push(index);
            }
        }
        for (name, indices) in strays {
            let Some(topic) = topics(&name) else { continue };
            tracing::info!(topic = name, partitions = ?indices, "removing partition folders that are not in the catalogue");
            if let Err(error) = self.partitions.remove_partitions(topic, indices).await {
                tracing::error!(topic = name, %error, "unused partition folders cannot be removed; the next start tries again");
            }
        }
    }

    /// Stores a topic in the catalogue.
    fn put(&self, topic: &Topic) -> Result<(), ApiError> {
        self.put_all(std::iter::once(topic.clone()))
    }

    fn put_all(&self, topics: impl Iterator<Item = Topic>) -> Result<(), ApiError> {
        let mut topics = topics.peekable();
        if topics.peek().is_none() {
            return Ok(());
        }
        self.catalogue.update(|draft| {
            topics.for_each(|topic| draft.put(topic));
            Ok(())
        })
    }

    fn judged(&self, snapshot: &Snapshot, new: NewTopic) -> Result<Topic, ApiError> {
        catalogue::check_name(&new.name)?;
        if snapshot.topic(&new.name).is_some() {
            let text = format!("a topic with this name already exists, topic=`{}`", new.name);
            return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
        }
        let partitions = self.partition_count(new.partitions)?;
        let values = self.patterns().of_new(&new.name, new.values).map_err(ApiError::config)?;
        let edit = ConfigChange { before: &Values::new(), after: &values };
        module_keys::check_change(&self.judges.names(), edit, &BTreeSet::new(), false)?;
        topic_config::check_lengths(edit)?;
        snapshot.check_room(edit)?;
        let config = TopicConfig::read(&values)?;
        config.check_segment_bytes(edit, self.config.limits.segment_bytes_min)?;
        check_module(&*self.judges, &config)?;
        self.check_cluster(&config)?;
        Ok(Topic {
            name: new.name,
            id: Uuid::new_v4(),
            partitions,
            values,
            config,
            inactive_keys: BTreeSet::new(),
            generation: 0,
            state: State::Live,
        })
    }

    /// Returns the number of partitions for a new topic.
    pub(crate) fn partition_count(&self, asked: i32) -> Result<u32, ApiError> {
        if asked == -1 { Ok(self.config.default_partitions) } else { self.partition_total(asked) }
    }

    fn partition_total(&self, asked: i32) -> Result<u32, ApiError> {
        let most = self.config.limits.partitions_max;
        u32::try_from(asked).ok().filter(|count| (1..=most).contains(count)).ok_or_else(|| {
            let text = format!("a topic must have 1 to {most} partitions, partitions=`{asked}`");
            ApiError::new(ErrorCode::InvalidPartitions, text)
        })
    }

    /// Checks whether the other brokers of the cluster can replicate such a topic.
    fn check_cluster(&self, config: &TopicConfig) -> Result<(), ApiError> {
        let problem = match (&self.cluster, config) {
            (None, _) => return Ok(()),
            (Some(_), TopicConfig { exact: false, .. }) => {
                "cannot be promoted by removing a config; use `verbatim promote`"
            }
            // Retries are recognized by the digests of received batches, which other brokers do not store.
            (Some(_), TopicConfig { may_rewrite: true, .. }) => {
                "cannot have rewritten records; use a standalone host for this"
            }
            (Some(_), _) => return Ok(()),
        };
        Err(ApiError::policy(format!("a copy in a Kafka cluster {problem}")))
    }
}

fn check_change(
    topic: &Topic,
    config: &TopicConfig,
    values: &Values,
    by_mirror: bool,
) -> Result<(), ApiError> {
    let was_exact = topic.config.exact;
    if !was_exact && config.exact {
        let text = format!("topic config {} can only be set at creation", properties::EXACT);
        return Err(ApiError::config(text));
    }
    if config.is_copy() && config.exact_retention && !topic.config.exact_retention {
        return Err(topic_config::retention_of_copy());
    }
    for property in PROPERTIES {
        if text(&topic.values, property.name) == text(values, property.name) {
            continue;
        }
        match property.change {
            properties::Change::AtCreation => {
                let text = format!("topic config {} can only be set at creation", property.name);
                return Err(ApiError::config(text));
            }
            properties::Change::ShapesData if topic.config.is_copy() && config.exact && !by_mirror => {
                let text = format!(
                    "topic config {} of a copy can only be changed by its mirror, topic=`{}`",
                    property.name, topic.name
                );
                return Err(ApiError::policy(text));
            }
            _ => {}
        }
    }
    Ok(())
}
