//! Checks the copy of one topic, and lets it follow the partitions and configs of its source.

use std::sync::Arc;

use verbatim_client::cluster::{ClusterError, TopicInfo, TopicSettings};

use super::changes::digest;
use crate::configs::{self, is_copy};
use crate::inventory::{ALL, Item, Kind, State};
use crate::mirror::context::MirrorContext;
use crate::mirror::lineage;
use crate::mirror::module_trial;
use crate::mirror::partition_error::{FatalError, PartitionError, RetriableError, Side};
use crate::mirror::target::{Missing, count, is_promoted};
use crate::mirror::topic::{End, Topic};

/// The responses of both sides about a topic.
pub(in super::super) struct Facts<'a> {
    pub(in super::super) info: &'a TopicInfo,
    pub(in super::super) source: Result<TopicSettings, ClusterError>,
    /// The configs of a copy that has been started.
    pub(in super::super) copy: Option<TopicSettings>,
    /// The defaults of the target, if it has joined a cluster.
    pub(in super::super) cluster: Option<&'a TopicSettings>,
    /// The reason why the name of the copy is not possible. It does not affect a copy that has been started.
    pub(in super::super) refused: Option<&'a String>,
}

/// The check of one topic.
pub(super) struct Check<'a> {
    pub(super) topic: Arc<Topic>,
    pub(super) facts: Facts<'a>,
    /// Number of its partitions that have or had a task.
    pub(super) running: i32,
    /// True if the copy has just been created.
    pub(super) is_created: bool,
}

/// The knowledge that a check has gained, even if it has failed.
#[derive(Default)]
pub(super) struct CheckFindings {
    /// The hash of the source's configs.
    pub(super) source_digest: Option<u64>,
    /// The configs of a copy that belongs to the topic.
    pub(super) copy: Option<TopicSettings>,
    /// The items of its configs.
    pub(super) configs: Option<Vec<Item>>,
    /// The reason why the copy does not follow a change of its source yet, and its number of partitions.
    pub(super) held: Option<(RetriableError, i32)>,
}

impl Check<'_> {
    /// Returns the configs of the source, unless they or the configuration prevent a copy.
    fn source(&self, context: &MirrorContext) -> Result<&TopicSettings, PartitionError> {
        context.config.check_target(self.facts.cluster)?;
        let source =
            self.facts.source.as_ref().map_err(|error| PartitionError::of_cluster(Side::Source, error))?;
        if configs::is_protected(source) {
            return Err(PartitionError::retriable("source: the topic is a copy, and no host leads it"));
        }
        Ok(source)
    }

    /// Returns true if the copy is to be created unless it exists. At a standalone host, only an operator deletes copies.
    pub(super) fn may_create(&self, context: &MirrorContext) -> bool {
        let is_wanted = self.running == 0 || self.topic.is_in_cluster();
        is_wanted && self.facts.copy.is_none() && self.source(context).is_ok()
    }

    /// Describes the copy to create.
    pub(super) fn missing(&self, context: &MirrorContext) -> Missing<'_> {
        let info = self.facts.info;
        let topic = &*self.topic;
        let replicas = context.source.replication_factor(&info.name);
        let source = self.facts.source.as_ref().ok();
        Missing { topic, partitions: count(info), replicas, source }
    }

    /// Ensures that the copy has the partitions and configs of its source, unless it was promoted.
    pub(super) async fn run(
        &self,
        context: &MirrorContext,
        learned: &mut CheckFindings,
    ) -> Result<(), PartitionError> {
        let topic_sync = context.topic_sync();
        let topic = &self.topic;
        let Facts { info, cluster, .. } = &self.facts;
        if self.facts.source.is_err() && self.running == 0 {
            // An existing copy must learn that it is no longer current.
            learned.copy =
                topic_sync.configs(topic).await.ok().filter(|copy| topic_sync.check(topic, copy).is_ok());
        }
        learned.source_digest = self.facts.source.as_ref().ok().map(digest);
        let source = self.source(context)?;
        topic.learn(source);
        let is_doubted = topic.doubt(false);
        let (copy, present) = match &self.facts.copy {
            Some(copy) if self.running >= count(info) && !is_doubted => (copy.clone(), count(info)),
            _ => {
                let inspected = async {
                    topic_sync.claim(topic, count(info)).await?;
                    topic_sync.inspect(topic).await
                };
                inspected.await.inspect_err(|_| _ = topic.doubt(true))?
            }
        };
        if is_promoted(topic, &copy) {
            topic.end(End::Promoted);
            return Ok(());
        }
        if !is_copy(&copy) {
            // The tasks of the partitions decide whether this is permanent.
            let reason = format!("target: the topic {} is currently no copy", topic.copy);
            return Err(PartitionError::retriable(reason));
        }
        topic_sync.check_wanted(topic, &copy)?;
        topic.learn_copy(&copy);
        if self.running == 0 {
            lineage::check_report((&context.source, &topic_sync), topic, &copy).await?;
            self.try_modules(context, &copy).await;
        }
        let copy = learned.copy.insert(copy);
        let source =
            configs::Topic { configs: source, replicas: context.source.replication_factor(&info.name) };
        let cluster = context.admin.defaults_of(copy, *cluster);
        let compared =
            configs::compare(source, configs::Topic::copy(copy, cluster), context.config.target(cluster));
        let is_changed = present < count(info) || !compared.changes.is_empty();
        if is_changed && let Some(pass) = self.doubt_source(context).await? {
            learned.held = Some((pass, present));
            return topic_sync.settle(topic, &[]).await.map(drop);
        }
        topic_sync.grow_from(topic, present, count(info)).await.inspect_err(|_| _ = topic.doubt(true))?;
        let refused = topic_sync.settle(topic, &compared.changes).await?;
        compared.note.into_iter().for_each(|note| context.registry.note(&info.name, note));
        let others = Item::new(Kind::Setting, ALL, State::Copied);
        let items = compared.differences.into_iter().chain(refused).chain([others]);
        learned.configs = Some(items.map(|item| item.of(&info.name)).collect());
        Ok(())
    }

    async fn try_modules(&self, context: &MirrorContext, copy: &TopicSettings) {
        let Some(direct) = context.admin.direct() else { return };
        let info = self.facts.info;
        for line in
            Box::pin(module_trial::run(&direct.config, &context.source, info, (&self.topic.copy, copy))).await
        {
            context.registry.note(&info.name, line.trim_start_matches("note: "));
        }
    }

    /// Returns the reason why the source's configs and partitions may be those of another topic of the same name. They
    /// were read before, so a copied batch that the source still has rules this out.
    async fn doubt_source(&self, context: &MirrorContext) -> Result<Option<RetriableError>, PartitionError> {
        if self.is_created || !self.topic.lacks_id() {
            return Ok(None);
        }
        let cause = match lineage::is_recognized((&context.source, &context.topic_sync()), &self.topic).await
        {
            Ok(true) => return Ok(None),
            Ok(false) => "it has none of the copied batches".to_owned(),
            Err(partition_error) if self.topic.replacement().is_some() => return Err(partition_error),
            Err(
                PartitionError::Fatal(FatalError { reason, .. })
                | PartitionError::Retriable(RetriableError { reason, .. })
                | PartitionError::Realign(reason),
            ) => reason,
        };
        let text = "the copy keeps its settings and partitions while the source's topic may be a new one";
        Ok(Some(format!("{text}: {cause}").into()))
    }
}
