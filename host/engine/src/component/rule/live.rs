//! The calls into an instance of a rule.

use verbatim_contract::Description;
use wasmtime::Store;
use wasmtime::component::InstancePre;

use super::super::bindings::rule::exports::verbatim::produce::record_path::{self, RecordParam, Verdict};
use super::super::deadline::Pause;
use super::super::lookups::Lookups;
use super::super::state::State;
use super::super::store::{self, Handed, NotStarted, bounded, failure};
use super::super::ticker::Running;
use super::super::{Engine, LoadError};
use crate::Failure;
use crate::registry::Awaited;
use crate::rewrite::MAX_REWRITTEN_LEN;
use crate::watch::Data;

/// A rule with the host's functions linked in.
pub(in super::super) struct Linked {
    pre: InstancePre<State>,
    record_path: record_path::GuestIndices,
    pub(in super::super) has_registry: bool,
}

impl Linked {
    pub(in super::super) fn new(pre: InstancePre<State>, has_registry: bool) -> Result<Self, LoadError> {
        let record_path = record_path::GuestIndices::new(&pre)
            .map_err(|error| LoadError::MissingExport { symbol: format!("{error:#}") })?;
        Ok(Self { pre, record_path, has_registry })
    }
}

/// A store and the functions to call in it.
pub(super) struct Live {
    store: Store<State>,
    record_path: record_path::Guest,
}

/// Asks a separate instance for the rule's description.
pub(in super::super) fn describe(engine: &Engine, linked: &Linked) -> Result<Description, NotStarted> {
    let mut live = Live::new(engine, linked)?;
    let _running = live.begin(engine, 0);
    let described = live.record_path.call_describe(&mut live.store);
    let record_path::Description { name, version } = described.map_err(|error| live.failure(&error))?;
    Ok(Description { name, version, supports_exact: true, supports_normal: true, rewrites: false })
}

impl Live {
    pub(super) fn new(engine: &Engine, linked: &Linked) -> Result<Self, NotStarted> {
        let (mut store, instance) = store::instantiate(engine, &linked.pre, engine.limits_of(true))?;
        let record_path = linked.record_path.load(&mut store, &instance);
        let record_path = record_path.map_err(|error| NotStarted::OtherTypes(format!("{error:#}")))?;
        Ok(Self { store, record_path })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.store.data().limiter.memory_bytes()
    }

    /// Starts the deadline that all calls for one request share. Its batches state this number of records.
    pub(super) fn begin<'a>(&mut self, engine: &'a Engine, records: u64) -> Running<'a> {
        store::begin(engine, &mut self.store, Handed { bytes: 0, records }, MAX_REWRITTEN_LEN)
    }

    pub(super) fn configure(&mut self, keys: &[(String, String)]) -> Result<Result<(), String>, Failure> {
        let lens = keys.iter().map(|(key, value)| key.len().saturating_add(value.len()));
        self.store.data_mut().handed_over.add_settings(lens.fold(0, usize::saturating_add));
        let keys = Vec::from_iter(keys.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        let answer = self.record_path.call_configure(&mut self.store, &keys);
        answer.map(|answer| answer.map_err(bounded)).map_err(|error| self.failure(&error))
    }

    /// Asks for the verdict on a record that has `len` bytes in its batch.
    pub(super) fn judge(
        &mut self,
        record: RecordParam<'_>,
        timestamp: i64,
        len: usize,
    ) -> Result<Verdict, Failure> {
        let state = self.store.data_mut();
        state.handed_over.add_records(len);
        state.last_line.clear();
        self.record_path.call_judge(&mut self.store, record, timestamp).map_err(|error| self.failure(&error))
    }

    /// Takes a record's values out of the last line before a trap, which is the text of a panic, and returns the failure.
    pub(super) fn hide_in_panic(&mut self, trap: &str, data: &Data) -> Failure {
        let state = self.store.data_mut();
        state.lines.iter_mut().for_each(|line| *line = data.values_hidden_in(line));
        let said = format!("`{}`", state.last_line.escape_debug());
        let shown = format!("`{}`", data.values_hidden_in(&state.last_line).escape_debug());
        Failure::Trap { text: trap.replacen(&said, &shown, 1) }
    }

    /// Offers a registry for the records that follow, or none. Returns the previous one.
    pub(super) fn offer(&mut self, lookups: Option<Lookups>) -> Option<Lookups> {
        std::mem::replace(&mut self.store.data_mut().lookups, lookups)
    }

    pub(super) fn has_in_schemas(&self, word: &str) -> bool {
        self.store.data().lookups.as_ref().is_some_and(|lookups| lookups.has_in_schemas(word))
    }

    /// Returns the problem that has kept the rule from judging the last record.
    pub(super) fn take_blocking(&mut self) -> Option<String> {
        self.store.data_mut().lookups.as_mut()?.blocking.take()
    }

    /// Returns the answer that the rule has lacked for the last record.
    pub(super) fn take_awaited(&mut self) -> Option<Awaited> {
        self.store.data_mut().lookups.as_mut()?.awaited.take()
    }

    /// Does work of the host without charging it to the rule.
    pub(super) fn pause<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let pause = Pause::begin();
        let result = work();
        self.store.data_mut().deadline.end(pause);
        result
    }

    /// Returns the lines that the rule has logged since the deadline began.
    pub(super) fn take_lines(&mut self) -> Vec<String> {
        std::mem::take(&mut self.store.data_mut().lines)
    }

    fn failure(&self, error: &wasmtime::Error) -> Failure {
        failure(self.store.data(), error)
    }
}
