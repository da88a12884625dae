//! Reads and writes the state topic, whose first partition is a table of JSON records.
//!
//! The keys are `TOPIC/intent`, `TOPIC/claim`, `TOPIC/COPY-ID/KIND`, and `TOPIC/COPY-ID/KIND/PARTITION`. Each value is
//! `{"version":1,"record":…}`. The second partition is for experiments whose results no one reads.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, Cluster, ClusterConfig, ClusterError, Partition, PartitionInfo};
use verbatim_protocol::messages::ProduceResponse;

use super::STATE_TOPIC;
use super::records::{Claim, Record};
use crate::committed::{self, Scan};
use crate::inventory::now_ms;
use crate::requests::{self, NOT_ANSWERED};

const VERSION: u32 = 1;
/// The size from which on further records go into the next batch.
const BATCH_BYTES: usize = 256 * 1024;

/// The contents of the state topic, as of the last [`Store::sync`]. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Store(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    cluster: Cluster,
    table: Mutex<Table>,
    /// The id of the topic and the next offset to read. Locked while it is read.
    position: tokio::sync::Mutex<(Uuid, i64)>,
    queue: Mutex<Vec<Queued>>,
    /// Locked while records are written, so that those of many partitions share a request.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Table {
    values: BTreeMap<String, Box<[u8]>>,
    /// A time before which all acknowledged records are included.
    as_of: Option<Instant>,
}

#[derive(Debug)]
struct Queued {
    key: String,
    value: Option<Vec<u8>>,
    done: oneshot::Sender<Result<(), ClusterError>>,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    record: T,
}

impl Store {
    /// Creates an empty table. It has its own connections, so that it does not wait for other requests.
    pub(crate) fn new(config: &ClusterConfig) -> Self {
        Self(Arc::new(Inner {
            cluster: Cluster::new(ClusterConfig { only_bootstrap: false, ..config.clone() }),
            table: Mutex::default(),
            position: tokio::sync::Mutex::default(),
            queue: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
        }))
    }

    /// Reads all records that were acknowledged before this call. The table is empty if the topic does not exist.
    pub(crate) fn sync(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        let asked = Instant::now();
        Box::pin(async move {
            let mut position = self.0.position.lock().await;
            if lock(&self.0.table).as_of.is_some_and(|as_of| as_of > asked) {
                return Ok(());
            }
            let begun = Instant::now();
            match self.read(&mut position).await {
                // A broker that has just started may not know the topic.
                Err(ClusterError::Unknown(_)) if position.1 == 0 => {}
                read => read?,
            }
            lock(&self.0.table).as_of = Some(begun);
            Ok(())
        })
    }

    /// Returns true if the table was complete at most this long ago.
    pub(crate) fn is_newer_than(&self, age: Duration) -> bool {
        lock(&self.0.table).as_of.is_some_and(|as_of| as_of.elapsed() < age)
    }

    async fn read(&self, position: &mut (Uuid, i64)) -> Result<(), ClusterError> {
        let (cluster, partition) = (&self.0.cluster, partition());
        let id = cluster.partition(&partition, false).await?.topic_id;
        let end = cluster.list_offset(&partition, At::Latest, false).await?.map_or(0, |end| end.offset);
        let is_new = id != position.0 || end < position.1;
        let mut scan = Scan::new(cluster, &partition, if is_new { 0 } else { position.1 }..end);
        let mut read = BTreeMap::new();
        while let Some(batch) = scan.next().await.map_err(|stop| committed::failure(&partition, stop))? {
            for record in batch.records().map_err(damaged)? {
                let record = record.map_err(damaged)?;
                let key = String::from_utf8_lossy(record.key().unwrap_or_default()).into_owned();
                read.insert(key, record.value().map(Box::from));
            }
        }
        let values = &mut lock(&self.0.table).values;
        if is_new {
            values.clear();
        }
        for (key, value) in read {
            match value {
                Some(value) => values.insert(key, value),
                None => values.remove(&key),
            };
        }
        *position = (id, end);
        Ok(())
    }

    /// Returns the last claim of a name, which may belong to a deleted topic.
    pub(crate) fn claim(&self, topic: &str) -> Result<Option<Claim>, ClusterError> {
        self.value(&format!("{topic}/claim"))
    }

    /// Returns the source of a topic that a mirror was about to create.
    pub(crate) fn intent(&self, topic: &str) -> Result<Option<Uuid>, ClusterError> {
        Ok(self.value::<Claim>(&format!("{topic}/intent"))?.map(|intent| intent.source_topic_id))
    }

    /// Records that these topics are about to be created for these sources, so that a later mirror can claim them.
    pub(crate) async fn put_intents(&self, topics: &[(&str, Uuid)]) -> Result<(), ClusterError> {
        let mut records = Vec::new();
        for &(topic, source_topic_id) in topics {
            let (copy_id, topic_id) = (Uuid::nil(), Uuid::nil());
            let intent = Claim { topic: topic.to_owned(), copy_id, topic_id, source_topic_id };
            records.push((format!("{topic}/intent"), Some(encode(&intent)?)));
            // Without ids, the claim of a deleted topic would fit the new one.
            if self.claim(topic)?.is_some_and(|claim| claim.topic_id.is_nil()) {
                records.push((format!("{topic}/claim"), None));
            }
        }
        self.write(records).await
    }

    /// Returns the names of all claims.
    pub(crate) fn claimed(&self) -> Vec<String> {
        let table = lock(&self.0.table);
        table.values.keys().filter_map(|key| key.strip_suffix("/claim")).map(str::to_owned).collect()
    }

    /// Stores a claim, and removes the records of earlier copies with its name.
    pub(crate) async fn put_claim(&self, claim: &Claim) -> Result<(), ClusterError> {
        let (own, current) =
            (format!("{}/claim", claim.topic), format!("{}/{}/", claim.topic, claim.copy_id));
        let mut earlier = self.keys(&format!("{}/", claim.topic));
        earlier.retain(|key| *key != own && !key.starts_with(&current));
        let removed = earlier.into_iter().map(|key| (key, None));
        self.write([(own, Some(encode(claim)?))].into_iter().chain(removed).collect()).await
    }

    /// Removes all records with this name.
    pub(crate) async fn forget(&self, name: &str) -> Result<(), ClusterError> {
        // Without its claim, the other records of a topic have no effect.
        let mut keys = self.keys(&format!("{name}/"));
        keys.sort_by_key(|key| !key.ends_with("/claim"));
        self.write(keys.into_iter().map(|key| (key, None)).collect()).await
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0.table).values.is_empty()
    }

    /// Returns a record of a copy, or of one of its partitions.
    pub(crate) fn get<R: Record>(&self, copy: &Claim, index: Option<i32>) -> Result<Option<R>, ClusterError> {
        self.value(&key::<R>(copy, index))
    }

    /// Returns the records of one kind of all partitions of a copy.
    pub(crate) fn all<R: Record>(&self, copy: &Claim) -> Result<BTreeMap<i32, R>, ClusterError> {
        let (prefix, mut all) = (key::<R>(copy, None) + "/", BTreeMap::new());
        for key in self.keys(&prefix) {
            let index = key.strip_prefix(&prefix).and_then(|index| index.parse::<i32>().ok());
            all.extend(index.zip(self.value(&key)?));
        }
        Ok(all)
    }

    /// Stores or removes a record. Afterwards, the table contains the change.
    pub(crate) async fn put<R: Record>(
        &self,
        copy: &Claim,
        index: Option<i32>,
        record: Option<&R>,
    ) -> Result<(), ClusterError> {
        self.write(vec![(key::<R>(copy, index), record.map(encode).transpose()?)]).await
    }

    fn keys(&self, prefix: &str) -> Vec<String> {
        let table = lock(&self.0.table);
        let following = table.values.range(prefix.to_owned()..).map(|(key, _)| key);
        following.take_while(|key| key.starts_with(prefix)).cloned().collect()
    }

    fn value<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, ClusterError> {
        let Some(value) = lock(&self.0.table).values.get(key).cloned() else { return Ok(None) };
        match serde_json::from_slice::<Versioned<T>>(&value) {
            Ok(Versioned { version: VERSION, record }) => Ok(Some(record)),
            _ => Err(damaged(format!("its record {key:?} is damaged, or needs a later release of Verbatim"))),
        }
    }

    fn write(&self, records: Vec<(String, Option<Vec<u8>>)>) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            let mut results = Vec::new();
            lock(&self.0.queue).extend(records.into_iter().map(|(key, value)| {
                let (done, result) = oneshot::channel();
                results.push(result);
                Queued { key, value, done }
            }));
            // The request may contain the records of others, so it must outlive this call.
            tokio::spawn(self.clone().flush());
            for result in results {
                result.await.map_err(|_| unavailable("the mirror has ended".to_owned()))??;
            }
            Ok(())
        })
    }

    async fn flush(self) {
        let _turn = self.0.writing.lock().await;
        let mut queued = std::mem::take(&mut *lock(&self.0.queue));
        if queued.is_empty() {
            return;
        }
        let (mut rest, mut written) = (queued.as_slice(), Ok(()));
        while !rest.is_empty() && written.is_ok() {
            let mut bytes = 0_usize;
            let fitting = rest.iter().take_while(|one| {
                let before = bytes;
                bytes = bytes
                    .saturating_add(one.key.len())
                    .saturating_add(one.value.as_ref().map_or(0, Vec::len));
                before < BATCH_BYTES
            });
            let batch;
            (batch, rest) = rest.split_at(fitting.count());
            written = self.produce(batch).await;
        }
        let written = if written.is_ok() { self.sync().await } else { written };
        queued.drain(..).for_each(|one| _ = one.done.send(written.clone()));
    }

    async fn produce(&self, records: &[Queued]) -> Result<(), ClusterError> {
        let now = i64::try_from(now_ms()).unwrap_or(i64::MAX);
        let batch = (0..).zip(records).fold(BatchBuilder::new(0), |batch, (delta, one)| {
            batch.record(NewRecord {
                value: one.value.as_deref(),
                ..NewRecord::new(delta, now).key(one.key.as_bytes())
            })
        });
        let (batch, partition) = (Bytes::from(batch.build().map_err(damaged)?), partition());
        let read = |response: ProduceResponse| {
            let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
            match results.next().map_or(NOT_ANSWERED, |result| result.error_code) {
                0 => Ok(()),
                code => Err(code),
            }
        };
        let build = |leader: &PartitionInfo, _| {
            let mut request = requests::produce([(&partition, batch.clone())]);
            request.topic_data.iter_mut().for_each(|topic| topic.topic_id = leader.topic_id);
            request
        };
        self.0.cluster.call_leader(&format!("Produce to {STATE_TOPIC}"), &partition, 3, build, read).await
    }
}

fn partition() -> Partition {
    Partition { topic: STATE_TOPIC.to_owned(), index: 0 }
}

fn key<R: Record>(copy: &Claim, index: Option<i32>) -> String {
    let Claim { topic, copy_id, .. } = copy;
    match index {
        Some(index) => format!("{topic}/{copy_id}/{}/{index}", R::KIND),
        None => format!("{topic}/{copy_id}/{}", R::KIND),
    }
}

fn encode(record: &impl Serialize) -> Result<Vec<u8>, ClusterError> {
    serde_json::to_vec(&Versioned { version: VERSION, record }).map_err(damaged)
}

fn damaged(reason: impl std::fmt::Display) -> ClusterError {
    ClusterError::Contradictory(format!("topic {STATE_TOPIC}: {reason}"))
}

fn unavailable(last: String) -> ClusterError {
    ClusterError::Unavailable { what: format!("topic {STATE_TOPIC}"), attempts: 1, last }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
