//! A partition as its append thread owns it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use verbatim_batch::{Codec, HEADER_LEN};
use verbatim_compression::{InflateError, Inflater, deflate, inflate};
use verbatim_contract::{Comparison, CutPreview, Policy, ProducerState, Replica, Unreadable};
use verbatim_engine::{Incoming, Partition, Stamp, keys_of};
use verbatim_log::{ApplyError, Log, LogError, View};
use verbatim_metadata::rules;

use super::reader::Reader;
use super::role::Role;
use crate::catalogue::{PartitionId, State, Topic, module_keys};

/// A partition as its append thread owns it. A judge borrows it during a call.
pub struct LocalPartition(Box<Inner>);

struct Inner {
    id: PartitionId,
    log: Log,
    role: Role,
    reader: Arc<Reader>,
    /// The view for which [`LocalPartition::announce`] has last woken readers.
    announced: Arc<View>,
    topic: Arc<Topic>,
    policy: Policy,
    keys: Keys,
    sealed: bool,
    /// The log start of the source. The partition follows it up to the high watermark.
    source_start: i64,
    /// The highest leader epoch under which this host has led or followed.
    leader_epoch: i32,
    inflate_bytes_max: usize,
    segment_bytes_min: u32,
    /// Decompressed records of the current call, by batch index.
    reading: BTreeMap<u32, Result<Inflater, InflateError>>,
    /// The first read error during the current call.
    broken: Option<String>,
    /// The producer of the current call.
    client: String,
}

/// Identifies the module that has accepted the topic's module keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Keys {
    /// The topic has no module keys.
    None,
    /// No module has accepted them yet.
    Unread,
    /// The module with this stamp has accepted them.
    ReadBy(Stamp),
}

impl Keys {
    fn of(topic: &Topic) -> Self {
        if module_keys::of(&topic.values).next().is_none() { Self::None } else { Self::Unread }
    }
}

impl std::fmt::Debug for LocalPartition {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("OwnPartition").field("id", &self.0.id).finish_non_exhaustive()
    }
}

impl LocalPartition {
    pub(crate) fn new(
        id: PartitionId,
        topic: Arc<Topic>,
        (log, role): (Log, Role),
        inflate_bytes_max: usize,
        segment_bytes_min: u32,
    ) -> Self {
        let reader = Arc::new(Reader::new(log.reader(), role.clone(), Arc::clone(&topic), id.index));
        let policy = policy(&topic, id.index, &log, segment_bytes_min);
        let sealed = topic.state == State::Promoting;
        let keys = Keys::of(&topic);
        Self(Box::new(Inner {
            id,
            announced: log.view(),
            log,
            role,
            reader,
            topic,
            policy,
            keys,
            sealed,
            source_start: 0,
            leader_epoch: -1,
            inflate_bytes_max,
            segment_bytes_min,
            reading: BTreeMap::new(),
            broken: None,
            client: String::new(),
        }))
    }

    pub(crate) fn log(&self) -> &Log {
        &self.0.log
    }

    pub(crate) fn log_mut(&mut self) -> &mut Log {
        &mut self.0.log
    }

    /// Makes the log durable and moves the high watermark.
    pub(crate) fn flush(&mut self) -> Result<(), LogError> {
        let flushed = self.0.log.flush();
        self.advance();
        flushed
    }

    /// Moves the high watermark after a change of the log.
    pub(crate) fn advance(&mut self) {
        self.0.role.advance(&mut self.0.log);
    }

    /// Wakes waiting requests if the log has changed. Each of them would visit all its partitions.
    pub(crate) fn announce(&mut self) {
        let view = self.0.log.view();
        if !Arc::ptr_eq(&view, &self.0.announced) {
            self.0.announced = view;
            self.0.reader.wake();
        }
    }

    pub(crate) fn role(&self) -> &Role {
        &self.0.role
    }

    /// Returns the log start after the source has deleted everything below `source_start`. The log start never exceeds the
    /// high watermark in a cluster, because followers could not follow it.
    pub(crate) fn allowed_start(&mut self, source_start: i64) -> i64 {
        self.0.source_start = source_start;
        match &self.0.role {
            Role::Leader(_) => {
                let position = self.0.log.position();
                rules::log_start(position.start, source_start, position.high_watermark)
            }
            Role::Standalone { .. } | Role::NotLeader => source_start,
        }
    }

    /// Moves the log start to that of the source, as far as the high watermark allows.
    pub(crate) fn follow_source_start(&mut self) -> Result<(), ApplyError> {
        let start = self.0.log.position().start;
        let to = self.allowed_start(self.0.source_start);
        if to > start { self.0.log.advance_start(to) } else { Ok(()) }
    }

    /// Keeps the log start where it is until a mirror reports that of the source again. An unclean election may have lowered it.
    pub(crate) fn forget_source_start(&mut self) {
        self.0.source_start = 0;
    }

    /// Records a leader epoch under which this host leads or follows. Returns false if it knows a later one.
    pub(crate) fn observe_leader_epoch(&mut self, epoch: i32) -> bool {
        self.0.leader_epoch = self.0.leader_epoch.max(epoch);
        self.0.leader_epoch == epoch
    }

    /// Changes the role of this host, also for readers.
    pub(crate) fn set_role(&mut self, role: Role) {
        self.0.reader.set_role(role.clone());
        self.0.role = role;
        self.advance();
    }

    pub(crate) fn into_log(self) -> Log {
        self.0.log
    }

    pub(crate) fn reader(&self) -> &Arc<Reader> {
        &self.0.reader
    }

    pub(crate) fn topic(&self) -> &Arc<Topic> {
        &self.0.topic
    }

    pub(crate) fn policy(&self) -> &Policy {
        &self.0.policy
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.0.sealed
    }

    pub(crate) fn set_sealed(&mut self, sealed: bool) {
        self.0.sealed = sealed;
    }

    /// Applies changed topic configs.
    pub(crate) fn configure(&mut self, topic: &Arc<Topic>, log: &verbatim_log::Config) {
        self.0.topic = Arc::clone(topic);
        self.0.policy = policy(topic, self.0.id.index, &self.0.log, self.0.segment_bytes_min);
        self.0.keys = Keys::of(topic);
        self.0.log.configure(log);
    }

    /// Returns true if the topic has no module keys, or if this module has accepted them.
    pub(crate) fn are_keys_read_by(&self, module: Option<Stamp>) -> bool {
        self.0.keys == Keys::None || module.is_some_and(|module| self.0.keys == Keys::ReadBy(module))
    }

    /// Records that this module has accepted the topic's keys. A change of the configs resets this.
    pub(crate) fn set_keys_read_by(&mut self, module: Option<Stamp>) {
        self.0.keys = module.map_or(Keys::Unread, Keys::ReadBy);
    }

    /// Returns the leader epoch of the latest entry, or -1 if there is none.
    pub(crate) fn last_epoch(&self) -> i32 {
        self.0.log.epochs().last().map_or(-1, |entry| entry.epoch)
    }

    /// Ends a call. Discards decompressed records and returns the first read error that occurred while
    /// judging.
    pub(crate) fn end_call(&mut self) -> Option<String> {
        self.0.reading.clear();
        self.0.broken.take()
    }

    pub(crate) fn begin_call(&mut self, client: String) {
        self.0.client = client;
    }
}

impl Inner {
    /// Records a failed read, which invalidates the verdict, and returns a placeholder.
    fn noted<T>(&mut self, read: Result<T, LogError>, instead: T) -> T {
        read.unwrap_or_else(|error| {
            self.broken.get_or_insert_with(|| error.to_string());
            instead
        })
    }
}

impl Partition for LocalPartition {
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison {
        let log = &self.0.log;
        let compared = if log.keeps_received() {
            log.compare_received(&batch.bytes, batch.digest().as_bytes(), base_offset)
        } else {
            log.compare(&batch.bytes, base_offset)
        };
        self.0.noted(compared, Comparison::Overlaps(base_offset))
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        let preview = self.0.log.cut_preview(to);
        self.0.noted(preview, CutPreview { at_boundary: false, last_entry: None, highest_epoch_cut: None })
    }

    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        self.0.log.producer(producer_id).cloned()
    }

    /// Keeps the error, because the broker reports a disk failure after the call has ended.
    fn take_read_error(&mut self) -> Option<String> {
        self.0.broken.clone()
    }

    fn replicas(&mut self) -> Vec<Replica> {
        self.0.role.replicas(&self.0.log)
    }

    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        let limit = self.0.inflate_bytes_max;
        let reading = self.0.reading.entry(index).or_insert_with(|| {
            let payload = batch.bytes.slice(HEADER_LEN.min(batch.bytes.len())..);
            Inflater::new(batch.facts.header.attributes, payload, limit)
        });
        let piece = match reading {
            Ok(inflater) => inflater.next_piece(usize::try_from(max).unwrap_or(usize::MAX)).map(Vec::from),
            Err(error) => Err(error.clone()),
        };
        piece.map_err(unreadable)
    }

    fn inflated(&mut self, _index: u32, batch: &Incoming) -> Result<Bytes, Unreadable> {
        let payload = batch.bytes.slice(HEADER_LEN.min(batch.bytes.len())..);
        inflate(batch.facts.header.attributes, payload, self.0.inflate_bytes_max).map_err(unreadable)
    }

    fn has_hidden_bytes(&mut self, index: u32, _batch: &Incoming) -> bool {
        let reading = self.0.reading.get(&index).and_then(|reading| reading.as_ref().ok());
        reading.is_none_or(Inflater::has_hidden_bytes)
    }

    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        deflate(codec, plain).map_err(|error| error.to_string())
    }

    fn start_over(&mut self) {
        self.0.reading.clear();
    }

    fn config(&mut self, key: &str) -> Option<String> {
        module_keys::get(&self.0.topic.values, key).cloned()
    }

    fn keys(&mut self, module: &str) -> Vec<(String, String)> {
        keys_of(module, module_keys::of(&self.0.topic.values))
    }

    fn warn(&mut self, problem: &str) {
        tracing::warn!(topic = Partition::topic(self), problem, "a problem has begun");
    }

    fn client(&mut self) -> String {
        self.0.client.clone()
    }

    fn topic(&mut self) -> Option<String> {
        Some(self.0.topic.name.clone())
    }

    fn trace(&mut self, line: &str) {
        tracing::info!(topic = self.0.topic.name, partition = self.0.id.index, line, "module");
    }
}

fn unreadable(error: InflateError) -> Unreadable {
    match error {
        InflateError::Corrupt { .. } => Unreadable::Corrupt,
        InflateError::TooLarge { .. } => Unreadable::TooLarge,
        InflateError::UnknownCodec { .. } => Unreadable::UnknownCodec,
    }
}

/// Returns the topic's configs for the judge.
fn policy(topic: &Topic, index: u32, log: &Log, segment_bytes_min: u32) -> Policy {
    let config = &topic.config;
    Policy {
        exact: config.exact,
        rewind_truncate: config.rewind_truncate,
        validate_records: !config.exact || config.validate_exact_records,
        // Retries of a rewritten exact batch are only recognised by the digests of received batches.
        may_rewrite: config.may_rewrite && (!config.exact || log.keeps_received()),
        compacted: config.compacted,
        log_append_time: config.log_append_time,
        max_message_bytes: config.max_message_bytes,
        segment_bytes: config.segment_bytes.max(segment_bytes_min),
        before_max_ms: config.before_max_ms,
        after_max_ms: config.after_max_ms,
        min_insync: config.min_insync,
        topic_id: topic.id.as_u64_pair(),
        partition: index,
        config_generation: topic.generation,
    }
}
