//! Partitions, requests and batches for tests.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use verbatim_batch::{BatchBuilder, NewRecord};
use verbatim_contract::{
    Batch, Callbacks, Description, EpochEntry, Membership, Policy, Position, ProducePath, Refusal, Replica,
    Request,
};
use verbatim_engine::{Budgets, Engine, EngineSettings, Limits, Memory, Module, plain_request};

pub(crate) fn engine() -> Engine {
    Engine::new(Limits::default()).unwrap()
}

/// Returns an engine whose deadlines end no call before it has exhausted its stack. On a virtual machine, the first touch of
/// the stack's pages can take longer than the default budget.
pub(crate) fn patient_engine() -> Engine {
    let mut budgets = Budgets::default();
    budgets.record_time = Some(Duration::from_secs(1));
    Engine::with_budgets(EngineSettings::default(), budgets).unwrap()
}

/// Returns the module, which is compiled once for all tests.
pub(crate) fn exact_mirroring() -> &'static Module {
    static MODULE: LazyLock<Module> =
        LazyLock::new(|| Module::load(&engine(), verbatim_artifact::exact_mirroring().unwrap()).unwrap());
    &MODULE
}

/// Returns the module, which is compiled once for all tests.
pub(crate) fn hostile() -> &'static Module {
    static MODULE: LazyLock<Module> =
        LazyLock::new(|| Module::load(&engine(), verbatim_artifact::hostile().unwrap()).unwrap());
    &MODULE
}

/// Returns the hostile module in the [`patient_engine`].
pub(crate) fn unhurried_hostile() -> &'static Module {
    static MODULE: LazyLock<Module> =
        LazyLock::new(|| Module::load(&patient_engine(), verbatim_artifact::hostile().unwrap()).unwrap());
    &MODULE
}

/// Loads the same module from a file with another digest.
pub(crate) fn relabelled(module: &[u8], label: u8) -> Module {
    // A custom section: id 0, length 3, a name of one byte, and one byte of data.
    let file = [module, &[0, 3, 1, b'l', label]].concat();
    Module::load(&engine(), &file).unwrap()
}

/// Replaces a text in a module's file with another one of the same length.
pub(crate) fn replaced(module: &[u8], from: &str, to: &str) -> Vec<u8> {
    assert_eq!(from.len(), to.len());
    let mut bytes = module.to_vec();
    let mut count = 0;
    for at in 0..bytes.len() - from.len() {
        if &bytes[at..at + from.len()] == from.as_bytes() {
            bytes[at..at + from.len()].copy_from_slice(to.as_bytes());
            count += 1;
        }
    }
    assert!(count > 0, "{from} is in the module");
    bytes
}

pub(crate) fn policy(exact: bool) -> Policy {
    Policy {
        exact,
        rewind_truncate: true,
        validate_records: !exact,
        may_rewrite: false,
        compacted: false,
        log_append_time: false,
        max_message_bytes: 1 << 20,
        segment_bytes: 1 << 30,
        before_max_ms: i64::MAX,
        after_max_ms: i64::MAX,
        min_insync: 1,
        topic_id: (1, 2),
        partition: 0,
        config_generation: 1,
    }
}

pub(crate) fn exact() -> Memory {
    Memory::new(policy(true))
}

pub(crate) fn normal() -> Memory {
    Memory::new(policy(false))
}

/// Returns a request without a tag.
pub(crate) fn request() -> Request {
    Request { api_version: 11, ..plain_request(1_700_000_000_000) }
}

/// Returns a tagged request that fits the state of `memory`. The source is at `source` (its end and epoch).
pub(crate) fn tagged(memory: &Memory, source: (i64, i32)) -> Request {
    Request {
        has_tag: true,
        expected_end: memory.end,
        epoch_before: memory.epochs.before(memory.end),
        source_end: source.0,
        source_epoch: source.1,
        ..request()
    }
}

/// Returns a batch of `count` records.
pub(crate) fn batch(base: i64, epoch: i32, count: i32) -> Vec<u8> {
    valued(base, epoch, count, b"value")
}

/// Returns a batch of `count` records with this value.
pub(crate) fn valued(base: i64, epoch: i32, count: i32, value: &[u8]) -> Vec<u8> {
    let builder = BatchBuilder::new(base).leader_epoch(epoch);
    let record = |delta| NewRecord::new(delta, 1_700_000_000_000).key(b"key").value(value);
    (0..count).fold(builder, |builder, delta| builder.record(record(delta))).build().unwrap()
}

pub(crate) fn run(batches: &[Vec<u8>]) -> Bytes {
    Bytes::from(batches.concat())
}

pub(crate) fn entry(epoch: i32, start: i64) -> EpochEntry {
    EpochEntry { epoch, start }
}

/// Returns a text with all state of a partition that a request could change.
pub(crate) fn fingerprint(memory: &Memory) -> String {
    let Memory { start, end, high_watermark, epochs, shown_epoch, stored, source, .. } = memory;
    format!("{start} {end} {high_watermark} {epochs:?} {shown_epoch} {stored:?} {source:?}")
}

/// A policy defined by a closure.
pub(crate) struct Script<F>(pub(crate) F);

impl<F> ProducePath for Script<F>
where
    F: Fn(&[Batch], &mut dyn Callbacks) -> Result<(), Refusal>,
{
    fn produce(
        &self,
        _policy: &Policy,
        _position: &Position,
        _request: &Request,
        _entries: &[EpochEntry],
        batches: &[Batch],
        callbacks: &mut dyn Callbacks,
    ) -> Result<(), Refusal> {
        (self.0)(batches, callbacks)
    }

    fn describe(&self) -> Description {
        Description {
            name: "script".to_owned(),
            version: "1".to_owned(),
            supports_exact: true,
            supports_normal: true,
            rewrites: false,
        }
    }
}

impl<F> Membership for Script<F> {
    fn may_join(&self, replica: &Replica, replica_end: i64, position: &Position) -> Result<(), String> {
        verbatim_engine::may_join(replica, replica_end, position)
    }
}
