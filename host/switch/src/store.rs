//! The records about switches in the topic of the gateways. All values are JSON.
//!
//! | key after `switch/` | value |
//! |---|---|
//! | `route/STEP/TRY` | the register with the [`Route`](crate::Route) |
//! | `gateway/ID/STEP` | the report of a gateway that follows this step |
//! | `used/KIND/NAME` | the last use of a [`Resource`](crate::Resource) |
//! | `era/ERA/handover/ATTEMPT/PIECE` | a piece of the [`Handover`](crate::Handover) |
//! | `era/ERA/group/GROUP/state/STEP/TRY` | the register with the progress of a group |
//! | `era/ERA/group/GROUP/present/MEMBER`, `../committed/MEMBER`, `../revoked/MEMBER` | the progress of its members |
//! | `era/ERA/group/GROUP/reset/TOPIC/PARTITION` | the client that is about to reset its position there |
//!
//! In a register, the first record of the highest step is current. No key of it is written twice, so compaction keeps this order.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_client::cluster::{Cluster, ClusterConfig, ClusterError, Partition};
use verbatim_client::table::{self, Position};
use verbatim_protocol::clock::now_ms;
use verbatim_protocol::names::GATEWAYS_TOPIC;

use crate::lock;

/// The beginning of all keys about switches.
pub const PREFIX: &str = "switch/";
/// The size of a batch, unless one record is larger.
pub(crate) const BATCH_BYTES: usize = 512 << 10;
/// Completes the key of a proposal. Each try to write it replaces this by a new id.
const TRY: &str = "/\0";

/// A key and its value. `None` deletes the key.
pub(crate) type Entry = (String, Option<Bytes>);

#[derive(Debug)]
pub(crate) struct Store {
    reading: Cluster,
    /// Has its own connections, because a write waits for replicas.
    writing: Cluster,
    /// The beginning of the keys that are kept in memory.
    kept: &'static str,
    /// Locked while the topic is read. Also has the time at which the last read began.
    position: tokio::sync::Mutex<Option<(Position, Instant)>>,
    /// The end of the topic at the last read.
    end: Mutex<Option<i64>>,
    records: Mutex<BTreeMap<String, Record>>,
}

#[derive(Clone, Debug)]
struct Record {
    offset: i64,
    read: Instant,
    value: Bytes,
}

#[derive(Default)]
struct Changes(BTreeMap<String, Option<Record>>);

impl table::Changes for Changes {
    fn add(&mut self, offset: i64, key: String, value: Option<&[u8]>) {
        self.0.insert(
            key,
            value.map(|value| Record { offset, read: Instant::now(), value: Bytes::copy_from_slice(value) }),
        );
    }
}

/// The value of a register.
pub(crate) struct Current<T> {
    pub(crate) step: u64,
    /// The time since this process has read it first.
    pub(crate) age: Duration,
    pub(crate) value: T,
}

impl Store {
    pub(crate) fn new(config: &ClusterConfig, kept: &'static str) -> Self {
        let [reading, writing] = [config; 2].map(|config| Cluster::new(config.clone()));
        Self {
            reading,
            writing,
            kept,
            position: Default::default(),
            end: Mutex::default(),
            records: Mutex::default(),
        }
    }

    /// Reads all records that were acknowledged before this call.
    pub(crate) async fn sync(&self) -> anyhow::Result<()> {
        let (asked, mut last) = (Instant::now(), self.position.lock().await);
        if last.is_some_and(|(_, begun)| begun > asked) {
            return Ok(());
        }
        let (begun, from) = (Instant::now(), last.map(|(position, _)| position).unwrap_or_default());
        let read = table::read::<Changes>(&self.reading, &partition(), from)
            .await
            .map_err(|error| self.explained(&error))?;
        ensure!(
            (from.topic_id.is_nil() || from.topic_id == read.position.topic_id)
                && from.offset <= read.position.offset,
            "the topic {GATEWAYS_TOPIC} was replaced or has lost records: restart all gateways"
        );
        let mut records = lock(&self.records);
        if read.is_whole {
            records.clear();
        }
        for (key, record) in read.changes.0.into_iter().filter(|(key, _)| key.starts_with(self.kept)) {
            match record {
                Some(record) => records.insert(key, record),
                None => records.remove(&key),
            };
        }
        (*last, *lock(&self.end)) = (Some((read.position, begun)), Some(read.position.offset));
        Ok(())
    }

    pub(crate) fn was_read(&self) -> bool {
        lock(&self.end).is_some()
    }

    /// Returns true if the topic has never had a record.
    pub(crate) fn is_blank(&self) -> bool {
        *lock(&self.end) == Some(0)
    }

    /// Writes records in their order, and reads them.
    pub(crate) async fn write(&self, mut entries: &[Entry]) -> anyhow::Result<()> {
        while !entries.is_empty() {
            let mut bytes = 0;
            let fitting = entries.iter().take_while(|(key, value)| {
                bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                bytes <= BATCH_BYTES
            });
            let now;
            (now, entries) = entries.split_at(fitting.count().max(1));
            table::write(&self.writing, &partition(), || batch(now))
                .await
                .map_err(|error| self.explained(&error))?;
            if entries.is_empty() {
                self.sync().await?;
            }
        }
        Ok(())
    }

    /// Returns true if the cluster denies this user the topic.
    pub(crate) async fn is_denied(&self) -> bool {
        let read = table::read::<Changes>(&self.reading, &partition(), Position::default()).await;
        read.is_err_and(|error| error.is_unauthorized())
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_slice(&lock(&self.records).get(key)?.value).ok()
    }

    /// Returns the time since this process has read the last record with this key.
    pub(crate) fn age(&self, key: &str) -> Option<Duration> {
        Some(lock(&self.records).get(key)?.read.elapsed())
    }

    /// Returns the keys with this beginning, and their values.
    pub(crate) fn under(&self, prefix: &str) -> BTreeMap<String, Bytes> {
        self.records_under(prefix).into_iter().map(|(key, record)| (key, record.value)).collect()
    }

    fn records_under(&self, prefix: &str) -> Vec<(String, Record)> {
        let records = lock(&self.records);
        let found = records.range(prefix.to_owned()..).take_while(|(key, _)| key.starts_with(prefix));
        found.map(|(key, record)| (key.clone(), record.clone())).collect()
    }

    /// Returns the value of the register whose keys have this beginning.
    pub(crate) fn current<T: DeserializeOwned>(&self, register: &str) -> anyhow::Result<Option<Current<T>>> {
        let proposals = self
            .records_under(register)
            .into_iter()
            .filter_map(|(key, record)| Some((number_after(register, &key)?, record)));
        let Some((step, first)) =
            proposals.max_by_key(|(step, record)| (*step, std::cmp::Reverse(record.offset)))
        else {
            return Ok(None);
        };
        Ok(Some(Current { step, age: first.read.elapsed(), value: decode(register, &first.value)? }))
    }

    /// Proposes the value of a step. Returns true if it is current afterwards. After an error, it may still win.
    pub(crate) async fn propose<T: Serialize + DeserializeOwned + PartialEq>(
        &self,
        register: &str,
        step: u64,
        value: &T,
    ) -> anyhow::Result<bool> {
        let earlier = self.under(register).into_keys().filter(|key| number_after(register, key) < Some(step));
        let proposal = entry(format!("{register}{step}{TRY}"), value);
        self.write(&Vec::from_iter([proposal].into_iter().chain(earlier.map(|key| (key, None))))).await?;
        Ok(self
            .current::<T>(register)?
            .is_some_and(|current| current.step == step && current.value == *value))
    }

    fn explained(&self, error: &ClusterError) -> anyhow::Error {
        let remedy = if error.is_unauthorized() { "; grant this user Read and Write on it" } else { "" };
        anyhow!(
            "cannot use the topic {GATEWAYS_TOPIC} at {}: {}{remedy}",
            self.reading.config().bootstrap.join(","),
            error.cause()
        )
    }
}

pub(crate) fn entry(key: String, value: &impl Serialize) -> Entry {
    (key, Some(serde_json::to_vec(value).unwrap_or_default().into()))
}

pub(crate) fn decode<T: DeserializeOwned>(key: &str, value: &[u8]) -> anyhow::Result<T> {
    serde_json::from_slice(value).with_context(|| {
        format!("the record {key} in {GATEWAYS_TOPIC} is damaged, or needs a later release of Verbatim")
    })
}

pub(crate) fn number_after(prefix: &str, key: &str) -> Option<u64> {
    key.strip_prefix(prefix)?.split('/').next()?.parse().ok()
}

fn batch(entries: &[Entry]) -> Bytes {
    let complete = |(key, _): &Entry| {
        key.strip_suffix(TRY).map_or_else(|| key.clone(), |key| format!("{key}/{}", Uuid::new_v4().simple()))
    };
    let keys = Vec::from_iter(entries.iter().map(complete));
    table::batch(now_ms(), keys.iter().zip(entries).map(|(key, (_, value))| (key.as_str(), value.as_deref())))
}

fn partition() -> Partition {
    Partition { topic: GATEWAYS_TOPIC.to_owned(), index: 0 }
}
