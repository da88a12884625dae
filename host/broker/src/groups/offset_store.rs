//! The thread that stores committed offsets and generations. Only this thread changes them, first on disk and
//! then in memory.
//!
//! All waiting changes are written together and flushed once, as for appends. An offset can be read after it
//! is stored.

use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use verbatim_log::{Io, LogError};
use verbatim_protocol::error::ErrorCode;

use super::journal::Journal;
use super::offsets::{Change, Offsets};
use crate::config::FlushPolicy;
use crate::errors::ApiError;

/// The maximum number of changes that are written together, and of waiting changes other than generations.
pub(super) const TOGETHER_MAX: usize = 512;

/// A reserved place in the queue of waiting changes.
pub(crate) struct Reservation<'a>(&'a UnboundedSender<Message>, Option<OwnedSemaphorePermit>);

/// Receives the result of storing a change.
pub(crate) type Kept = oneshot::Receiver<Result<(), ApiError>>;

/// Called with the result of storing a change.
pub(super) type Done = Box<dyn FnOnce(Result<(), ApiError>) + Send>;

enum Message {
    /// The permit is released when the thread takes the change from the queue.
    Change(Change, Done, Option<OwnedSemaphorePermit>),
    Flush,
    Stop,
}

/// A handle for the thread, and access to the stored offsets.
pub(crate) struct OffsetStore {
    sender: UnboundedSender<Message>,
    queue: Arc<Semaphore>,
    offsets: Arc<RwLock<Offsets>>,
}

/// The configuration of the thread.
pub(crate) struct Setup {
    pub(crate) flush: FlushPolicy,
    /// The maximum memory for all offsets in bytes.
    pub(crate) bytes_max: usize,
}

impl OffsetStore {
    /// Reads the stored offsets of topics that exist according to `is_known`, and starts the thread.
    ///
    /// # Errors
    /// Fails if the files cannot be read or the thread cannot be started.
    pub(crate) fn start(
        data: &Path,
        io: Arc<dyn Io>,
        setup: Setup,
        is_known: impl Fn(uuid::Uuid) -> bool,
    ) -> Result<(Self, JoinHandle<()>), LogError> {
        let (journal, mut offsets) = Journal::open(data, io)?;
        // A crash may have occurred between the removal of a topic and that of its offsets.
        offsets.retain_topics(is_known);
        let offsets = Arc::new(RwLock::new(offsets));
        let (sender, receiver) = unbounded_channel();
        let work = Work { journal, offsets: Arc::clone(&offsets), setup };
        let thread = std::thread::Builder::new()
            .name("group-offsets".to_owned())
            .spawn(move || work.run(receiver))
            .map_err(|source| LogError::Io { what: "start the thread", file: data.to_owned(), source })?;
        Ok((Self { sender, queue: Arc::new(Semaphore::new(TOGETHER_MAX)), offsets }, thread))
    }

    /// Returns the stored offsets.
    pub(crate) fn offsets(&self) -> RwLockReadGuard<'_, Offsets> {
        self.offsets.read()
    }

    /// Waits for a place in the queue, so that a change can be submitted later without waiting.
    pub(crate) async fn reserve(&self) -> Reservation<'_> {
        Reservation(&self.sender, Arc::clone(&self.queue).acquire_owned().await.ok())
    }

    /// Waits for a place in the queue and submits a change.
    pub(crate) async fn begin(&self, change: Change) -> Kept {
        self.reserve().await.submit(change)
    }

    /// Returns a function that submits changes without waiting for a place. Only for generations, whose
    /// number is limited because each group submits one at a time.
    pub(super) fn submitter(&self) -> impl Fn(Change, Done) + Send + Sync + use<> {
        let sender = self.sender.clone();
        move |change, done| {
            // The thread only ends when the host shuts down.
            let _ = sender.send(Message::Change(change, done, None));
        }
    }

    /// Makes all written changes durable, for [`FlushPolicy::Interval`].
    pub(crate) fn flush(&self) {
        let _ = self.sender.send(Message::Flush);
    }

    /// Stops the thread after all submitted changes are stored.
    pub(crate) fn stop(&self) {
        let _ = self.sender.send(Message::Stop);
    }
}

impl Reservation<'_> {
    /// Submits a change. Changes are stored in this order.
    pub(crate) fn submit(self, change: Change) -> Kept {
        let (sender, kept) = oneshot::channel();
        let done: Done = Box::new(|outcome| {
            // The client may have disconnected.
            let _ = sender.send(outcome);
        });
        // If the thread has ended, `done` is dropped, which the receiver treats as a shutdown.
        let _ = self.0.send(Message::Change(change, done, self.1));
        kept
    }
}

/// Waits until a change is stored.
pub(crate) async fn kept(kept: Kept) -> Result<(), ApiError> {
    let ended = || Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, "the host is shutting down"));
    kept.await.unwrap_or_else(|_| ended())
}

struct Work {
    journal: Journal,
    offsets: Arc<RwLock<Offsets>>,
    setup: Setup,
}

impl Work {
    fn run(mut self, mut receiver: UnboundedReceiver<Message>) {
        while let Some(first) = receiver.blocking_recv() {
            let mut changes = Vec::new();
            let mut next = Some(first);
            let mut stops = false;
            let mut flushes = false;
            while let Some(message) = next {
                match message {
                    Message::Change(change, done, permit) => {
                        drop(permit);
                        changes.push((change, done));
                    }
                    Message::Flush => flushes = true,
                    Message::Stop => stops = true,
                }
                next = if stops || changes.len() >= TOGETHER_MAX { None } else { receiver.try_recv().ok() };
            }
            self.keep(changes);
            if (flushes || stops)
                && let Err(error) = self.journal.sync()
            {
                tracing::error!(%error, "committed offsets cannot be made durable");
            }
            if stops {
                return;
            }
        }
    }

    fn keep(&mut self, changes: Vec<(Change, Done)>) {
        let judged = self.judge(changes);
        if judged.is_empty() {
            return;
        }
        let written = {
            let offsets = self.offsets.read();
            let changes: Vec<&Change> = judged.iter().map(|(change, _)| change).collect();
            self.journal.write(&changes, &offsets, self.setup.flush == FlushPolicy::Always)
        };
        let outcome = written.map_err(|error| {
            tracing::error!(%error, "committed offsets cannot be stored");
            ApiError::new(ErrorCode::CoordinatorNotAvailable, error.to_string())
        });
        let mut completed = Vec::with_capacity(judged.len());
        let mut offsets = self.offsets.write();
        for (change, done) in judged {
            if outcome.is_ok() {
                offsets.apply(change);
            }
            completed.push(done);
        }
        // Release the lock first, because a client may read the offset immediately after the response.
        drop(offsets);
        completed.into_iter().for_each(|done| done(outcome.clone()));
    }

    /// Returns the changes that have an effect and fit into memory. Completes the others immediately.
    fn judge(&self, changes: Vec<(Change, Done)>) -> Vec<(Change, Done)> {
        let offsets = self.offsets.read();
        let mut bytes = offsets.bytes();
        let mut fitting = Vec::with_capacity(changes.len());
        for (change, done) in changes {
            if offsets.has_no_effect(&change) {
                done(Ok(()));
                continue;
            }
            let growth = offsets.growth(&change);
            if growth > 0 && bytes.saturating_add(growth) > self.setup.bytes_max {
                let text = format!(
                    "committed offsets must take at most {} bytes of memory, and this commit would increase them to {}",
                    self.setup.bytes_max,
                    bytes.saturating_add(growth)
                );
                done(Err(ApiError::new(ErrorCode::InvalidCommitOffsetSize, text)));
                continue;
            }
            bytes = bytes.saturating_add(growth);
            fitting.push((change, done));
        }
        fitting
    }
}
