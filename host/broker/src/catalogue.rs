//! The catalogue: names, ids, partitions and configs of topics, and the cluster id, producer ids, client
//! quotas and ACLs of the host.
//!
//! It is stored in `catalogue`, a small checked JSON file in the data folder with a second copy beside it.
//! Every change replaces the whole file, so a crash leaves either the old or the new one. Readers take a
//! snapshot without waiting. A deletion or promotion changes both the catalogue and the partitions. Such
//! steps are recorded as topic states, so that the next start completes them after a crash.

mod duplicated;
mod inactive_keys;
pub(crate) mod module_keys;
#[doc(hidden)]
mod stored;
mod topic;
pub(crate) mod topic_config;
pub(crate) mod values;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use uuid::Uuid;
use verbatim_log::{Io, LogError};
use verbatim_protocol::error::ErrorCode;
use verbatim_protocol::names::{TOPIC_NAME_LEN_MAX, is_topic_name};
pub(crate) use verbatim_topics::{patterns, properties};

use self::stored::{decode, encode, store};
pub(crate) use self::topic::{PartitionId, State, Topic};
use self::values::{ConfigChange, Values};
use crate::acls::Acls;
use crate::errors::ApiError;
use crate::quotas::rates::Rates;
use crate::users::Users;

/// The name of the catalogue's file in the data folder.
pub(crate) const FILE: &str = "catalogue";
/// The kind and version of the file. Newer versions are refused.
const FORMAT: duplicated::Format = ("catalogue", 2);
/// The maximum size of the configs of all topics in bytes. Each change writes all of them.
const PROPERTIES_BYTES_MAX: usize = 16 << 20;
/// The maximum number of names in [`Snapshot::deleted_special`]. When it is reached, no topic is auto-created
/// any more.
const DELETED_MAX: usize = 10_000;
/// The number of producer ids that are reserved at once, so that a new producer rarely causes a write.
const PRODUCER_ID_BLOCK: u32 = 1_000;

/// The identity of this host in a Kafka cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The node id.
    pub(crate) node: i32,
    /// The id of the data folder. The controller recognizes by it whether a host has lost its data.
    #[serde(with = "crate::topic_id")]
    pub(crate) directory: Uuid,
    /// The epoch of the last registration if the host was then shut down in order.
    pub(crate) clean_epoch: Option<i64>,
    /// The ids of the last start and, until it is registered, of the current one. If the cluster knows another one, the data folder
    /// is outdated.
    #[serde(default)]
    pub(crate) starts: Vec<String>,
    /// The id of the topic in which hosts record their copies.
    #[serde(default)]
    pub(crate) records: Option<String>,
}

/// The content of the catalogue at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// The cluster's id, chosen when the data folder was created.
    pub(crate) cluster_id: String,
    /// The identity of this host if it belongs to a Kafka cluster.
    pub(crate) membership: Option<Membership>,
    /// The upper 31 bits of the producer ids that this host assigns, at least 1. They are random to avoid
    /// conflicts with a source's ids.
    pub(crate) producer_prefix: u32,
    /// The lowest producer id counter that has not been reserved.
    producer_next: u32,
    /// All topics by name, including hidden ones.
    pub(crate) topics: BTreeMap<String, Arc<Topic>>,
    ids: HashMap<Uuid, String>,
    /// The patterns of a standalone host.
    pub(crate) patterns: patterns::Patterns,
    /// Client quotas.
    pub(crate) quotas: Rates,
    /// The ACLs of this host or its cluster.
    pub(crate) acls: Arc<Acls>,
    /// The users of this host or its cluster.
    pub(crate) users: Arc<Users>,
    /// The partitions that lack data which other replicas may have. This host must not lead them.
    pub(crate) incomplete: BTreeSet<PartitionId>,
    /// The replication factors of partitions that leave a host with fewer replicas, until they have all of them again.
    pub(crate) reduced: BTreeMap<PartitionId, usize>,
    /// Names of deleted topics that must not be auto-created without their configs. See
    /// [`Topic::needs_properties`].
    deleted_special: BTreeSet<String>,
}

impl Snapshot {
    /// Returns true if a topic with this name may be auto-created.
    #[must_use]
    pub(crate) fn may_be_auto_created(&self, name: &str) -> bool {
        self.deleted_special.len() < DELETED_MAX && !self.deleted_special.contains(name)
    }

    /// Returns the topic with this name if it is visible to clients.
    #[must_use]
    pub(crate) fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name).filter(|topic| topic.is_visible())
    }

    /// Returns the topic with this id if it is visible to clients.
    #[must_use]
    pub(crate) fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.ids.get(&id).and_then(|name| self.topic(name))
    }

    /// Returns all topics that are visible to clients, sorted by name.
    pub(crate) fn visible(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.values().filter(|topic| topic.is_visible())
    }

    /// Checks the total size of all configs after a change of one topic's configs.
    ///
    /// # Errors
    /// Returns POLICY_VIOLATION with length and expectation.
    pub(crate) fn check_room(
        &self,
        ConfigChange { before, after }: ConfigChange<'_>,
    ) -> Result<(), ApiError> {
        let bytes = |values: &Values| {
            let each = values.iter().map(|(name, value)| name.len().saturating_add(value.len()));
            each.fold(0, usize::saturating_add)
        };
        let before = bytes(before);
        let after = bytes(after);
        let all = self.topics.values().map(|topic| bytes(&topic.values)).fold(0, usize::saturating_add);
        let total = all.saturating_sub(before).saturating_add(after);
        if after <= before || total <= PROPERTIES_BYTES_MAX {
            return Ok(());
        }
        Err(ApiError::policy(format!(
            "the configs of all topics must have at most {PROPERTIES_BYTES_MAX} bytes in total; shorten or delete some, length=`{total}`"
        )))
    }

    /// Adds a topic or replaces the one with the same name.
    pub(crate) fn put(&mut self, topic: Topic) {
        if topic.state == State::Live {
            self.deleted_special.remove(&topic.name);
        }
        self.ids.insert(topic.id, topic.name.clone());
        self.topics.insert(topic.name.clone(), Arc::new(topic));
    }

    /// Removes a topic.
    pub(crate) fn remove(&mut self, name: &str) {
        if let Some(topic) = self.topics.remove(name) {
            self.ids.remove(&topic.id);
            self.incomplete.retain(|id| id.topic != topic.id);
            let is_special = topic.needs_properties() && !self.patterns.restores(&topic.name, &topic.values);
            if is_special && self.deleted_special.len() < DELETED_MAX {
                self.deleted_special.insert(topic.name.clone());
            }
        }
    }
}

/// The catalogue of a running host.
pub(crate) struct Catalogue {
    path: PathBuf,
    io: Arc<dyn Io>,
    current: ArcSwap<Snapshot>,
    /// The remaining reserved producer ids. Locked while the file is replaced.
    write: Mutex<std::ops::Range<u32>>,
}

impl Catalogue {
    /// Reads the catalogue of a data folder, or creates one.
    ///
    /// # Errors
    /// Fails if the file cannot be read or written, is damaged, or was written by a newer version.
    pub(crate) fn open(data: &Path, io: Arc<dyn Io>) -> Result<Self, CatalogueError> {
        let path = data.join(FILE);
        let snapshot = match duplicated::read(io.as_ref(), &path, FORMAT)? {
            Some(content) => decode(&path, &content)?,
            None => {
                let fresh = fresh();
                store(io.as_ref(), &path, &fresh)?;
                fresh
            }
        };
        Ok(Self { path, io, current: ArcSwap::from_pointee(snapshot), write: Mutex::new(0..0) })
    }

    /// Returns the current content.
    #[must_use]
    pub(crate) fn snapshot(&self) -> Arc<Snapshot> {
        self.current.load_full()
    }

    /// Changes the catalogue. The change is durable before it becomes visible.
    ///
    /// # Errors
    /// Returns the error of `change`, or the failure to write the file. Nothing is changed then.
    pub(crate) fn update<T>(
        &self,
        change: impl FnOnce(&mut Snapshot) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let _guard = self.write.lock();
        self.change(change)
    }

    /// Applies the ACLs, users and quotas of a cluster. They are not stored, so a failed disk cannot keep revoked rights in force.
    pub(crate) fn adopt(&self, acls: Acls, users: Users, quotas: Rates) {
        let _guard = self.write.lock();
        let acls = Arc::new(acls);
        let users = Arc::new(users);
        self.current.store(Arc::new(Snapshot {
            acls,
            users,
            quotas,
            ..Snapshot::clone(&self.current.load())
        }));
    }

    /// Changes [`Snapshot::reduced`]. If the disk refuses this, the change is kept in memory, because ordinary topics must not depend
    /// on the disk of a host.
    pub(crate) fn update_reduced(&self, change: impl FnOnce(&mut BTreeMap<PartitionId, usize>)) {
        let _guard = self.write.lock();
        let mut draft = Snapshot::clone(&self.current.load());
        change(&mut draft.reduced);
        if draft.reduced == self.current.load().reduced {
            return;
        }
        if let Err(error) = store(self.io.as_ref(), &self.path, &draft) {
            tracing::warn!(%error, "the replication factors of moved partitions are kept in memory only");
        }
        self.current.store(Arc::new(draft));
    }

    /// Records the identity of this host in a cluster, and the cluster's id if it is known.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub(crate) fn set_membership(
        &self,
        membership: Membership,
        cluster_id: Option<String>,
    ) -> Result<(), ApiError> {
        self.update(|draft| {
            draft.membership = Some(membership);
            if let Some(cluster_id) = cluster_id {
                draft.cluster_id = cluster_id;
            }
            Ok(())
        })
    }

    /// Returns a producer id that was never assigned before.
    ///
    /// # Errors
    /// Fails if the file cannot be written or all four billion ids have been assigned.
    pub(crate) fn producer_id(&self) -> Result<i64, ApiError> {
        let mut block = self.write.lock();
        if block.is_empty() {
            *block = self.change(|draft| {
                let first = draft.producer_next;
                draft.producer_next = first.checked_add(PRODUCER_ID_BLOCK).ok_or_else(|| {
                    ApiError::new(
                        ErrorCode::UnknownServerError,
                        "all producer ids of this data folder have been assigned",
                    )
                })?;
                Ok(first..draft.producer_next)
            })?;
        }
        let counter = block.next().unwrap_or_default();
        Ok((i64::from(self.current.load().producer_prefix) << 32) | i64::from(counter))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Snapshot) -> Result<T, ApiError>) -> Result<T, ApiError> {
        let mut draft = Snapshot::clone(&self.current.load());
        let outcome = change(&mut draft)?;
        store(self.io.as_ref(), &self.path, &draft).map_err(|error| {
            tracing::error!(%error, "the catalogue cannot be written");
            self.restore_file();
            ApiError::storage(error.to_string())
        })?;
        self.current.store(Arc::new(draft));
        Ok(outcome)
    }

    /// Restores the file after a failed write, because it may contain the refused change, which the next
    /// start would apply.
    fn restore_file(&self) {
        let current = self.current.load();
        let is_current = encode(&self.path, &current)
            .is_ok_and(|content| duplicated::holds(self.io.as_ref(), &self.path, FORMAT, &content));
        if !is_current && let Err(error) = store(self.io.as_ref(), &self.path, &current) {
            tracing::error!(%error, "the catalogue's file may contain a refused change until the next change is written");
        }
    }
}

/// Checks a topic name.
///
/// # Errors
/// Returns INVALID_TOPIC_EXCEPTION with value and expectation.
pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    if is_topic_name(name) {
        return Ok(());
    }
    let shown: String = name.chars().take(TOPIC_NAME_LEN_MAX).collect();
    let text = format!(
        "a topic name must have 1 to {TOPIC_NAME_LEN_MAX} of the characters a-z A-Z 0-9 . _ - and not be . or .., topic=`{shown}`"
    );
    Err(ApiError::new(ErrorCode::InvalidTopicException, text))
}

/// The reason why the catalogue cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CatalogueError {
    /// The file cannot be read or written, is damaged, or is newer than this version.
    #[error(transparent)]
    File(#[from] LogError),
    /// The file does not contain a valid catalogue.
    #[error("invalid catalogue: {problem}, file=`{}`", .path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// The invalid part.
        problem: String,
    },
}

fn fresh() -> Snapshot {
    let prefix = u32::try_from(Uuid::new_v4().as_u128() & 0x7fff_ffff).unwrap_or(1).max(1);
    Snapshot {
        cluster_id: crate::topic_id::format(Uuid::new_v4()),
        membership: None,
        producer_prefix: prefix,
        producer_next: 0,
        topics: BTreeMap::new(),
        ids: HashMap::new(),
        patterns: Default::default(),
        quotas: Rates::default(),
        acls: Arc::default(),
        users: Arc::default(),
        incomplete: BTreeSet::new(),
        reduced: BTreeMap::new(),
        deleted_special: BTreeSet::new(),
    }
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "tests")]
mod tests {
    use verbatim_log::{DiskIo, folder};

    use super::topic_config::TopicConfig;
    use super::*;
    use crate::acls::{Acl, Entry, Operation, Pattern, Permission, Resource};

    fn open(data: &Path) -> Result<Catalogue, CatalogueError> {
        Catalogue::open(data, Arc::new(DiskIo))
    }

    fn topic(name: &str, values: Values) -> Topic {
        let config = TopicConfig::read(&values).unwrap();
        let id = Uuid::new_v4();
        Topic {
            name: name.to_owned(),
            id,
            partitions: 3,
            values,
            config,
            inactive_keys: BTreeSet::new(),
            generation: 0,
            state: State::Live,
        }
    }

    #[test]
    fn changes_survive_a_restart() {
        let data = tempfile::tempdir().unwrap();
        let catalogue = open(data.path()).unwrap();
        let values = Values::from([("produce.at.offset".to_owned(), "true".to_owned())]);
        let made = topic("orders", values);
        let acl = Acl {
            resource: Resource::Topic,
            pattern: Pattern::Prefixed,
            name: "or".to_owned(),
            entry: Entry {
                principal: "User:alice".to_owned(),
                host: "*".to_owned(),
                operation: Operation::Read,
                permission: Permission::Allow,
            },
        };
        catalogue
            .update(|draft| {
                draft.put(made.clone());
                Arc::make_mut(&mut draft.acls).add(acl.clone());
                Ok(())
            })
            .unwrap();
        let before = catalogue.snapshot();
        let again = open(data.path()).unwrap();
        assert_eq!(*again.snapshot(), *before);
        assert_eq!(again.snapshot().acls.iter().collect::<Vec<_>>(), [acl]);
        assert_eq!(**again.snapshot().topic_by_id(made.id).unwrap(), made);
        again
            .update(|draft| {
                draft.remove("orders");
                Ok(())
            })
            .unwrap();
        let last = open(data.path()).unwrap().snapshot();
        assert!(last.topic("orders").is_none());
        assert!(!last.may_be_auto_created("orders") && last.may_be_auto_created("others"));
    }

    #[test]
    fn a_refused_change_modifies_neither_file_nor_snapshot() {
        let data = tempfile::tempdir().unwrap();
        let catalogue = open(data.path()).unwrap();
        let before = std::fs::read(data.path().join(FILE)).unwrap();
        let refused = catalogue.update(|draft| {
            draft.put(topic("orders", Values::new()));
            Err::<(), _>(ApiError::policy("no"))
        });
        assert!(refused.is_err());
        assert!(catalogue.snapshot().topics.is_empty());
        assert_eq!(std::fs::read(data.path().join(FILE)).unwrap(), before);
    }

    #[test]
    fn the_size_of_all_properties_is_limited() {
        let mut snapshot = fresh();
        let long = |length| Values::from([("redact.mask.json".to_owned(), "x".repeat(length))]);
        let usual: Values =
            (0..20).map(|index| (format!("a.usual.property.{index}"), "604800000".to_owned())).collect();
        for index in 0..10_000 {
            snapshot.put(Topic { values: usual.clone(), ..topic(&format!("usual-{index}"), Values::new()) });
        }
        snapshot.check_room(ConfigChange { before: &Values::new(), after: &usual }).unwrap();
        let mut count = 0;
        while snapshot.check_room(ConfigChange { before: &Values::new(), after: &long(1 << 20) }).is_ok() {
            count += 1;
            assert!(count < 20, "there is a bound");
            snapshot.put(Topic { values: long(1 << 20), ..topic(&format!("long-{count}"), Values::new()) });
        }
        let error =
            snapshot.check_room(ConfigChange { before: &long(1), after: &long(2 << 20) }).unwrap_err();
        assert_eq!(error.code, ErrorCode::PolicyViolation);
        snapshot.check_room(ConfigChange { before: &long(2), after: &long(1) }).unwrap();
        snapshot.check_room(ConfigChange { before: &Values::new(), after: &Values::new() }).unwrap();
    }

    #[test]
    fn producer_ids_are_never_assigned_twice() {
        let data = tempfile::tempdir().unwrap();
        let mut seen = std::collections::HashSet::new();
        for _ in 0..3 {
            let catalogue = open(data.path()).unwrap();
            let prefix = i64::from(catalogue.snapshot().producer_prefix);
            for _ in 0..PRODUCER_ID_BLOCK + 2 {
                let id = catalogue.producer_id().unwrap();
                assert_eq!(id >> 32, prefix);
                assert!(seen.insert(id));
            }
        }
    }

    #[test]
    fn a_newer_or_damaged_file_is_refused_by_name() {
        let data = tempfile::tempdir().unwrap();
        let path = data.path().join(FILE);
        folder::atomic_replace(&DiskIo, &path, FORMAT.0, FORMAT.1 + 1, b"{}").unwrap();
        let error = open(data.path()).err().unwrap();
        assert!(matches!(error, CatalogueError::File(LogError::Newer { .. })), "{error}");
        folder::atomic_replace(&DiskIo, &path, FORMAT.0, FORMAT.1, b"{").unwrap();
        let error = open(data.path()).err().unwrap();
        assert!(matches!(error, CatalogueError::Content { .. }), "{error}");
    }

    #[test]
    fn names_that_cannot_be_folders_are_refused() {
        for good in ["a", "orders.v1_x-Y", "..."] {
            check_name(good).unwrap();
        }
        for bad in ["", ".", "..", "a/b", "a b", "ä", &"x".repeat(250)] {
            assert_eq!(check_name(bad).unwrap_err().code.number(), 17, "{bad}");
        }
    }
}
