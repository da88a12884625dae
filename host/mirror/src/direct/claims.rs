//! Finds the direct copies of a cluster, and describes them as a host describes its copies.

use std::collections::BTreeMap;
use std::sync::Arc;

use verbatim_client::BoxFuture;
use verbatim_client::cluster::{
    Cluster, ClusterConfig, ClusterError, Setting, TopicInfo, TopicSettings, Topics, id_text,
};
use verbatim_protocol::in_cluster::RecordedCopy;
use verbatim_protocol::messages::CreatePartitionsResponse;
use verbatim_protocol::messages::create_topics_request::CreatableTopic;
use verbatim_protocol::topic_properties::{EXACT, REPORT, SOURCE_TOPIC_ID};

use super::STATE_TOPIC;
use super::changes::Changes;
use super::probes::Denials;
use super::records::{Claim, CopyState, HeldConfigs, Stage};
use super::store::Store;
use crate::combiner::Combiner;
use crate::configs::{self, Change};
use crate::creation_checks::CreationChecks;
use crate::requests::{self, Created, Denied, incomplete, judge};

/// The configs of topics by name. An error of one topic does not affect the others.
pub(crate) type ByTopic = BTreeMap<String, Result<TopicSettings, ClusterError>>;

pub(crate) type States = BTreeMap<String, Arc<CopyState>>;

/// A cluster with its state topic. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Claims {
    pub(crate) cluster: Cluster,
    pub(crate) store: Store,
    pub(crate) changes: Changes,
    pub(super) shared: Arc<SharedRequests>,
}

/// The requests that change nothing, and that concurrent callers share.
#[derive(Debug, Default)]
pub(super) struct SharedRequests {
    configs: configs::Reader,
    creations: CreationChecks,
    pub(super) changes: Combiner<(String, Vec<Change>), Verdicts>,
    pub(super) probes: Combiner<String, Result<Denials, ClusterError>>,
}

/// The results of changes by topic.
pub(super) type Verdicts = Result<BTreeMap<String, Result<(), Denied>>, Denied>;

impl Claims {
    pub(crate) fn new(config: &ClusterConfig) -> Self {
        Self::of(Cluster::converting(ClusterConfig { only_bootstrap: false, ..config.clone() }))
    }

    pub(crate) fn of(cluster: Cluster) -> Self {
        Self {
            store: Store::new(cluster.config()),
            cluster,
            changes: Changes::default(),
            shared: Arc::default(),
        }
    }

    /// Returns the claims of those of these topics that are or were direct copies.
    pub(crate) fn find<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<BTreeMap<String, Claim>, ClusterError>> {
        Box::pin(async move {
            Ok(self
                .states(topics)
                .await?
                .into_iter()
                .map(|(name, state)| (name, state.claim.clone()))
                .collect())
        })
    }

    /// Returns the states of those of these topics that are or were direct copies.
    pub(crate) async fn states(&self, topics: &[&str]) -> Result<States, ClusterError> {
        Ok(self.look(topics).await?.0)
    }

    /// Does the same, and also returns the claimed names that the cluster does not list.
    async fn look(&self, topics: &[&str]) -> Result<(States, Vec<String>), ClusterError> {
        let known = self.last_states(topics).unwrap_or_default();
        let ((), mut listed) = tokio::try_join!(biased; self.store.sync(), self.list(&known))?;
        let mut states = self.last_states(topics)?;
        if states != known {
            // A topic must be listed after its claim was read.
            listed = self.list(&states).await?;
        }
        let current = listed
            .into_iter()
            .filter_map(|topic| states.remove_entry(&topic.name).filter(|(_, state)| state.is_of(topic.id)));
        Ok((current.collect(), states.into_keys().collect()))
    }

    /// Returns the states of the claimed names among these, as they were read last.
    pub(super) fn last_states(&self, topics: &[&str]) -> Result<States, ClusterError> {
        let mut states = States::new();
        for topic in topics {
            let state = self.store.state(topic)?;
            states.extend((state.stage != Stage::Vacant).then(|| ((*topic).to_owned(), state)));
        }
        Ok(states)
    }

    async fn list(&self, states: &States) -> Result<Vec<TopicInfo>, ClusterError> {
        if states.is_empty() {
            return Ok(Vec::new());
        }
        self.cluster.topics(Topics::Named(&Vec::from_iter(states.keys().cloned()))).await
    }

    /// Returns the configs of topics. A direct copy has those that it will have after its promotion, and the configs of
    /// an exact copy.
    pub(crate) fn configs<'a>(
        &'a self,
        topics: &'a [&'a str],
    ) -> BoxFuture<'a, Result<ByTopic, ClusterError>> {
        Box::pin(async move {
            let (states, unlisted) = self.look(topics).await?;
            let mut all = self.shared.configs.settings(&self.cluster, topics).await?;
            // One broker may know a new copy that another does not. It must not look like an ordinary topic.
            all.extend(
                unlisted
                    .into_iter()
                    .map(|name| (name.clone(), Err(ClusterError::Unknown(format!("topic {name}"))))),
            );
            for (name, state) in &states {
                if let Some(Ok(real)) = all.get_mut(name) {
                    self.describe(state, real)?;
                }
            }
            Ok(all)
        })
    }

    /// Returns false if it is certain that no mirror makes direct copies in this cluster.
    pub(crate) async fn has_mirror(&self) -> bool {
        let Ok(coordinator) = self.cluster.coordinator(STATE_TOPIC).await else { return true };
        self.cluster.has_members(coordinator, STATE_TOPIC).await.unwrap_or(true)
    }

    /// Returns the configs that a topic has now.
    pub(crate) async fn real_configs(&self, topic: &str) -> Result<TopicSettings, ClusterError> {
        let found = self.shared.configs.settings(&self.cluster, &[topic]).await?.remove(topic);
        found.unwrap_or_else(|| Err(ClusterError::Unknown(format!("topic {topic}"))))
    }

    fn describe(
        &self,
        CopyState { claim, stage, .. }: &CopyState,
        real: &mut TopicSettings,
    ) -> Result<(), ClusterError> {
        let replicas = self.cluster.replication_factor(&claim.topic).unwrap_or(1);
        real.recorded = Some(RecordedCopy::new(claim.source_topic_id, replicas, stage.ends().is_some()));
        let configs = self.store.held_configs(claim)?;
        if stage.is_complete() {
            // Keep the configs of modules, which explain why records differ from the source.
            let properties = configs.properties();
            real.all.extend(
                properties.iter().map(|(name, value)| (name.clone(), Setting::new(Some(value), None))),
            );
            return Ok(());
        }
        let HeldConfigs { overrides, defaults } = &configs;
        for (name, setting) in real.all.iter_mut().filter(|(name, _)| configs.holds(name)) {
            // A default that the target hides may have changed. Without it, the copy gets the source's value as an override.
            // A tool that resets configs reveals it for a while, which must not remove that override again.
            let is_revealed = ["retention.ms", "segment.ms"].contains(&name.as_str())
                && !setting.is_override
                && overrides.get(name) == setting.default.as_ref();
            *setting = Setting::new(None, setting.default.as_deref().filter(|_| !is_revealed));
            setting.value = setting.default.clone().or(defaults.get(name).cloned());
        }
        real.all.insert(REPORT.to_owned(), Setting::new(None, Some("")));
        let id = id_text(claim.source_topic_id);
        let own = overrides.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        for (name, value) in own.chain([(EXACT, "true"), (SOURCE_TOPIC_ID, &id)]) {
            let setting = real.all.entry(name.to_owned()).or_default();
            *setting = Setting::new(Some(value), setting.default.as_deref());
        }
        Ok(())
    }

    /// Creates topics with one request, or only checks whether this is possible. Concurrent checks share requests.
    pub(crate) fn create(
        &self,
        topics: Vec<CreatableTopic>,
        only_check: bool,
    ) -> BoxFuture<'_, Vec<Created>> {
        if !only_check {
            return Box::pin(self.send_creation(topics, false));
        }
        Box::pin(async {
            self.shared.creations.check(topics, &|topics| Box::pin(self.send_creation(topics, true))).await
        })
    }

    async fn send_creation(&self, topics: Vec<CreatableTopic>, only_check: bool) -> Vec<Created> {
        let request = requests::create_topics(topics, only_check);
        match self.cluster.mutate(&request).await {
            Ok(response) => requests::created(&request, response),
            Err(error) => vec![Err(error.into()); request.topics.len()],
        }
    }

    /// Increases a topic's number of partitions to `count`.
    pub(crate) async fn create_partitions(&self, topic: &str, count: i32) -> Result<(), Denied> {
        let request = requests::create_partitions(topic, count);
        let response: CreatePartitionsResponse = self.cluster.mutate(&request).await?;
        let result = response.results.into_iter().next().ok_or_else(incomplete)?;
        judge((result.error_code, result.error_message))
    }
}
