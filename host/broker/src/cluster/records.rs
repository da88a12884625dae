//! The topic `__verbatim`, in which hosts keep what Kafka does not know about their copies.
//!
//! It is a compacted topic on stock brokers, with one record per copy, keyed by the topic's id. A host with an empty disk
//! can therefore replace a lost one. The host reads the whole topic before it serves, then follows it, and writes each change
//! with acks=all before it takes effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, watch};
use uuid::Uuid;
use verbatim_batch::{Batch, BatchBuilder, NewRecord, frames};
use verbatim_metadata::{Image, Member};
use verbatim_wire::client::Connection;
use verbatim_wire::error::{ErrorCode, describe};
use verbatim_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_wire::messages::{CreateTopicsRequest, FetchRequest, ProduceRequest, TopicName};
use verbatim_wire::protocol::StrBytes;

use super::copy::{CopyRecord, Stage, VERSION};
use super::peers::{Peers, failed};
use crate::clock::now_ms;
use crate::errors::ApiError;

/// The name of the topic.
pub(crate) const TOPIC: &str = "__verbatim";
/// The size in bytes after which a new batch begins.
const BATCH_BYTES: usize = 256 << 10;
/// The maximum size of an answer in bytes.
const ANSWER_BYTES: i32 = 8 << 20;
/// The time limit for a write, in milliseconds.
const WRITE_MS: i32 = 15_000;
/// The time limit for the topic to get a leader.
const LEADER_MAX: Duration = Duration::from_secs(30);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The time for which the leader waits for new records, in milliseconds.
const WAIT_MS: i32 = 250;
/// The time limit for reading what is already recorded.
const READ_MAX: Duration = Duration::from_secs(5);

/// The content of the topic as far as this host has read it.
#[derive(Debug, Default)]
struct Known {
    /// The topic's id. It changes if the topic is deleted and created again.
    topic: Uuid,
    copies: BTreeMap<Uuid, CopyRecord>,
    /// The next offset to read.
    offset: i64,
    /// A moment at which the topic ended before `offset`.
    as_of: Option<Instant>,
}

/// A change of a record. `None` means that the copy was deleted.
pub(crate) type Change = (Uuid, Option<CopyRecord>);

/// Follows and writes the topic.
pub(crate) struct CopyRecords {
    member: Arc<Member>,
    peers: Arc<Peers>,
    known: watch::Sender<Known>,
}

impl CopyRecords {
    /// Creates the topic if it does not exist, and reads it completely.
    ///
    /// # Errors
    /// No leader can be reached, or a record cannot be read.
    pub(super) async fn open(member: Arc<Member>, peers: Arc<Peers>) -> Result<Self, ApiError> {
        let records = Self { member, peers, known: watch::Sender::default() };
        if records.member.image().topic(TOPIC).is_none() {
            // A cluster that has just started may lack brokers for the replicas.
            repeated(|| records.create()).await?;
        }
        let image = records.member.image();
        let policy = image.topic_setting(TOPIC, "cleanup.policy").unwrap_or_default();
        if policy != "compact" {
            return Err(ApiError::config(format!(
                "the topic {TOPIC} must have cleanup.policy=compact, or brokers delete the records about copies; delete the topic if no \
                 host has created it, cleanup.policy=`{policy}`"
            )));
        }
        while records.known.borrow().as_of.is_none() {
            repeated(|| records.at_leader(async { records.read(&records.leader().await?.1, 0).await }))
                .await?;
        }
        Ok(records)
    }

    /// Follows the topic until the task is cancelled, so that this host knows what other hosts have recorded. Notifies `changed`
    /// after each change.
    pub(super) async fn follow(&self, changed: &Notify) {
        let (mut connection, mut reported) = (None, false);
        loop {
            match self.at_leader(self.follow_once(&mut connection)).await {
                Ok(false) => reported = false,
                Ok(true) => changed.notify_one(),
                Err(error) => {
                    connection = None;
                    if !std::mem::replace(&mut reported, true) {
                        tracing::warn!(%error, "changes of copies by other hosts cannot be read at the moment");
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Reads what follows, and waits for it. Returns true if something has changed.
    async fn follow_once(&self, connection: &mut Option<(i32, Connection)>) -> Result<bool, ApiError> {
        let (_, node) = self.place()?;
        let open = match connection.take().filter(|(leader, _)| *leader == node) {
            Some((_, open)) => open,
            None => self.peers.connect(node).await?,
        };
        let outdated = self.read(&connection.insert((node, open)).1, WAIT_MS).await?;
        let Some(outdated) = outdated else { return Ok(false) };
        for topic in outdated {
            let record = self.known.borrow().copies.get(&topic).cloned();
            for batch in batches(&[(topic, record)])? {
                self.write_once(&batch).await?;
            }
        }
        Ok(true)
    }

    /// Returns the record of a copy.
    pub(super) fn copy(&self, topic: Uuid) -> Option<CopyRecord> {
        self.get(topic, CopyRecord::clone)
    }

    /// Returns the record of a topic that is or was a copy.
    pub(super) fn last(&self, topic: Uuid) -> Option<CopyRecord> {
        self.known.borrow().copies.get(&topic).cloned()
    }

    /// Returns a part of the record of a copy. A promoted topic is not a copy.
    pub(super) fn get<T>(&self, topic: Uuid, part: impl FnOnce(&CopyRecord) -> T) -> Option<T> {
        self.known.borrow().copies.get(&topic).filter(|copy| copy.stage() != Some(Stage::Done)).map(part)
    }

    /// Returns the ids of all copies in the cluster.
    pub(super) fn ids(&self) -> Vec<Uuid> {
        let known = self.known.borrow();
        known.copies.iter().filter(|(_, copy)| copy.stage() != Some(Stage::Done)).map(|(id, _)| *id).collect()
    }

    /// Waits until this host knows everything that had been recorded when this function was called.
    ///
    /// # Errors
    /// The topic cannot be read at the moment.
    pub(super) async fn refresh(&self) -> Result<(), ApiError> {
        let now = Instant::now();
        self.known(|known| known.as_of.is_some_and(|as_of| as_of >= now)).await
    }

    async fn known(&self, is_known: impl FnMut(&Known) -> bool) -> Result<(), ApiError> {
        let mut known = self.known.subscribe();
        match tokio::time::timeout(READ_MAX, known.wait_for(is_known)).await {
            Ok(Ok(_)) => Ok(()),
            _ => {
                let text = format!("topic {TOPIC} cannot be read at the moment");
                Err(ApiError::new(ErrorCode::RequestTimedOut, text))
            }
        }
    }

    async fn create(&self) -> Result<(), ApiError> {
        let config = |name: &'static str, value: &'static str| {
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_static_str(name))
                .with_value(Some(StrBytes::from_static_str(value)))
        };
        let topic = CreatableTopic::default()
            .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_num_partitions(1)
            .with_replication_factor(-1)
            .with_configs(vec![
                config("cleanup.policy", "compact"),
                config("retention.ms", "-1"),
                // Otherwise brokers could compress the records.
                config("compression.type", "uncompressed"),
            ]);
        let request = CreateTopicsRequest::default().with_timeout_ms(WRITE_MS).with_topics(vec![topic]);
        // Any broker forwards the request to the controller.
        let answer = self.peers.send(None, i16::MAX, &request).await?;
        let code = answer.topics.first().map_or(0, |topic| topic.error_code);
        if code != 0 && code != ErrorCode::TopicAlreadyExists.number() {
            let remedy = if code == ErrorCode::InvalidReplicationFactor.number() {
                "; start as many brokers as default.replication.factor requires"
            } else {
                ""
            };
            return Err(ApiError::storage(format!(
                "cannot create topic {TOPIC}: {}{remedy}",
                describe(code)
            )));
        }
        let mut images = self.member.images();
        let led = images.wait_for(|image| leader(image).is_some());
        match tokio::time::timeout(LEADER_MAX, led).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(ApiError::storage(format!("topic {TOPIC} has no leader"))),
        }
    }

    /// Returns the topic's id and the leader of its only partition.
    fn place(&self) -> Result<(Uuid, i32), ApiError> {
        leader(&self.member.image())
            .ok_or_else(|| ApiError::storage(format!("topic {TOPIC} has no leader; start its brokers")))
    }

    /// Waits for a request to the leader for as long as this broker runs.
    async fn at_leader<T>(&self, request: impl Future<Output = Result<T, ApiError>>) -> Result<T, ApiError> {
        self.peers.while_running(self.place()?.1, request).await
    }

    async fn leader(&self) -> Result<(Uuid, Arc<Connection>), ApiError> {
        let (id, node) = self.place()?;
        Ok((id, self.peers.connection(node).await?))
    }

    /// Reads the next records, and waits up to `wait_ms` if there are none. Returns `None` if nothing has changed, and otherwise
    /// the copies whose records must be written again.
    async fn read(&self, leader: &Connection, wait_ms: i32) -> Result<Option<Vec<Uuid>>, ApiError> {
        let (asked, (id, _)) = (Instant::now(), self.place()?);
        let offset =
            Some(&*self.known.borrow()).filter(|known| known.topic == id).map_or(0, |known| known.offset);
        let partition =
            FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(ANSWER_BYTES);
        let topic = FetchTopic::default()
            .with_topic(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_topic_id(id)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(ANSWER_BYTES)
            .with_topics(vec![topic]);
        let answer = leader.call(&request).await.map_err(|error| failed(&error))?;
        let partition = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or_else(|| unreadable(offset, "an empty answer"))?;
        if partition.error_code == ErrorCode::OffsetOutOfRange.number() && offset > 0 {
            // The topic lost its end in an unclean election. The known records remain valid.
            self.known.send_modify(|known| known.offset = 0);
            return Ok(None);
        }
        if partition.error_code != 0 {
            return Err(refused("read", partition.error_code));
        }
        let (changes, next) = parse(&partition.records.unwrap_or_default(), offset)?;
        let (is_changed, mut outdated) = (!changes.is_empty(), Vec::new());
        self.known.send_modify(|known| {
            outdated = known.apply(changes);
            (known.topic, known.offset) = (id, next);
            if next >= partition.high_watermark {
                known.as_of = Some(asked);
            }
        });
        Ok(is_changed.then_some(outdated))
    }

    /// Records changes. They are replicated, and this host knows them, when this function returns.
    ///
    /// # Errors
    /// The leader cannot be reached or refuses a record.
    pub(super) async fn write(&self, changes: &[Change]) -> Result<(), ApiError> {
        for batch in batches(changes)? {
            let offset = repeated(|| self.at_leader(self.write_once(&batch))).await?;
            self.known(|known| known.offset > offset).await?;
        }
        Ok(())
    }

    async fn write_once(&self, batch: &[u8]) -> Result<i64, ApiError> {
        let (id, leader) = self.leader().await?;
        let partition = PartitionProduceData::default().with_records(Some(batch.to_vec().into()));
        let topic = TopicProduceData::default()
            .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_topic_id(id)
            .with_partition_data(vec![partition]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(WRITE_MS).with_topic_data(vec![topic]);
        let answer = leader.call(&request).await.map_err(|error| failed(&error))?;
        let partition = answer.responses.iter().flat_map(|topic| &topic.partition_responses).next();
        match partition.map(|partition| (partition.error_code, partition.base_offset)) {
            Some((0, offset)) => Ok(offset),
            Some((code, _)) => Err(refused("write to", code)),
            None => Err(unreadable(0, "an empty answer")),
        }
    }
}

/// Encodes changes.
fn batches(changes: &[Change]) -> Result<Vec<Vec<u8>>, ApiError> {
    let (mut encoded, mut bytes) = (Vec::new(), 0_usize);
    for (topic, record) in changes {
        let value = record.as_ref().map(serde_json::to_vec).transpose();
        let value = value.map_err(|error| ApiError::storage(error.to_string()))?;
        let key = crate::topic_id::format(*topic);
        bytes = bytes.saturating_add(value.as_ref().map_or(key.len(), Vec::len));
        encoded.push((bytes / BATCH_BYTES, key, value));
    }
    let batches = encoded.chunk_by(|one, next| one.0 == next.0).map(|records| {
        let (mut batch, now) = (BatchBuilder::new(0), now_ms());
        for (delta, (_, key, value)) in (0..).zip(records) {
            let record = NewRecord::new(delta, now).key(key.as_bytes());
            batch = batch.record(match value {
                Some(value) => record.value(value),
                None => record,
            });
        }
        batch.build().map_err(|error| ApiError::storage(error.to_string()))
    });
    batches.collect()
}

/// Repeats a request while the topic changes its leader.
pub(super) async fn repeated<T, F: Future<Output = Result<T, ApiError>>>(
    request: impl Fn() -> F,
) -> Result<T, ApiError> {
    let deadline = Instant::now() + LEADER_MAX;
    loop {
        match request().await {
            Err(error) if error.code.is_retriable() && Instant::now() < deadline => {
                tokio::time::sleep(PAUSE).await;
            }
            result => return result,
        }
    }
}

fn refused(what: &str, code: i16) -> ApiError {
    let known = ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError);
    ApiError::new(known, format!("cannot {what} topic {TOPIC}: {}", describe(code)))
}

/// Returns the topic's id and the leader of its only partition.
fn leader(image: &Image) -> Option<(Uuid, i32)> {
    let topic = image.topic(TOPIC)?;
    let leader = topic.partitions.first()?.leader;
    (leader >= 0).then_some((topic.id, leader))
}

impl Known {
    /// Applies changes in order. Returns the copies whose last record has a lower boundary or stage than an earlier one: two hosts wrote at
    /// the same time. These never sink, so the record must be written again before the earlier one is compacted away.
    fn apply(&mut self, changes: Vec<Change>) -> Vec<Uuid> {
        let mut outdated = BTreeSet::new();
        for (id, record) in changes {
            outdated.remove(&id);
            let Some(mut record) = record else {
                self.copies.remove(&id);
                continue;
            };
            if self.copies.get(&id).is_some_and(|known| record.catch_up(known)) {
                outdated.insert(id);
            }
            self.copies.insert(id, record);
        }
        outdated.into_iter().collect()
    }
}

/// Returns the changes in fetched batches, and the offset after them.
fn parse(records: &[u8], mut offset: i64) -> Result<(Vec<Change>, i64), ApiError> {
    let mut changes = Vec::new();
    for frame in frames(records) {
        let batch = Batch::parse(frame.bytes()).map_err(|error| unreadable(offset, &error.to_string()))?;
        let records = batch.plain_records().ok_or_else(|| unreadable(offset, "compressed records"))?;
        for record in records.filter(|_| !batch.header().attributes.is_control()) {
            let record = record.map_err(|error| unreadable(offset, &error.to_string()))?;
            let key = record.key.and_then(|key| std::str::from_utf8(key).ok());
            // Without an authorizer, any client can write to the topic.
            let Some(id) = key.and_then(crate::topic_id::parse) else { continue };
            changes.push((id, record.value.map(|value| copy(value, offset)).transpose()?));
        }
        offset = batch.header().next_offset().unwrap_or(offset).max(offset);
    }
    Ok((changes, offset))
}

fn copy(value: &[u8], offset: i64) -> Result<CopyRecord, ApiError> {
    let record: CopyRecord =
        serde_json::from_slice(value).map_err(|error| unreadable(offset, &error.to_string()))?;
    if record.version > VERSION {
        let problem = format!("version {} is unknown; use a newer version of Verbatim", record.version);
        return Err(unreadable(offset, &problem));
    }
    Ok(record)
}

fn unreadable(offset: i64, problem: &str) -> ApiError {
    let text = format!("cannot read topic {TOPIC} at offset {offset}: {problem}");
    ApiError::new(ErrorCode::UnknownServerError, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::settings::Values;

    #[test]
    fn records_whose_key_is_not_a_topic_id_are_skipped() {
        let batch = BatchBuilder::new(0).record(NewRecord::new(0, 0).key(b"x").value(b"y")).build();
        assert_eq!(batch.ok().and_then(|batch| parse(&batch, 0).ok()), Some((Vec::new(), 1)));
    }

    #[test]
    fn the_records_of_b022b56_are_read() {
        use crate::cluster::copy::Stage::{Done, Released, Restored, Sealed};

        let log = include_bytes!("../../../../tests/kept/b022b56/__verbatim-0/00000000000000000000.log");
        let (changes, _) = parse(log, 0).unwrap_or_default();
        let records: Vec<CopyRecord> = changes.into_iter().filter_map(|(_, record)| record).collect();
        let found: Vec<_> = records.iter().map(|one| (one.name.as_str(), one.stage())).collect();
        let stages = [None, Some(Sealed), Some(Released), Some(Restored), Some(Done)];
        assert_eq!(found, [&[("orders", None)][..], &stages.map(|stage| ("promoted", stage))].concat());
        for record in &records {
            assert_eq!((record.replicas, record.epoch_boundary), (1, 100));
            assert_eq!(record.properties.get("retention.ms").map(String::as_str), Some("86400000"));
        }
    }

    #[test]
    fn a_boundary_never_sinks() {
        let record = |epoch_boundary| {
            let record = CopyRecord::new("orders".to_owned(), Values::new(), 3);
            Some(CopyRecord { epoch_boundary, ..record })
        };
        let (id, mut known) = (Uuid::from_u128(1), Known::default());
        assert!(known.apply(vec![(id, record(100)), (id, record(300))]).is_empty());
        // Another host wrote at the same time and did not know the last record.
        assert_eq!(known.apply(vec![(id, record(200))]), [id]);
        assert_eq!(known.copies.get(&id).map(|copy| copy.epoch_boundary), Some(300));
        assert!(known.apply(vec![(id, record(200)), (id, record(300))]).is_empty());
        assert!(known.apply(vec![(id, None)]).is_empty() && known.copies.is_empty());
    }
}
