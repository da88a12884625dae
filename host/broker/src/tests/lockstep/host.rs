//! A real host with one partition and without a network.

use std::fmt::{self, Debug, Formatter};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{Notify, oneshot};
use uuid::Uuid;
use verbatim_batch::{Header, frames};
use verbatim_contract::{EpochEntry, Request};
use verbatim_engine::Incoming;
use verbatim_log::DeferredSync;
use verbatim_policy::ExactMirroring;
use verbatim_test_disk::SimDisk;

use crate::catalogue::topic_config::TopicConfig;
use crate::catalogue::values::Values;
use crate::catalogue::{PartitionId, State, Topic};
use crate::config::FlushPolicy;
use crate::counters::Counters;
use crate::errors::ApiError;
use crate::fetch::replica::record;
use crate::fetch::{self, Part, PartitionFetch, ReadDecision};
use crate::partition::job::{Outcome, Submission};
use crate::partition::judges::NativeJudges;
use crate::partition::{Assignment, Folder, Leadership, Pending, Reader, Replicated, Setup, Skipped, Worker};

const DATA: &str = "data";
const PARTITION: &str = "data/copy-0";
const BYTES_MAX: usize = 1 << 20;
/// Longer than a test.
const TIMEOUT: Duration = Duration::from_secs(3600);

/// A host with one partition of an exact topic.
pub(super) struct Host {
    pub(super) node: i32,
    topic: Arc<Topic>,
    pub(super) disk: SimDisk,
    /// `None` while the process does not run.
    worker: Option<Worker>,
    /// Writes that have not been flushed.
    pending: Vec<Pending>,
    /// Accepted writes without a response, with the ends that the high watermark must reach.
    waiting: Vec<(i64, oneshot::Receiver<Outcome>)>,
    /// See [`Skipped::next`].
    skipped: Option<Skipped>,
}

/// The visible content of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) high_watermark: i64,
    pub(super) records: Stored,
}

/// Batches, which are shown by their offsets and epochs.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Stored(pub(super) Vec<u8>);

impl Debug for Stored {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let headers = frames(&self.0).filter_map(|frame| frame.header());
        out.debug_map().entries(headers.map(|header| (header.base_offset, header.leader_epoch))).finish()
    }
}

impl Host {
    /// Creates a host that runs and has an empty partition.
    pub(super) fn new(node: i32, min_insync: usize) -> Self {
        let config = TopicConfig {
            exact: true,
            rewind_truncate: true,
            min_insync: u32::try_from(min_insync).unwrap(),
            ..TopicConfig::read(&Values::new()).unwrap()
        };
        let topic = Topic {
            name: "copy".to_owned(),
            id: Uuid::from_u128(1),
            partitions: 1,
            values: Values::new(),
            config,
            inactive_keys: Default::default(),
            generation: 0,
            state: State::Live,
        };
        let mut host = Self {
            node,
            topic: Arc::new(topic),
            disk: SimDisk::default(),
            worker: None,
            pending: Vec::new(),
            waiting: Vec::new(),
            skipped: None,
        };
        host.start();
        host.open(Folder::New).unwrap();
        host
    }

    fn id(&self) -> PartitionId {
        PartitionId { topic: self.topic.id, index: 0 }
    }

    fn worker(&mut self) -> &mut Worker {
        self.worker.as_mut().unwrap()
    }

    /// Starts the process without opening the partition.
    pub(super) fn start(&mut self) {
        let counters = Arc::new(Counters::new(1));
        let setup = Setup {
            counters: Arc::clone(&counters),
            judges: Arc::new(NativeJudges(ExactMirroring)),
            check_deployed: None,
            io: self.disk.process(),
            data: DATA.into(),
            node: self.node,
            flush: FlushPolicy::Always,
            is_member: true,
            queue_max: 1,
            inflate_bytes_max: BYTES_MAX,
            exact_batch_bytes_max: BYTES_MAX,
            segment_bytes_min: 0,
            warned: Arc::default(),
        };
        self.worker = Some(Worker::new(setup, counters.thread(0)));
    }

    /// Opens the partition.
    pub(super) fn open(&mut self, kind: Folder) -> Result<(), ApiError> {
        let id = self.id();
        let topic = Arc::clone(&self.topic);
        let together = DeferredSync::new(self.disk.process());
        let opened = self.worker().open(id, &topic, Path::new(PARTITION), kind, together.clone());
        together.finish(Path::new(DATA)).unwrap();
        opened.map(drop)
    }

    /// Ends the process. Nothing that it has written is lost.
    pub(super) fn kill(&mut self) {
        self.disk.end_process();
        self.worker = None;
        self.skipped = None;
        self.pending.clear();
        self.waiting.clear();
    }

    /// Removes all batches from `end` on from the disk.
    pub(super) fn lose(&mut self, end: i64) {
        let is_log = |path: &std::path::PathBuf| path.extension().is_some_and(|extension| extension == "log");
        for path in self.disk.files().into_iter().filter(is_log) {
            let bytes = Bytes::from(self.disk.bytes(&path));
            let is_kept = |frame: &verbatim_batch::Frame<'_>| next_offset(frame.bytes()) <= end;
            let kept = frames(&bytes).take_while(is_kept).last().map_or(0, |frame| frame.range().end);
            if kept < bytes.len() {
                self.disk.set_bytes(&path, bytes[..kept].to_vec());
            }
        }
    }

    /// Replaces the disk by an empty one.
    pub(super) fn replace_disk(&mut self) {
        self.disk = SimDisk::default();
    }

    /// Returns what requests see of the partition, unless it is not open.
    pub(super) fn reader(&self) -> Option<Arc<Reader>> {
        let partition = self.worker.as_ref()?.partitions.get(&self.id())?;
        Some(Arc::clone(partition.reader()))
    }

    pub(super) fn leadership(&self) -> Option<Arc<Leadership>> {
        self.reader()?.leadership()
    }

    /// Applies a decision of the controller.
    pub(super) fn assign(&mut self, assignment: Option<Assignment>) -> Result<(), ApiError> {
        let id = self.id();
        let hurry = Arc::new(Notify::new());
        self.skipped = None;
        self.worker().assign(id, assignment, &hurry)
    }

    /// Requests a new leader epoch for a follower that has stopped.
    pub(super) fn renew_epoch(&mut self) {
        let id = self.id();
        self.worker().renew_epoch(id);
    }

    /// Judges and applies a request of the mirror. Returns true if it is accepted.
    pub(super) fn write(
        &mut self,
        request: Request,
        entries: Vec<EpochEntry>,
        batches: Vec<Incoming>,
    ) -> bool {
        let (answer, answered) = oneshot::channel();
        let until = Instant::now() + TIMEOUT;
        let submission = Submission {
            id: self.id(),
            client: String::new(),
            request,
            entries,
            batches,
            response: answer,
            until,
        };
        let mut pending = Vec::new();
        self.worker().produce(vec![(submission.into(), Instant::now())], &mut pending);
        let pending = pending.remove(0);
        let end = pending.end;
        let is_accepted = pending.outcome.is_done();
        self.pending.push(pending);
        self.waiting.extend(end.map(|end| (end, answered)));
        is_accepted
    }

    /// Applies a request of the mirror without batches. It shares the flush of the writes before it.
    pub(super) fn declare(&mut self, request: Request, entries: Vec<EpochEntry>) -> bool {
        let waits = !self.pending.is_empty();
        let is_accepted = self.write(request, entries, Vec::new());
        if !waits {
            self.flush();
        }
        is_accepted
    }

    /// Flushes the writes and sends the responses that are possible.
    pub(super) fn flush(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        self.worker().settle(pending);
    }

    /// Checks that exactly those writes are acknowledged that the high watermark includes, and that none waits for removed data.
    pub(super) fn check_responses(&mut self) -> Result<(), String> {
        let Some(reader) = self.reader() else { return Ok(()) };
        let view = reader.view();
        let is_flushed = self.pending.is_empty();
        let mut wrong = None;
        self.waiting.retain_mut(|(end, answer)| {
            let outcome = answer.try_recv().ok();
            let is_right = match outcome.as_ref().map(Outcome::is_done) {
                Some(true) => *end <= view.high_watermark,
                Some(false) => true,
                None => !is_flushed || (view.high_watermark + 1..=view.end).contains(end),
            };
            if !is_right {
                wrong = Some(format!("the response to a write up to {end}: {outcome:?}, {view:?}"));
            }
            outcome.is_none()
        });
        wrong.map_or(Ok(()), Err)
    }

    /// Answers a fetch as `api/k01_fetch.rs` does.
    pub(super) fn fetch(&mut self, ask: PartitionFetch) -> Result<Part, ApiError> {
        let reader = self.reader().unwrap();
        if let Some(replica) = ask.replica
            && record(&reader, replica, ask)?
        {
            let id = self.id();
            self.worker().advance(id);
        }
        match fetch::rule(&reader, ask)? {
            ReadDecision::Done(part) => Ok(part),
            ReadDecision::Read(bound) => fetch::read(&reader, ask, bound, true),
        }
    }

    /// Returns the position from which this host fetches, and the epoch that it names.
    pub(super) fn position(&self, is_leader_stock: bool) -> (i64, i32) {
        let reader = self.reader();
        let next = reader.map(|reader| Skipped::next(&reader.view(), self.skipped));
        next.map_or((0, -1), |next| (next.offset, next.named_epoch(is_leader_stock)))
    }

    /// Applies the response of another leader, as `cluster/follow.rs` does.
    pub(super) fn receive(&mut self, leader_epoch: i32, answer: Replicated) -> Result<(), ApiError> {
        let id = self.id();
        let keeps = matches!(answer, Replicated::Records { .. });
        let skipped = self.worker().replicate(id, leader_epoch, answer)?;
        if skipped.is_some() || !keeps {
            self.skipped = skipped;
        }
        Ok(())
    }

    /// Returns the number of offsets that a promotion would find missing, if it is known.
    pub(super) fn behind(&mut self) -> Result<Option<i64>, ApiError> {
        let id = self.id();
        self.worker().obstacles(id, 7, false).map(|obstacles| obstacles.behind)
    }

    /// Returns the content of the partition. One that is not open has none.
    pub(super) fn content(&self) -> Content {
        let Some(reader) = self.reader() else { return Content::default() };
        let view = reader.view();
        let mut records = Vec::new();
        let mut offset = view.start;
        loop {
            let read = reader.log.read(offset, BYTES_MAX, i64::MAX, true).unwrap().bytes;
            let Some(last) = frames(&read).last() else { break };
            offset = next_offset(last.bytes());
            records.extend_from_slice(&read);
        }
        Content {
            start: view.start,
            end: view.end,
            high_watermark: view.high_watermark,
            records: Stored(records),
        }
    }
}

fn next_offset(batch: &[u8]) -> i64 {
    Header::read(batch).and_then(|header| header.next_offset()).unwrap()
}

#[test]
fn a_follower_that_is_ahead_waits_for_its_epoch_or_for_the_end_of_the_leadership() {
    let mut host = Host::new(1, 1);
    let id = host.id();
    let reader = host.reader().unwrap();
    let assignment = |leader_epoch| Assignment {
        leader_epoch,
        partition_epoch: leader_epoch,
        replicas: vec![1, 2],
        isr: vec![1, 2],
        offline: Vec::new(),
        hosts: vec![1],
        epoch_boundary: 1,
        min_insync: 1,
    };
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    for epochs in [[Some(1), Some(4), None], [Some(4), Some(4), Some(5)]] {
        let mut waiting = std::pin::pin!(reader.reaches_epoch(5));
        let has_ended = epochs.map(|epoch| {
            host.worker().assign(id, epoch.map(assignment), &Arc::default()).unwrap();
            waiting.as_mut().poll(&mut context).is_ready()
        });
        assert_eq!(has_ended, [false, false, true]);
    }
}
