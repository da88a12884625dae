//! The status of a whole mirror: its inventory, the figures of its partitions, notes, and events.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::broadcast;
use uuid::Uuid;
use verbatim_client::cluster::Partition;

use super::events::Events;
use super::handle::{Silence, StatusHandle};
use crate::inventory::{self, Inventory, Item, Kind, Note, now_ms};
use crate::mirror::state::{BrokerStatus, Event, GroupStatus, PartitionStatus, Snapshot, State, TopicNote};

/// The maximum number of failed groups and ACLs in the reports of copies.
const FAILED_MAX: usize = 100;

/// The status of all partitions, groups and brokers.
#[derive(Debug)]
pub(in crate::mirror) struct StatusRegistry {
    partitions: Mutex<BTreeMap<Partition, Arc<StatusHandle>>>,
    /// All items except those of partitions, by the main kind of their section. Configs belong to that of topics.
    sections: Mutex<BTreeMap<Kind, Section>>,
    /// The ids of the mirrored topics at the source.
    topic_ids: Mutex<HashMap<String, Uuid>>,
    notes: Mutex<Vec<(NoteKind, TopicNote)>>,
    groups: Mutex<Vec<GroupStatus>>,
    brokers: Mutex<Vec<BrokerStatus>>,
    events: Arc<Events>,
}

/// A part of the inventory that is replaced as a whole: its items, and the notes about them.
type Section = (Vec<Item>, Vec<TopicNote>);

/// The subject of a note, by which later ones replace it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::mirror) enum NoteKind {
    /// A fact that remains true while the mirror runs.
    Lasting,
    /// The source has topics with names that Kafka does not allow.
    InvalidNames,
    /// A pattern for topics may not select what was meant.
    Pattern,
    /// Other clients can write to direct copies.
    Unprotected,
    /// The copy of the partition with this index differs from its source, but continues.
    Difference(i32),
    /// The work for the items of this kind fails, and is retried.
    Failure(Kind),
}

impl StatusRegistry {
    /// Creates an empty registry and a receiver of all events.
    pub(in crate::mirror) fn new() -> (Self, broadcast::Receiver<Event>) {
        let (events, receiver) = Events::new();
        (
            Self {
                partitions: Mutex::default(),
                sections: Mutex::default(),
                topic_ids: Mutex::default(),
                notes: Mutex::default(),
                groups: Mutex::default(),
                brokers: Mutex::default(),
                events: Arc::new(events),
            },
            receiver,
        )
    }

    /// Returns the status of a partition whose topic has the name `copy` at the target. Creates it on
    /// first use.
    pub(in crate::mirror) fn handle(&self, partition: &Partition, copy: &str) -> Arc<StatusHandle> {
        let new = || Arc::new(StatusHandle::new(partition, copy, Arc::clone(&self.events)));
        Arc::clone(self.partitions.lock().entry(partition.clone()).or_insert_with(new))
    }

    /// Lets the partitions of a topic begin with a new status.
    pub(in crate::mirror) fn forget(&self, topic: &str) {
        self.partitions.lock().retain(|partition, _| partition.topic != topic);
    }

    pub(in crate::mirror) fn set_topic_id(&self, topic: &str, id: Uuid) {
        self.topic_ids.lock().insert(topic.to_owned(), id);
    }

    pub(in crate::mirror) fn topic_ids(&self) -> HashMap<String, Uuid> {
        self.topic_ids.lock().clone()
    }

    /// Replaces the items of a section, and sends an event for each new note about them.
    pub(in crate::mirror) fn set_items(&self, section: Kind, items: Vec<Item>) {
        let note = |note: Note| TopicNote {
            topic: note.topic.unwrap_or_default(),
            text: note.text,
            is_failure: note.state.needs_operator(),
        };
        let notes: Vec<TopicNote> =
            Note::all(items.iter().filter(|item| self.is_notable(item))).into_iter().map(note).collect();
        let before = self.sections.lock().insert(section, (items, notes.clone()));
        let before: HashSet<_> =
            before.into_iter().flat_map(|(_, notes)| notes).map(|note| (note.topic, note.text)).collect();
        for note in
            notes.into_iter().filter(|note| !before.contains(&(note.topic.clone(), note.text.clone())))
        {
            self.events.send(Event::Note(note));
        }
    }

    /// Returns false for routine states, and for problems of a topic that its partitions report.
    fn is_notable(&self, item: &Item) -> bool {
        use inventory::State::{Copied, Denied, Failed, Paused, Pending, Unknown};
        let first = || Partition { topic: item.name.clone(), index: 0 };
        match item.state {
            Copied | Paused | Pending | Unknown => false,
            Denied | Failed if item.kind == Kind::Topic => !self.partitions.lock().contains_key(&first()),
            _ => true,
        }
    }

    /// Records that a section cannot be confirmed. `cause` replaces its item for [all](inventory::ALL).
    pub(in crate::mirror) fn outdate(&self, section: Kind, cause: Item) {
        let mut items =
            self.sections.lock().get(&section).map(|(items, _)| items.clone()).unwrap_or_default();
        items.retain(|item| (item.kind, &item.name) != (cause.kind, &cause.name));
        items.iter_mut().for_each(|item| item.outdate(cause.reason.as_deref().unwrap_or_default()));
        items.insert(0, cause);
        self.sections.lock().entry(section).or_default().0 = items;
    }

    /// Returns all items. Confirmations that are older than `valid` do not count.
    pub(in crate::mirror) fn inventory(&self, valid: Option<Duration>) -> Inventory {
        let mut items: Vec<Item> =
            self.sections.lock().values().flat_map(|(items, _)| items.clone()).collect();
        let valid_ms = valid.and_then(|valid| u64::try_from(valid.as_millis()).ok());
        let oldest = valid_ms.map(|valid_ms| now_ms().saturating_sub(valid_ms));
        for item in items.iter_mut().filter(|item| item.confirmed_ms < oldest) {
            item.outdate("the last confirmation is too old");
        }
        items.extend(self.cells().iter().map(|(_, handle)| handle.item()));
        Inventory::new(items)
    }

    /// Returns the first groups and ACLs that need an operator, each with the topics that it is known to affect.
    pub(in crate::mirror) fn failed_groups_and_acls(&self) -> Vec<(Item, HashSet<String>)> {
        let failed: Vec<Item> = {
            let sections = self.sections.lock();
            let items = [Kind::Group, Kind::Acl]
                .into_iter()
                .filter_map(|kind| sections.get(&kind))
                .flat_map(|(items, _)| items);
            items.filter(|item| item.state.needs_operator()).take(FAILED_MAX).cloned().collect()
        };
        let groups = self.groups.lock();
        let with_topics = |item: Item| {
            let its = groups.iter().filter(|one| item.kind == Kind::Group && one.group == item.name);
            let topics = its.map(|one| one.topic.clone()).collect();
            (item, topics)
        };
        failed.into_iter().map(with_topics).collect()
    }

    /// Adds a note about a topic unless it already exists.
    pub(in crate::mirror) fn note(&self, topic: &str, text: impl Into<String>) {
        self.add_note(topic, NoteKind::Lasting, text.into());
    }

    fn add_note(&self, topic: &str, kind: NoteKind, text: String) {
        let note = TopicNote { topic: topic.to_owned(), text, is_failure: false };
        let mut notes = self.notes.lock();
        if notes.iter().all(|(_, known)| *known != note) {
            notes.push((kind, note.clone()));
            self.events.send(Event::Note(note));
        }
    }

    /// Replaces the notes of one kind about a topic or, without a name, about all topics. Only new ones cause an event.
    pub(in crate::mirror) fn set_notes(
        &self,
        topic: &str,
        kind: NoteKind,
        texts: impl IntoIterator<Item = String>,
    ) {
        let texts = Vec::from_iter(texts);
        self.notes
            .lock()
            .retain(|(its, note)| *its != kind || note.topic != topic || texts.contains(&note.text));
        texts.into_iter().for_each(|text| self.add_note(topic, kind, text));
    }

    /// Adds a note about an action that fails and is retried, unless there is an outage, which is already
    /// reported. An existing note is updated without an event.
    pub(in crate::mirror) fn fails(&self, section: Kind, why: &dyn std::fmt::Display) {
        let what = action(section);
        let kind = NoteKind::Failure(section);
        tracing::debug!(what, %why, "there will be another attempt");
        let is_outage = self.partitions.lock().values().any(|handle| handle.state().is_outage());
        if is_outage {
            return;
        }
        let text = format!("{what} fails: {why}; there will be another attempt");
        let mut notes = self.notes.lock();
        match notes.iter_mut().find(|(its, _)| *its == kind) {
            Some((_, note)) => note.text = text,
            None => {
                let note = TopicNote { topic: String::new(), text, is_failure: true };
                notes.push((kind, note.clone()));
                self.events.send(Event::Note(note));
            }
        }
    }

    /// Removes the note about a failed action once it succeeds.
    pub(in crate::mirror) fn works(&self, section: Kind) {
        let kind = NoteKind::Failure(section);
        if self.notes.lock().iter().any(|(its, _)| *its == kind) {
            self.set_notes("", kind, None);
            self.done("", format!("{} works again", action(section)));
        }
    }

    /// Sends an event about a change to a topic.
    pub(in crate::mirror) fn done(&self, topic: &str, text: impl Into<String>) {
        self.events.send(Event::Topic(TopicNote {
            topic: topic.to_owned(),
            text: text.into(),
            is_failure: false,
        }));
    }

    pub(in crate::mirror) fn snapshot(&self) -> Snapshot {
        let partitions = self.partitions.lock().values().map(|handle| handle.status()).collect();
        let mut notes = Vec::from_iter(self.notes.lock().iter().map(|(_, note)| note.clone()));
        notes.extend(self.sections.lock().values().flat_map(|(_, notes)| notes.clone()));
        notes.sort_by(|a, b| a.topic.cmp(&b.topic));
        Snapshot {
            partitions,
            notes,
            groups: self.groups.lock().clone(),
            brokers: self.brokers.lock().clone(),
        }
    }

    /// Returns all partitions that are currently not copied, except for paused ones.
    pub(in crate::mirror) fn uncopied(&self) -> BTreeMap<Partition, PartitionStatus> {
        let cells = self.partitions.lock();
        let is_copied = |state| matches!(state, State::Mirroring | State::CaughtUp | State::Paused);
        let found = cells.iter().filter(|(_, handle)| !is_copied(handle.state()));
        found.map(|(partition, handle)| (partition.clone(), handle.status())).collect()
    }

    /// Does the same as [`Self::uncopied`], with the state and the item of each partition.
    pub(in crate::mirror) fn uncopied_items(&self) -> BTreeMap<Partition, (State, Item)> {
        let uncopied = self.uncopied();
        let cells = self.partitions.lock();
        let with_item = |(of, status): (Partition, PartitionStatus)| {
            cells.get(&of).map(|handle| (of, (status.state, handle.item())))
        };
        uncopied.into_iter().filter_map(with_item).collect()
    }

    /// Sends an event.
    pub(in crate::mirror) fn tell(&self, event: Event) {
        self.events.send(event);
    }

    /// Returns the statuses of all partitions.
    pub(in crate::mirror) fn cells(&self) -> Vec<(Partition, Arc<StatusHandle>)> {
        self.partitions.lock().iter().map(|(of, handle)| (of.clone(), Arc::clone(handle))).collect()
    }

    /// Replaces the status of the groups' offsets.
    pub(in crate::mirror) fn set_groups(&self, groups: Vec<GroupStatus>) {
        *self.groups.lock() = groups;
    }

    /// Updates the partitions whose brokers do not answer.
    pub(in crate::mirror) fn set_silence(&self, mut of: impl FnMut(&Partition) -> Option<Silence>) {
        for (partition, handle) in self.cells() {
            handle.set_silence(of(&partition));
        }
    }

    /// Replaces the status of all brokers.
    pub(in crate::mirror) fn set_brokers(&self, brokers: Vec<BrokerStatus>) {
        *self.brokers.lock() = brokers;
    }

    /// Ends the events.
    pub(in crate::mirror) fn close(&self) {
        self.events.close();
    }
}

/// Describes the work for a section of the inventory.
const fn action(section: Kind) -> &'static str {
    match section {
        Kind::Topic | Kind::Partition | Kind::Setting => "checking the source for new topics and settings",
        Kind::Group => "copying committed offsets",
        Kind::Acl => "mirroring ACLs",
        Kind::Quota => "mirroring quotas",
        Kind::User => "mirroring users",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_replaces_only_those_of_its_kind_and_topic() {
        let (registry, events) = StatusRegistry::new();
        let set = |topic, index, text: &str| {
            registry.set_notes(topic, NoteKind::Difference(index), [text.to_owned()])
        };
        registry.note("a", "the loss");
        set("a", 0, "the old one");
        set("a", 1, "the neighbour");
        set("b", 0, "the other topic");
        set("a", 0, "the new one");
        set("a", 0, "the new one");
        assert_eq!(events.len(), 5);
        registry.fails(Kind::Group, &"no coordinator");
        registry.works(Kind::Acl);
        assert!(registry.snapshot().notes.iter().any(|note| note.is_failure));
        registry.works(Kind::Group);
        let texts = Vec::from_iter(registry.snapshot().notes.into_iter().map(|note| note.text));
        assert_eq!(texts, ["the loss", "the neighbour", "the new one", "the other topic"]);
    }
}
