//! The topic `__verbatim`, in which hosts keep what Kafka does not know about their copies.
//!
//! It is a compacted topic on stock brokers, with one record per copy, keyed by the topic's id, and with the deployed
//! [`modules`]. A host with an empty disk
//! can therefore replace a lost one. The host reads the whole topic before it serves, then follows it, and writes each change
//! with acks=all before it takes effect.

mod format;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use uuid::Uuid;
use verbatim_metadata::{Image, Member};
use verbatim_net::client::Connection;
use verbatim_protocol::error::{ErrorCode, describe};
use verbatim_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use verbatim_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use verbatim_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use verbatim_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use verbatim_protocol::messages::{
    BrokerId, CreateTopicsRequest, FetchRequest, ListOffsetsRequest, ProduceRequest, TopicName,
};
use verbatim_protocol::protocol::StrBytes;
use verbatim_topics::deployments::{self, Entry, ModuleRecords};

pub(super) use self::format::format_mark;
pub(crate) use self::format::{Change, Records, TOPIC};
use self::format::{Known, batches, parse, unreadable};
use super::configs::CLEAN_ELECTIONS;
use super::copy::{CopyRecord, Stage};
use super::ends::LATEST;
use super::peers::{Peers, failed};
use crate::errors::ApiError;

/// The maximum size of a response in bytes.
const RESPONSE_BYTES: i32 = 8 << 20;
/// The time limit for a write, in milliseconds.
const WRITE_MS: i32 = 15_000;
/// The time limit for the topic to get a leader.
const LEADER_MAX: Duration = Duration::from_secs(30);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The time for which the leader waits for new records, in milliseconds.
const WAIT_MS: i32 = 1_000;
/// The time limit for reading what is already recorded.
const READ_MAX: Duration = Duration::from_secs(5);

/// A view of the records about modules.
#[derive(Clone)]
pub(crate) struct Deployed(watch::Receiver<Known>);

impl Deployed {
    pub(super) fn records(&self) -> Arc<ModuleRecords> {
        Arc::clone(&self.0.borrow().modules)
    }

    /// Waits until the topic has been read again, at most this long.
    pub(super) async fn changed(&mut self, most: Duration) {
        let _ = tokio::time::timeout(most, self.0.changed()).await;
    }
}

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
        let (id, end) = repeated(|| records.at_leader(records.end())).await?;
        while !records.known.borrow().reaches(id, end) {
            repeated(|| records.at_leader(async { records.read(&records.leader().await?.1, 0).await }))
                .await?;
        }
        if let Some([only]) =
            image.topic(TOPIC).and_then(|topic| Some(&topic.partitions.first()?.replicas[..]))
            && records.peers.nodes().len() > 1
        {
            tracing::warn!(
                topic = TOPIC,
                broker = only,
                "the records about copies have one replica: copies cannot be created or promoted while this broker is stopped, and \
                 its loss is that of the records; add replicas with kafka-reassign-partitions"
            );
        }
        Ok(records)
    }

    /// Follows the topic until the task is cancelled, so that this host knows what other hosts have recorded. Notifies `changed`
    /// after each change.
    pub(super) async fn follow(&self, changed: &Notify) {
        let mut connection = None;
        let mut reported = false;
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
            let record = self.last(topic);
            for batch in batches(&[(topic, record)])? {
                self.write_once(&batch).await?;
            }
        }
        Ok(true)
    }

    pub(super) fn deployed(&self) -> Deployed {
        Deployed(self.known.subscribe())
    }

    /// Returns the record of a copy.
    pub(super) fn copy(&self, topic: Uuid) -> Option<CopyRecord> {
        self.get(topic, CopyRecord::clone)
    }

    /// Returns the record of a topic that is or was a copy.
    pub(super) fn last(&self, topic: Uuid) -> Option<CopyRecord> {
        self.known.borrow().copies.get(&topic).map(|copy| CopyRecord::clone(copy))
    }

    /// Returns a part of the record of a copy. A promoted topic is not a copy.
    pub(super) fn get<T>(&self, topic: Uuid, part: impl FnOnce(&CopyRecord) -> T) -> Option<T> {
        let known = self.known.borrow();
        known.copies.get(&topic).filter(|copy| copy.stage() != Some(Stage::Done)).map(|copy| part(copy))
    }

    /// Returns the last record of each topic that is or was a copy.
    pub(super) fn all(&self) -> Arc<Records> {
        Arc::clone(&self.known.borrow().copies)
    }

    /// Waits until this host knows everything that had been recorded when this function was called.
    ///
    /// # Errors
    /// The topic cannot be read at the moment.
    pub(super) async fn refresh(&self) -> Result<(), ApiError> {
        within_limit(async {
            let (id, end) = repeated(|| self.at_leader(self.end())).await?;
            self.has_read(id, end).await
        })
        .await
    }

    async fn has_read(&self, id: Uuid, end: i64) -> Result<(), ApiError> {
        let mut known = self.known.subscribe();
        known.wait_for(|known| known.reaches(id, end)).await.map(drop).map_err(|_| not_readable())
    }

    /// Returns the topic's id and its high watermark. A new leader reports none until it has that of its predecessor.
    async fn end(&self) -> Result<(Uuid, i64), ApiError> {
        let image = self.member.image();
        let epoch = image.topic(TOPIC).and_then(|topic| topic.partitions.first()).map(|one| one.leader_epoch);
        let partition = ListOffsetsPartition::default()
            .with_current_leader_epoch(epoch.unwrap_or(-1))
            .with_timestamp(LATEST);
        let topic = ListOffsetsTopic::default()
            .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let (id, leader) = self.leader().await?;
        let response = leader.call(&request).await.map_err(|error| failed(&error))?;
        match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
            Some(partition) if partition.error_code == 0 => Ok((id, partition.offset)),
            Some(partition) => Err(refused("read", partition.error_code)),
            None => Err(unreadable(0, "an empty response")),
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
                config(CLEAN_ELECTIONS.0, CLEAN_ELECTIONS.1),
                // Otherwise brokers could compress the records.
                config("compression.type", "uncompressed"),
            ]);
        let request = CreateTopicsRequest::default().with_timeout_ms(WRITE_MS).with_topics(vec![topic]);
        // Any broker forwards the request to the controller.
        let response = self.peers.send(None, i16::MAX, &request).await?;
        let code = response.topics.first().map_or(0, |topic| topic.error_code);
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
        let (id, _) = self.place()?;
        let offset =
            Some(&*self.known.borrow()).filter(|known| known.topic == id).map_or(0, |known| known.offset);
        let partition =
            FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(RESPONSE_BYTES);
        let topic = FetchTopic::default()
            .with_topic(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_topic_id(id)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(RESPONSE_BYTES)
            .with_topics(vec![topic]);
        let response = leader.call(&request).await.map_err(|error| failed(&error))?;
        let partition = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let partition = partition.ok_or_else(|| unreadable(offset, "an empty response"))?;
        if partition.error_code == ErrorCode::OffsetOutOfRange.number() && offset > 0 {
            // The topic lost its end in an unclean election. The known records remain valid.
            self.known.send_modify(|known| known.offset = 0);
            return Ok(None);
        }
        if partition.error_code != 0 {
            return Err(refused("read", partition.error_code));
        }
        let fetched = partition.records.unwrap_or_default();
        let (changes, next) = parse(&fetched, offset)?;
        let entries = deployments::parse(&fetched);
        let is_changed = !changes.is_empty();
        let mut outdated = Vec::new();
        self.known.send_modify(|known| {
            outdated = known.apply(changes);
            entries.into_iter().for_each(|entry| Arc::make_mut(&mut known.modules).apply(entry));
            known.topic = id;
            known.offset = next;
        });
        Ok(is_changed.then_some(outdated))
    }

    /// Records changes. They are replicated, and this host knows them, when this function returns.
    ///
    /// # Errors
    /// The leader cannot be reached or refuses a record.
    pub(super) async fn write(&self, changes: &[Change]) -> Result<(), ApiError> {
        for batch in batches(changes)? {
            self.write_batch(&batch).await?;
        }
        Ok(())
    }

    /// Does the same as [`Self::write`] for records about modules.
    pub(super) async fn write_modules(&self, entries: &[Entry]) -> Result<(), ApiError> {
        for entry in entries {
            self.write_batch(&deployments::batch(entry).map_err(ApiError::storage)?).await?;
        }
        Ok(())
    }

    async fn write_batch(&self, batch: &[u8]) -> Result<(), ApiError> {
        let (id, offset) = repeated(|| self.at_leader(self.write_once(batch))).await?;
        within_limit(self.has_read(id, offset.saturating_add(1))).await
    }

    async fn write_once(&self, batch: &[u8]) -> Result<(Uuid, i64), ApiError> {
        let (id, leader) = self.leader().await?;
        let partition = PartitionProduceData::default().with_records(Some(batch.to_vec().into()));
        let topic = TopicProduceData::default()
            .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_topic_id(id)
            .with_partition_data(vec![partition]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(WRITE_MS).with_topic_data(vec![topic]);
        let response = leader.call(&request).await.map_err(|error| failed(&error))?;
        let partition = response.responses.iter().flat_map(|topic| &topic.partition_responses).next();
        match partition.map(|partition| (partition.error_code, partition.base_offset)) {
            Some((0, offset)) => Ok((id, offset)),
            Some((code, _)) => Err(refused("write to", code)),
            None => Err(unreadable(0, "an empty response")),
        }
    }
}

/// Repeats a request while the topic changes its leader.
pub(super) async fn repeated<T, F: Future<Output = Result<T, ApiError>>>(
    request: impl Fn() -> F,
) -> Result<T, ApiError> {
    let is_repeated = |result: &Result<T, ApiError>, waited| {
        waited < LEADER_MAX && result.as_ref().is_err_and(|error| error.code.is_retriable())
    };
    verbatim_net::backoff::repeat(PAUSE, request, is_repeated).await
}

async fn within_limit(reading: impl Future<Output = Result<(), ApiError>>) -> Result<(), ApiError> {
    tokio::time::timeout(READ_MAX, reading).await.unwrap_or_else(|_| Err(not_readable()))
}

fn not_readable() -> ApiError {
    let text = format!("topic {TOPIC} cannot be read at the moment; start the brokers with its replicas");
    ApiError::new(ErrorCode::RequestTimedOut, text)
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
