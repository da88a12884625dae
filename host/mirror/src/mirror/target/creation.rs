//! Creates missing copies, many with each request.

use std::collections::BTreeSet;

use verbatim_client::cluster::{ClusterError, TopicSettings, Topics, id_text};
use verbatim_protocol::error::ErrorCode;

use super::admin::NewCopy;
use super::topic_sync::{TopicSync, refused};
use crate::mirror::config::TargetConfig;
use crate::mirror::partition_error::{FatalError, PartitionError};
use crate::mirror::topic::Topic;
use crate::requests::Denied;

/// The maximum numbers of topics and partitions in one request, except for a larger topic. The host must answer in time.
const TOPICS_MAX: usize = 100;
const PARTITIONS_MAX: i32 = 2_000;

/// A topic that needs a copy.
#[derive(Debug, Clone, Copy)]
pub(in crate::mirror) struct Missing<'a> {
    pub(in crate::mirror) topic: &'a Topic,
    pub(in crate::mirror) partitions: i32,
    /// The replication factor at the source.
    pub(in crate::mirror) replicas: Option<i16>,
    pub(in crate::mirror) source: Option<&'a TopicSettings>,
}

impl TopicSync<'_> {
    /// Returns those of these names that no topic of the target has.
    pub(in crate::mirror) async fn missing(
        &self,
        mut names: Vec<String>,
    ) -> Result<BTreeSet<String>, ClusterError> {
        if !names.is_empty() {
            let listed = self.target.topics(Topics::All).await?;
            let listed: BTreeSet<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
            names.retain(|name| !listed.contains(name.as_str()));
            let hidden = self.target.unreadable_topics(&names).await?;
            names.retain(|name| !hidden.contains_key(name));
        }
        Ok(names.into_iter().collect())
    }

    /// Returns true if the target lists a copy that its host does not know. Its creation was interrupted, and another one
    /// completes it.
    pub(in crate::mirror) async fn is_unfinished(&self, topic: &Topic) -> bool {
        matches!(self.find(topic).await, Ok(Some(_))) && matches!(self.find_configs(topic).await, Ok(None))
    }

    /// Creates copies with one request. Returns a result for each one, in order. A topic that exists by now is no error.
    pub(in crate::mirror) async fn create(&self, missing: &[Missing<'_>]) -> Vec<Result<(), PartitionError>> {
        for one in missing {
            self.note_other_copy(one.topic).await;
        }
        let new: Vec<_> = missing.iter().map(|one| self.new_copy(*one)).collect();
        let results =
            missing.iter().zip(self.admin.create_topics(&new, false).await).map(|(one, created)| {
                if created.map_err(|denied| not_created(&denied, self.wanted))?.is_some() {
                    self.note_creation(*one);
                }
                Ok(())
            });
        results.collect()
    }

    /// Checks whether a copy can be created. Returns its configs and its number of replicas, or `None` if it exists.
    pub(in crate::mirror) async fn try_creation(
        &self,
        missing: Missing<'_>,
    ) -> Result<Option<(TopicSettings, i16)>, PartitionError> {
        let checked = self.admin.create_topics(&[self.new_copy(missing)], true).await.pop();
        checked.unwrap_or(Ok(None)).map_err(|denied| not_created(&denied, self.wanted))
    }

    fn new_copy<'a>(&'a self, Missing { topic, partitions, replicas, source }: Missing<'a>) -> NewCopy<'a> {
        NewCopy {
            name: &topic.copy,
            partitions,
            source_id: topic.id,
            source_replicas: replicas,
            source,
            wanted: self.wanted,
            replicas: self.replicas,
        }
    }

    fn note_creation(&self, Missing { topic, partitions, .. }: Missing<'_>) {
        let id = id_text(topic.id);
        let own: String = self.wanted.iter().map(|(key, value)| format!(", {key}={value}")).collect();
        let noun = if partitions == 1 { "partition" } else { "partitions" };
        let name = topic.renamed().map_or_else(String::new, |copy| format!(" as {copy}"));
        self.registry.done(
            &topic.name,
            format!("created{name} with {partitions} {noun}, a copy of topic id {id}{own}"),
        );
    }
}

/// Returns how many of the topics with these numbers of partitions fit into the next request.
pub(in crate::mirror) fn fitting(partitions: impl Iterator<Item = i32>) -> usize {
    let totals = partitions.take(TOPICS_MAX).scan(0_i32, |total, count| {
        *total = total.saturating_add(count);
        Some(*total)
    });
    totals.enumerate().take_while(|(number, total)| *number == 0 || *total <= PARTITIONS_MAX).count()
}

/// Evaluates a failed creation. Both unknown configs, on brokers without exact topics, and invalid values
/// cause the same error code.
fn not_created(denied: &Denied, wanted: &TargetConfig) -> PartitionError {
    match (refused("topic was not created", denied), denied) {
        (PartitionError::Fatal(fatal), _) if wanted.direct().is_some() => {
            let remedy = "Correct the option or grant the permission that the reason names, then start the mirror again.";
            PartitionError::Fatal(FatalError {
                remedy,
                is_denied: denied.is_unauthorized(),
                ..FatalError::failed(fatal.reason)
            })
        }
        (PartitionError::Fatal(fatal), Denied::Refused { code, .. })
            if *code == ErrorCode::InvalidConfig.number() =>
        {
            let is_plain = wanted.iter().next().is_none();
            PartitionError::Fatal(if is_plain {
                FatalError::not_a_host(&denied.to_string())
            } else {
                FatalError::not_taken(fatal.reason)
            })
        }
        (partition_error, _) => partition_error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_has_at_least_one_topic_and_a_limited_size() {
        let cases: [(&[i32], usize); 5] =
            [(&[], 0), (&[20; 100], 100), (&[1; 101], 100), (&[i32::MAX, 1], 1), (&[1_000, 1_000, 1], 2)];
        for (partitions, expected) in cases {
            assert_eq!(fitting(partitions.iter().copied()), expected, "{partitions:?}");
        }
    }
}
