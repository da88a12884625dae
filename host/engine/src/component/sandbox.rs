//! A running module.
//!
//! Nothing here is generic. All calls of modules are therefore compiled once and with the optimization of this crate, not
//! again in each crate that has its own type of partition.

use std::sync::Arc;
use std::time::Duration;

use verbatim_contract::{Batch, Description, EpochEntry, MAX_TEXT_LEN, Position, Refusal, Replica};
use wasmtime::Store;

use super::bindings::exports::verbatim::produce::{configuration, membership, produce_path};
use super::deadline::Deadline;
use super::limits::Limiter;
use super::module::Linked;
use super::state::State;
use super::ticker::Running;
use super::{Engine, LoadError, convert};
use crate::rewrite::MAX_REWRITTEN_LEN;
use crate::stage::{Stage, TraceBudget, cut_text};
use crate::{Call, Failure, Judged, Misconfigured, NotJoined, Partition, may_join};

/// The maximum length of a stored trap message, in bytes.
const MAX_TRAP_LEN: usize = 2048;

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

/// The reason why an instance cannot be created.
pub(super) enum NotStarted {
    Failed(Failure),
    /// An export does not have the type that the contract requires.
    OtherTypes(String),
}

impl From<Failure> for NotStarted {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<NotStarted> for Failure {
    /// Reports any cause as a failed start, because the module did start when it was loaded.
    fn from(not_started: NotStarted) -> Self {
        match not_started {
            NotStarted::Failed(failure @ Self::Start { .. }) => failure,
            NotStarted::Failed(failure) => Self::Start { text: failure.to_string() },
            NotStarted::OtherTypes(text) => Self::Start { text },
        }
    }
}

impl From<NotStarted> for LoadError {
    fn from(not_started: NotStarted) -> Self {
        match not_started {
            NotStarted::Failed(failure) => Self::Failed(failure),
            NotStarted::OtherTypes(text) => Self::MissingExport {
                symbol: format!("produce-path, membership or configuration of the contract's type, {text}"),
            },
        }
    }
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

    pub(super) fn describe(&self) -> &Description {
        &self.description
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
        let limits = engine.limits();
        let state = State {
            stage: None,
            limiter: Limiter::new(limits),
            handover_bytes: limits.handover_bytes,
            deadline: Deadline::default(),
            last_line: String::new(),
        };
        let mut store = Store::new(engine.wasmtime(), state);
        store.limiter(|state| &mut state.limiter);
        store.epoch_deadline_callback(State::tick);
        let running = begin(engine, &mut store, Handed::default(), 0);
        let instance =
            linked.pre.instantiate(&mut store).map_err(|error| match failure(store.data(), &error) {
                Failure::Trap { text } => Failure::Start { text },
                failure => failure,
            })?;
        drop(running);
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

/// Truncates a text to the maximum length.
fn bounded(text: String) -> String {
    cut_text(&text, MAX_TEXT_LEN).to_owned()
}

/// The size of a call's input: the bytes of its lists, and the number of records according to the batch
/// headers.
#[derive(Default)]
struct Handed {
    bytes: u64,
    records: u64,
}

/// Starts a call. `rewritten` is the number of bytes of rewritten records that a callback may pass to the
/// host. The deadline counts from the next tick on, until the returned guard is dropped.
fn begin<'a>(engine: &'a Engine, store: &mut Store<State>, handed: Handed, rewritten: usize) -> Running<'a> {
    store.set_epoch_deadline(1);
    store.set_hostcall_fuel(store.data().handover_bytes.saturating_add(rewritten));
    let state = store.data_mut();
    state.deadline.begin(handed.bytes, handed.records);
    state.limiter.begin();
    state.last_line.clear();
    engine.run()
}

/// Determines why a call did not return. Checks time and memory first, because a module that runs out of them
/// may fail with any trap.
fn failure(state: &State, error: &wasmtime::Error) -> Failure {
    if let Some(budget) = state.deadline.missed() {
        return Failure::Deadline { budget_us: microseconds(budget) };
    }
    if let Some(wanted) = state.limiter.denied() {
        return Failure::Memory { wanted, limit: state.limiter.limit() };
    }
    let text = trap_text(&error.root_cause().to_string(), &state.last_line, &error.to_string());
    Failure::Trap { text: cut_text(text.trim_end(), MAX_TRAP_LEN).to_owned() }
}

/// Describes a trap. The first line holds the cause and the module's last log line, followed by the backtrace
/// if there is one.
fn trap_text(cause: &str, last_line: &str, backtrace: &str) -> String {
    let said = if last_line.is_empty() {
        String::new()
    } else {
        format!(", its last line: `{}`", last_line.escape_debug())
    };
    let frames = if backtrace == cause { "" } else { backtrace };
    format!("{cause}{said}\n{frames}")
}

fn microseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
