//! The data of a store, and the host functions that use it.

use verbatim_contract::Callbacks as _;
use wasmtime::{StoreHookState, UpdateDeadline};

use super::bindings::registry::verbatim::registry::schemas::{self, Missing};
use super::bindings::verbatim::produce::{config, log, trace, types};
use super::convert;
use super::deadline::{Deadline, Pause};
use super::limits::Limiter;
use super::lookups::Lookups;
use crate::stage::{HandedOver, MAX_TRACE_LEN, MAX_TRACE_LINES, Stage, cut_text};

/// A store's data. It contains the stage, and thus the partition, only during a call of `produce`.
pub(super) struct State {
    pub(super) stage: Option<Stage>,
    pub(super) limiter: Limiter,
    /// See [`super::Limits::handover_bytes`]. Where records may be rewritten, the store allows more.
    pub(super) handover_bytes: usize,
    pub(super) deadline: Deadline,
    /// The input that a rule has received. A stage counts that of an admission module.
    pub(super) handed_over: HandedOver,
    /// The last line that the module logged in the current call. A module that traps has often logged the
    /// reason.
    pub(super) last_line: String,
    /// The lines that were logged without a stage, as those of a rule are.
    pub(super) lines: Vec<String>,
    /// Present while a rule that imports `schemas` judges records.
    pub(super) lookups: Option<Lookups>,
}

impl State {
    /// Handles a tick during a running call.
    pub(super) fn tick(mut store: StoreHookState<'_, Self>) -> wasmtime::Result<UpdateDeadline> {
        let state = store.data_mut();
        let more = state.stage.as_ref().map_or(state.handed_over, Stage::handed_over);
        if state.deadline.tick(more) {
            Ok(UpdateDeadline::Continue(1))
        } else {
            Err(wasmtime::format_err!("the deadline is exceeded"))
        }
    }

    /// Checks that a text passed to the host is within the limit.
    pub(super) fn check_text(&self, text: &str) -> wasmtime::Result<()> {
        let len = text.len();
        let most = self.handover_bytes;
        wasmtime::ensure!(len <= most, "a text may have at most {most} bytes, length=`{len}`");
        Ok(())
    }

    pub(super) fn stage(&mut self) -> wasmtime::Result<&mut Stage> {
        self.stage.as_mut().ok_or_else(|| wasmtime::format_err!("the log is available only during `produce`"))
    }

    fn lookups(&mut self) -> wasmtime::Result<&mut Lookups> {
        self.lookups
            .as_mut()
            .ok_or_else(|| wasmtime::format_err!("schemas are available only during `judge`"))
    }
}

impl types::Host for State {}

impl schemas::Host for State {
    fn topic(&mut self) -> wasmtime::Result<String> {
        Ok(self.lookups()?.topic())
    }

    fn fingerprint(&mut self, id: u32) -> wasmtime::Result<Result<u64, Missing>> {
        Ok(self.lookups()?.fingerprint(id))
    }

    fn get(&mut self, id: u32) -> wasmtime::Result<Result<schemas::Schema, Missing>> {
        Ok(self.lookups()?.get(id).map(|(schema, new_bytes)| {
            self.handed_over.add_schema(new_bytes);
            schema
        }))
    }

    fn has_subject(&mut self, id: u32, subject: String) -> wasmtime::Result<Result<bool, Missing>> {
        Ok(self.lookups()?.has_subject(id, subject))
    }

    fn id_of_guid(&mut self, high: u64, low: u64) -> wasmtime::Result<Result<u32, Missing>> {
        Ok(self.lookups()?.id_of_guid(u128::from(high) << 64 | u128::from(low)))
    }

    fn earlier_versions(&mut self, id: u32, subject: String) -> wasmtime::Result<Result<Vec<u32>, Missing>> {
        Ok(self.lookups()?.earlier_versions(id, &subject))
    }

    fn report(&mut self, severity: schemas::Severity, text: String) -> wasmtime::Result<()> {
        self.lookups().map(|lookups| lookups.report(severity, &text))
    }
}

impl config::Host for State {
    fn get(&mut self, key: String) -> wasmtime::Result<Option<String>> {
        self.check_text(&key)?;
        Ok(self.stage.as_mut().and_then(|stage| stage.config(&key)))
    }
}

impl trace::Host for State {
    fn line(&mut self, text: String) -> wasmtime::Result<()> {
        self.check_text(&text)?;
        self.last_line.clear();
        self.last_line.push_str(cut_text(&text, MAX_TRACE_LEN));
        match &mut self.stage {
            Some(stage) => stage.trace(&text),
            None if u32::try_from(self.lines.len()).is_ok_and(|lines| lines < MAX_TRACE_LINES) => {
                self.lines.push(self.last_line.clone());
            }
            None => {}
        }
        Ok(())
    }
}

impl log::Host for State {
    fn append(&mut self, index: u32, placement: log::Placement) -> wasmtime::Result<()> {
        self.stage()?.append(index, convert::placement(placement));
        Ok(())
    }

    fn duplicate(&mut self, index: u32, base_offset: i64) -> wasmtime::Result<()> {
        self.stage()?.duplicate(index, base_offset);
        Ok(())
    }

    fn rewrite(&mut self, index: u32, placement: log::Placement, records: Vec<u8>) -> wasmtime::Result<()> {
        let pause = Pause::begin();
        let stage = self.stage()?;
        stage.rewrite(index, convert::placement(placement), records);
        self.deadline.end(pause);
        Ok(())
    }

    fn compare(&mut self, index: u32, base_offset: i64) -> wasmtime::Result<log::Comparison> {
        let stage = self.stage()?;
        if let Some(batch) = stage.to_be_digested(index) {
            let pause = Pause::begin();
            batch.digest();
            self.deadline.end(pause);
        }
        Ok(convert::comparison(self.stage()?.compare(index, base_offset)))
    }

    fn cut(&mut self, target: i64) -> wasmtime::Result<log::CutPreview> {
        Ok(convert::cut_preview(self.stage()?.cut(target)))
    }

    fn producer(&mut self, producer_id: i64) -> wasmtime::Result<Option<log::ProducerState>> {
        Ok(self.stage()?.producer(producer_id).map(convert::producer_state))
    }

    fn replicas(&mut self) -> wasmtime::Result<Vec<log::Replica>> {
        Ok(self.stage()?.replicas().iter().map(convert::replica).collect())
    }

    fn records(&mut self, index: u32, max: u32) -> wasmtime::Result<Result<Vec<u8>, log::Unreadable>> {
        let stage = self.stage()?;
        // The broker may now decompress the whole batch.
        let pause = stage.starts_decompressing(index).then(Pause::begin);
        let answer = stage.records(index, max).map_err(convert::unreadable);
        if let Some(pause) = pause {
            self.deadline.end(pause);
        }
        Ok(answer)
    }
}
