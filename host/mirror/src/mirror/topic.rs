//! A mirrored topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use uuid::Uuid;
use verbatim_client::cluster::{Partition, TopicSettings, id_text};
use verbatim_protocol::topic_properties::SOURCE_TOPIC_ID;

use super::partition_error::FatalError;
use crate::configs;
use crate::direct::held::ConfiguredCopy;
use crate::inventory::{Item, Kind, State};

/// The reason why the partitions of a topic are no longer copied.
#[derive(Debug, Clone)]
pub(super) enum End {
    Halt(FatalError),
    Promoted,
}

/// A mirrored topic, shared by the tasks of its partitions.
#[derive(Debug)]
pub(super) struct Topic {
    /// Its name at the source.
    pub(super) name: String,
    /// The copy's name at the target.
    pub(super) copy: String,
    /// Its id when the mirror first saw it; nil if the source does not support topic ids.
    pub(super) id: Uuid,
    is_copy: AtomicBool,
    /// Locked by the partition that temporarily changes configs of the copy.
    pub(super) changing: Mutex<()>,
    /// Shared by the appends to a compacted direct copy that must not begin a segment.
    pub(super) appending: tokio::sync::RwLock<()>,
    /// The last time at which a direct copy was seen to have the config that begins segments.
    roll_seen: parking_lot::Mutex<Option<Instant>>,
    /// The last known state of a direct copy, and the time at which its configs were last held, unless they are in doubt.
    configured: parking_lot::Mutex<(Option<Arc<ConfiguredCopy>>, Option<Instant>)>,
    /// The time for which the source keeps tombstones, in milliseconds; -1 if it is not compacted.
    tombstones_ms: AtomicI64,
    end: watch::Sender<Option<End>>,
    /// True if the copy is in a Kafka cluster, whose brokers learn of changes at different times.
    is_in_cluster: AtomicBool,
    /// True if a partition has missed its copy since the last complete check.
    is_doubted: AtomicBool,
    /// The partitions whose tasks have ended with a halt that may heal.
    halted: parking_lot::Mutex<BTreeSet<i32>>,
    /// The time at which the source's topic was last confirmed to be deleted. Locked by the partition that finds out.
    pub(super) deleted_at: Mutex<Option<Instant>>,
    was_gone: AtomicBool,
    /// True if a mirror has created the copy while the source's topic had no id.
    is_copied_without_id: AtomicBool,
    /// The halt for batches that have shown that the source's topic is not the copied one. It never heals.
    replacement: OnceLock<FatalError>,
    pub(super) witnesses: Witnesses,
    /// The reasons why copies begin later than their source.
    left_out: parking_lot::Mutex<BTreeMap<Partition, String>>,
}

/// The partitions of a topic whose copies may have batches, by which a topic without an id is recognized.
#[derive(Debug, Default)]
pub(super) struct Witnesses {
    indexes: parking_lot::Mutex<BTreeSet<i32>>,
    /// True once the partitions that the copy had before this mirror are included. Locked during a search.
    pub(super) has_earlier: Mutex<bool>,
}

impl Witnesses {
    pub(super) fn add(&self, index: i32) {
        self.indexes.lock().insert(index);
    }

    /// Removes and returns a partition other than this one.
    pub(super) fn take_other(&self, own: i32) -> Option<i32> {
        self.indexes.lock().extract_if(.., |index| *index != own).next()
    }
}

impl Topic {
    pub(super) fn new(name: &str, copy: &str, id: Uuid) -> Self {
        Self {
            name: name.to_owned(),
            copy: copy.to_owned(),
            id,
            is_copy: AtomicBool::new(false),
            changing: Mutex::new(()),
            appending: tokio::sync::RwLock::new(()),
            roll_seen: parking_lot::Mutex::default(),
            configured: parking_lot::Mutex::default(),
            tombstones_ms: AtomicI64::new(-1),
            end: watch::Sender::new(None),
            is_in_cluster: AtomicBool::new(false),
            is_doubted: AtomicBool::new(false),
            halted: parking_lot::Mutex::default(),
            deleted_at: Mutex::default(),
            was_gone: AtomicBool::new(false),
            is_copied_without_id: AtomicBool::new(false),
            replacement: OnceLock::new(),
            witnesses: Witnesses::default(),
            left_out: parking_lot::Mutex::default(),
        }
    }

    pub(super) fn configured(&self) -> Option<Arc<ConfiguredCopy>> {
        self.configured.lock().0.clone()
    }

    pub(super) fn hold(&self, configured: Arc<ConfiguredCopy>) {
        *self.configured.lock() = (Some(configured), Some(Instant::now()));
    }

    pub(super) fn note_roll(&self) {
        *self.roll_seen.lock() = Some(Instant::now());
    }

    pub(super) fn has_rolled_within(&self, age: Duration) -> bool {
        self.roll_seen.lock().is_some_and(|at| at.elapsed() < age)
    }

    pub(super) fn doubt_held(&self) {
        self.configured.lock().1 = None;
    }

    pub(super) fn was_held_within(&self, age: Duration) -> bool {
        self.configured.lock().1.is_some_and(|at| at.elapsed() < age)
    }

    /// Returns true if this id belongs to another topic. An upgrade of the source gives a topic its first id.
    pub(super) fn is_other(&self, id: Uuid) -> bool {
        !self.id.is_nil() && !id.is_nil() && id != self.id
    }

    /// Records that the source's topic has seemed deleted or replaced.
    pub(super) fn mark_gone(&self) {
        self.was_gone.store(true, Ordering::Relaxed);
    }

    /// Returns true if it has, and no id shows whether the same topic has returned.
    pub(super) fn was_gone(&self) -> bool {
        self.id.is_nil() && self.was_gone.load(Ordering::Relaxed)
    }

    /// Returns true if no id links the copy to the source's topic, so that only batches can. A copy never gets the id
    /// that an upgrade gives to its source.
    pub(super) fn lacks_id(&self) -> bool {
        self.id.is_nil() || self.is_copied_without_id.load(Ordering::Relaxed)
    }

    /// Ends all partitions for good, because the source's topic is not the copied one.
    pub(super) fn replace(&self, fatal: FatalError) {
        self.end(End::Halt(self.replacement.get_or_init(|| fatal).clone()));
    }

    pub(super) fn replacement(&self) -> Option<&FatalError> {
        self.replacement.get()
    }

    /// Records the reason why a copy begins later than its source, if it does. Returns true if this is a change.
    pub(super) fn leave_out(&self, partition: &Partition, reason: Option<String>) -> bool {
        let mut all = self.left_out.lock();
        match reason {
            Some(reason) => all.insert(partition.clone(), reason.clone()) != Some(reason),
            None => all.remove(partition).is_some(),
        }
    }

    /// Returns the items of the partitions whose copies begin later than their source.
    pub(super) fn left_out(&self) -> Vec<Item> {
        let item = |(partition, reason): (&Partition, &String)| {
            Item::new(Kind::Partition, partition.to_string(), State::Different).of(&self.name).because(reason)
        };
        self.left_out.lock().iter().map(item).collect()
    }

    /// Returns the copy's name if it differs from the source's.
    pub(super) fn renamed(&self) -> Option<&str> {
        (self.copy != self.name).then_some(&self.copy)
    }

    /// Returns true if the source's topic is a copy itself. It may then report a leader epoch before it has
    /// the data of this epoch or of earlier ones.
    pub(super) fn is_copy(&self) -> bool {
        self.is_copy.load(Ordering::Relaxed)
    }

    /// Returns the time for which the source keeps tombstones, if it is compacted.
    pub(super) fn tombstone_retention(&self) -> Option<Duration> {
        u64::try_from(self.tombstones_ms.load(Ordering::Relaxed)).ok().map(Duration::from_millis)
    }

    /// Updates the facts that depend on the configs of the source.
    pub(super) fn learn(&self, source: &TopicSettings) {
        self.is_copy.store(configs::is_copy(source), Ordering::Relaxed);
        let retention = source.value(configs::TOMBSTONES).and_then(|ms| ms.parse().ok()).unwrap_or(0);
        // Redpanda keeps tombstones for ever with -1.
        let retention = if retention < 0 { i64::MAX } else { retention };
        self.tombstones_ms
            .store(if configs::is_compacted(source) { retention } else { -1 }, Ordering::Relaxed);
    }

    /// Ends the copying of all partitions of the topic.
    pub(super) fn end(&self, end: End) {
        self.end.send_replace(Some(end));
    }

    /// Takes note of the configs of the copy.
    pub(super) fn learn_copy(&self, copy: &TopicSettings) {
        self.is_in_cluster.fetch_or(copy.recorded.is_some(), Ordering::Relaxed);
        let id = copy.all.get(SOURCE_TOPIC_ID).filter(|id| id.is_override).and_then(|id| id.value.as_deref());
        self.is_copied_without_id.store(id == Some(&id_text(Uuid::nil())), Ordering::Relaxed);
    }

    pub(super) fn is_in_cluster(&self) -> bool {
        self.is_in_cluster.load(Ordering::Relaxed)
    }

    /// Records whether the copy needs a complete check, and returns the previous value.
    pub(super) fn doubt(&self, is_doubted: bool) -> bool {
        self.is_doubted.swap(is_doubted, Ordering::Relaxed)
    }

    /// Records that the task of a partition has ended with a halt that may heal.
    pub(super) fn halted(&self, partition: i32) {
        self.halted.lock().insert(partition);
    }

    /// Revokes a halt of the whole topic. Returns the partitions that need a new task.
    pub(super) fn heal(&self) -> BTreeSet<i32> {
        let may_heal = |end: &mut End| matches!(end, End::Halt(_)) && self.replacement().is_none();
        self.end.send_if_modified(|end| end.take_if(may_heal).is_some());
        std::mem::take(&mut self.halted.lock())
    }

    pub(super) fn is_promoted(&self) -> bool {
        matches!(*self.end.borrow(), Some(End::Promoted))
    }

    /// Waits until the topic is no longer copied.
    pub(super) async fn ended(&self) -> End {
        let mut end = self.end.subscribe();
        loop {
            if let Some(end) = end.borrow_and_update().clone() {
                return end;
            }
            // The sender lives as long as this topic.
            let _ = end.changed().await;
        }
    }
}
