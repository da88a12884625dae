//! The topic that the gateways of a cluster share. The crate of the gateway describes the keys outside of `switch/`.
//!
//! | key after `switch/` | value, as JSON |
//! |---|---|
//! | `route/STEP/TRY` | the register with the [`Route`](crate::Route) |
//! | `gateway/ID/STEP` | the report of a gateway that follows this step |
//! | `standby/CLUSTER/KEY` | a record of another cluster's rules, as it is there |
//! | `last/CLUSTER/ID/TRY/PIECE` | a piece of the last report of a gateway that has lost another cluster |
//! | `other-era` | the latest era of the cluster whose rules it has, unless that is 0 |
//! | `origin` | the cluster from which the rules in force were copied |
//! | `lost`, `accepted` | the sign of lost records, and the log start at which the operator has accepted a loss |
//! | `used/KIND/NAME` | the last use of a [`Resource`](crate::Resource) |
//! | `used/access/APPLICATION OPERATION NAME` | the same for one application, with tabs between the parts |
//! | `used/refusal/APPLICATION CLUSTER API CODE NAME` | the last time at which a cluster has refused such a request |
//! | `used/command` | the options of the last command that has begun a switch |
//! | `era/ERA/handover/ATTEMPT/PIECE` | a piece of the [`Handover`](crate::Handover) |
//! | `era/ERA/placement/ATTEMPT/PIECE` | a piece of the placement of all waves after the switch to this era |
//! | `era/ERA/complete` | the sign that a command has completed the return to this era |
//! | `era/ERA/finished` | the sign that the migration which has led to this era has ended |
//! | `claim/KIND/NAME/1/TRY` | the register with the era of a name that was first used between two waves |
//! | `owner/TOPIC/1/TRY` | the register in which release 0.5.0 has the cluster of such a topic |
//! | `placeholder/TOPIC` | the sign that a gateway has created this topic as an empty placeholder |
//! | `renewal/TOPIC` | the sign that a command is deleting this placeholder and creating it again |
//! | `commits/GROUP` | the commits of a group that the other cluster owns |
//! | `era/ERA/retired/USER` | the sign that a password has changed here, so that the one of the former cluster is refused |
//! | `era/ERA/lost/PIECE` | a piece of the [`Losses`](crate::Losses) of a fail-over |
//! | `era/ERA/idle/ROUND/TRANSACTIONAL-ID` | a [`Transactor`](crate::Transactor) from before the hold |
//! | `era/ERA/group/GROUP/state/STEP/TRY` | the register with the progress of a group |
//! | `era/ERA/group/GROUP/present/MEMBER`, `../committed/MEMBER`, `../revoked/MEMBER` | the progress of its members |
//! | `era/ERA/group/GROUP/reset/TOPIC/PARTITION` | the client that is about to reset its position there |
//!
//! A [register](table::register) changes only by compare-and-set.

mod combining;
mod content;
mod log_end;
mod topic;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use verbatim_client::BoxFuture;
use verbatim_client::cluster::{At, Cluster, ClusterConfig, ClusterError, Partition};
pub use verbatim_client::table::Entry;
use verbatim_client::table::register::{Proposal, step_of};
use verbatim_client::table::{self, Position, Tail, Turns};
use verbatim_protocol::names::GATEWAYS_TOPIC;

use self::combining::Combiner;
pub(crate) use self::content::{
    ACCEPTED, ANNOUNCED, Content, LAST_REPORTS, OTHER_ERA, REGISTRATIONS, STANDBY, is_rule,
};
use self::content::{Changes, Record};
use crate::ignored::Ignored as _;
use crate::records::encoding::{BATCH_BYTES, decode, proposal};

#[derive(Debug)]
pub(crate) struct Store {
    reading: Cluster,
    /// A separate client, so that reads do not queue behind a write that waits for replicas or a quota.
    writing: Cluster,
    combiner: Combiner,
    is_prepared: AtomicBool,
    turns: Turns,
    content: Mutex<Content>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Pace {
    /// A read fetches only if there are new records, so that a quota on fetches does not delay leases.
    Usual,
    /// A read fetches without waiting for the end offset, which saves a round trip.
    Hurried,
}

/// The value of a register.
pub(crate) struct Current<T> {
    pub(crate) step: u64,
    /// The time since this process has read it first.
    pub(crate) age: Duration,
    pub(crate) value: T,
}

impl Store {
    pub(crate) fn new(config: &ClusterConfig) -> Self {
        let [reading, writing] = [config; 2].map(|config| Cluster::new(config.clone()));
        Self {
            reading,
            writing,
            combiner: Combiner::default(),
            is_prepared: AtomicBool::new(false),
            turns: Turns::default(),
            content: Mutex::default(),
        }
    }

    /// Returns the topic as it was read last.
    pub(crate) fn content(&self) -> MutexGuard<'_, Content> {
        self.content.lock()
    }

    /// Reads all records that were acknowledged before this call, unless the content says that the leader lags.
    pub(crate) async fn sync(&self) -> anyhow::Result<()> {
        self.sync_in(Pace::Usual).await
    }

    pub(crate) fn sync_in(&self, pace: Pace) -> BoxFuture<'_, anyhow::Result<()>> {
        Box::pin(async move {
            let Some(turn) = self.turns.next().await else { return Ok(()) };
            let begun = Instant::now();
            let from = self.position();
            let of = partition();
            let mut is_lagging = false;
            let end = Box::pin(async {
                let end = log_end::find(&self.reading, &of, from.offset).await?;
                is_lagging = end.is_lagging;
                Ok(end.offset)
            });
            let tail = match pace {
                Pace::Usual => end.await.map(Tail::unfetched),
                Pace::Hurried => Tail::behind(end, (&self.reading, &of), from).await,
            };
            self.read_to(tail.map_err(|error| self.explained(&error))?, begun, is_lagging).await?;
            turn.complete();
            Ok(())
        })
    }

    fn position(&self) -> Position {
        self.content().position.unwrap_or_default()
    }

    /// Reads up to an end offset that was requested at the time `begun`. The caller must hold a turn of `self.turns`.
    async fn read_to(&self, tail: Tail, begun: Instant, is_lagging: bool) -> anyhow::Result<()> {
        let from = self.position();
        let read = async {
            let read = table::read_to::<Changes>(&self.reading, &partition(), from, tail).await?;
            Ok((if read.is_whole { self.log_start().await? } else { 0 }, read))
        };
        let (start, read) = read.await.map_err(|error| self.explained(&error))?;
        let mut content = self.content();
        content.is_replaced |= !from.topic_id.is_nil() && from.topic_id != read.position.topic_id;
        ensure!(
            !content.is_replaced && from.offset <= read.position.offset,
            "the topic {GATEWAYS_TOPIC} at {} was replaced or has lost records: restart all gateways",
            self.address()
        );
        content.apply(read);
        content.start = content.start.max(start);
        content.as_of = content.as_of.max(Some(begun));
        content.is_lagging = is_lagging;
        Ok(())
    }

    /// Updates the log start offset, which shows whether records were deleted. Reads the topic before it stores the
    /// offset, so that records which were only compacted away do not count as lost.
    pub(crate) async fn sync_start(&self) -> anyhow::Result<()> {
        let start = self.log_start().await.map_err(|error| self.explained(&error))?;
        self.sync().await?;
        let mut content = self.content();
        content.start = content.start.max(start);
        Ok(())
    }

    async fn log_start(&self) -> Result<i64, ClusterError> {
        table::offset(&self.reading, &partition(), At::Earliest).await
    }

    /// Writes records in their order, and updates the content so that it includes them.
    pub(crate) fn write<'a>(&'a self, entries: &'a [Entry]) -> BoxFuture<'a, anyhow::Result<()>> {
        Box::pin(async move {
            if entries.is_empty() {
                return Ok(());
            }
            let begun = Instant::now();
            let of = partition();
            let tail =
                Tail::behind(Box::pin(self.append(entries)), (&self.writing, &of), self.position()).await;
            let tail = tail.map_err(|error| self.explained(&error))?;
            let turn = self.turns.exclude().await;
            if let Some(tail) = tail.after(self.position()).filter(|_| !self.content().is_lagging) {
                return self.read_to(tail, begun, false).await;
            }
            drop(turn);
            self.sync().await
        })
    }

    /// Opens the connection for writes, so that the first one need not wait for it. That write reports any error.
    pub(crate) async fn connect_for_writes(&self) {
        table::offset(&self.writing, &partition(), At::Earliest)
            .await
            .ignored("the connection for writes is not open yet");
    }

    /// Writes like [`Self::write`], but shares a request with concurrent callers. The records may be split between two
    /// batches.
    pub(crate) async fn write_combined(&self, entries: Vec<Entry>) -> anyhow::Result<()> {
        if entries.is_empty() {
            return Ok(());
        }
        let written =
            self.combiner.write(entries, |all| async move { self.append(&all).await.map(drop) }).await;
        written.map_err(|error| self.explained(&error))?;
        self.sync().await
    }

    async fn append(&self, entries: &[Entry]) -> Result<i64, ClusterError> {
        table::write_entries(&self.writing, &partition(), entries, BATCH_BYTES).await
    }

    /// Returns true if the cluster denies this user the topic.
    pub(crate) async fn is_denied(&self) -> bool {
        let read = table::read::<Changes>(&self.reading, &partition(), Position::default()).await;
        read.is_err_and(|error| error.is_unauthorized())
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_slice(&self.content().records.get(key)?.value).ok()
    }

    /// Returns the time since this process has read the last record with this key.
    pub(crate) fn age(&self, key: &str) -> Option<Duration> {
        Some(self.content().records.get(key)?.read.elapsed())
    }

    /// Returns the keys with this beginning, and their values.
    pub(crate) fn under(&self, prefix: &str) -> BTreeMap<String, Bytes> {
        self.records_under(prefix).into_iter().map(|(key, record)| (key, record.value)).collect()
    }

    /// Returns the records that delete all keys with this beginning.
    pub(crate) fn removal(&self, prefix: &str) -> Vec<Entry> {
        self.content().under(prefix).map(|(key, _)| (key.clone(), None)).collect()
    }

    /// Reads a value that was stored as [`pieces`].
    pub(crate) fn whole<T: DeserializeOwned>(&self, prefix: &str) -> anyhow::Result<T> {
        decode(prefix, &Vec::from_iter(self.under(prefix).into_values()).concat())
    }

    fn records_under(&self, prefix: &str) -> Vec<(String, Record)> {
        self.content().under(prefix).map(|(key, record)| (key.clone(), record.clone())).collect()
    }

    /// Returns the value of the register whose keys have this beginning.
    pub(crate) fn current<T: DeserializeOwned>(&self, register: &str) -> anyhow::Result<Option<Current<T>>> {
        let mut records = self.records_under(register);
        records.sort_by_key(|(_, record)| record.offset);
        let proposals = records
            .into_iter()
            .filter_map(|(key, value)| Some(Proposal { step: step_of(register, &key)?, value }));
        let Some(Proposal { step, value: first }) = proposals.reduce(Proposal::against) else {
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
        self.write(&self.replacement(register, step, value)).await?;
        self.is_current(register, step, value)
    }

    /// Returns the records that propose the value of a step, and then delete the earlier steps.
    pub(crate) fn replacement(&self, register: &str, step: u64, value: &impl Serialize) -> Vec<Entry> {
        let earlier = self.under(register).into_keys().filter(|key| step_of(register, key) < Some(step));
        [proposal(register, step, value)].into_iter().chain(earlier.map(|key| (key, None))).collect()
    }

    pub(crate) fn is_current<T: DeserializeOwned + PartialEq>(
        &self,
        register: &str,
        step: u64,
        value: &T,
    ) -> anyhow::Result<bool> {
        Ok(self
            .current::<T>(register)?
            .is_some_and(|current| current.step == step && current.value == *value))
    }

    fn address(&self) -> String {
        self.reading.config().bootstrap.join(",")
    }

    fn explained(&self, error: &ClusterError) -> anyhow::Error {
        let address = self.address();
        let cause = error.cause();
        match error {
            ClusterError::Unknown(_) => anyhow!("the topic {GATEWAYS_TOPIC} is missing at {address}"),
            _ if error.is_unauthorized() => anyhow!(
                "cannot use the topic {GATEWAYS_TOPIC} at {address}: {cause}; grant this user Create, Read, Write and DescribeConfigs on it"
            ),
            _ => anyhow!("cannot use the topic {GATEWAYS_TOPIC} at {address}: {cause}"),
        }
    }
}

fn partition() -> Partition {
    Partition { topic: GATEWAYS_TOPIC.to_owned(), index: 0 }
}
