//! A partition for brokers that only bring their storage.

mod queries;
mod state;
mod storage;

use std::collections::BTreeMap;
use std::io;
use std::ops::DerefMut;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use verbatim_batch::Codec;
use verbatim_contract::{
    Comparison, CutPreview, EpochEntry, Policy, ProducerState, Replica, Request, Unreadable,
};

pub use state::LogState;
pub use storage::{Storage, StoredBatch};

use crate::guarded::{NO_PREVIEW, caught, storage_error, unreadable};
use crate::{
    Call, Denied, Incoming, Judge, Partition, Plan, RecordReader, compress, inflate, keys_of, plain_records,
};

/// A partition with one replica, whose batches are in a [`Storage`]. It answers the callbacks of modules, and applies plans in
/// an order that survives a failed write or a crash at any step.
#[derive(Debug)]
pub struct Log<S> {
    // A judge takes a partition by value. It gets a second handle, so that not even a panic of the judge loses the log.
    storage: Arc<Mutex<S>>,
    state: Arc<LogState>,
    settings: Arc<LogSettings>,
    /// Whether a write has failed, so that the storage may differ from the state.
    needs_repair: bool,
    reader: RecordReader,
    read_error: Option<String>,
}

/// The settings of a [`Log`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct LogSettings {
    /// The topic configs that affect a write.
    pub policy: Policy,
    /// The topic configs that belong to modules, such as `redact.mask.json`.
    pub config: BTreeMap<String, String>,
    /// The name of the topic, which rules need to ask a schema registry.
    pub topic: Option<String>,
    /// Receives the lines that modules log. The default writes them to the standard error.
    pub trace: fn(&Self, &str),
}

impl<S: Storage> Log<S> {
    /// Creates a partition in an empty storage.
    ///
    /// # Errors
    /// Fails if the storage fails or is not empty.
    pub fn new(policy: Policy, mut storage: S) -> io::Result<Self> {
        if let Some(first) = storage.read(0)? {
            let offset = first.header.base_offset;
            let text = format!("the storage is not empty: use `Log::open`, first offset=`{offset}`");
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, text));
        }
        let state = LogState::new(&policy);
        Self::open(policy, storage, state)
    }

    /// Opens a partition after a restart. `state` must be that of the last [`Storage::commit`]. The batches outside its
    /// offsets are removed.
    ///
    /// # Errors
    /// Fails if the storage fails.
    pub fn open(policy: Policy, storage: S, state: LogState) -> io::Result<Self> {
        let settings = LogSettings { policy, config: BTreeMap::new(), topic: None, trace: print_line };
        let mut log = Self {
            storage: Arc::new(Mutex::new(storage)),
            state: Arc::new(state),
            settings: Arc::new(settings),
            needs_repair: true,
            reader: RecordReader::default(),
            read_error: None,
        };
        log.repair()?;
        Ok(log)
    }

    /// Returns the offsets and leader epochs.
    #[must_use]
    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// Returns the storage, to serve fetches. Serve only the offsets from the start to the end of [`Self::state`].
    pub fn storage(&self) -> impl DerefMut<Target = S> {
        self.storage.lock()
    }

    /// Returns the settings.
    #[must_use]
    pub fn settings(&self) -> &LogSettings {
        &self.settings
    }

    /// Returns the settings for a change, which applies from the next request on.
    pub fn settings_mut(&mut self) -> &mut LogSettings {
        Arc::make_mut(&mut self.settings)
    }

    /// Judges this partition's part of a Produce request, and stores it. `entries` are the epoch entries of its tag, and
    /// `records` its batches as they were received.
    ///
    /// # Errors
    /// Returns the module's refusal or failure. If the storage fails, returns a refusal with the retriable error 56.
    pub fn produce(
        &mut self,
        judge: &mut dyn Judge<Self>,
        request: Request,
        entries: Vec<EpochEntry>,
        records: &Bytes,
    ) -> Result<Plan, Denied> {
        self.produce_with_rules(judge, &mut [], request, entries, records)
    }

    /// Does the same as [`Self::produce`], but also lets these rules judge the records, in this order.
    ///
    /// # Errors
    /// Fails as [`Self::produce`] does.
    pub fn produce_with_rules(
        &mut self,
        judge: &mut dyn Judge<Self>,
        rules: &mut [&mut dyn Judge<Self>],
        request: Request,
        entries: Vec<EpochEntry>,
        records: &Bytes,
    ) -> Result<Plan, Denied> {
        let unwritable = |error: io::Error| storage_error(format!("the log cannot be written: {error}"));
        self.repair().map_err(unwritable)?;
        let mut handle = self.handle();
        let policy = self.settings.policy.clone();
        let producer = |id| handle.producer(id).as_ref().map(ProducerState::last);
        let call = caught(|| Call::new(policy, self.state.position(), request, entries, records, producer));
        let call = call.map_err(|panic| unreadable(&panic))?;
        if let Some(error) = handle.take_read_error() {
            return Err(unreadable(&error));
        }
        let judged = rules.iter_mut().fold(judge.judge(call, handle), |judged, rule| rule.review(judged));
        let plan = judged.verdict?;
        self.apply(&plan).map_err(unwritable)?;
        Ok(plan)
    }

    /// Applies a plan that was made for the current state. [`Self::produce`] calls it.
    ///
    /// # Errors
    /// Fails if the storage fails. Nothing of the plan is then stored, except perhaps its truncation.
    pub fn apply(&mut self, plan: &Plan) -> io::Result<()> {
        self.repair()?;
        let next = self.state.after(plan);
        if plan.cut().is_none() && plan.appends().is_empty() && next == *self.state {
            return Ok(());
        }
        let moves_start = next.start > self.state.start;
        self.needs_repair = true;
        // Batches are removed only after a state without them is saved. Otherwise a crash would turn them into a gap.
        if let Some(to) = plan.cut() {
            self.commit(self.state.truncated(to))?;
            self.storage().truncate(to)?;
        }
        for placed in plan.appends() {
            self.storage().append(placed.into())?;
        }
        self.commit(next)?;
        // The plan is stored. If the deletion keeps failing, the next request reports it.
        self.needs_repair = moves_start && self.storage().delete_before(plan.start()).is_err();
        Ok(())
    }

    fn commit(&mut self, state: LogState) -> io::Result<()> {
        self.storage().commit(&state)?;
        self.state = Arc::new(state);
        Ok(())
    }

    /// Brings the storage back to the state after a failed write.
    fn repair(&mut self) -> io::Result<()> {
        if self.needs_repair {
            // A commit that has failed may have saved its state anyway.
            self.storage().commit(&self.state)?;
            self.storage().truncate(self.state.end)?;
            self.storage().delete_before(self.state.start)?;
            self.needs_repair = false;
        }
        Ok(())
    }

    /// Returns a handle for judging one request.
    fn handle(&self) -> Self {
        Self {
            storage: Arc::clone(&self.storage),
            state: Arc::clone(&self.state),
            settings: Arc::clone(&self.settings),
            needs_repair: false,
            reader: RecordReader::default(),
            read_error: None,
        }
    }

    /// Returns what was read, or notes the error.
    fn noted<T>(&mut self, read: io::Result<T>) -> Option<T> {
        read.inspect_err(|error| self.read_error = Some(error.to_string())).ok()
    }
}

impl<S: Storage> Partition for Log<S> {
    fn compare(&mut self, batch: &Incoming, base_offset: i64) -> Comparison {
        let compared = queries::compare(&mut *self.storage(), &self.state, batch, base_offset);
        self.noted(compared).unwrap_or(Comparison::Overlaps(base_offset))
    }

    fn cut(&mut self, to: i64) -> CutPreview {
        let preview = queries::preview(&mut *self.storage(), &self.state, to);
        self.noted(preview).unwrap_or(NO_PREVIEW)
    }

    fn producer(&mut self, producer_id: i64) -> Option<ProducerState> {
        let state = self.storage().producer(producer_id);
        match state {
            Err(error) if error.kind() == io::ErrorKind::Unsupported && self.settings.policy.exact => None,
            state => self.noted(state).flatten(),
        }
    }

    fn take_read_error(&mut self) -> Option<String> {
        self.read_error.take()
    }

    fn replicas(&mut self) -> Vec<Replica> {
        vec![Replica { id: 0, in_sync: true, online: true }]
    }

    fn records(&mut self, index: u32, batch: &Incoming, max: u32) -> Result<Vec<u8>, Unreadable> {
        self.reader.next(index, batch, max, inflate)
    }

    fn inflated(&mut self, _index: u32, batch: &Incoming) -> Result<Bytes, Unreadable> {
        plain_records(batch, inflate)
    }

    fn has_hidden_bytes(&mut self, index: u32, _batch: &Incoming) -> bool {
        self.reader.has_hidden_bytes(index)
    }

    fn compress(&mut self, codec: Codec, plain: &[u8]) -> Result<Vec<u8>, String> {
        compress(codec, plain)
    }

    fn start_over(&mut self) {
        self.reader.clear();
    }

    fn config(&mut self, key: &str) -> Option<String> {
        self.settings.config.get(key).cloned()
    }

    fn keys(&mut self, module: &str) -> Vec<(String, String)> {
        keys_of(module, &self.settings.config)
    }

    fn topic(&mut self) -> Option<String> {
        self.settings.topic.clone()
    }

    fn trace(&mut self, line: &str) {
        (self.settings.trace)(&self.settings, line);
    }
}

fn print_line(settings: &LogSettings, line: &str) {
    let partition = settings.policy.partition;
    // A closed standard error must not fail a request.
    let _ = caught(|| eprintln!("module, partition {partition}: {}", line.escape_debug()));
}
