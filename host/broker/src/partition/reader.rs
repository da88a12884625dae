//! The state of a partition that requests read without waiting for its append thread.

pub(crate) mod copy;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::Notify;
use verbatim_contract::EpochAnswer;
use verbatim_log::{LogError, LogReader, View};
use verbatim_protocol::error::ErrorCode;

use super::health::Health;
use super::leadership::{Assignment, Leadership};
use super::refusals::Refusals;
use super::role::Role;
use crate::catalogue::{PartitionId, Topic};
use crate::errors::ApiError;

/// A partition's state for readers.
#[derive(Debug)]
pub(crate) struct Reader {
    /// Reads concurrently with the append thread.
    pub(crate) log: LogReader,
    role: ArcSwap<Role>,
    waiters: Mutex<Vec<Weak<Notify>>>,
    deleted: AtomicBool,
    topic: Arc<Topic>,
    index: u32,
    pub(super) health: Health,
    pub(crate) refusals: Refusals,
}

impl Reader {
    pub(super) fn new(log: LogReader, role: Role, topic: Arc<Topic>, index: u32) -> Self {
        Self {
            log,
            role: ArcSwap::from_pointee(role),
            waiters: Mutex::default(),
            deleted: AtomicBool::new(false),
            topic,
            index,
            health: Health::new(),
            refusals: Refusals::default(),
        }
    }

    /// Logs that stored data cannot be read. Repeated failures at the same offset are logged once.
    pub(crate) fn log_unreadable(&self, offset: i64, error: &LogError) {
        if self.health.read_failed(offset, error.to_string()) {
            let topic = &self.topic.name;
            let partition = self.index;
            tracing::error!(
                topic, partition, offset, %error,
                "stored data cannot be read; stop the host and examine it with `verbatim log repair`"
            );
        }
    }

    /// Returns true if the topic has been deleted since this reader was obtained.
    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::Acquire)
    }

    /// Marks the topic as deleted and wakes all waiting requests.
    pub(crate) fn set_deleted(&self) {
        self.deleted.store(true, Ordering::Release);
        self.wake();
    }

    /// Returns the current view of the log.
    pub(crate) fn view(&self) -> Arc<View> {
        self.log.view()
    }

    /// Identifies the partition.
    pub(crate) fn id(&self) -> PartitionId {
        PartitionId { topic: self.topic.id, index: self.index }
    }

    pub(crate) fn topic_name(&self) -> &str {
        &self.topic.name
    }

    pub(super) fn set_role(&self, role: Role) {
        self.role.store(Arc::new(role));
        // Waiting requests may have to be answered by another broker.
        self.wake();
    }

    /// Returns the leadership of this host if it leads the partition in a cluster.
    pub(crate) fn leadership(&self) -> Option<Arc<Leadership>> {
        match &**self.role.load() {
            Role::Leader(leadership) => Some(Arc::clone(leadership)),
            Role::Standalone { .. } | Role::NotLeader => None,
        }
    }

    /// Returns the state of the partition in the cluster as this host knows it, if it leads the partition.
    pub(crate) fn assignment(&self) -> Option<Assignment> {
        self.leadership().map(|leadership| leadership.assignment())
    }

    /// Checks that this host leads the partition.
    ///
    /// # Errors
    /// Returns `NOT_LEADER_OR_FOLLOWER` (6).
    pub(crate) fn check_leads(&self) -> Result<(), ApiError> {
        match &**self.role.load() {
            Role::Standalone { .. } | Role::Leader(_) => Ok(()),
            Role::NotLeader => Err(self.not_leader()),
        }
    }

    /// Creates the error for a request that only the leader can answer.
    pub(crate) fn not_leader(&self) -> ApiError {
        not_leader(&self.topic.name, self.index)
    }

    /// Compares the client's current leader epoch with that of the partition (R32). -1 disables the check.
    pub(crate) fn check_leader_epoch(&self, view: &View, current: i32) -> Result<(), ApiError> {
        let epoch = self.leadership().map_or(view.shown_epoch, |leadership| leadership.epoch());
        if current < 0 || current == epoch {
            return Ok(());
        }
        let code = if current < epoch { ErrorCode::FencedLeaderEpoch } else { ErrorCode::UnknownLeaderEpoch };
        Err(ApiError::new(code, format!("the leader epoch is {epoch}, current_leader_epoch=`{current}`")))
    }

    /// Waits while this host leads the partition in a cluster under a lower leader epoch.
    pub(crate) async fn reaches_epoch(&self, epoch: i32) {
        loop {
            let waiter = Arc::new(Notify::new());
            self.watch(&waiter);
            if self.leadership().is_none_or(|leadership| leadership.epoch() >= epoch) {
                return;
            }
            waiter.notified().await;
        }
    }

    /// Returns where a leader epoch ends in this log. Consumers get [`Self::source_epoch_end`].
    ///
    /// In a cluster, the epochs of its leaders are above those of the source's batches and have no data. Like Kafka, returns the
    /// log end for the current one, and the last epoch with data for the earlier ones.
    pub(crate) fn epoch_end(&self, asked: i32) -> EpochAnswer {
        let Some(leadership) = self.leadership() else { return self.log.epoch_end(asked) };
        let view = self.view();
        let leader_epoch = leadership.epoch();
        // A new leader learns the high watermark from its followers. Consumers that know a later one must not take this for a
        // truncation.
        let end = view.high_watermark.max(leadership.start());
        if asked == leader_epoch {
            return EpochAnswer { epoch: asked, end };
        }
        if asked < 0 || asked > leader_epoch {
            return EpochAnswer::UNDEFINED;
        }
        if view.epochs.last().is_none() {
            return EpochAnswer { epoch: asked, end: view.start };
        }
        if asked > view.shown_epoch {
            return EpochAnswer { epoch: view.shown_epoch, end };
        }
        let end = end.max(view.source.map_or(-1, |source| source.end));
        let response = view.epochs.end_for(asked, view.shown_epoch, end);
        EpochAnswer { end: response.end.min(end), ..response }
    }

    /// Checks that the high watermark is known. A new leader in a cluster learns it from its followers.
    ///
    /// # Errors
    /// Returns `OFFSET_NOT_AVAILABLE` (78).
    pub(crate) fn check_high_watermark(&self, view: &View) -> Result<(), ApiError> {
        match self.leadership() {
            Some(leadership) if view.high_watermark < leadership.start() => {
                let text = "the new leader does not know the high watermark yet";
                Err(ApiError::new(ErrorCode::OffsetNotAvailable, text))
            }
            _ => Ok(()),
        }
    }

    /// Returns the leader epoch that is reported to clients.
    pub(crate) fn shown_epoch(&self) -> i32 {
        self.view().shown_epoch
    }

    /// Registers a waiter that is woken at the next change of the readable data, unless it has been dropped.
    pub(crate) fn watch(&self, waiter: &Arc<Notify>) {
        let mut waiters = self.waiters();
        if waiters.len() == waiters.capacity() {
            waiters.retain(|other| other.strong_count() > 0);
        }
        waiters.push(Arc::downgrade(waiter));
    }

    /// Removes a waiter.
    pub(crate) fn unwatch(&self, waiter: &Arc<Notify>) {
        self.waiters().retain(|other| other.as_ptr() != Arc::as_ptr(waiter));
    }

    /// Wakes all waiters.
    pub(crate) fn wake(&self) {
        let waiters = std::mem::take(&mut *self.waiters());
        for waiter in waiters.iter().filter_map(Weak::upgrade) {
            // `notify_one` stores a permit if the waiter is not waiting yet.
            waiter.notify_one();
        }
    }

    fn waiters(&self) -> parking_lot::MutexGuard<'_, Vec<Weak<Notify>>> {
        self.waiters.lock()
    }
}

/// Creates the error for a partition that another broker leads.
pub(crate) fn not_leader(topic: &str, partition: u32) -> ApiError {
    let text = format!("this host does not lead the partition, topic=`{topic}`, partition=`{partition}`");
    ApiError::new(ErrorCode::NotLeaderOrFollower, text)
}
