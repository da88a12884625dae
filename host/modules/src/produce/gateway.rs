//! Lets modules judge the batches of producers, before a gateway forwards them.
//!
//! A module sees an empty partition of a normal topic. Sequence numbers, transactions and the topic's own limits are left to the broker.
//!
//! It chooses the producer's error after a refusal or a failure. It judges a batch again if a module fails on it, and refuses one from
//! which a module has dropped records.

mod pace;

use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{HEADER_LEN, Header, crc_matches, reseal};
use verbatim_client::cluster::Partition;
use verbatim_engine::contract::{Framing, Position, Request};
use verbatim_engine::registry::Awaited;
use verbatim_engine::{
    Call, Denied, Failure, Judge as _, Judged, Native, Placed, RefusedRecord, SlotJudge, fuse, refusal_code,
};
use verbatim_policy::ExactMirroring;
use verbatim_protocol::ErrorCode;
use verbatim_topics::TopicKeys;
use verbatim_topics::properties::DEFAULT_MODULE;

use self::pace::Pace;
use super::other_cluster::{Pool, RemoteLog, Rules, printable};
use crate::Modules;
pub use crate::deployments::trial::DROPS;
use crate::topic_configs::Properties;
pub use crate::topic_configs::keys::{deselect, is_watched};

/// How often a batch is judged, each time by a new instance, before a failure is final.
const ATTEMPTS: usize = 3;

/// The modules that a topic selects, with their keys.
#[derive(Clone, Debug)]
pub struct Selection(Arc<Rules>, Arc<Pace>);

impl Selection {
    pub fn new(properties: Properties) -> Result<Self, String> {
        let mut rules = Rules::new(&Arc::new(properties))?;
        rules.is_exact = false;
        rules.may_rewrite = true;
        Ok(Self(Arc::new(rules), Arc::default()))
    }

    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.0.names()
    }

    pub fn keys(&self, topic: &str, modules: &Modules, (name, described): (&str, &str)) -> Option<TopicKeys> {
        self.0.topic_keys(topic, modules, (name, described))
    }
}

/// Returns the id by which modules know a topic. A gateway only knows its name.
pub fn topic_id(name: &str) -> (u64, u64) {
    use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
    (0, BuildHasherDefault::<DefaultHasher>::default().hash_one(name))
}

/// The records for one partition in a Produce request.
pub struct Write {
    pub selection: Selection,
    pub partition: Partition,
    pub client: Arc<str>,
    pub records: Bytes,
    pub acks: i16,
    pub api_version: i16,
    /// The arrival of the request.
    pub arrival_ms: i64,
}

/// The error that a producer gets instead of the broker's response.
#[derive(Clone, Debug)]
pub struct Refusal {
    pub code: i16,
    pub text: String,
    pub records: Vec<RefusedRecord>,
    /// The name by which the topic selects the module that has refused the batch, or failed on it.
    pub module: Option<String>,
    /// The schema with which the batch can be judged again.
    pub awaited: Option<Box<Awaited>>,
    /// The text without the data of a record, if a rule has worded it.
    pub without_data: Option<Box<str>>,
    pub is_failure: bool,
}

/// The batch to forward instead of the received one, if a module has changed it.
pub type Verdict = Result<Option<Changed>, Refusal>;

/// A batch that modules have changed.
pub struct Changed {
    pub batch: Bytes,
    /// The names of those that have made it larger, for messages.
    pub enlarged_by: String,
}

impl Refusal {
    pub fn new(code: ErrorCode, text: impl Into<String>) -> Self {
        Self {
            code: code.number(),
            text: text.into(),
            records: Vec::new(),
            module: None,
            awaited: None,
            without_data: None,
            is_failure: false,
        }
    }

    /// Returns the text for logs.
    pub fn shown(&self) -> &str {
        self.without_data.as_deref().unwrap_or(&self.text)
    }

    /// Returns an error after which the producer tries again.
    pub fn retriable(text: impl Into<String>) -> Self {
        Self::new(ErrorCode::KafkaStorageError, text)
    }
}

#[derive(Debug)]
pub struct Admission {
    modules: Arc<Modules>,
    pool: Pool,
}

impl Admission {
    pub fn new(modules: Arc<Modules>) -> Arc<Self> {
        Arc::new(Self { modules, pool: Pool::default() })
    }

    /// Runs work that calls [`Self::judge`] on one of a few threads.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, String> {
        let admission = Arc::clone(self);
        self.pool.run(move || work(&admission)).await
    }

    /// Judges a batch on the caller's thread, unless that would keep it from its other clients.
    pub fn judge_briefly(&self, write: &Write) -> Option<Verdict> {
        write.selection.1.briefly(&write.records, || self.judge(write))
    }

    /// Judges a batch. Blocks the thread.
    pub fn judge(&self, write: &Write) -> Verdict {
        let take = |name: &String| {
            let missing = || Refusal::retriable(format!("the gateway has not loaded the module {name}"));
            self.pool.take(&self.modules, name).ok_or_else(missing)
        };
        let mut judges = write.selection.names().map(take).collect::<Result<Vec<_>, _>>()?;
        let judged = write.selection.1.measure(|| self.ask(&mut judges, write, ATTEMPTS));
        self.pool.give(judges);
        judged
    }

    fn ask(
        &self,
        judges: &mut [SlotJudge<RemoteLog>],
        write: &Write,
        attempts: usize,
    ) -> Result<Option<Changed>, Refusal> {
        let rules = &write.selection.0;
        let mut call = call(write);
        let mut partition = RemoteLog::new(rules, &write.partition, &write.client);
        let mut plan = None;
        let bundled = self.modules.get(DEFAULT_MODULE).and_then(|named| named.own_digest());
        let sent = Header::read(&write.records).map(|header| header.record_count);
        let mut dropping = None;
        let mut len = write.records.len();
        let mut enlarging = Vec::new();
        for (judge, name) in judges.iter_mut().zip(rules.names()) {
            let judged = match plan {
                None => match bundled {
                    Some(digest) => {
                        judge.judge_natively((digest, Native::new(ExactMirroring)), call, partition)
                    }
                    None => judge.judge(call, partition),
                },
                Some(plan) => judge.review(Judged { call, partition, verdict: Ok(plan) }),
            };
            // Only now is it certain which version has judged.
            rules.check_module(&self.modules, judge).map_err(Refusal::retriable)?;
            (call, partition, plan) = match judged.verdict {
                Ok(plan) => (judged.call, judged.partition, Some(plan)),
                // A retry by the producer could be overtaken by its later batches.
                Err(Denied::Failed(_)) if attempts > 1 && !fuse::is_blown() => {
                    return self.ask(judges, write, attempts - 1);
                }
                Err(denied) => return Err(Refusal { module: Some(name.clone()), ..refusal(judge, &denied) }),
            };
            let placed = plan.as_ref().and_then(|plan| plan.appends().first());
            dropping = dropping.or((placed.map(|placed| placed.header.record_count) != sent).then_some(name));
            let before =
                std::mem::replace(&mut len, placed.map_or(0, |placed| HEADER_LEN + placed.payload.len()));
            enlarging.extend((len > before).then_some(name.as_str()));
        }
        let judged = match (plan.as_ref().map(|plan| plan.appends()), call.batches.as_slice()) {
            (Some([placed]), [shown]) if shown.bytes.len() == write.records.len() => {
                forwarded(&write.records, &shown.bytes, placed)
            }
            _ => Err(Refusal::new(
                ErrorCode::InvalidRecord,
                "a request must have one batch for each partition",
            )),
        };
        let changed = judged.map_err(|refusal| Refusal { module: dropping.cloned(), ..refusal })?;
        Ok(changed.map(|batch| Changed { batch, enlarged_by: enlarging.join(" and ") }))
    }
}

fn call(write: &Write) -> Call {
    let policy = write.selection.0.policy(topic_id(&write.partition.topic), write.partition.index);
    let position = Position {
        start: 0,
        end: 0,
        high_watermark: 0,
        stable_offset: 0,
        last_entry: None,
        epoch_before_end: -1,
        shown_epoch: 0,
    };
    let request = Request {
        now_ms: write.arrival_ms,
        acks: write.acks,
        api_version: write.api_version,
        transactional: false,
        framing: Framing::Complete,
        has_tag: false,
        source_topic_matches: true,
        expected_end: -1,
        epoch_before: -1,
        source_start: -1,
        source_end: -1,
        source_epoch: -1,
        end_to: None,
        truncate_to: None,
    };
    Call::new(policy, position, request, Vec::new(), &outside_transaction(&write.records), |_| None)
}

/// Clears the flag of a transactional batch, which admission modules refuse for lack of a coordinator. Damage remains visible.
fn outside_transaction(batch: &Bytes) -> Bytes {
    let Some(header) = Header::read(batch).filter(|header| header.attributes.is_transactional()) else {
        return batch.clone();
    };
    let header = Header { attributes: header.attributes.with_transactional(false), ..header };
    let payload = batch.get(HEADER_LEN..).unwrap_or_default();
    if crc_matches(batch) { sealed(&header, payload) } else { [&header.to_bytes(), payload].concat().into() }
}

/// Returns the changed batch with the producer's own flags and position.
fn forwarded(received: &[u8], shown: &[u8], placed: &Placed) -> Result<Option<Bytes>, Refusal> {
    let is_same = shown
        .get(HEADER_LEN..)
        .is_some_and(|payload| std::ptr::eq(payload, &*placed.payload) || *payload == placed.payload);
    match Header::read(received).filter(|header| header.record_count == placed.header.record_count) {
        None => Err(Refusal::new(ErrorCode::InvalidRecord, DROPS)),
        Some(_) if is_same => Ok(None),
        Some(header) => {
            Ok(Some(sealed(&Header { batch_length: placed.header.batch_length, ..header }, &placed.payload)))
        }
    }
}

fn sealed(header: &Header, payload: &[u8]) -> Bytes {
    let mut batch = [&header.to_bytes(), payload].concat();
    // If this fails, the checksum is wrong, so that the batch is refused.
    let _ = reseal(&mut batch);
    batch.into()
}

fn refusal(judge: &mut SlotJudge<RemoteLog>, denied: &Denied) -> Refusal {
    let shown = judge.take_findings().refusal;
    let described = judge.describe();
    let module = format!("module {} {}", described.name, described.version);
    let cause = printable(&denied.to_string());
    match denied {
        Denied::Refused(refusal) => Refusal {
            code: refusal_code(refusal.reason).number,
            text: format!("{cause}, refused by {module}"),
            records: judge.refused_records(),
            module: None,
            awaited: judge.awaited().map(Box::new),
            without_data: shown.map(|shown| format!("{}, refused by {module}", printable(&shown)).into()),
            is_failure: false,
        },
        Denied::Failed(Failure::Start { .. }) => {
            Refusal { is_failure: true, ..Refusal::retriable(format!("{module}: {cause}")) }
        }
        Denied::Failed(_) => Refusal {
            is_failure: !fuse::is_blown(),
            records: Vec::from_iter(
                judge.trapped_on().map(|record| RefusedRecord::new(record, cause.clone())),
            ),
            ..Refusal::new(ErrorCode::InvalidRecord, format!("{module} cannot judge the batch: {cause}"))
        },
    }
}
