//! Determines whether a response belongs to the topic that was read so far, if Fetch names topics instead of their ids.
//!
//! A topic that is deleted and created again between two fetches has the same name and often the same leader epoch. A
//! deleted topic never returns, so a response belongs to the earlier topic if the broker still has this topic *afterwards*.
//! From Kafka 2.8 on, the topic id in the broker's Metadata shows this. Otherwise, the last batch that was read is the
//! witness, and is fetched again.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use uuid::Uuid;
use verbatim_batch::{Header, crc_matches, frames};
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::ErrorCode;
use verbatim_protocol::messages::metadata_request::MetadataRequestTopic;
use verbatim_protocol::messages::{MetadataRequest, TopicName};
use verbatim_protocol::protocol::StrBytes;

use super::FetchPosition;
use super::exchange::{FetchParams, PartitionFetch, PartitionResult, Response, exchange};
use super::witness::{Examined, Origin, Witness};
use crate::cluster::FetchSizeLimit;

/// The minimum time that a leader gets to read a witness, which may be in remote storage.
pub(super) const WAIT_MIN: Duration = Duration::from_secs(2);

/// Examines all partitions of a response over its connection, and adds the results to it. If a leader returns an error
/// meanwhile, this error replaces the partition's data. `terms` limit the requests.
pub(super) async fn examine(
    connection: &Connection,
    asks: &[PartitionFetch],
    response: &mut Response,
    terms: FetchParams,
) -> Result<(), ClientError> {
    let all = asks.iter().zip(&response.found).enumerate();
    let news: Vec<(usize, &PartitionFetch, Witness)> = all
        .filter(|(_, (ask, _))| !response.is_by_id || ask.witness.batch.is_some())
        .filter_map(|(index, (ask, found))| Some((index, ask, ask.witness.after(found)?)))
        .collect();
    let with_id = news.iter().filter(|(_, ask, _)| !response.is_by_id && !ask.topic_id.is_nil());
    let ids =
        topic_ids(connection, with_id.map(|(_, ask, _)| ask.partition.topic.as_str()).collect()).await?;
    let mut pending = Vec::new();
    for (index, ask, mut next) in news {
        let has_id = match ids.get(&ask.partition.topic) {
            _ if response.is_by_id || ask.topic_id.is_nil() => response.is_by_id,
            Some(id) if id.is_nil() || *id == ask.topic_id => !id.is_nil(),
            _ => {
                response.replace(index, PartitionResult::Moved(ErrorCode::UnknownTopicId.number()));
                continue;
            }
        };
        next.batch = next.batch.filter(|_| !has_id);
        // After a comparison, the reader fetches its witness anyway.
        let is_included =
            |batch: &Header| response.found.get(index).is_some_and(|found| contains(found, batch));
        let missing = ask.witness.batch.filter(|batch| !is_included(batch));
        let is_same = has_id || (ask.witness.batch.is_some() && missing.is_none());
        response
            .examined
            .insert(index, Examined { origin: if is_same { Origin::Same } else { Origin::Unsure }, next });
        pending.extend(
            missing.filter(|_| !ask.witness.is_damaged).map(|batch| (index, batch, again(ask, &batch))),
        );
    }
    fetch_witnesses(connection, pending, response, terms).await
}

fn contains(found: &PartitionResult, batch: &Header) -> bool {
    let PartitionResult::Data { whole, .. } = found else { return false };
    frames(&whole.batches).any(|frame| frame.header().as_ref() == Some(batch))
}

/// Returns the ids of those of these topics that the broker knows.
async fn topic_ids(
    connection: &Connection,
    names: BTreeSet<&str>,
) -> Result<HashMap<String, Uuid>, ClientError> {
    if names.is_empty() {
        return Ok(HashMap::new());
    }
    let topic = |name: &str| {
        MetadataRequestTopic::default().with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))))
    };
    let request = MetadataRequest::default()
        .with_topics(Some(names.into_iter().map(topic).collect()))
        .with_allow_auto_topic_creation(false);
    let topics = connection.call(&request).await?.topics.into_iter().filter(|topic| topic.error_code == 0);
    Ok(topics.filter_map(|topic| Some((topic.name?.to_string(), topic.topic_id))).collect())
}

/// Returns the request for a witness. The log start offset may be within the batch.
fn again(ask: &PartitionFetch, batch: &Header) -> PartitionFetch {
    let place = FetchPosition { offset: batch.last_offset().unwrap_or(batch.base_offset), last_epoch: -1 };
    PartitionFetch { place, bytes_max: batch.total_len().unwrap_or(1), ..ask.clone() }
}

/// Fetches the witnesses of the partitions with these indexes in the response, and compares them.
async fn fetch_witnesses(
    connection: &Connection,
    mut pending: Vec<(usize, Header, PartitionFetch)>,
    response: &mut Response,
    mut terms: FetchParams,
) -> Result<(), ClientError> {
    let begun = Instant::now();
    let mut throttle = response.throttle;
    while !pending.is_empty() {
        if !throttle.is_zero() {
            sleep(throttle).await;
        }
        let asks: Vec<PartitionFetch> = pending.iter().map(|(.., ask)| ask.clone()).collect();
        let again = exchange(connection, &asks, terms).await?;
        response.other_bytes = response.other_bytes.saturating_add(again.bytes);
        throttle = again.throttle;
        if again.is_withheld() && begun.elapsed() < FetchSizeLimit::STARVED_AFTER {
            terms.bytes_max = (terms.bytes_max / 2).max(1);
            continue;
        }
        for (position, (one, found)) in std::mem::take(&mut pending).into_iter().zip(again.found).enumerate()
        {
            let (index, batch, _) = one;
            let origin = match found {
                PartitionResult::Data { whole, .. } => {
                    let first = frames(&whole.batches).next().filter(|frame| crc_matches(frame.bytes()));
                    first
                        .and_then(|frame| frame.header())
                        .map_or(Origin::Unsure, |first| origin(&batch, &first))
                }
                // Only the first partition gets a batch that exceeds the limits.
                PartitionResult::Nothing { .. } | PartitionResult::Unusable(_) if position > 0 => {
                    pending.push(one);
                    continue;
                }
                PartitionResult::Nothing { .. }
                | PartitionResult::Unusable(_)
                | PartitionResult::OutOfRange => Origin::Unsure,
                error => {
                    response.replace(index, error);
                    continue;
                }
            };
            response.examined.entry(index).and_modify(|examined| examined.origin = origin);
        }
    }
    Ok(())
}

/// Compares a witness with the batch that the leader now returns for its last offset.
fn origin(witness: &Header, found: &Header) -> Origin {
    // Compaction keeps these fields, and changes a batch only to remove records or to set an attribute.
    let kept =
        |batch: &Header| (batch.base_offset, batch.last_offset_delta, batch.producer_id, batch.base_sequence);
    let may_be_compacted = kept(witness) == kept(found)
        && (witness.record_count, witness.attributes) != (found.record_count, found.attributes);
    // A converted message ends with its last record, and begins with the first one that compaction has left.
    let may_be_compacted = may_be_compacted
        || (witness.leader_epoch < 0
            && witness.last_offset() == found.last_offset()
            && found.record_count < witness.record_count);
    let is_later = witness.last_offset().is_none_or(|last| found.base_offset > last);
    match witness == found {
        true => Origin::Same,
        false if may_be_compacted || is_later || witness.leader_epoch != found.leader_epoch => Origin::Unsure,
        false => Origin::Other(witness.base_offset),
    }
}

impl Witness {
    /// Lets the next response be examined even if it has no data.
    pub(super) fn doubt(&mut self) {
        self.state = None;
    }

    /// Returns the witness after a response, or `None` if the response contains nothing new.
    fn after(self, found: &PartitionResult) -> Option<Self> {
        let (last, leader) = match found {
            PartitionResult::Data { whole, leader, .. } => (frames(&whole.batches).last(), leader),
            PartitionResult::Nothing { leader, .. } => (None, leader),
            _ => return None,
        };
        let state = Some((leader.epoch, leader.log_start));
        match last {
            Some(last) => Some(Self { batch: last.header(), is_damaged: !crc_matches(last.bytes()), state }),
            None => (state != self.state).then_some(Self { state, ..self }),
        }
    }
}
