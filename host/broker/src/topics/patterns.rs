//! Applies the patterns of deployments to new topics, and stores their changes.

use verbatim_protocol::error::ErrorCode;

use super::Topics;
use crate::catalogue::Topic;
use crate::catalogue::patterns::{Entry, Patterns};
use crate::catalogue::topic_config::TopicConfig;
use crate::catalogue::values::Values;
use crate::cluster::Cluster;
use crate::errors::ApiError;

impl Topics {
    pub(crate) fn patterns(&self) -> Patterns {
        match &self.cluster {
            Some(cluster) => cluster.deployed().patterns(),
            None => self.catalogue.snapshot().patterns.clone(),
        }
    }

    /// Changes patterns. Each topic that this host does not know afterwards gets them.
    pub(super) async fn keep_patterns(&self, entries: &[Entry]) -> Result<(), ApiError> {
        if let Some(cluster) = &self.cluster {
            return cluster.keep_patterns(entries).await;
        }
        let _creations = self.lock("").await;
        self.catalogue.update(|draft| {
            draft.patterns = draft.patterns.with(entries);
            Ok(())
        })
    }

    /// Names the patterns in the error about a new topic's configs, because its client has not sent theirs.
    pub(super) fn with_patterns(&self, topic: &str, mut error: ApiError) -> ApiError {
        let patterns = self.patterns();
        for pattern in
            patterns.iter().filter(|one| error.code == ErrorCode::InvalidConfig && one.covers(topic))
        {
            error.text += &format!("; {} is deployed for `{}`", pattern.module, pattern.topics);
        }
        error
    }

    /// Gives a copy that was just recorded the patterns that were recorded before it. The command that writes a later one finds the
    /// copy, so that none is missed even if this host lags.
    pub(super) async fn cover_recorded(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        asked: Values,
    ) -> Result<Topic, ApiError> {
        let values = self.patterns().of_new(&topic.name, asked).map_err(ApiError::config)?;
        let covered = Topic { config: TopicConfig::read(&values)?, values, ..topic.clone() };
        if covered != *topic {
            cluster.alter(&covered).await?;
        }
        Ok(covered)
    }
}
