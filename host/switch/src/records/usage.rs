//! Remembers what clients have used through the gateways, beyond the restart of one. Only requests that a broker has accepted count.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verbatim_protocol::clock::now_ms;

use crate::cluster::link::ClusterLink;
use crate::lock;

use crate::cluster::store::entry;
use crate::records::demands::Held;

pub(crate) const USED: &str = "switch/used/";
pub(crate) const CLAIMS: &str = "switch/claim/";
pub(crate) const MINUTE_MS: i64 = 60_000;
/// The time for which no client must have used a topic that is excluded.
pub(crate) const UNUSED: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    Topic,
    Group,
    TransactionalId,
    /// Members and producers are named by the ids that their clients know.
    Member,
    Producer,
    /// The use of a topic, group or transactional id by one application.
    Access,
    /// What one application asks of a cluster.
    Need,
    /// A kind of request that a cluster has refused one application.
    Refusal,
}

impl Resource {
    const ALL: [Self; 8] = [
        Self::Topic,
        Self::Group,
        Self::TransactionalId,
        Self::Member,
        Self::Producer,
        Self::Access,
        Self::Need,
        Self::Refusal,
    ];

    /// The resources that belong to one of the clusters between waves.
    pub(crate) const OWNED: [Self; 3] = [Self::Topic, Self::Group, Self::TransactionalId];

    pub(crate) fn key(self, name: &str) -> String {
        format!("{USED}{}/{name}", self.word())
    }

    /// Returns the register with the era of a name. Escapes the name, so that its keys are no prefix of another name's.
    pub(crate) fn claim_register(self, name: &str) -> String {
        let escaped = name.replace('%', "%25").replace('/', "%2F").replace('\0', "%00");
        format!("{CLAIMS}{}/{escaped}/", self.word())
    }

    pub const fn word(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Group => "group",
            Self::TransactionalId => "transactional-id",
            Self::Member => "member",
            Self::Producer => "producer",
            Self::Access => "access",
            Self::Need => "need",
            Self::Refusal => "refusal",
        }
    }

    /// Returns the age at which a further use is stored.
    fn refreshed(self) -> Duration {
        Duration::from_millis(self.refreshed_ms().unsigned_abs())
    }

    pub(super) const fn refreshed_ms(self) -> i64 {
        MINUTE_MS * if matches!(self, Self::Topic) { 1 } else { 30 }
    }

    /// Returns the age at which a use is forgotten. Kafka forgets offsets and transactional ids after a week.
    pub(crate) const fn kept_ms(self) -> i64 {
        let hours = match self {
            Self::Member | Self::Producer => 2,
            // The week after a switch is compared with the week before it.
            Self::Refusal => 14 * 24,
            _ => 7 * 24,
        };
        hours * 60 * MINUTE_MS
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Use {
    pub(crate) at_ms: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) classic: Option<Membership>,
    /// The first time of an access.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) first_ms: Option<i64>,
    /// A client with a need, and whether its last connection has closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) client_id: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_ended: bool,
}

/// The facts about a member with the classic protocol that its coordinator does not describe.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    pub generation: i32,
    pub session_ms: i32,
    pub rebalance_ms: i32,
    pub is_leader: bool,
    /// All assignors that the member supports. Empty if no gateway has seen it join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assignors: Vec<String>,
}

impl Default for Membership {
    fn default() -> Self {
        Self {
            generation: -1,
            session_ms: 45_000,
            rebalance_ms: 300_000,
            is_leader: false,
            assignors: Vec::new(),
        }
    }
}

/// The uses that a gateway has yet to store.
#[derive(Debug)]
pub struct Usage {
    home: Mutex<Arc<Home>>,
    pub(super) pending: Mutex<BTreeMap<String, Use>>,
    pub(super) held: Mutex<Held>,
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
        *lock(&self.home) = Arc::new(Home { link, first_end: OnceLock::new() });
    }

    fn home(&self) -> Arc<Home> {
        Arc::clone(&lock(&self.home))
    }

    pub(super) fn link(&self) -> Arc<ClusterLink> {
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
            lock(&self.pending).extend(is_due.then(|| (key, Use { at_ms: now_ms(), ..Use::default() })));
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
        let mut pending = lock(&self.pending);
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

    pub(super) fn is_fresh(&self, resource: Resource, key: &str) -> bool {
        let home = self.home();
        let content = home.link.store.content();
        let first_end = *home.first_end.get_or_init(|| content.end());
        let stored = content.records.get(key);
        stored
            .is_some_and(|record| record.offset >= first_end && record.read.elapsed() < resource.refreshed())
    }

    pub(crate) async fn flush(&self) -> anyhow::Result<()> {
        let due = lock(&self.pending).clone();
        self.home()
            .link
            .store
            .write(&Vec::from_iter(due.iter().map(|(key, used)| entry(key.clone(), used))))
            .await?;
        lock(&self.pending).retain(|key, used| due.get(key) != Some(used));
        Ok(())
    }
}

impl ClusterLink {
    /// Returns the last uses by name.
    pub(crate) fn used(&self, resource: Resource) -> BTreeMap<String, Use> {
        let prefix = resource.key("");
        let all = self.store.under(&prefix).into_iter();
        all.filter_map(|(key, value)| {
            Some((key.strip_prefix(&prefix)?.to_owned(), serde_json::from_slice(&value).ok()?))
        })
        .collect()
    }

    /// Returns the names whose latest usage record is at or after this offset.
    pub(crate) fn used_since(&self, resource: Resource, offset: i64) -> BTreeSet<String> {
        let content = self.store.content();
        let prefix = resource.key("");
        let later = content.under(&prefix).filter(|(_, record)| record.offset >= offset);
        later.filter_map(|(key, _)| Some(key.strip_prefix(&prefix)?.to_owned())).collect()
    }

    /// Returns the offset after the last use of a topic that this process has known for [`UNUSED`].
    pub(crate) fn unused_below(&self) -> i64 {
        let content = self.store.content();
        let prefix = Resource::Topic.key("");
        let old = content.under(&prefix).filter(|(_, record)| record.read.elapsed() > UNUSED);
        old.map(|(_, record)| record.offset.saturating_add(1)).max().unwrap_or(0)
    }

    /// Returns the topics that clients have used, and for each whether a gateway has found it unused lately.
    pub(crate) fn used_topics(&self) -> anyhow::Result<BTreeMap<String, bool>> {
        let below = self.reports()?.values().map(|report| report.unused_below).max().unwrap_or(0);
        let content = self.store.content();
        let prefix = Resource::Topic.key("");
        let all =
            content.under(&prefix).filter_map(|(key, record)| Some((key.strip_prefix(&prefix)?, record)));
        Ok(all.map(|(name, record)| (name.to_owned(), record.offset < below)).collect())
    }

    pub(crate) async fn forget_old_uses(&self) -> anyhow::Result<()> {
        let old = Resource::ALL.into_iter().flat_map(|resource| {
            let old = self
                .used(resource)
                .into_iter()
                .filter(move |(_, used)| now_ms().saturating_sub(used.at_ms) > resource.kept_ms());
            // The clock of the gateway that has stored it may be wrong.
            let is_idle = move |key: &String| self.store.age(key) > Some(2 * resource.refreshed());
            old.map(move |(name, _)| resource.key(&name)).filter(is_idle).map(|key| (key, None))
        });
        let old = Vec::from_iter(old);
        let of_ids = Resource::TransactionalId.key("");
        // Kafka has forgotten these ids too, and Flink has a new one for each checkpoint.
        let ids = old.iter().filter_map(|(key, _)| key.strip_prefix(&of_ids));
        let claims =
            ids.flat_map(|id| self.store.removal(&Resource::TransactionalId.claim_register(id))).collect();
        self.store.write(&[old, claims].concat()).await
    }
}
