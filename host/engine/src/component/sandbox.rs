//! A running admission module.
//!
//! Nothing here is generic. All calls of modules are therefore compiled once and with the optimization of this crate, not
//! again in each crate that has its own type of partition.

use std::sync::Arc;

use verbatim_contract::{Batch, Description, EpochEntry, Position, Refusal, Replica};
use wasmtime::Store;
use wasmtime::component::InstancePre;

use super::bindings::exports::verbatim::produce::{configuration, membership, produce_path};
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
        let (membership, configuration) = (membership.transpose()?, configuration.transpose()?);
        Ok(Self { pre, produce_path, membership, configuration })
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
        let other_types = |error: wasmtime::Error| NotStarted::OtherTypes(format!("{error:#}"));
        Ok(Self {
            engine: engine.clone(),
            produce_path: linked.produce_path.load(&mut store, &instance).map_err(other_types)?,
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
        let call = stage.call();
        let (policy, position, request) = (
            convert::policy(&call.policy),
            convert::position(&call.position),
            convert::request(&call.request),
        );
        let entries: Vec<_> = call.entries.iter().copied().map(convert::epoch_entry).collect();
        let batches: Vec<_> = call.batches.iter().map(|batch| convert::batch(&batch.facts)).collect();
        let lists = size_of::<Batch>() * batches.len() + size_of::<EpochEntry>() * entries.len();

        let rewritten = if call.policy.may_rewrite { MAX_REWRITTEN_LEN } else { 0 };
        let handed = Handed { bytes: u64::try_from(lists).unwrap_or(u64::MAX), records: call.record_count() };
        let _running = begin(&self.engine, &mut self.store, handed, rewritten);
        self.store.data_mut().stage = Some(stage);
        let answer =
            self.produce_path.call_produce(&mut self.store, policy, position, request, &entries, &batches);
        let answer = answer
            .and_then(|answer| match answer {
                Err(refusal) => {
                    self.store.data().check_text(&refusal.text).map(|()| Err(convert::refusal(refusal)))
                }
                Ok(()) => Ok(Ok(())),
            })
            .map_err(|error| failure(self.store.data(), &error));
        #[expect(clippy::expect_used, reason = "put there a few lines above, and nothing else takes it")]
        let stage = self.store.data_mut().stage.take().expect("the stage is where it was put");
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
        let (replica, position) = (convert::replica(replica), convert::position(position));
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
