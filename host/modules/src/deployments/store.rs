//! The state of modules that survives a restart: the digest of the module that each name was swapped for, and the
//! outcomes of all swaps.
//!
//! The folder `modules/` in the data folder contains the modules themselves, `<sha256>.wasm`, and the checksummed
//! file `chosen`, which each change replaces atomically. A module is written before `chosen` refers to it, and
//! removed after the last reference to it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verbatim_engine::{Digest, Module};
use verbatim_log::{DiskIo, Io, LogError, folder};

/// The name of the folder in the data folder.
pub(crate) const FOLDER: &str = "modules";
const FILE: &str = "chosen";
const KIND: &str = "modules";
/// The format version of the file; newer versions are refused.
const FORMAT: u32 = 1;

/// The maximum number of entries in a module's history; the oldest ones are removed.
pub const HISTORY_MAX: usize = 100;
/// The maximum length of a stored reason in bytes. A reason may contain text from a module, which has no limit.
const REASON_LEN_MAX: usize = 1 << 10;

/// The outcome of a swap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// The module is in service.
    Swapped,
    /// The module did not pass a check. Nothing was changed.
    Refused,
    /// The client disconnected, a rollback took precedence, or there were too few live requests. Nothing was changed.
    Abandoned,
    /// An operator restored the previous module.
    RolledBack,
    /// The host restored the previous module automatically.
    RolledBackByItself,
}

impl Outcome {
    /// All outcomes.
    pub const ALL: [Self; 5] =
        [Self::Swapped, Self::Refused, Self::Abandoned, Self::RolledBack, Self::RolledBackByItself];

    /// Returns the name that is used in histories and metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Swapped => "swapped",
            Self::Refused => "refused",
            Self::Abandoned => "abandoned",
            Self::RolledBack => "rolled-back",
            Self::RolledBackByItself => "rolled-back-by-itself",
        }
    }

    /// Returns true if another module was put into service.
    pub(crate) const fn is_change(self) -> bool {
        !matches!(self, Self::Refused | Self::Abandoned)
    }
}

/// An entry in the history of a module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The time of the event in milliseconds since 1970.
    pub at_ms: i64,
    /// The generation in service after the event. If nothing was changed, this is the one that stayed in service.
    pub generation: u64,
    /// The outcome.
    pub outcome: Outcome,
    /// The SHA-256 digest of the module. For a rollback, this is the restored module.
    pub sha256: String,
    /// The name and version in the module's description; empty if it could not be loaded.
    pub described: String,
    /// The reason for a refusal, abandonment or rollback, of at most 1 KiB; empty for a swap.
    pub reason: String,
    /// For an automatic rollback, the requests on which the module failed but the previous one does not.
    #[serde(default)]
    pub evidence: Vec<String>,
}

/// The hosts to which a module was deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Scope {
    Host,
    Cluster,
}

/// The stored state of one name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Named {
    /// The digest of the module in service; `None` for the module that the host was started with.
    chosen: Option<String>,
    /// The digest of the previous module; `None` for the module that the host was started with, or if there is no
    /// previous one.
    previous: Option<String>,
    /// Set if the name was deployed, so that the host has it without being started with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deployed: Option<Scope>,
    /// The entries, oldest first.
    history: Vec<Entry>,
}

impl Named {
    /// Returns the last entry for which another module was put into service.
    fn last_change(&self) -> Option<&Entry> {
        self.history.iter().rev().find(|entry| entry.outcome.is_change())
    }
}

/// The effect of an event on the module in service.
pub(crate) enum Change {
    /// The module stays in service.
    Stays,
    /// Another module is put into service. Digests are `None` for the module that the host was started with.
    To {
        /// The module that is put into service.
        serves: Option<String>,
        /// The module that was in service before.
        before: Option<String>,
    },
}

type All = BTreeMap<String, Named>;

/// The stored modules of a host and their history.
pub(crate) struct Store {
    io: Arc<dyn Io>,
    folder: PathBuf,
    all: Mutex<All>,
}

/// An error of the store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The disk failed, or a file is damaged.
    #[error(transparent)]
    Disk(#[from] LogError),
    /// The file `chosen` cannot be read.
    #[error(
        "cannot read the list of swapped modules: move away the file to start with the configured modules and an empty history, file=`{}`: {source}",
        .file.display()
    )]
    Chosen {
        /// The path of the file.
        file: PathBuf,
        /// The reason.
        source: LogError,
    },
    /// The file `chosen` has a valid checksum, but its content cannot be decoded.
    #[error(
        "invalid list of swapped modules: move away the file to start with the configured modules and an empty history, file=`{}`: {text}",
        .file.display()
    )]
    Content {
        /// The path of the file.
        file: PathBuf,
        /// The reason.
        text: String,
    },
    /// The file of a module is missing or was modified.
    #[error("the stored module is {what}, expected sha256 {sha256}, file=`{}`", .file.display())]
    Module {
        /// The path of the file.
        file: PathBuf,
        /// `missing` or `modified`.
        what: &'static str,
        /// The expected digest.
        sha256: String,
    },
}

impl StoreError {
    /// Returns the error of the topic that stores the modules of a cluster.
    #[doc(hidden)]
    #[must_use]
    pub fn of_topic(what: &'static str, topic: &str, text: String) -> Self {
        LogError::Io { what, file: topic.into(), source: std::io::Error::other(text) }.into()
    }
}

impl Store {
    /// Returns the names that were deployed.
    pub(crate) fn deployed(&self) -> Vec<(String, Scope)> {
        self.all.lock().iter().filter_map(|(name, named)| Some((name.clone(), named.deployed?))).collect()
    }

    pub(crate) fn set_scope(&self, name: &str, scope: Option<Scope>) -> Result<(), StoreError> {
        self.update(&mut self.all.lock(), scope, |all| {
            all.entry(name.to_owned()).or_default().deployed = scope
        })
    }

    /// Removes a name with its history.
    pub(crate) fn forget(&self, name: &str) -> Result<(), StoreError> {
        self.update(&mut self.all.lock(), None, |all| drop(all.remove(name)))
    }

    /// Returns the data folder.
    pub(crate) fn data(&self) -> &Path {
        self.folder.parent().unwrap_or(&self.folder)
    }

    /// Returns an empty store that refuses all changes.
    pub(crate) fn without_folder() -> Self {
        Self { io: Arc::new(DiskIo), folder: PathBuf::new(), all: Mutex::default() }
    }

    /// Reads the stored state. If the folder does not exist, the state is empty.
    pub(crate) fn open(data: &Path, io: Arc<dyn Io>) -> Result<Self, StoreError> {
        let folder = data.join(FOLDER);
        let file = folder.join(FILE);
        let read = folder::read_checked(&*io, &file, KIND, FORMAT);
        let all = match read.map_err(|source| StoreError::Chosen { file: file.clone(), source })? {
            Some((_, content)) => serde_json::from_slice(&content)
                .map_err(|error| StoreError::Content { file, text: error.to_string() })?,
            None => All::new(),
        };
        Ok(Self { io, folder, all: Mutex::new(all) })
    }

    /// Returns the digest of the module in service, or `None` if the host was started with it.
    pub(crate) fn chosen(&self, name: &str) -> Option<String> {
        self.all.lock().get(name)?.chosen.clone()
    }

    /// Returns the digest of the previous module, or `None` if the host was started with it.
    pub(crate) fn previous(&self, name: &str) -> Option<String> {
        self.all.lock().get(name)?.previous.clone()
    }

    /// Returns the generation in service; 1 for a module that was never swapped.
    pub(crate) fn generation(&self, name: &str) -> u64 {
        self.all.lock().get(name).and_then(|named| named.history.last()).map_or(1, |last| last.generation)
    }

    /// Returns the history, oldest entry first.
    pub(crate) fn history(&self, name: &str) -> Vec<Entry> {
        self.all.lock().get(name).map(|named| named.history.clone()).unwrap_or_default()
    }

    /// Returns the time at which the module with this digest was swapped in, in milliseconds since 1970, and the
    /// digest of the previous module, which is `None` for the one that the host was started with. Returns `None`
    /// unless this swap was the last change.
    pub(crate) fn last_swap(&self, name: &str, sha256: &str) -> Option<(i64, Option<String>)> {
        let all = self.all.lock();
        let named = all.get(name)?;
        let last =
            named.last_change().filter(|last| last.outcome == Outcome::Swapped && last.sha256 == sha256)?;
        Some((last.at_ms, named.previous.clone()))
    }

    /// Returns true if the history contains a rollback of this module under this name.
    pub(crate) fn was_rolled_back(&self, name: &str, sha256: &str) -> bool {
        let all = self.all.lock();
        let history = all.get(name).map(|named| named.history.as_slice()).unwrap_or_default();
        let changes: Vec<&Entry> = history.iter().filter(|entry| entry.outcome.is_change()).collect();
        let mut pairs = changes.iter().zip(changes.iter().skip(1));
        pairs.any(|(gone, next)| next.outcome != Outcome::Swapped && gone.sha256 == sha256)
    }

    /// Returns the bytes of a stored module and verifies its digest.
    pub(crate) fn bytes(&self, sha256: &str) -> Result<Vec<u8>, StoreError> {
        let file = self.module_file(sha256);
        let wrong = |what| StoreError::Module { file: file.clone(), what, sha256: sha256.to_owned() };
        let bytes = folder::read(&*self.io, &file)?.ok_or_else(|| wrong("missing"))?;
        if Digest::of(&bytes).to_string() != sha256 {
            return Err(wrong("modified"));
        }
        Ok(bytes)
    }

    /// Stores an automatic rollback. If another module has been swapped in since, that one stays in service.
    pub(crate) fn note_rolled_back(
        &self,
        name: &str,
        change: Change,
        entry: Entry,
    ) -> Result<(), StoreError> {
        let is_late = self
            .all
            .lock()
            .get(name)
            .and_then(Named::last_change)
            .is_some_and(|last| last.generation >= entry.generation);
        self.note(name, if is_late { Change::Stays } else { change }, entry)
    }

    /// Stores an event and its effect on the module in service.
    pub(crate) fn note(&self, name: &str, change: Change, entry: Entry) -> Result<(), StoreError> {
        self.change(&mut self.all.lock(), name, (change, None), entry)
    }

    /// Stores a module, then an event that refers to it. Holding the lock prevents that the module is removed in
    /// between.
    pub(crate) fn note_with(
        &self,
        name: &str,
        module: &[u8],
        (change, scope): (Change, Option<Scope>),
        entry: Entry,
    ) -> Result<(), StoreError> {
        let mut all = self.all.lock();
        if let Change::To { serves: Some(sha256), .. } = &change
            && !self.relies_on_cluster(&all, scope)
        {
            self.create_folder()?;
            folder::replace(&*self.io, &self.module_file(sha256), module)?;
        }
        self.change(&mut all, name, (change, scope), entry)
    }

    fn change(
        &self,
        all: &mut All,
        name: &str,
        (change, scope): (Change, Option<Scope>),
        entry: Entry,
    ) -> Result<(), StoreError> {
        self.update(all, scope, |all| {
            let named = all.entry(name.to_owned()).or_default();
            if let Change::To { serves, before } = change {
                named.chosen = serves;
                named.previous = before;
            }
            named.deployed = scope.or(named.deployed);
            named.history.push(entry);
            let surplus = named.history.len().saturating_sub(HISTORY_MAX);
            named.history.drain(..surplus);
        })
    }

    /// Writes a change, and applies it if that succeeds.
    fn update(
        &self,
        all: &mut All,
        scope: Option<Scope>,
        change: impl FnOnce(&mut All),
    ) -> Result<(), StoreError> {
        let mut draft = all.clone();
        change(&mut draft);
        if draft != *all && !self.relies_on_cluster(all, scope) {
            self.write(&draft)?;
        }
        *all = draft;
        Ok(())
    }

    /// Returns true for a store without a folder that holds modules of a cluster, which provides them at each start.
    fn relies_on_cluster(&self, all: &All, scope: Option<Scope>) -> bool {
        let mut scopes = all.values().map(|named| named.deployed).chain([scope]);
        self.folder.as_os_str().is_empty() && scopes.any(|scope| scope == Some(Scope::Cluster))
    }

    fn write(&self, all: &All) -> Result<(), StoreError> {
        self.create_folder()?;
        let file = self.folder.join(FILE);
        let content = serde_json::to_vec_pretty(all)
            .map_err(|error| StoreError::Content { file: file.clone(), text: error.to_string() })?;
        Ok(folder::atomic_replace(&*self.io, &file, KIND, FORMAT, &content)?)
    }

    /// Removes modules that are neither referred to nor in `held`, and incomplete files of interrupted writes. A file
    /// that cannot be removed only takes up space; the next change tries again.
    pub(crate) fn remove_unneeded(&self, held: &BTreeSet<String>) {
        // The lock prevents concurrent writes.
        let all = self.all.lock();
        let named: Vec<&String> =
            all.values().flat_map(|named| [&named.chosen, &named.previous]).flatten().collect();
        let is_needed = |sha256: &str| held.contains(sha256) || named.iter().any(|named| *named == sha256);
        for found in self.io.list(&self.folder).unwrap_or_default() {
            let goes = match found.strip_suffix(".wasm") {
                Some(sha256) => !is_needed(sha256),
                None => found.ends_with(".tmp"),
            };
            if goes && let Err(error) = self.io.remove(&self.folder.join(&found)) {
                tracing::warn!(%error, file = found, "cannot remove an unused file of a module");
            }
        }
    }

    fn module_file(&self, sha256: &str) -> PathBuf {
        self.folder.join(format!("{sha256}.wasm"))
    }

    fn create_folder(&self) -> Result<(), StoreError> {
        let created = match self.folder.as_os_str().is_empty() {
            true => Err(std::io::Error::other("there is no data folder")),
            false => self.io.create_folder(&self.folder),
        };
        created.map_err(|source| {
            LogError::Io { what: "create the folder", file: self.folder.clone(), source }.into()
        })
    }
}

/// Truncates a reason that is too long to be stored.
pub(crate) fn cut(mut reason: String) -> String {
    const CUT: &str = "…";
    if reason.len() > REASON_LEN_MAX {
        reason.truncate(reason.floor_char_boundary(REASON_LEN_MAX - CUT.len()));
        reason.push_str(CUT);
    }
    reason
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests;

/// Returns the name and version in a module's description.
pub(crate) fn described(module: &Module) -> String {
    let description = &module.inspect().description;
    format!("{} {}", description.name, description.version)
}
