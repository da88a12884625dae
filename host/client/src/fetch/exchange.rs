//! Sends Fetch requests and evaluates their responses per partition.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;
use verbatim_net::client::{ClientError, Connection};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::fetch_response::PartitionData;
use verbatim_protocol::messages::{FetchRequest, FetchResponse, TopicName};
use verbatim_protocol::protocol::StrBytes;
use verbatim_protocol::{ApiKey, ErrorCode};

use super::frames::{Unusable, Whole, whole};
use super::witness::{Examined, Witness};
use super::{FetchPosition, Leader, legacy};
use crate::cluster::combiner::Combiner;
use crate::cluster::types::Formats;
use crate::cluster::{Partition, is_passing};
use crate::exact_producer::EpochEnd;
use crate::topic_ids::IDS_FROM;

/// The lowest supported version: the first one with record batches.
const VERSION_MIN: i16 = 4;
/// The first version with the current leader epoch, which only the leader of that epoch answers.
const FENCED_FROM: i16 = 9;
/// The first version with the last fetched epoch, which detects truncation.
const TRUNCATION_FROM: i16 = 12;
/// The longest throttle time that is respected.
const THROTTLE_MAX: Duration = Duration::from_secs(60);

/// A partition in a request.
#[derive(Debug, Clone)]
pub(super) struct PartitionFetch {
    pub(super) line: u64,
    pub(super) generation: u64,
    pub(super) partition: Partition,
    pub(super) topic_id: Uuid,
    pub(super) place: FetchPosition,
    pub(super) leader_epoch: i32,
    pub(super) bytes_max: usize,
    pub(super) witness: Witness,
}

/// The parameters of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct FetchParams {
    pub(super) wait: Duration,
    pub(super) bytes_min: i32,
    pub(super) bytes_max: usize,
    pub(super) read_committed: bool,
    pub(super) formats: Formats,
}

/// A response, with partitions in the order of the request.
#[derive(Debug)]
pub(super) struct Response {
    pub(super) throttle: Duration,
    /// The size of its records in bytes.
    pub(super) bytes: usize,
    /// True if the request contained the current leader epochs.
    pub(super) is_fenced: bool,
    /// True if the request contained the last fetched epochs.
    pub(super) notices_truncation: bool,
    /// True if the request contained the topic ids.
    pub(super) is_by_id: bool,
    pub(super) found: Vec<PartitionResult>,
    /// The origins of the partitions that needed an examination, by their index in `found`.
    pub(super) examined: HashMap<usize, Examined>,
    /// The size of the records that were read for the examination, in bytes.
    pub(super) other_bytes: usize,
}

impl Response {
    /// Returns true if the broker has sent no data because of a quota.
    pub(super) fn is_withheld(&self) -> bool {
        self.bytes == 0 && !self.throttle.is_zero()
    }

    /// Replaces the result for a partition with an error.
    pub(super) fn replace(&mut self, index: usize, error: PartitionResult) {
        self.examined.remove(&index);
        if let Some(found) = self.found.get_mut(index) {
            *found = error;
        }
    }
}

/// The result for one partition.
#[derive(Debug)]
pub(super) enum PartitionResult {
    Data {
        whole: Whole,
        leader: Leader,
        aborted: Vec<(i64, i64)>,
    },
    /// No data. `is_plain`: there were zero bytes, and no preferred replica.
    Nothing {
        leader: Leader,
        is_plain: bool,
        aborted: Vec<(i64, i64)>,
    },
    Unusable(Unusable),
    Diverging(EpochEnd),
    OutOfRange,
    /// The partition may have another leader or another leader epoch, or may be deleted.
    Moved(i16),
    /// A retriable error.
    Passing(i16),
    /// An error that is not retriable.
    Refused(i16),
    /// The response does not contain the partition.
    Missing,
}

/// Sends a request and reads its response.
pub(super) async fn exchange(
    connection: &Connection,
    asks: &[PartitionFetch],
    terms: FetchParams,
) -> Result<Response, ClientError> {
    let response = send(connection, asks, terms).await?;
    completed(connection, asks, response, terms).await
}

/// Does the same for one partition, in a request that others may share.
pub(super) async fn exchange_shared(
    (connection, combiner): (&Arc<Connection>, &Combiner<FetchRequest>),
    ask: &PartitionFetch,
    terms: FetchParams,
) -> Result<Response, ClientError> {
    let asks = std::slice::from_ref(ask);
    let version = version(connection, asks)?;
    let response = combiner.send(connection, version, request(asks, version, terms)).await?;
    completed(connection, asks, evaluated(response, version, asks, terms).await?, terms).await
}

async fn completed(
    connection: &Connection,
    asks: &[PartitionFetch],
    mut response: Response,
    terms: FetchParams,
) -> Result<Response, ClientError> {
    if terms.formats == Formats::All && response.notices_truncation {
        repeat_without_epochs(connection, asks, &mut response, terms).await?;
    }
    Ok(response)
}

/// Fetches the partitions again for which the leader cannot know a last fetched epoch that is not above its own. It
/// forgets all epochs when a topic returns to an old format, and then answers OFFSET_OUT_OF_RANGE to them.
async fn repeat_without_epochs(
    connection: &Connection,
    asks: &[PartitionFetch],
    response: &mut Response,
    terms: FetchParams,
) -> Result<(), ClientError> {
    let (results, asks): (Vec<&mut PartitionResult>, Vec<PartitionFetch>) = (response
        .found
        .iter_mut()
        .zip(asks))
    .filter(|(found, ask)| {
        matches!(found, PartitionResult::OutOfRange) && (0..=ask.leader_epoch).contains(&ask.place.last_epoch)
    })
    .map(|(found, ask)| {
        (found, PartitionFetch { place: FetchPosition { last_epoch: -1, ..ask.place }, ..ask.clone() })
    })
    .unzip();
    if asks.is_empty() {
        return Ok(());
    }
    let bytes_max = terms.bytes_max.saturating_sub(response.bytes).max(1);
    let again = send(connection, &asks, FetchParams { bytes_max, ..terms }).await?;
    results.into_iter().zip(again.found).for_each(|(result, found)| *result = found);
    response.bytes = response.bytes.saturating_add(again.bytes);
    response.throttle = response.throttle.max(again.throttle);
    Ok(())
}

async fn send(
    connection: &Connection,
    asks: &[PartitionFetch],
    terms: FetchParams,
) -> Result<Response, ClientError> {
    let version = version(connection, asks)?;
    evaluated(connection.send(version, &request(asks, version, terms)).await?, version, asks, terms).await
}

fn version(connection: &Connection, asks: &[PartitionFetch]) -> Result<i16, ClientError> {
    let has_ids = asks.iter().all(|ask| !ask.topic_id.is_nil());
    let max = if has_ids { ApiKey::Fetch.api().max } else { IDS_FROM.saturating_sub(1) };
    connection.versions().highest(ApiKey::Fetch, VERSION_MIN, max)
}

async fn evaluated(
    response: FetchResponse,
    version: i16,
    asks: &[PartitionFetch],
    terms: FetchParams,
) -> Result<Response, ClientError> {
    let mut records =
        response.responses.iter().flat_map(|topic| &topic.partitions).flat_map(|one| &one.records);
    if terms.formats == Formats::Current || !records.any(|records| legacy::is_in(records)) {
        return Ok(read(response, version, asks, whole));
    }
    // Compressing a whole response again may take seconds.
    let asks = asks.to_vec();
    let converted = tokio::task::spawn_blocking(move || read(response, version, &asks, legacy::converted));
    converted.await.map_err(|error| ClientError::Closed { reason: error.to_string() })
}

/// Creates a request without a fetch session (session id 0, epoch -1). It names all its partitions, at about
/// 50 bytes each.
fn request(asks: &[PartitionFetch], version: i16, terms: FetchParams) -> FetchRequest {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for ask in asks {
        let partition = FetchPartition::default()
            .with_partition(ask.partition.index)
            .with_current_leader_epoch(ask.leader_epoch)
            .with_fetch_offset(ask.place.offset)
            .with_last_fetched_epoch(if version >= TRUNCATION_FROM { ask.place.last_epoch } else { -1 })
            .with_partition_max_bytes(int(ask.bytes_max));
        // The order of the partitions prevents starvation, so a topic may occur more than once.
        match topics.last_mut().filter(|topic| topic.topic.as_str() == ask.partition.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(
                FetchTopic::default()
                    .with_topic(TopicName(StrBytes::from_string(ask.partition.topic.clone())))
                    .with_topic_id(ask.topic_id)
                    .with_partitions(vec![partition]),
            ),
        }
    }
    FetchRequest::default()
        .with_max_wait_ms(i32::try_from(terms.wait.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(terms.bytes_min)
        .with_max_bytes(int(terms.bytes_max))
        .with_isolation_level(i8::from(terms.read_committed))
        .with_topics(topics)
}

fn int(bytes: usize) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}

/// A function that finds the usable batches in the bytes of a partition.
type Split = fn(&Bytes, FetchPosition) -> Result<Whole, Unusable>;

fn read(response: FetchResponse, version: i16, asks: &[PartitionFetch], split: Split) -> Response {
    let throttle =
        Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0)).min(THROTTLE_MAX);
    let by_id = version >= IDS_FROM;
    let mut bytes = 0_usize;
    let mut reported: HashMap<(Uuid, StrBytes, i32), PartitionData> = HashMap::new();
    for topic in response.responses {
        let (id, name) =
            if by_id { (topic.topic_id, StrBytes::default()) } else { (Uuid::nil(), topic.topic.0) };
        for partition in topic.partitions {
            bytes = bytes.saturating_add(partition.records.as_ref().map_or(0, Bytes::len));
            reported.insert((id, name.clone(), partition.partition_index), partition);
        }
    }
    let mut find = |ask: &PartitionFetch| {
        if response.error_code != 0 {
            // Java's consumer retries every error of a whole response.
            return match by_code(response.error_code, ask) {
                PartitionResult::Refused(code) if code != ErrorCode::TopicAuthorizationFailed.number() => {
                    PartitionResult::Passing(code)
                }
                found => found,
            };
        }
        let (id, name) = if by_id {
            (ask.topic_id, StrBytes::default())
        } else {
            (Uuid::nil(), StrBytes::from_string(ask.partition.topic.clone()))
        };
        reported
            .remove(&(id, name, ask.partition.index))
            .map_or(PartitionResult::Missing, |data| found(data, ask, split))
    };
    let found = asks.iter().map(&mut find).collect();
    let is_fenced = version >= FENCED_FROM;
    let notices_truncation = version >= TRUNCATION_FROM;
    let examined = HashMap::new();
    Response {
        throttle,
        bytes,
        is_fenced,
        notices_truncation,
        is_by_id: by_id,
        found,
        examined,
        other_bytes: 0,
    }
}

fn found(data: PartitionData, ask: &PartitionFetch, split: Split) -> PartitionResult {
    if data.error_code != 0 {
        return by_code(data.error_code, ask);
    }
    if data.diverging_epoch.end_offset >= 0 || data.diverging_epoch.epoch >= 0 {
        let diverging = data.diverging_epoch;
        return PartitionResult::Diverging(EpochEnd { epoch: diverging.epoch, end: diverging.end_offset });
    }
    let leader = Leader {
        epoch: ask.leader_epoch,
        log_start: data.log_start_offset,
        high_watermark: data.high_watermark,
        last_stable_offset: data.last_stable_offset,
    };
    let aborted = data.aborted_transactions.unwrap_or_default();
    let aborted = aborted.into_iter().map(|one| (one.producer_id.0, one.first_offset)).collect();
    let records = data.records.unwrap_or_default();
    if records.is_empty() {
        let is_plain = data.preferred_read_replica.0 < 0;
        return PartitionResult::Nothing { leader, is_plain, aborted };
    }
    match split(&records, ask.place) {
        Ok(whole) => PartitionResult::Data { whole, leader, aborted },
        Err(unusable) => PartitionResult::Unusable(unusable),
    }
}

fn by_code(code: i16, ask: &PartitionFetch) -> PartitionResult {
    match ErrorCode::from_number(code) {
        Some(ErrorCode::OffsetOutOfRange) => PartitionResult::OutOfRange,
        Some(ErrorCode::CorruptMessage) => PartitionResult::Unusable(Unusable::Damaged {
            offset: ask.place.offset,
            why: "its leader cannot read it".to_owned(),
        }),
        Some(
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch,
        ) => PartitionResult::Moved(code),
        // Brokers answer a failed read of remote storage with this error.
        Some(ErrorCode::UnknownServerError) => PartitionResult::Passing(code),
        _ if is_passing(code) => PartitionResult::Passing(code),
        _ => PartitionResult::Refused(code),
    }
}
