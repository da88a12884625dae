//! A running admission module.
//!
//! Nothing here is generic. All calls of modules are therefore compiled once and with the optimization of this crate, not
//! again in each crate that has its own type of partition.

use std::sync::Arc;

use verbatim_contract::packed::{APPEND_WORDS, Appends, Packed as _, pack_list};
use verbatim_contract::{Batch, Callbacks as _, Description, EpochEntry, Position, Refusal, Replica};
use wasmtime::Store;
use wasmtime::component::InstancePre;

use super::bindings::exports::verbatim::produce::{configuration, membership, packed_path, produce_path};
use super::bindings::verbatim::produce::types;
use super::state::State;
use super::store::{Handed, NotStarted, begin, bounded, failure, instantiate};
use super::{Engine, LoadError, convert};
use crate::rewrite::MAX_REWRITTEN_LEN;
use crate::stage::{Stage, TraceBudget};
use crate::{Call, Failure, Judged, Misconfigured, NotJoined, Partition, may_join};

/// An admission module with the host's functions linked in. Creating an instance from it takes a few microseconds.
pub(super) struct Linked {
    pre: InstancePre<State>,
    produce_path: produce_path::GuestIndices,
    packed_path: Option<packed_path::GuestIndices>,
    pub(super) membership: Option<membership::GuestIndices>,
    pub(super) configuration: Option<configuration::GuestIndices>,
}

impl Linked {
    /// Finds the exports. `has` tells whether the module exports the interface with this name.
    pub(super) fn new(pre: InstancePre<State>, has: impl Fn(&str) -> bool) -> Result<Self, LoadError> {
        let missing = |error: wasmtime::Error| LoadError::MissingExport { symbol: format!("{error:#}") };
        let produce_path = produce_path::GuestIndices::new(&pre).map_err(missing)?;
        let membership = has("membership").then(|| membership::GuestIndices::new(&pre).map_err(missing));
        let configuration =
            has("configuration").then(|| configuration::GuestIndices::new(&pre).map_err(missing));
        let membership = membership.transpose()?;
        let configuration = configuration.transpose()?;
        let packed_path =
            has("packed-path").then(|| packed_path::GuestIndices::new(&pre).map_err(missing)).transpose()?;
        Ok(Self { pre, produce_path, packed_path, membership, configuration })
    }
}

/// A module in its own store, which is replaced after a failure.
pub(super) struct Sandbox {
    linked: Arc<Linked>,
    live: Option<Live>,
    description: Description,
    trace: TraceBudget,
    engine: Engine,
    memory_bytes: usize,
}

/// A store and the functions to call in it.
struct Live {
    engine: Engine,
    store: Store<State>,
    produce_path: produce_path::Guest,
    packed_path: Option<packed_path::Guest>,
    /// The packed arguments of the last call. Their memory is used again.
    words: Vec<i64>,
    membership: Option<membership::Guest>,
    configuration: Option<configuration::Guest>,
}

impl Sandbox {
    pub(super) fn start(
        engine: Engine,
        linked: Arc<Linked>,
        description: Description,
    ) -> Result<Self, Failure> {
        let live = Live::new(&engine, &linked).map_err(Failure::from)?;
        let memory_bytes = live.memory_bytes();
        Ok(Self {
            linked,
            live: Some(live),
            description,
            trace: TraceBudget::default(),
            engine,
            memory_bytes,
        })
    }

    /// Returns the largest size that the linear memory has had, in bytes.
    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// Rejects topics of a mode that the module does not support according to its description.
    fn check_mode(&self, exact: bool) -> Result<(), Failure> {
        let Description { name, supports_exact, supports_normal, .. } = &self.description;
        let (mode, judges) = if exact { ("exact", supports_exact) } else { ("normal", supports_normal) };
        let text = || format!("it does not support {mode} topics, module=`{name}`");
        if *judges { Ok(()) } else { Err(Failure::Start { text: text() }) }
    }

    /// Returns the existing store and instance, or new ones. The caller puts them back unless they failed.
    fn take_live(&mut self) -> Result<Live, Failure> {
        match self.live.take() {
            Some(live) => Ok(live),
            None => Ok(Live::new(&self.engine, &self.linked).map_err(Failure::from)?),
        }
    }

    pub(super) fn judge(&mut self, call: Call, partition: Box<dyn Partition>) -> Judged<Box<dyn Partition>> {
        let live = self.check_mode(call.policy.exact).and_then(|()| self.take_live());
        let mut live = match live {
            Ok(live) => live,
            Err(failure) => return Stage::new(call, partition, self.trace).finish(Err(failure)),
        };
        let (stage, answer) = live.produce(Stage::new(call, partition, self.trace));
        self.trace = stage.trace_budget();
        self.memory_bytes = self.memory_bytes.max(live.memory_bytes());
        if answer.is_ok() {
            self.live = Some(live);
        }
        stage.finish(answer)
    }

    pub(super) fn check_configuration(&self, keys: &[(String, String)]) -> Result<(), Misconfigured> {
        check_configuration(&self.engine, &self.linked, keys)
    }

    pub(super) fn may_join(
        &mut self,
        replica: &Replica,
        replica_end: i64,
        position: &Position,
    ) -> Result<(), NotJoined> {
        if self.linked.membership.is_none() {
            return may_join(replica, replica_end, position).map_err(NotJoined::Refused);
        }
        let mut live = self.take_live()?;
        let answer = live.may_join(replica, replica_end, position)?;
        self.live = Some(live);
        answer.map_err(NotJoined::Refused)
    }
}

/// Asks a separate instance for the module's description.
pub(super) fn describe(engine: &Engine, linked: &Linked) -> Result<Description, NotStarted> {
    Ok(Live::new(engine, linked)?.describe()?)
}

/// Asks a new instance of the module to check a topic's keys. A module without this export accepts any.
pub(super) fn check_configuration(
    engine: &Engine,
    linked: &Linked,
    keys: &[(String, String)],
) -> Result<(), Misconfigured> {
    if linked.configuration.is_none() {
        return Ok(());
    }
    Live::new(engine, linked).map_err(Failure::from)?.check(keys)?.map_err(Misconfigured::Refused)
}

impl Live {
    fn new(engine: &Engine, linked: &Linked) -> Result<Self, NotStarted> {
        let (mut store, instance) = instantiate(engine, &linked.pre, engine.limits_of(false))?;
        // These functions compare types and call nothing.
        let membership = linked.membership.as_ref().map(|indices| indices.load(&mut store, &instance));
        let configuration = linked.configuration.as_ref().map(|indices| indices.load(&mut store, &instance));
        let packed_path = linked.packed_path.as_ref().map(|indices| indices.load(&mut store, &instance));
        let other_types = |error: wasmtime::Error| NotStarted::OtherTypes(format!("{error:#}"));
        Ok(Self {
            engine: engine.clone(),
            produce_path: linked.produce_path.load(&mut store, &instance).map_err(other_types)?,
            packed_path: packed_path.transpose().map_err(other_types)?,
            words: Vec::new(),
            membership: membership.transpose().map_err(other_types)?,
            configuration: configuration.transpose().map_err(other_types)?,
            store,
        })
    }

    fn memory_bytes(&self) -> usize {
        self.store.data().limiter.memory_bytes()
    }

    fn describe(&mut self) -> Result<Description, Failure> {
        let _running = begin(&self.engine, &mut self.store, Handed::default(), 0);
        let answer = self.produce_path.call_describe(&mut self.store);
        answer.map(convert::description).map_err(|error| failure(self.store.data(), &error))
    }

    /// Calls the module. Returns the stage, which contains the partition, even after a trap.
    fn produce(&mut self, stage: Stage) -> (Stage, Result<Result<(), Refusal>, Failure>) {
        let Self { engine, store, produce_path, packed_path, words, .. } = self;
        let call = stage.call();
        let lists = size_of::<Batch>() * call.batches.len() + size_of::<EpochEntry>() * call.entries.len();
        let handed = Handed { bytes: u64::try_from(lists).unwrap_or(u64::MAX), records: call.record_count() };
        let rewritten = if call.policy.may_rewrite { MAX_REWRITTEN_LEN } else { 0 };
        let appends =
            packed_path.as_ref().map_or(0, |_| size_of::<i64>() * APPEND_WORDS * call.batches.len());
        let _running = begin(engine, store, handed, rewritten + appends);
        let answer = match packed_path {
            Some(path) => call_packed(path, store, stage, words),
            None => call_typed(produce_path, store, stage),
        };
        let answer = answer
            .and_then(|answer| match answer {
                Err(refusal) => {
                    store.data().check_text(&refusal.text).map(|()| Err(convert::refusal(refusal)))
                }
                Ok(()) => Ok(Ok(())),
            })
            .map_err(|error| failure(store.data(), &error));
        #[expect(clippy::expect_used, reason = "both calls put it there, and nothing else takes it")]
        let stage = store.data_mut().stage.take().expect("the stage is where it was put");
        (stage, answer)
    }

    fn may_join(
        &mut self,
        replica: &Replica,
        replica_end: i64,
        position: &Position,
    ) -> Result<Result<(), String>, Failure> {
        let Some(membership) = &self.membership else {
            return Ok(may_join(replica, replica_end, position));
        };
        let _running = begin(&self.engine, &mut self.store, Handed::default(), 0);
        let replica = convert::replica(replica);
        let position = convert::position(position);
        let answer = membership.call_may_join(&mut self.store, replica, replica_end, position);
        answer.map(|answer| answer.map_err(bounded)).map_err(|error| failure(self.store.data(), &error))
    }

    fn check(&mut self, keys: &[(String, String)]) -> Result<Result<(), String>, Failure> {
        let Some(configuration) = &self.configuration else { return Ok(Ok(())) };
        let len = keys
            .iter()
            .fold(0, |len: usize, (name, value)| len.saturating_add(name.len()).saturating_add(value.len()));
        let _running = begin(
            &self.engine,
            &mut self.store,
            Handed { bytes: u64::try_from(len).unwrap_or(u64::MAX), records: 0 },
            0,
        );
        let answer = configuration.call_check(&mut self.store, keys);
        answer.map(|answer| answer.map_err(bounded)).map_err(|error| failure(self.store.data(), &error))
    }
}

/// The verdict of a module, or its trap.
type Answer = wasmtime::Result<Result<(), types::Refusal>>;

fn call_typed(path: &produce_path::Guest, store: &mut Store<State>, stage: Stage) -> Answer {
    let call = stage.call();
    let policy = convert::policy(&call.policy);
    let position = convert::position(&call.position);
    let request = convert::request(&call.request);
    let entries: Vec<_> = call.entries.iter().copied().map(convert::epoch_entry).collect();
    let batches: Vec<_> = call.batches.iter().map(|batch| convert::batch(&batch.facts)).collect();
    store.data_mut().stage = Some(stage);
    path.call_produce(store, policy, position, request, &entries, &batches)
}

fn call_packed(
    path: &packed_path::Guest,
    store: &mut Store<State>,
    stage: Stage,
    words: &mut Vec<i64>,
) -> Answer {
    let call = stage.call();
    words.clear();
    call.policy.pack(words);
    call.position.pack(words);
    call.request.pack(words);
    call.entries.pack(words);
    pack_list(call.batches.iter().map(|batch| &batch.facts), words);
    store.data_mut().stage = Some(stage);
    let appends = match path.call_produce(&mut *store, words)? {
        Ok(result) => Appends::unpack(&result),
        Err(refusal) => return Ok(Err(refusal)),
    };
    let appends =
        appends.ok_or_else(|| wasmtime::format_err!("the result of packed-path is no list of appends"))?;
    let stage = store.data_mut().stage()?;
    appends.into_iter().for_each(|(index, placement)| stage.append(index, placement));
    Ok(Ok(()))
}
