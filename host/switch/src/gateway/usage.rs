//! Collects what the clients of a gateway use, and stores it.

mod needs;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use verbatim_protocol::clock::now_ms;

use self::needs::Held;
use crate::cluster::link::ClusterLink;
use crate::records::accesses::{Operation, stored};
use crate::records::encoding::entry;
use crate::records::usage::{Membership, Resource, Use};

/// The uses that a gateway has yet to store.
#[derive(Debug)]
pub struct Usage {
    home: Mutex<Arc<Home>>,
    pending: Mutex<BTreeMap<String, Use>>,
    held: Mutex<Held>,
    renewed_below: AtomicI64,
}

/// The cluster with the route, which stores the uses of all applications.
#[derive(Debug)]
struct Home {
    link: Arc<ClusterLink>,
    /// The end of the topic at the first use. Only another machine's clock could tell the age of earlier records.
    first_end: OnceLock<i64>,
}

impl Usage {
    pub(crate) fn new(link: Arc<ClusterLink>) -> Self {
        let home = Mutex::new(Arc::new(Home { link, first_end: OnceLock::new() }));
        Self { home, pending: Mutex::default(), held: Mutex::default(), renewed_below: AtomicI64::new(0) }
    }

    pub(crate) fn move_to(&self, link: Arc<ClusterLink>) {
        *self.home.lock() = Arc::new(Home { link, first_end: OnceLock::new() });
    }

    fn home(&self) -> Arc<Home> {
        Arc::clone(&self.home.lock())
    }

    fn link(&self) -> Arc<ClusterLink> {
        Arc::clone(&self.home().link)
    }

    pub fn note(&self, resource: Resource, name: &str) {
        if resource == Resource::Member || !self.is_fresh(resource, &resource.key(name)) {
            self.update(resource, name, |_| None);
        }
    }

    /// Tells a command that a known transactional id is no longer idle. The request may have its effect without a response.
    pub fn renew(&self, transactional_id: &str) {
        let below = self.renewed_below.load(SeqCst);
        if below > 0 {
            let key = Resource::TransactionalId.key(transactional_id);
            let is_due = self
                .home()
                .link
                .store
                .content()
                .records
                .get(&key)
                .is_some_and(|record| record.offset < below);
            self.pending.lock().extend(is_due.then(|| (key, Use { at_ms: now_ms(), ..Use::default() })));
        }
    }

    pub(crate) fn renew_below(&self, offset: i64) {
        self.renewed_below.store(offset, SeqCst);
    }

    pub fn note_classic(&self, member: &str, change: impl FnOnce(Membership) -> Membership) {
        self.update(Resource::Member, member, |known| Some(change(known.unwrap_or_default())));
    }

    fn update(
        &self,
        resource: Resource,
        name: &str,
        change: impl FnOnce(Option<Membership>) -> Option<Membership>,
    ) {
        let key = resource.key(name);
        let mut pending = self.pending.lock();
        let last =
            pending.get(&key).cloned().or_else(|| self.home().link.store.get(&key)).unwrap_or_default();
        let first_ms = (resource == Resource::Access).then(|| last.first_ms.unwrap_or_else(now_ms));
        let now = Use { at_ms: now_ms(), classic: change(last.classic.clone()), first_ms, ..Use::default() };
        let is_new =
            now.classic != last.classic || !pending.contains_key(&key) && !self.is_fresh(resource, &key);
        if is_new && !name.is_empty() && !name.contains('\0') {
            pending.insert(key, now);
        }
    }

    fn is_fresh(&self, resource: Resource, key: &str) -> bool {
        let home = self.home();
        let content = home.link.store.content();
        let first_end = *home.first_end.get_or_init(|| content.end());
        let stored = content.records.get(key);
        stored
            .is_some_and(|record| record.offset >= first_end && record.read.elapsed() < resource.refreshed())
    }

    pub(crate) async fn flush(&self) -> anyhow::Result<()> {
        let due = self.pending.lock().clone();
        self.home()
            .link
            .store
            .write(&Vec::from_iter(due.iter().map(|(key, used)| entry(key.clone(), used))))
            .await?;
        self.pending.lock().retain(|key, used| due.get(key) != Some(used));
        Ok(())
    }

    pub fn note_access(&self, application: &str, operation: Operation, name: &str) {
        if !name.is_empty() {
            self.note(Resource::Access, &stored(application, operation, name));
        }
    }
}
