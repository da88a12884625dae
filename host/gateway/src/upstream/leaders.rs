//! The leaders that a connection has looked up for its writes. Makes no request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_protocol::messages::MetadataResponse;

/// The time for which a known leader needs no new lookup.
pub(crate) const TRUSTED: Duration = Duration::from_secs(1);

/// All topics expire together, so that their number does not multiply the round trips.
#[derive(Clone, Default)]
pub(crate) struct Leaders(Option<(Instant, Arc<Topics>)>);

type Topics = BTreeMap<String, BTreeMap<i32, i32>>;

impl Leaders {
    pub(crate) fn of(&self, topic: &str, index: i32) -> Option<i32> {
        self.0.as_ref()?.1.get(topic)?.get(&index).copied()
    }

    /// Forgets what has expired, and returns the topics to look up before a write to these.
    pub(crate) fn take_due<'t>(&mut self, written: impl Iterator<Item = &'t str>) -> BTreeSet<String> {
        let expired = self.0.take_if(|(learned, _)| learned.elapsed() >= TRUSTED);
        let is_known = |topic: &str| self.0.as_ref().is_some_and(|(_, topics)| topics.contains_key(topic));
        let unknown = written.filter(|topic| !is_known(topic)).map(str::to_owned);
        unknown.chain(expired.iter().flat_map(|(_, topics)| topics.keys().cloned())).collect()
    }

    pub(crate) fn learn(&mut self, response: MetadataResponse) {
        let (_, topics) = self.0.get_or_insert_with(|| (Instant::now(), Arc::default()));
        for topic in response.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
            let leaders = topic.partitions.iter().map(|one| (one.partition_index, one.leader_id.0));
            Arc::make_mut(topics).insert(topic.name.unwrap_or_default().to_string(), leaders.collect());
        }
    }
}

#[cfg(test)]
mod tests {
    use verbatim_protocol::messages::TopicName;
    use verbatim_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};

    use super::*;

    /// Returns the topics that were looked up for a write.
    fn write(leaders: &mut Leaders, topic: &str, leader: i32) -> Vec<String> {
        let due = Vec::from_iter(leaders.take_due([topic].into_iter()));
        let described = due.iter().map(|name| {
            MetadataResponseTopic::default()
                .with_name(Some(TopicName(name.clone().into())))
                .with_partitions(vec![MetadataResponsePartition::default().with_leader_id(leader.into())])
        });
        leaders.learn(MetadataResponse::default().with_topics(described.collect()));
        due
    }

    #[tokio::test(start_paused = true)]
    async fn one_request_renews_all_topics() {
        let leaders = &mut Leaders::default();
        assert_eq!(write(leaders, "orders", 1), ["orders"]);
        tokio::time::sleep(TRUSTED / 2).await;
        assert_eq!(write(leaders, "bills", 1), ["bills"]);
        assert!(write(leaders, "orders", 2).is_empty());
        tokio::time::sleep(TRUSTED / 2).await;
        assert_eq!(write(leaders, "orders", 2), ["bills", "orders"]);
        assert_eq!([leaders.of("bills", 0), leaders.of("bills", 1)], [Some(2), None]);
    }
}
