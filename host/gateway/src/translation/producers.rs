//! Translates the batches of idempotent and transactional producers.
//!
//! A leader accepts any first sequence number of a producer. So the gateway does what the former leader would have done: it recognizes the
//! retry of a stored batch, refuses other earlier sequences, and lets no batch overtake the next one.

mod checksum;
mod earlier;
mod place;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;
use verbatim_batch::Header;
use verbatim_client::cluster::{Cluster, ClusterError, Partition, Producer};
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::produce_request::PartitionProduceData;
use verbatim_protocol::messages::{MetadataRequest, MetadataResponse, ProduceRequest, TopicName};
use verbatim_protocol::shape::fields::Fields;
use verbatim_protocol::{ApiKey, ErrorCode};
use verbatim_switch::mutant::Mutant;
use verbatim_switch::{Era, Eras, Participant};

use self::place::{Batch, Place};
use crate::messages::{by_partition, field};
use crate::produce::continued::{Continued, Key, Progress, replicated};
use crate::produce::retries::{LOOK_MAX, distance};
use crate::produce::{Answer, RefusedBatches};
use crate::upstream::pool::Pool;

/// The minimum time for which later batches are refused until a producer repeats its first one. If that never comes,
/// the leader has forgotten the producer.
const REPEATED_WITHIN: Duration = Duration::from_secs(10);
/// The number of a request's batches that are looked up at a time. Each can hold a fetch response.
const CONCURRENT_MAX: usize = 16;

/// Returns the producer id of a request.
pub(crate) fn id(request: &ProduceRequest) -> Option<i64> {
    Some(header(request.topic_data.first()?.partition_data.first()?)?.producer_id)
}

/// Gives the batches of an era their headers for the cluster, and takes out those that the gateway answers. Returns the keys of the
/// batches that are their producers' first after the switch.
pub(crate) async fn translate(
    switch: &Participant,
    continued: &Continued,
    (eras, era): (&Eras, &Era),
    request: &mut ProduceRequest,
    pool: &mut Pool<'_>,
    refused: &mut RefusedBatches,
) -> Vec<Key> {
    let name = request.transactional_id.as_ref().map_or("", |id| id.as_str());
    let mut batches = Vec::new();
    for topic in request
        .topic_data
        .iter_mut()
        .filter(|topic| !name.is_empty() || eras.of_topic(&topic.name).number == era.number)
    {
        for data in &mut topic.partition_data {
            let partition = Partition { topic: topic.name.to_string(), index: data.index };
            batches.extend(
                header(data).map(|header| (Batch::new(era, name, partition, header), &topic.name, data)),
            );
        }
    }
    let has_doubts = batches.iter().any(|(batch, ..)| is_doubtful(continued, era, batch));
    if has_doubts {
        pool.catch_up().await;
        Box::pin(look_up_unseen(continued, era, name, batches.iter().map(|(batch, ..)| batch).collect()))
            .await;
    }
    let first = batches.iter().filter(|(batch, ..)| batch.place == Place::First);
    let first = first.map(|(batch, ..)| batch.key(era)).collect();
    let mut answers = Vec::new().into_iter();
    // Skip this in the usual case, in which the leaders can judge all batches themselves.
    if has_doubts || batches.iter().any(|(batch, ..)| matches!(batch.place, Place::First | Place::Fenced)) {
        let each = Vec::from_iter(batches.iter().map(|(batch, ..)| answer(switch, continued, era, batch)));
        answers = stream::iter(each).buffered(CONCURRENT_MAX).collect::<Vec<_>>().await.into_iter();
    }
    for (batch, topic, data) in batches {
        let records = data.records.take().unwrap_or_default();
        match answers.next().flatten() {
            Some(answer) => refused.take(topic, data, answer),
            None => data.records = Some(batch.rewrite(&records).unwrap_or(records)),
        }
    }
    first
}

/// Notes which of these first batches the leader has acknowledged, so that the next ones need no lookup.
///
/// The response must still be the broker's own, without the gateway's answers.
pub(crate) fn note_stored(continued: &Continued, first: &[Key], response: &Fields) {
    if first.is_empty() {
        return;
    }
    let codes = BTreeMap::from_iter(by_partition(response, field::ERROR_CODE));
    for key in first.iter().filter(|key| codes.get(&key.partition) == Some(&0)) {
        continued.advance(key.clone(), Progress::Begun);
    }
}

/// Looks up the later batches whose first batch this process has not seen.
async fn look_up_unseen(continued: &Continued, era: &Era, transactional_id: &str, mut batches: Vec<&Batch>) {
    let is_unseen = |key: &Key| continued.get(key).is_none();
    batches.retain(|batch| batch.place == Place::Later && is_unseen(&batch.key(era)));
    let needed = batches.iter().map(|batch| batch.key(era)).collect();
    // Also look up the topic's other partitions: librdkafka sends a request for each, and each would wait for its own
    // lookup.
    let mut topics = BTreeSet::new();
    batches.retain(|batch| topics.insert(&batch.partition.topic));
    let likely = batches.iter().flat_map(|batch| batch.keys_of_topic(era, transactional_id));
    let likely = likely.filter(is_unseen).collect();
    continued.look_up(era, needed, likely).await;
}

/// Returns true if the leader may judge a batch differently than the former one.
fn is_doubtful(continued: &Continued, era: &Era, batch: &Batch) -> bool {
    let progress = || continued.get(&batch.key(era));
    match batch.place {
        Place::Fenced | Place::New | Place::First => false,
        Place::Before(_) => progress() < Some(Progress::Free) && !Mutant::IgnoredSequences.is_active(),
        Place::Outdated => progress() < Some(Progress::Begun),
        Place::Later => progress() < Some(Progress::Begun) && !Mutant::OvertakingBatch.is_active(),
    }
}

/// Returns `None` if the batch is left to the leader.
async fn answer(switch: &Participant, continued: &Continued, era: &Era, batch: &Batch) -> Option<Answer> {
    let fenced = ErrorCode::InvalidProducerEpoch;
    let again = ErrorCode::NotLeaderOrFollower;
    if batch.place == Place::First {
        continued.advance(batch.key(era), Progress::Awaited(Instant::now()));
    }
    if !is_doubtful(continued, era, batch) {
        return (batch.place == Place::Fenced).then(|| Answer::error(fenced));
    }
    let known = match Box::pin(ask_leader(continued, era, batch)).await {
        Ok(known) => known,
        Err(error) if matches!(error.downcast_ref(), Some(ClusterError::Unknown(_))) => {
            return Some(Answer::error(ErrorCode::UnknownTopicOrPartition));
        }
        Err(_) => return Some(Answer::error(again)),
    };
    match (batch.place, known) {
        _ if !is_doubtful(continued, era, batch) => None,
        (Place::Before(_), Some(known)) if known.epoch > i32::from(batch.header.producer_epoch) => None,
        (Place::Before(next), known) => {
            let last_sequence = known.map(|known| known.last_sequence).filter(|last| *last >= 0);
            Some(Box::pin(earlier::answer(switch, era, batch, next, last_sequence)).await)
        }
        (Place::Later, _) => {
            let awaited = continued.awaited_for(batch.key(era));
            (era.is_recent() || awaited < REPEATED_WITHIN).then(|| Answer::error(again))
        }
        _ => Some(Answer::error(fenced)),
    }
}

/// Returns the producer of a batch as its leader knows it, and notes its progress.
async fn ask_leader(continued: &Continued, era: &Era, batch: &Batch) -> anyhow::Result<Option<Producer>> {
    let cluster = &era.link.cluster;
    let key = batch.key(era);
    let leader = cluster.partition(&batch.partition, true).await?.leader;
    let mut found = replicated::producers(era, leader, [key.clone()].into(), LOOK_MAX).await?;
    let known = found.remove(&key).context("the leader has not confirmed its producers")?;
    let has_wrapped = known.as_ref().is_some_and(|known| {
        known.epoch == i32::from(batch.header.producer_epoch)
            && known.last_sequence >= 0
            && distance(batch.first, known.last_sequence) > i32::MAX / 2
    });
    if known.is_some() {
        continued.advance(key.clone(), if has_wrapped { Progress::Free } else { Progress::Begun });
    }
    if is_doubtful(continued, era, batch)
        && era.handover.is_new_topic(topic_id(cluster, &batch.partition).await?)
    {
        continued.advance(key, Progress::Free);
    }
    Ok(known)
}

/// Returns the topic's id at the partition's leader. Another broker may still know a deleted topic with the same name.
async fn topic_id(cluster: &Cluster, partition: &Partition) -> Result<u128, ClusterError> {
    let topic = MetadataRequestTopic::default().with_name(Some(TopicName(partition.topic.clone().into())));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    let read = |mut response: MetadataResponse| {
        let found = response.topics.pop().ok_or(ErrorCode::RequestTimedOut.number())?;
        if found.error_code == 0 { Ok(found.topic_id.as_u128()) } else { Err(found.error_code) }
    };
    cluster.call_leader(ApiKey::Metadata.name(), partition, 4, |_, _| request.clone(), read).await
}

fn header(data: &PartitionProduceData) -> Option<Header> {
    Header::read(data.records.as_ref()?).filter(|header| header.magic == 2 && header.has_producer())
}
