//! Serializes the changes of each topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, OwnedMutexGuard};

type Lock = Arc<tokio::sync::Mutex<()>>;

/// One lock for each topic name.
#[derive(Default)]
pub(crate) struct Locks {
    /// The locks that are held or awaited, each with the number of its users.
    used: Mutex<BTreeMap<String, (usize, Lock)>>,
    /// Notified when a topic is not being changed any more.
    pub(crate) released: Notify,
}

/// The permission to change a topic.
pub(crate) struct Locked<'a> {
    locks: &'a Locks,
    name: String,
    guard: Option<OwnedMutexGuard<()>>,
}

impl Locks {
    fn used(&self) -> MutexGuard<'_, BTreeMap<String, (usize, Lock)>> {
        self.used.lock()
    }

    fn enter(&self, name: &str) -> (Locked<'_>, Lock) {
        let mut used = self.used();
        let (users, lock) = used.entry(name.to_owned()).or_default();
        *users = users.saturating_add(1);
        (Locked { locks: self, name: name.to_owned(), guard: None }, Arc::clone(lock))
    }

    /// Waits until all earlier changes of a topic have ended.
    pub(crate) async fn lock(&self, name: &str) -> Locked<'_> {
        let (mut locked, lock) = self.enter(name);
        locked.guard = Some(lock.lock_owned().await);
        locked
    }

    /// Does the same as [`Self::lock`] if this needs no waiting.
    pub(crate) fn try_lock(&self, name: &str) -> Option<Locked<'_>> {
        let (mut locked, lock) = self.enter(name);
        locked.guard = Some(lock.try_lock_owned().ok()?);
        Some(locked)
    }

    /// Calls `read` with the names of the topics that are being changed. Meanwhile, no change begins or ends.
    pub(crate) fn frozen<T>(&self, read: impl FnOnce(BTreeSet<String>) -> T) -> T {
        let used = self.used();
        read(used.keys().cloned().collect())
    }
}

impl Locked<'_> {
    pub(crate) fn name(&self) -> &str {
        &self.name
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        let mut used = self.locks.used();
        match used.get_mut(&self.name) {
            Some((users, _)) if *users > 1 => *users = users.saturating_sub(1),
            _ => {
                used.remove(&self.name);
                self.locks.released.notify_one();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn only_changes_of_the_same_topic_wait() {
        let locks = Locks::default();
        let first = locks.lock("a").await;
        assert!(locks.try_lock("a").is_none() && locks.try_lock("b").is_some());
        assert!(tokio::time::timeout(Duration::from_millis(1), locks.lock("a")).await.is_err());
        assert_eq!(locks.frozen(|names| names), BTreeSet::from(["a".to_owned()]));
        drop(first);
        assert!(locks.frozen(|names| names.is_empty()), "an abandoned wait leaves nothing behind");
    }
}
