//! The state of brokers, topics and leaders, combined from the last Metadata responses.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use verbatim_protocol::error::describe;
use verbatim_protocol::messages::MetadataResponse;
use verbatim_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use verbatim_protocol::names::is_topic_name;

use super::link::Link;
use super::tries::Fault;
use super::types::{Partition, PartitionInfo, TopicInfo};

/// A leader epoch below the known one is accepted once this number of responses have reported it over this
/// time. A broker with outdated metadata reports one only briefly; a cluster that was restored from a backup
/// reports it permanently. In any case, leaders refuse requests with an incorrect epoch.
const LOWER_RESPONSES: u32 = 5;
const LOWER_AFTER: Duration = Duration::from_secs(4);

/// The maximum length of a host name in DNS. Brokers with longer ones are unreachable, and are treated as not listed. Otherwise
/// the state of each of their partitions would repeat the name.
const HOST_LEN_MAX: usize = 255;

/// The number of requests for which a topic is remembered that has never existed. The clients of a gateway choose such names.
const MISSING_QUESTIONS: u64 = 4_096;

/// The known metadata. Requests are numbered, so that a caller can see whether a response is newer than its
/// own call.
#[derive(Debug, Default)]
pub(super) struct MetadataCache {
    topics: HashMap<String, Topic>,
    nodes: BTreeMap<i32, Arc<Link>>,
    controller: i32,
    /// The reason why topics were omitted from the last response about all topics.
    left_out: Option<String>,
    /// The request at which missing topics were last forgotten.
    swept: u64,
    /// The last request that was answered, and the last one about all topics.
    answered: u64,
    listed: u64,
}

/// The beginning of every text that [`Cluster::topics_left_out`](super::Cluster::topics_left_out) returns.
pub const LEFT_OUT: &str = "topics are skipped";
/// Maximum number of characters of an invalid name in messages.
const NAME_CHARS_MAX: usize = 100;

#[derive(Debug)]
struct Topic {
    /// The last known information. It is kept while the topic is reported as missing, so that its leader
    /// epochs cannot decrease.
    info: TopicInfo,
    /// The lowest number of replicas of its partitions.
    replicas: usize,
    /// The error code of the last response.
    code: i16,
    /// The number of the request that returned it.
    question: u64,
    /// Partitions for which a leader epoch below the known one is reported: the time of the first such
    /// response, and the number of responses.
    lower: BTreeMap<i32, (Instant, u32)>,
}

impl MetadataCache {
    /// Updates the metadata with the response to request number `question`.
    pub(super) fn absorb(&mut self, response: &MetadataResponse, question: u64, all: bool) {
        let addresses =
            response.brokers.iter().filter(|broker| broker.host.len() <= HOST_LEN_MAX).map(|broker| {
                let host = broker.host.as_str();
                let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
                (broker.node_id.0, format!("{host}:{}", broker.port))
            });
        let mut nodes: BTreeMap<i32, Arc<Link>> = BTreeMap::new();
        for (id, address) in addresses {
            let known = self.nodes.get(&id).filter(|link| link.address() == address);
            nodes.insert(id, known.map_or_else(|| Arc::new(Link::new(address)), Arc::clone));
        }
        if !nodes.is_empty() {
            self.nodes = nodes;
        }
        self.controller = response.controller_id.0;
        // Kafka does not allow such topic names. They could harm callers that use names in files or output.
        let is_allowed = |topic: &&MetadataResponseTopic| {
            topic.error_code != 0 || topic.name.as_ref().is_none_or(|name| is_topic_name(name))
        };
        let (topics, left_out): (Vec<_>, Vec<_>) = response.topics.iter().partition(is_allowed);
        for topic in topics {
            self.absorb_topic(topic, question);
        }
        self.answered = question;
        if all {
            self.listed = question;
            self.left_out = left_out_text(&left_out);
            self.topics.retain(|_, topic| topic.question == question);
        } else if question.saturating_sub(self.swept) >= MISSING_QUESTIONS {
            let earlier = std::mem::replace(&mut self.swept, question);
            self.topics.retain(|_, topic| topic.question >= earlier || !topic.info.partitions.is_empty());
        }
    }

    fn absorb_topic(&mut self, response: &MetadataResponseTopic, question: u64) {
        let Some(name) = response.name.as_ref().map(|name| name.to_string()) else { return };
        let mut before = self.topics.remove(&name);
        let mut lower = before.as_mut().map(|topic| std::mem::take(&mut topic.lower)).unwrap_or_default();
        let info = if response.error_code == 0 {
            topic_info(response, &name, before.as_ref().map(|topic| &topic.info), &mut lower)
        } else {
            let nothing = || TopicInfo {
                name: name.clone(),
                id: response.topic_id,
                internal: response.is_internal,
                partitions: Vec::new(),
            };
            before.map_or_else(nothing, |topic| topic.info)
        };
        let replicas = response.partitions.iter().map(|one| one.replica_nodes.len()).min().unwrap_or(0);
        self.topics.insert(name, Topic { info, replicas, code: response.error_code, question, lower });
    }

    /// Updates the epoch of a partition's leader, unless a later one is known.
    pub(super) fn raise(&mut self, topic: &str, info: PartitionInfo) {
        let Some(topic) = self.topics.get_mut(topic).filter(|topic| topic.info.id == info.topic_id) else {
            return;
        };
        let known = topic.info.partitions.iter_mut().find(|known| known.index == info.index);
        if let Some(known) = known.filter(|known| known.leader_epoch < info.leader_epoch) {
            *known = info;
        }
        topic.lower.remove(&info.index);
    }

    /// Returns true if a request later than `question` has returned this topic.
    pub(super) fn reported_after(&self, topic: &str, question: u64) -> bool {
        self.topics.get(topic).is_some_and(|topic| topic.question > question)
    }

    /// Returns true if later requests than `question` have returned the brokers and these topics, or else all topics.
    pub(super) fn has_after(&self, names: Option<&[String]>, question: u64) -> bool {
        let has_all = |names: &[String]| {
            self.answered > question && names.iter().all(|name| self.reported_after(name, question))
        };
        names.map_or(self.listed > question, has_all)
    }

    /// Returns an existing topic, an error if the cluster reported it as missing, or `None` if it was not
    /// requested yet.
    pub(super) fn topic(&self, name: &str) -> Option<Result<&TopicInfo, Fault>> {
        let topic = self.topics.get(name)?;
        let what = || format!("topic {name}");
        Some(if topic.code == 0 { Ok(&topic.info) } else { Err(Fault::of_code(&what(), topic.code)) })
    }

    /// Returns the reason why topics were omitted from the last response about all topics, or `None` if it is
    /// complete.
    pub(super) fn left_out(&self) -> Option<String> {
        self.left_out.clone()
    }

    /// Returns all existing topics in the order of their names.
    pub(super) fn all(&self) -> Vec<TopicInfo> {
        let there = self.topics.values().filter(|topic| topic.code == 0);
        let mut topics: Vec<_> = there.map(|topic| topic.info.clone()).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// Returns the replication factor of a topic.
    pub(super) fn replicas(&self, topic: &str) -> Option<usize> {
        self.topics.get(topic).map(|topic| topic.replicas).filter(|replicas| *replicas > 0)
    }

    /// Returns the topics for which the last response had an error, with its code.
    pub(super) fn errors(&self) -> impl Iterator<Item = (&String, i16)> {
        self.topics.iter().filter(|(_, topic)| topic.code != 0).map(|(name, topic)| (name, topic.code))
    }

    /// Returns a partition if its topic is known.
    pub(super) fn partition(&self, partition: &Partition) -> Option<Result<PartitionInfo, Fault>> {
        Some(self.topic(&partition.topic)?.and_then(|topic| {
            find(&topic.partitions, partition.index).copied().ok_or_else(|| {
                let count = topic.partitions.len();
                Fault::Unknown(format!("{partition}: the topic has {count} partitions"))
            })
        }))
    }

    /// Returns a broker's link.
    pub(super) fn node(&self, id: i32) -> Result<Arc<Link>, Fault> {
        let missing = || Fault::Passing(format!("the cluster does not list broker {id}"));
        self.nodes.get(&id).map(Arc::clone).ok_or_else(missing)
    }

    /// Returns all brokers in the order of their ids.
    pub(super) fn nodes(&self) -> impl Iterator<Item = (i32, &Arc<Link>)> {
        self.nodes.iter().map(|(id, link)| (*id, link))
    }

    /// Returns the controller's id.
    pub(super) fn controller(&self) -> i32 {
        self.controller
    }
}

fn left_out_text(topics: &[&MetadataResponseTopic]) -> Option<String> {
    let name = topics.iter().filter_map(|topic| topic.name.as_ref()).min()?;
    let name: String = name.chars().take(NAME_CHARS_MAX).flat_map(char::escape_debug).collect();
    let count = topics.len();
    Some(format!("{LEFT_OUT}, because Kafka does not allow their names: {count} in total, topic=`{name}`"))
}

/// Finds the partition with this index in the ordered partitions of a topic.
fn find(partitions: &[PartitionInfo], index: i32) -> Option<&PartitionInfo> {
    let at = partitions.binary_search_by_key(&index, |partition| partition.index).ok()?;
    partitions.get(at)
}

/// Creates a topic's information from a response, but keeps leaders with newer epochs from earlier responses:
/// under the same topic id, a leader epoch does not decrease by itself.
fn topic_info(
    response: &MetadataResponseTopic,
    name: &str,
    before: Option<&TopicInfo>,
    lower: &mut BTreeMap<i32, (Instant, u32)>,
) -> TopicInfo {
    let before = before.filter(|before| before.id == response.topic_id);
    let partitions =
        response.partitions.iter().map(|partition| partition_info(response, partition, before, lower));
    let mut partitions: Vec<PartitionInfo> = partitions.collect();
    partitions.sort_by_key(|partition| partition.index);
    partitions.dedup_by_key(|partition| partition.index);
    TopicInfo { name: name.to_owned(), id: response.topic_id, internal: response.is_internal, partitions }
}

fn partition_info(
    topic: &MetadataResponseTopic,
    response: &MetadataResponsePartition,
    before: Option<&TopicInfo>,
    lower: &mut BTreeMap<i32, (Instant, u32)>,
) -> PartitionInfo {
    let leader = if response.error_code == 0 || response.error_code == 9 { response.leader_id.0 } else { -1 };
    if leader < 0 && response.error_code != 0 {
        tracing::debug!(
            partition = response.partition_index,
            error = describe(response.error_code),
            "no leader"
        );
    }
    let info = PartitionInfo {
        index: response.partition_index,
        topic_id: topic.topic_id,
        leader,
        leader_epoch: response.leader_epoch,
    };
    let known = before.and_then(|topic| find(&topic.partitions, info.index));
    let Some(known) = known.filter(|known| known.leader_epoch > info.leader_epoch) else {
        lower.remove(&info.index);
        return info;
    };
    let (since, responses) = lower.entry(info.index).or_insert_with(|| (Instant::now(), 0));
    *responses = responses.saturating_add(1);
    if *responses < LOWER_RESPONSES || since.elapsed() < LOWER_AFTER {
        return *known;
    }
    lower.remove(&info.index);
    info
}

#[cfg(test)]
mod tests {
    use verbatim_protocol::messages::TopicName;
    use verbatim_protocol::messages::metadata_response::MetadataResponseBroker;
    use verbatim_protocol::protocol::StrBytes;

    use super::*;

    #[test]
    fn topics_that_have_never_existed_are_forgotten() {
        let mut cache = MetadataCache::default();
        for question in 0..5 * MISSING_QUESTIONS {
            let name = TopicName(StrBytes::from_string(question.to_string()));
            let topic = MetadataResponseTopic::default().with_name(Some(name)).with_error_code(3);
            cache.absorb(&MetadataResponse::default().with_topics(vec![topic]), question, false);
            assert!(cache.topic(&question.saturating_sub(100).to_string()).is_some());
        }
        assert!(cache.topics.len() as u64 <= 2 * MISSING_QUESTIONS);
    }

    #[test]
    fn a_broker_with_an_impossible_host_name_is_not_listed() {
        let broker = |(id, len): (i32, usize)| {
            MetadataResponseBroker::default().with_node_id(id.into()).with_host("x".repeat(len).into())
        };
        let brokers = [(1, HOST_LEN_MAX), (2, HOST_LEN_MAX + 1)].map(broker);
        let mut known = MetadataCache::default();
        known.absorb(&MetadataResponse::default().with_brokers(brokers.into()), 1, false);
        assert_eq!(known.nodes().map(|(id, _)| id).collect::<Vec<_>>(), [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_lower_leader_epoch_is_believed_once_it_stays() {
        let mut known = MetadataCache::default();
        let mut question = 0;
        let of = Partition { topic: "t".to_owned(), index: 0 };
        let mut reported = |epoch| {
            let partition =
                MetadataResponsePartition::default().with_leader_id(1.into()).with_leader_epoch(epoch);
            let topic = MetadataResponseTopic::default()
                .with_name(Some(TopicName(StrBytes::from_static_str("t"))))
                .with_partitions(vec![partition]);
            question += 1;
            known.absorb(&MetadataResponse::default().with_topics(vec![topic]), question, false);
            known.partition(&of).and_then(Result::ok).map(|info| info.leader_epoch)
        };
        assert_eq!(reported(7), Some(7));
        for _ in 0..20 {
            assert_eq!(reported(3), Some(7), "however many responses there are at once");
        }
        tokio::time::advance(LOWER_AFTER).await;
        assert_eq!(reported(7), Some(7), "it was one that lags behind");
        assert_eq!(reported(3), Some(7));
        tokio::time::advance(LOWER_AFTER).await;
        assert_eq!((0..4).map(|_| reported(3)).collect::<Vec<_>>(), [Some(7), Some(7), Some(7), Some(3)]);
        assert_eq!(reported(4), Some(4));
    }
}
