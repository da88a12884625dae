//! Reads and writes the state topic, whose first partition is a table of JSON records.
//!
//! The keys are `TOPIC/intent`, `TOPIC/COPY-ID/KIND`, `TOPIC/COPY-ID/KIND/PARTITION`, and those of the [states]. Each value
//! is `{"version":1,"record":…}`, or has version 3. The second partition is for experiments whose results no one reads.

mod states;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError, Partition};
use verbatim_client::table::register::Proposal;
use verbatim_client::table::{self, Entry, Position};

use super::STATE_TOPIC;
use super::records::{Claim, CopyState, Record};

/// The versions of values. Format 2 has changed only keys.
const VERSION: u32 = 1;
const VERSION_3: u32 = 3;
/// The size of a batch, unless one record is larger.
const BATCH_BYTES: usize = 256 * 1024;

/// The contents of the state topic, as of the last [`Store::sync`]. Cheap to clone.
#[derive(Debug, Clone)]
pub(crate) struct Store(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    cluster: Cluster,
    table: Mutex<Table>,
    turns: table::Turns,
    queue: Mutex<Vec<Queued>>,
    /// Locked while records are written, so that those of many partitions share a request.
    writing: tokio::sync::Mutex<()>,
}

#[derive(Debug, Default)]
struct Table {
    values: BTreeMap<String, Box<[u8]>>,
    /// The current step of each name, with its state unless that is unreadable.
    states: BTreeMap<String, Proposal<Option<Arc<CopyState>>>>,
    /// The number of records about states that were read.
    revision: u64,
    /// A time before which all acknowledged records are included.
    as_of: Option<Instant>,
    position: Position,
}

#[derive(Default)]
struct Changes {
    stored: Table,
    removed: Vec<String>,
}

impl table::Changes for Changes {
    fn add(&mut self, _: i64, key: String, value: Option<&[u8]>) {
        match value {
            Some(value) => self.stored.insert(key, value.into()),
            None => {
                self.stored.values.remove(&key);
                self.removed.push(key);
            }
        }
    }
}

#[derive(Debug)]
struct Queued {
    entry: Entry,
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
            turns: table::Turns::default(),
            queue: Mutex::default(),
            writing: tokio::sync::Mutex::default(),
        }))
    }

    /// Reads all records that were acknowledged before this call. The table is empty if the topic does not exist.
    pub(crate) fn sync(&self) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            let Some(turn) = self.0.turns.next().await else { return Ok(()) };
            let begun = Instant::now();
            let from = self.position();
            match table::read(&self.0.cluster, &partition(), from).await {
                // A broker that has just started may not know the topic.
                Err(ClusterError::Unknown(_)) if from.offset == 0 => self.0.table.lock().as_of = Some(begun),
                read => self.apply(read?, begun),
            }
            turn.complete();
            Ok(())
        })
    }

    /// Returns a number that changes with the state of any name. It is 0 if there is none.
    pub(crate) fn revision(&self) -> u64 {
        self.0.table.lock().revision
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.table.lock().values.is_empty()
    }

    /// Returns true if the table was complete at most this long ago.
    pub(crate) fn is_newer_than(&self, age: Duration) -> bool {
        self.0.table.lock().as_of.is_some_and(|as_of| as_of.elapsed() < age)
    }

    fn position(&self) -> Position {
        self.0.table.lock().position
    }

    fn apply(&self, read: table::Read<Changes>, begun: Instant) {
        let table = &mut *self.0.table.lock();
        if read.is_whole {
            *table = Table { revision: table.revision, ..Table::default() };
        }
        read.changes.removed.iter().for_each(|key| _ = table.values.remove(key));
        table.append(read.changes.stored);
        table.position = read.position;
        table.as_of = table.as_of.max(Some(begun));
    }

    /// Returns the source of a topic that a mirror was about to create.
    pub(crate) fn intent(&self, topic: &str) -> Result<Option<Uuid>, ClusterError> {
        Ok(self.value::<Claim>(&format!("{topic}/intent"))?.map(|intent| intent.source_topic_id))
    }

    /// Records that these topics are about to be created for these sources, so that a later mirror can claim them.
    pub(crate) async fn put_intents(&self, topics: &[(&str, Uuid)]) -> Result<(), ClusterError> {
        let mut records = Vec::new();
        for &(topic, source_topic_id) in topics {
            let intent = Claim { source_topic_id, ..Claim::owner(topic.to_owned()) };
            records.push((format!("{topic}/intent"), Some(encode(&intent)?)));
        }
        self.write(records).await
    }

    /// Makes new topics ordinary ones, which a mirror continues instead of taking them for its own.
    pub(crate) async fn remove_intents(&self, topics: Vec<&str>) -> Result<(), ClusterError> {
        self.write(topics.into_iter().map(|topic| (format!("{topic}/intent"), None)).collect()).await
    }

    /// Removes all records of an [owner](Claim::owner).
    pub(crate) async fn forget(&self, owner: &Claim) -> Result<(), ClusterError> {
        self.write(self.keys(&format!("{}/", owner.topic)).into_iter().map(|key| (key, None)).collect()).await
    }

    /// Returns a record of a copy, or of one of its partitions.
    pub(crate) fn get<R: Record>(&self, copy: &Claim, index: Option<i32>) -> Result<Option<R>, ClusterError> {
        self.value(&key::<R>(copy, index))
    }

    /// Returns the records of one kind of all partitions of a copy.
    pub(crate) fn all<R: Record>(&self, copy: &Claim) -> Result<BTreeMap<i32, R>, ClusterError> {
        let prefix = key::<R>(copy, None) + "/";
        let mut all = BTreeMap::new();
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
        let encoded =
            record.map(|record| encode_as(if record.needs_format_3() { VERSION_3 } else { VERSION }, record));
        self.write(vec![(key::<R>(copy, index), encoded.transpose()?)]).await
    }

    fn keys(&self, prefix: &str) -> Vec<String> {
        let table = self.0.table.lock();
        let following = table.values.range(prefix.to_owned()..).map(|(key, _)| key);
        following.take_while(|key| key.starts_with(prefix)).cloned().collect()
    }

    fn value<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, ClusterError> {
        let Some(value) = self.0.table.lock().values.get(key).cloned() else { return Ok(None) };
        decode(&value).map(Some).ok_or_else(|| unreadable(key))
    }

    fn write(&self, records: Vec<Entry>) -> BoxFuture<'_, Result<(), ClusterError>> {
        Box::pin(async move {
            let mut results = Vec::new();
            self.0.queue.lock().extend(records.into_iter().map(|entry| {
                let (done, result) = oneshot::channel();
                results.push(result);
                Queued { entry, done }
            }));
            // The request may contain the records of others, so it must outlive this call.
            let (gathering, gathered) = oneshot::channel();
            tokio::spawn(self.clone().flush(gathered));
            // The other writes of this task join the request, instead of waiting for its round trips.
            tokio::task::yield_now().await;
            drop(gathering);
            for result in results {
                result.await.map_err(|_| unavailable("the mirror has ended".to_owned()))??;
            }
            Ok(())
        })
    }

    async fn flush(self, gathered: oneshot::Receiver<()>) {
        _ = gathered.await;
        let _turn = self.0.writing.lock().await;
        let queued = std::mem::take(&mut *self.0.queue.lock());
        let (entries, waiting): (Vec<_>, Vec<_>) =
            queued.into_iter().map(|one| (one.entry, one.done)).unzip();
        if entries.is_empty() {
            return;
        }
        let written = self.write_and_read(&entries).await;
        waiting.into_iter().for_each(|done| _ = done.send(written.clone()));
    }

    async fn write_and_read(&self, entries: &[Entry]) -> Result<(), ClusterError> {
        let begun = Instant::now();
        let cluster = &self.0.cluster;
        let of = partition();
        let written = Box::pin(table::write_entries(cluster, &of, entries, BATCH_BYTES));
        let tail = table::Tail::behind(written, (cluster, &of), self.position()).await?;
        let turn = self.0.turns.exclude().await;
        if let Some(tail) = tail.after(self.position()) {
            return table::read_to(cluster, &of, self.position(), tail)
                .await
                .map(|read| self.apply(read, begun));
        }
        drop(turn);
        self.sync().await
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

fn encode(record: &impl Serialize) -> Result<Bytes, ClusterError> {
    encode_as(VERSION, record)
}

fn encode_as(version: u32, record: &impl Serialize) -> Result<Bytes, ClusterError> {
    serde_json::to_vec(&Versioned { version, record }).map(Bytes::from).map_err(damaged)
}

fn decode<T: DeserializeOwned>(value: &[u8]) -> Option<T> {
    let Versioned { version, record } = serde_json::from_slice(value).ok()?;
    [VERSION, VERSION_3].contains(&version).then_some(record)
}

fn unreadable(key: &str) -> ClusterError {
    damaged(format!("its record {key:?} is damaged, or needs a later release of Verbatim"))
}

fn damaged(reason: impl std::fmt::Display) -> ClusterError {
    ClusterError::Contradictory(format!("topic {STATE_TOPIC}: {reason}"))
}

fn unavailable(last: String) -> ClusterError {
    ClusterError::Unavailable { what: format!("topic {STATE_TOPIC}"), attempts: 1, last }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::direct::records::{Checkpoint, HeldConfigs, Lowering};

    #[test]
    fn the_records_of_chains_in_format_3_are_read() {
        fn kept<R: Record>() -> Option<R> {
            let lines = include_str!("../../../../tests/kept/0.7.0/direct-records.txt").lines();
            decode(
                lines
                    .filter_map(|line| line.split_once(' '))
                    .find(|(kind, _)| *kind == R::KIND)?
                    .1
                    .as_bytes(),
            )
        }
        assert_eq!(kept::<HeldConfigs>().map(|held| held.needs_format_3()), Some(true));
        assert_eq!(kept(), Some(Lowering { own: Some("3".to_owned()), default: "2".to_owned() }));
        let chain = kept().map(|at: Checkpoint| (at.end, at.epoch, at.sequence, at.has_chain, at.chain.0));
        assert_eq!(chain, Some((9, 4, 5, true, vec![(2, 1), (3, 2)])));
    }
}
